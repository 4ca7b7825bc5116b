//! Runs the steps of a scan on the threads of searches, and gets what a step lacks: cold blocks, remote filters, a repair,
//! or memory for a large event.

use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::{
    Searcher, on_pool,
    scan::{Progress, Scan, Sink},
};
use crate::{
    error::{Error, Result},
    memory::{Meter, with_credit},
    read::retry::{Retries, retry_after_repair},
    sealed::cold::pins::PinnedBlocks,
};

/// The cold blocks that a search has downloaded by the time it has read this much stay in the disk cache, for its next page
/// or the next search. A longer scan would only push out what others need.
const CACHED_BYTES_MAX: u64 = 32 << 20;

/// A scan, shared with the thread that runs its step.
pub(super) type Shared<S> = Arc<Mutex<Scan<S>>>;

/// What was fetched for a scan. Drop it before waiting for a client: its memory is shared with all cold reads.
#[derive(Default)]
pub(super) struct Fetched {
    pins: PinnedBlocks,
    retries: Retries,
    /// How far the scan had come at its last failure; none before the first.
    failed_at: Option<u64>,
}

impl Fetched {
    pub(super) const fn is_empty(&self) -> bool {
        self.failed_at.is_none()
    }
}

impl Searcher {
    /// Runs a short read that can be repeated.
    pub(in crate::read) async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        retry_after_repair(Some(&self.repairs), || self.metered(read.clone())).await
    }

    async fn metered<T: Send + 'static>(
        &self,
        read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        with_credit(&self.budget, |credit| {
            let read = read.clone();
            async move {
                let metered = on_pool(move || crate::memory::metered(credit, read));
                metered.await.unwrap_or_else(|error| Ok(Err(error)))
            }
        })
        .await
    }

    /// Runs one step. Says whether the scan is done, or its sink is full.
    pub(super) async fn step<S: Sink>(&self, scan: &Shared<S>) -> Result<bool> {
        let shared = Arc::clone(scan);
        match self.metered(move |meter| shared.lock().step(meter)).await? {
            Progress::Done => Ok(true),
            Progress::Paused => Ok(false),
            Progress::NeedsFilters(segments) => {
                let Some(pieces) = scan.lock().wants.pieces.clone() else { return Ok(false) };
                let ids: Vec<_> = segments.iter().map(|segment| segment.summary().id()).collect();
                let fetches =
                    segments.into_iter().map(|segment| self.repairs.fetch_candidates(segment, &pieces));
                let fetched = join_all(fetches).await;
                scan.lock().planner.fetched = ids.into_iter().zip(fetched).collect();
                Ok(false)
            }
        }
    }

    /// Waits for the download or the repair that a step has failed for. Gives any other error back.
    pub(super) async fn recover<S: Sink>(
        &self,
        scan: &Shared<S>,
        fetched: &mut Fetched,
        error: Error,
    ) -> Result<()> {
        let (work_bytes, read_bytes) = {
            let scan = scan.lock();
            (scan.work_bytes, scan.stats.bytes)
        };
        // A unit may need several downloads, and keeps them all until it has succeeded.
        if fetched.failed_at != Some(work_bytes) {
            *fetched = Fetched { failed_at: Some(work_bytes), ..Fetched::default() };
            fetched.pins.bypasses_cache = read_bytes > CACHED_BYTES_MAX;
        }
        let error = fetched.retries.allow(error)?;
        self.repairs.repair_or_fetch_more(&mut fetched.pins, error).await
    }
}
