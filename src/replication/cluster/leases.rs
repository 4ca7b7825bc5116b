//! The deadlines of leases. They are in the leader's memory only, on its monotonic clock; other members ask the leader.
//!
//! A lease may last longer than its TTL, and never shorter:
//!
//! - A new leader gives every lease its whole TTL, and so does a leader that has been without a quorum.
//! - A keepalive is answered behind a read barrier, and never renews a lease whose expiry was decided.
//! - An expiry names the term and the grant that it was decided for. Apply drops it under another leader or a new grant.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base::env::{Env, Network, Rng};
use bytes::Bytes;
use parking_lot::Mutex;
use store::state::{
    State,
    leases::KeyLease,
    txn::{Action, Guard, Txn},
};
use tokio::time::{Instant, sleep, timeout};
use types::error::{Code, Error, Result};

use super::{
    message::{Question, TimeToLive, decode_renewed},
    peer::{ANSWER_TIMEOUT, Peer},
};
use crate::raft::{Consensus, Consistency};

/// Between two tries to reach a leader.
const PAUSE: Duration = Duration::from_millis(20);

/// One member's way to the deadlines.
#[derive(Debug)]
pub struct LeaseKeeper {
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    rng: Arc<dyn Rng>,
    leader_patience: Duration,
    deadlines: Mutex<Deadlines>,
}

/// The deadlines of one term. A lease that has none yet gets its whole TTL when it is first looked at.
#[derive(Debug, Default)]
struct Deadlines {
    term: u64,
    timers: BTreeMap<KeyLease, Timer>,
}

#[derive(Clone, Copy, Debug)]
struct Timer {
    renewed: Instant,
    /// An expiry may be on its way to the log.
    is_expired: bool,
}

impl Deadlines {
    /// The deadlines of `term`; none if a later term has begun.
    fn of_term(&mut self, term: u64) -> Option<&mut Self> {
        if term > self.term {
            *self = Self { term, timers: BTreeMap::new() };
        }
        (term == self.term).then_some(self)
    }

    fn timer(&mut self, lease: KeyLease, now: Instant) -> &mut Timer {
        self.timers.entry(lease).or_insert(Timer { renewed: now, is_expired: false })
    }

    fn time_to_live(&mut self, lease: KeyLease, renews: bool, now: Instant) -> TimeToLive {
        let timer = self.timer(lease, now);
        if renews && !timer.is_expired {
            timer.renewed = now;
        }
        let left = Duration::from_secs(lease.ttl_secs).saturating_sub(now - timer.renewed);
        TimeToLive { granted_secs: lease.ttl_secs, left_secs: left.as_secs() }
    }

    /// Marks and gives those of `leases`, which are in order, whose time is over: the longest overdue first.
    fn expire(&mut self, leases: &[KeyLease], now: Instant) -> Vec<KeyLease> {
        self.timers.retain(|lease, _| leases.binary_search(lease).is_ok());
        let mut expired = Vec::new();
        for lease in leases {
            let timer = self.timer(*lease, now);
            if let Some(overdue) = (now - timer.renewed).checked_sub(Duration::from_secs(lease.ttl_secs)) {
                timer.is_expired = true;
                expired.push((overdue, *lease));
            }
        }
        expired.sort_unstable();
        expired.into_iter().rev().map(|(_, lease)| lease).collect()
    }

    fn restart_timers(&mut self) {
        self.timers.retain(|_, timer| timer.is_expired);
    }
}

fn left_secs(times: Vec<Option<TimeToLive>>) -> Vec<u64> {
    times.into_iter().map(|time| time.map_or(0, |time| time.left_secs)).collect()
}

/// This member's term, if it leads with a quorum and has applied all entries of earlier terms.
pub(super) fn leading_term(consensus: &Consensus, state: &State) -> Option<u64> {
    let positions = consensus.can_commit().then(|| consensus.positions())?;
    (positions.leader_id == Some(consensus.id()) && positions.term == state.term()).then_some(positions.term)
}

fn no_leader() -> Error {
    Error::new(Code::NoQuorum, "no leader answered the lease request")
}

impl LeaseKeeper {
    /// A keeper whose callers wait for a leader for `leader_patience`.
    #[must_use]
    pub fn new(env: &Env, consensus: Consensus, state: Arc<State>, leader_patience: Duration) -> Self {
        let (network, rng) = (env.network.clone(), env.rng.clone());
        Self { consensus, state, network, rng, leader_patience, deadlines: Mutex::default() }
    }

    /// A lease to propose. An id of 0 asks for a random positive one.
    #[must_use]
    pub fn new_lease(&self, id: i64, ttl_secs: u64) -> KeyLease {
        let id = if id == 0 { (self.rng.next_u64() >> 1).max(1).cast_signed() } else { id };
        KeyLease { id, ttl_secs, nonce: self.rng.next_u64() }
    }

    /// Asks the leader how long a lease lasts, after renewing it if `renews`; none for an unknown lease.
    ///
    /// # Errors
    /// [`Code::NoQuorum`].
    pub async fn time_to_live(&self, id: i64, renews: bool) -> Result<Option<TimeToLive>> {
        self.until_answered(|| async move {
            match self.ask_leader(Question::Lease { id, renews }).await? {
                Some(answer) => TimeToLive::decode(&answer),
                None => self.answer(id, renews).await,
            }
        })
        .await
    }

