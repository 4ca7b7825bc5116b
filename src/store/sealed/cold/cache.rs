//! Copies of cold blocks on this node: what has been fetched from the archive and may be asked for again.
//!
//! ```text
//!  fetched ─► held, while a read is made again with it        memory, bounded by whoever fetches
//!         └─► cold.cache, until newer ones need the room      a file of at most `bytes_max` bytes, see ring
//! ```
//!
//! The file begins empty with every start and is never synced: nothing in it is believed, its readers compare every
//! block with the hash in the segment's directory. A disk that is full or fails costs fetching again, no more.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use base::{
    data_dir::files::COLD_CACHE_FILE,
    env::{File, Io, OpenMode},
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use bytes::Bytes;
use parking_lot::Mutex;
use types::{
    ColdBlock,
    error::{Error, Result},
};

use super::ring::{Reservation, Ring};
use crate::segment::{ColdBlocks, remove};

/// How much of the disk copies may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColdCacheOptions {
    /// Bytes of the file; 0 = none.
    pub bytes_max: u64,
    /// Free space to leave on the disk: the log needs it more.
    pub free_bytes_min: u64,
}

/// Cold blocks that were fetched: pinned in memory, and kept in a ring on disk.
pub struct ColdCache {
    io: Arc<dyn Io>,
    path: PathBuf,
    free_bytes_min: u64,
    kept: Mutex<Kept>,
    held: Mutex<BTreeMap<ColdBlock, Weak<PinnedBlock>>>,
    hits: AtomicU64,
    misses: AtomicU64,
    has_warned: AtomicBool,
}

struct Kept {
    ring: Ring,
    file: Option<Arc<dyn File>>,
    /// How large the file has become.
    file_bytes: u64,
}

/// A block in memory, for as long as somebody reads with it.
pub struct PinnedBlock {
    block: ColdBlock,
    bytes: Bytes,
    cache: Arc<ColdCache>,
    _room: Arc<dyn Send + Sync>,
}

impl PinnedBlock {
    /// Which block this is.
    #[must_use]
    pub const fn block(&self) -> ColdBlock {
        self.block
    }

    /// The block's size.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether a read finds the block without this pin, in a disk cache that is no smaller than the memory for pins.
    #[must_use]
    pub fn is_on_disk(&self) -> bool {
        self.cache.is_large() && self.cache.has(self.block)
    }
}

impl fmt::Debug for PinnedBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Held").field("block", &self.block).finish_non_exhaustive()
    }
}

impl Drop for PinnedBlock {
    fn drop(&mut self) {
        let mut held = self.cache.held.lock();
        // Another one may have taken its place.
        if held.get(&self.block).is_some_and(|held| held.strong_count() == 0) {
            held.remove(&self.block);
        }
    }
}

/// What the copies are and have saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColdCacheSizes {
    /// Bytes of copies on the disk.
    pub bytes: u64,
    /// Reads of cold blocks that found one.
    pub hits: u64,
    /// Lookups that found no copy.
    pub misses: u64,
}

impl ColdCache {
    /// No copies yet. Nothing is read or written.
    #[must_use]
    pub fn new(io: Arc<dyn Io>, data_dir: &Path, options: ColdCacheOptions) -> Arc<Self> {
        let path = data_dir.join(COLD_CACHE_FILE);
        let kept = Kept { ring: Ring::new(options.bytes_max), file: None, file_bytes: 0 };
        Arc::new(Self {
            io,
            path,
            free_bytes_min: options.free_bytes_min,
            kept: Mutex::new(kept),
            held: Mutex::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            has_warned: AtomicBool::new(false),
        })
    }

