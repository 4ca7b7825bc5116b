//! Check 1: each digest is a record of the ledger, and they ascend.

use super::Place;
use crate::{
    ProofError,
    checkpoint::Checkpoint,
    key::VerifierKey,
    leaf::Leaf,
    note::Note,
    receipt::{Receipt, Verified},
    signed_by::{SignedBy, UnknownSigners},
    stream::{Digest, ProvenDigest},
    stream_name::StreamName,
};

/// Who has signed a checkpoint of a proof.
#[derive(Clone, Debug)]
pub struct Signers {
    /// The trusted keys that signed.
    pub trusted: Vec<String>,
    /// The keys that the checkpoint names, if no trusted key signed.
    pub unknown: Option<UnknownSigners>,
}

impl Signers {
    /// # Errors
    /// As [`SignedBy::check`].
    pub fn of_note(note: &Note, keys: &[VerifierKey]) -> Result<(Checkpoint, Self), ProofError> {
        let (checkpoint, signed_by) = SignedBy::check(note, keys)?;
        let (trusted, unknown) = match signed_by {
            SignedBy::Trusted(keys) => (keys.iter().map(ToString::to_string).collect(), None),
            SignedBy::Unknown(unknown) => (Vec::new(), Some(unknown)),
        };
        Ok((checkpoint, Self { trusted, unknown }))
    }

    /// Also checks the receipt's hashes, whoever has signed.
    ///
    /// # Errors
    /// As [`Receipt::verify`], except for an unknown signer.
    pub fn of_receipt(receipt: &Receipt, keys: &[VerifierKey]) -> Result<(Verified, Self), ProofError> {
        let (checkpoint, signers) = Self::of_note(&receipt.checkpoint, keys)?;
        Ok((receipt.included_in(checkpoint)?, signers))
    }
}

/// A digest whose receipt's hashes hold.
#[derive(Debug)]
pub struct OpenedDigest {
    pub digest: Digest,
    /// Of the digest's record.
    pub leaf: Leaf,
    /// The receipt's checkpoint, with any cosignatures.
    pub note: Note,
    /// The content of `note`.
    pub checkpoint: Checkpoint,
    /// Who signed `note`.
    pub signers: Signers,
}

impl OpenedDigest {
    fn open(
        stream: &StreamName,
        value: &str,
        receipt: Receipt,
        keys: &[VerifierKey],
    ) -> Result<Self, ProofError> {
        let (Verified { leaf, checkpoint }, signers) = Signers::of_receipt(&receipt, keys)?;
        let digest = Digest::decode(value.as_bytes())?;
        if !leaf.commits_to(&digest.key(), Some(value.as_bytes())) {
            return Err(ProofError::refused("invalid proof: the receipt is for another record"));
        }
        if digest.stream != stream.as_str() {
            return Err(ProofError::refused(format!("the digest is not for stream {stream}")));
        }
        let opened = Self { digest, leaf, note: receipt.checkpoint, checkpoint, signers };
        if !Place::of(&leaf).reaches(opened.place()) {
            return Err(ProofError::refused(
                "the digest claims a size or time later than the record that stores it",
            ));
        }
        if opened.digest.link.is_some_and(|link| !opened.place().follows(Place::of_link(&link))) {
            return Err(ProofError::refused(
                "the digest's last event is later than the size or time that the digest covers",
            ));
        }
        Ok(opened)
    }

    /// The digest's `size` and `time_ms`.
    pub const fn place(&self) -> Place {
        Place { seq: self.digest.size, ms: self.digest.time_ms }
    }

    /// The stream's events so far.
    pub fn count(&self) -> u64 {
        self.digest.link.map_or(0, |link| link.count)
    }
}

/// The digests of a proof that count.
#[derive(Debug)]
pub struct Digests {
    /// Oldest first.
    pub older: Vec<OpenedDigest>,
    pub last: OpenedDigest,
}

impl Digests {
    /// If the last digest's signer is unknown, all digests are kept: they prove nothing, but can show a contradiction.
    ///
    /// # Errors
    /// Names the first digest that does not hold.
    pub fn open(
        stream: &StreamName,
        given: &[ProvenDigest],
        keys: &[VerifierKey],
    ) -> Result<Self, ProofError> {
        let is_unknown = |receipt: &Receipt| {
            matches!(SignedBy::check(&receipt.checkpoint, keys), Ok((_, SignedBy::Unknown(_))))
        };
        let is_last_unknown =
            given.last().and_then(|last| last.receipt.parse().ok()).is_some_and(|last| is_unknown(&last));
        let mut all: Vec<OpenedDigest> = Vec::new();
        for (number, ProvenDigest { value, receipt }) in (1..).zip(given) {
            let wrong = |error| ProofError::refused(format!("digest {number}: {error}"));
            let receipt: Receipt = receipt.parse().map_err(wrong)?;
            // An older receipt may be signed by the keys of an earlier epoch, which the auditor need not have.
            if !is_last_unknown && is_unknown(&receipt) {
                Digest::decode(value.as_bytes()).map_err(wrong)?;
                continue;
            }
            let opened = OpenedDigest::open(stream, value, receipt, keys).map_err(wrong)?;
            if all.last().is_some_and(|before| !opened.place().reaches(before.place())) {
                return Err(ProofError::refused(format!("digest {number} is older than the one before it")));
            }
            all.push(opened);
        }
        let last = all.pop().ok_or_else(|| ProofError::refused("the proof contains no digest"))?;
        Ok(Self { older: all, last })
    }

    /// Oldest first.
    pub fn all(&self) -> impl Iterator<Item = &OpenedDigest> {
        self.older.iter().chain([&self.last])
    }
}
