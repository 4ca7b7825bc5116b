//! `scribe list` and `scribe history`, which read page by page up to a limit.

use std::{ffi::OsString, io::Write, os::unix::ffi::OsStringExt};

use base::wire::ERASED;
use clap::Args;
use client::{Client, Item, ScanQuery, Version};
use proof::stream_name::is_event;
use types::Op;

use super::{
    bar,
    failure::Failure,
    moment::{Moment, under, warn_if_beyond_end},
    patience::until_answered,
    positive,
    print::{Format, Printer},
    records::ConsistencyArg,
};
use crate::verify::prove::ProofArgs;

/// Keys or versions that one request asks for at most: the server's own maximum.
const PAGE_MAX: usize = 10_000;

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only keys with this prefix.
    #[arg(long)]
    prefix: Option<OsString>,
    /// Start at this key, inclusive.
    #[arg(long)]
    start: Option<OsString>,
    /// End at this key, exclusive.
    #[arg(long)]
    end: Option<OsString>,
    /// Maximum number of keys.
    #[arg(long, default_value_t = 1_000, value_parser = positive)]
    limit: usize,
    /// List all keys, without a limit.
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    /// Print keys without their values.
    #[arg(long)]
    keys_only: bool,
    /// Leave out the events of streams. The server still sends them, so add --prefix on a large ledger.
    #[arg(long)]
    no_events: bool,
    /// List the keys as of this position or time, inclusive.
    #[arg(long, value_name = "SEQ|TIME")]
    at: Option<Moment>,
    /// Pagination cursor from an earlier list.
    #[arg(long, conflicts_with = "at")]
    cursor: Option<String>,
    #[command(flatten)]
    consistency: ConsistencyArg,
}

#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    /// The key whose versions to show.
    pub key: OsString,
    /// Maximum number of versions.
    #[arg(long, default_value_t = 100, value_parser = positive)]
    limit: usize,
    /// Show all versions, without a limit.
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    /// Only versions before this position or time.
    #[arg(long, value_name = "SEQ|TIME")]
    pub before: Option<Moment>,
    #[command(flatten)]
    pub consistency: ConsistencyArg,
    #[command(flatten)]
    pub proof: ProofArgs,
}

impl HistoryArgs {
    pub const fn limit(&self) -> usize {
        if self.all { usize::MAX } else { self.limit }
    }
}

pub(super) async fn list<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: ListArgs,
) -> Result<(), Failure> {
    let client = args.consistency.of(client).in_one_history(None);
    let at = match args.at {
        None => None,
        Some(moment) => Some(
            moment.last_by(&client, args.prefix.as_deref().unwrap_or_default().as_encoded_bytes()).await?,
        ),
    };
    let mut left = if args.all { usize::MAX } else { args.limit };
    let mut query = ScanQuery {
        prefix: args.prefix.map(OsString::into_vec).unwrap_or_default(),
        start: args.start.map(OsString::into_vec),
        end: args.end.map(OsString::into_vec),
        limit: None,
        cursor: args.cursor,
        keys_only: args.keys_only,
        at,
    };
    printer.begin_items(args.keys_only)?;
    let is_event = |item: &Item| is_event(Op::Put, &item.key, item.seq);
    let (mut has_events, mut has_begun, mut shorter) = (false, false, None);
    loop {
        let limit = shorter.take().unwrap_or(if args.no_events { PAGE_MAX } else { left.min(PAGE_MAX) });
        query.limit = Some(limit);
        let page = match std::mem::replace(&mut has_begun, true) {
            // A slow reader of the output can outlast a server.
            true => until_answered(async || client.scan(&query).await).await,
            false => client.scan(&query).await,
        };
        let page = page.map_err(|error| Failure::from(error).or_start_over())?;
        let wanted =
            page.items.iter().take(limit).enumerate().filter(|(_, item)| !(args.no_events && is_event(item)));
        // The cursor has to point at the first key that is not shown.
        if let Some((before, _)) = wanted.clone().nth(left) {
            shorter = Some(before);
            continue;
        }
        for (_, item) in wanted {
            printer.list_item(item)?;
            has_events |= is_event(item);
            left -= 1;
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() || left == 0 {
            break;
        }
    }
    printer.end_items(query.cursor.as_deref())?;
    if printer.format() == Format::Table
        && let Some(cursor) = query.cursor
    {
        printer.flush()?;
        let filter = if has_events { "to leave out events, use --no-events; otherwise " } else { "" };
        bar::say(&format!("there are more keys; {filter}continue with --cursor '{cursor}', or use --all"));
    }
    Ok(())
}

pub(super) async fn history<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: HistoryArgs,
) -> Result<(), Failure> {
    let client = args.consistency.of(client);
    warn_if_beyond_end(&client, &under(args.key.as_encoded_bytes()), [args.before]).await;
    let mut before = match args.before {
        None => None,
        Some(moment) => Some(moment.first_from(&client, args.key.as_encoded_bytes()).await?),
    };
    let (limit, key) = (args.limit(), args.key.into_vec());
    let mut versions = Vec::new();
    let client = client.in_one_history(None);
    // A page ends early before an erased value.
    while versions.len() < limit {
        match client.history(&key, Some((limit - versions.len()).min(PAGE_MAX)), before).await {
            Ok(page) if page.is_empty() => break,
            Ok(page) => {
                before = page.last().map(|version| version.seq);
                versions.extend(page);
            }
            Err(error) if error.slug() == ERASED => {
                before = Some(client.erased_version(&key, before).await?);
                bar::say(&format!("warning: {error}"));
            }
            Err(error) => return Err(Failure::from(error).or_start_over()),
        }
    }
    versions.truncate(limit);
    // An erased version counts as one, and a failure here must not cost those that were read.
    let has_more = versions.len() == limit
        && client
            .history(&key, Some(1), before)
            .await
            .map_or_else(|error| !error.is_not_found(), |older| !older.is_empty());
    show_history(printer, &key, &versions, has_more)
}

/// Prints versions, and how to go on if the limit has cut them off.
pub(super) fn show_history<W: Write>(
    printer: &mut Printer<W>,
    key: &[u8],
    versions: &[Version],
    has_more: bool,
) -> Result<(), Failure> {
    printer.history(key, versions)?;
    if let Some(oldest) = versions.last().filter(|_| has_more) {
        printer.flush()?;
        bar::say(&format!("there are more versions; continue with --before {}, or use --all", oldest.seq));
    }
    Ok(())
}
