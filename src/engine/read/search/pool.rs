//! The threads of searches: few, and of lower priority than ingestion, so that any number of scans leave it most of the CPU.
//!
//! Each caller has a queue of its own, and never all threads. So one caller alone delays no other, and several take turns.
//! Rounds of digests have a thread that no search uses.

use std::{
    collections::{BTreeMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, OnceLock},
};

use base::threads::{Priority, give_way_to_others, processors};
use parking_lot::Mutex;
use proof::error::{Code, Error, Result};
use rayon_core::{ThreadPool, ThreadPoolBuilder};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};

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
    threads: ThreadPool,
    /// How many jobs of one owner are handed to the threads at a time.
    started_max: usize,
    queues: Mutex<BTreeMap<Owner, Queue>>,
    /// The jobs that were handed to the threads, and that none has taken yet.
    started: Mutex<VecDeque<(Job, Owner)>>,
}

#[derive(Default)]
struct Queue {
    started: usize,
    waiting: VecDeque<Job>,
}

impl Pool {
    fn of(owner: &Owner) -> Result<&'static Self> {
        static POOLS: [OnceLock<Pool>; 2] = [const { OnceLock::new() }; 2];
        let is_for_digests = *owner == Owner::Digests;
        let slot = &POOLS[usize::from(is_for_digests)];
        if let Some(pool) = slot.get() {
            return Ok(pool);
        }
        let of_caller = threads();
        let (name, threads, started_max) =
            if is_for_digests { ("digests", 1, 1) } else { ("search", of_caller + 1, of_caller) };
        let threads = ThreadPoolBuilder::new()
            .num_threads(threads)
            .thread_name(move |_| name.into())
            .start_handler(move |_| {
                give_way_to_others(if is_for_digests { Priority::Less } else { Priority::Lesser })
            })
            .build()
            .map_err(|error| {
                Error::new(Code::Overloaded, format!("failed to start search threads: {error}"))
            })?;
        Ok(slot.get_or_init(|| Self {
            threads,
            started_max,
            queues: Mutex::default(),
            started: Mutex::default(),
        }))
    }

    fn submit(&'static self, owner: &Owner, job: Job) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(owner.clone()).or_default();
        if queue.started == self.started_max {
            return queue.waiting.push_back(job);
        }
        queue.started += 1;
        drop(queues);
        self.start(job, owner.clone());
    }

    /// A thread takes the oldest job of all, whichever it is woken for: rayon alone would prefer those that it has queued itself.
    fn start(&'static self, job: Job, owner: Owner) {
        self.started.lock().push_back((job, owner));
        self.threads.spawn(move || {
            let Some((job, owner)) = self.started.lock().pop_front() else { return };
            job();
            if let Some(next) = self.finish(&owner) {
                self.start(next, owner);
            }
        });
    }

    /// Notes that a job has ended, and gives the owner's next one.
    fn finish(&self, owner: &Owner) -> Option<Job> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(owner)?;
        let next = queue.waiting.pop_front();
        queue.started -= usize::from(next.is_none());
        if queue.started == 0 {
            queues.remove(owner);
        }
        next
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
    Pool::of(owner)?.submit(owner, Box::new(job));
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
