//! Evidence of version 2: the stream's events with their senders, and the server's proof that joins them to digests.

use std::sync::atomic::Ordering;

use base::sender::Sender;
use bytes::Bytes;
use client::{Client, ClientError, ProofQuery};
use proof::{
    error::Code,
    evidence::{
        Bound, Manifest, PROOF_FILE, RECORDS_FILE, VERSION_DIGESTS, VERSION_ERASED, mark_of_line,
        write_erased_line, write_line_with_sender,
    },
    proof::{
        checkpoint::Checkpoint,
        note::Note,
        receipt::Receipt,
        stream::{Digest, StreamProof, check::Place},
    },
    stream_name::StreamName,
};

use super::{Export, Fetched, bundle::Bundle, invalid, open_checkpoint, witnesses::Witnesses};
use crate::cli::{
    Failure,
    export::{
        parse::{parse_records, split_lines},
        source::{positions, positions_and_expiry, warn_of_expiry},
    },
    patience::{until_answered, within_rate_limit},
};

/// An answer of the server.
struct Proof {
    json: Bytes,
    last: Digest,
    /// Those of all receipts; the last digest's is the last.
    checkpoints: Vec<(Note, Checkpoint)>,
}

impl Proof {
    fn read(json: Bytes) -> Result<Self, Failure> {
        let StreamProof { digests, retention, .. } = serde_json::from_slice(&json).map_err(invalid)?;
        let last = digests.last().ok_or_else(|| invalid("a proof without a digest"))?;
        let last = Digest::decode(last.value.as_bytes()).map_err(invalid)?;
        let checkpoints = retention
            .iter()
            .chain(&digests)
            .map(|record| open_checkpoint(record.receipt.parse::<Receipt>()?.checkpoint));
        Ok(Self { json, last, checkpoints: checkpoints.collect::<Result<_, _>>().map_err(invalid)? })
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
    let Export { args, client, .. } = export;
    let mut query = ProofQuery {
        since: args.since().map(Bound::from),
        until: args.until().map(Bound::from),
        every_secs: args.proof.every.map(|every| every.as_secs()),
        under: export.earlier.iter().map(|earlier| earlier.checkpoint.size()).max(),
    };
    // The range and its proof are asked for first, so that an export that is refused writes no digest.
    let (range, expired) = positions_and_expiry(args, client).await?;
    if let Some(end) = expired {
        if range.end < end {
            return Err(Failure::Undecided(format!(
                "the whole range has expired: {stream} is kept from position {end} on"
            )));
        }
        warn_of_expiry(end);
        query.since = Some(Bound::Seq(end));
    }
    let is_closed = |proof: &Proof| query.until.is_some_and(|until| closes(&proof.last, until));
    let existing = ask(client, stream, query).await?.filter(is_closed);
    if existing.is_none() {
        let written = until_answered(async || within_rate_limit(|| client.write_digest(stream)).await).await;
        let digest = written.map_err(|error| refusal(client, error))?;
        // An open range ends with this digest, whatever is written while witnesses cosign it.
        query.until = query.until.filter(|until| closes(&digest, *until)).or(Some(Bound::Seq(digest.size)));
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
    let Proof { json, last, checkpoints } =
        witnesses.wait(first, closed, |proof| proof.checkpoints.last().map(|(note, _)| note)).await?;
    bundle.add(PROOF_FILE, &json)?;
    let version = write_events(export, expired.unwrap_or(0)..last.size, bundle).await?;
    Ok(Fetched { manifest: Manifest { since: query.since, ..export.manifest(version).await? }, checkpoints })
}

/// None if the stream has no digest yet.
async fn ask(client: &Client, stream: &StreamName, query: ProofQuery) -> Result<Option<Proof>, Failure> {
    match until_answered(async || client.stream_proof(stream, query).await).await {
        Ok(json) => Proof::read(json).map(Some),
        Err(error) if error.slug() == Code::NotFound.slug() => Ok(None),
        Err(error) => Err(refusal(client, error)),
    }
}

fn refusal(client: &Client, error: ClientError) -> Failure {
    match error.status() {
        Some(404) => Failure::Usage(format!(
            "{} is too old for stream digests: upgrade it, or leave out --digests",
            client.authority()
        )),
        // The server's 409, for a range from before digests, itself says to leave out the flag.
        _ => error.into(),
    }
}

/// Writes the events of the range that lie `within` these positions. Gives the version that the bundle needs.
async fn write_events(
    export: &Export<'_>,
    within: std::ops::Range<u64>,
    bundle: &mut Bundle<'_>,
) -> Result<u32, Failure> {
    let (filter, range) = (export.args.filter(), positions(export.args, export.client).await?);
    let mut transfer = export
        .client
        .record_lines(&filter, range.start.max(within.start).min(within.end)..range.end.min(within.end))
        .accepting_removed();
    let mut version = VERSION_DIGESTS;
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
                write_erased_line(event, sender, &mark, &mut text);
                version = VERSION_ERASED;
            } else {
                write_line_with_sender(event, sender, &mut text);
            }
        }
        file.write(&text)?;
        export.done.fetch_add(events.len() as u64, Ordering::Relaxed);
    }
    bundle.keep(RECORDS_FILE, file);
    Ok(version)
}
