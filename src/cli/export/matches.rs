//! Fetches the events of `--query` and `--time-field`, page by page.

use std::ops::Range;

use client::{Client, ClientError, Search, TypedRows};
use serde::{Deserialize, Serialize};
use types::{Seq, TimestampMs};

use super::{
    ExportArgs,
    format::Layout,
    source::{Batch, Sender, read_cursor, warn_of_expired_among},
};
use crate::{
    Failure, bar,
    patience::until_answered,
    selection::{Warnings, warn_without_time},
    streams,
    table::Table,
};

/// Where a later run resumes. It has the times, because relative ones would have moved by then.
#[derive(Serialize, Deserialize)]
struct Cursor {
    remaining: Range<u64>,
    since_ms: Option<TimestampMs>,
    until_ms: Option<TimestampMs>,
    without_time: u64,
    /// Of a search by time.
    after: Option<String>,
    /// The first range in which events have expired before they were read. A later run no longer meets it, and has to warn of it.
    overtaken: Option<Range<u64>>,
}

/// Whether a member of 0.1.6 has refused `format=rows`.
fn lacks_types(error: &ClientError) -> bool {
    error.status() == Some(400) && error.detail().starts_with("format must be json or ndjson")
}

async fn next_batch(
    search: &mut Search,
    table: Option<&Table>,
    layout: Layout,
) -> Result<Option<Batch>, ClientError> {
    let Some(Table { columns, .. }) = table else {
        return Ok(search
            .next(usize::MAX)
            .await?
            .map(|events| Batch::Records(events, search.senders().clone())));
    };
    let rows = match search.next_typed_rows(columns).await {
        // CSV needs no types, so it works throughout a rolling upgrade.
        Err(error) if lacks_types(&error) && matches!(layout, Layout::Delimited(_)) => {
            let rows = search.next_rows(usize::MAX, columns).await?;
            rows.map(|rows| TypedRows::of_texts(&rows, columns.names().len()))
        }
        Err(error) if lacks_types(&error) => {
            let why = "the server is older than this scribe, and cannot tell the types of columns: use --server with an \
                       upgraded member, or export CSV";
            return Err(error.with_detail(why.to_owned()));
        }
        rows => rows?,
    };
    Ok(rows.map(Batch::Rows))
}

pub(super) async fn fetch_matches(
    args: &ExportArgs,
    client: &Client,
    layout: Layout,
    cursor: Option<String>,
    sender: &Sender,
) -> Result<(), Failure> {
    let selection = args.selection()?;
    let (mut query, mut without_time_before) = (selection.search(&args.question()?.logql), 0);
    // The positions that earlier pages have left, and the first such range in which events have expired before they were read.
    let (mut left, mut overtaken) = (None, None);
    if let Some(cursor) = cursor {
        let Cursor { remaining, since_ms, until_ms, without_time, after, overtaken: earlier } =
            read_cursor(args, &cursor)?;
        (query.cursor, left, overtaken) = (after, Some(remaining.clone()), earlier);
        (query.from, query.to) = (Some(Seq(remaining.start)), Some(Seq(remaining.end)));
        (query.since_ms, query.until_ms, without_time_before) = (since_ms, until_ms, without_time);
    }
    let (since_ms, until_ms) = (query.since_ms, query.until_ms);
    let (mut search, mut warnings) = (client.search(query), Warnings::default());
    let table = args.table()?;
    while let Some(batch) =
        until_answered(async || next_batch(&mut search, table.as_ref(), layout).await).await?
    {
        warnings.say(search.warnings());
        overtaken = overtaken.or(left.filter(|_| search.may_lack_expired()));
        left = search.remaining().map(|left| left.start.0..left.end.0);
        let without_time = without_time_before + search.without_time();
        let cursor = search.remaining().and_then(|Range { start, end }| {
            serde_json::to_string(&Cursor {
                remaining: start.0..end.0,
                since_ms,
                until_ms,
                without_time,
                after: search.cursor().map(Into::into),
                overtaken: overtaken.clone(),
            })
            .ok()
        });
        if sender.send((batch, cursor)).is_err() {
            return Ok(());
        }
    }
    if let Some(range) = overtaken {
        match streams::known(client).await {
            Some(known) => warn_of_expired_among(known, &range, |stream| {
                selection
                    .selector
                    .as_ref()
                    .is_none_or(|selector| selector.matches(stream.as_str()) != Ok(false))
            }),
            None => bar::say("warning: events may have expired during the export, and are then left out"),
        }
    }
    warn_without_time(without_time_before + search.without_time(), args.time_field.as_deref());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A resumed export once ended without the warning that its first run owed.
    #[test]
    fn a_cursor_keeps_the_range_that_expiry_has_overtaken() {
        let overtaken = |more: &str| {
            let text = format!(r#"{{"remaining":{{"start":7,"end":9}},"without_time":0{more}}}"#);
            serde_json::from_str::<Cursor>(&text).unwrap().overtaken
        };
        assert_eq!([overtaken(""), overtaken(r#","overtaken":{"start":3,"end":9}"#)], [None, Some(3..9)]);
    }
}