    /// Removes what an earlier process has left.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn clear(&self) -> Result<()> {
        remove(&*self.io, &self.path)
    }

    /// Empties the file if the disk has less than `free_bytes_min` free, and says how many bytes that has freed. Blocks.
    pub fn give_way(&self, free_bytes_min: u64) -> u64 {
        if self.kept.lock().file.is_none() {
            return 0;
        }
        let dir = self.path.parent().unwrap_or(&self.path);
        if !self.io.free_bytes(dir).is_ok_and(|free| free < free_bytes_min) {
            return 0;
        }
        self.empty().unwrap_or(0)
    }

    /// Empties the file, and says how many bytes that has freed. Blocks.
    pub(crate) fn empty(&self) -> std::io::Result<u64> {
        let mut kept = self.kept.lock();
        let Some(file) = kept.file.clone() else {
            return self.clear().map(|()| 0).map_err(std::io::Error::other);
        };
        kept.ring.clear();
        let bytes = std::mem::take(&mut kept.file_bytes);
        drop(kept);
        without_blocking_others(bytes as usize, || file.set_len(0)).map(|()| bytes)
    }

    /// Whether copies outlast the read that fetched them: the file is no smaller than the memory for pins can be.
    pub(crate) fn is_large(&self) -> bool {
        self.kept.lock().ring.bytes_max >= super::pins::MEMORY_BYTES_MAX as u64
    }

    /// Reserves room for a copy; none where there is none.
    pub fn reserve(&self, block: ColdBlock, bytes: u32) -> Option<Reservation> {
        let mut kept = self.kept.lock();
        let room = kept.ring.reserve(block, bytes)?;
        let grows = room.end().saturating_sub(kept.file_bytes);
        if grows == 0 {
            return Some(room);
        }
        let dir = self.path.parent().unwrap_or(&self.path);
        match self.io.free_bytes(dir) {
            Ok(free) if free.saturating_sub(self.free_bytes_min) >= grows => Some(room),
            _ => None,
        }
    }

    /// Keeps a copy in its room. Blocks.
    pub fn keep(&self, room: &Reservation, bytes: &[u8]) {
        let written = || {
            let file = {
                let mut kept = self.kept.lock();
                match &kept.file {
                    Some(file) => file.clone(),
                    None => {
                        let file = self.io.open(&self.path, OpenMode::Buffered)?;
                        kept.file = Some(file.clone());
                        file
                    }
                }
            };
            file.write_at(bytes, room.offset())
        };
        match written() {
            Ok(()) => {
                let mut kept = self.kept.lock();
                kept.file_bytes = kept.file_bytes.max(room.end());
                // From here on readers find it.
                kept.ring.fill(room);
            }
            Err(error) if !self.has_warned.swap(true, Relaxed) => {
                let error = Error::io(format!("writing {}", self.path.display()), &error);
                base::warn!(%error, "cannot cache blocks from the archive; each read downloads them again");
            }
            Err(_) => {}
        }
    }

    /// Puts a block where a read finds it that is made while this is kept. `room` is dropped with it.
    pub fn hold(
        self: &Arc<Self>,
        block: ColdBlock,
        bytes: Bytes,
        room: Arc<dyn Send + Sync>,
    ) -> Arc<PinnedBlock> {
        let held = Arc::new(PinnedBlock { block, bytes, cache: self.clone(), _room: room });
        self.held.lock().insert(block, Arc::downgrade(&held));
        held
    }

    /// The block that somebody reads with, if it is held.
    #[must_use]
    pub fn held(&self, block: ColdBlock) -> Option<Arc<PinnedBlock>> {
        self.held.lock().get(&block)?.upgrade()
    }

    /// What the copies are and have saved.
    #[must_use]
    pub fn sizes(&self) -> ColdCacheSizes {
        let bytes = self.kept.lock().ring.bytes();
        ColdCacheSizes { bytes, hits: self.hits.load(Relaxed), misses: self.misses.load(Relaxed) }
    }

    fn read_copy(&self, block: ColdBlock) -> Option<Bytes> {
        let (file, offset, bytes) = {
            let kept = self.kept.lock();
            let (offset, bytes) = kept.ring.place(block)?;
            (kept.file.clone()?, offset, bytes)
        };
        let mut out = vec![0; bytes as usize];
        let mut read = || {
            if file.read_at_once(&mut out, offset)? {
                return Ok(());
            }
            without_blocking_others(HEAVY_BYTES, || file.read_at(&mut out, offset))
        };
        let read: std::io::Result<()> = read();
        if read.is_err() {
            // The file was cut short, or its disk fails: the copies are fetched again, and the file is opened anew.
            let mut kept = self.kept.lock();
            kept.ring.forget_all();
            (kept.file, kept.file_bytes) = (None, 0);
        }
        read.is_ok().then(|| out.into())
    }
}

impl ColdBlocks for ColdCache {
    fn get(&self, block: ColdBlock) -> Option<Bytes> {
        let held = self.held(block);
        // A pinned block was counted as a miss when it was fetched: do not count it again.
        if let Some(held) = held {
            return Some(held.bytes.clone());
        }
        let found = self.read_copy(block);
        let count = if found.is_some() { &self.hits } else { &self.misses };
        count.fetch_add(1, Relaxed);
        found
    }

