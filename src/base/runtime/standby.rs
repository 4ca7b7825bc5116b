//! Keeps the server answering when a worker thread hangs in a write.
//!
//! A lone writer's entry is written on a worker of the runtime, because changing threads takes a third as long as a sync. If
//! that write never returns, nobody polls the sockets: other workers, if there are any, sleep until they are woken. A watchdog
//! thread wakes one.
//!
//! A runtime of one worker gets a second one for this. The second would slow a lone client by a fifth, so a task blocks it until
//! the first hang. It is not blocked again, since tasks could be stranded on it.

use std::{
    cell::OnceCell,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Id, Runtime};

use super::Tasks;

/// A write that is seen at two polls in a row hangs.
const POLL_EVERY: Duration = Duration::from_millis(300);

thread_local! {
    /// Counts beginnings and ends of writes on this thread's runtime: odd during one. A runtime has one log, so they do not overlap.
    static WRITE_EDGES: OnceCell<Arc<AtomicU64>> = const { OnceCell::new() };
}

/// How long an idle blocking thread lives under a small memory limit. Each thread keeps pages of the allocator until it ends.
/// Idle threads take tasks in turn, so with tokio's 10 seconds a few tasks a second keep all threads of a burst alive.
const SMALL_KEEP_ALIVE: Duration = Duration::from_millis(20);

/// The runtimes of which one worker is blocked. A program may run several members.
static WITH_BLOCKED_WORKER: Mutex<Vec<Id>> = Mutex::new(Vec::new());

/// Ends the watchdog when dropped. Drop it before the runtime, which waits for its workers.
#[derive(Debug)]
pub struct Watchdog {
    _stop: mpsc::Sender<()>,
}

/// The server's runtime, with so many active workers.
///
/// # Errors
/// When the system has no threads or descriptors left.
pub fn start(workers: usize, is_memory_small: bool, tasks: &Tasks) -> io::Result<(Runtime, Watchdog)> {
    let mut builder = Builder::new_multi_thread();
    if is_memory_small {
        builder.thread_keep_alive(SMALL_KEEP_ALIVE);
    }
    let write_edges = Arc::new(AtomicU64::new(0));
    let shared = write_edges.clone();
    builder.on_thread_start(move || WRITE_EDGES.with(|edges| drop(edges.set(shared.clone()))));
    let runtime = builder.worker_threads(workers.max(2)).enable_all().build()?;
    let handle = runtime.handle().clone();
    let mut standby = (workers == 1).then(|| block_one_worker(&handle));
    let (stop, stopped) = mpsc::channel::<()>();
    tasks.thread("standby", move || {
        let mut seen = 0;
        while stopped.recv_timeout(POLL_EVERY) == Err(RecvTimeoutError::Timeout) {
            let edges = write_edges.load(Relaxed);
            if edges == seen && !edges.is_multiple_of(2) {
                drop(standby.take());
                drop(handle.spawn(async {}));
            }
            seen = edges;
        }
    })?;
    Ok((runtime, Watchdog { _stop: stop }))
}

/// Blocks a worker of a runtime without tasks, until the result is dropped.
fn block_one_worker(runtime: &Handle) -> mpsc::Sender<()> {
    let ((release, released), (begin, begun)) = (mpsc::channel::<()>(), mpsc::channel::<()>());
    let id = runtime.id();
    drop(runtime.spawn(async move {
        WITH_BLOCKED_WORKER.lock().push(id);
        drop(begin);
        let _ = released.recv();
        WITH_BLOCKED_WORKER.lock().retain(|other| *other != id);
    }));
    let _ = begun.recv();
    // The blocked worker may be the one that polled the sockets.
    drop(runtime.spawn(async {}));
    release
}

/// The workers that run tasks.
#[must_use]
pub fn active_workers(runtime: &Handle) -> usize {
    runtime.metrics().num_workers() - usize::from(WITH_BLOCKED_WORKER.lock().contains(&runtime.id()))
}

/// Runs a write on the calling worker, in sight of the watchdog.
pub fn write_on_worker<T>(write: impl FnOnce() -> T) -> T {
    // No other worker can steal the task that this one woke last, so that task is made an empty one.
    if let Ok(runtime) = Handle::try_current() {
        drop(runtime.spawn(async {}));
    }
    let count_edge = || WRITE_EDGES.with(|edges| edges.get().map(|edges| edges.fetch_add(1, Relaxed)));
    count_edge();
    let written = write();
    count_edge();
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sync that did not return once took `/livez` with it.
    #[test]
    fn tasks_and_timers_run_while_a_worker_hangs() {
        for workers in [1, 2] {
            let (runtime, _watchdog) = start(workers, false, &Tasks::default()).unwrap();
            let hanging = runtime.spawn(async {
                let (answer, answered) = mpsc::channel();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    answer.send(()).unwrap();
                });
                write_on_worker(|| answered.recv_timeout(Duration::from_secs(60)))
            });
            assert_eq!(runtime.block_on(hanging).unwrap(), Ok(()));
        }
    }

    /// With tokio's default, these tasks keep one thread alive for ever, and its memory with it.
    #[test]
    fn occasional_tasks_keep_no_blocking_thread_alive_under_a_small_limit() {
        let (runtime, _watchdog) = start(1, true, &Tasks::default()).unwrap();
        let mut threads = Vec::new();
        let are_replaced = (0..300).any(|_| {
            crate::threads::rest(2 * SMALL_KEEP_ALIVE);
            threads.push(runtime.block_on(runtime.spawn_blocking(|| std::thread::current().id())).unwrap());
            threads.dedup();
            threads.len() == 10
        });
        assert!(are_replaced, "{threads:?}");
    }
}
