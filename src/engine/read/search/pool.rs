//! The threads of searches: few, and of lower priority than ingestion, so that any number of scans leave it most of the CPU.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::OnceLock,
    thread::available_parallelism,
};

use rayon_core::{ThreadPool, ThreadPoolBuilder};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
};

use crate::{
    error::{Code, Error, Result},
    threads::{Priority, give_way_to_others},
};

/// One thread would let a slow disk read hold up all searches.
const THREADS_MIN: usize = 2;

fn pool() -> Result<&'static ThreadPool> {
    static POOL: OnceLock<ThreadPool> = OnceLock::new();
    if let Some(pool) = POOL.get() {
        return Ok(pool);
    }
    let pool = ThreadPoolBuilder::new()
        .num_threads(available_parallelism().map_or(0, |cores| cores.get() / 2).max(THREADS_MIN))
        .thread_name(|_| "search".into())
        .start_handler(|_| give_way_to_others(Priority::Less))
        .build()
        .map_err(|error| {
            Error::new(Code::Overloaded, format!("cannot start the threads of searches: {error}"))
        })?;
    Ok(POOL.get_or_init(|| pool))
}

/// Runs a short piece of work, after those that were queued before. Work whose caller has left does not begin.
///
/// # Errors
/// [`Code::Internal`] when the work panicked; [`Code::Overloaded`] when the system has no threads.
pub async fn on_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    // A simulation has one thread.
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() != RuntimeFlavor::MultiThread) {
        return Ok(work());
    }
    let (tell, told) = oneshot::channel();
    pool()?.spawn(move || {
        if !tell.is_closed()
            && let Ok(result) = catch_unwind(AssertUnwindSafe(work))
        {
            drop(tell.send(result));
        }
    });
    told.await
        .map_err(|_| Error::new(Code::Internal, "internal error: a search panicked; see the node's log"))
}
