//! Drops the idempotency outcomes of stubs that still have them: those of earlier releases, and those of segments that were
//! evicted inside the [window](store::state::idempotency_window). Needs nothing of the archive.
//!
//! The list of segments says which stubs have outcomes, so a restart goes on where the work had come to.

use std::{sync::Arc, time::Duration};

use base::backoff::{Backoff, Retries};
use proof::{
    error::{Code, Result},
    types::SegmentId,
};
use store::{sealed::Sealed, state::idempotency_window::IdempotencyWindow};
use tokio::time::sleep;

use super::{executor::ArchiveExecutor, room::Room};

/// Between two looks, and after the first failure.
const PAUSE: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The loop.
#[derive(Debug)]
pub(super) struct Shrink {
    pub sealed: Arc<Sealed>,
    pub executor: Arc<ArchiveExecutor>,
    pub room: Room,
}

impl Shrink {
    /// Goes on until its task is ended.
    pub async fn run(self) {
        let (mut next, mut looked_at) = (0, SegmentId(0));
        let (mut backoff, mut failed) = (Backoff::new(PAUSE, RETRY_MAX), Retries::new(PAUSE, RETRY_MAX));
        loop {
            sleep(PAUSE).await;
            let sealed = self.sealed.next_id();
            if !backoff.is_due() || sealed == looked_at && failed.due().next().is_none() {
                continue;
            }
            match self.shrink_from(&mut next, &mut failed).await {
                Ok(()) => {
                    backoff.reset();
                    looked_at = sealed;
                }
                Err(error) => {
                    if backoff.failures() == 0 {
                        base::warn!(%error, "cannot drop expired idempotency keys from stubs; retrying");
                    }
                    backoff.fail();
                }
            }
        }
    }

    /// Deals with the segments from `next` on whose outcomes have expired, and then with those that have `failed` before.
    async fn shrink_from(&self, next: &mut u64, failed: &mut Retries<SegmentId>) -> Result<()> {
        let end = {
            let segments = self.sealed.segments();
            IdempotencyWindow::behind(&segments)?.expired(&segments) as u64
        };
        let (mut stubs, mut freed) = (0_u64, 0);
        for id in (*next..end).map(SegmentId).chain(Vec::from_iter(failed.due().copied())) {
            let flags = self.sealed.segment(id).map(|segment| segment.flags());
            let shrunk =
                match flags.is_some_and(|flags| flags.has_idempotency && !flags.has_dropped_idempotency) {
                    true => self.executor.run(shrink(self.sealed.clone(), self.room.clone(), id)).await,
                    false => Ok(0),
                };
            match shrunk {
                Ok(bytes) => {
                    (stubs, freed) = (stubs + u64::from(bytes > 0), freed + bytes);
                    failed.forget(&id);
                }
                // A repair brings the file, whose eviction drops the outcomes.
                Err(error) if error.damaged_segment().is_some() => {
                    let _ = self.sealed.start_repair(&error);
                    failed.forget(&id);
                }
                Err(error) if error.code() == Code::DiskFull => return Err(error),
                Err(error) => {
                    if failed.fail(id) {
                        base::warn!(segment = %id, %error, "cannot drop expired idempotency keys from a stub; retrying");
                    }
                }
            }
            *next = (id.0 + 1).max(*next);
        }
        match stubs {
            0 => {}
            1 => base::debug!(freed, "dropped expired idempotency keys from a stub"),
            _ => base::info!(stubs, freed, "dropped expired idempotency keys from stubs"),
        }
        Ok(())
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
