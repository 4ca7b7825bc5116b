//! `scribe erase`: opens, lists and cancels requests to erase values.

use std::io::Write;

use clap::{ArgGroup, Args};
use client::Client;
use serde_json::{Value as Json, json};

use super::{
    Failure,
    print::{Format, Printer},
    retention::{origin, text},
};

const PATH: &str = "/api/v1/erasures";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(super) struct EraseArgs {
    /// The positions of events, or of values that are no longer current. They stay readable during the notice.
    #[arg(value_name = "SEQ", group = "action", requires = "reason", value_delimiter = ',')]
    seqs: Vec<u64>,
    /// Why. It stays in the ledger for ever, so do not quote the value.
    #[arg(long, value_name = "TEXT", conflicts_with = "list")]
    reason: Option<String>,
    /// Cancel a request during its notice.
    #[arg(long, value_name = "ID", group = "action")]
    cancel: Option<u64>,
    /// List all requests with their states.
    #[arg(long, group = "action")]
    list: bool,
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: EraseArgs,
) -> Result<(), Failure> {
    let answer = match args.cancel {
        Some(id) => client.delete_json(&format!("{PATH}/{id}")).await?,
        None if args.list => client.get_json(PATH).await?,
        None => client.post_json(PATH, &json!({ "seqs": args.seqs, "reason": args.reason })).await?,
    };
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
