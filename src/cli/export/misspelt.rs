//! Tells a true empty answer from that for a stream or prefix that has never had a record. Only the first may replace content.

use std::path::Path;

use client::{Client, RecordFilter, ScanQuery};
use proof::terminal::printable;
use search::query::Selector;

use super::ExportArgs;
use crate::{Failure, patience::until_answered, streams};

/// Fails if an empty export must not replace `older`.
pub(super) async fn check(args: &ExportArgs, older: &Path, client: &Client) -> Result<(), Failure> {
    let kept = format!("{} was not replaced", older.display());
    let why = match args.selection()?.selector {
        Some(selector) => of_streams(&selector, client).await,
        None => of_prefix(args.filter().prefix, client).await,
    };
    why.map_err(|failure| failure.and(&kept))?
        .map_or(Ok(()), |why| Err(Failure::Usage(format!("{kept}: {why}"))))
}

async fn of_streams(selector: &Selector, client: &Client) -> Result<Option<String>, Failure> {
    if let Some(name) = selector.only_stream() {
        streams::check_grant(client, name).await?;
    }
    let known = until_answered(async || client.streams().await).await?;
    Ok(match selector.only_stream() {
        Some(name) => streams::missing(name, &known),
        None => known
            .iter()
            .all(|info| selector.matches(info.stream.as_str()) == Ok(false))
            .then(|| streams::NONE_SELECTED.to_owned()),
    })
}

async fn of_prefix(prefix: Vec<u8>, client: &Client) -> Result<Option<String>, Failure> {
    if prefix.is_empty() {
        return Ok(None);
    }
    let live = ScanQuery { prefix: prefix.clone(), limit: Some(1), keys_only: true, ..ScanQuery::default() };
    if !until_answered(async || client.scan(&live).await).await?.items.is_empty() {
        return Ok(None);
    }
    // Expired events leave only the name of their stream, and deleted keys only their records.
    let known = until_answered(async || client.streams().await).await?;
    if known.iter().any(|info| info.stream.prefix().starts_with(&prefix)) {
        return Ok(None);
    }
    let filter = RecordFilter { prefix, ..RecordFilter::default() };
    let end = until_answered(async || client.ledger_end(&filter).await).await?.0;
    let mut transfer = client.record_lines(&filter, 0..end).accepting_removed();
    while let Some(lines) = until_answered(async || transfer.next().await).await? {
        if !lines.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(format!("no key has ever had the prefix {}", printable(&filter.prefix, usize::MAX))))
}
