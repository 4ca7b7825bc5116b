//! The block `Gaps`: the hashes that stand in for expired events, so that every kept record still has its proof.
//!
//! ```text
//! row   (the first record's number << 3 | level) u32, little-endian | the root of 2^level leaves 32          ascending
//! ```
//!
//! The rows are the largest aligned subtrees in each run of expired positions. Whole tiles are in `Subtrees` and the last leaves in
//! `Tail`, so neither has rows. A run is first cut at each *pin*, the size of a checkpoint that has to stay provable.

use std::{collections::BTreeSet, ops::Range};

use base::threads::budget;
use bytes::{Buf, Bytes};
use proof::{
    Hash, frontier::Frontier, growth::Growth, hash::node_hash, leaf::Leaf, retention::Removed,
    tile::TILE_HEIGHT,
};
use types::{Seq, error::Result};

use crate::segment::{Caching, RecordWalk, SUBTREE_LEAVES, Segment};

const ROW_BYTES: usize = 36;

/// The level of the largest aligned subtree, a tile at most, that some positions begin with.
fn first_level(positions: &Range<u64>) -> u8 {
    positions.start.trailing_zeros().min((positions.end - positions.start).ilog2()).min(TILE_HEIGHT.into())
        as u8
}

/// All hashes that a segment of version 2 stores of positions without a record.
#[derive(Debug, Default)]
pub struct Gaps {
    first_seq: u64,
    rows: Bytes,
    subtrees: Bytes,
    tail: (u64, Bytes),
}

impl Gaps {
    /// The level and root of the stored subtree that begins at an expired position.
    pub fn at(&self, seq: u64) -> Option<(u8, Hash)> {
        let nth = |hashes: &Bytes, nth: u64| hashes.as_chunks().0.get(nth as usize).copied().map(Hash);
        if let Some(in_tail) = seq.checked_sub(self.tail.0) {
            return Some((0, nth(&self.tail.1, in_tail)?));
        }
        let rows = self.rows.as_chunks::<ROW_BYTES>().0;
        let (level, root) = match rows
            .binary_search_by_key(&(seq - self.first_seq), |row| ((&row[..]).get_u32_le() >> 3).into())
        {
            Ok(at) => (rows[at][0] & 7, Hash(*rows[at].last_chunk()?)),
            Err(_) => {
                (TILE_HEIGHT, nth(&self.subtrees, seq / SUBTREE_LEAVES - self.first_seq / SUBTREE_LEAVES)?)
            }
        };
        seq.is_multiple_of(1 << level).then_some((level, root))
    }
}

/// Computes subtrees within one tile and one segment, from records and gaps.
struct Subtrees<'a> {
    segment: &'a Segment,
    gaps: Gaps,
    walk: RecordWalk<'a>,
}

impl<'a> Subtrees<'a> {
    fn new(segment: &'a Segment, caching: Caching) -> Result<Self> {
        let mut walk = RecordWalk::new(segment, caching);
        walk.lend_removed();
        Ok(Self { segment, gaps: segment.gaps()?, walk })
    }

    /// The finest subtree that is known at a position.
    fn finest(&mut self, seq: u64) -> Result<Option<(u8, Hash)>> {
        let (segment, positions) = (self.segment, Seq(seq)..Seq(seq + 1));
        if self.walk.kept.first_run(segment, &segment.numbers(positions.clone()))?.is_keyed() {
            return Ok(Some((0, Hash(segment.leaf_hash(Seq(seq))?))));
        }
        let mut leaf = None;
        self.walk.visit(positions, |event| {
            leaf = event.leaf();
            std::ops::ControlFlow::Break(())
        })?;
        Ok(leaf.as_ref().map(Leaf::hash).map(|hash| (0, hash)).or_else(|| self.gaps.at(seq)))
    }

