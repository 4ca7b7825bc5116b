//! Tells the failure of one segment from an outage. After an outage a whole loop backs off. A segment that fails by itself is set
//! aside with one warning, and tried again later and later while the loop goes on.

use std::time::Duration;

use base::backoff::Retries;
use proof::{
    error::{Code, Error, Result},
    types::SegmentId,
};
use store::archive::{Manifest, layout, marks};

use super::executor::ArchiveExecutor;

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

/// The segments for which one job on search filters has failed.
#[derive(Debug)]
pub(super) struct Failed {
    /// What the warning says.
    warning: &'static str,
    retries: Retries<SegmentId>,
}

impl Failed {
    pub(super) const fn new(warning: &'static str, retry_max: Duration) -> Self {
        Self { warning, retries: retries(retry_max) }
    }

    pub(super) fn is_due(&self, id: SegmentId) -> bool {
        self.retries.is_due(&id)
    }

    /// Takes the result of an attempt. None if the segment is set aside.
    ///
    /// # Errors
    /// The attempt's, if all segments would fail.
    pub(super) async fn note<T>(
        &mut self,
        id: SegmentId,
        result: Result<T>,
        manifest: &Manifest,
        executor: &ArchiveExecutor,
    ) -> Result<Option<T>> {
        match result {
            Ok(done) => {
                self.retries.forget(&id);
                Ok(Some(done))
            }
            Err(error)
                if is_of_one_segment(&error, manifest, executor).await
                    && reaches_filters(manifest, executor).await =>
            {
                if self.retries.fail(id) {
                    base::warn!(segment = %id, %error, archive = manifest.store().place(), "{}", self.warning);
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
