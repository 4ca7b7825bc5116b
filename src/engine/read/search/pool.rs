//! The threads of searches: few, and of lower priority than ingestion, so that any number of scans leave it most of the CPU.
//!
//! Each caller has a queue of its own, and never all threads. So one caller alone delays no other, and several take turns.
//! Rounds of digests have a thread that no search uses.
//!
//! An idle thread sleeps at once. A scan returns to the runtime after each short step, and a pool that spins between steps, as rayon's
//! does, takes the processor from the runtime that would hand it the next one.

use std::{
    collections::{BTreeMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread,
};

use base::threads::{Priority, give_way_to_others, processors};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};
use types::error::{Code, Error, Result};

/// One thread would let a slow disk read hold up all of a caller's searches.
const CALLER_THREADS_MIN: usize = 2;

type Job = Box<dyn FnOnce() + Send>;

/// How many threads one caller may use at a time.
pub(super) fn threads() -> usize {
    (processors() / 2).max(CALLER_THREADS_MIN)
}

/// Whose work it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Digests,
    /// By the name of the identity, which is empty without authentication.
    Caller(Arc<str>),
}

struct Pool {
    state: Mutex<State>,
    has_job: Condvar,
}

struct State {
    threads: usize,
    queues: BTreeMap<Owner, Queue>,
    /// The jobs that any thread may take, the oldest first.
    ready: VecDeque<(Job, Owner)>,
}

#[derive(Default)]
struct Queue {
    /// The owner's jobs that are ready or running.
    started: usize,
    waiting: VecDeque<Job>,
}

impl Pool {
    const fn new() -> Self {
        let state = State { threads: 0, queues: BTreeMap::new(), ready: VecDeque::new() };
        Self { state: Mutex::new(state), has_job: Condvar::new() }
    }

    /// Queues a job. The first job of a pool starts its threads.
    fn submit(owner: &Owner, job: Job) -> Result<()> {
        static SEARCHES: Pool = Pool::new();
        static DIGESTS: Pool = Pool::new();
        let (pool, name, priority, threads, started_max) = match owner {
            Owner::Digests => (&DIGESTS, "digests", Priority::Less, 1, 1),
            Owner::Caller(_) => (&SEARCHES, "search", Priority::Lesser, threads() + 1, threads()),
        };
        let mut state = pool.state.lock();
        while state.threads < threads {
            thread::Builder::new().name(name.into()).spawn(move || pool.work(priority)).map_err(|error| {
                Error::new(Code::Overloaded, format!("failed to start search threads: {error}"))
            })?;
            state.threads += 1;
        }
        let queue = state.queues.entry(owner.clone()).or_default();
        if queue.started >= started_max {
            queue.waiting.push_back(job);
            return Ok(());
        }
        queue.started += 1;
        state.ready.push_back((job, owner.clone()));
        drop(state);
        pool.has_job.notify_one();
        Ok(())
    }

    fn work(&self, priority: Priority) {
        give_way_to_others(priority);
        let mut state = self.state.lock();
        loop {
            let Some((job, owner)) = state.ready.pop_front() else {
                self.has_job.wait(&mut state);
                continue;
            };
            MutexGuard::unlocked(&mut state, job);
            state.finish(owner);
        }
    }
}

impl State {
    /// Notes that a job has ended, and makes the owner's next one ready.
    fn finish(&mut self, owner: Owner) {
        let Some(queue) = self.queues.get_mut(&owner) else { return };
        match queue.waiting.pop_front() {
            Some(next) => self.ready.push_back((next, owner)),
            None if queue.started == 1 => drop(self.queues.remove(&owner)),
            None => queue.started -= 1,
        }
    }
}

/// See [`Caller::run`](super::Caller::run).
pub(super) async fn run<T: Send + 'static>(
    owner: &Owner,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    // A simulation has one thread.
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() != RuntimeFlavor::MultiThread) {
        return Ok(work());
    }
    let (tell, told) = oneshot::channel();
    let job = move || {
        if !tell.is_closed()
            && let Ok(result) = catch_unwind(AssertUnwindSafe(work))
        {
            drop(tell.send(result));
        }
    };
    Pool::submit(owner, Box::new(job))?;
    told.await
        .map_err(|_| Error::new(Code::Internal, "internal error: a search panicked; see the node's log"))
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join_all};
    use parking_lot::RwLock;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[expect(clippy::await_holding_lock, reason = "the lock stands for work that does not end")]
    async fn a_caller_with_endless_work_delays_no_other_and_no_digest() {
        static BUSY: RwLock<()> = RwLock::new(());
        let [first, second] = ["first", "second"].map(|name| Owner::Caller(name.into()));
        let flood = |owner| Box::pin(join_all((0..20).map(move |_| run(owner, || drop(BUSY.read())))));
        let (busy, mut of_first, mut of_second) = (BUSY.write(), flood(&first), flood(&second));
        assert!((&mut of_first).now_or_never().is_none());
        assert_eq!(run(&second, || 1).await, Ok(1));
        assert!((&mut of_second).now_or_never().is_none());
        assert_eq!(run(&Owner::Digests, || 2).await, Ok(2));
        drop(busy);
        assert!(of_first.await.into_iter().chain(of_second.await).all(|done| done.is_ok()));
    }
}
