//! Leaf hashes by position. Those of keyed records are stored, and so are those behind a version 2 segment's last full tile.
//! Those of other keyless events are computed from the events, a level-0 tile at a time.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use proof::{Hash, frontier::Frontier, growth::Growth, retention::Removed};
use types::{Seq, error::Result};

use super::{
    Caching, KeptBlocks, LEAF_HASH_BYTES, LEAVES_PER_BLOCK, RecordWalk, SUBTREE_LEAVES, Segment,
    cache::{BlockKey, Part},
    directory::ByRecord,
};

impl Segment {
    /// The leaf hash of the record at a position.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn leaf_hash(&self, seq: Seq) -> Result<[u8; LEAF_HASH_BYTES]> {
        self.number_of(seq)?;
        self.leaf_hashes(seq..seq.plus(1))?.first_chunk().copied().ok_or_else(|| self.no_block())
    }

    /// The leaf hashes of a range, one behind the other.
    ///
    /// # Errors
    /// [`Code::NotFound`](types::error::Code::NotFound) when not all of the range is this segment's; else as
    /// [`Segment::record`]: a stub needs its archive for keyless events.
    pub fn leaf_hashes(&self, range: Range<Seq>) -> Result<Bytes> {
        let hashes = self.leaves_of(range)?;
        self.check_known(&hashes).map(|()| hashes)
    }

    /// The frontier of the tree behind the segment's last record, from its subtrees and its last leaves.
    ///
    /// # Errors
    /// As [`Segment::leaf_hashes`]; [`Code::Corrupt`](types::error::Code::Corrupt) if that is not the segment's root.
    pub fn frontier_after(&self) -> Result<Frontier> {
        let summary = self.summary();
        let mut tree = Growth::from_frontier(&Frontier::decode(&summary.frontier_before)?);
        self.subtrees()?.as_chunks().0.iter().for_each(|root| tree.append_tile(Hash(*root), |_, _| ()));
        let leaves = self.leaf_hashes(Seq(tree.size())..summary.end_seq)?;
        leaves.as_chunks().0.iter().for_each(|leaf| tree.append(Hash(*leaf), |_, _| ()));
        match tree.root().0 == summary.root_after {
            true => Ok(tree.frontier()),
            false => {
                Err(self.corrupt(self.contents_offset(), "the root hash does not match the stored hashes"))
            }
        }
    }

    fn leaves_of(&self, range: Range<Seq>) -> Result<Bytes> {
        if range.end <= range.start {
            return Ok(Bytes::new());
        }
        let mut left = self.number_of(range.start)?..self.number_of(Seq(range.end.0 - 1))? + 1;
        let Some(tail) = self.directory.tail else { return self.stored_leaves(left) };
        let (mut joined, mut kept) = (Vec::new(), KeptBlocks::default());
        while !left.is_empty() {
            let tile = self.tile_around(left.start);
            let wanted = left.start..left.end.min(tile.end);
            let hashes = if tile.start == self.tail_start() {
                cut(&self.block(tail)?, tile.start, &wanted)
            } else {
                match kept.first_run(self, &wanted)? {
                    run if run.is_keyed() && run.end() == wanted.end => self.stored_leaves(run.ordinals())?,
                    _ => cut(&self.computed_tile(tile.clone(), &mut kept)?, tile.start, &wanted),
                }
            };
            joined.extend_from_slice(&hashes);
            left.start = tile.end;
        }
        Ok(joined.into())
    }

    /// The number of the first record behind the last full tile.
    pub(super) fn tail_start(&self) -> u32 {
        let end = self.summary().end_seq;
        self.numbers(Seq(end.0 - end.0 % SUBTREE_LEAVES)..end).start
    }

    /// The numbers of this segment's part of a record's level-0 tile.
    fn tile_around(&self, number: u32) -> Range<u32> {
        let seq = self.summary().head.first_seq.0 + u64::from(number);
        let start = seq - seq % SUBTREE_LEAVES;
        self.numbers(Seq(start)..Seq(start.saturating_add(SUBTREE_LEAVES)))
    }

    fn computed_tile(&self, tile: Range<u32>, kept: &mut KeptBlocks) -> Result<Bytes> {
        self.cache.get(BlockKey { file: self.number, part: Part::Tiles, block: tile.start }, || {
            let mut hashes = Vec::with_capacity(tile.len() * LEAF_HASH_BYTES);
            let mut walk = RecordWalk::with(self, Caching::Fill, std::mem::take(kept));
            walk.lend_removed();
            let mut left = tile;
            while !left.is_empty() {
                let run = walk.kept.first_run(self, &left)?;
                if run.is_keyed() {
                    hashes.extend_from_slice(&self.stored_leaves(run.ordinals())?);
                } else if self.removals()?.has_stream(run.stream) {
                    return Err(Removed::Expired.error(self.seq_of(run.first)).for_verifiers());
                } else {
                    // The visitor never breaks.
                    let _ = walk.visit_events(run, (None, left.end), &mut |event| {
                        hashes.extend(event.leaf().map(|leaf| leaf.hash().0).unwrap_or_default());
                        ControlFlow::Continue(())
                    })?;
                }
                left.start = run.end();
            }
            *kept = walk.kept;
            Ok(Bytes::from(hashes))
        })
    }

    /// The leaf hashes of keyed records by their ordinals; without a copy when they are all in one block.
    fn stored_leaves(&self, mut ordinals: Range<u32>) -> Result<Bytes> {
        let mut joined = Vec::new();
        while !ordinals.is_empty() {
            // The directory has a leaf block for every keyed record, of the size of its leaves.
            let first = ordinals.start - ordinals.start % LEAVES_PER_BLOCK as u32;
            let found = self.block_before(ByRecord::Leaves, first)?;
            let (number, here) =
                found.filter(|(_, here)| here.contains(&ordinals.start)).ok_or_else(|| self.no_block())?;
            let hashes = cut(&self.block(number)?, first, &(ordinals.start..ordinals.end.min(here.end)));
            if joined.is_empty() && ordinals.end <= here.end {
                return Ok(hashes);
            }
            joined.extend_from_slice(&hashes);
            ordinals.start = here.end;
        }
        Ok(joined.into())
    }
}

/// The `wanted` ones of hashes that are numbered from `first` on.
fn cut(hashes: &Bytes, first: u32, wanted: &Range<u32>) -> Bytes {
    let offset = |number: u32| (number - first) as usize * LEAF_HASH_BYTES;
    hashes.slice(offset(wanted.start)..offset(wanted.end))
}
