//! `scribe export --evidence`: fetches a bundle, then checks it as the auditor will (`crate::verify::evidence`).

use std::{
    fs,
    io::{self, Write},
    ops::Range,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::{StreamExt, stream};
use serde_json::{Value as Json, json};

use super::{
    ExportArgs,
    output::{create_private_dir, open_part},
    parse::parse_records,
    part::Part,
    source::positions,
};
use crate::{
    cli::{
        Failure, bar,
        patience::until_answered,
        print::{Format, Printer},
        runtime,
        verify::failure,
    },
    client::{Client, ClientError, error::TIMED_OUT},
    proof::{
        Hash, ProofError,
        bundle::decode_entries,
        checkpoint::Checkpoint,
        note::Note,
        tile::{TILE_WIDTH, Tile, TilePath},
    },
    verify::{
        CHECKPOINT_FILE, InclusionAnswer, RecordAnswer,
        evidence::{
            self, Bound, CLOCK_WARNING_FILE, FILES, INTERNAL_FILE, LEAVES_FILE, MANIFEST_FILE, Manifest,
            RECORDS_FILE, VERSION, write_line,
        },
        keys,
    },
};

const TILES_IN_FLIGHT: usize = 8;

/// Returns the number of records.
pub(super) fn run<W: Write>(
    dir: &Path,
    args: &ExportArgs,
    client: &Client,
    clock_warning: Option<&str>,
    printer: &mut Printer<W>,
) -> Result<u64, Failure> {
    let name = dir.display();
    // A backup, for one, has a checkpoint file of its own.
    if let Some(file) = FILES.iter().find(|file| dir.join(file).exists())
        && !evidence::is_bundle(dir)
    {
        return Err(Failure::Usage(format!(
            "{name} has a file {file} and is not evidence: choose another directory"
        )));
    }
    let done = AtomicU64::new(0);
    bar::watched(None, "records", &done, || {
        runtime()?.block_on(write_bundle(dir, args, client, clock_warning, &done))
    })?;
    let proven = evidence::verify(dir, &[])
        .map_err(|error| failure(error).and("the exported evidence does not verify"))?;
    if let Some(until) = proven.manifest.until.filter(|until| !proven.covers_until(*until)) {
        bar::say(&format!(
            "warning: the ledger has no record at or after {until} yet, so the evidence is complete only up to its checkpoint"
        ));
    }
    if clock_warning.is_some() {
        bar::say(
            "warning: this evidence is not known to be complete for its range of time, and scribe verify will say so",
        );
    }
    let (records, keys) = (proven.records, proven.signers);
    match printer.format() {
        Format::Json => printer.document(&json!({ "records": records, "evidence": name.to_string(), "signers": keys, "clock_warning": clock_warning })),
        Format::Table => printer.text(&format!(
            "{records} records and their evidence are in {name}; check them with\n  scribe verify {name} --key {}\n",
            keys.join(" --key ")
        )),
    }?;
    Ok(records)
}

async fn write_bundle(
    dir: &Path,
    args: &ExportArgs,
    client: &Client,
    clock_warning: Option<&str>,
    done: &AtomicU64,
) -> Result<(), Failure> {
    let (note, size) = checkpoint(client, positions(args, client).await?.end).await?;
    // The checkpoint may cover records that have arrived in the range since the first lookup.
    let range = positions(args, client).await?;
    let range = range.start.min(size)..range.end.min(size);
    let leaves = range.start.saturating_sub(1)..(range.end + 1).min(size);
    let keys = keys(get(client, "/api/v1/keys").await?).map_err(invalid)?;
    let manifest = Manifest {
        version: VERSION,
        stream: args.stream.as_ref().map(ToString::to_string),
        since: args.since().map(Bound::from),
        until: args.until().map(Bound::from),
        keys: keys.iter().map(ToString::to_string).collect(),
        first_proof: inclusion_proof(client, leaves.start, size).await?,
        last_proof: inclusion_proof(client, leaves.end.saturating_sub(1), size).await?,
    };

    create_private_dir(dir)?;
    let open = |name| open_part(&dir.join(name), "");
    let mut files = [open(MANIFEST_FILE)?, open(CHECKPOINT_FILE)?, open(LEAVES_FILE)?, open(RECORDS_FILE)?];
    let mut internal = args.stream.is_none().then(|| open(INTERNAL_FILE)).transpose()?;
    let [manifest_file, checkpoint_file, leaves_file, records_file] = &mut files;
    manifest_file.write(&serde_json::to_vec_pretty(&manifest).map_err(io::Error::from)?)?;
    checkpoint_file.write(note.to_string().as_bytes())?;
    write_leaves(client, leaves, size, leaves_file).await?;
    write_records(args, client, range, records_file, &mut internal, done).await?;
    // From here on an older bundle in the directory is replaced. The warning comes first and goes last, so that a bundle
    // that needs it is never without it.
    if let Some(warning) = clock_warning {
        let mut file = open(CLOCK_WARNING_FILE)?;
        file.write(format!("{warning}\n").as_bytes())?;
        file.finish()?;
    }
    if internal.is_none() {
        let _ = fs::remove_file(dir.join(INTERNAL_FILE));
    }
    files.iter_mut().chain(&mut internal).try_for_each(Part::finish)?;
    if clock_warning.is_none() {
        let _ = fs::remove_file(dir.join(CLOCK_WARNING_FILE));
    }
    Ok(())
}

/// A checkpoint of at least `end` records, and its size. A cosigned one is preferred if it proves as much.
async fn checkpoint(client: &Client, end: u64) -> Result<(Note, u64), Failure> {
    let newest = until_answered(async || match parse_checkpoint(&client.get_bytes("/checkpoint").await?) {
        Ok((_, size)) if size < end => {
            Err(ClientError::local(TIMED_OUT, format!("no checkpoint covers {end} records yet")))
        }
        parsed => Ok(parsed),
    });
    let newest = newest.await?.map_err(invalid)?;
    let size_min = newest.1.min(end + 1);
    let cosigned = get(client, "/api/v1/checkpoints/cosigned").await?;
    let notes = cosigned["checkpoints"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let usable =
        notes.flat_map(|note| parse_checkpoint(note.as_bytes())).filter(|(_, size)| *size >= size_min);
    Ok(usable.max_by_key(|(note, _)| note.signatures().len()).unwrap_or(newest))
}

fn parse_checkpoint(bytes: &[u8]) -> Result<(Note, u64), ProofError> {
    let note = Note::parse(bytes)?;
    let size = note.text().parse::<Checkpoint>()?.size();
    Ok((note, size))
}

async fn inclusion_proof(client: &Client, seq: u64, size: u64) -> Result<Vec<Hash>, Failure> {
    if size == 0 {
        return Ok(Vec::new());
    }
    let answer = get(client, &format!("/api/v1/proofs/inclusion/{seq}?size={size}")).await?;
    Ok(InclusionAnswer::read(answer).map_err(invalid)?.siblings)
}

async fn write_leaves(
    client: &Client,
    leaves: Range<u64>,
    size: u64,
    file: &mut Part,
) -> Result<(), Failure> {
    let width = u64::from(TILE_WIDTH);
    let tiles =
        (leaves.start / width..leaves.end.div_ceil(width)).filter_map(|index| Tile::of_tree(0, index, size));
    let requests = tiles.map(|tile| async move {
        let path = format!("/tile/{}", TilePath::Entries(tile));
        (tile, until_answered(async || client.get_bytes(&path).await).await)
    });
    let mut responses = stream::iter(requests).buffered(TILES_IN_FLIGHT);
    while let Some((tile, bytes)) = responses.next().await {
        let bytes = bytes?;
        let entries = (tile.index() * width..).zip(decode_entries(tile, &bytes).map_err(invalid)?);
        let wanted: Vec<_> = entries.filter(|(seq, _)| leaves.contains(seq)).map(|(_, leaf)| leaf).collect();
        file.write(&wanted.concat())?;
    }
    Ok(())
}

async fn write_records(
    args: &ExportArgs,
    client: &Client,
    range: Range<u64>,
    file: &mut Part,
    internal: &mut Option<Part>,
    done: &AtomicU64,
) -> Result<(), Failure> {
    let filter = args.filter();
    let mut transfer = client.record_lines(&filter, range.clone());
    let (mut next, mut text) = (range.start, Vec::new());
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        text.clear();
        for record in parse_records(&lines)?.0 {
            write_internal_keys(client, next..record.seq.0, internal).await?;
            next = record.seq.0.saturating_add(1);
            write_line(&record, &mut text);
            done.fetch_add(1, Ordering::Relaxed);
        }
        file.write(&text)?;
    }
    write_internal_keys(client, next..range.end, internal).await
}

/// Accounts for positions that the server left out: their keys prove that they are the ledger's own records.
async fn write_internal_keys(
    client: &Client,
    gap: Range<u64>,
    file: &mut Option<Part>,
) -> Result<(), Failure> {
    let Some(file) = file else { return Ok(()) };
    for seq in gap {
        let record =
            RecordAnswer::read(get(client, &format!("/api/v1/records/{seq}")).await?).map_err(invalid)?;
        file.write(format!("{seq} {}\n", BASE64_STANDARD.encode(record.key)).as_bytes())?;
    }
    Ok(())
}

async fn get(client: &Client, path: &str) -> Result<Json, ClientError> {
    until_answered(async || client.get_json(path).await).await
}

fn invalid(error: ProofError) -> Failure {
    Failure::Undecided(format!("invalid response from the server: {error}"))
}
