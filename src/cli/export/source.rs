//! Fetches the keys or records of an export on one thread, while another thread writes them.

use std::{ffi::OsString, ops::Range, os::unix::ffi::OsStringExt, sync::mpsc, thread};

use base::sender::SenderRuns;
use bytes::Bytes;
use client::{Client, RecordFilter, ScanQuery, StreamInfo, TypedRows};
use proof::{evidence::Bound, stream_name::StreamName};
use serde::de::DeserializeOwned;
use types::{Op, RESERVED_KEY_PREFIX, Record};

use super::{
    ExportArgs, format::Layout, listed, matches::fetch_matches, parse::parse_records, part::Place,
    rows::Differences,
};
use crate::{Failure, bar, patience::until_answered, runtime, streams};

/// The server's own maximum.
const PAGE_KEYS_MAX: usize = 10_000;

/// Pages of keys or of columns that wait to be written; each has megabytes.
const PAGES_AHEAD: usize = 2;

/// Batches of records that wait to be written; each is one read from the socket, or one line.
const BATCHES_AHEAD: usize = 4;

pub(super) enum Batch {
    Records(Vec<Record>, SenderRuns),
    /// Whole lines of NDJSON, as the server sent them.
    Lines(Bytes),
    /// The cells of `--columns`.
    Rows(TypedRows),
}

/// Takes each batch with the cursor behind it.
pub(super) type Sender = mpsc::SyncSender<(Batch, Option<String>)>;

/// Hands `write` every batch from `start` on, each with the place behind it.
pub(super) fn each_batch(
    args: &ExportArgs,
    client: &Client,
    layout: Layout,
    start: Option<Place>,
    mut write: impl FnMut(&Batch, Option<Place>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (cursor, seen) = start.map(|place| (place.cursor, place.seen)).unzip();
    let client = client.in_one_history(seen.flatten());
    let client = &if args.columns.is_empty() { client } else { client.reusing_buffers() };
    thread::scope(|scope| {
        let (sender, batches) = mpsc::sync_channel(if args.is_records() && args.columns.is_empty() {
            BATCHES_AHEAD
        } else {
            PAGES_AHEAD
        });
        let fetching = scope.spawn(move || match args.is_records() {
            true if args.is_search() => {
                runtime()?.block_on(fetch_matches(args, client, layout, cursor, &sender))
            }
            true => runtime()?.block_on(fetch_records(args, client, layout, cursor, &sender)),
            false => runtime()?.block_on(fetch_keys(args, client, cursor, &sender)),
        });
        // Dropping the receiver after a failed write stops the other thread.
        let written = batches.into_iter().try_for_each(|(batch, cursor)| {
            write(
                &batch,
                cursor.map(|cursor| Place {
                    cursor,
                    seen: client.seen(),
                    differences: Differences::default(),
                }),
            )
        });
        let fetched = fetching
            .join()
            .unwrap_or_else(|_| Err(Failure::Undecided("the export was interrupted".to_owned())));
        written.and(fetched)
    })
}

async fn fetch_keys(
    args: &ExportArgs,
    client: &Client,
    cursor: Option<String>,
    sender: &Sender,
) -> Result<(), Failure> {
    let mut query = ScanQuery {
        prefix: args.filter().prefix,
        start: args.start.clone().map(OsString::into_vec),
        end: args.end.clone().map(OsString::into_vec),
        limit: Some(PAGE_KEYS_MAX),
        cursor,
        ..ScanQuery::default()
    };
    query.at = match &args.at {
        Some(typed) if query.cursor.is_none() => Some(typed.moment.last_by(client, &query.prefix).await?),
        _ => None,
    };
    loop {
        let page = until_answered(async || client.scan(&query).await).await?;
        query.cursor.clone_from(&page.next_cursor);
        let items = page.items.into_iter().filter(|item| !item.key.starts_with(RESERVED_KEY_PREFIX));
        let records = items.map(|item| Record {
            seq: item.seq,
            op: Op::Put,
            timestamp_ms: item.timestamp_ms.unwrap_or_default(),
            key: item.key,
            value: item.value.unwrap_or_default(),
        });
        if sender.send((Batch::Records(records.collect(), SenderRuns::default()), page.next_cursor)).is_err()
            || query.cursor.is_none()
        {
            return Ok(());
        }
    }
}

async fn fetch_records(
    args: &ExportArgs,
    client: &Client,
    layout: Layout,
    cursor: Option<String>,
    sender: &Sender,
) -> Result<(), Failure> {
    let (range, expired) = match cursor {
        Some(cursor) => (read_cursor(args, &cursor)?, None),
        None => positions_and_expiry(args, client).await?,
    };
    let filter = args.filter();
    if let Some(end) = expired {
        warn_of_expired_streams(client, &filter, &range, end).await;
    }
    let (mut transfer, mut erased) = (client.record_lines(&filter, range.clone()).accepting_removed(), 0);
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        erased += memchr::memmem::find_iter(&lines, b"}}\n").count();
        let batch = match layout {
            Layout::Ndjson => Batch::Lines(lines),
            _ => parse_records(&lines).map(|(records, senders)| Batch::Records(records, senders))?,
        };
        if sender.send((batch, serde_json::to_string(&transfer.remaining()).ok())).is_err() {
            break;
        }
    }
    // Events may have expired meanwhile, or since the run that this one resumes.
    if let Some(end) = transfer.expired_before().filter(|end| Some(*end) > expired) {
        warn_of_expired_streams(client, &filter, &range, end).await;
    }
    if erased > 0 {
        let how = match layout {
            Layout::Ndjson => "their lines have the field \"erased\" instead of a value",
            _ => "they are exported as empty; only NDJSON marks them as erased",
        };
        bar::say(&format!("warning: erased values: {erased}; {how}"));
    }
    Ok(())
}

