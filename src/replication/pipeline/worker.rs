//! Stages behind the answer: what they do is heavy and nobody waits for it, so each runs apart from the tasks
//! that serve clients.
//!
//! A stage is a [`Worker`]: one bounded piece of work at a time. Waiting, stopping and panics are solved here,
//! once: on a thread of its own in a node, on a task in a simulation, where the same seed must give the same
//! order.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use base::{
    runtime::Tasks,
    threads::{Priority, give_way_to_others},
};
use parking_lot::{Condvar, Mutex};
use store::wal::Driver;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use types::error::{Error, Result};

/// A stage's own work.
pub trait Worker: Send + 'static {
    /// Its name in logs and metrics.
    const NAME: &'static str;

    /// How long it lets work gather once it has been woken.
    const LINGER: Duration;

    /// The same under a steady load, unless somebody has [waited](Notifier::note_awaited) for its results lately.
    const BUSY_LINGER: Duration = Self::LINGER;

    /// Whether it finishes what there is before it stops.
    const FINISHES: bool;

    /// How far its thread stands behind others.
    const PRIORITY: Option<Priority> = None;

    /// Does the next piece of work, if there is one.
    ///
    /// # Errors
    /// What it cannot go on after: the node stops.
    fn work(&mut self) -> Result<Next>;
}

/// When a worker is to work again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// At once: there may be more.
    Now,
    /// When the worker is notified.
    Notified,
    /// After this time, notified or not.
    In(Duration),
}

/// Wakes a stage. Cheap to clone; waking one that is awake costs one load.
#[derive(Clone, Debug, Default)]
pub struct Notifier(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    notified: AtomicBool,
    closed: AtomicBool,
    is_awaited: AtomicBool,
    sleeping: Mutex<()>,
    wake: Condvar,
    notify: Notify,
}

impl Notifier {
    /// There is something to do.
    pub fn notify(&self) {
        if !self.0.notified.load(Ordering::Relaxed) && !self.0.notified.swap(true, Ordering::AcqRel) {
            drop(self.0.sleeping.lock());
            self.0.wake.notify_one();
            self.0.notify.notify_one();
        }
    }

    /// Somebody waits for the stage's results.
    pub fn note_awaited(&self) {
        self.0.is_awaited.store(true, Ordering::Relaxed);
    }

    fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        drop(self.0.sleeping.lock());
        self.0.wake.notify_one();
        self.0.notify.notify_one();
    }

    fn is_closed(&self) -> bool {
        self.0.closed.load(Ordering::Acquire)
    }

    fn take(&self) -> bool {
        self.0.notified.swap(false, Ordering::AcqRel)
    }

    /// Sleeps until it rings, at most for `time_max`; then lets work gather.
    fn sleep(&self, time_max: Option<Duration>, linger: Duration) {
        let mut sleeping = self.0.sleeping.lock();
        while !self.0.notified.load(Ordering::Acquire) && !self.is_closed() {
            match time_max {
                None => self.0.wake.wait(&mut sleeping),
                Some(time_max) => {
                    if self.0.wake.wait_for(&mut sleeping, time_max).timed_out() {
                        return;
                    }
                }
            }
        }
        if !linger.is_zero() && !self.is_closed() {
            // The flag stays set, so no notification wakes the worker early.
            self.0.wake.wait_for(&mut sleeping, linger);
        }
    }
}

/// Starts a repair of the segment that an error names. True if the stage should try again.
pub type RepairHook = Arc<dyn Fn(&Error) -> bool + Send + Sync>;

/// How soon a stage tries again that has met damage.
const REPAIR_RETRY: Duration = Duration::from_secs(1);

/// A stage that does not end at damage which can be repaired.
struct Retrying<W> {
    worker: W,
    start_repair: RepairHook,
}

/// A worker that runs.
#[derive(Debug)]
pub struct Running {
    notifier: Notifier,
    ended: watch::Receiver<Option<Option<String>>>,
    thread: Option<JoinHandle<()>>,
}

