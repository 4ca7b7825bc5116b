//! `scribe search`: finds events by text or LogQL, follows them, or counts them.

mod counts;
mod events;

use std::{io::Write, time::Duration};

use clap::Args;

use super::{
    Failure,
    moment::Moment,
    patience::within_rate_limit,
    positive,
    print::Printer,
    selection::{Question, Selection},
};
use crate::{
    client::{Client, RecordFilter},
    duration::parse_span,
    query::Query,
    stream_name::StreamName,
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
    /// Plain text, a LogQL log or metric query, or stages such as '| json | user="ann"'. Case counts.
    #[arg(required_unless_present_any = ["stream", "since", "until", "follow", "limit"])]
    query: Option<String>,
    /// Search only this stream, instead of all that you may read.
    #[arg(long, value_name = "NAME")]
    stream: Option<StreamName>,
    /// Take QUERY as plain text, whatever it looks like.
    #[arg(long, short = 'F')]
    text: bool,
    /// From this time of arrival (1h, 2026-03-01, 2026-03-01T12:00Z) or position on, inclusive.
    #[arg(long, value_name = "TIME|SEQ")]
    since: Option<Moment>,
    /// Up to this time of arrival or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ")]
    until: Option<Moment>,
    /// Apply --since and --until to this JSON field of the events, such as eventTime.
    #[arg(long, value_name = "PATH")]
    time_field: Option<String>,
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
    let selection = Selection {
        selector: question.selector(),
        since: args.since,
        until: args.until,
        time_field: args.time_field.clone(),
    };
    selection.check()?;
    question.warn();
    match &question.query {
        Query::Log(_) if args.step.is_some() => Err(Failure::Usage(
            "--step needs a metric query, such as count_over_time({stream=\"audit\"} [1h])".to_owned(),
        )),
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
