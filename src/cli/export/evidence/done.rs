//! Adds the retention record that calls a bundle's erasures done. Without it, the bundle would verify with the erased values put back.
//!
//! A verifier that doubts any retention record doubts the bundle. So the record is added only under a checkpoint that has all the
//! signatures of another retention record's.

use std::collections::BTreeSet;

use client::{Client, RecordFilter};
use proof::{
    checkpoint::Checkpoint,
    note::{Note, NoteSignature},
    receipt::Receipt,
    retention::{Change, Version},
    stream::{ConsistencyProof, ProvenDigest, StreamProof, check::Place},
};
use scribe_verify::started_ms;
use types::WITNESSED_KEY_PREFIX;
use verify::ConsistencyAnswer;

use super::{
    Export, get, invalid,
    leaves::{checkpoint, inclusion_proof},
    open_checkpoint,
    witnesses::{cosigners, newest_cosigned},
};
use crate::{Failure, export::parse::parse_records, patience::until_answered, verify::removals::Removals};

/// A later cosignature could miss an auditor's `--within 3h`, which hourly digests allow.
const COSIGNED_WITHIN_MS: u64 = 2 * 3_600_000;

/// `proof` with that record. None if it has no erasure that is done and not yet shown as such.
pub(super) async fn add(export: &Export<'_>, mut proof: StreamProof) -> Result<Option<StreamProof>, Failure> {
    let Export { client, args, .. } = export;
    let (mut erasures, mut notes) = (Vec::new(), Vec::new());
    for ProvenDigest { value, receipt, .. } in &proof.retention {
        let Receipt { index, checkpoint: note, .. } = receipt.parse().map_err(invalid)?;
        let Version { before, change } = serde_json::from_str(value).map_err(invalid)?;
        erasures.retain(|erasure| before.done.is_none_or(|done| done.removal < *erasure));
        erasures.extend(matches!(change, Change::Erase(_)).then_some(index));
        notes.push(note);
    }
    if erasures.is_empty() {
        return Ok(None);
    }
    let end = until_answered(async || client.ledger_end(&args.filter()).await).await?.0;
    let newest = checkpoint(client, end).await?;
    let found = Removals::new(&newest.1, async |path: &str| {
        until_answered(async || client.get_bytes(path).await).await
    })
    .first_done(&erasures)
    .await?;
    let Some(found) = found else { return Ok(None) };

    let seq = found.record.seq;
    let is_usable = |(note, checkpoint): &(Note, Checkpoint)| {
        seq < checkpoint.size() && notes.iter().any(|other| has_signers_of(note, other))
    };
    let signed = match notes.iter().all(|note| cosigners(note).is_empty()) {
        true => Some(newest).filter(is_usable),
        false => cosigned_in_time(client, found.record, end, is_usable).await?,
    };
    let (note, checkpoint) = signed.ok_or_else(|| {
        Failure::Undecided(format!(
            "the keys and witnesses of this evidence did not sign record {seq} in time"
        ))
    })?;
    let hashes = inclusion_proof(client, seq, checkpoint.size()).await?;
    let receipt = Receipt { leaf: found.leaf.encode(), index: seq, hashes, checkpoint: note };
    let value = String::from_utf8(found.version.encode()).map_err(invalid)?;
    proof.retention.push(ProvenDigest::new(value, receipt.to_string()));
    proof.history = Some(history(client, &proof).await?);
    Ok(Some(proof))
}

fn has_signers_of(note: &Note, other: &Note) -> bool {
    let has = |wanted: &NoteSignature| {
        note.signatures().iter().any(|line| line.name() == wanted.name() && line.key_id() == wanted.key_id())
    };
    other.signatures().iter().all(has)
}

/// The first usable checkpoint that witnesses cosigned soon after `record`. The ledger keeps those of its rounds as records.
async fn cosigned_in_time(
    client: &Client,
    record: Place,
    end: u64,
    is_usable: impl Fn(&(Note, Checkpoint)) -> bool,
) -> Result<Option<(Note, Checkpoint)>, Failure> {
    let deadline_ms = record.ms.saturating_add(COSIGNED_WITHIN_MS);
    let filter = RecordFilter { prefix: WITNESSED_KEY_PREFIX.to_vec(), ..RecordFilter::default() };
    let mut transfer = client.record_lines(&filter, record.seq..end).accepting_removed();
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        for kept in parse_records(&lines)?.0 {
            if kept.timestamp_ms > deadline_ms {
                return Ok(None);
            }
            let signed = Note::parse(&kept.value).and_then(open_checkpoint).map_err(invalid)?;
            if is_usable(&signed) {
                return Ok(Some(signed));
            }
        }
    }
    Ok(newest_cosigned(client).await?.into_iter().find(is_usable).filter(|_| started_ms() <= deadline_ms))
}

/// [`StreamProof::history`] for the records that `proof` has now.
async fn history(client: &Client, proof: &StreamProof) -> Result<Vec<ConsistencyProof>, Failure> {
    let size = |record: &ProvenDigest| {
        let receipt: Receipt = record.receipt.parse()?;
        open_checkpoint(receipt.checkpoint).map(|(_, checkpoint)| checkpoint.size())
    };
    let sizes = proof.retention.iter().chain(proof.digests.last()).map(size);
    let mut sizes = sizes.collect::<Result<BTreeSet<_>, _>>().map_err(invalid)?;
    let (to, mut ties) = (sizes.pop_last().unwrap_or(0), Vec::new());
    for from in sizes {
        let answer = get(client, &format!("/api/v1/proofs/consistency?from={from}&to={to}")).await?;
        ties.push(ConsistencyProof::new(from, to, ConsistencyAnswer::read(answer).map_err(invalid)?.hashes));
    }
    Ok(ties)
}
