//! Evaluates a metric query, and prints its samples as a table or as JSON.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    io::Write,
    time::Duration,
};

use base::columns::{Column, aligned};
use client::{Client, CountQuery, Series};
use search::query::{MetricQuery, with_shorter_ranges};
use serde_json::{Value as Json, json};
use types::TimestampMs;

use super::{SearchArgs, check_range};
use crate::{
    Failure, bar, empty,
    moment::{Iso, Moment, started_ms},
    patience::within_rate_limit,
    print::{Format, Paint, Printer, printable},
    selection::{Question, Selection, Warnings},
};

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: &SearchArgs,
    (question, metric): (&Question, &MetricQuery),
    selection: &Selection,
) -> Result<(), Failure> {
    let query = selection.count(&question.logql);
    let (since, until) = (time_of(args.criteria.since)?, time_of(args.criteria.until)?);
    check_range(client, selection).await?;
    let window = Duration::from_nanos(metric.range_ns());
    let window_ms = window.as_millis() as u64;
    let (series, counted_since) = match since {
        None => {
            let counts = within_rate_limit(|| client.count(&query, until)).await?;
            Warnings::default().say(&counts.warnings);
            (counts.series, until.unwrap_or_else(started_ms).saturating_sub(window_ms))
        }
        Some(since) => {
            let step = args.step.unwrap_or(window.max(Duration::from_secs(1)));
            let series = in_steps(client, &query, (since, until), step).await?;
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
    if series.is_empty() {
        let counted = Selection {
            since: Some(Moment::Time(counted_since)),
            has_implied_period: since.is_none(),
            ..selection.clone()
        };
        let cause = empty::cause(client, &counted, Some(question)).await;
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        let since = Iso(counted_since);
        let verb = if selection.by_time { "happened" } else { "arrived" };
        return Err(Failure::Failed(format!("no result for the events that {verb} since {since}{cause}")));
    }
    Ok(match printer.format() {
        Format::Json => printer.document(&document(&series, window_ms)),
        Format::Table => table(printer, &series, since.map(|_| window_ms), metric.is_sorted()),
    }?)
}

/// A sample for the end of each step. A step that reaches beyond `until` counts only the events before that time, so the steps
/// add up to the list of the same period.
async fn in_steps(
    client: &Client,
    query: &CountQuery,
    (since, until): (TimestampMs, Option<TimestampMs>),
    step: Duration,
) -> Result<Vec<Series>, Failure> {
    let (first, last) = sample_times(since, until.unwrap_or_else(started_ms), step);
    let cut_ms = until.map_or(0, |until| last.saturating_sub(until));
    let last_whole = if cut_ms == 0 { last } else { last.saturating_sub(step.as_millis() as u64) };
    let (mut all, mut warnings) = (BTreeMap::new(), Warnings::default());
    if first <= last_whole {
        let counts = within_rate_limit(|| client.count_range(query, first..=last_whole, step)).await?;
        warnings.say(&counts.warnings);
        all.extend(counts.series.into_iter().map(|series| (series.labels.clone(), series)));
    }
    if let Some(shorter) =
        with_shorter_ranges(&query.query, cut_ms.saturating_mul(1_000_000)).filter(|_| cut_ms > 0)
    {
        let mut query = query.clone();
        query.query = shorter;
        let counts = within_rate_limit(|| client.count(&query, until)).await?;
        warnings.say(&counts.warnings);
        for mut series in counts.series {
            let samples = Vec::from_iter(series.samples.drain(..).map(|(_, value)| (last, value)));
            all.entry(series.labels.clone()).or_insert(series).samples.extend(samples);
        }
    }
    Ok(all.into_values().collect())
}

/// Refuses the options that only a log query takes.
pub(super) fn check(args: &SearchArgs) -> Result<(), Failure> {
    time_of(args.criteria.since).and(time_of(args.criteria.until))?;
    let options = [
        (args.follow, "--follow"),
        (args.values, "--values"),
        (args.count, "--count"),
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

/// A whole number has no fraction.
pub(crate) fn number_json(value: f64) -> Json {
    if value.fract() == 0.0 && value.abs() < 1e15 { json!(value as i64) } else { json!(value) }
}

/// A sample's `time` is the end of its step, and `start` is where its window begins.
fn document(series: &[Series], window_ms: u64) -> Json {
    let sample = |&(time, value): &(TimestampMs, f64)| {
        let value = number_json(value);
        json!({ "start": Iso(time.saturating_sub(window_ms)).to_string(), "time": Iso(time).to_string(), "value": value })
    };
    let series = series.iter().map(|series| {
        json!({ "labels": series.labels, "samples": series.samples.iter().map(sample).collect::<Vec<_>>() })
    });
    json!({ "series": series.collect::<Vec<_>>() })
}

/// A row for each sample, in order of time and then the largest first, and a column for each label. With the length of the
/// windows, each row begins with the start of its own.
fn table<W: Write>(
    printer: &mut Printer<W>,
    series: &[Series],
    window_ms: Option<u64>,
    is_sorted: bool,
) -> io::Result<()> {
    let has_times = window_ms.is_some();
    let cell =
        |text: &str| if text.is_empty() { "-".to_owned() } else { printable(text.as_bytes(), usize::MAX) };
    let names: BTreeSet<&String> = series.iter().flat_map(|series| series.labels.keys()).collect();
    let cells_of = |series: &Series| -> Vec<String> {
        names.iter().map(|name| cell(series.labels.get(*name).map_or("", String::as_str))).collect()
    };
    // The labels are laid out once for each series, since the samples may be millions.
    let heading: Vec<String> = names.iter().map(|name| cell(name)).collect();
    let mut labels = aligned(
        &[Column::Left(0)],
        &Vec::from_iter([heading].into_iter().chain(series.iter().map(cells_of))),
    );
    labels.resize(1 + series.len(), String::new());
    let mut rows = Vec::new();
    for (series, labels) in series.iter().zip(&labels[1..]) {
        rows.extend(series.samples.iter().map(|&(time, value)| (time, value, labels.as_str())));
    }
    if has_times || !is_sorted {
        rows.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
    }
    let line = |time: &str, value: &str, labels: &str| {
        let line = if has_times { format!("{time:<24}  {value:>12}") } else { format!("{value:>12}") };
        if labels.is_empty() { line } else { format!("{line}  {labels}") }
    };
    printer.text(&(printer.looks().paint(Paint::Heading, &line("START", "VALUE", &labels[0])) + "\n"))?;
    for (time, value, labels) in rows {
        let start = Iso(time.saturating_sub(window_ms.unwrap_or(0))).to_string();
        printer.text(&(line(&start, &value.to_string(), labels) + "\n"))?;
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
