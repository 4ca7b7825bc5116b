//! The memory for cold blocks that are on their way, or pinned for a read that is made again.
//!
//! A reader never waits for memory while it has any. It lets go of its blocks, waits for room for those and the new ones
//! together, and fetches them again. A reader that needs more than its key may have takes all of that, and then waits for
//! nothing.

use std::sync::{Arc, Weak};

use base::quota::{Claim, Holder, Quota, Resource};
use types::{
    ColdBlock, VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::cache::PinnedBlock;

/// The memory of a node without a memory limit.
pub(super) const MEMORY_BYTES_MAX: usize = 128 << 20;

/// The blocks that one read needs: keep this until the read has been made again.
#[derive(Debug, Default)]
pub struct PinnedBlocks {
    pub(super) blocks: Vec<Arc<PinnedBlock>>,
    /// Whether the blocks that are downloaded for this read stay out of the disk cache, as those of a long scan do.
    pub bypasses_cache: bool,
    /// All of the memory that its key may have, while a block of this read has it.
    all_memory: Weak<Claim>,
}

impl PinnedBlocks {
    /// Lets go of all blocks, and says which they were.
    pub(super) fn release(&mut self) -> Vec<ColdBlock> {
        self.all_memory = Weak::new();
        std::mem::take(&mut self.blocks).iter().map(|pinned| pinned.block()).collect()
    }
}

/// The memory of all readers, in bytes.
pub(super) struct Memory(Quota);

/// The memory for one fetch.
pub(super) enum Room {
    Part(Claim),
    All(Arc<Claim>),
}

impl Memory {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self(Quota::new(Resource::PinnedBlocks, bytes_max))
    }

    /// Room for `bytes` beside `pins`; none where that takes waiting.
    ///
    /// # Errors
    /// [`Code::Unavailable`] for a read that has gone beyond all of the memory by more than the largest value.
    pub(super) fn try_reserve(
        &self,
        holder: Holder,
        pins: &mut PinnedBlocks,
        bytes: usize,
    ) -> Result<Option<Room>> {
        pins.blocks.retain(|block| !block.is_on_disk());
        if pins.blocks.iter().map(|block| block.bytes()).sum::<usize>() > self.0.size() + VALUE_BYTES_MAX {
            let why = "this read needs more blocks from the archive at once than the node has memory for: ask for \
                       fewer records, or raise storage.tiering.cache_disk_size";
            return Err(Error::new(Code::Unavailable, why));
        }
        if let Some(all) = pins.all_memory.upgrade() {
            return Ok(Some(Room::All(all)));
        }
        Ok(self.0.try_take(holder, bytes).map(|claim| self.room(pins, claim)))
    }

    /// Waits for room for `bytes`. The reader has released its `pins`.
    pub(super) async fn reserve(&self, holder: Holder, pins: &mut PinnedBlocks, bytes: usize) -> Room {
        debug_assert!(
            pins.blocks.is_empty(),
            "a read from the archive needs memory that the same read already holds"
        );
        self.room(pins, self.0.take(holder, bytes).await)
    }

    fn room(&self, pins: &mut PinnedBlocks, claim: Claim) -> Room {
        if claim.amount() < self.0.counted(claim.holder(), usize::MAX) {
            return Room::Part(claim);
        }
        let all = Arc::new(claim);
        pins.all_memory = Arc::downgrade(&all);
        Room::All(all)
    }
}

impl Room {
    /// The part of one download, which its blocks keep.
    pub(super) fn split(&mut self, bytes: usize) -> Arc<dyn Send + Sync> {
        match self {
            Self::Part(claim) => Arc::new(claim.split(bytes)),
            Self::All(all) => all.clone(),
        }
    }
}
