//! Range proofs: that consecutive leaves are in a tree, from the inclusion proofs of the first and the last one.
//!
//! The left siblings in a leaf's proof are the frontier of all leaves before it. So the first leaf's frontier, with the
//! range appended, has to arrive at the last leaf's frontier.

use super::{
    checkpoint::Checkpoint,
    error::ProofError,
    frontier::Frontier,
    hash::Hash,
    inclusion::{proof_shape, verify_inclusion},
};

/// Checks a range leaf by leaf, in constant memory. Nothing is proven until [`RangeCheck::finish`] succeeds.
#[derive(Debug)]
#[doc(hidden)]
pub struct RangeCheck<'a> {
    checkpoint: &'a Checkpoint,
    /// Of the leaves before `last`.
    frontier: Frontier,
    last: Hash,
}

impl<'a> RangeCheck<'a> {
    /// Begins with the hash of leaf `index` and its inclusion proof.
    #[doc(hidden)]
    pub fn begin(
        checkpoint: &'a Checkpoint,
        index: u64,
        first: Hash,
        proof: &[Hash],
    ) -> Result<Self, ProofError> {
        Ok(Self { checkpoint, frontier: frontier_before(checkpoint, index, &first, proof)?, last: first })
    }

    /// Adds the hash of the next leaf.
    #[doc(hidden)]
    pub fn push(&mut self, leaf_hash: Hash) {
        self.frontier.append(std::mem::replace(&mut self.last, leaf_hash));
    }

    /// Ends with the inclusion proof of the last leaf.
    #[doc(hidden)]
    pub fn finish(self, proof: &[Hash]) -> Result<(), ProofError> {
        if frontier_before(self.checkpoint, self.frontier.size(), &self.last, proof)? != self.frontier {
            return Err(ProofError::refused("invalid proof: the leaves do not lead to the signed root"));
        }
        Ok(())
    }
}

fn frontier_before(
    checkpoint: &Checkpoint,
    index: u64,
    leaf_hash: &Hash,
    proof: &[Hash],
) -> Result<Frontier, ProofError> {
    verify_inclusion(leaf_hash, index, checkpoint.size(), proof, checkpoint.root())?;
    let (inner, _) = proof_shape(index, checkpoint.size());
    let left = proof.iter().enumerate().filter(|(level, _)| *level >= inner || index >> level & 1 == 1);
    Ok(Frontier::from_peaks(index, left.map(|(_, hash)| *hash).rev().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{inclusion::inclusion_proof, memory::MemoryTree, tree::root};

    #[test]
    fn every_range_of_small_trees_verifies_unless_a_leaf_is_changed() {
        let hash = |index: u64| Hash::of(&index.to_be_bytes());
        for size in 1..=18 {
            let tree: MemoryTree = (0..size).map(hash).collect();
            let checkpoint = Checkpoint::new("log", size, root(&tree, size).unwrap()).unwrap();
            let proof = |index| inclusion_proof(&tree, index, size).unwrap();
            let check = |first: u64, last: u64, changed: Option<u64>| {
                let leaf = |index| hash(if changed == Some(index) { size } else { index });
                let mut range = RangeCheck::begin(&checkpoint, first, leaf(first), &proof(first))?;
                (first + 1..=last).for_each(|index| range.push(leaf(index)));
                range.finish(&proof(last))
            };
            for (first, last) in (0..size).flat_map(|first| (first..size).map(move |last| (first, last))) {
                assert_eq!(check(first, last, None), Ok(()));
                assert!((first..=last).all(|changed| check(first, last, Some(changed)).is_err()));
            }
        }
    }
}
