//! Tells the failure of one segment from an outage of the archive.

use std::time::Duration;

use base::backoff::Retries;
use store::archive::{Manifest, layout, marks};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::executor::ArchiveExecutor;
use crate::jobs::Failed;

const RETRY_MIN: Duration = Duration::from_secs(1);

/// The longest pause of one segment, given that after an outage. It is longer, because an attempt may download an object.
pub(super) const fn pause_max(retry_max: Duration) -> Duration {
    retry_max.saturating_mul(5)
}

pub(super) const fn retries(retry_max: Duration) -> Retries<SegmentId> {
    Retries::new(RETRY_MIN, pause_max(retry_max))
}

/// A directory where nothing is mounted lacks every object, and must not be written to.
pub(super) async fn check_mounted(manifest: &Manifest) -> Result<()> {
    let store = &**manifest.store();
    let unmounted = || Error::new(Code::Io, format!("{} is not an archive: is it mounted?", store.place()));
    marks::store_id(store, manifest.ledger()).await?.map(drop).ok_or_else(unmounted)
}

/// Whether other segments may succeed after this error: the store answers, and no disk is full.
pub(super) async fn is_of_one_segment(
    error: &Error,
    manifest: &Manifest,
    executor: &ArchiveExecutor,
) -> bool {
    let manifest = manifest.clone();
    error.code() != Code::DiskFull
        && executor.run(async move { check_mounted(&manifest).await }).await.is_ok()
}

/// Whether the store answers for search filters. A policy may treat their folder differently.
async fn reaches_filters(manifest: &Manifest, executor: &ArchiveExecutor) -> bool {
    let (store, absent) = (manifest.store().clone(), layout::search_filter(SegmentId(u64::MAX), &[0; 32], 1));
    let answer = executor.run(async move { Ok(store.head(&absent).await?) }).await;
    answer.err().is_none_or(|error| error.code() == Code::NotFound)
}

impl Failed {
    /// For a job on search filters.
    pub(super) const fn of_filters(warning: &'static str, retry_max: Duration) -> Self {
        Self::new(warning, retries(retry_max))
    }

    /// As [`Failed::note`], where an archive that does not answer is an outage, too.
    pub(super) async fn note_of_filter<T>(
        &mut self,
        id: SegmentId,
        result: Result<T>,
        manifest: &Manifest,
        executor: &ArchiveExecutor,
    ) -> Result<Option<T>> {
        match result {
            Err(error)
                if !is_of_one_segment(&error, manifest, executor).await
                    || !reaches_filters(manifest, executor).await =>
            {
                Err(error)
            }
            result => self.note(id, result),
        }
    }
}
