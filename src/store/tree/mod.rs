//! The Merkle tree over all records, as far as it is proven.
//!
//! ```text
//!                           sealed                          │ not sealed yet (`Edge`)
//! leaf hashes               in segments, or from events     │ in memory
//! subtrees of 256           in segments                     │ in memory
//! subtrees of 65,536        in memory: 512 bytes for every million records
//! any other hash            from at most 256 of the next level below
//! ```
//!
//! Takes leaf hashes in order ([`Tree::extend`]), gives tiles, and through them roots and proofs of any size it has
//! had.

mod cosigned;
mod edge;
mod gaps;
mod high_water_mark;
mod sealed_checkpoint;
mod signed;

use std::sync::Arc;

use parking_lot::RwLock;
use proof::{
    Hash, ProofError,
    frontier::{Frontier, complete_root},
    growth::Growth,
    tile::{TILE_WIDTH, Tile},
    tiled::{TileSource, TiledTree},
    tree::{frontier, root},
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

pub use self::{
    cosigned::{Cosigned, CosignedCheckpoint},
    edge::ValueCommitment,
    gaps::TreeAt,
    high_water_mark::{HighWater, HighWaterMark},
    sealed_checkpoint::SealedCheckpoint,
    signed::{Checkpoints, ShowCheckpoint, Signed},
};
use self::{edge::Edge, gaps::Gaps};
use crate::{
    sealed::{ListedSegment, Sealed},
    segment::SUBTREE_LEAVES,
};

/// The Merkle tree over all proven records.
#[derive(Debug)]
pub struct Tree {
    sealed: Arc<Sealed>,
    edge: RwLock<Edge>,
    gaps: Gaps,
}

/// What a segment keeps of the tree.
#[derive(Clone, Debug)]
pub struct SegmentTree {
    /// The leaf hashes of its records.
    pub leaves: Vec<Hash>,
    /// The frontier before its first record.
    pub frontier_before: Frontier,
    /// The root after its last.
    pub root_after: Hash,
    /// Roots of the subtrees of 256 leaves that end in it.
    pub subtrees: Vec<Hash>,
    /// Roots of the subtrees of 65,536 leaves that end in it.
    pub high_subtrees: Vec<Hash>,
}

impl Tree {
    /// The tree of what is sealed.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when the segments' hashes do not make the root that the newest of them names.
    pub fn open(sealed: Arc<Sealed>) -> Result<Self> {
        let segments = sealed.segments();
        let high =
            segments.iter().flat_map(|segment| &segment.summary().high_subtrees).map(|root| Hash(*root));
        let edge = Edge::new(sealed.end_seq(), Growth::default(), high.collect());
        let tree = Self { sealed, edge: RwLock::new(edge), gaps: Gaps::of(&segments)? };
        if let Some(newest) = segments.last().map(|segment| segment.summary()) {
            let size = newest.end_seq.0;
            let frontier = frontier(&tree.at(Seq(size)), size)?;
            if frontier.root().0 != newest.root_after {
                return Err(Error::new(
                    Code::Corrupt,
                    format!(
                        "the leaf hashes of the segments in {} do not match the newest segment's root hash, so one \
                         segment belongs to another ledger. Run `scribe verify` on the directory",
                        tree.sealed.dir().display()
                    ),
                ));
            }
            tree.edge.write().growth = Growth::from_frontier(&frontier);
        }
        Ok(tree)
    }

    /// Reads the blocks that [`Tree::open`] needs, so that a start can repair their segments first.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`] of a segment.
    pub fn check_blocks(segments: &[Arc<ListedSegment>]) -> Result<()> {
        let size = segments.last().map_or(0, |newest| newest.summary().end_seq.0);
        let (leaves_from, subtrees_from) =
            (size - size % SUBTREE_LEAVES, size - size % SUBTREE_LEAVES.pow(2));
        for listed in segments.iter().rev().take_while(|listed| listed.summary().end_seq.0 > subtrees_from) {
            let (first, end) = (listed.summary().head.first_seq.0, listed.summary().end_seq.0);
            if first / SUBTREE_LEAVES < end / SUBTREE_LEAVES {
                listed.open()?.subtrees()?;
            }
            if end > leaves_from && !listed.flags().is_salvaged {
                listed.open()?.leaf_hashes(Seq(first.max(leaves_from))..Seq(end))?;
            }
        }
        Ok(())
    }

    /// How many records it covers: the position `proven`.
    #[must_use]
    pub fn size(&self) -> Seq {
        Seq(self.edge.read().growth.size())
    }

    /// Its size and root, of one moment.
    #[must_use]
    pub fn head(&self) -> (Seq, Hash) {
        let edge = self.edge.read();
        (Seq(edge.growth.size()), edge.growth.root())
    }

    /// Adds the leaf hashes of the next records, and the commitments of those of their values that are over
    /// [4 KiB](crate::segment::COMMITMENT_BYTES_MIN).
    pub fn extend(&self, leaves: &[Hash], commitments: Vec<ValueCommitment>) {
        self.edge.write().extend(leaves, commitments);
    }

    /// What the segment of the records from `first` to before `end`, which are proven and not sealed, keeps.
    ///
    /// # Errors
    /// As [`Tree::root_at`].
    pub fn of_segment(&self, first: Seq, end: Seq) -> Result<SegmentTree> {
        let frontier_before = frontier(&self.at(first), first.0)?;
        let root_after = self.root_at(end)?;
        let edge = self.edge.read();
        Ok(SegmentTree {
            leaves: edge.leaves(first, end),
            frontier_before,
            root_after,
            subtrees: edge.subtrees_ending(first, end),
            high_subtrees: edge.high_subtrees_ending(first, end),
        })
    }

    /// The leaf hash of a record that is proven and not sealed.
    #[must_use]
    pub fn unsealed_leaf(&self, seq: Seq) -> Option<Hash> {
        let edge = self.edge.read();
        (edge.first_leaf()..edge.growth.size()).contains(&seq.0).then(|| edge.leaves(seq, seq.plus(1))[0])
    }

    /// The commitments of large values from `first` to before `end`, which are proven and not sealed.
    #[must_use]
    pub fn commitments(&self, first: Seq, end: Seq) -> Vec<ValueCommitment> {
        self.edge.read().commitments(first, end)
    }

    /// Forgets what segments have: everything before `end`.
    pub fn release(&self, end: Seq) {
        self.edge.write().release(end);
    }

    /// The root of the tree of the first `size` records.
    ///
    /// # Errors
    /// [`Code::Malformed`] when it has never had that size; [`Code::Io`], [`Code::Corrupt`] of a segment;
    /// [`Error::cold`] for a size among events that are only in the archive, never for a segment's end.
    pub fn root_at(&self, size: Seq) -> Result<Hash> {
        self.check_size(size)?;
        root(&self.at(size), size.0)
    }

    /// The tree as it was at a size, for proofs.
    #[must_use]
    pub fn at(&self, size: Seq) -> TreeAt<'_> {
        TreeAt { tree: self, tiled: TiledTree::new(self, size.0) }
    }

    fn check_size(&self, size: Seq) -> Result<()> {
        let proven = self.size();
        if size <= proven {
            return Ok(());
        }
        Err(Error::new(
            Code::Malformed,
            format!(
                "tree size {size} exceeds the current size {proven}: request a smaller size, or retry later"
            ),
        ))
    }

    /// The hashes of a level of tiles from number `from` to before `to`.
    fn hashes(&self, level: u8, from: u64, to: u64) -> Result<Vec<Hash>> {
        match level {
            0 => self.leaf_tile(from, to),
            1 => self.subtree_tile(from, to).and_then(|hashes| self.gaps.check(&hashes).map(|()| hashes)),
            level => {
                let edge = self.edge.read();
                let width = 1usize << (8 * (u32::from(level) - 2));
                let high = edge.high.get(from as usize * width..to as usize * width);
                let beyond =
                    || ProofError::OutOfRange(format!("hash {to} of level {level} is not in the tree"));
                let high = high.ok_or_else(beyond)?;
                self.gaps.check(high)?;
                Ok(high.chunks_exact(width).map(complete_root).collect())
            }
        }
    }

    fn leaf_tile(&self, from: u64, to: u64) -> Result<Vec<Hash>> {
        let mut hashes = Vec::with_capacity((to - from) as usize);
        let mut at = from;
        while at < to {
            let edge = self.edge.read();
            if at >= edge.first_leaf() {
                hashes.extend(edge.leaves(Seq(at), Seq(to)));
                break;
            }
            drop(edge);
            let segment = self.sealed.open_at(Seq(at))?.ok_or_else(|| self.missing())?;
            let end = segment.summary().end_seq.0.min(to);
            hashes.extend(split(&segment.leaf_hashes(Seq(at)..Seq(end))?));
            at = end;
        }
        Ok(hashes)
    }

    fn subtree_tile(&self, from: u64, to: u64) -> Result<Vec<Hash>> {
        let mut hashes = Vec::with_capacity((to - from) as usize);
        let mut at = from;
        while at < to {
            let edge = self.edge.read();
            if at >= edge.first_subtree() {
                hashes.extend(edge.subtrees(at, to));
                break;
            }
            drop(edge);
            // A subtree is in the segment that its last leaf is in.
            let segment =
                self.sealed.open_at(Seq((at + 1) * SUBTREE_LEAVES - 1))?.ok_or_else(|| self.missing())?;
            let (first, end) = (segment.summary().head.first_seq.0, segment.summary().end_seq.0);
            let (first, end) = (first / SUBTREE_LEAVES, (end / SUBTREE_LEAVES).min(to));
            let here = split(&segment.subtrees()?);
            hashes.extend_from_slice(&here[(at - first) as usize..(end - first) as usize]);
            at = end;
        }
        Ok(hashes)
    }

    fn missing(&self) -> Error {
        Error::new(
            Code::Internal,
            format!("the tree is ahead of the segments in {}", self.sealed.dir().display()),
        )
    }
}

fn split(hashes: &[u8]) -> Vec<Hash> {
    hashes.as_chunks().0.iter().copied().map(Hash).collect()
}

impl TileSource for Tree {
    type Error = Error;

    fn tile(&self, tile: Tile) -> Result<Vec<Hash>> {
        let from = tile.index() * u64::from(TILE_WIDTH);
        self.hashes(tile.level(), from, from + u64::from(tile.width()))
    }
}
