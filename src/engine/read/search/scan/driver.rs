//! Runs the steps of a scan on the threads of searches, and gets what a step lacks: cold blocks, remote filters, a repair,
//! or memory for a large event and its fields.

use std::sync::Arc;

use base::memory::{Meter, Share, with_credit};
use futures_util::future::join_all;
use parking_lot::Mutex;
use store::sealed::{ListedSegment, cold::pins::PinnedBlocks};
use types::error::{Error, Result};

use super::{Progress, Scan, sink::Sink};
use crate::read::{
    retry::{Retries, retry_for},
    search::Searcher,
};

/// The cold blocks that a search has downloaded by the time it has read this much stay in the disk cache, for its next page
/// or the next search. A longer scan would only push out what others need.
const CACHED_BYTES_MAX: u64 = 32 << 20;

/// A scan, shared with the thread that runs its step.
pub(in crate::read::search) type Shared<S> = Arc<Mutex<Scan<S>>>;

/// What was fetched for a scan. Drop it before waiting for a client: its memory is shared with all cold reads.
#[derive(Default)]
pub(in crate::read::search) struct Fetched {
    pins: PinnedBlocks,
    retries: Retries,
    /// How far the scan had come at its last failure; none before the first.
    failed_at: Option<u64>,
    /// What the search has read beside this scan.
    other_bytes: u64,
}

impl Fetched {
    /// For a lane of a search that has read this much.
    pub(in crate::read::search) fn after(other_bytes: u64) -> Self {
        Self { other_bytes, ..Self::default() }
    }

    /// Lets go of the blocks.
    fn clear(&mut self) {
        (self.failed_at, self.pins) = (None, PinnedBlocks::default());
    }

    pub(in crate::read::search) const fn is_empty(&self) -> bool {
        self.failed_at.is_none()
    }
}

impl Searcher {
    /// Runs a short read that can be repeated.
    pub(in crate::read) async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        retry_for(self.scope.holder(), Some(&self.repairs), || self.metered(read.clone())).await
    }

    async fn metered<T: Send + 'static>(
        &self,
        read: impl Fn(Meter<'_>) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        with_credit(&self.caller.budget, self.caller.holder, |credit| {
            let read = read.clone();
            async move {
                let metered = self.caller.run(move || base::memory::metered(credit, read));
                metered.await.unwrap_or_else(|error| Ok(Err(error)))
            }
        })
        .await
    }

    /// Runs one step, or one round of lanes. Says whether the scan is done, or its sink is full.
    pub(in crate::read::search) async fn step<S: Sink>(
        &self,
        scan: &Shared<S>,
        fetched: &mut Fetched,
    ) -> Result<bool> {
        let scan = Arc::clone(scan) as Shared<dyn Sink>;
        let progress = self.step_alone(&scan).await?;
        if matches!(progress, Progress::WantsLanes) {
            // The lanes may have to wait for this memory.
            fetched.clear();
            // Boxed, so that the future of a short search stays small.
            Box::pin(self.run_round(&scan)).await;
        }
        Ok(matches!(progress, Progress::Done))
    }

    /// Runs one step, and gets the filters or the memory that it needs.
    pub(in crate::read::search) async fn step_alone(&self, scan: &Shared<dyn Sink>) -> Result<Progress> {
        loop {
            let shared = Arc::clone(scan);
            match self.metered(move |meter| shared.lock().step(meter)).await? {
                progress @ (Progress::Done | Progress::Paused | Progress::WantsLanes) => return Ok(progress),
                Progress::NeedsFilters(segments) => {
                    self.fetch_filters(scan, segments).await;
                    return Ok(Progress::Paused);
                }
                // The next step gives this memory back.
                Progress::NeedsMemory(bytes) => {
                    let scratch = self.caller.reserve(Share::Fields, bytes).await?;
                    scan.lock().scratch = scratch;
                }
            }
        }
    }

    async fn fetch_filters(&self, scan: &Shared<dyn Sink>, segments: Vec<Arc<ListedSegment>>) {
        let Some(pieces) = scan.lock().wants.pieces.clone() else { return };
        let fetches =
            segments.iter().map(|segment| self.repairs.fetch_candidates(Arc::clone(segment), &pieces));
        let fetched = join_all(fetches).await;
        scan.lock().planner.set_fetched(&segments, fetched);
    }

    /// Waits for the download or the repair that a step has failed for. Gives any other error back.
    pub(in crate::read::search) async fn recover<S: Sink>(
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
            (fetched.failed_at, fetched.pins) = (Some(work_bytes), PinnedBlocks::default());
            fetched.retries.restart();
            fetched.pins.bypasses_cache = fetched.other_bytes + read_bytes > CACHED_BYTES_MAX;
        }
        fetched.retries.recover(&self.repairs, &mut fetched.pins, error).await
    }
}
