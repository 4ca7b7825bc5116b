//! The root of the tree at sizes in the middle of a segment, for checkpoints that were signed there.
//!
//! A segment without such a size costs nothing, so that few checkpoints slow few segments down.

use proof::{Hash, frontier::Frontier};
use store::segment::Segment;
use types::error::{Code, Error, Result};

/// Collects roots on the way through one segment.
#[derive(Debug, Default)]
pub(super) struct Roots {
    /// Sizes still to come, the next one last.
    wanted: Vec<u64>,
    frontier: Frontier,
    found: Vec<(u64, Hash)>,
}

impl Roots {
    /// The roots at those of the `sizes` that lie behind the tree that `before` encodes and up to `end`.
    pub(super) fn new(before: &[u8], end: u64, sizes: &[u64]) -> Self {
        // A frontier that is none has been refused before, and `Segment::verify` refuses it again.
        let frontier = Frontier::decode(before).unwrap_or_default();
        let mut wanted: Vec<u64> =
            sizes.iter().copied().filter(|size| (frontier.size() + 1..=end).contains(size)).collect();
        wanted.sort_unstable_by(|a, b| b.cmp(a));
        wanted.dedup();
        Self { wanted, frontier, found: Vec::new() }
    }

    /// The next leaf.
    pub(super) fn leaf(&mut self, leaf_hash: &Hash) {
        let Some(next) = self.wanted.last() else { return };
        self.frontier.append(*leaf_hash);
        if self.frontier.size() == *next {
            self.found.push((*next, self.frontier.root()));
            self.wanted.pop();
        }
    }

    /// Sizes and their roots.
    pub(super) fn found(self, verified: &Segment) -> Result<Vec<(u64, Hash)>> {
        if verified.edition() == 0 || !verified.has_streams() {
            return Ok(self.found);
        }
        let root = |(size, _)| match verified.root_at(size) {
            Err(error) if error.is_removed() => {
                let what = format!(
                    "a checkpoint of {size} records cannot be checked: it ends among expired events; use a later one"
                );
                Err(Error::new(Code::Unavailable, what))
            }
            root => Ok((size, root?)),
        };
        self.found.into_iter().map(root).collect()
    }
}

#[cfg(test)]
mod tests {
    use proof::hash::leaf_hash;

    use super::*;

    #[test]
    fn roots_are_found_where_they_are_asked_for() {
        let leaves: Vec<Hash> = (0..40u64).map(|n| leaf_hash(&n.to_be_bytes())).collect();
        let tree = |size: usize| {
            let mut frontier = Frontier::default();
            frontier.extend(&leaves[..size]);
            frontier
        };
        let mut roots = Roots::new(&tree(10).encode(), 30, &[30, 3, 10, 11, 17, 17, 31]);
        leaves[10..30].iter().for_each(|leaf| roots.leaf(leaf));
        assert_eq!(roots.found, [11, 17, 30].map(|size| (size as u64, tree(size).root())));
    }
}
