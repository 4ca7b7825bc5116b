//! Whether this member's disk has room for more writes.
//!
//! This module does not own who is refused: a leader's writes are (`ingest`, `forward::Accept`), a follower sends them
//! on.

use std::time::Duration;

use store::state::batch::BatchView;
use store::wal::{Wal, WalHealth};
use types::RETENTION_KEY;
use types::error::{Code, Error, Result};

use super::backpressure::Backpressure;
use crate::pipeline::message::disk_full;

/// The disk under the log and the segments. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    wal: Wal,
    unsealed: Backpressure,
}

impl DiskSpace {
    /// Of the disk that both are on.
    #[must_use]
    pub fn new(wal: Wal, unsealed: Backpressure) -> Self {
        Self { wal, unsealed }
    }

    /// Whether the disk has room for writes.
    ///
    /// # Errors
    /// [`Code::DiskFull`], for the log or for segments, and [`Code::Unavailable`] after a failure; nothing was written.
    pub fn check(&self) -> Result<()> {
        check_log(&self.wal)?;
        self.unsealed.check_disk()
    }

    /// Whether it would take them if it were larger.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.check().is_err_and(|why| why.code() == Code::DiskFull)
    }
}

/// Whether the log takes writes.
///
/// # Errors
/// [`Code::DiskFull`] and [`Code::Unavailable`]; nothing was written.
pub fn check_log(wal: &Wal) -> Result<()> {
    match wal.health() {
        WalHealth::Ok => Ok(()),
        WalHealth::DiskFull(why) => Err(disk_full(&why)),
        WalHealth::Poisoned { why } => {
            Err(Error::new(Code::Unavailable, format!("the write-ahead log has failed: {why}"))
                .retry_after(Duration::from_secs(5)))
        }
    }
}

/// Whether a follower's entry may use the leader's reserve. Digests may too, but only a leader writes them.
pub(crate) fn is_of_retention(batch: &BatchView) -> bool {
    batch.len() == 1 && batch.op(0).key == RETENTION_KEY
}

/// Whether a write was refused for want of room, so that nothing of it was written.
pub(crate) fn lacks_room<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == Code::DiskFull)
}
