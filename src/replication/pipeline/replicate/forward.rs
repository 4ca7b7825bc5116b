//! How a batch gets to the leader from wherever its clients are connected, and back.
//!
//! ```text
//!  follower: batch ─► Forward ── Lane::Propose ──► Accept: leader's time ─► raft
//!            answer ◄────────── Reply ◄──────────────────────── outcome ◄──┘
//! ```
//!
//! Each entry has a number of this member's, by which the ledger knows it (`numbers`): when a leader dies or falls silent,
//! the next one gets it again, it is written once, and whoever waits has waited longer. A batch that gets no
//! number is sent again only while it provably is in nobody's log, and whatever else
//! goes wrong is an outcome unknown. The entry that ends the open segment goes the same way, without a number, and so
//! does a leader's [`Offer`] to hand over.

mod accept;
mod numbers;
mod reply;

use std::{io, sync::Arc, time::Duration};

use base::{
    env::{Lane, Network},
    planted::is_planted,
    runtime::without_blocking_others,
};
use bytes::Bytes;
use store::{
    state::{State, batch::restamp, entry::is_seal_entry, outcome::Outcome},
    wal::Wal,
};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use self::reply::Reply;
pub use self::{accept::Accept, numbers::Numbers};
use super::entry_clock::EntryClock;
use crate::{
    pipeline::{
        give_up::{Lost, lost_quorum, out_of_room, stays_stalled},
        message::{WAIT_MAX, outcome_unknown, waits_for_quorum, waits_for_room},
    },
    raft::{Consensus, Proposal, Refusal},
};

/// Between two looks for a leader.
const PAUSE: Duration = Duration::from_millis(10);

/// How long a leader that was followed by another has for its answers, where a batch cannot be sent again. It may stand
/// still, with its connections open.
const FORMER_LEADER_PATIENCE: Duration = Duration::from_secs(1);

/// How long another leader is waited for once the last one has said that it cannot know what became of a batch. It says so
/// of full disks, too, which nobody else mends.
const SUCCESSOR_PATIENCE: Duration = Duration::from_secs(2);

/// How long a member has for saying whether its disk has room.
const ROOM_PATIENCE: Duration = Duration::from_secs(1);

/// What a leader asks the members that might take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// Whether the member's disk has room.
    Plain,
    /// Also whether the member keeps up with the load, as the leader does not.
    FromSlowLeader,
}

impl Offer {
    /// No entry is empty, or of the kind 255.
    const fn bytes(self) -> &'static [u8] {
        match self {
            Self::Plain => &[],
            Self::FromSlowLeader => &[255],
        }
    }

    fn of(bytes: &[u8]) -> Option<Self> {
        [Self::Plain, Self::FromSlowLeader].into_iter().find(|offer| offer.bytes() == bytes)
    }
}

/// The way to the leader, who may be this member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Forward {
    consensus: Consensus,
    network: Arc<dyn Network>,
    proposer: Proposer,
    numbers: Arc<Numbers>,
    bounds: Bounds,
}

/// How long a forwarded entry waits.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// For a leader to be found.
    pub leader_patience: Duration,
    /// For the outcome, from a leader that has the batch.
    pub outcome_patience: Duration,
}

/// What became of one try.
enum Fate {
    /// The attempt has an outcome, or was refused and put the entry into no log.
    Ended(Result<Outcome>),
    /// The member asked does not lead: this attempt put the entry into no log.
    NotLed(String),
    /// The member asked did not answer: the entry may be in a log.
    Unanswered(String),
    /// This leader says that the entry may be in a log, and cannot know more.
    Unknown(NodeId, Error),
}

impl Forward {
    /// Sends through `network`, or proposes through `proposer` where this member leads.
    #[must_use]
    pub fn new(network: Arc<dyn Network>, proposer: Proposer, numbers: Arc<Numbers>, bounds: Bounds) -> Self {
        Self { consensus: proposer.consensus.clone(), network, proposer, numbers, bounds }
    }

    /// Brings a batch's entry to the leader and its outcome back; the entry's time is the leader's to set.
    ///
    /// # Errors
    /// [`Code::NoQuorum`] and the leader's own refusals, when it is provably in no log;
    /// [`Code::OutcomeUnknown`] when it may be.
    pub async fn deliver(&self, batch: Bytes) -> Result<Outcome> {
        let now = Instant::now();
        self.deliver_since(batch, now, now + WAIT_MAX).await
    }

