//! Where the work of archiving is done: packing, hashing, and waiting for the store.
//!
//! In a node on a thread of its own, which rests while many clients wait unless it has a backlog; in a simulation where the caller is.

use std::{
    future::Future,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::JoinHandle,
    time::Duration,
};

use base::{
    runtime::Tasks,
    threads::{Priority, budget::set_urgent, give_way_to_others},
};
use futures_util::future::{FutureExt, lazy};
use parking_lot::Mutex;
use store::wal::Driver;
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
    task::AbortHandle,
    time::timeout,
};
use types::error::{Code, Error, Result};

/// How long a stop waits for the piece of work that is under way: a store on a dead disk may hold it for ever.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

/// So many waiting segments are normal.
const BACKLOG_MAX: u64 = 2;

/// What segments wait for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Backlog {
    Uploads,
    Evictions,
}

/// Runs the archiver's heavy work: on a thread of its own, or in place in a simulation.
#[derive(Debug)]
pub struct ArchiveExecutor(Option<Thread>);

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    tasks: Tasks,
    running: Mutex<Option<Running>>,
    /// By [`Backlog`].
    is_behind: [AtomicBool; 2],
}

#[derive(Debug)]
struct Running {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
    thread: JoinHandle<()>,
}

impl ArchiveExecutor {
    /// A thread where the log's writer has one, the caller's place otherwise.
    ///
    /// # Errors
    /// [`Code::Io`] when the system has no thread left.
    pub fn start(driver: Driver, tasks: &Tasks) -> Result<Self> {
        if driver != Driver::Thread {
            return Ok(Self(None));
        }
        let failed = |error| Error::io("starting the archiver thread", &error);
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let run = move || {
            give_way_to_others(Priority::Equal);
            // An error means that nobody is left to stop it, which is the same.
            let _ = runtime.block_on(stopped);
            drop(runtime);
            let _ = end.send(());
        };
        let thread = tasks.thread("archive", run).map_err(failed)?;
        let running = Mutex::new(Some(Running { stop, ended, thread }));
        Ok(Self(Some(Thread {
            runtime: handle,
            tasks: tasks.clone(),
            running,
            is_behind: Default::default(),
        })))
    }

    /// Notes how many segments wait. A thread that rested beside a backlog would let the disk fill.
    pub(super) fn note_backlog(&self, backlog: Backlog, segments: u64) {
        if let Some(thread) = &self.0 {
            thread.is_behind[backlog as usize].store(segments > BACKLOG_MAX, Relaxed);
        }
    }

    /// Does the work there. It ends at its next wait when this is dropped.
    ///
    /// # Errors
    /// The work's; [`Code::Internal`] when it panicked, [`Code::Unavailable`] when the thread has been stopped.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let Some(Thread { runtime, tasks, is_behind, .. }) = &self.0 else { return work.await };
        let is_urgent = is_behind.iter().any(|is_behind| is_behind.load(Relaxed));
        // Boxed, so that the runtime's code is compiled once for each kind of result.
        let work = lazy(move |_| set_urgent(is_urgent)).then(|()| work).boxed();
        let work = runtime.spawn(tasks.named("archive", work));
        let _ends_with_this = EndOnDrop(work.abort_handle());
        match work.await {
            Ok(Some(result)) => result,
            Ok(None) => Err(Error::new(Code::Internal, "archiving panicked")),
            Err(_) => Err(Error::new(Code::Unavailable, "archiving has been stopped")),
        }
    }

    /// Ends the thread, and waits for it.
    pub async fn stop(&self) {
        let running = self.0.as_ref().and_then(|thread| thread.running.lock().take());
        let Some(Running { stop, ended, thread }) = running else { return };
        // Without a receiver the thread has ended already.
        let _ = stop.send(());
        if timeout(STOP_PATIENCE, ended).await.is_ok() {
            // What is left of it is its return.
            let _ = thread.join();
        } else {
            base::warn!("timed out waiting for the archive; stopping anyway");
        }
    }
}

struct EndOnDrop(AbortHandle);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_is_done_elsewhere_and_ends_with_whoever_waits_for_it() {
        let executor = ArchiveExecutor::start(Driver::Thread, &Tasks::default()).unwrap();
        let name = executor.run(async { Ok(std::thread::current().name().map(String::from)) }).await;
        assert_eq!(name.unwrap().as_deref(), Some("archive"));
        let (held, gone) = oneshot::channel::<()>();
        let forever = executor.run(async move {
            let _held = held;
            std::future::pending::<()>().await;
            Ok(())
        });
        assert!(timeout(Duration::from_millis(1), forever).await.is_err());
        assert!(gone.await.is_err(), "nobody holds it any more");
        let panicked = executor.run::<()>(async { panic!("told to") }).await;
        assert_eq!(panicked.unwrap_err().code(), Code::Internal);
        executor.stop().await;
        assert_eq!(executor.run(async { Ok(()) }).await.unwrap_err().code(), Code::Unavailable);
        let here = ArchiveExecutor::start(Driver::Task, &Tasks::default()).unwrap();
        assert_eq!(here.run(async { Ok(1) }).await.unwrap(), 1);
        here.stop().await;
    }
}
