//! Stage 2, batch: gathers requests into entries.
//!
//! Takes admitted requests, gives closed batches to `replicate`. Natural batching: with nothing in flight a request is
//! proposed at once, alone; while entries are in flight, arrivals gather into the next one, so that batches grow
//! exactly as fast as the disk makes them wait. What gathers and when it closes is decided in `gathering`.

pub mod gathering;
mod lone_writer;
mod overload;
mod queue;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use base::{planted::Sabotage, runtime::Tasks};
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use store::wal::Wal;
use tokio::{
    sync::{mpsc::UnboundedReceiver, watch},
    time::Instant,
};

use self::{
    gathering::{Bounds, Gathering},
    lone_writer::LoneWriter,
};
use super::{gauge::Gauge, message::ToBatch, replicate::Replicate};
use crate::raft::RoundTrips;

/// Most messages taken before the stage acts.
const TAKE_MAX: usize = 4_096;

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
    is_shedding: Arc<AtomicBool>,
}

impl BatchStage {
    /// A stage that gives its entries to `next`.
    pub fn new(
        bounds: Bounds,
        round_trips: Arc<RoundTrips>,
        wal: Wal,
        next: Replicate,
        gauge: Arc<Gauge>,
        sabotage: Sabotage,
    ) -> Self {
        let mut gathering = Gathering::new(bounds);
        gathering.sabotage = sabotage;
        Self {
            gathering,
            round_trips,
            wal,
            next,
            given_up: false,
            lone_writer: LoneWriter::where_it_pays(),
            gauge,
            is_shedding: Arc::default(),
        }
    }

    /// Tells whether the stage refuses requests early, because senders have been timing out.
    #[must_use]
    pub fn is_shedding(&self) -> Arc<AtomicBool> {
        self.is_shedding.clone()
    }

    /// Runs the stage on the current runtime until it is stopped, or until it panics, which `tasks` is told.
    pub fn spawn(self, inbox: UnboundedReceiver<ToBatch>, tasks: &Tasks) -> Running {
        Running::spawn(tasks, |close| self.run(inbox, close))
    }

    /// Takes what has queued and acts on it, until `close` turns true and nothing is left.
    async fn run(mut self, mut inbox: UnboundedReceiver<ToBatch>, mut close: watch::Receiver<bool>) {
        let mut taken = Vec::with_capacity(TAKE_MAX);
        let mut closing = *close.borrow();
        // Kept from turn to turn, because the time to wake is mostly the same.
        let mut timer = std::pin::pin!(tokio::time::sleep_until(Instant::now()));
        while !(closing && inbox.is_empty() && self.is_empty()) {
            while self.awake_until().is_some_and(|until| inbox.is_empty() && Instant::now() < until) {
                // The runtime polls its sockets before it comes back here.
                tokio::task::yield_now().await;
            }
            let wake_at = self.wake_at();
            if let Some(at) = wake_at.filter(|at| *at != timer.deadline()) {
                timer.as_mut().reset(at);
            }
            tokio::select! {
                // Messages before ticks before closing, always in this order: a simulated run must not toss coins.
                biased;
                count = inbox.recv_many(&mut taken, TAKE_MAX) => if count == 0 { closing = true },
                () = &mut timer, if wake_at.is_some() => {}
                changed = close.changed(), if !closing => closing = changed.is_err() || *close.borrow(),
            }
            for message in taken.drain(..) {
                self.take(message);
            }
            self.act(Instant::now()).await;
        }
    }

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
            ToBatch::Departure => self.gathering.note_departure(now),
            ToBatch::Reload { config, processors } => {
                self.gathering.configure(Bounds::new(&config, processors))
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
        self.gathering.set_sync_cost(self.wal.sync_cost());
        while let Some(closed) = self.gathering.close(now) {
            self.next.propose(closed).await;
        }
        self.gathering.refuse_overdue(now);
        self.report_shedding();
    }

    fn report_shedding(&self) {
        let is_shedding = self.gathering.is_shedding();
        if is_shedding == self.is_shedding.load(Relaxed) {
            return;
        }
        self.is_shedding.store(is_shedding, Relaxed);
        if is_shedding {
            base::warn!(
                "senders time out before their writes are answered; until the overload is over, writes that have waited \
                 1.5 s are refused with 503"
            );
        } else {
            base::info!("senders no longer time out; writes may wait their full time again");
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        self.gathering.wake_at().into_iter().chain(self.gathering.overdue_at()).min()
    }

    /// Until when a message is so likely that the thread should not go to sleep.
    fn awake_until(&self) -> Option<Instant> {
        self.lone_writer.as_ref()?.expected_by()
    }

    fn is_empty(&self) -> bool {
        !self.gathering.gathers() && (self.gathering.inflight() == 0 || self.given_up)
    }
}

/// The stage on its task.
#[derive(Debug)]
pub struct Running {
    close: watch::Sender<bool>,
    ended: Shared<BoxFuture<'static, Option<String>>>,
}

impl Running {
    fn spawn<F>(tasks: &Tasks, run: impl FnOnce(watch::Receiver<bool>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (close, closed) = watch::channel(false);
        let ended = tokio::spawn(tasks.named("batch", run(closed))).map(|ended| match ended {
            Ok(Some(())) => None,
            Ok(None) => Some("stage batch panicked".into()),
            Err(error) => Some(error.to_string()),
        });
        Self { close, ended: ended.boxed().shared() }
    }

    /// Waits until the stage has stopped and says why, if there is a why. May be asked again.
    pub async fn stopped(&self) -> Option<String> {
        self.ended.clone().await
    }

    /// Lets the stage finish what it holds, then stops it.
    pub async fn stop(&self) -> Option<String> {
        // The receiver is gone when the stage has already stopped.
        let _ = self.close.send(true);
        self.stopped().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stop_waits_until_the_stage_has_finished() {
        let (finish, mut finished) = tokio::sync::oneshot::channel();
        let running = Running::spawn(&Tasks::default(), async |mut close| {
            close.changed().await.unwrap();
            tokio::task::yield_now().await;
            finish.send(()).unwrap();
        });
        assert_eq!((running.stop().await, finished.try_recv()), (None, Ok(())));
    }

    /// The node asks why the stage has stopped and then stops the pipeline, which asks again.
    #[tokio::test]
    async fn a_stage_that_panicked_says_so_as_often_as_it_is_asked() {
        let tasks = Tasks::default();
        let running = Running::spawn(&tasks, async |_| panic!("a planted bug"));
        for why in [running.stopped().await, running.stop().await] {
            assert_eq!(why.as_deref(), Some("stage batch panicked"));
        }
        let told = tasks.panicked().await;
        assert!(told.task == "batch" && told.why.contains("a planted bug"), "{told}");
    }
}
