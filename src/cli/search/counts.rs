//! Evaluates a metric query, and prints its samples as a table or as JSON.

use std::{collections::BTreeSet, io, io::Write, time::Duration};

use client::{Client, CountQuery, Counts, Series};
use proof::types::TimestampMs;
use search::query::MetricQuery;
use serde_json::{Value as Json, json};

use super::{SearchArgs, check_range};
use crate::cli::{
    Failure, bar,
    moment::{Iso, Moment, started_ms},
    patience::within_rate_limit,
    print::{Format, Paint, Printer, printable},
    selection::{Selection, warn_once},
    streams,
};

/// A longer label is printed whole, and widens only its own row.
const COLUMN_CHARS_MAX: usize = 60;

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: &SearchArgs,
    (logql, metric): (&str, &MetricQuery),
    selection: &Selection,
) -> Result<(), Failure> {
    let mut query = CountQuery::new(logql);
    (query.view, query.by_time) = (selection.view, selection.by_time);
    (query.time_field, query.time_zone) = (args.criteria.time_field.clone(), args.criteria.time_zone.clone());
    let (since, until) = (time_of(args.criteria.since)?, time_of(args.criteria.until)?);
    check_range(client, selection).await?;
    let window = Duration::from_nanos(metric.range_ns());
    let (Counts { series, warnings, .. }, counted_since) = match since {
        None => {
            let start = until.unwrap_or_else(started_ms).saturating_sub(window.as_millis() as u64);
            (within_rate_limit(|| client.count_with(&query, until)).await?, start)
        }
        Some(since) => {
            let step = args.step.unwrap_or(window.max(Duration::from_secs(1)));
            let (first, last) = sample_times(since, until.unwrap_or_else(started_ms), step);
            let series = within_rate_limit(|| client.count_range_with(&query, first..=last, step)).await?;
            if until.is_some_and(|until| last > until) {
                bar::say(&format!("warning: the last step ends after --until, at {}", Iso(last)));
            }
            if step < window {
                bar::say(
                    "warning: --step is shorter than the range in brackets, so samples overlap and reach back before --since",
                );
            } else if step > window {
                bar::say(
                    "warning: --step is longer than the range in brackets, so some events are not counted",
                );
            }
            (series, since)
        }
    };
    warn_once(&warnings, &mut false);
    if series.is_empty() {
        let counted = Selection { since: Some(Moment::Time(counted_since)), ..selection.clone() };
        let cause = streams::cause_of_empty(client, &counted).await;
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        let since = Iso(counted_since);
        let verb = if selection.by_time { "happened" } else { "arrived" };
        return Err(Failure::Failed(format!("no result for the events that {verb} since {since}{cause}")));
    }
    Ok(match printer.format() {
        Format::Json => printer.document(&document(&series)),
        Format::Table => table(printer, &series, since.is_some(), metric.is_sorted()),
    }?)
}

/// Refuses the options that only a log query takes.
pub(super) fn check(args: &SearchArgs) -> Result<(), Failure> {
    time_of(args.criteria.since).and(time_of(args.criteria.until))?;
    let options = [
        (args.follow, "--follow"),
        (args.values, "--values"),
        (!args.columns.is_empty(), "--columns; use sum by (…)"),
        (args.criteria.newest_first, "--newest-first"),
        (args.criteria.limit.is_some(), "--limit; use topk(10, …)"),
    ];
    match options.iter().find(|(is_given, _)| *is_given) {
        Some((_, option)) => Err(Failure::Usage(format!("a metric query does not support {option}"))),
        None => Ok(()),
    }
}

fn time_of(moment: Option<Moment>) -> Result<Option<TimestampMs>, Failure> {
    match moment.map(Moment::split) {
        Some((Some(seq), _)) => Err(Failure::Usage(format!(
            "{seq} is a position, and a metric query needs a time, such as 1h or 2026-03-01T12:00Z"
        ))),
        split => Ok(split.and_then(|(_, time)| time)),
    }
}

/// The ends of the first and the last of the steps that cover `since..until`.
fn sample_times(since: TimestampMs, until: TimestampMs, step: Duration) -> (TimestampMs, TimestampMs) {
    let step_ms = (step.as_millis() as u64).max(1);
    let steps = until.saturating_sub(since).div_ceil(step_ms).max(1);
    (since.saturating_add(step_ms), since.saturating_add(steps.saturating_mul(step_ms)))
}

fn document(series: &[Series]) -> Json {
    let sample = |&(time, value): &(TimestampMs, f64)| {
        let is_whole = value.fract() == 0.0 && value.abs() < 1e15;
        json!({ "time": Iso(time).to_string(), "value": if is_whole { json!(value as i64) } else { json!(value) } })
    };
    let series = series.iter().map(|series| {
        json!({ "labels": series.labels, "samples": series.samples.iter().map(sample).collect::<Vec<_>>() })
    });
    json!({ "series": series.collect::<Vec<_>>() })
}

/// A row for each sample, in order of time and then the largest first, and a column for each label.
fn table<W: Write>(
    printer: &mut Printer<W>,
    series: &[Series],
    has_times: bool,
    is_sorted: bool,
) -> io::Result<()> {
    let cell =
        |text: &str| if text.is_empty() { "-".to_owned() } else { printable(text.as_bytes(), usize::MAX) };
    let names: BTreeSet<&String> = series.iter().flat_map(|series| series.labels.keys()).collect();
    let cells_of = |series: &Series| -> Vec<String> {
        names.iter().map(|name| cell(series.labels.get(*name).map_or("", String::as_str))).collect()
    };
    let heading: Vec<String> = names.iter().map(|name| cell(name)).collect();
    let mut widths: Vec<usize> = heading.iter().map(|name| name.chars().count()).collect();
    let mut rows = Vec::new();
    for series in series {
        for (width, cell) in widths.iter_mut().zip(cells_of(series)) {
            *width = cell.chars().count().clamp(*width, COLUMN_CHARS_MAX.max(*width));
        }
        rows.extend(series.samples.iter().map(|&(time, value)| (time, value, series)));
    }
    if has_times || !is_sorted {
        rows.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
    }
    let line = |time: &str, value: &str, cells: &[String]| {
        let mut line = if has_times { format!("{time:<24}  {value:>12}") } else { format!("{value:>12}") };
        for (at, (cell, width)) in cells.iter().zip(&widths).enumerate() {
            let width = if at + 1 < cells.len() { *width } else { 0 };
            line += &format!("  {cell:<width$}");
        }
        line
    };
    printer.text(&(printer.looks().paint(Paint::Heading, &line("UNTIL", "VALUE", &heading)) + "\n"))?;
    for (time, value, series) in rows {
        printer.text(&(line(&Iso(time).to_string(), &value.to_string(), &cells_of(series)) + "\n"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_cover_the_whole_range() {
        let times = |until| sample_times(5_000, until, Duration::from_secs(1));
        assert_eq!(
            [times(5_000), times(8_000), times(8_001)],
            [(6_000, 6_000), (6_000, 8_000), (6_000, 9_000)]
        );
    }
}
