//! Drops the idempotency outcomes of stubs that still have them: those of earlier releases, and those of segments that were
//! evicted inside the [window](store::state::idempotency_window). Needs nothing of the archive.
//!
//! The list of segments says which stubs have outcomes, so a restart goes on where the work had come to.

use std::{sync::Arc, time::Duration};

use proof::{
    error::{Code, Result},
    types::SegmentId,
};
use store::{sealed::Sealed, state::idempotency_window::IdempotencyWindow};
use tokio::time::sleep;

use super::{executor::ArchiveExecutor, room::Room};

/// Between two looks, and after a failure.
const PAUSE: Duration = Duration::from_secs(1);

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
        let (mut next, mut looked_at, mut is_failing) = (0, SegmentId(0), false);
        loop {
            sleep(PAUSE).await;
            let sealed = self.sealed.next_id();
            if sealed == looked_at {
                continue;
            }
            match self.shrink_from(&mut next).await {
                Ok(()) => (looked_at, is_failing) = (sealed, false),
                Err(error) if !std::mem::replace(&mut is_failing, true) => {
                    base::warn!(%error, "cannot drop expired idempotency keys from a stub; retrying");
                }
                Err(_) => {}
            }
        }
    }

    /// Deals with the segments from `next` on whose outcomes have expired.
    async fn shrink_from(&self, next: &mut u64) -> Result<()> {
        let end = {
            let segments = self.sealed.segments();
            IdempotencyWindow::behind(&segments)?.expired(&segments) as u64
        };
        let (mut stubs, mut freed) = (0_u64, 0);
        while *next < end {
            let flags = self.sealed.segment(SegmentId(*next)).map(|segment| segment.flags());
            if flags.is_some_and(|flags| flags.has_idempotency && !flags.has_dropped_idempotency) {
                let shrink = shrink(self.sealed.clone(), self.room.clone(), SegmentId(*next));
                match self.executor.run(shrink).await {
                    Ok(bytes) => (stubs, freed) = (stubs + u64::from(bytes > 0), freed + bytes),
                    // A repair brings the file, whose eviction drops the outcomes.
                    Err(error) if error.damaged_segment().is_some() => drop(self.sealed.start_repair(&error)),
                    Err(error) => return Err(error),
                }
            }
            *next += 1;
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
