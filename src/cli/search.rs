//! `scribe search`: finds events by text or LogQL, follows them, or counts them.

mod counts;
mod events;
mod imported;
mod total;

use std::{io::Write, time::Duration};

use base::{access::Purpose, wire::SCRIBE_PURPOSE};
use clap::Args;
use client::{Client, RecordFilter};
use search::query::Query;
use types::duration::parse_duration;

pub(super) use self::counts::number_json;
use super::{
    Failure,
    patience::within_rate_limit,
    print::Printer,
    selection::{Criteria, Selection},
};

const NOTES: &str =
    "Without --since and --limit, every match is printed. The exit code is 1 if nothing matches.";

#[derive(Debug, Args)]
#[command(after_help = NOTES)]
pub(super) struct SearchArgs {
    /// Plain text, a LogQL log or metric query, or stages such as '| json | user="ann"'.
    #[arg(required_unless_present_any = ["stream", "since", "until", "follow", "limit", "count"])]
    query: Option<String>,
    #[command(flatten)]
    criteria: Criteria,
    /// Print new matches as they arrive, starting now or at --since. Implies --arrival, and resumes after a reconnect.
    #[arg(long, short = 'f', conflicts_with_all = ["until", "newest_first"], help_heading = "Output")]
    follow: bool,
    /// Print only the events, each followed by a newline. Piped output is not escaped.
    #[arg(long, visible_alias = "raw", help_heading = "Output")]
    values: bool,
    /// Print the number of matching events instead of the events.
    #[arg(long, short = 'c', conflicts_with_all = ["follow", "values", "columns", "step", "limit", "newest_first"])]
    #[arg(help_heading = "Output")]
    count: bool,
    /// Print only these fields, such as user.name,action; __line__ is the whole line.
    #[arg(long, value_name = "PATHS", value_delimiter = ',', conflicts_with = "values")]
    #[arg(help_heading = "Output")]
    columns: Vec<String>,
    /// Time between the samples of a metric query, such as 1h. Defaults to the query's range, such as `[1h]`.
    #[arg(long, value_name = "SPAN", requires = "since", value_parser = step, help_heading = "Output")]
    step: Option<Duration>,
}

fn step(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text)
        .filter(|step| step.as_secs() > 0)
        .ok_or("expected a duration of 1s or more, such as 5m or 1d")
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: SearchArgs,
) -> Result<(), Failure> {
    let criteria = &args.criteria;
    let question = criteria.with_case(criteria.question(args.query.as_deref().unwrap_or_default())?)?;
    let is_metric = matches!(question.query, Query::Metric(_));
    let mut selection = criteria.selection(&question)?;
    question.warn();
    if is_metric {
        counts::check(&args)?;
    } else if args.step.is_some() {
        return Err(Failure::Usage(
            "--step needs a metric query, such as count_over_time({stream=\"audit\"} [1h])".to_owned(),
        ));
    }
    // Without a period, own times change no total.
    let goes_by_arrival = args.follow || args.count && !selection.has_time();
    criteria.adapt(client, &question, &mut selection, goes_by_arrival).await?;
    match &question.query {
        Query::Log(_) if args.count => total::run(client, printer, &question, &selection).await,
        Query::Log(_) if args.follow => {
            events::run(
                &client.with_header(&SCRIBE_PURPOSE, Purpose::Tail.name()),
                printer,
                &args,
                &question,
                &selection,
            )
            .await
        }
        Query::Log(_) => events::run(client, printer, &args, &question, &selection).await,
        Query::Metric(metric) => counts::run(client, printer, &args, (&question, metric), &selection).await,
    }?;
    if !args.follow && !criteria.arrival {
        printer.flush()?;
        imported::warn(client, &selection).await;
    }
    Ok(())
}

/// Warns of a wrong clock, and of a position beyond the end.
async fn check_range(client: &Client, selection: &Selection) -> Result<(), Failure> {
    let filter = any_readable();
    if selection.is_by_arrival() {
        // This fails at once for a server that is away, where the check of the clocks would wait a minute.
        within_rate_limit(|| client.ledger_end(&filter)).await?;
    }
    selection.warn(client, &filter).await.map(drop)
}

/// A filter that is within the grants of anyone who may search.
pub(super) fn any_readable() -> RecordFilter {
    RecordFilter { is_search: true, ..RecordFilter::default() }
}
