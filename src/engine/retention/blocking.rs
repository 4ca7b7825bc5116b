//! Many short reads of the disk in a row, without a thread for each.

use std::future::poll_fn;

use base::runtime::{HEAVY_BYTES, without_blocking_others};

/// Runs `work` so that all its reads between two waits share one thread.
///
/// [`without_blocking_others`] hands the worker's other tasks to another thread, and starts one if none is idle. On a busy machine
/// a loop of short calls starts threads faster than they get to run. A nested call hands nothing over.
pub(super) async fn on_one_thread<T>(work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    poll_fn(|context| without_blocking_others(HEAVY_BYTES, || work.as_mut().poll(context))).await
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        time::Duration,
    };

    use super::*;

    /// The check of 8,100 expired segments once took 530 MB, in threads.
    #[test]
    fn a_thousand_reads_start_one_thread() {
        let started = Arc::new(AtomicUsize::new(0));
        let counted = started.clone();
        let start_slowly = move || {
            counted.fetch_add(1, Relaxed);
            base::threads::rest(Duration::from_millis(50));
        };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).on_thread_start(start_slowly).build().unwrap();
        let reads = async { (0..1_000).map(|_| without_blocking_others(HEAVY_BYTES, || 1)).sum::<u32>() };
        assert_eq!(runtime.block_on(runtime.spawn(on_one_thread(reads))).unwrap(), 1_000);
        drop(runtime);
        assert!(started.load(Relaxed) <= 2, "{started:?} threads, with the worker");
    }
}
