use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const PATTERNS: [&str; 6] = ["*", "a*", "a", "ab*", "abc", "b"];
const STREAMS: [&str; 7] = ["a", "ab", "abc", "abd", "ax", "b", "c"];

fn policy(rules: &[(&str, Option<u64>)], holds: &[&str], notice_secs: u64) -> Policy {
    Policy {
        rules: rules
            .iter()
            .map(|&(streams, keep_secs)| Rule { streams: streams.into(), keep_secs })
            .collect(),
        holds: holds.iter().map(|&streams| Hold { name: "case".into(), streams: streams.into() }).collect(),
        origin: Origin { by: None, reason: "test".into(), notice_secs },
    }
}

/// Writes a version. Positions follow the milliseconds.
fn write(state: &mut Retention, secs: u64, change: Change) -> bool {
    let seq = state.seq.map_or(0, |seq| seq + 1).max(secs * 1_000);
    let version = Version::decode(seq, secs * 1_000, &Version { before: state.clone(), change }.encode());
    version.map(|version| *state = version.apply(seq, secs * 1_000)).is_ok()
}

fn expire(state: &mut Retention, secs: u64, pattern: &str, until_secs: u64) -> bool {
    write(state, secs, Change::Tick);
    let horizon = Horizon { before: until_secs * 1_000, time_ms: until_secs * 1_000 };
    let horizons = state.horizons_with(&BTreeMap::from([(pattern.to_owned(), horizon)]));
    write(state, secs, Change::Expire(horizons))
}

#[test]
fn a_hold_acts_at_once_and_its_release_waits_for_the_longer_notice() {
    let state = &mut Retention::default();
    write(state, 100, Change::Policy(policy(&[("a*", Some(5))], &[], 10)));
    assert!(!expire(state, 109, "a*", 1));
    assert!(expire(state, 110, "a*", 50));
    write(state, 111, Change::Policy(policy(&[("a*", Some(5))], &["ab"], 10)));
    assert!(!expire(state, 111, "ab", 60) && state.notice_until_ms().is_none());
    assert!(expire(state, 111, "a*", 60));
    assert_eq!(["a", "ab", "b"].map(|stream| state.expired.of(stream).before), [60_000, 50_000, 0]);
    write(state, 120, Change::Policy(policy(&[("a*", Some(5))], &[], 0)));
    assert!(!expire(state, 129, "ab", 60) && state.notice_until_ms() == Some(130_000));
    assert!(expire(state, 130, "ab", 60));
    assert!(!expire(state, 130, "a*", 126) && !expire(state, 130, "a*", 55));
}

#[test]
fn each_jump_of_the_clock_costs_a_notice() {
    let (state, year) = (&mut Retention::default(), 365 * 86_400);
    write(state, 1, Change::Policy(policy(&[("a", Some(5))], &[], 100)));
    let origin = Origin::default();
    write(state, 2, Change::Request(Request { seqs: [0].into(), streams: [].into(), origin }));
    write(state, 3, Change::Policy(policy(&[("a", Some(5))], &[], 0)));
    for secs in [50, year, 2 * year, 2 * year + 99] {
        assert!(!expire(state, secs, "a", 1) && !write(state, secs, Change::Erase(2_000)), "{secs}");
    }
    assert!(expire(state, 2 * year + 100, "a", 1) && write(state, 2 * year + 100, Change::Erase(2_000)));
    assert!(!write(state, 2 * year + 100, Change::Cancel(2_000)));
}

#[test]
fn a_flood_of_policies_blocks_no_hold() {
    let state = &mut Retention::default();
    let shorter = |age| Change::Policy(policy(&[("a", Some(age))], &[], 100));
    let shortest = (1..1_000).rev().take_while(|age| write(state, 1, shorter(*age))).last().unwrap();
    assert!(write(state, 1, Change::Policy(policy(&[("a", Some(shortest))], &["a"], 100))));
    assert_eq!((state.policies.len(), state.at(200_000).keep_secs("a")), (64, None));
}

fn any_policy() -> impl Strategy<Value = Policy> {
    let pattern = || prop::sample::select(&PATTERNS[..]);
    let rules = prop::collection::btree_map(pattern(), prop::option::weighted(0.8, 1..30_u64), 0..5);
    (rules, prop::collection::vec(pattern(), 0..2), 0..20_u64)
        .prop_map(|(rules, holds, notice)| policy(&Vec::from_iter(rules), &holds, notice))
}

proptest! {
    #[test]
    fn whatever_expires_was_free_under_every_policy_within_its_notice(
        steps in prop::collection::vec((0..15_u64, prop::option::weighted(0.3, any_policy()), 0..6_usize, 0..40_u64), 1..60),
    ) {
        let (mut state, mut now, mut history) = (Retention::default(), 100, vec![(0, Policy::default())]);
        for (pause, policy, pattern, age) in steps {
            now += pause;
            if let Some(policy) = policy {
                prop_assert!(write(&mut state, now, Change::Policy(policy.clone())));
                history.push((now, policy));
            }
            let before = state.expired.clone();
            expire(&mut state, now, PATTERNS[pattern], now - age);
            for stream in STREAMS.into_iter().filter(|stream| before.of(stream) != state.expired.of(stream)) {
                prop_assert!(before.of(stream).before < state.expired.of(stream).before);
                prop_assert_eq!(best_match(&state.expired_by, stream).copied(), state.seq);
                for (at, (_, policy)) in history.iter().enumerate() {
                    let binds = history.get(at + 1).is_none_or(|(time, next)| {
                        now < time + policy.origin.notice_secs.max(next.origin.notice_secs)
                    });
                    prop_assert!(!binds || policy.keep_secs(stream).is_some_and(|secs| secs <= age));
                }
            }
        }
    }
}
