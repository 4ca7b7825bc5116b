//! Ties a bundle's checkpoints to checkpoints that the auditor has kept.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::error::Result;

use super::{
    Bundle, CONSISTENCY_FILE,
    format::{PROOF_BYTES_MAX, read_whole, wrong_in},
};
use crate::{
    Hash, ProofError, checkpoint::Checkpoint, consistency::verify_consistency, stream::ConsistencyProof,
};

/// The content of [`CONSISTENCY_FILE`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ConsistencyFile {
    /// In any order.
    pub proofs: Vec<ConsistencyProof>,
}

/// A bundle's consistency proofs, by their sizes.
#[derive(Debug)]
pub struct Ties(BTreeMap<(u64, u64), Vec<Hash>>);

impl Ties {
    /// Reads the proofs of a bundle, which need not have any.
    ///
    /// # Errors
    /// As [`verify_leaves`](super::verify_leaves).
    pub fn read(bundle: &dyn Bundle) -> Result<Self> {
        let mut file = ConsistencyFile::default();
        if bundle.has(CONSISTENCY_FILE) {
            let bytes = read_whole(bundle, CONSISTENCY_FILE, PROOF_BYTES_MAX)?;
            file = serde_json::from_slice(&bytes).map_err(wrong_in(CONSISTENCY_FILE))?;
        }
        Ok(Self::of(file.proofs))
    }

    /// Of two proofs for the same sizes, the first counts.
    pub fn of(proofs: Vec<ConsistencyProof>) -> Self {
        Self(proofs.into_iter().rev().map(|proof| ((proof.from, proof.to), proof.hashes)).collect())
    }

    /// Whether the two checkpoints are proven to be of one history; `false` if the proof is missing.
    ///
    /// # Errors
    /// [`ProofError::Refused`] if the roots or the proof contradict that.
    pub fn join(&self, one: &Checkpoint, other: &Checkpoint) -> Result<bool, ProofError> {
        let (old, new) = if one.size() <= other.size() { (one, other) } else { (other, one) };
        let (from, to) = (old.size(), new.size());
        let hashes = match self.0.get(&(from, to)) {
            _ if from == 0 || from == to => &[][..],
            Some(hashes) => hashes,
            None => return Ok(false),
        };
        verify_consistency(from, to, old.root(), new.root(), hashes).map(|()| true)
    }
}
