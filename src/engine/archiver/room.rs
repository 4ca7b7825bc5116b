//! The room on a node's disk that archiving and eviction need in order to free room.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::{
    config::Config,
    data_dir::files::TIERING_RESERVE_FILE,
    env::{Io, OpenMode},
};
use store::{sealed::Sealed, segment::remove, wal::Reserve};
use tokio::time::sleep;
use types::error::Result;

const CACHE_LOOK_EVERY: Duration = Duration::from_millis(250);

/// The largest reserve: more than the stub of a segment of the default size, however small its records.
const RESERVE_BYTES_MAX: u64 = 32 << 20;

/// What the reserve has beside a stub: footer, directory entries and the copies of API keys.
const RESERVE_BYTES_EXTRA: u64 = 16 << 10;

/// The disk of a data directory.
#[derive(Clone, Debug)]
pub struct Room {
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    /// Free space that is the log's.
    pub(super) free_bytes_min: u64,
    /// With less than this free, writes are refused, or soon will be.
    short_below_bytes: u64,
    /// What a node writes between two chances to free room: a file of the log, and a segment.
    step_bytes: u64,
    reserve_bytes: u64,
    for_retention: Reserve,
    /// The archive's directory, unless it is a bucket.
    archive_dir: Option<PathBuf>,
}

impl Room {
    /// Of the node with this configuration.
    #[must_use]
    pub fn new(io: Arc<dyn Io>, config: &Config) -> Self {
        let (wal, segment_bytes) = (&config.wal, config.storage.segment_size);
        let step_bytes = wal.file_bytes.saturating_add(segment_bytes);
        Self {
            io,
            data_dir: config.node.data_dir.clone(),
            free_bytes_min: wal.disk_free_bytes_min,
            short_below_bytes: wal.disk_free_bytes_min.saturating_add(step_bytes),
            step_bytes,
            reserve_bytes: segment_bytes.min(RESERVE_BYTES_MAX) + RESERVE_BYTES_EXTRA,
            for_retention: Reserve::new(wal),
            archive_dir: config.storage.s3.bucket.is_empty().then(|| super::open::directory(config)),
        }
    }

    /// The free space below which writes are refused, or soon will be. Search filters leave that much.
    #[must_use]
    pub const fn short_below_bytes(&self) -> u64 {
        self.short_below_bytes
    }

    /// The free space that copies from the archive leave when they grow: cached blocks, and filters that come back.
    #[must_use]
    pub const fn left_by_copies_bytes(&self) -> u64 {
        self.short_below_bytes.saturating_add(self.step_bytes.saturating_mul(2))
    }

    /// How much more of the disk such copies may take.
    pub(super) fn for_copies_bytes(&self) -> u64 {
        self.io
            .free_bytes(&self.data_dir)
            .map_or(u64::MAX, |free| free.saturating_sub(self.left_by_copies_bytes()))
    }

    /// Empties the cache of cold blocks whenever the disk is about to run short. Goes on until its task is ended.
    pub(super) async fn guard_against_cache(self, sealed: Arc<Sealed>) {
        loop {
            sleep(CACHE_LOOK_EVERY).await;
            let bytes = sealed.cold().give_way(self.short_below_bytes.saturating_add(self.step_bytes));
            if bytes > 0 {
                base::info!(bytes, "disk nearly full; cleared the cache of archive blocks");
            }
        }
    }

    /// Whether the archive can take `bytes` without taking the log's room, should both be on one disk.
    pub(super) fn has_in_archive(&self, bytes: u64) -> bool {
        self.archive_dir.as_ref().is_none_or(|dir| self.has(dir, bytes))
    }

    /// Whether the archive can take `bytes` for which retention waits. Those may take the log's room, but not a restart's.
    pub(super) fn check_for_retention(&self, bytes: u64) -> Result<()> {
        self.archive_dir.as_ref().map_or(Ok(()), |dir| self.for_retention.check(&*self.io, dir, bytes))
    }

    /// Whether the disk of `dir` has room for `bytes` beside what is the log's. A disk that does not say has.
    pub(super) fn has(&self, dir: &Path, bytes: u64) -> bool {
        self.io.free_bytes(dir).map_or(true, |free| free >= self.free_bytes_min.saturating_add(bytes))
    }

    /// Whether the disk is so full that writes wait for room.
    pub(super) fn is_short(&self) -> bool {
        self.io.free_bytes(&self.data_dir).is_ok_and(|free| free < self.short_below_bytes)
    }

    /// Holds back room for one stub in a file, if the disk can spare it: a file leaves only after its stub is written. True if
    /// the reserve is there. Blocks.
    pub(super) fn keep_reserve(&self) -> bool {
        let path = self.reserve_path();
        if self.io.open(&path, OpenMode::Read).and_then(|file| file.len()).ok() == Some(self.reserve_bytes) {
            return true;
        }
        self.release_reserve();
        let can_spare = self.io.free_bytes(&self.data_dir).is_ok_and(|free| free >= self.reserve_bytes);
        let is_kept = can_spare && self.fill(&path).is_ok();
        if !is_kept {
            self.release_reserve();
        }
        is_kept
    }

    /// Gives the reserve back to the disk. True if there was one. Blocks.
    pub fn release_reserve(&self) -> bool {
        let path = self.reserve_path();
        self.io.open(&path, OpenMode::Read).is_ok() && remove(&*self.io, &path).is_ok()
    }

    fn fill(&self, path: &Path) -> io::Result<()> {
        let file = self.io.open(path, OpenMode::Buffered)?;
        // Zeros would take no room on a file system that compresses.
        let (mut noise, mut piece) = (blake3::Hasher::new().finalize_xof(), vec![0; 1 << 16]);
        for at in (0..self.reserve_bytes).step_by(piece.len()) {
            noise.fill(&mut piece);
            file.write_at(&piece[..piece.len().min((self.reserve_bytes - at) as usize)], at)?;
        }
        file.sync()
    }

    fn reserve_path(&self) -> PathBuf {
        self.data_dir.join(TIERING_RESERVE_FILE)
    }
}