/// Runs a worker until it is stopped, fails or panics, which `tasks` is told.
///
/// # Panics
/// When the system has no thread left.
pub fn spawn<W: Worker>(
    worker: W,
    notifier: Notifier,
    driver: Driver,
    start_repair: RepairHook,
    tasks: &Tasks,
) -> Running {
    spawn_at(None, worker, notifier, driver, start_repair, tasks)
}

/// As [`spawn`], at this priority instead of the worker's own, if one is given.
///
/// # Panics
/// As [`spawn`].
pub fn spawn_at<W: Worker>(
    priority: Option<Priority>,
    worker: W,
    notifier: Notifier,
    driver: Driver,
    start_repair: RepairHook,
    tasks: &Tasks,
) -> Running {
    let worker = Retrying { worker, start_repair };
    let (end, ended) = watch::channel(None);
    let notified = notifier.clone();
    let tasks = tasks.clone();
    // A panic is recorded before the worker's end is reported.
    let thread = match driver {
        Driver::Thread => {
            let run = move || {
                priority.or(W::PRIORITY).into_iter().for_each(give_way_to_others);
                let why = tasks.guard(W::NAME, || run_thread(worker, &notified));
                drop(end.send(Some(why.unwrap_or_else(|panicked| Some(panicked.to_string())))));
            };
            let thread = std::thread::Builder::new().name(W::NAME.into()).spawn(run);
            Some(thread.expect("the system has a thread left"))
        }
        _ => {
            tokio::spawn(async move {
                let why = tasks.named(W::NAME, run_task(worker, &notified)).await;
                drop(end.send(Some(why.unwrap_or_else(|| Some(format!("stage {} panicked", W::NAME))))));
            });
            None
        }
    };
    Running { notifier, ended, thread }
}

/// Counts the rounds in a row that followed each other closely, and for which nobody waited.
#[derive(Default)]
struct BusyRounds(u32);

impl BusyRounds {
    const STEADY: u32 = 64;

    fn linger<W: Worker>(&self) -> Duration {
        if self.0 >= Self::STEADY { W::BUSY_LINGER } else { W::LINGER }
    }

    fn note<W: Worker>(&mut self, slept: Duration, is_awaited: bool) {
        let is_busy = slept < self.linger::<W>() + W::LINGER && !is_awaited;
        self.0 = if is_busy { self.0.saturating_add(1) } else { 0 };
    }
}

fn run_thread<W: Worker>(mut worker: Retrying<W>, notifier: &Notifier) -> Option<String> {
    let (mut time_max, mut busy) = (None, BusyRounds::default());
    while !notifier.is_closed() {
        let began = Instant::now();
        notifier.sleep(time_max, busy.linger::<W>());
        busy.note::<W>(began.elapsed(), notifier.0.is_awaited.swap(false, Ordering::Relaxed));
        notifier.take();
        while !notifier.is_closed() {
            time_max = match piece(&mut worker) {
                Ok(Next::Now) => continue,
                Ok(Next::Notified) => None,
                Ok(Next::In(time)) => Some(time),
                Err(why) => return Some(why),
            };
            break;
        }
    }
    finish(worker)
}

async fn run_task<W: Worker>(mut worker: Retrying<W>, notifier: &Notifier) -> Option<String> {
    let mut time_max = None;
    while !notifier.is_closed() {
        if !notifier.0.notified.load(Ordering::Acquire) {
            let notified = notifier.0.notify.notified();
            match time_max {
                None => notified.await,
                Some(time_max) => drop(tokio::time::timeout(time_max, notified).await),
            }
        }
        tokio::time::sleep(W::LINGER).await;
        notifier.take();
        while !notifier.is_closed() {
            time_max = match piece(&mut worker) {
                Ok(Next::Now) => {
                    tokio::task::yield_now().await;
                    continue;
                }
                Ok(Next::Notified) => None,
                Ok(Next::In(time)) => Some(time),
                Err(why) => return Some(why),
            };
            break;
        }
    }
    finish(worker)
}

