//! Tells an operator where a hold, a longer age or a cancellation protects less than it seems to, and where a hold keeps more.

use std::collections::BTreeSet;

use proof::retention::{Change, Hold, Policy, Retention, Version, covers};
use store::state::link::Link;
use types::time::Iso;

use super::{Retainer, erasures::Erasures, records::Records};

/// So many streams or requests are named in a warning.
const NAMED_MAX: usize = 8;

const WRITE_ONCE: &str = "the archive is write-once, so a removal stays pending until the locks of its objects end. Until then \
     the records stay in the bucket, and with tiered storage also on the members and in new backups. No read returns an erased value, \
     but expired events may still be read";

impl Retainer {
    /// What to tell whoever has made the change at this position. It never fails, because the change is made.
    pub async fn warnings_after_change(&self, seq: u64) -> Vec<String> {
        let Ok(records) = self.known_records().await else { return Vec::new() };
        let mut warnings = Vec::from_iter(self.unarchived(&records));
        if let Ok((Version { before, change: Change::Policy(policy) }, _)) = self.version(seq).await {
            let has_expired = |pattern: &str| self.has_expired_events(&before, pattern);
            warnings.extend(too_late(&before, &policy, &records.erasures, has_expired));
            warnings.extend(delays(&before, &policy, &records.erasures));
            let earlier = before.policy().map(|binding| &binding.policy.rules[..]).unwrap_or_default();
            if !policy.rules.is_empty() && policy.rules != earlier {
                warnings.extend(self.warning_of_removal());
            }
        }
        warnings
    }

    /// What to tell whoever files a request or sets an age.
    #[must_use]
    pub fn warning_of_removal(&self) -> Option<String> {
        self.has_write_once_archive().then(|| WRITE_ONCE.to_owned())
    }

    /// Warns while a restore from the archive would lack the newest policy or cancellation.
    pub(super) fn unarchived(&self, records: &Records) -> Option<String> {
        let seq = records.last_protection()?;
        let what = if Some(seq) == records.erasures.last_cancel { "cancellation" } else { "policy" };
        let is_unconfirmed = self.node.archive.is_on() && self.node.state.archived().end_seq <= seq;
        (is_unconfirmed && !self.awaits_archive_takeover(seq)).then(|| {
            format!(
                "the {what} at position {seq} is in force, but not archived yet, so a restore would lack it; scribe retention show warns until it is archived"
            )
        })
    }

    /// Whether a record was restored, and the leader has yet to report what the archive holds. An archive that fails is not
    /// waited for, because it may be a new one that lacks the record.
    fn awaits_archive_takeover(&self, seq: u64) -> bool {
        let (state, epoch) = (&self.node.state, self.node.identity.epoch());
        epoch > 1
            && state.archived().epoch < epoch
            && self.node.archive.now().1.is_none()
            && matches!(state.newest(&Link::key(epoch)), Ok(Some(link)) if seq < link.seq.0)
    }
}

fn new_holds<'a>(before: &'a Retention, policy: &'a Policy) -> impl Iterator<Item = &'a Hold> {
    let is_new = |hold: &&Hold| before.policy().is_none_or(|earlier| !earlier.policy.holds.contains(hold));
    policy.holds.iter().filter(is_new)
}

/// The first few items, and how many follow.
fn list_briefly(items: &[String]) -> String {
    match items.split_at_checked(NAMED_MAX) {
        Some((named, rest @ [_, ..])) => format!("{} and {} more", named.join(", "), rest.len()),
        _ => items.join(", "),
    }
}

/// A request is carried out as a whole, so a new hold on one of its streams also keeps its records in the others.
fn delays(before: &Retention, policy: &Policy, erasures: &Erasures) -> Vec<String> {
    let is_free = |stream: &&String| policy.hold_on(stream).is_none() && before.hold_on(stream).is_none();
    let mut warnings = Vec::new();
    for Hold { name, streams } in new_holds(before, policy) {
        let (mut ids, mut others) = (Vec::new(), BTreeSet::new());
        for id in before.requests.keys() {
            let request = erasures.requests.get(id).and_then(|erasure| erasure.request.as_ref());
            let Some(asked) = request.map(|request| &request.streams) else { continue };
            if asked.iter().any(|stream| covers(streams, stream))
                && asked.iter().any(|stream| is_free(&stream))
            {
                ids.push(id.to_string());
                others.extend(asked.iter().filter(is_free));
            }
        }
        if ids.is_empty() {
            continue;
        }
        let spelled =
            |stream: &String| if stream.is_empty() { "keyed records".to_owned() } else { stream.clone() };
        warnings.push(format!(
            "the hold {name} also delays erasures in {}, because a request is carried out as a whole (see {} {} in \
             scribe erase --list). To erase the records that are not on hold now, file a separate request for them",
            list_briefly(&Vec::from_iter(others.into_iter().map(spelled))),
            if ids.len() == 1 { "request" } else { "requests" },
            list_briefly(&ids)
        ));
    }
    warnings
}

/// What the new holds of a policy do not bring back.
fn too_late(
    before: &Retention,
    policy: &Policy,
    erasures: &Erasures,
    has_expired: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for Hold { name, streams } in new_holds(before, policy) {
        let narrower = before.expired.0.keys().filter(|pattern| covers(streams, pattern));
        for pattern in BTreeSet::from_iter(narrower.chain([streams])) {
            let horizon = before.expired.of(pattern);
            if horizon.before > 0 && has_expired(pattern) {
                warnings.push(format!(
                    "the hold {name} comes too late for any events of {pattern} up to {} (before position {}): if there were any, they have expired",
                    Iso(horizon.time_ms),
                    horizon.before
                ));
            }
        }
        for (id, erasure) in &erasures.requests {
            let is_pending = erasure.erased_at > before.done.map(|done| done.removal);
            let is_covered = erasures
                .carried_out(*id, before)
                .is_some_and(|request| request.streams.iter().any(|stream| covers(streams, stream)));
            if is_pending && is_covered {
                warnings.push(format!(
                    "the hold {name} comes too late for erasure request {id}, which is being carried out"
                ));
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use proof::retention::{Horizon, Horizons};

    use super::*;
    use crate::retention::erasures::tests::{play, request};

    #[test]
    fn a_new_hold_names_what_is_gone_or_going() {
        let expire = Change::Expire(Horizons([("app-*".into(), Horizon { before: 7, time_ms: 0 })].into()));
        let holding = |streams: &str| Policy {
            holds: vec![Hold { name: "case".into(), streams: streams.into() }],
            ..Policy::default()
        };
        let changes = [expire, request(9, "pay"), Change::Erase(101), Change::Policy(holding("app-old"))];
        let (state, erasures) = play(&changes, &[], false);
        for (streams, expected) in [
            ("audit", &[][..]),
            ("app-old", &[]),
            ("app-young", &[]),
            ("app-1", &["any events of app-1 up to 1970"]),
            ("pay", &["request 101"]),
            ("*", &["events of app-* ", "request 101"]),
        ] {
            let warnings = too_late(&state, &holding(streams), &erasures, |pattern| pattern != "app-young");
            assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
            assert!(
                warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part)),
                "{warnings:?}"
            );
        }
    }
}
