//! Which followers have acknowledged this leader, and when the acknowledged request was sent: the evidence that it still led.
//!
//! ```text
//!  begin ──► sent ──────► answered: this follower knew of no later leader at some time after `begin`
//!     a quorum of such answers: nobody else led when the read began, whatever has happened since
//! ```
//!
//! Takes what each append said and when it was handed to the network. openraft keeps such times, too, and reads are
//! asked of it first. It infers them from log ids, which an append without entries shares with the one before it, and an earlier
//! version got that wrong. These are measured.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};
use types::NodeId;

/// A moment of this process. Two that the clock cannot tell apart still have an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    number: u64,
    at: Instant,
}

/// When the newest append that a follower has answered was sent, and in which term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Answered {
    term: u64,
    sent: Moment,
}

/// The lease that a follower has granted.
#[derive(Clone, Copy, Debug)]
struct Granted {
    /// The leader's term, and the lease's end in that term.
    until: (u64, Instant),
    /// The length that the follower reported last.
    length: Duration,
}

/// What a follower has said to have on disk.
#[derive(Clone, Copy, Debug)]
struct Kept {
    /// The leader's term, and the last entry of all that it has named in that term.
    most: (u64, u64),
    /// When the newest append was sent to which it said so, and the last entry that it named then.
    newest: (Moment, u64),
}

/// What others have answered to this member.
#[derive(Debug)]
pub struct FollowerAcks {
    me: NodeId,
    moments: AtomicU64,
    newest: Mutex<BTreeMap<NodeId, Answered>>,
    leases: Mutex<BTreeMap<NodeId, Granted>>,
    news: Notify,
    /// What each follower has said to have.
    kept: Mutex<BTreeMap<NodeId, Kept>>,
    /// Followers that were found to lack entries which they had acknowledged.
    lost: Mutex<BTreeSet<NodeId>>,
    /// When a leader was last heard by this member, who follows it.
    leader: Mutex<Option<Instant>>,
}

