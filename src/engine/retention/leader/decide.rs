//! What the leader seals and removes, by what it has seen. Pure: no I/O.

use std::time::Duration;

use proof::retention::{Change, Retention};
use replication::cluster::vitals::RetentionReport;
use types::{TimestampMs, time::Iso};

use crate::retention::{due::Due, erasures::Erasures};

/// How long the seal waits for members to rotate their logs, so that one seal serves all of them.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(3);

/// What decides whether the open segment is ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsealed<'a> {
    /// The first position of the open segment.
    pub start: u64,
    /// The last entry that is sealed.
    pub sealed_log: Option<u64>,
    /// The newest policy or cancellation: a restore from the archive must have it.
    pub last_protection: Option<u64>,
    pub last_removal: Option<u64>,
    pub since_removal: Duration,
    pub reports: &'a [RetentionReport],
}

/// Whether to seal now: for a protection, for the last removal, or for the entries that keep a member's retired log files.
pub(super) fn needs_seal(seen: &Unsealed<'_>) -> bool {
    let is_needed = seen.last_removal >= Some(seen.start)
        || seen.reports.iter().any(|report| report.needs_sealed > seen.sealed_log);
    let is_early = seen.reports.iter().any(|report| report.rotated < seen.last_removal)
        && seen.since_removal < ROTATION_TIMEOUT;
    seen.last_protection >= Some(seen.start) || is_needed && !is_early
}

/// What decides the next removal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen<'a> {
    /// The state that the removal would follow.
    pub state: &'a Retention,
    pub erasures: &'a Erasures,
    /// The end of the notice after a restore, while it runs.
    pub restored_until_ms: Option<TimestampMs>,
    pub due: &'a Due,
    /// Why no expiry may be recorded: a setting, or an archive that does not answer.
    pub obstacle: Option<&'a str>,
}

/// The next version that removes records. Without one: why records that are due stay, if any do.
pub(super) fn next_removal(seen: &Seen<'_>) -> Result<Change, Option<String>> {
    let Seen { state, erasures, due, .. } = *seen;
    // `status` names both pauses, on every member.
    if state.is_paused() || seen.restored_until_ms.is_some() {
        return Err(None);
    }
    let mut unread = None;
    for &id in state.requests.keys().filter(|id| state.request_due_ms(**id) <= Some(state.time_ms)) {
        match erasures.requests.get(&id).and_then(|erasure| erasure.request.as_ref()) {
            None => unread = unread.or(Some(id)),
            Some(request) if request.streams.iter().any(|stream| state.hold_on(stream).is_some()) => {}
            Some(_) => return Ok(Change::Erase(id)),
        }
    }
    match (due.horizons.is_empty(), seen.obstacle) {
        (false, None) => Ok(Change::Expire(state.horizons_with(&due.horizons))),
        (false, Some(why)) => Err(Some(why.to_owned())),
        (true, _) => Err(due.blocked.clone().or_else(|| {
            let id = unread?;
            let due = Iso(state.request_due_ms(id)?);
            Some(format!(
                "erasure request {id} has been due since {due}, but its record cannot be read: repair its segment, or \
                 cancel the request and submit it again"
            ))
        })),
    }
}

/// The end of the notice after the first start in a new epoch, while it runs. The archive may have lacked a hold, which the
/// operator has to set again. `own_notice_secs` counts only where there is no policy.
pub(in crate::retention) fn restore_notice_until_ms(
    state: &Retention,
    first_start_ms: TimestampMs,
    own_notice_secs: u64,
) -> Option<TimestampMs> {
    let of_policies = state.policies.iter().map(|binding| binding.policy.origin.notice_secs).max();
    let of_requests = state.requests.values().map(|request| request.notice_secs);
    let notice_secs = of_requests.fold(of_policies.unwrap_or(own_notice_secs), u64::max);
    Some(first_start_ms.saturating_add(notice_secs.saturating_mul(1_000))).filter(|end| state.time_ms < *end)
}

#[cfg(test)]
mod tests {
    use proof::retention::{DAY_MS, Hold, Horizon, Origin, Policy, Rule, Version};

    use super::*;
    use crate::retention::erasures::tests::{play, request};

    fn policy(held: Option<&str>, notice_secs: u64) -> Change {
        Change::Policy(Policy {
            rules: vec![Rule { streams: "log".into(), keep_secs: Some(1) }],
            holds: Vec::from_iter(held.map(|streams| Hold { name: "case".into(), streams: streams.into() })),
            origin: Origin { notice_secs, ..Origin::default() },
        })
    }

    fn outcome(seen: &Seen<'_>) -> String {
        match next_removal(seen) {
            Ok(change) => {
                Version { before: seen.state.clone(), change: change.clone() }.check().unwrap();
                if let Change::Erase(id) = change { format!("erase {id}") } else { "expire".into() }
            }
            Err(why) => why.unwrap_or_else(|| "nothing".into()),
        }
    }

