//! Decides between two members whose pre-votes cross on the way.
//!
//! Both would be granted, and the election would be split. Random timeouts make that rare only while the round trip is much
//! shorter than their spread. So the member with the lower id drops its rival's pre-vote, once a term: if it cannot win itself,
//! the rival's next try succeeds. To Raft that is a lost message.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use types::NodeId;

use super::LogId;

/// What a pre-vote says of its sender: the term that it wants, and the end of its log.
pub type Claim = (u64, Option<LogId>);

/// This member's unanswered pre-votes.
#[derive(Debug)]
pub struct TieBreak {
    me: NodeId,
    rivals: Mutex<BTreeMap<NodeId, Rival>>,
}

#[derive(Debug, Default)]
struct Rival {
    /// The pre-vote that was sent to the rival, and when it times out.
    asked: Option<(Claim, Instant)>,
    /// The last term for which the rival's pre-vote was dropped.
    dropped_term: Option<u64>,
}

impl TieBreak {
    pub fn new(me: NodeId) -> Self {
        Self { me, rivals: Mutex::default() }
    }

    pub fn note_sent(&self, to: NodeId, claim: Claim, timeout: Duration) {
        self.rivals.lock().entry(to).or_default().asked = Some((claim, Instant::now() + timeout));
    }

    pub fn note_answer(&self, from: NodeId) {
        self.rivals.lock().entry(from).or_default().asked = None;
    }

    /// Whether to drop this pre-vote. Raft itself decides between claims that differ.
    pub fn drops(&self, from: NodeId, claim: Claim) -> bool {
        let mut rivals = self.rivals.lock();
        let Some(rival) = rivals.get_mut(&from).filter(|_| self.me < from) else { return false };
        let is_tie = rival.asked.is_some_and(|(mine, until)| mine == claim && Instant::now() < until);
        is_tie && rival.dropped_term.replace(claim.0) != Some(claim.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_crossing_pre_vote_of_a_higher_id_is_dropped_and_only_once() {
        let (ties, claim, timeout) = (TieBreak::new(2), (7, None), Duration::from_secs(1));
        for to in [1, 3, 4, 5] {
            ties.note_sent(to, claim, timeout);
        }
        ties.note_answer(4);
        assert!(!ties.drops(3, (8, None)));
        assert_eq!([1, 3, 3, 4, 6].map(|from| ties.drops(from, claim)), [false, true, false, false, false]);
        tokio::time::advance(timeout).await;
        assert!(!ties.drops(5, claim));
    }
}
