//! `scribe search --count`: the number of events that the same command would list.

use std::io::Write;

use client::Client;
use search::query::Columns;
use serde_json::json;
use types::TimestampMs;

use super::check_range;
use crate::{
    Failure, empty,
    moment::Moment,
    patience::{until_answered, within_rate_limit},
    print::{Format, Printer},
    selection::{Question, Selection, Warnings, warn_without_time},
};

/// No event has a later time, and a count can end here.
const END_OF_TIMES_MS: TimestampMs = 9_223_372_036_000;

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    question: &Question,
    selection: &Selection,
) -> Result<(), Failure> {
    check_range(client, selection).await?;
    let count =
        match [selection.since, selection.until].map(|moment| moment.map_or((None, None), Moment::split)) {
            [(None, since), (None, until)] => {
                let until = until.unwrap_or(END_OF_TIMES_MS).min(END_OF_TIMES_MS);
                in_period(client, question, selection, (since.unwrap_or(0), until)).await?
            }
            _ => by_listing(client, question, selection).await.map_err(Failure::or_start_over)?,
        };
    match printer.format() {
        Format::Json => printer.document(&json!({ "count": count }))?,
        Format::Table => printer.text(&format!("{count}\n"))?,
    }
    if count == 0 {
        printer.flush()?;
        return Err(Failure::Failed(empty::explain(client, selection, Some(question)).await?));
    }
    Ok(())
}

async fn in_period(
    client: &Client,
    question: &Question,
    selection: &Selection,
    (since, until): (TimestampMs, TimestampMs),
) -> Result<u64, Failure> {
    if since >= until {
        return Ok(0);
    }
    // The query may end in a comment.
    let query = selection.count(&format!("sum(count_over_time({}\n[{}ms]))", question.logql, until - since));
    let counts = within_rate_limit(|| client.count(&query, Some(until))).await?;
    Warnings::default().say(&counts.warnings);
    Ok(counts.series.iter().flat_map(|series| &series.samples).map(|(_, events)| *events as u64).sum())
}

/// A metric query has no range of positions.
async fn by_listing(client: &Client, question: &Question, selection: &Selection) -> Result<u64, Failure> {
    let Some(log) = question.query.log() else { return Ok(0) };
    let columns = Columns::new(&["seq"], log).map_err(|error| Failure::Usage(error.message().to_owned()))?;
    let (mut search, mut warnings, mut count) =
        (client.search(selection.search(&question.logql)), Warnings::default(), 0);
    while let Some(rows) = until_answered(async || search.next_rows(usize::MAX, &columns).await).await? {
        warnings.say(search.warnings());
        count += rows.len() as u64;
    }
    warn_without_time(search.without_time(), selection.time_field.as_deref());
    Ok(count)
}
