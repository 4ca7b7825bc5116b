//! Stage 2, batch: gathers requests into entries.
//!
//! Takes admitted requests, gives closed batches to `replicate`. Natural batching: with nothing in flight a request is
//! proposed at once, alone; while entries are in flight, arrivals gather into the next one, so that batches grow
//! exactly as fast as the disk makes them wait. What gathers and when it closes is decided in `gathering`.

pub(super) mod full_disk;
pub mod gathering;
mod lone_writer;
pub(super) mod no_quorum;
mod queue;
pub mod stage;
pub(super) mod stalled;

use std::sync::Arc;

use store::wal::Wal;
use tokio::time::Instant;

use self::{
    gathering::{Bounds, Gathering},
    lone_writer::LoneWriter,
    stage::Stage,
};
use super::{gauge::Gauge, message::ToBatch, replicate::Replicate};
use crate::raft::RoundTrips;

/// The stage.
pub struct BatchStage {
    gathering: Gathering,
    round_trips: Arc<RoundTrips>,
    wal: Wal,
    next: Replicate,
    /// Whether those who wait for the entries in flight were told not to, and none was settled since.
    given_up: bool,
    lone_writer: Option<LoneWriter>,
    gauge: Arc<Gauge>,
}

impl BatchStage {
    /// A stage that gives its entries to `next`.
    pub fn new(
        bounds: Bounds,
        round_trips: Arc<RoundTrips>,
        wal: Wal,
        next: Replicate,
        gauge: Arc<Gauge>,
    ) -> Self {
        Self {
            gathering: Gathering::new(bounds),
            round_trips,
            wal,
            next,
            given_up: false,
            lone_writer: LoneWriter::where_it_pays(),
            gauge,
        }
    }
}

impl Stage for BatchStage {
    type Message = ToBatch;
    const NAME: &'static str = "batch";

    fn take(&mut self, message: ToBatch) {
        let now = Instant::now();
        match message {
            ToBatch::Settled(ticket) => {
                self.gathering.settled(ticket, now);
                self.given_up = false;
                if let Some(lone) = self.lone_writer.as_mut().filter(|_| !self.gathering.gathers()) {
                    lone.note_answer(now);
                }
            }
            ToBatch::GiveUp { refused, unknown } => {
                self.gathering.refuse_all(&refused);
                self.next.answer_unknown(&unknown);
                self.given_up = true;
            }
            ToBatch::Write(write) => {
                self.gathering.add(write, &self.gauge, now);
                if let Some(lone) = &mut self.lone_writer {
                    lone.note_write(now);
                }
            }
        }
    }

    async fn act(&mut self, now: Instant) {
        self.gathering.set_latencies(self.round_trips.to_farthest_voter(), self.wal.sync_latency());
        while let Some(closed) = self.gathering.close(now) {
            self.next.propose(closed).await;
        }
        self.gathering.refuse_overdue(now);
    }

    fn wake_at(&self) -> Option<Instant> {
        self.gathering.wake_at().into_iter().chain(self.gathering.overdue_at()).min()
    }

    fn awake_until(&self) -> Option<Instant> {
        self.lone_writer.as_ref()?.expected_by()
    }

    fn is_empty(&self) -> bool {
        !self.gathering.gathers() && (self.gathering.inflight() == 0 || self.given_up)
    }
}
