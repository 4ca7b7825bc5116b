//! Whether what a bundle lacks was removed by the [rules](crate::retention).
//!
//! A bundle has only the versions that matter to its range. It cannot show that no hold lay between them: only a check of the whole
//! ledger can.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::{Value as Json, json};

use super::{Expected, Rejection, Trust, Verdict, cosigned, times::WITHIN_DEFAULT};
use crate::{
    error::{Code, Error, Result},
    proof::{
        checkpoint::Checkpoint,
        key::VerifierKey,
        note::Note,
        receipt::{Receipt, Verified},
        stream::{ProvenDigest, check::ProvenRange},
    },
    retention::{Binding, Change, Horizon, RETENTION_KEY, Removal, Retention, Version},
    stream_name::StreamName,
    time::{APART_MS_MAX, Iso},
    types::{Seq, TimestampMs},
};

#[derive(Debug)]
struct Proven {
    version: Version,
    time_ms: TimestampMs,
    note: Note,
    checkpoint: Checkpoint,
    signers: Vec<String>,
}

/// The expiry of all events before a range.
#[derive(Debug)]
pub(super) struct Expiry {
    horizon: Horizon,
    events: u64,
    policies: Vec<Removal>,
}

/// The versions of a bundle, and what they account for.
#[derive(Debug, Default)]
pub(super) struct Removals {
    versions: BTreeMap<u64, Proven>,
    /// For each request, the position of the version that carried it out.
    carried_out: BTreeMap<u64, u64>,
    erased_records: u64,
    requests: BTreeSet<Removal>,
    pub expiry: Option<Expiry>,
}

impl Removals {
    pub fn open(given: &[ProvenDigest], keys: &[VerifierKey]) -> Result<Self> {
        let mut removals = Self::default();
        for ProvenDigest { value, receipt } in given {
            let receipt: Receipt = receipt.parse()?;
            let Verified { leaf, checkpoint } = receipt.verify(keys)?;
            let signers = receipt.checkpoint.verify(keys)?.iter().map(ToString::to_string).collect();
            if !leaf.commits_to(RETENTION_KEY, Some(value.as_bytes())) {
                return Err(Error::new(
                    Code::Corrupt,
                    "the receipt of a retention record is of another record",
                ));
            }
            let version = Version::decode(leaf.seq.0, leaf.timestamp_ms, value.as_bytes())?;
            if let Change::Erase(id) = version.change {
                removals.carried_out.insert(id, leaf.seq.0);
            }
            let proven =
                Proven { version, time_ms: leaf.timestamp_ms, note: receipt.checkpoint, checkpoint, signers };
            if removals.versions.insert(leaf.seq.0, proven).is_some() {
                return Err(Error::new(
                    Code::Corrupt,
                    format!("retention record {} is given twice", leaf.seq),
                ));
            }
        }
        Ok(removals)
    }

    /// The checkpoints that the versions are proven under.
    pub fn checkpoints(&self) -> impl Iterator<Item = &Checkpoint> {
        self.versions.values().map(|proven| &proven.checkpoint)
    }

    /// Counts an erased event. False unless the request `id` named it, waited for its notice, and met no hold.
    pub fn add_erased(&mut self, stream: &StreamName, seq: Seq, id: u64) -> bool {
        let erasure = self.carried_out.get(&id).and_then(|seq| self.versions.get(seq));
        let Some((asked, erasure)) = self.versions.get(&id).zip(erasure) else { return false };
        let (Change::Request(request), before) = (&asked.version.change, &erasure.version.before) else {
            return false;
        };
        self.erased_records += 1;
        self.requests.insert(request.removal(id, asked.time_ms));
        let is_same = before.requests.get(&id) == asked.version.apply(id, asked.time_ms).requests.get(&id);
        is_same && seq.0 < id && request.seqs.contains(&seq.0) && before.hold_on(stream.as_str()).is_none()
    }

    /// Looks for a version under which the last event before the range has expired.
    pub fn find_expiry(&mut self, stream: &StreamName, range: &ProvenRange) {
        self.expiry =
            self.versions.iter().find_map(|(seq, Proven { version: Version { before, change }, .. })| {
                let Change::Expire(horizons) = change else { return None };
                let (horizon, last, keep_secs) =
                    (horizons.of(stream.as_str()), range.before?, before.keep_secs(stream.as_str())?);
                let is_due = last.seq < horizon.before
                    && last.ms.saturating_add(keep_secs.saturating_mul(1_000)) <= before.time_ms;
                (is_due
                    && before
                        .policies
                        .iter()
                        .all(|binding| binding.seq < Some(*seq) && self.has_policy(binding, before)))
                .then(|| Expiry {
                    horizon,
                    events: range.counts.start,
                    policies: before.removals().collect(),
                })
            });
    }

