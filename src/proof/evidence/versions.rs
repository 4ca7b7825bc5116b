//! The retention records of a bundle: whether they are the ledger's, of its history, and of their time.

use std::{collections::BTreeMap, time::Duration};

use types::{
    TimestampMs,
    error::{Code, Error, Result},
    time::{APART_MS_MAX, Iso},
};

use super::{Expected, Rejection, Trust, consistency::Ties, cosigned, times::WITHIN_DEFAULT};
use crate::{
    checkpoint::Checkpoint,
    key::VerifierKey,
    note::Note,
    receipt::{Receipt, Verified},
    retention::{Deletions, RETENTION_KEY, RemovalCheck, Version},
    signed_by::UnknownSigners,
    stream::{
        ProvenDigest, StreamProof,
        check::{Digests, Place, Signers},
    },
};

/// What shows that a version is of the same history as the digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tie {
    /// Consistency proofs.
    Proven,
    /// The same log has signed both. Release 0.1.2 exports nothing better.
    SameLog,
    Nothing,
    /// Times would descend between it and a digest, or both have one position.
    OutOfOrder,
}

#[derive(Debug)]
struct Proven {
    version: Version,
    record: Place,
    note: Note,
    checkpoint: Checkpoint,
    signers: Signers,
    tie: Tie,
}

/// By position.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<u64, Proven>);

fn corrupt(what: impl Into<String>) -> Error {
    Error::new(Code::Corrupt, what.into())
}

impl Proven {
    fn open(ProvenDigest { value, receipt }: &ProvenDigest, keys: &[VerifierKey]) -> Result<Self> {
        let receipt: Receipt = receipt.parse()?;
        let (Verified { leaf, checkpoint }, signers) = Signers::of_receipt(&receipt, keys)?;
        if !leaf.commits_to(RETENTION_KEY, Some(value.as_bytes())) {
            return Err(corrupt(
                "invalid proof: a retention record does not match its receipt, so one of the two was changed",
            ));
        }
        Ok(Self {
            version: Version::decode(leaf.seq.0, leaf.timestamp_ms, value.as_bytes())?,
            record: Place::of(&leaf),
            note: receipt.checkpoint,
            checkpoint,
            signers,
            tie: Tie::Nothing,
        })
    }

    fn is_in_order(&self, digests: &Digests) -> bool {
        let mut places = digests.all().map(|opened| Place::of(&opened.leaf));
        places.all(|digest| digest.follows(self.record) || self.record.follows(digest))
    }

    /// A restore begins another history. It changes the origin, unless the operator has set one, and always the keys.
    fn is_of_same_log(&self, digests: &Digests) -> bool {
        let last = &digests.last;
        let is_before_restore = digests.all().any(|opened| opened.digest.restored_ms >= Some(self.record.ms));
        self.checkpoint.origin() == last.checkpoint.origin()
            && (!is_before_restore
                || self.signers.trusted.iter().any(|key| last.signers.trusted.contains(key)))
    }
}

impl Versions {
    pub fn open(proof: &StreamProof, digests: &Digests, keys: &[VerifierKey]) -> Result<Self> {
        let mut versions = Self::default();
        for given in &proof.retention {
            let proven = Proven::open(given, keys)?;
            if let Some(Proven { record, .. }) = versions.0.insert(proven.record.seq, proven) {
                return Err(corrupt(format!("retention record {} appears twice", record.seq)));
            }
        }
        versions.tie(proof, digests)?;
        Ok(versions)
    }

    /// All checkpoints are of one history if each is the beginning of the largest.
    fn tie(&mut self, proof: &StreamProof, digests: &Digests) -> Result<()> {
        let (ties, last) = (Ties::of(proof.history.clone().unwrap_or_default()), &digests.last.checkpoint);
        // Of several with the largest size, the digest's counts, or else the newest version's.
        let Some(largest) = self.checkpoints().chain([last]).max_by_key(|own| own.size()).cloned() else {
            return Ok(());
        };
        let join = |checkpoint| {
            let other =
                |error| format!("the retention records are inconsistent with the digests' history: {error}");
            ties.join(checkpoint, &largest).map_err(|error| corrupt(other(error)))
        };
        let is_last_joined = join(last)?;
        for proven in self.0.values_mut() {
            let is_joined = join(&proven.checkpoint)? && is_last_joined;
            proven.tie = if !proven.is_in_order(digests) {
                Tie::OutOfOrder
            } else if is_joined {
                Tie::Proven
            } else if proof.history.is_none() && proven.is_of_same_log(digests) {
                Tie::SameLog
            } else {
                Tie::Nothing
            };
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The checkpoints that the versions are proven under.
    pub fn checkpoints(&self) -> impl Iterator<Item = &Checkpoint> {
        self.0.values().map(|proven| &proven.checkpoint)
    }

    pub fn feed(&self, check: &mut RemovalCheck) -> Result<()> {
        self.0.values().try_for_each(|proven| check.add_version(proven.record, &proven.version))
    }

    pub fn deletions(&self) -> Deletions {
        let mut deletions = Deletions::default();
        self.0.values().for_each(|proven| deletions.add_version(proven.record, &proven.version));
        deletions
    }

    /// Whether only the operator's signature says that a version is of the digests' history. Witnesses cosign one history of a log.
    pub fn trusts_history(&self, trust: &Trust) -> bool {
        trust.quorum.is_none() && self.0.values().any(|proven| proven.tie == Tie::SameLog)
    }

    /// Why a version may not be the ledger's, or not of its time. Fails for a forged cosignature.
    pub fn doubt(
        &self,
        trust: &Trust,
        expected: &Expected,
        now_ms: TimestampMs,
    ) -> Result<Option<String>, Rejection> {
        let (within, mut doubt) = (expected.within.unwrap_or(WITHIN_DEFAULT), None);
        for Proven { record: Place { seq, ms }, note, signers, tie, .. } in self.0.values() {
            let witnessed_ms = cosigned(note, trust.quorum.as_ref())?.at_ms;
            let is_late = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(*ms)) > within;
            doubt = Some(if let Some(unknown) = &signers.unknown {
                format!(
                    "no trusted key has signed retention record {seq}, only {unknown}. {}",
                    UnknownSigners::ADVICE
                )
            } else if ms.saturating_sub(now_ms.min(witnessed_ms.unwrap_or(now_ms))) > APART_MS_MAX {
                format!("retention record {seq} is dated in the future, at {}", Iso(*ms))
            } else if *tie == Tie::OutOfOrder {
                format!("retention record {seq}, dated {}, is out of order with the digests", Iso(*ms))
            } else if *tie == Tie::Nothing {
                format!(
                    "nothing proves that retention record {seq} belongs to the same history as the events. Ask for new evidence"
                )
            } else if trust.quorum.is_some() && witnessed_ms.is_none_or(is_late) {
                format!(
                    "witnesses did not cosign retention record {seq} within the time that --within allows"
                )
            } else if trust.check_current(&signers.trusted).is_err() {
                format!(
                    "only retired keys signed retention record {seq}. Require a cosignature with --witness or, if you \
                     still trust that key, pin it with --key instead of --keys"
                )
            } else {
                continue;
            });
        }
        Ok(doubt)
    }
}
