//! Decides which records may use the [reserve](store::wal::Reserve) of a disk that is full to clients: those that lead to room, and
//! what an operator changes.

use proof::retention::{Change, Retention};
use replication::pipeline::ingest::Ingest;
use types::error::{Error, Result};

use super::Retainer;

/// A tick keeps a gap of days from pausing removals, so it is worth the reserve only where something is to be removed.
fn may_use_reserve(before: &Retention, change: &Change) -> bool {
    let mut rules = before.policy().into_iter().flat_map(|binding| &binding.policy.rules);
    !matches!(change, Change::Tick)
        || before.pending_since_ms.is_some()
        || !before.requests.is_empty()
        || rules.any(|rule| rule.keep_secs.is_some())
}

impl Retainer {
    /// The entrance for the version after `before`.
    pub(super) fn ingest_for(&self, before: &Retention, change: &Change) -> Ingest {
        let ingest = &self.node.ingest;
        if may_use_reserve(before, change) { ingest.clone() } else { ingest.without_reserve() }
    }

    /// Whether events would expire now, if a digest covered them.
    pub(crate) async fn waits_for_digests(&self) -> Result<bool> {
        if !self.shared().settings.retention {
            return Ok(false);
        }
        let state = self.state().await?.at(self.node.ledger_now_ms());
        Ok(!state.is_paused() && self.read(|| Ok(self.due(&state))).await?.lacks_digest)
    }

    /// Notes why a round of digests that retention waits for is not written, or that there is no such round.
    pub(crate) fn note_round(&self, error: Option<&Error>) {
        *self.shared().round_error.lock() =
            error.map(|error| format!("events cannot expire until a round of digests covers them: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use proof::retention::{Origin, Policy, Rule, Version};

    use super::*;

    fn policy(keep_secs: Option<u64>) -> Change {
        let (rules, origin) = (vec![Rule { streams: "logs".into(), keep_secs }], Origin::default());
        Change::Policy(Policy { rules, holds: Vec::new(), origin })
    }

    #[test]
    fn a_tick_uses_the_reserve_only_where_something_is_to_be_removed() {
        let after = |change| Version { before: Retention::default(), change }.apply(1, 1_000);
        let for_ever = after(policy(None));
        assert!(may_use_reserve(&Retention::default(), &policy(None)));
        assert!(!may_use_reserve(&for_ever, &Change::Tick));
        assert!(may_use_reserve(&after(policy(Some(60))), &Change::Tick));
        assert!(may_use_reserve(&Retention { pending_since_ms: Some(1), ..for_ever }, &Change::Tick));
    }
}