/// Without `--stream`, `end` is the furthest horizon of any stream, so the warning says which streams it is about.
async fn warn_of_expired_streams(client: &Client, filter: &RecordFilter, range: &Range<u64>, end: u64) {
    let Some(known) = streams::known(client).await else { return warn_of_expiry("events", end) };
    if let Some(stream) = &filter.stream {
        // A wider pattern's horizon also applies to a stream that began later, and lost nothing.
        if !known.iter().any(|info| info.stream == *stream && info.first_seq.0 >= end) {
            warn_of_expiry("events", end);
        }
        return;
    }
    warn_of_expired_among(known, range, |stream| {
        stream.prefix().starts_with(&filter.prefix) || filter.prefix.starts_with(stream.prefix())
    });
}

/// Names the exported streams that have had events in `range` which have expired.
pub(super) fn warn_of_expired_among(
    mut known: Vec<StreamInfo>,
    range: &Range<u64>,
    is_exported: impl Fn(&StreamName) -> bool,
) {
    known.retain(|info| {
        info.first_seq.0.max(range.start) < info.expired_before.0.min(range.end)
            && range.start <= info.last_seq.0
            && is_exported(&info.stream)
    });
    if let Some(end) = known.iter().map(|info| info.expired_before.0).max() {
        warn_of_expiry(&format!("events of {}", listed(known.iter().map(|info| info.stream.as_str()))), end);
    }
}

pub(super) fn warn_of_expiry(events: &str, end: u64) {
    bar::say(&format!(
        "warning: {events} before position {end} have expired under the retention policy, and are left out"
    ));
}

pub(super) fn read_cursor<T: DeserializeOwned>(args: &ExportArgs, cursor: &str) -> Result<T, Failure> {
    serde_json::from_str(cursor)
        .map_err(|_| Failure::Usage(format!("{}.part.json is corrupt: remove it", args.file.display())))
}

/// The positions that `--since` and `--until` stand for now.
pub(super) async fn positions(args: &ExportArgs, client: &Client) -> Result<Range<u64>, Failure> {
    Ok(positions_and_expiry(args, client).await?.0)
}

/// As [`positions`], with the end of the expired events among them.
pub(super) async fn positions_and_expiry(
    args: &ExportArgs,
    client: &Client,
) -> Result<(Range<u64>, Option<u64>), Failure> {
    let (filter, since, until) =
        (args.filter(), args.since().map(Bound::from), args.until().map(Bound::from));
    Ok(until_answered(async || client.record_range_and_expiry(&filter, since, until).await).await?)
}
