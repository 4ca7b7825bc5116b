//! Evidence of version 2: the stream's events with their senders, and the server's proof that joins them to digests.

use std::sync::atomic::Ordering;

use base::{
    sender::Sender,
    wire::{ERASED, EXPIRED},
};
use bytes::Bytes;
use client::{Client, ProofQuery};
use proof::{
    checkpoint::Checkpoint,
    evidence::{
        Bound, Manifest, PROOF_FILE, RECORDS_FILE, VERSION_DIGESTS, VERSION_ERASED, VERSION_ERASURE_CLAIMED,
        mark_of_line, write_erased_line, write_line_with_sender,
    },
    note::Note,
    receipt::Receipt,
    stream::{Digest, StreamProof, check::Place},
    stream_name::StreamName,
};
use types::error::Code;

use super::{
    Export, Fetched, Removed,
    bundle::Bundle,
    done, invalid, open_checkpoint,
    retention::Retention,
    witnesses::{Witnesses, least_cosigned},
};
use crate::{
    Failure, bar,
    export::{
        parse::{parse_records, split_lines},
        source::{positions, positions_and_expiry, warn_of_expiry},
    },
    patience::{until_answered, within_rate_limit},
};

/// How often an export begins, if retention removes events of its range meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// An answer of the server.
struct Proof {
    json: Bytes,
    last: Digest,
    /// Those of all receipts; the last digest's is the last.
    checkpoints: Vec<(Note, Checkpoint)>,
    retention: Retention,
    /// Whether the range has erasures whose retention records the caller may not see.
    hides_erasures: bool,
    has_earlier_events: bool,
    /// The last position of the first piece, which expires before the others.
    first_piece_seq: Option<u64>,
}

impl Proof {
    fn read(json: Bytes, stream: &StreamName, hides_erasures: bool) -> Result<Self, Failure> {
        let StreamProof { base, pieces, before, digests, retention, .. } =
            serde_json::from_slice(&json).map_err(invalid)?;
        let last = digests.last().ok_or_else(|| invalid("the proof contains no digest"))?;
        let last = Digest::decode(last.value.as_bytes()).map_err(invalid)?;
        let checkpoints = retention
            .iter()
            .chain(&digests)
            .map(|record| open_checkpoint(record.receipt.parse::<Receipt>()?.checkpoint));
        Ok(Self {
            json,
            last,
            checkpoints: checkpoints.collect::<Result<_, _>>().map_err(invalid)?,
            retention: Retention::read(&retention, stream)?,
            hides_erasures,
            has_earlier_events: base.is_some() || !before.is_empty(),
            first_piece_seq: pieces.first().map(|piece| piece.last_seq),
        })
    }
}

fn closes(digest: &Digest, until: Bound) -> bool {
    Place { seq: digest.size, ms: digest.time_ms }.reaches(until.into())
}

pub(super) async fn fetch(
    export: &Export<'_>,
    stream: &StreamName,
    witnesses: &Witnesses,
    bundle: &mut Bundle<'_>,
) -> Result<Fetched, Failure> {
    let mut until = export.args.until().map(Bound::from);
    for _ in 0..ATTEMPTS_MAX {
        match attempt(export, stream, witnesses, &mut until, bundle).await {
            Ok(Some(fetched)) => return Ok(fetched),
            Ok(None) => {}
            Err(Failure::Call(error)) if error.slug() == EXPIRED => {}
            Err(failure) => return Err(failure),
        }
        export.done.store(0, Ordering::Relaxed);
    }
    Err(Failure::Undecided(format!(
        "retention removed events of {stream} during each of {ATTEMPTS_MAX} attempts: use a later --since, or a shorter range"
    )))
}

