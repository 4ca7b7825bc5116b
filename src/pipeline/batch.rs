//! Stage 2, batch: gathers requests into entries.
//!
//! Takes admitted requests, gives closed batches to `replicate`. Natural batching: with nothing in flight a request is
//! proposed at once, alone; while entries are in flight, arrivals gather into the next one, so that batches grow
//! exactly as fast as the disk makes them wait. What gathers and when it closes is decided in `gathering`.

use std::sync::Arc;

use tokio::time::Instant;

use super::{
    gathering::{Bounds, Gathering},
    gauge::Gauge,
    message::ToBatch,
    replicate::Replicate,
    stage::Stage,
};

/// The stage.
pub struct BatchStage {
    gathering: Gathering,
    next: Replicate,
    /// Whether those who wait for the entries in flight were told not to, and none was settled since.
    given_up: bool,
    gauge: Arc<Gauge>,
}

impl BatchStage {
    /// A stage that gives its entries to `next`.
    pub fn new(bounds: Bounds, next: Replicate, gauge: Arc<Gauge>) -> Self {
        Self { gathering: Gathering::new(bounds), next, given_up: false, gauge }
    }
}

impl Stage for BatchStage {
    type Message = ToBatch;
    const NAME: &'static str = "batch";

    fn take(&mut self, message: ToBatch) {
        match message {
            ToBatch::Settled(size) => {
                self.gathering.settled(size);
                self.given_up = false;
            }
            ToBatch::GiveUp { refused, unknown } => {
                self.gathering.refuse_all(&refused);
                self.next.answer_unknown(&unknown);
                self.given_up = true;
            }
            ToBatch::Write(write) => self.gathering.add(write, &self.gauge, Instant::now()),
        }
    }

    async fn act(&mut self, now: Instant) {
        while let Some(closed) = self.gathering.close(now) {
            self.next.propose(closed).await;
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.gathering.wake_at()
    }

    fn is_empty(&self) -> bool {
        !self.gathering.gathers() && (self.gathering.inflight() == 0 || self.given_up)
    }
}