    /// As [`Forward::deliver`], for requests that have waited behind other entries: that time counts as waiting for a leader.
    /// A leader that has no room is asked again until `deadline`.
    pub(crate) async fn deliver_since(
        &self,
        batch: Bytes,
        since: Instant,
        deadline: Instant,
    ) -> Result<Outcome> {
        let begin = Instant::now();
        // Since when nobody is found who leads.
        let mut leaderless = since;
        // The ledger counts it as waited for until this returns.
        let is_batch = !is_seal_entry(&batch);
        let numbered = is_batch.then(|| self.numbers.give()).flatten();
        let entry = match &numbered {
            Some(numbered) => without_blocking_others(batch.len(), || numbered.mark().before(&batch)),
            None => batch.clone(),
        };
        // Large ones are not held twice.
        drop(batch);
        // Why it may be in a log by one of the tries so far.
        let mut doubt = None;
        loop {
            let why = match self.try_once(&entry, numbered.is_some()).await {
                Fate::Ended(Err(refused)) if doubt.is_some() => {
                    if !matches!(refused.code(), Code::Overloaded | Code::NoQuorum | Code::Unavailable) {
                        return Err(outcome_unknown(refused.message()));
                    }
                    refused.message().to_owned()
                }
                Fate::Ended(Err(refused))
                    if refused.code() == Code::Overloaded && Instant::now() < deadline =>
                {
                    sleep(PAUSE).await;
                    leaderless = Instant::now();
                    continue;
                }
                Fate::Ended(result) => return result,
                Fate::NotLed(why) => why,
                Fate::Unanswered(why) if numbered.is_none() => return Err(outcome_unknown(&why)),
                Fate::Unanswered(why) => {
                    leaderless = Instant::now();
                    doubt.insert(why).clone()
                }
                Fate::Unknown(leader, error) => {
                    let next = self.consensus.led_by_other_than(leader);
                    if numbered.is_none() || timeout(SUCCESSOR_PATIENCE, next).await.is_err() {
                        return Err(error);
                    }
                    leaderless = Instant::now();
                    doubt.insert(error.message().to_owned()).clone()
                }
            };
            let expelled = self.network.expulsion();
            let give_up = leaderless.elapsed() >= self.bounds.leader_patience
                || begin.elapsed() >= self.bounds.outcome_patience;
            match (&doubt, expelled) {
                (Some(doubt), Some(_)) => return Err(outcome_unknown(doubt)),
                (Some(doubt), None) if give_up => return Err(outcome_unknown(doubt)),
                (None, Some(why)) => {
                    let why = format!(
                        "nothing was written: the cluster refuses this node ({why}); send the request to a member"
                    );
                    return Err(Error::new(Code::Unavailable, why));
                }
                (None, None) if give_up => {
                    return Err(Error::new(Code::NoQuorum, format!("{why}; nothing was written"))
                        .retry_after(Duration::from_millis(200)));
                }
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// Whether another member says that it would take batches if it led.
    pub async fn is_accepted_by(&self, id: NodeId, offer: Offer) -> bool {
        let Some(member) = self.consensus.member(id) else { return false };
        let call = self.network.call(id, &member.raft_addr, Lane::Propose, Bytes::from_static(offer.bytes()));
        let reply = timeout(ROOM_PATIENCE, call).await;
        reply.is_ok_and(|reply| reply.is_ok_and(|reply| Reply::decode(&reply) == Ok(Reply::HasRoom)))
    }

    /// Waits until another leads, and for what `old` may still have to say where a batch cannot be sent again.
    async fn is_followed(&self, old: NodeId, can_repeat: bool) {
        self.consensus.led_by_other_than(old).await;
        if !can_repeat {
            sleep(FORMER_LEADER_PATIENCE).await;
        }
    }

    async fn try_once(&self, entry: &Bytes, can_repeat: bool) -> Fate {
        if self.consensus.is_leader() {
            if !self.consensus.can_commit() {
                return Fate::NotLed("this member is the leader but cannot reach a quorum".into());
            }
            return match self.proposer.propose(entry).await {
                Ok(result) => ended(self.consensus.id(), result),
                Err(why) => Fate::NotLed(why),
            };
        }
        let Some((leader, member)) = self.consensus.leader() else {
            return Fate::NotLed("no leader is known".into());
        };
        let call = self.network.call(leader, &member.raft_addr, Lane::Propose, entry.clone());
        let reply = tokio::select! {
            biased;
            reply = timeout(self.bounds.outcome_patience, call) => reply,
            () = self.is_followed(leader, can_repeat) => {
                return Fate::Unanswered(format!("member {leader} is no longer the leader and does not answer"));
            }
        };
        let reply = match reply {
            Ok(Ok(reply)) => reply,
            Ok(Err(error)) if provably_unsent(error.kind()) => {
                return Fate::NotLed(format!("cannot reach the leader, member {leader}: {error}"));
            }
            Ok(Err(error)) => return Fate::Unanswered(format!("member {leader} did not answer: {error}")),
            Err(_) => return Fate::Unanswered(format!("member {leader} did not answer in time")),
        };
        match Reply::decode(&reply) {
            Ok(Reply::Outcome(outcome)) => Fate::Ended(Ok(outcome)),
            Ok(Reply::Refused(error)) => ended(leader, Err(error)),
            Ok(Reply::NotLed) => Fate::NotLed(format!("member {leader} is no longer the leader")),
            Ok(Reply::HasRoom) => Fate::Unanswered(format!("unexpected response from member {leader}")),
            Err(error) => Fate::Unanswered(format!("invalid response from member {leader}: {error}")),
        }
    }
}

/// What a leader's answer comes to.
fn ended(leader: NodeId, result: Result<Outcome>) -> Fate {
    match result {
        Err(error) if error.code() == Code::OutcomeUnknown => Fate::Unknown(leader, error),
        result => Fate::Ended(result),
    }
}

/// The kinds of errors that a [`Network`] gives only for what the other has not seen.
fn provably_unsent(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::NotConnected | io::ErrorKind::WouldBlock)
}

/// Proposes entries that were encoded elsewhere or earlier, with this member's time. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Proposer {
    consensus: Consensus,
    state: Arc<State>,
    clock: Arc<EntryClock>,
    wal: Wal,
    lost: Lost,
}

impl Proposer {
    /// Proposes through `consensus` at `clock`'s time, and waits no longer than `wal` can be expected to have room, nor
    /// once a quorum is lost.
    #[must_use]
    pub fn new(
        consensus: Consensus,
        state: Arc<State>,
        clock: Arc<EntryClock>,
        wal: Wal,
        lost: Lost,
    ) -> Self {
        Self { consensus, state, clock, wal, lost }
    }

