//! Stage 3, replicate: proposes entries and answers those who wait for them.
//!
//! Takes closed batches, stamps them with the leader's time, packs them where that is wanted and gives them to Raft, which makes them durable on a
//! quorum and applies them; where another member leads, it sends them there (`forward`). This module has no queue of
//! its own: what is in flight is bounded by `batch`, in entries, and by `ingest`, in bytes.

pub mod entry_clock;
pub mod forward;
pub(super) mod hand_over;
pub mod packing;
pub(super) mod slowness;

use std::sync::{Arc, Weak};

use base::runtime::{Tasks, entry_work, without_blocking_others};
use bytes::Bytes;
use parking_lot::Mutex;
use store::state::{State, batch::packed::pack, outcome::Outcome};
use tokio::time::Instant;
use types::error::{Error, Result};

use self::{
    entry_clock::EntryClock,
    forward::Forward,
    packing::{OwnEntries, Packing},
};
use super::{
    gauge::{Gauge, Stay},
    message::{Closed, InFlight, Inbox, ToBatch, outcome_unknown, refuse},
};
use crate::raft::{Consensus, Proposal, Refusal};

/// From this size on an entry is packed in a task of its own, since `batch` serves all requests. Such entries may overtake
/// each other.
const PACKED_APART_BYTES: usize = 64 << 10;

/// The handle that `batch` proposes through. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Replicate(Arc<Inner>);

/// What [`Replicate`] stands on.
#[derive(Debug)]
pub(super) struct ReplicateDeps {
    pub consensus: Consensus,
    pub state: Arc<State>,
    pub clock: Arc<EntryClock>,
    pub forward: Forward,
    /// Hears of every entry that is answered.
    pub settled: Inbox,
    pub packing: Packing,
    pub own_entries: OwnEntries,
    pub gauge: Arc<Gauge>,
    pub tasks: Tasks,
}

#[derive(Debug)]
struct Inner {
    deps: ReplicateDeps,
    /// Entries that were proposed here and are not answered yet, and perhaps some that are.
    in_flight: Mutex<Vec<Weak<Mutex<InFlight>>>>,
}

/// An entry that is encoded, and those who wait for it.
struct Encoded {
    entry: Bytes,
    /// Whether this member led when it encoded the entry, which then has its time.
    leads: bool,
    alone: bool,
    since: Instant,
    deadline: Instant,
    waiting: Arc<Mutex<InFlight>>,
    stay: Stay,
}

impl Replicate {
    /// Proposes through `deps.consensus`, or sends to the leader.
    #[must_use]
    pub(super) fn new(deps: ReplicateDeps) -> Self {
        Self(Arc::new(Inner { deps, in_flight: Mutex::default() }))
    }

    /// Proposes a batch. Every request in it will be answered exactly once.
    pub async fn propose(&self, closed: Closed) {
        let Closed { batch, waiting, alone, is_throttled, since, deadline, ticket } = closed;
        let ReplicateDeps { consensus, state, clock, settled, gauge, packing, tasks, .. } = &self.0.deps;
        let bytes = batch.bytes();
        let stay = gauge.enter(1, bytes as u64);
        base::debug!(bytes, requests = waiting.len(), "proposing an entry");
        let leads = consensus.can_commit();
        // The leader sets the time.
        let time = if leads { clock.stamp(state.last_time_ms()) } else { 0 };
        let entry = match entry_work(bytes, || batch.encode(time)) {
            Ok(entry) => entry,
            Err(error) => {
                refuse(waiting, &error);
                let _ = settled.send(ToBatch::Settled(ticket));
                return;
            }
        };
        let waiting = Arc::new(Mutex::new(InFlight::new(ticket, waiting)));
        if leads {
            self.note_in_flight(&waiting);
        }
        let packs = packing.is_wanted(entry.len(), is_throttled, state, consensus);
        let encoded = Encoded { entry, leads, alone, since, deadline, waiting, stay };
        if packs && bytes >= PACKED_APART_BYTES {
            tasks.let_run("pack", self.clone().send(encoded, packs));
        } else {
            self.clone().send(encoded, packs).await;
        }
    }

    async fn send(self, encoded: Encoded, packs: bool) {
        let Encoded { entry: plain, leads, alone, since, deadline, waiting, stay } = encoded;
        let (entry, kept) =
            match packs.then(|| without_blocking_others(plain.len(), || pack(&plain))).flatten() {
                Some(packed) => (packed.clone(), leads.then(|| self.0.deps.own_entries.keep(&packed, plain))),
                None => (plain, None),
            };
        if !leads || self.0.deps.consensus.is_handing_over() {
            return self.forward(entry, since, deadline, waiting, stay);
        }
        let (this, again) = (self.clone(), entry.clone());
        let answered = move |result| {
            drop(kept);
            match result {
                // This member lost the lead between the question and the proposal.
                Err(Refusal::NotLeader { .. }) => {
                    this.forward(again, Instant::now(), deadline, waiting, stay)
                }
                Err(Refusal::Unknown(why)) => this.complete(&waiting, Err(outcome_unknown(&why)), stay),
                Ok(outcome) => this.complete(&waiting, Ok(outcome), stay),
            }
        };
        self.0.deps.consensus.propose(Proposal { bytes: entry, alone }, answered).await;
    }

    fn note_in_flight(&self, waiting: &Arc<Mutex<InFlight>>) {
        let mut in_flight = self.0.in_flight.lock();
        in_flight.retain(|other| other.strong_count() > 0);
        in_flight.push(Arc::downgrade(waiting));
    }

    fn forward(
        self,
        entry: Bytes,
        since: Instant,
        deadline: Instant,
        waiting: Arc<Mutex<InFlight>>,
        stay: Stay,
    ) {
        let tasks = self.0.deps.tasks.clone();
        // A task that panics here completes no entry, and `batch` would wait for ever.
        tasks.let_run("forward", async move {
            let result = self.0.deps.forward.deliver_since(entry, since, deadline).await;
            self.complete(&waiting, result, stay);
        });
    }

    fn complete(&self, waiting: &Mutex<InFlight>, result: Result<Outcome>, stay: Stay) {
        let ticket = {
            let mut waiting = waiting.lock();
            waiting.answer(result);
            waiting.ticket
        };
        drop(stay);
        // The stage may have stopped; then nobody counts what is in flight any more.
        let _ = self.0.deps.settled.send(ToBatch::Settled(ticket));
    }

    /// Answers those whose entries were proposed here and are in flight, because that may last: `why` says so. What
    /// becomes of the entries is settled all the same.
    pub fn answer_unknown(&self, why: &Error) {
        let in_flight = std::mem::take(&mut *self.0.in_flight.lock());
        for waiting in in_flight.into_iter().filter_map(|waiting| waiting.upgrade()) {
            waiting.lock().give_up(why);
        }
    }
}
