//! Adds retention records to a stream's proof, and ties them to the history of its digests. It does not choose them.

use std::collections::{BTreeMap, BTreeSet};

use proof::{
    checkpoint::Checkpoint,
    receipt::Receipt,
    stream::{ConsistencyProof, ProvenDigest, StreamProof},
};
use store::tree::Signed;
use types::{
    Seq,
    error::{Error, Result},
};

use super::{
    Digests,
    lookup::DigestAt,
    proof::{DIGEST_BYTES, too_large},
};
use crate::read::Proofs;

/// The position of a proven record, and the checkpoint of its receipt.
fn signed_in(proven: &ProvenDigest) -> Result<(Seq, Signed)> {
    let Receipt { index, checkpoint: note, .. } = proven.receipt.parse()?;
    let checkpoint: Checkpoint = note.text().parse()?;
    let (size, root) = (Seq(checkpoint.size()), *checkpoint.root());
    Ok((Seq(index), Signed { size, root, note: note.to_string(), cosigners: Default::default() }))
}

/// None if the hashes that it needs have expired, or are lost.
fn if_possible<T>(made: Result<T>) -> Result<Option<T>> {
    let is_gone = |error: &Error| error.is_removed() || error.loss().is_some();
    made.map(Some).or_else(|error| if is_gone(&error) { Ok(None) } else { Err(error) })
}

impl Digests {
    /// About what these versions add to a proof's JSON. Holds one of them at a time.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for more than `bytes_max`; those of a read.
    pub async fn bytes_of_versions(&self, versions: &BTreeSet<u64>, bytes_max: usize) -> Result<usize> {
        let mut bytes = 0;
        for &seq in versions {
            let measure = self.read(move |reader, meter| {
                let value =
                    reader.record_with(Seq(seq), meter)?.map(|record| record.value).unwrap_or_default();
                // A version is JSON, so only these need an escape in a string.
                Ok(value.len() + memchr::memchr2_iter(b'"', b'\\', &value).count())
            });
            bytes += measure.await? + DIGEST_BYTES;
            if bytes > bytes_max {
                return Err(too_large(&format!(" (this range needs {} retention records)", versions.len())));
            }
        }
        Ok(bytes)
    }

    /// Fills a proof's `retention` and `history`.
    ///
    /// # Errors
    /// As [`prove_stream`](super::prove_stream).
    pub async fn add_versions(
        &self,
        proofs: &Proofs,
        proof: &mut StreamProof,
        versions: &BTreeSet<u64>,
    ) -> Result<()> {
        for &seq in versions {
            proof.retention.push(self.proven_version(proofs, Seq(seq)).await?);
        }
        let records = proof.retention.iter_mut().chain(proof.digests.last_mut()).collect();
        proof.history = Some(self.tie(proofs, records).await?);
        Ok(())
    }

    async fn proven_version(&self, proofs: &Proofs, seq: Seq) -> Result<ProvenDigest> {
        let proven = self.proven_digest(proofs, DigestAt { size: seq, seq }).await?;
        let note = proven.receipt.parse::<Receipt>()?.checkpoint;
        if note.text().lines().next() == proofs.origin() && note.verify(&proofs.keys()).is_ok() {
            return Ok(proven);
        }
        // An auditor need not have the keys from before a restore.
        self.proven_digest(proofs, DigestAt { size: self.searcher.end(), seq }).await
    }

    /// The proofs from each record's checkpoint to the largest. A record whose checkpoint has none is proven under the largest
    /// instead. If a loss prevents that too, the record stays untied, and verifiers say so.
    async fn tie(&self, proofs: &Proofs, records: Vec<&mut ProvenDigest>) -> Result<Vec<ConsistencyProof>> {
        let places = records.iter().map(|proven| signed_in(proven)).collect::<Result<Vec<_>>>()?;
        let Some(largest) = places.iter().map(|(_, signed)| signed).max_by_key(|signed| signed.size) else {
            return Ok(Vec::new());
        };
        let (to, mut ties) = (largest.size, BTreeMap::new());
        for (proven, &(seq, Signed { size: from, .. })) in records.into_iter().zip(&places) {
            if from == to || ties.contains_key(&from) {
                continue;
            }
            let of_tie = proofs.clone();
            if let Some(tie) = if_possible(self.read(move |_, _| of_tie.consistency(from, to)).await)? {
                ties.insert(from, ConsistencyProof::new(from.0, to.0, tie.hashes));
                continue;
            }
            let (proofs, largest) = (proofs.clone(), largest.clone());
            let receipt = self.read(move |_, meter| proofs.receipt(seq, &largest, meter)).await;
            if let Some(receipt) = if_possible(receipt)? {
                proven.receipt = receipt.to_string();
            }
        }
        Ok(ties.into_values().collect())
    }
}
