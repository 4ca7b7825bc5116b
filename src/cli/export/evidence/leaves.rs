//! Evidence of version 1: the records, and the leaves of all positions in their range.

use std::{ops::Range, sync::atomic::Ordering};

use base64::{Engine, prelude::BASE64_STANDARD};
use client::{Client, ClientError, error::TIMED_OUT};
use futures_util::{StreamExt, stream};
use proof::{
    Hash,
    bundle::decode_entries,
    checkpoint::Checkpoint,
    evidence::{INTERNAL_FILE, LEAVES_FILE, Manifest, RECORDS_FILE, VERSION, mark_of_line, write_line},
    leaf::LEAF_BYTES,
    note::Note,
    retention::Removed,
    tile::{TILE_WIDTH, Tile, TilePath},
};
use verify::{InclusionAnswer, RecordAnswer};

use super::{
    Export, Fetched,
    bundle::Bundle,
    get, invalid, open_checkpoint,
    witnesses::{Witnesses, cosigners, newest_cosigned},
};
use crate::{
    Failure, bar,
    export::{
        parse::{parse_records, split_lines},
        part::Part,
        source::positions,
    },
    patience::until_answered,
};

const TILES_IN_FLIGHT: usize = 8;

/// From this size of the leaves on, a proof by digests is far smaller.
const LARGE_BYTES: u64 = 1_000_000;

pub(super) async fn fetch(
    export: &Export<'_>,
    witnesses: &Witnesses,
    bundle: &mut Bundle<'_>,
) -> Result<Fetched, Failure> {
    let Export { args, client, .. } = *export;
    // Only a record after the range closes it, so the checkpoint has to cover one if the ledger has one.
    let range_end = positions(args, client).await?.end;
    let ledger_end = until_answered(async || client.ledger_end(&args.filter()).await).await?;
    let covering = async || checkpoint(client, ledger_end.0.min(range_end.saturating_add(1))).await;
    let (note, checkpoint) = witnesses.wait(covering().await?, covering, |(note, _)| Some(note)).await?;
    let size = checkpoint.size();
    // The checkpoint may cover records that have arrived in the range since the first lookup.
    let range = positions(args, client).await?;
    let range = range.start.min(size)..range.end.min(size);
    let leaves = range.start.saturating_sub(1)..(range.end + 1).min(size);
    bar::say(&size_notice(leaves.end - leaves.start, args.stream.is_some()));
    let manifest = Manifest {
        first_proof: inclusion_proof(client, leaves.start, size).await?,
        last_proof: inclusion_proof(client, leaves.end.saturating_sub(1), size).await?,
        ..export.manifest(VERSION).await?
    };
    let mut file = bundle.open(LEAVES_FILE)?;
    write_leaves(client, leaves, size, &mut file).await?;
    bundle.keep(LEAVES_FILE, file);
    write_records(export, range, bundle).await?;
    Ok(Fetched { manifest, checkpoints: vec![(note, checkpoint)], removed: super::Removed::default() })
}

fn size_notice(leaves: u64, is_of_stream: bool) -> String {
    let bytes = leaves.saturating_mul(LEAF_BYTES as u64);
    let unit = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "KB")]
        .into_iter()
        .find(|(unit, _)| bytes as f64 >= *unit);
    let size = unit.map_or_else(
        || format!("{bytes} bytes"),
        |(unit, name)| format!("{:.1} {name}", bytes as f64 / unit),
    );
    let advice = if is_of_stream && bytes >= LARGE_BYTES {
        ". With --digests the proof is far smaller, and has no hashes of other streams' events"
    } else {
        ""
    };
    format!(
        "the proof adds {size} to the export: it has hashes of every ledger record in the range ({leaves} in total){advice}"
    )
}

/// A checkpoint of at least `size_min` records: that with the most witnesses, and of those the newest.
pub(super) async fn checkpoint(client: &Client, size_min: u64) -> Result<(Note, Checkpoint), Failure> {
    let newest = until_answered(async || {
        match Note::parse(&client.get_bytes("/checkpoint").await?).and_then(open_checkpoint) {
            Ok((_, checkpoint)) if checkpoint.size() < size_min => {
                Err(ClientError::local(TIMED_OUT, format!("no checkpoint covers {size_min} records yet")))
            }
            parsed => Ok(parsed),
        }
    });
    let newest = newest.await?.map_err(invalid)?;
    let usable =
        newest_cosigned(client).await?.into_iter().filter(|(_, checkpoint)| checkpoint.size() >= size_min);
    Ok(usable.max_by_key(|(note, checkpoint)| (cosigners(note).len(), checkpoint.size())).unwrap_or(newest))
}

pub(super) async fn inclusion_proof(client: &Client, seq: u64, size: u64) -> Result<Vec<Hash>, Failure> {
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
    export: &Export<'_>,
    range: Range<u64>,
    bundle: &mut Bundle<'_>,
) -> Result<(), Failure> {
    let (client, filter) = (export.client, export.args.filter());
    let mut file = bundle.open(RECORDS_FILE)?;
    let mut internal = filter.stream.is_none().then(|| bundle.open(INTERNAL_FILE)).transpose()?;
    let mut transfer = client.record_lines(&filter, range.clone());
    let (mut next, mut text) = (range.start, Vec::new());
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        text.clear();
        // The lines of version 1 have no sender.
        for (record, line) in parse_records(&lines)?.0.into_iter().zip(split_lines(&lines)) {
            if let Some(mark) = mark_of_line(line) {
                let erased = Removed::Erased(mark).error(record.seq);
                return Err(Failure::Undecided(format!(
                    "{}; export a single stream with --stream NAME --digests",
                    erased.message()
                )));
            }
            write_internal_keys(client, next..record.seq.0, &mut internal).await?;
            next = record.seq.0.saturating_add(1);
            write_line(&record, &mut text);
            export.done.fetch_add(1, Ordering::Relaxed);
        }
        file.write(&text)?;
    }
    write_internal_keys(client, next..range.end, &mut internal).await?;
    bundle.keep(RECORDS_FILE, file);
    if let Some(file) = internal {
        bundle.keep(INTERNAL_FILE, file);
    }
    Ok(())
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
