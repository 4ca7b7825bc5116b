use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::stream::check::Place;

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

#[test]
fn a_version_has_one_spelling_and_only_terms_that_can_be_asked_for() {
    let state = &mut Retention::default();
    write(state, 1, Change::Policy(policy(&[("a*", Some(5)), ("b", None)], &[], 10)));
    let value = String::from_utf8(Version { before: state.clone(), change: Change::Tick }.encode()).unwrap();
    assert!(Version::decode(2_000, 2_000, value.as_bytes()).is_ok());
    for (honest, forged) in [
        (r#""tick""#, r#"{"tick":null}"#),
        (r#""tick""#, r#" "tick""#),
        (r#","done":null"#, ""),
        (r#"{"streams":"b","keep_secs":null}"#, r#"["b",null]"#),
        (r#""expired_by":{}"#, r#""expired_by":{"b":1,"b":2}"#),
        (r#""expired_by":{}"#, r#""expired_by":{"":1}"#),
        (r#""a*""#, r#""a**""#),
        (r#""a*""#, r#""b""#),
        (r#""keep_secs":5"#, r#""keep_secs":0"#),
    ] {
        assert!(Version::decode(2_000, 2_000, value.replace(honest, forged).as_bytes()).is_err(), "{forged}");
    }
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

/// A history in which `a*` is kept for 5 seconds, expires before second 50, and loses the value at position 60,000 by request.
fn history() -> Vec<(Place, Version)> {
    let request = Request { seqs: [60_000].into(), streams: [].into(), origin: Origin::default() };
    let moved = Horizon { before: 50_000, time_ms: 50_000 };
    let horizons = Horizons([("a*".to_owned(), moved), ("ab".to_owned(), Horizon::default())].into());
    let mut state = Retention::default();
    let changes = [
        (100, Change::Policy(policy(&[("a*", Some(5))], &["ab"], 10))),
        (101, Change::Request(request)),
        (111, Change::Tick),
        (112, Change::Expire(horizons)),
        (113, Change::Erase(101_000)),
    ];
    let version = |(secs, change)| {
        let version = Version { before: state.clone(), change };
        assert!(write(&mut state, secs, version.change.clone()));
        (Place { seq: secs * 1_000, ms: secs * 1_000 }, version)
    };
    changes.into_iter().map(version).collect()
}

/// Checks that the stream lacks its events up to `last`, given these versions of the history.
fn excuse(
    mut check: RemovalCheck,
    stream: &str,
    last: Place,
    given: &[usize],
) -> types::error::Result<Excuses> {
    let history = history();
    check.add_expired(&stream.parse().unwrap(), last, 3);
    given.iter().try_for_each(|at| check.add_version(history[*at].0, &history[*at].1))?;
    check.finish()
}

const OLD: Place = Place { seq: 49_999, ms: 50_000 };

#[test]
fn an_expiry_excuses_only_its_own_streams_positions_and_times() {
    let is_excused = |stream, last| excuse(RemovalCheck::of_ledger(), stream, last, &[0, 1, 2, 3]).is_ok();
    assert!(is_excused("a", OLD));
    assert!(!is_excused("ab", OLD) && !is_excused("b", OLD));
    assert!(!is_excused("a", Place { seq: 50_000, ..OLD }) && !is_excused("a", Place { ms: 50_001, ..OLD }));
}

#[test]
fn a_ledger_needs_every_version_and_a_selection_the_policies_in_order() {
    assert!(excuse(RemovalCheck::of_ledger(), "a", OLD, &[0, 3]).is_err());
    let selected = |given| excuse(RemovalCheck::of_selection(), "a", OLD, given);
    assert!(selected(&[3]).is_err() && selected(&[3, 0]).is_err() && selected(&[0, 2, 1, 3]).is_err());
    let excused = selected(&[0, 3]).unwrap().judge(u64::MAX, 112_000);
    let lines = Vec::from_iter(excused.lines());
    assert!(
        lines[0]
            .ends_with("keeps a* for 5 seconds, with a legal hold on ab and a notice period of 10 seconds"),
        "{lines:?}"
    );
    assert!(
        lines[1].starts_with("taken on trust: that the retention records include every legal hold"),
        "{lines:?}"
    );
}

#[test]
fn an_excuse_counts_only_if_it_is_signed_not_dated_ahead_and_accepted() {
    let mut check = RemovalCheck::of_ledger();
    check.add_erased("a", 60_000, 101_000);
    check.rest_on(Place { seq: 0, ms: 713_000 });
    let excuses = excuse(check, "a", OLD, &[0, 1, 2, 3, 4]).unwrap();
    let problem =
        |size, now_ms, accepted| excuses.judge(size, now_ms).problem(Some(accepted)).unwrap_or_default();
    assert_eq!(problem(113_001, 413_000, 101_000), "");
    assert!(problem(113_001, 413_000, 100_999).ends_with("--accept-removals 101000"));
    assert!(
        problem(113_000, 413_000, u64::MAX).contains("not covered by a checkpoint signed with a trusted key")
    );
    assert!(problem(113_001, 412_999, u64::MAX).contains("dated in the future"));
}

#[test]
fn a_policy_without_a_position_excuses_nothing_behind_a_gap() {
    let is_excused = |seq| {
        let (mut check, (record, mut version)) = (RemovalCheck::of_ledger(), history().swap_remove(3));
        version.before.policies[0].seq = seq;
        check.add_expired(&"a".parse().unwrap(), OLD, 3);
        check.skip_versions();
        check.add_version(record, &version).unwrap();
        check.finish().is_ok()
    };
    assert!(is_excused(Some(100_000)) && !is_excused(None));
}