    /// The root of `1 << level` leaves from `start` on, or of the larger gap that begins there.
    fn at_least(&mut self, level: u8, start: u64) -> Result<(u8, Hash)> {
        let (mut known, mut root) =
            self.finest(start)?.ok_or_else(|| Removed::Expired.error(Seq(start)).for_verifiers())?;
        while known < level {
            (known, root) = (known + 1, node_hash(&root, &self.exactly(known, start + (1 << known))?));
        }
        Ok((known, root))
    }

    fn exactly(&mut self, level: u8, start: u64) -> Result<Hash> {
        let (known, root) = self.at_least(level, start)?;
        (known == level).then_some(root).ok_or_else(|| Removed::Expired.error(Seq(start)).for_verifiers())
    }
}

impl Segment {
    pub(in crate::segment) fn gaps(&self) -> Result<Gaps> {
        let Some((edition, tail)) = self.directory.edition.zip(self.directory.tail) else {
            return Ok(Gaps::default());
        };
        // An empty block is not worth a download.
        let at = self.entry(edition.gaps)?;
        Ok(Gaps {
            first_seq: self.summary().head.first_seq.0,
            rows: if at.bytes == 0 && !self.is_lost(&at) { Bytes::new() } else { self.block(edition.gaps)? },
            subtrees: self.subtrees()?,
            tail: (self.seq_of(self.tail_start()).0, self.block(tail)?),
        })
    }

    /// The root of a subtree that lies within one tile and within this segment, also among expired events.
    #[doc(hidden)]
    pub fn subtree(&self, level: u8, index: u64) -> Result<Hash> {
        Subtrees::new(self, Caching::Fill)?.exactly(level, index << level)
    }

    /// The level and root of the smallest known subtree that begins at an expired position.
    #[doc(hidden)]
    pub fn gap_at(&self, seq: Seq) -> Result<(u8, Hash)> {
        Subtrees::new(self, Caching::Fill)?.at_least(0, seq.0)
    }

    /// The root of the tree at a size within this segment or at one of its ends.
    #[doc(hidden)]
    pub fn root_at(&self, size: u64) -> Result<Hash> {
        let mut tree = Growth::from_frontier(&Frontier::decode(&self.summary().frontier_before)?);
        let tiles = (size / SUBTREE_LEAVES - tree.size() / SUBTREE_LEAVES) as usize;
        self.subtrees()?
            .as_chunks()
            .0
            .iter()
            .take(tiles)
            .for_each(|root| tree.append_tile(Hash(*root), |_, _| ()));
        let mut subtrees = Subtrees::new(self, Caching::Bypass)?;
        while tree.size() < size {
            let level = first_level(&(tree.size()..size));
            tree.append_subtree(level, subtrees.exactly(level, tree.size())?, |_, _| ());
        }
        Ok(tree.root())
    }

    /// The block for these ascending runs of expired events, by their numbers.
    pub(super) fn encode_gaps(&self, mut expired: Vec<Range<u32>>, pins: &BTreeSet<u64>) -> Result<Vec<u8>> {
        expired.dedup_by(|next, last| (last.end == next.start).then(|| last.end = next.end).is_some());
        let (mut subtrees, mut out) = (Subtrees::new(self, Caching::Bypass)?, Vec::new());
        for numbers in expired {
            let mut left = self.seq_of(numbers.start).0..self.seq_of(numbers.end.min(self.tail_start())).0;
            while !left.is_empty() {
                budget::pause();
                let end = pins.range(left.start + 1..).next().map_or(left.end, |pin| left.end.min(*pin));
                let mut level = first_level(&(left.start..end));
                if level < TILE_HEIGHT {
                    // A pin that came after an earlier edition may lie within a gap, which then stays whole.
                    let root;
                    (level, root) = subtrees.at_least(level, left.start)?;
                    if level < TILE_HEIGHT {
                        out.extend((self.number_of(Seq(left.start))? << 3 | u32::from(level)).to_le_bytes());
                        out.extend(root.0);
                    }
                }
                left.start += 1 << level;
            }
        }
        Ok(out)
    }
}