    /// The entry with this member's time, where it has one.
    fn stamped(&self, entry: &Bytes) -> Result<Bytes> {
        if is_seal_entry(entry) {
            return Ok(entry.clone());
        }
        let late = u64::from(is_planted(self.consensus.sabotage().stamp_wrong_time)) * 3_600_000;
        restamp(entry, self.clock.stamp(self.state.last_time_ms()) + late)
    }

    /// What became of the entry; or why it provably is in no log because this member does not lead.
    async fn propose(&self, entry: &Bytes) -> std::result::Result<Result<Outcome>, String> {
        if self.consensus.is_handing_over() {
            // The entry is tried again until its deadline. Its time in the queue was no wait for a leader, who may even stay.
            let why = "the leader is transferring leadership; nothing was written";
            return Ok(Err(Error::new(Code::Overloaded, why).retry_after(Duration::from_millis(200))));
        }
        let entry = match self.stamped(entry) {
            Ok(entry) => entry,
            Err(error) => return Ok(Err(error)),
        };
        let (told, result) = oneshot::channel();
        let answer = move |result| drop(told.send(result));
        self.consensus.propose(Proposal { bytes: entry, alone: false }, answer).await;
        let result = tokio::select! {
            biased;
            result = result => result,
            _ = out_of_room(&self.wal) => return Ok(Err(waits_for_room())),
            why = stays_stalled(&self.consensus) => return Ok(Err(outcome_unknown(why.message()))),
            () = lost_quorum(self.lost.clone()) => return Ok(Err(waits_for_quorum())),
        };
        match result {
            Ok(Ok(outcome)) => Ok(Ok(outcome)),
            Ok(Err(Refusal::NotLeader { .. })) => Err("this member is no longer the leader".into()),
            Ok(Err(Refusal::Unknown(why))) => Ok(Err(outcome_unknown(&why))),
            Err(_) => Ok(Err(outcome_unknown("the node stopped before it could answer"))),
        }
    }
}
