//! `scribe erase`: opens, lists and cancels requests to erase values.

mod by_query;
mod held;

use std::io::Write;

use clap::{ArgGroup, Args};
use client::Client;
use serde_json::{Value as Json, json};

use super::{
    Failure,
    print::{Format, Printer},
    retention::{origin, text, warn},
    selection::Criteria,
};

const PATH: &str = "/api/v1/erasures";

const EXAMPLES: &str = r#"Examples:
  scribe erase 4711 4712 --reason 'ticket 17'
  scribe erase --query ann@example.org -i --dry-run
  scribe erase --query '{stream="audit"} | json | user="ann"' --until 2026-03-01 --reason 'ticket 18'

With --query, the exit code is 1 if nothing matches, and 3 if the search warns. No request is filed then."#;

/// Clap does not insist on what a flag `requires` if that conflicts with another flag.
const ONLY_WITH_QUERY: [&str; 3] = ["criteria", "yes", "dry_run"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)), after_help = EXAMPLES)]
pub(super) struct EraseArgs {
    /// The positions of events, or of values that are no longer current. They stay readable during the notice.
    #[arg(value_name = "SEQ", group = "action", requires = "reason", value_delimiter = ',', conflicts_with_all = ONLY_WITH_QUERY)]
    seqs: Vec<u64>,
    /// Erase the events that this finds: plain text or a log query, as in scribe search. No ledger and no log records it.
    #[arg(long, group = "action")]
    query: Option<String>,
    /// With --query: do not ask for a confirmation.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// With --query: show what matches, and file no request.
    #[arg(long)]
    dry_run: bool,
    /// Why. It stays in the ledger for ever, so do not quote the value.
    #[arg(long, value_name = "TEXT", conflicts_with = "list")]
    reason: Option<String>,
    /// Cancel a request during its notice.
    #[arg(long, value_name = "ID", group = "action", conflicts_with_all = ONLY_WITH_QUERY)]
    cancel: Option<u64>,
    /// List all requests with their states.
    #[arg(long, group = "action", conflicts_with_all = ONLY_WITH_QUERY)]
    list: bool,
    #[command(flatten, next_help_heading = "With --query")]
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
    let until =
        if state == "notice" { format!(" until {}", text(&request["notice_until"])) } else { String::new() };
    format!(
        "request {id}: {state}{until}; {records} record{}; {}\n",
        if records == "1" { "" } else { "s" },
        origin(request)
    )
}