impl FollowerAcks {
    /// Of this member; nothing so far.
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            moments: AtomicU64::default(),
            newest: Mutex::default(),
            leases: Mutex::default(),
            news: Notify::new(),
            kept: Mutex::default(),
            lost: Mutex::default(),
            leader: Mutex::default(),
        }
    }

    /// Now, after every moment before.
    #[must_use]
    pub fn now(&self) -> Moment {
        Moment { number: self.moments.fetch_add(1, SeqCst), at: Instant::now() }
    }

    /// A follower has answered what was sent to it at `sent` and knew of no leader after `term`.
    pub fn note(&self, follower: NodeId, term: u64, sent: Moment) {
        let answered = Answered { term, sent };
        let mut newest = self.newest.lock();
        let known = newest.entry(follower).or_insert(answered);
        *known = answered.max(*known);
        drop(newest);
        self.news.notify_waiters();
    }

    /// A follower has answered what was sent to it at `sent`, in `term`, with a lease of this length.
    pub fn note_lease(&self, follower: NodeId, term: u64, sent: Moment, length: Duration) {
        let granted = Granted { until: (term, sent.at + length), length };
        let mut leases = self.leases.lock();
        let known = leases.entry(follower).or_insert(granted);
        *known = Granted { until: granted.until.max(known.until), length };
    }

    /// The shortest lease that a follower reports. One that has left the cluster does not count.
    #[must_use]
    pub fn shortest_lease(&self, is_member: impl Fn(NodeId) -> bool) -> Option<Duration> {
        self.leases.lock().iter().filter(|(id, _)| is_member(**id)).map(|(_, granted)| granted.length).min()
    }

    /// A follower has answered what was sent to it at `sent`, in `term`, that it has the entries up to `index` on disk.
    pub fn note_kept(&self, follower: NodeId, term: u64, sent: Moment, index: u64) {
        let said = Kept { most: (term, index), newest: (sent, index) };
        let mut kept = self.kept.lock();
        let known = kept.entry(follower).or_insert(said);
        *known = Kept { most: said.most.max(known.most), newest: said.newest.max(known.newest) };
        drop(kept);
        self.news.notify_waiters();
    }

    /// Whether a follower has said in `term` that it has the entry at `index`.
    #[must_use]
    pub fn has_kept(&self, follower: NodeId, term: u64, index: u64) -> bool {
        self.kept.lock().get(&follower).is_some_and(|kept| kept.most.0 == term && kept.most.1 >= index)
    }

    /// Waits until a follower says that it has the entry at `index`, in answer to what was sent from now on; whether it
    /// has within `patience`.
    pub async fn wait_kept(&self, follower: NodeId, index: u64, patience: Duration) -> bool {
        let begin = self.now();
        let has = |kept: &Kept| kept.newest.0 > begin && kept.newest.1 >= index;
        self.wait_until(patience, || self.kept.lock().get(&follower).is_some_and(has)).await
    }

    /// A follower lacks what it had said to have; whether that is news.
    pub fn is_first_loss(&self, follower: NodeId) -> bool {
        self.lost.lock().insert(follower)
    }

    /// This member has heard the leader that it follows.
    pub fn note_leader(&self) {
        *self.leader.lock() = Some(Instant::now());
    }

    /// When this member last heard from a leader.
    #[must_use]
    pub fn leader_at(&self) -> Option<Instant> {
        *self.leader.lock()
    }

    /// Whether it has in the last `patience`.
    #[must_use]
    pub fn leader_within(&self, patience: Duration) -> bool {
        self.leader.lock().is_some_and(|at| at.elapsed() < patience)
    }

    /// Whether a quorum of each of these configurations has granted a lease in `term` that still lasts. A follower that
    /// reports no lease does not count.
    #[must_use]
    pub fn has_lease(&self, term: u64, configs: &[BTreeSet<NodeId>]) -> bool {
        let (leases, now) = (self.leases.lock(), Instant::now());
        self.has_quorum(configs, &leases, |granted| granted.until.0 == term && now < granted.until.1)
    }

    /// Waits until a quorum of each of these configurations has answered in `term` what was sent after `begin`; whether
    /// it has within `patience`.
    pub async fn wait_since(
        &self,
        begin: Moment,
        term: u64,
        configs: &[BTreeSet<NodeId>],
        patience: Duration,
    ) -> bool {
        let counts = |answered: &Answered| answered.term == term && answered.sent > begin;
        self.wait_until(patience, || self.has_quorum(configs, &self.newest.lock(), counts)).await
    }

    /// Waits until a member has answered what was sent from now on; whether it has within `patience`.
    pub async fn wait_for(&self, id: NodeId, patience: Duration) -> bool {
        let begin = self.now();
        let answers = || self.newest.lock().get(&id).is_some_and(|answered| answered.sent > begin);
        self.wait_until(patience, answers).await
    }

    async fn wait_until(&self, patience: Duration, holds: impl Fn() -> bool) -> bool {
        let give_up = Instant::now() + patience;
        loop {
            let mut news = pin!(self.news.notified());
            // What comes between the look and the wait is news, too.
            news.as_mut().enable();
            if holds() {
                return true;
            }
            if timeout_at(give_up, news).await.is_err() {
                return false;
            }
        }
    }

    /// Whether a member has answered what was sent to it in the last `patience`.
    #[must_use]
    pub fn has_answered_within(&self, patience: Duration, id: NodeId) -> bool {
        self.newest.lock().get(&id).is_some_and(|answered| answered.sent.at.elapsed() < patience)
    }

    fn has_quorum<T>(
        &self,
        configs: &[BTreeSet<NodeId>],
        answers: &BTreeMap<NodeId, T>,
        counts: impl Fn(&T) -> bool,
    ) -> bool {
        let vouches = |voter: &&NodeId| **voter == self.me || answers.get(*voter).is_some_and(&counts);
        configs.iter().all(|voters| voters.iter().filter(vouches).count() * 2 > voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    fn configs<const N: usize>(configs: [&[NodeId]; N]) -> Vec<BTreeSet<NodeId>> {
        configs.iter().map(|voters| voters.iter().copied().collect()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_counts_from_what_was_sent_and_is_of_its_term() {
        let (acks, three) = (FollowerAcks::new(1), configs([&[1, 2, 3]]));
        assert!(!acks.has_lease(5, &three), "alone");
        assert!(!acks.leader_within(LEASE), "never");
        acks.note_leader();
        assert!(acks.leader_within(LEASE));
        assert!(acks.has_lease(5, &configs([&[1]])), "it is the quorum");
        let sent = acks.now();
        tokio::time::advance(LEASE / 2).await;
        acks.note(2, 5, sent);
        assert!(!acks.has_lease(5, &three), "an older version reports no lease");
        acks.note_lease(2, 5, sent, LEASE);
        assert!(acks.has_lease(5, &three) && !acks.has_lease(6, &three));
        assert!(!acks.has_lease(5, &configs([&[1, 2, 3, 4, 5]])));
        assert!(!acks.has_lease(5, &configs([&[1, 2, 3], &[1, 3, 4]])), "one of two configurations");
        tokio::time::advance(LEASE / 2).await;
        assert!(!acks.has_lease(5, &three), "not from when the answer came");
        assert!(!acks.leader_within(LEASE));
        assert!(!acks.has_answered_within(LEASE, 2) && acks.has_answered_within(LEASE * 2, 2));
        assert!(!acks.has_answered_within(LEASE * 2, 3), "never");
        acks.note_kept(2, 5, acks.now(), 7);
        acks.note_kept(2, 5, acks.now(), 6);
        assert!(acks.has_kept(2, 5, 7) && !acks.has_kept(2, 5, 8) && !acks.has_kept(2, 6, 1));
        assert!(!acks.has_kept(3, 5, 0));
        // An older answer that comes late changes nothing.
        let (older, newer) = (acks.now(), acks.now());
        acks.note(3, 5, newer);
        acks.note(3, 5, older);
        assert_eq!(acks.newest.lock()[&3].sent, newer);
    }

    /// A leader with a longer election timeout than the others' served stale reads after they had replaced it.
    #[tokio::test(start_paused = true)]
    async fn each_follower_counts_for_its_own_lease() {
        let (acks, five) = (FollowerAcks::new(1), configs([&[1, 2, 3, 4, 5]]));
        for (follower, leases) in [(2, 1), (3, 2), (4, 10)] {
            acks.note_lease(follower, 5, acks.now(), LEASE * leases);
        }
        assert_eq!(acks.shortest_lease(|_| true), Some(LEASE));
        assert_eq!(acks.shortest_lease(|id| id != 2), Some(LEASE * 2));
        tokio::time::advance(LEASE).await;
        assert!(acks.has_lease(5, &five));
        tokio::time::advance(LEASE).await;
        assert!(!acks.has_lease(5, &five));
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_is_confirmed_by_what_was_sent_after_it_began() {
        let (acks, three) = (FollowerAcks::new(1), configs([&[1, 2, 3]]));
        let before = acks.now();
        let begin = acks.now();
        // The clock has not moved in between.
        acks.note(2, 5, before);
        assert!(!acks.wait_since(begin, 5, &three, LEASE).await);
        let after = acks.now();
        let answer = async {
            tokio::time::sleep(LEASE / 2).await;
            acks.note(3, 5, after);
        };
        let (confirmed, ()) = tokio::join!(acks.wait_since(begin, 5, &three, LEASE), answer);
        assert!(confirmed);
        assert!(!acks.wait_since(begin, 6, &three, LEASE).await, "of another term");
        assert!(!acks.wait_for(3, LEASE).await, "what was sent before does not count");
        let answer = async {
            tokio::task::yield_now().await;
            acks.note(3, 5, acks.now());
        };
        assert!(tokio::join!(acks.wait_for(3, LEASE), answer).0);
    }

    /// A member was made a voter for what it had said before its directory was emptied.
    #[tokio::test(start_paused = true)]
    async fn what_a_follower_has_now_is_what_it_says_now() {
        let acks = FollowerAcks::new(1);
        acks.note_kept(2, 5, acks.now(), 7);
        assert!(!acks.wait_kept(2, 7, LEASE).await, "said before");
        let says = |index| {
            let acks = &acks;
            async move {
                tokio::task::yield_now().await;
                acks.note_kept(2, 5, acks.now(), index);
            }
        };
        assert!(!tokio::join!(acks.wait_kept(2, 7, LEASE), says(6)).0, "less than before");
        assert!(tokio::join!(acks.wait_kept(2, 7, LEASE), says(8)).0);
        assert!(acks.has_kept(2, 5, 8));
    }
}