    /// Renews up to [`RENEWED_MAX`](super::message::RENEWED_MAX) leases behind one barrier, and gives the seconds that each
    /// lasts: 0 if it has ended.
    ///
    /// # Errors
    /// [`Code::NoQuorum`].
    pub async fn renew(&self, ids: &[i64]) -> Result<Vec<u64>> {
        self.until_answered(|| async move {
            match self.ask_leader(Question::Renew(ids.to_vec())).await? {
                Some(answer) => decode_renewed(&answer, ids.len()),
                None => self.renew_here(ids).await,
            }
        })
        .await
    }

    async fn until_answered<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let ask = async {
            loop {
                match attempt().await {
                    Ok(answer) => return answer,
                    Err(_) => sleep(PAUSE).await,
                }
            }
        };
        timeout(self.leader_patience, ask).await.map_err(|_| no_leader())
    }

    /// The leader's answer; none if this member leads.
    async fn ask_leader(&self, question: Question) -> Result<Option<Bytes>> {
        let (leader, member) = self.consensus.leader().ok_or_else(no_leader)?;
        if leader == self.consensus.id() {
            return Ok(None);
        }
        let peer = Peer { network: &*self.network, id: leader, address: &member.raft_addr };
        let answer = peer.ask(&question, ANSWER_TIMEOUT);
        tokio::select! {
            biased;
            answer = answer => answer.map(Some),
            () = self.consensus.led_by_other_than(leader) => Err(no_leader()),
        }
    }

    /// The leader's side of [`LeaseKeeper::time_to_live`].
    pub(super) async fn answer(&self, id: i64, renews: bool) -> Result<Option<TimeToLive>> {
        Ok(self.times(&[id], renews).await?.pop().flatten())
    }

    /// The leader's side of [`LeaseKeeper::renew`].
    pub(super) async fn renew_here(&self, ids: &[i64]) -> Result<Vec<u64>> {
        self.times(ids, true).await.map(left_secs)
    }

    async fn times(&self, ids: &[i64], renews: bool) -> Result<Vec<Option<TimeToLive>>> {
        let term = leading_term(&self.consensus, &self.state).ok_or_else(no_leader)?;
        self.consensus.read_barrier(Consistency::Linearizable).await?;
        // The lock is taken first, so that no timer is begun for a lease that has been revoked meanwhile.
        let mut deadlines = self.deadlines.lock();
        // A barrier that another leader has vouched for has applied an entry of a later term.
        let deadlines =
            deadlines.of_term(term).filter(|_| self.state.term() == term).ok_or_else(no_leader)?;
        let leases: Vec<_> = self.state.with_leases(|leases| ids.iter().map(|id| leases.get(*id)).collect());
        let now = Instant::now();
        Ok(leases.into_iter().map(|lease| Some(deadlines.time_to_live(lease?, renews, now))).collect())
    }

    /// Up to `count_max` transactions that end expired leases; none unless this member leads.
    #[must_use]
    pub fn expiries(&self, count_max: usize) -> Vec<Txn> {
        let mut deadlines = self.deadlines.lock();
        let Some(term) = leading_term(&self.consensus, &self.state) else {
            deadlines.restart_timers();
            return Vec::new();
        };
        let leases = self.state.with_leases(|leases| leases.all());
        let expired = deadlines.of_term(term).map(|deadlines| deadlines.expire(&leases, Instant::now()));
        let end = |lease: KeyLease| Txn {
            position: 0,
            guards: vec![Guard::Term(term), Guard::Granted(lease)],
            action: Action::Revoke(lease.id),
        };
        expired.into_iter().flatten().take(count_max).map(end).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: KeyLease = KeyLease { id: 7, ttl_secs: 10, nonce: 1 };

    fn clock() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |secs| start + Duration::from_secs(secs)
    }

    #[test]
    fn a_keepalive_renews_a_lease_until_its_expiry_is_decided() {
        let (mut deadlines, at) = (Deadlines::default(), clock());
        assert_eq!(deadlines.expire(&[LEASE], at(0)), []);
        assert_eq!(deadlines.time_to_live(LEASE, false, at(4)).left_secs, 6);
        assert_eq!(deadlines.time_to_live(LEASE, true, at(9)).left_secs, 10);
        assert_eq!(deadlines.expire(&[LEASE], at(18)), []);
        assert_eq!(deadlines.expire(&[LEASE], at(19)), [LEASE]);
        deadlines.restart_timers();
        assert_eq!(deadlines.time_to_live(LEASE, true, at(19)).left_secs, 0);
        assert_eq!(deadlines.expire(&[LEASE], at(20)), [LEASE], "an expiry that was lost is proposed again");
    }

    #[test]
    fn a_new_grant_a_new_term_and_a_lost_quorum_give_the_whole_ttl() {
        let (mut deadlines, at) = (Deadlines::default(), clock());
        let again = KeyLease { nonce: 2, ..LEASE };
        deadlines.expire(&[LEASE], at(0));
        assert_eq!(deadlines.expire(&[again], at(10)), []);
        assert_eq!(deadlines.of_term(2).unwrap().expire(&[again], at(20)), []);
        assert!(deadlines.of_term(1).is_none());
        deadlines.restart_timers();
        assert_eq!(deadlines.expire(&[again], at(30)), []);
        assert_eq!(deadlines.expire(&[again], at(40)), [again]);
    }
}