/// What is left when it has been stopped.
fn finish<W: Worker>(mut worker: Retrying<W>) -> Option<String> {
    if !W::FINISHES {
        return None;
    }
    loop {
        match piece(&mut worker) {
            Ok(Next::Now) => {}
            Ok(_) => return None,
            Err(why) => return Some(why),
        }
    }
}

fn piece<W: Worker>(worker: &mut Retrying<W>) -> std::result::Result<Next, String> {
    match worker.worker.work() {
        Ok(next) => Ok(next),
        Err(error) if (worker.start_repair)(&error) => {
            base::warn!(%error, stage = W::NAME, "a pipeline stage found corrupt data; waiting for repair");
            Ok(Next::In(REPAIR_RETRY))
        }
        Err(error) => Err(format!("stage {}: {error}", W::NAME)),
    }
}

impl Running {
    /// Waits until it has stopped and says why, if there is a why.
    pub async fn stopped(&self) -> Option<String> {
        let mut ended = self.ended.clone();
        let ended = ended.wait_for(Option::is_some).await;
        ended.ok().and_then(|why| why.clone().flatten())
    }

    /// Stops it after the piece of work it is at.
    pub async fn stop(&mut self) -> Option<String> {
        self.notifier.close();
        let why = self.stopped().await;
        if let Some(thread) = self.thread.take() {
            // The worker has reported its end: the thread is about to return.
            let _ = thread.join();
        }
        why
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.notifier.close();
    }
}

#[cfg(test)]
mod tests {
    use base::sim;
    use types::{SegmentId, error::Code};

    use super::*;

    /// Meets damage so many times.
    struct Meets(u32, watch::Sender<u32>);

    impl Worker for Meets {
        const NAME: &'static str = "meets";
        const LINGER: Duration = Duration::ZERO;
        const FINISHES: bool = false;

        fn work(&mut self) -> Result<Next> {
            if self.0 == 0 {
                self.1.send_modify(|done| *done += 1);
                return Ok(Next::Notified);
            }
            self.0 -= 1;
            Err(Error::new(Code::Corrupt, "a block is damaged").of_damage(Some(SegmentId(7))))
        }
    }

    #[test]
    fn only_a_steady_load_for_which_nobody_waits_lingers_longer() {
        use crate::pipeline::apply::prove::Prove;
        let mut busy = BusyRounds::default();
        for (slept, is_awaited) in [(Duration::from_secs(1), false), (Prove::BUSY_LINGER, true)] {
            for _ in 0..BusyRounds::STEADY {
                assert_eq!(busy.linger::<Prove>(), Prove::LINGER);
                busy.note::<Prove>(Prove::LINGER, false);
            }
            busy.note::<Prove>(Prove::BUSY_LINGER, false);
            assert_eq!(busy.linger::<Prove>(), Prove::BUSY_LINGER);
            busy.note::<Prove>(slept, is_awaited);
            assert_eq!(busy.linger::<Prove>(), Prove::LINGER);
        }
    }

    #[test]
    fn a_stage_that_meets_damage_waits_for_the_repair_or_ends_where_there_is_none() {
        sim::runtime(1).block_on(async {
            let (tell, mut done) = watch::channel(0);
            let start_repair: RepairHook = Arc::new(|error| error.damaged_segment() == Some(SegmentId(7)));
            let notifier = Notifier::default();
            let mut running =
                spawn(Meets(3, tell), notifier.clone(), Driver::Task, start_repair, &Tasks::default());
            notifier.notify();
            assert!(done.wait_for(|done| *done == 1).await.is_ok());
            assert_eq!(running.stop().await, None);

            let (tell, _done) = watch::channel(0);
            let notifier = Notifier::default();
            let running =
                spawn(Meets(1, tell), notifier.clone(), Driver::Task, Arc::new(|_| false), &Tasks::default());
            notifier.notify();
            assert_eq!(running.stopped().await.as_deref(), Some("stage meets: a block is damaged"));
        });
    }
}
