//! Blocks that were read and checked, shared by all segments.
//!
//! Takes blocks as they are loaded and gives them back until they are the least useful of `bytes_max` bytes:
//! `quick_cache`'s CLOCK-Pro, which a scan does not wash out. What is in it has passed every check. This module does
//! not own loading; two readers who miss the same block at once load it once.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use foldhash::fast::FixedState;
use quick_cache::{OptionsBuilder, Weighter, sync::Cache};
use types::{ColdBlock, error::Result};

use super::{
    BLOCK_BYTES,
    events::{EventBlock, STRIPE_BYTES, Senders, Stripe},
};

/// Blocks that are in the archive, as far as copies of them are on this node.
pub trait ColdBlocks: fmt::Debug + Send + Sync {
    /// A copy of the decoded block; what it is worth is for the caller to check.
    fn get(&self, block: ColdBlock) -> Option<Bytes>;

    /// Whether a copy is on the disk.
    fn has(&self, block: ColdBlock) -> bool;

    /// The copy was of no worth.
    fn forget(&self, block: ColdBlock);
}

/// What a read does to the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caching {
    /// The blocks that it loads are kept.
    Fill,
    /// It uses blocks that are there, and changes neither which they are nor how long they stay: for a long walk.
    Bypass,
}

/// What a block costs beside its bytes: its row in the cache, the head of its allocation.
const BLOCK_OVERHEAD_BYTES: u64 = 128;

/// A shard admits nothing larger than itself, and the runs of a stripe can take a megabyte or two.
const SHARD_BYTES_MIN: u64 = 2 << 20;

/// More shards than this do not lessen contention.
const SHARDS_MAX: u64 = 64;

/// What of a segment is cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Part {
    Blocks,
    Directory,
    Filter,
    /// Computed leaf hashes, by the number of their first record.
    Tiles,
    /// The checksums of a table's parts, by the number of its block.
    TableParts,
}

/// A block of an open segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct BlockKey {
    /// Which opening of which file: a file that is opened again starts anew.
    pub(super) file: u64,
    pub(super) part: Part,
    /// Which block of the file, or page of the part.
    pub(super) block: u32,
}

#[derive(Clone, Debug)]
struct Weight;

impl Weighter<BlockKey, Cached> for Weight {
    fn weight(&self, _: &BlockKey, block: &Cached) -> u64 {
        let bytes = match block {
            Cached::Bytes(bytes) => bytes.len(),
            Cached::Events(block) => block.memory_bytes(),
            Cached::Stripe(stripe) => stripe.memory_bytes(),
            Cached::Senders(senders) => senders.memory_bytes(),
        };
        bytes as u64 + BLOCK_OVERHEAD_BYTES
    }
}

/// A block in the form in which it is read.
#[derive(Clone, Debug)]
pub(super) enum Cached {
    Bytes(Bytes),
    Events(Arc<EventBlock>),
    Stripe(Arc<Stripe>),
    Senders(Arc<Senders>),
}

/// What a variant of [`Cached`] holds.
pub(super) trait Cacheable: Sized {
    fn wrap(self) -> Cached;
    fn unwrap(cached: Cached) -> Option<Self>;
}

macro_rules! cacheable {
    ($($variant:ident($type:ty)),*) => {$(
        impl Cacheable for $type {
            fn wrap(self) -> Cached {
                Cached::$variant(self)
            }

            fn unwrap(cached: Cached) -> Option<Self> {
                if let Cached::$variant(block) = cached { Some(block) } else { None }
            }
        }
    )*};
}

cacheable!(Bytes(Bytes), Events(Arc<EventBlock>), Stripe(Arc<Stripe>), Senders(Arc<Senders>));

/// Lets one long walk keep a stripe outside the cache.
#[derive(Debug)]
pub(super) struct WalkPermit(Arc<AtomicU64>);

