//! `scribe search`: finds events by text or LogQL, follows them, or counts them.

mod counts;
mod events;

use std::{io::Write, time::Duration};

use base::{access::Purpose, wire::SCRIBE_PURPOSE};
use clap::Args;
use client::{Client, RecordFilter};
use proof::{duration::parse_span, stream_name::StreamName};
use search::query::{Query, SettingsTable, View};

use super::{
    Failure,
    moment::Moment,
    patience::within_rate_limit,
    positive,
    print::Printer,
    selection::{Question, Selection},
};

const EXAMPLES: &str = r#"Examples:
  scribe search /etc/shadow
  scribe search --stream audit --since 1h denied
  scribe search '{stream="audit"} | json | user="ann"' --newest-first --limit 10
  scribe search 'sum by (user) (count_over_time({stream="audit"} | json [1d]))'

Without --since and --limit, every match is printed. The exit code is 1 if nothing matches."#;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct SearchArgs {
    /// Plain text, a LogQL log or metric query, or stages such as '| json | user="ann"'.
    #[arg(required_unless_present_any = ["stream", "since", "until", "follow", "limit"])]
    query: Option<String>,
    /// Search only this stream, instead of all that you may read.
    #[arg(long, value_name = "NAME")]
    stream: Option<StreamName>,
    /// Take QUERY as plain text, whatever it looks like.
    #[arg(long, short = 'F')]
    text: bool,
    /// Ignore case in text, line filters and field filters.
    #[arg(long, short = 'i')]
    ignore_case: bool,
    /// What the query sees of Loki's pushes: line, the default for LogQL, or stored, the default for plain text.
    #[arg(long)]
    view: Option<View>,
    /// From this time (1h, 2026-03-01, 2026-03-01T12:00Z) or position on, inclusive.
    #[arg(long, value_name = "TIME|SEQ")]
    since: Option<Moment>,
    /// Up to this time or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ")]
    until: Option<Moment>,
    /// Apply --since and --until to this JSON field of the events, such as eventTime.
    #[arg(long, value_name = "PATH")]
    time_field: Option<String>,
    /// The zone of times in --time-field that name none, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE", requires = "time_field", allow_hyphen_values = true)]
    time_zone: Option<String>,
    /// Go by the time of arrival, also in streams that have a time field. --follow always does.
    #[arg(long, conflicts_with = "time_field")]
    arrival: bool,
    /// Stop after this many events.
    #[arg(long, short = 'n', value_parser = positive)]
    limit: Option<usize>,
    /// Begin with the newest event instead of the oldest.
    #[arg(long, short = 'r', visible_alias = "reverse")]
    newest_first: bool,
    /// Print new matches as they arrive, from now or from --since on; resumes after a reconnect.
    #[arg(long, short = 'f', conflicts_with_all = ["until", "newest_first"])]
    follow: bool,
    /// Print only the events, each with a line break after it; a pipe gets their exact bytes.
    #[arg(long, visible_alias = "raw")]
    values: bool,
    /// Print only these fields, such as user.name,action.
    #[arg(long, value_name = "PATHS", value_delimiter = ',', conflicts_with = "values")]
    columns: Vec<String>,
    /// Time between the samples of a metric query, such as 1h; by default the range in its brackets.
    #[arg(long, value_name = "SPAN", requires = "since", value_parser = step)]
    step: Option<Duration>,
}

fn step(text: &str) -> Result<Duration, &'static str> {
    parse_span(text)
        .filter(|step| step.as_secs() > 0)
        .ok_or("expected a span of 1s or more, such as 5m or 1d")
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: SearchArgs,
) -> Result<(), Failure> {
    let (typed, stream) = (args.query.as_deref().unwrap_or_default(), args.stream.as_ref());
    let question =
        if args.text { Question::of_text(typed, stream)? } else { Question::read(typed, stream, "--text")? };
    let question = if args.ignore_case { question.ignoring_case()? } else { question };
    let is_metric = matches!(question.query, Query::Metric(_));
    let mut selection = Selection {
        selector: question.selector(),
        since: args.since,
        until: args.until,
        time_field: args.time_field.clone(),
        time_zone: args.time_zone.clone(),
        view: args.view.unwrap_or(if question.is_text { View::Stored } else { View::Line }),
        by_time: is_metric && args.time_field.is_some(),
    };
    selection.check()?;
    question.warn();
    if is_metric {
        counts::check(&args)?;
    } else if args.step.is_some() {
        return Err(Failure::Usage(
            "--step needs a metric query, such as count_over_time({stream=\"audit\"} [1h])".to_owned(),
        ));
    }
    match within_rate_limit(|| client.stream_settings()).await.map(SettingsTable) {
        // A server before 0.1.2 has neither settings nor views.
        Err(error) if matches!(error.status(), Some(400 | 404)) && selection.by_time => {
            return Err(Failure::Usage(
                "the server is too old to count by --time-field: upgrade it".to_owned(),
            ));
        }
        Err(error) if matches!(error.status(), Some(400 | 404)) => {
            selection.view = args.view.unwrap_or_default()
        }
        Err(error) => return Err(error.into()),
        Ok(_) if args.arrival || args.follow || args.time_field.is_some() => {}
        Ok(settings) => {
            selection.by_time = question.query.logs().iter().any(|log| settings.has_times_for(log.selector()))
        }
    }
    match &question.query {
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
        Query::Metric(metric) => {
            counts::run(client, printer, &args, (&question.logql, metric), &selection).await
        }
    }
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
fn any_readable() -> RecordFilter {
    RecordFilter { is_search: true, ..RecordFilter::default() }
}