    #[test]
    fn a_removal_follows_from_what_is_seen() {
        let (none, free) = (Due::default(), policy(None, 0));
        let due =
            Due { horizons: [("log".into(), Horizon { before: 9, time_ms: 0 })].into(), ..Due::default() };
        let blocked = Due { blocked: Some("no digest".into()), ..Due::default() };
        let (a, b) = (request(1, "a"), request(2, "b"));
        for (case, changes, lost, due, restored_until_ms, obstacle, expected) in [
            ("nothing is due", vec![free.clone()], 0, &none, None, None, "nothing"),
            ("old events", vec![free.clone()], 0, &due, None, None, "expire"),
            ("no digest", vec![free.clone()], 0, &blocked, None, None, "no digest"),
            ("no archive", vec![free.clone()], 0, &due, None, Some("away"), "away"),
            ("no archive, nothing due", vec![free.clone()], 0, &none, None, Some("away"), "nothing"),
            ("a restore", vec![free.clone(), a.clone()], 0, &due, Some(1), None, "nothing"),
            ("erasures go first", vec![free.clone(), a.clone()], 0, &due, None, None, "erase 101"),
            ("a notice", vec![policy(None, 9), a.clone()], 0, &none, None, None, "nothing"),
            ("a hold", vec![a.clone(), b.clone(), policy(Some("a"), 0)], 0, &none, None, None, "erase 101"),
            ("a hold on all", vec![request(1, ""), policy(Some("*"), 0)], 0, &none, None, None, "nothing"),
            ("a cancellation", vec![a.clone(), Change::Cancel(100)], 0, &none, None, None, "nothing"),
            ("a lost request", vec![a.clone()], 100, &none, None, None, "erasure request 100 has been due"),
            ("a lost and a sound one", vec![a.clone(), b], 100, &none, None, None, "erase 101"),
            ("a lost one, old events", vec![a, free], 100, &due, None, None, "expire"),
        ] {
            let (state, erasures) = &play(&changes, &[lost], false);
            let outcome = outcome(&Seen { state, erasures, restored_until_ms, due, obstacle });
            assert!(outcome.starts_with(expected), "{case}: {outcome}");
        }
    }

    #[test]
    fn nothing_is_removed_after_a_jump_of_the_clock() {
        let (state, erasures) = &play(&[policy(None, 9), request(1, "a")], &[], false);
        let jumped = state.at(3 * DAY_MS);
        let seen =
            Seen { state: &jumped, erasures, restored_until_ms: None, due: &Due::default(), obstacle: None };
        assert_eq!(outcome(&seen), "nothing");
        assert_eq!(outcome(&Seen { state: &jumped.at(3 * DAY_MS + 9_000), ..seen }), "erase 101");
    }

    #[test]
    fn a_restore_waits_for_the_longest_binding_notice() {
        for (changes, began_ms, until_ms) in [
            (vec![policy(None, 30)], 90_000, Some(120_000)),
            (vec![policy(None, 30)], 70_000, None),
            (vec![policy(None, 30), policy(None, 1)], 90_000, Some(120_000)),
            (vec![request(1, "a")], 90_000, Some(150_000)),
        ] {
            assert_eq!(restore_notice_until_ms(&play(&changes, &[], false).0, began_ms, 60), until_ms);
        }
    }

    #[test]
    fn a_protection_is_sealed_at_once_and_a_removal_after_the_logs_are_rotated() {
        let report =
            |rotated, needs_sealed| [RetentionReport { rotated, needs_sealed, ..RetentionReport::default() }];
        let (behind, rotated, waiting) =
            (report(None, None), report(Some(12), None), report(Some(5), Some(8)));
        let idle = Unsealed {
            start: 10,
            sealed_log: Some(7),
            last_protection: Some(9),
            last_removal: Some(5),
            since_removal: Duration::ZERO,
            reports: &rotated,
        };
        let removed = Unsealed { last_removal: Some(12), reports: &behind, ..idle };
        for (seen, seals) in [
            (idle, false),
            (Unsealed { last_protection: Some(10), ..idle }, true),
            (Unsealed { reports: &waiting, ..idle }, true),
            (Unsealed { reports: &waiting, sealed_log: Some(8), ..idle }, false),
            (removed, false),
            (Unsealed { reports: &rotated, ..removed }, true),
            (Unsealed { since_removal: ROTATION_TIMEOUT, ..removed }, true),
            (Unsealed { last_protection: Some(13), ..removed }, true),
        ] {
            assert_eq!(needs_seal(&seen), seals, "{seen:?}");
        }
    }
}
