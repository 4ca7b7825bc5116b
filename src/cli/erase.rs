//! `scribe erase`: opens, lists and cancels requests to erase values.

mod by_query;
mod held;

use std::io::Write;

use base::env::real::real_env;
use clap::{ArgGroup, Args};
use client::Client;
use serde_json::{Value as Json, json};
use types::{plural::counted, time::parse_time};

use super::{
    Failure,
    print::{Format, Printer},
    retention::{origin, text, warn},
    selection::Criteria,
};

const PATH: &str = "/api/v1/erasures";

/// A request that still waits this long after its notice period is late, as when retention is off.
const LATE_MS: u64 = 60_000;

const EXAMPLES: &str = r#"Examples:
  scribe erase 4711 4712 --reason 'ticket 17'
  scribe erase --query ann@example.org -i --dry-run
  scribe erase --query '{stream="audit"} | json | user="ann"' --until 2026-03-01 --reason 'ticket 18'

The options under Search and Time range require --query.
With --query, the exit code is 1 if nothing matches, and 3 if the search gives a warning. In both cases nothing is erased."#;

/// Clap does not insist on what a flag `requires` if that conflicts with another flag.
const ONLY_WITH_QUERY: [&str; 3] = ["criteria", "yes", "dry_run"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)), after_help = EXAMPLES)]
pub(super) struct EraseArgs {
    /// Positions of the events or old key versions to erase. They stay readable until the notice period ends.
    #[arg(value_name = "SEQ", group = "action", requires = "reason", value_delimiter = ',', conflicts_with_all = ONLY_WITH_QUERY)]
    seqs: Vec<u64>,
    /// Erase the events that match this plain text or log query, as in scribe search. The query is never stored or logged.
    #[arg(long, group = "action")]
    query: Option<String>,
    /// With --query: do not ask for a confirmation.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// With --query: show the matches without requesting their erasure.
    #[arg(long)]
    dry_run: bool,
    /// Reason for the erasure. It is stored permanently, so do not include the data to be erased.
    #[arg(long, value_name = "TEXT", conflicts_with = "list")]
    reason: Option<String>,
    /// Cancel an erasure request during its notice period.
    #[arg(long, value_name = "ID", group = "action", conflicts_with_all = ONLY_WITH_QUERY)]
    cancel: Option<u64>,
    /// List all erasure requests and their states.
    #[arg(long, group = "action", conflicts_with_all = ONLY_WITH_QUERY)]
    list: bool,
    #[command(flatten)]
    criteria: Criteria,
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: EraseArgs,
) -> Result<(), Failure> {
    if let Some(typed) = &args.query {
        return by_query::run(client, printer, typed, &args).await;
    }
    let answer = match args.cancel {
        Some(id) => client.delete_json(&format!("{PATH}/{id}")).await?,
        None if args.list => client.get_json(PATH).await?,
        None => client.post_json(PATH, &json!({ "seqs": args.seqs, "reason": args.reason })).await?,
    };
    warn(&answer);
    Ok(match (printer.format(), answer["erasures"].as_array()) {
        (Format::Json, _) => printer.document(&answer),
        (_, Some(all)) if all.is_empty() => printer.text("no requests\n"),
        (_, Some(all)) => printer.text(&all.iter().map(describe).collect::<String>()),
        (_, None) => printer.text(&describe(&answer)),
    }?)
}

fn describe(request: &Json) -> String {
    let [id, records, state] = ["id", "records", "state"].map(|field| text(&request[field]));
    let until = match request["notice_until"].as_str().filter(|_| state == "notice") {
        Some(end) if parse_time(end).is_some_and(|end| end + LATE_MS < real_env().clock.now_ms()) => {
            format!(" ended {end}, but nothing is erased yet (see `scribe retention status`)")
        }
        Some(end) => format!(" until {end}"),
        None => String::new(),
    };
    format!("request {id}: {state}{until}; {}; {}\n", counted(records, "record"), origin(request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_period_that_is_over_is_not_shown_as_running() {
        let line = |end| describe(&json!({"id": 1, "records": 2, "state": "notice", "notice_until": end}));
        assert!(
            line("2020-01-01T00:00:00.000Z").contains("notice ended 2020-01-01T00:00:00.000Z, but nothing")
        );
        assert!(line("2200-01-01T00:00:00.000Z").contains("notice until 2200"));
    }
}