/// None if retention has removed events since the proof was made. An open range keeps its `until` for the next attempt, which
/// then waits for no digest and no witness.
async fn attempt(
    export: &Export<'_>,
    stream: &StreamName,
    witnesses: &Witnesses,
    until: &mut Option<Bound>,
    bundle: &mut Bundle<'_>,
) -> Result<Option<Fetched>, Failure> {
    let Export { args, client, .. } = export;
    let mut query = ProofQuery {
        marks_erased: false,
        since: args.since().map(Bound::from),
        until: *until,
        every_secs: args.proof.every.map(|every| every.as_secs()),
        under: export.earlier.iter().map(|earlier| earlier.checkpoint.size()).max(),
    };
    // The range and its proof are asked for first, so that an export that is refused writes no digest.
    let (range, expired) = positions_and_expiry(args, client).await?;
    if let Some(end) = expired {
        if range.end == 0 {
            let why = "the range ends before the ledger began. Evidence selects events by time of arrival, not by their own timestamps";
            return Err(Failure::Undecided(why.to_owned()));
        }
        if range.end < end {
            return Err(Failure::Undecided(format!(
                "the whole range has expired: stream {stream} now starts at position {end}"
            )));
        }
        query.since = Some(Bound::Seq(end));
        if matches!(query.until, Some(Bound::Seq(seq)) if seq < end) {
            query.until = args.until().map(Bound::from);
        }
    }
    let is_closed = |proof: &Proof| query.until.is_some_and(|until| closes(&proof.last, until));
    let existing = ask(client, stream, query).await?.filter(is_closed);
    if existing.is_none() {
        let digest = until_answered(async || within_rate_limit(|| client.write_digest(stream)).await).await?;
        // An open range ends with this digest, whatever is written while witnesses cosign it.
        query.until = query.until.filter(|until| closes(&digest, *until)).or(Some(Bound::Seq(digest.size)));
        *until = query.until;
    }
    let closed = async || {
        let proof = ask(client, stream, query).await?;
        let proof = proof.filter(|proof| query.until.is_some_and(|until| closes(&proof.last, until)));
        proof.ok_or_else(|| invalid("the proof lacks the digest that closes the range"))
    };
    let first = match existing {
        Some(proof) => proof,
        None => closed().await?,
    };
    let proof = witnesses.wait(first, closed, |proof| least_cosigned(&proof.checkpoints)).await?;
    // The events are fetched afterwards, so they have nothing that this record calls deleted.
    let proof = with_done(export, stream, proof).await?;
    let Some(removed) = write_events(export, &proof, expired.unwrap_or(0), bundle).await? else {
        return Ok(None);
    };
    bundle.add(PROOF_FILE, &proof.json)?;
    // A wider pattern's horizon also counts for a stream that began later.
    if let Some(end) = expired.filter(|_| proof.has_earlier_events) {
        warn_of_expiry("events", end);
    }
    let version = match removed.erased {
        0 => VERSION_DIGESTS,
        _ if proof.hides_erasures => VERSION_ERASURE_CLAIMED,
        _ => VERSION_ERASED,
    };
    Ok(Some(Fetched {
        manifest: Manifest { since: query.since, ..export.manifest(version).await? },
        checkpoints: proof.checkpoints,
        removed: Removed { retention: proof.retention, ..removed },
    }))
}

/// Evidence without the record is still true, and its verdict does not claim that the erasure was completed.
async fn with_done(export: &Export<'_>, stream: &StreamName, proof: Proof) -> Result<Proof, Failure> {
    if proof.retention.erasures.is_empty() {
        return Ok(proof);
    }
    match done::add(export, serde_json::from_slice(&proof.json).map_err(invalid)?).await {
        Ok(Some(longer)) => {
            Proof::read(serde_json::to_vec(&longer).map_err(invalid)?.into(), stream, proof.hides_erasures)
        }
        Ok(None) => Ok(proof),
        Err(failure) => {
            let why = failure.message().unwrap_or_default();
            bar::say(&format!("warning: the evidence does not show whether its erasures are done: {why}"));
            Ok(proof)
        }
    }
}

/// None if the stream has no digest yet.
async fn ask(client: &Client, stream: &StreamName, query: ProofQuery) -> Result<Option<Proof>, Failure> {
    let mut answer = until_answered(async || client.stream_proof(stream, query).await).await;
    // Only this refusal tells records that are withheld from an erasure that is newer than the proof.
    let hides_erasures = answer.as_ref().is_err_and(|error| error.slug() == ERASED);
    if hides_erasures {
        let query = ProofQuery { marks_erased: true, ..query };
        answer = until_answered(async || client.stream_proof(stream, query).await).await;
    }
    match answer {
        Ok(json) => Proof::read(json, stream, hides_erasures).map(Some),
        Err(error) if error.slug() == Code::NotFound.slug() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Writes the events of the range that the proof covers, from position `start` on. None if the proof does not account for a removal.
async fn write_events(
    export: &Export<'_>,
    proof: &Proof,
    start: u64,
    bundle: &mut Bundle<'_>,
) -> Result<Option<Removed>, Failure> {
    let within = start..proof.last.size;
    let (filter, range) = (export.args.filter(), positions(export.args, export.client).await?);
    let mut transfer = export
        .client
        .record_lines(&filter, range.start.max(within.start).min(within.end)..range.end.min(within.end))
        .accepting_removed();
    let mut removed = Removed::default();
    let (mut file, mut text) = (bundle.open(RECORDS_FILE)?, Vec::new());
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        let (events, senders) = parse_records(&lines)?;
        text.clear();
        for (event, line) in events.iter().zip(split_lines(&lines)) {
            let sender = match senders.of(event.seq) {
                Sender::None => &[],
                Sender::Name(name) => name,
                // `Sender::Lost`
                _ => {
                    return Err(Failure::Undecided(format!(
                        "the sender of event {} was lost with a damaged segment: leave out --digests for this range",
                        event.seq
                    )));
                }
            };
            if let Some(mark) = mark_of_line(line) {
                if !proof.hides_erasures && !proof.retention.erasures.contains(&mark.request) {
                    return Ok(None);
                }
                write_erased_line(event, sender, &mark, &mut text);
                removed.erased += 1;
                removed.last_request = removed.last_request.max(Some(mark.request));
            } else {
                write_line_with_sender(event, sender, &mut text);
            }
        }
        file.write(&text)?;
        export.done.fetch_add(events.len() as u64, Ordering::Relaxed);
    }
    if proof.first_piece_seq.zip(transfer.expired_before()).is_some_and(|(seq, end)| seq < end) {
        return Ok(None);
    }
    bundle.keep(RECORDS_FILE, file);
    Ok(Some(removed))
}
