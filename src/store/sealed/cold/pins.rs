//! The memory for cold blocks that are on their way, or pinned for a read that is made again.
//!
//! A reader never waits for memory while it has any. It lets go of its blocks, waits for room for those and the new ones
//! together, and fetches them again. A reader that needs more than there is takes all of it, and then waits for nothing.

use std::sync::{Arc, Weak};

use proof::{
    error::{Code, Error, Result},
    types::{ColdBlock, VALUE_BYTES_MAX},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cache::PinnedBlock;

/// The memory of a node without a memory limit.
pub(super) const MEMORY_BYTES_MAX: usize = 128 << 20;

/// The blocks that one read needs: keep this until the read has been made again.
#[derive(Debug, Default)]
pub struct PinnedBlocks {
    pub(super) blocks: Vec<Arc<PinnedBlock>>,
    /// Whether the blocks that are downloaded for this read stay out of the disk cache, as those of a long scan do.
    pub bypasses_cache: bool,
    /// All of the memory, while a block of this read has it.
    all_memory: Weak<OwnedSemaphorePermit>,
}

impl PinnedBlocks {
    /// Lets go of all blocks, and says which they were.
    pub(super) fn release(&mut self) -> Vec<ColdBlock> {
        self.all_memory = Weak::new();
        std::mem::take(&mut self.blocks).iter().map(|pinned| pinned.block()).collect()
    }
}

/// The memory of all readers. A permit is a byte.
pub(super) struct Memory {
    permits: Arc<Semaphore>,
    bytes_max: usize,
}

/// The memory for one fetch.
pub(super) enum Room {
    Part(OwnedSemaphorePermit),
    All(Arc<OwnedSemaphorePermit>),
}

impl Memory {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Room for `bytes` beside `pins`; none where that takes waiting.
    ///
    /// # Errors
    /// [`Code::Unavailable`] for a read that has gone beyond all of the memory by more than the largest value.
    pub(super) fn try_reserve(&self, pins: &mut PinnedBlocks, bytes: usize) -> Result<Option<Room>> {
        pins.blocks.retain(|block| !block.is_on_disk());
        if pins.blocks.iter().map(|block| block.bytes()).sum::<usize>() > self.bytes_max + VALUE_BYTES_MAX {
            let why = "this read needs more blocks from the archive at once than the node has memory for: ask for \
                       fewer records, or raise storage.tiering.cache_disk_size";
            return Err(Error::new(Code::Unavailable, why));
        }
        if let Some(all) = pins.all_memory.upgrade() {
            return Ok(Some(Room::All(all)));
        }
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(self.capped(bytes));
        Ok(permit.ok().map(|permit| self.room(pins, permit)))
    }

    /// Waits for room for `bytes`. The reader has released its `pins`.
    pub(super) async fn reserve(&self, pins: &mut PinnedBlocks, bytes: usize) -> Room {
        debug_assert!(pins.blocks.is_empty(), "a reader would wait for its own memory");
        let permit = Arc::clone(&self.permits).acquire_many_owned(self.capped(bytes)).await;
        self.room(pins, permit.expect("the semaphore is never closed"))
    }

    fn capped(&self, bytes: usize) -> u32 {
        bytes.min(self.bytes_max) as u32
    }

    fn room(&self, pins: &mut PinnedBlocks, permit: OwnedSemaphorePermit) -> Room {
        if permit.num_permits() < self.bytes_max {
            return Room::Part(permit);
        }
        let all = Arc::new(permit);
        pins.all_memory = Arc::downgrade(&all);
        Room::All(all)
    }
}

impl Room {
    /// The part of one download, which its blocks keep.
    pub(super) fn split(&mut self, bytes: usize) -> Arc<dyn Send + Sync> {
        match self {
            Self::Part(permit) => Arc::new(permit.split(bytes.min(permit.num_permits()))),
            Self::All(all) => all.clone(),
        }
    }
}
