//! The Merkle tree over pairs by the names of `crypto::MerkleTree`, for programs that were written for it.
//!
//! [`proof::merkle_map`](proof::merkle_map) under other names: a proof carries the pair that it is about.

use std::collections::BTreeMap;

pub use proof::hash::HASH_BYTES;
use proof::{Hash, merkle_map};

/// A Merkle tree over keys and values, under the names that `SimpleScribeLedger` programs use.
#[derive(Clone, Debug)]
pub struct MerkleTree {
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
    /// `None` without pairs.
    tree: Option<merkle_map::MerkleTree>,
}

/// That a pair is in a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MerkleProof {
    /// The pair's key.
    pub key: Vec<u8>,
    /// The pair's value.
    pub value: Vec<u8>,
    /// The way to the root.
    pub path: merkle_map::MerkleProof,
}

impl MerkleProof {
    /// The proof for a pair, if the tree holds its key.
    pub(crate) fn of(tree: &merkle_map::MerkleTree, key: &[u8], value: Vec<u8>) -> Option<Self> {
        Some(Self { key: key.to_vec(), value, path: tree.get_proof(key)? })
    }
}

impl MerkleTree {
    /// The tree over these pairs; of a key that comes twice, the last value counts.
    #[must_use]
    pub fn from_pairs(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Self {
        let pairs: BTreeMap<_, _> = pairs.into_iter().collect();
        let tree = merkle_map::MerkleTree::from_pairs(&pairs).ok().filter(|_| !pairs.is_empty());
        Self { pairs, tree }
    }

    /// Its root; `None` without pairs.
    #[must_use]
    pub fn root_hash(&self) -> Option<[u8; HASH_BYTES]> {
        self.tree.as_ref().map(|tree| tree.root_hash().0)
    }

    /// The proof that a key is in the tree with its value; `None` when it is not in the tree.
    #[must_use]
    pub fn get_proof(&self, key: impl AsRef<[u8]>) -> Option<MerkleProof> {
        let key = key.as_ref();
        MerkleProof::of(self.tree.as_ref()?, key, self.pairs.get(key)?.clone())
    }

    /// Whether a proof shows that the tree with this root holds its pair.
    #[must_use]
    pub fn verify_proof(proof: &MerkleProof, root: &[u8]) -> bool {
        let MerkleProof { key, value, path } = proof;
        let root = root.try_into().map(Hash);
        root.is_ok_and(|root| merkle_map::MerkleTree::verify_proof(&root, key, value, path))
    }
}
