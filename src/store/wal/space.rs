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

use super::{Disk, DiskFull, WalHealth, files::LogDir};

/// Free space is asked for at most this often.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Tracks the free space of the log's disk.
pub(super) struct Space {
    io: Arc<dyn Io>,
    dir: PathBuf,
    free_bytes_min: u64,
    file_bytes: u64,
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
            WalHealth::DiskFull(DiskFull { free, min, next_file })
        } else {
            WalHealth::Ok
        }
    }

    /// What the file system says of itself.
    pub(super) fn disk(&self) -> Option<Disk> {
        let total = self.io.total_bytes(&self.dir).ok()?;
        Some(Disk { free: self.free_bytes(false)?, total, min: self.free_bytes_min })
    }

    /// Free bytes on disk; as of the last second unless `now`.
    fn free_bytes(&self, now: bool) -> Option<u64> {
        let mut seen = self.seen.lock();
        if let Some((at, free)) = *seen
            && !now
            && at.elapsed() < CHECK_EVERY
        {
            return Some(free);
        }
        let free = self.io.free_bytes(&self.dir).ok()?;
        *seen = Some((Instant::now(), free));
        Some(free)
    }
}
