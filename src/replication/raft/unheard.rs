//! A leader that no quorum answers falls silent, so that those who still hear it can elect another.
//!
//! ```text
//!  a quorum answered ───── patience ─────►│ silent │ says something │ silent │ …
//! ```
//!
//! A follower that hears its leader votes for nobody else. One that is all the leader has left may be the one that the others
//! need for a majority. In between the leader speaks: the others may have come back, and wait for it. openraft can do the
//! same (`quorum_loss_probe_interval`) and begins as soon as a lease is over, which a disk that is slow for a moment brings
//! about as well: its own answers wait for the disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use types::NodeId;

/// When members have answered this leader.
#[derive(Debug)]
pub struct Unheard {
    me: NodeId,
    /// How long no quorum has to answer until the leader takes itself for alone.
    patience: Duration,
    /// How long it is silent then, and how long it speaks: longer than its last followers keep to it, and others take to
    /// ask them.
    turn: Duration,
    answers: Mutex<Answers>,
}

/// Of one term.
#[derive(Debug)]
struct Answers {
    term: u64,
    begun: Instant,
    newest: BTreeMap<NodeId, Instant>,
}

impl Unheard {
    /// Of this member.
    #[must_use]
    pub fn new(me: NodeId, patience: Duration, turn: Duration) -> Self {
        let answers = Answers { term: 0, begun: Instant::now(), newest: BTreeMap::new() };
        Self { me, patience, turn, answers: Mutex::new(answers) }
    }

    /// A follower has answered the leader of `term`.
    pub fn note_answer(&self, follower: NodeId, term: u64) {
        let mut answers = self.answers.lock();
        answers.enter(term);
        if answers.term == term {
            answers.newest.insert(follower, Instant::now());
        }
    }

    /// Whether the leader of `term` has nothing to say right now, these being the sets of voters of which it needs a
    /// majority each.
    #[must_use]
    pub fn is_silent(&self, term: u64, configs: &[BTreeSet<NodeId>]) -> bool {
        let mut answers = self.answers.lock();
        answers.enter(term);
        let quorum_answered = configs.iter().map(|voters| answers.by_quorum(self.me, voters)).min();
        let alone = quorum_answered.unwrap_or(answers.begun).elapsed().saturating_sub(self.patience);
        !alone.is_zero() && (alone.as_millis() / self.turn.as_millis().max(1)).is_multiple_of(2)
    }
}

impl Answers {
    fn enter(&mut self, term: u64) {
        if term > self.term {
            *self = Self { term, begun: Instant::now(), newest: BTreeMap::new() };
        }
    }

    /// Since when no majority of these has answered.
    fn by_quorum(&self, me: NodeId, voters: &BTreeSet<NodeId>) -> Instant {
        let answered = |voter: &NodeId| match *voter == me {
            true => Instant::now(),
            false => self.newest.get(voter).copied().unwrap_or(self.begun),
        };
        let mut times: Vec<Instant> = voters.iter().map(answered).collect();
        times.sort_unstable_by(|one, other| other.cmp(one));
        times.get(voters.len() / 2).copied().unwrap_or(self.begun)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_leader_speaks_as_long_as_a_quorum_answers_and_now_and_then_without() {
        let four = [BTreeSet::from([1, 2, 3, 4])];
        let alone = Unheard::new(1, SECOND * 2, SECOND);
        assert!(!alone.is_silent(5, &four), "nobody has had time to answer");
        for _ in 0..5 {
            advance(SECOND).await;
            alone.note_answer(2, 5);
            alone.note_answer(3, 5);
            assert!(!alone.is_silent(5, &four));
        }
        let mut silent = Vec::new();
        for _ in 0..6 {
            advance(SECOND).await;
            alone.note_answer(2, 5);
            advance(SECOND / 10).await;
            silent.push(alone.is_silent(5, &four));
        }
        assert_eq!(
            silent,
            [false, true, false, true, false, true],
            "one of three followers is none too many"
        );
        assert!(!alone.is_silent(5, &[BTreeSet::from([1])]), "it is the quorum");
        assert!(!alone.is_silent(5, &[BTreeSet::from([1, 2, 5])]));
        assert!(alone.is_silent(5, &[BTreeSet::from([1, 2, 5]), four[0].clone()]), "one of two quorums");
        assert!(!alone.is_silent(6, &four), "another term begins anew");
        alone.note_answer(3, 5);
        assert!(alone.answers.lock().newest.is_empty(), "an answer of the term before");
    }
}