    /// An auditor accepts a policy by its position, so the record there has to be that policy. Those before it bind until their
    /// notice is over.
    fn has_policy(&self, binding: &Binding, state: &Retention) -> bool {
        let Some((&seq, set)) = binding.seq.and_then(|seq| self.versions.get_key_value(&seq)) else {
            return false;
        };
        let is_dropped_early = |earlier: &Binding| {
            earlier.until_ms > Some(state.time_ms)
                && state.policies.iter().all(|kept| kept.seq != earlier.seq)
        };
        set.time_ms == binding.time_ms
            && matches!(&set.version.change, Change::Policy(policy) if *policy == binding.policy)
            && !set.version.apply(seq, set.time_ms).policies.iter().any(is_dropped_early)
    }

    /// Why a version may not be the ledger's, or not of its time. Fails for a forged cosignature.
    pub fn doubt(
        &self,
        trust: &Trust,
        expected: &Expected,
        now_ms: TimestampMs,
    ) -> Result<Option<String>, Rejection> {
        let (within, mut doubt) = (expected.within.unwrap_or(WITHIN_DEFAULT), None);
        for (seq, Proven { time_ms, note, signers, .. }) in &self.versions {
            let witnessed_ms = cosigned(note, trust.quorum.as_ref())?.at_ms;
            let is_late = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(*time_ms)) > within;
            if trust.quorum.is_some() && witnessed_ms.is_none_or(is_late) {
                doubt = Some(format!("witnesses did not cosign retention record {seq} in its time"));
            } else if time_ms.saturating_sub(now_ms.min(witnessed_ms.unwrap_or(now_ms))) > APART_MS_MAX {
                doubt = Some(format!("retention record {seq} is dated ahead, at {}", Iso(*time_ms)));
            } else if trust.check_current(signers).is_err() {
                doubt = Some(format!(
                    "only retired keys signed retention record {seq}: require a cosignature with --witness"
                ));
            }
        }
        Ok(doubt)
    }

    /// Adds the removals to a verdict, which holds only if the auditor has accepted them. The expiry counts if the auditor has
    /// `asked_earlier` than the range begins.
    pub fn judge(
        &self,
        mut verdict: Verdict,
        expected: &Expected,
        asked_earlier: bool,
        doubt: Option<String>,
    ) -> Result<Verdict, Rejection> {
        if self.versions.is_empty() {
            return Ok(verdict);
        }
        let expiry = self.expiry.as_ref().filter(|_| asked_earlier);
        let all: BTreeSet<_> =
            self.requests.iter().chain(expiry.into_iter().flat_map(|expiry| &expiry.policies)).collect();
        let expired = expiry.map(|Expiry { horizon, .. }| {
            format!(
                "events before position {} ({}), which have expired",
                horizon.before,
                Iso(horizon.time_ms)
            )
        });
        let erased =
            (self.erased_records > 0).then(|| format!("the values of {} erased events", self.erased_records));
        let gaps = Vec::from_iter(expired.into_iter().chain(erased));
        verdict.lines.extend(gaps.iter().map(|what| format!("not covered: {what}")));
        verdict.lines.extend(all.iter().map(|removal| format!("removed under {removal}")));
        verdict.not_covered.extend(gaps.iter().cloned());
        let document = &mut verdict.document;
        document["not_covered"] = json!(verdict.not_covered);
        document["expired_before"] = json!(self.expiry.as_ref().map(|expiry| expiry.horizon.before));
        document["expired_records"] = expiry.map_or(0, |expiry| expiry.events).into();
        document["erased_records"] = self.erased_records.into();
        document["removals"] = json!(all);
        let Some(doubt) =
            doubt.filter(|_| !all.is_empty()).or_else(|| Removal::doubt(all, expected.accept_removals))
        else {
            return Ok(verdict);
        };
        let why = format!("the evidence holds, but lacks {}: {doubt}", gaps.join(", and "));
        (document["verified"], document["problem"]) = (Json::Null, why.clone().into());
        Err(Rejection::Removed { why, document: verdict.document })
    }
}
