//! Whether the disk has room for what comes next.
//!
//! This module does not own the decision to refuse writes, which is admission's, nor who is told (`node/writes.rs`).

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{config::WalConfig, env::Io};
use parking_lot::Mutex;
use tokio::time::Instant;
use types::error::Result;

use super::{Disk, DiskFull, Reserve, WalHealth, files::LogDir};

/// Free space is asked for at most this often, while there is enough of it.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Room for the entries that follow a record of retention and are never refused: its seal, attestation and the like. Each takes
/// a block.
const FOLLOWING_BYTES: u64 = 64 << 10;

/// Tracks the free space of the log's disk.
pub(super) struct Space {
    io: Arc<dyn Io>,
    dir: PathBuf,
    free_bytes_min: u64,
    file_bytes: u64,
    reserve: Reserve,
    /// Set by the pool while it makes no spare because of the watermark.
    held_back: Arc<AtomicBool>,
    seen: Mutex<Option<(Instant, u64)>>,
}

impl Space {
    pub(super) fn new(dir: &LogDir, config: &WalConfig, held_back: Arc<AtomicBool>) -> Self {
        Self {
            io: dir.env.io.clone(),
            dir: dir.path.clone(),
            free_bytes_min: config.disk_free_bytes_min,
            file_bytes: config.file_bytes,
            reserve: Reserve::new(config),
            held_back,
            seen: Mutex::new(None),
        }
    }

    /// `full` says that the writer found no room for a file.
    pub(super) fn health(&self, full: bool) -> WalHealth {
        let min = self.free_bytes_min;
        // If the file system does not say, only a failed attempt to make a file counts.
        let held_back = self.held_back.load(Relaxed);
        let free = self.free_bytes(held_back).unwrap_or(if full { 0 } else { u64::MAX });
        // The next file is made ahead, and not below the watermark. What is admitted before that shows goes
        // into the file that is there, and then into the room below.
        let held_back = held_back && free < min.saturating_add(self.file_bytes);
        self.held_back.fetch_and(held_back, Relaxed);
        let next_file = if full || held_back { self.file_bytes } else { 0 };
        if next_file > 0 || free < min {
            let lacks_inodes = full && self.io.inodes(&self.dir).are_used_up();
            WalHealth::DiskFull(DiskFull { free, min, next_file, lacks_inodes })
        } else {
            WalHealth::Ok
        }
    }

    /// Whether the reserve has room for `bytes` in a segment, and in a log that takes `ready_bytes` without a new file.
    pub(super) fn check_reserve(&self, bytes: u64, ready_bytes: u64) -> Result<()> {
        let bytes = bytes.saturating_add(FOLLOWING_BYTES);
        let next_file = if bytes > ready_bytes { self.file_bytes.max(bytes) } else { 0 };
        self.reserve.check(&*self.io, &self.dir, bytes.saturating_add(next_file))
    }

    /// What the file system says of itself.
    pub(super) fn disk(&self) -> Option<Disk> {
        let total = self.io.total_bytes(&self.dir).ok()?;
        Some(Disk {
            free: self.free_bytes(false)?,
            total,
            min: self.free_bytes_min,
            inodes: self.io.inodes(&self.dir),
        })
    }

    /// Free bytes on disk; as of the last second unless `now`, or that figure would refuse writes.
    fn free_bytes(&self, now: bool) -> Option<u64> {
        let mut seen = self.seen.lock();
        if let Some((at, free)) = *seen
            && !now
            && free >= self.free_bytes_min
            && at.elapsed() < CHECK_EVERY
        {
            return Some(free);
        }
        let free = self.io.free_bytes(&self.dir).ok()?;
        *seen = Some((Instant::now(), free));
        Some(free)
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    /// The pool may be the first to see that there is room again, and then holds nothing back.
    #[tokio::test(start_paused = true)]
    async fn an_old_figure_of_free_space_refuses_no_write() {
        let (io, config) = (SimIo::new(1), WalConfig::default());
        io.set_capacity(Some(config.disk_free_bytes_min - 1));
        let space = Space {
            io: Arc::new(io.clone()),
            dir: "/".into(),
            free_bytes_min: config.disk_free_bytes_min,
            file_bytes: config.file_bytes,
            reserve: Reserve::new(&config),
            held_back: Arc::default(),
            seen: Mutex::new(None),
        };
        assert!(matches!(space.health(false), WalHealth::DiskFull(_)));
        io.set_capacity(None);
        assert_eq!(space.health(false), WalHealth::Ok);
    }
}
