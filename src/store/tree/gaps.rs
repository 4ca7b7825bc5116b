//! The tree of a ledger with [salvaged](crate::segment::Segment::is_salvaged) segments, some of whose hashes are unknown.
//!
//! A tile with an unknown hash cannot be served. A proof needs only some hashes of its tiles, though, and the frontier that the
//! next segment begins with stands for all that was lost before it. So roots and proofs behind a loss are always there, and
//! those before it as far as mathematics allows. Expired events leave the hashes that proofs of all other records need.

use std::{collections::BTreeMap, sync::Arc};

use proof::{
    Hash,
    frontier::{Frontier, complete_root},
    hash::node_hash,
    tile::TILE_HEIGHT,
    tiled::TiledTree,
    tree::HashSource,
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::Tree;
use crate::{sealed::ListedSegment, segment::lost};

/// Roots of subtrees that may have lost leaves, by level and index; none in a ledger that has lost nothing.
#[derive(Debug, Default)]
pub(super) struct Gaps(Option<BTreeMap<(u8, u64), Hash>>);

impl Gaps {
    /// Reads the frontier behind each salvaged segment.
    pub(super) fn of(segments: &[Arc<ListedSegment>]) -> Result<Self> {
        let mut gaps = Self::default();
        for (at, _) in segments.iter().enumerate().filter(|(_, segment)| segment.flags().is_salvaged) {
            let known = gaps.0.get_or_insert_default();
            let Some(next) = segments.get(at + 1) else { continue };
            // A segment that is lost, too, has none.
            let Ok(frontier) = Frontier::decode(&next.open()?.summary().frontier_before) else { continue };
            let levels = (0..u64::BITS as u8).rev().filter(|level| frontier.size() >> level & 1 == 1);
            let places = levels.map(|level| (level, (frontier.size() >> level) - 1));
            known.extend(places.zip(frontier.peaks().iter().copied()));
        }
        Ok(gaps)
    }

    /// Checks that none of these hashes is unknown.
    pub(super) fn check(&self, hashes: &[Hash]) -> Result<()> {
        match self.0.is_some() && hashes.contains(&Hash::default()) {
            true => Err(lost("this request needs the hashes of lost records")),
            false => Ok(()),
        }
    }
}

/// The tree as it was at one size.
pub struct TreeAt<'a> {
    pub(super) tree: &'a Tree,
    pub(super) tiled: TiledTree<&'a Tree>,
}

impl HashSource for TreeAt<'_> {
    type Error = Error;

    fn subtree(&self, level: u8, index: u64) -> Result<Hash> {
        match (self.tiled.subtree(level, index), &self.tree.gaps.0) {
            (Err(error), _) if error.is_removed() => self.among_expired(level, index),
            (Err(error), Some(known)) if is_loss(&error) => self.around_gaps(known, level, index),
            (hash, _) => hash,
        }
    }
}

fn is_loss(error: &Error) -> bool {
    error.code() == Code::Corrupt && error.damaged_segment().is_none()
}

impl TreeAt<'_> {
    fn around_gaps(&self, known: &BTreeMap<(u8, u64), Hash>, level: u8, index: u64) -> Result<Hash> {
        if let Some(hash) = known.get(&(level, index)) {
            return Ok(*hash);
        }
        let (tile_level, width) = (level / TILE_HEIGHT, level % TILE_HEIGHT);
        match self.tree.hashes(tile_level, index << width, (index + 1) << width) {
            Err(error) if is_loss(&error) && level > 0 => {
                let half = |index| self.around_gaps(known, level - 1, index);
                Ok(node_hash(&half(2 * index)?, &half(2 * index + 1)?))
            }
            Err(error) if error.is_removed() => self.among_expired(level, index),
            hashes => Ok(complete_root(&hashes?)),
        }
    }

    /// A subtree of a level-0 tile that has expired events.
    fn among_expired(&self, level: u8, index: u64) -> Result<Hash> {
        let (start, end) = (index << level, (index + 1) << level);
        match self.tree.sealed.open_at(Seq(start))? {
            Some(segment) if segment.summary().end_seq.0 < end => {
                let half = |index| self.among_expired(level - 1, index);
                Ok(node_hash(&half(2 * index)?, &half(2 * index + 1)?))
            }
            Some(segment) if segment.edition() > 0 => segment.subtree(level, index),
            _ => Ok(complete_root(&self.tree.hashes(0, start, end)?)),
        }
    }
}
