//! Drops the idempotency outcomes of stubs that still have them: those of earlier releases, and those of segments that were
//! evicted inside the [window](store::state::idempotency_window). Needs nothing of the archive.
//!
//! The list of segments says which stubs have outcomes, so a restart goes on where the work had come to.

use std::{ops::Range, sync::Arc, time::Duration};

use base::backoff::Retries;
use store::{sealed::Sealed, state::idempotency_window::IdempotencyWindow};
use types::{
    SegmentId,
    error::{Code, Result},
};

use super::{executor::ArchiveExecutor, room::Room};
use crate::jobs::{self, Failed, Job};

const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The job.
#[derive(Debug)]
pub(super) struct Shrink {
    sealed: Arc<Sealed>,
    executor: Arc<ArchiveExecutor>,
    room: Room,
    /// The segments whose outcomes have expired, and that were not tried yet.
    due: Range<u64>,
    /// The number of segments when the end of those was found.
    looked_at: SegmentId,
    failed: Failed,
}

impl Shrink {
    pub fn new(sealed: Arc<Sealed>, executor: Arc<ArchiveExecutor>, room: Room) -> Self {
        let warning = "cannot drop expired idempotency keys from a stub; retrying";
        let failed = Failed::new(warning, Retries::new(RETRY_MIN, RETRY_MAX));
        Self { sealed, executor, room, due: 0..0, looked_at: SegmentId(0), failed }
    }

    /// Goes on until its task is ended.
    pub async fn run(self) {
        jobs::run(self, RETRY_MAX).await;
    }

    fn next(&mut self) -> Result<Option<SegmentId>> {
        let segments = self.sealed.segments();
        if segments.len() as u64 != self.looked_at.0 {
            self.due.end = IdempotencyWindow::behind(&segments)?.expired(&segments) as u64;
            self.looked_at = SegmentId(segments.len() as u64);
        }
        let has_outcomes = |id: &u64| {
            segments
                .get(*id as usize)
                .is_some_and(|it| it.flags().has_idempotency && !it.flags().has_dropped_idempotency)
        };
        let next = self.due.clone().find(has_outcomes);
        self.due.start = next.unwrap_or(self.due.end).max(self.due.start);
        Ok(next.map(SegmentId).or_else(|| self.failed.next_due()))
    }
}

impl Job for Shrink {
    const WARNING: &'static str = "cannot drop expired idempotency keys from stubs; retrying";

    async fn step(&mut self) -> Result<bool> {
        let Some(id) = self.next()? else { return Ok(false) };
        let shrunk = match self.executor.run(shrink(self.sealed.clone(), self.room.clone(), id)).await {
            // A repair brings the file, whose eviction drops the outcomes.
            Err(error) if error.damaged_segment().is_some() => {
                let _ = self.sealed.start_repair(&error);
                Ok(0)
            }
            shrunk => shrunk,
        };
        if let Some(freed @ 1..) = self.failed.note(id, shrunk)? {
            base::debug!(segment = %id, freed, "dropped expired idempotency keys from a stub");
        }
        self.due.start = self.due.start.max(id.0 + 1);
        Ok(true)
    }
}

async fn shrink(sealed: Arc<Sealed>, room: Room, id: SegmentId) -> Result<u64> {
    // An eviction that is under way may have decided to keep the outcomes.
    let _alone = sealed.lock_file(id).await;
    match sealed.drop_idempotency_of_stub(id) {
        Err(error) if error.code() == Code::DiskFull && room.release_reserve() => {
            sealed.drop_idempotency_of_stub(id)
        }
        freed => freed,
    }
}
