//! Whether a leader alone cannot archive. Nothing is archived or evicted then, so it hands over (`pipeline::replicate::hand_over`).

use std::time::Duration;

use tokio::time::Instant;
use types::NodeId;

/// Failed checks in a row before a leader looks for a successor.
const FAILURES_MIN: u32 = 4;

/// A member's report of its last success is late by less than this.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);

/// A leader's failed checks in a row.
#[derive(Debug, Default)]
pub(super) struct Reach {
    failures: u32,
    since: Option<Instant>,
}

impl Reach {
    /// Counts a failed check, and gives the members that should lead instead. `written` says when each had last written to the store
    /// before that check began. Only a success between two failures counts: an outage for all begins and ends for one member first.
    pub(super) fn fail(&mut self, now: Instant, written: Vec<(NodeId, Instant)>) -> Vec<NodeId> {
        self.failures = self.failures.saturating_add(1);
        let since = *self.since.get_or_insert(now) + REPORT_DELAY_MAX;
        written
            .into_iter()
            .filter(|(_, at)| self.failures >= FAILURES_MIN && since < *at)
            .map(|(id, _)| id)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_has_written_to_the_store_since_several_failures_began() {
        let (mut reach, start) = (Reach::default(), Instant::now());
        let at = |secs| start + Duration::from_secs(secs);
        let successors =
            [10, 20, 30, 40].map(|secs| reach.fail(at(secs), vec![(2, at(9)), (3, at(secs - 1))]));
        assert_eq!(successors, [vec![], vec![], vec![], vec![3]]);
    }
}