    fn has(&self, block: ColdBlock) -> bool {
        self.kept.lock().ring.place(block).is_some()
    }

    fn forget(&self, block: ColdBlock) {
        self.kept.lock().ring.forget(block);
        // A pinned block may be of an earlier edition.
        self.held.lock().remove(&block);
    }
}

impl fmt::Debug for ColdCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ColdCache").field("path", &self.path).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;
    use types::SegmentId;

    use super::*;

    fn block(block: u32) -> ColdBlock {
        ColdBlock { segment: SegmentId(3), block }
    }

    fn open(io: &Arc<dyn Io>, bytes_max: u64, free_bytes_min: u64) -> Arc<ColdCache> {
        let cache =
            ColdCache::new(io.clone(), Path::new("/data"), ColdCacheOptions { bytes_max, free_bytes_min });
        cache.clear().unwrap();
        cache
    }

    #[test]
    fn copies_stay_until_newer_ones_need_their_room() {
        let io: Arc<dyn Io> = Arc::new(SimIo::new(1));
        let cache = open(&io, 100, 0);
        assert_eq!(cache.get(block(0)), None);
        for n in 0..5 {
            let room = cache.reserve(block(n), 40).unwrap();
            assert!(!cache.has(block(n)), "not before it is written");
            cache.keep(&room, &[n as u8; 40]);
            assert_eq!(cache.get(block(n)).unwrap(), vec![n as u8; 40]);
            assert!(cache.sizes().bytes <= 100);
        }
        assert_eq!((cache.get(block(0)), cache.sizes().bytes), (None, 80));
        cache.forget(block(4));
        assert!(!cache.has(block(4)) && cache.reserve(block(9), 101).is_none());
        assert_eq!((cache.sizes().hits, cache.sizes().misses), (5, 2));
        assert!(!open(&io, 100, 0).has(block(3)), "a start begins anew");
        assert!(open(&io, 100, u64::MAX).reserve(block(1), 1).is_none(), "the disk is the log's first");
    }

    #[test]
    fn a_file_that_was_cut_short_is_filled_again() {
        let io: Arc<dyn Io> = Arc::new(SimIo::new(1));
        let cache = open(&io, 1_000, 0);
        let keep = |n| cache.keep(&cache.reserve(block(n), 40).unwrap(), &[7; 40]);
        (0..3).for_each(keep);
        io.open(&cache.path, OpenMode::Buffered).unwrap().set_len(10).unwrap();
        assert_eq!(cache.get(block(1)), None);
        assert!((0..3).all(|n| !cache.has(block(n))), "a copy that the cache claims to have is not fetched");
        keep(1);
        assert_eq!(cache.get(block(1)).unwrap(), vec![7; 40]);
    }

    #[test]
    fn a_disk_that_runs_short_gets_the_whole_file_back() {
        let disk = SimIo::new(1);
        disk.set_capacity(Some(1 << 30));
        let io: Arc<dyn Io> = Arc::new(disk);
        let cache = open(&io, 1_000, 0);
        let keep = |n| cache.keep(&cache.reserve(block(n), 40).unwrap(), &[7; 40]);
        let file_bytes = || io.open(&cache.path, OpenMode::Read).unwrap().len().unwrap();
        (0..3).for_each(keep);
        assert_eq!((cache.give_way(0), file_bytes()), (0, 120));
        assert_eq!((cache.give_way(u64::MAX), file_bytes(), cache.has(block(1))), (120, 0, false));
        keep(1);
        assert_eq!((cache.get(block(1)).unwrap().len(), file_bytes()), (40, 40));
    }

    #[test]
    fn a_held_block_is_found_until_it_is_let_go() {
        let cache = open(&(Arc::new(SimIo::new(1)) as Arc<dyn Io>), 0, 0);
        let first = cache.hold(block(1), Bytes::from_static(b"one"), Arc::new(()));
        let second = cache.hold(block(1), Bytes::from_static(b"one"), Arc::new(()));
        drop(first);
        assert_eq!(cache.get(block(1)).as_deref(), Some(&b"one"[..]));
        assert_eq!(cache.held(block(1)).map(|held| held.block()), Some(block(1)));
        drop(second);
        assert!(cache.get(block(1)).is_none() && cache.held.lock().is_empty());
    }
}