impl Drop for WalkPermit {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// The cache of all segments' blocks; bounded in bytes.
#[derive(Debug)]
pub struct BlockCache {
    blocks: Cache<BlockKey, Cached, Weight, FixedState>,
    files: AtomicU64,
    /// How many more [`WalkPermit`]s there are. Their stripes take at most as much as the cache.
    permits: Arc<AtomicU64>,
    cold: Option<Arc<dyn ColdBlocks>>,
}

impl BlockCache {
    /// An empty cache of at most `bytes_max` bytes of blocks. Slices of a block that readers still hold are
    /// not counted once it is evicted.
    #[must_use]
    pub fn new(bytes_max: u64) -> Self {
        let blocks = usize::try_from(bytes_max).unwrap_or(usize::MAX) / BLOCK_BYTES;
        let shards = 1 << (bytes_max / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX).ilog2();
        let options = OptionsBuilder::new()
            .shards(shards)
            .estimated_items_capacity(blocks)
            .weight_capacity(bytes_max)
            .build();
        let options = options.expect("both capacities are given");
        Self {
            blocks: Cache::with_options(options, Weight, FixedState::default(), Default::default()),
            permits: Arc::new((bytes_max / STRIPE_BYTES as u64).max(2).into()),
            files: AtomicU64::new(0),
            cold: None,
        }
    }

    /// A small cache for segments that are only opened, verified or copied: those reads bypass it.
    #[must_use]
    pub fn scratch() -> Arc<Self> {
        Arc::new(Self::new(1 << 20))
    }

    /// Looks in `cold` for blocks that are only in the archive.
    #[must_use]
    pub fn with_cold(self, cold: Arc<dyn ColdBlocks>) -> Self {
        Self { cold: Some(cold), ..self }
    }

    /// Where copies of cold blocks may be.
    pub(super) fn cold(&self) -> Option<&dyn ColdBlocks> {
        self.cold.as_deref()
    }

    /// Bytes that its blocks take.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.blocks.weight()
    }

    /// How many blocks the cache holds.
    #[must_use]
    pub fn blocks(&self) -> usize {
        self.blocks.len()
    }

    /// A number that no other open file has.
    pub(super) fn next_file(&self) -> u64 {
        self.files.fetch_add(1, Relaxed)
    }

    /// The block, from here or from `load`.
    pub(super) fn get<T: Cacheable>(&self, key: BlockKey, load: impl FnOnce() -> Result<T>) -> Result<T> {
        let cached = self.blocks.get_or_insert_with(&key, || load().map(T::wrap))?;
        Ok(T::unwrap(cached).expect("a block's kind decides the form in which it is read"))
    }

    /// A permit, if one is left.
    pub(super) fn permit(&self) -> Option<WalkPermit> {
        let taken = self.permits.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        taken.ok().map(|_| WalkPermit(Arc::clone(&self.permits)))
    }

    /// The block if it is here.
    pub(super) fn find<T: Cacheable>(&self, key: BlockKey) -> Option<T> {
        self.blocks.get(&key).and_then(T::unwrap)
    }

    /// The block if it is here; that does not count as a use of it.
    pub(super) fn peek<T: Cacheable>(&self, key: BlockKey) -> Option<T> {
        self.blocks.peek(&key).and_then(T::unwrap)
    }
}

#[cfg(test)]
mod tests {
    use types::error::{Code, Error};

    use super::*;

    fn key(block: u32) -> BlockKey {
        BlockKey { file: 0, part: Part::Blocks, block }
    }

    #[test]
    fn stays_within_its_bytes_and_keeps_what_is_asked_for() {
        let cache = BlockCache::new(1 << 20);
        for block in 0..200 {
            let seen = cache.get(key(block), || Ok(Bytes::from(vec![block as u8; BLOCK_BYTES])));
            assert_eq!(seen.unwrap()[0], block as u8);
            assert!(cache.bytes() <= 1 << 20);
        }
        assert!(cache.blocks() >= 8);
        let held =
            (0..200).filter(|block| cache.get::<Bytes>(key(*block), || Err(missing())).is_ok()).count();
        assert_eq!(held, cache.blocks());
    }

    fn missing() -> Error {
        Error::new(Code::Io, "not loaded")
    }

    #[test]
    fn a_load_that_fails_leaves_nothing_behind() {
        let cache = BlockCache::new(1 << 20);
        cache.get::<Bytes>(key(1), || Err(missing())).unwrap_err();
        assert_eq!((cache.blocks(), cache.bytes()), (0, 0));
        cache.get(key(1), || Ok(Bytes::from_static(b"block"))).unwrap();
        assert_ne!(cache.next_file(), cache.next_file());
    }
}
