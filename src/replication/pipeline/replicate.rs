//! Stage 3, replicate: proposes entries and answers those who wait for them.
//!
//! Takes closed batches, stamps them with the leader's time and gives them to Raft, which makes them durable on a
//! quorum and applies them; where another member leads, it sends them there (`forward`). This module has no queue of
//! its own: what is in flight is bounded by `batch`, in entries, and by `ingest`, in bytes.

use std::sync::{Arc, Weak};

use base::runtime::{Tasks, entry_work};
use parking_lot::Mutex;
use proof::error::{Error, Result};
use store::state::{State, outcome::Outcome};

use bytes::Bytes;
use tokio::time::Instant;

use super::{
    entry_clock::EntryClock,
    forward::{Forward, outcome_unknown},
    gauge::{Gauge, Stay},
    message::{Closed, InFlight, ToBatch, refuse},
    stage::Inbox,
};
use crate::raft::{Consensus, Proposal, Refusal};

/// The handle that `batch` proposes through. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Replicate(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    consensus: Consensus,
    state: Arc<State>,
    clock: Arc<EntryClock>,
    forward: Forward,
    settled: Inbox<ToBatch>,
    /// Entries that were proposed here and are not answered yet, and perhaps some that are.
    in_flight: Mutex<Vec<Weak<Mutex<InFlight>>>>,
    gauge: Arc<Gauge>,
    tasks: Tasks,
}

impl Replicate {
    /// Proposes through `consensus`, or sends to the leader by `forward`, and tells `settled` when an entry is
    /// answered.
    #[must_use]
    pub fn new(
        consensus: Consensus,
        state: Arc<State>,
        clock: Arc<EntryClock>,
        forward: Forward,
        settled: Inbox<ToBatch>,
        gauge: Arc<Gauge>,
        tasks: Tasks,
    ) -> Self {
        let in_flight = Mutex::default();
        Self(Arc::new(Inner { consensus, state, clock, forward, settled, in_flight, gauge, tasks }))
    }

    /// Proposes a batch. Every request in it will be answered exactly once.
    pub async fn propose(&self, closed: Closed) {
        let Closed { batch, waiting, alone, since, size } = closed;
        let Inner { consensus, state, clock, settled, gauge, .. } = &*self.0;
        let bytes = batch.bytes();
        let stay = gauge.enter(1, bytes as u64);
        base::debug!(bytes, requests = waiting.len(), "an entry is on its way");
        let leads = consensus.can_commit();
        // The leader sets the time.
        let time = if leads { clock.stamp(state.last_time_ms()) } else { 0 };
        let entry = match entry_work(bytes, || batch.encode(time)) {
            Ok(entry) => entry,
            Err(error) => {
                refuse(waiting, &error);
                let _ = settled.send(ToBatch::Settled(size));
                return;
            }
        };
        let waiting = Arc::new(Mutex::new(InFlight::new(size, waiting)));
        if !leads {
            self.clone().forward(entry, since, waiting, stay);
            return;
        }
        self.note_in_flight(&waiting);
        let (this, again) = (self.clone(), entry.clone());
        let answered = move |result| match result {
            // This member lost the lead between the question and the proposal.
            Err(Refusal::NotLeader { .. }) => this.forward(again, Instant::now(), waiting, stay),
            Err(Refusal::Unknown(why)) => this.complete(&waiting, Err(outcome_unknown(&why)), stay),
            Ok(outcome) => this.complete(&waiting, Ok(outcome), stay),
        };
        consensus.propose(Proposal { bytes: entry, alone }, answered).await;
    }

    fn note_in_flight(&self, waiting: &Arc<Mutex<InFlight>>) {
        let mut in_flight = self.0.in_flight.lock();
        in_flight.retain(|other| other.strong_count() > 0);
        in_flight.push(Arc::downgrade(waiting));
    }

    fn forward(self, entry: Bytes, since: Instant, waiting: Arc<Mutex<InFlight>>, stay: Stay) {
        let tasks = self.0.tasks.clone();
        // A task that panics here completes no entry, and `batch` would wait for ever.
        tasks.let_run("forward", async move {
            let result = self.0.forward.deliver_since(entry, since).await;
            self.complete(&waiting, result, stay);
        });
    }

    fn complete(&self, waiting: &Mutex<InFlight>, result: Result<Outcome>, stay: Stay) {
        let size = {
            let mut waiting = waiting.lock();
            waiting.answer(result);
            waiting.size
        };
        drop(stay);
        // The stage may have stopped; then nobody counts what is in flight any more.
        let _ = self.0.settled.send(ToBatch::Settled(size));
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
