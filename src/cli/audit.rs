//! `scribe audit`: prints the audit events that are records of the ledger, a line each.

use std::{io::Write, time::Duration};

use base::audit::AuditEvent;
use clap::Args;
use client::Client;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::time::sleep;
use types::{Seq, TimestampMs, time::Iso};

use super::{
    Failure,
    access::time_of,
    moment::{Moment, started_ms},
    print::{Format, Printer, text_of},
};

/// Nodes write their events once a second.
const POLL_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    /// Only events from the last 30m, 1h or 7d, or since a time such as 2026-03-01T12:00Z.
    #[arg(long, value_name = "SPAN|TIME", value_parser = since)]
    since: Option<TimestampMs>,
    /// Only events of this user.
    #[arg(long, value_name = "NAME")]
    who: Option<String>,
    /// Only events of this kind.
    #[arg(long, value_name = "KIND", value_parser = AuditEvent::NAMES)]
    event: Option<String>,
    /// Follow new events, also across server restarts.
    #[arg(long)]
    follow: bool,
}

fn since(text: &str) -> Result<TimestampMs, String> {
    match text.parse() {
        Ok(Moment::Time(time_ms)) => Ok(time_ms),
        // A span of zero needs no unit.
        Ok(Moment::Seq(Seq(0))) => Ok(started_ms()),
        Ok(Moment::Seq(_)) => {
            Err("expected a time, such as 1h, 2026-03-01 or 2026-03-01T12:00Z, not a position".to_owned())
        }
        Err(why) => Err(why),
    }
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    args: AuditArgs,
) -> Result<(), Failure> {
    let mut path = format!("/api/v1/audit?since_ms={}", args.since.unwrap_or(0));
    for (name, value) in [("who", &args.who), ("event", &args.event)] {
        if let Some(value) = value {
            path += &format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        }
    }
    // Events are found by their times, so only the same start is sure to skip none.
    let since = args.since.map(|since| format!(" with --since {}", Iso(since))).unwrap_or_default();
    let start_over =
        |_: &_| format!("to list the events that the ledger has now, run the command again{since}");
    let (client, mut cursor, mut has_printed) = (client.in_one_history(None), String::new(), false);
    loop {
        let page = match client.get_json(&format!("{path}&cursor={cursor}")).await {
            Err(error)
                if !cursor.is_empty()
                    && (error.status() == Some(429) || args.follow && error.is_retryable()) =>
            {
                sleep(error.retry_after().unwrap_or(POLL_EVERY)).await;
                continue;
            }
            page => page.map_err(|error| Failure::from(error).if_history_lost(start_over))?,
        };
        for event in page["events"].as_array().into_iter().flatten() {
            has_printed = true;
            match printer.format() {
                Format::Json => printer.document(event)?,
                Format::Table => printer.text(&line(event))?,
            }
        }
        printer.flush()?;
        cursor = text_of(&page["next_cursor"]);
        if page["more"] == true {
            continue;
        }
        if !has_printed && page["recording"] == false {
            let why = "no matching audit events found. This node writes them only to its log (target audit). To store them in \
                 the ledger, set security.audit.ledger = true on every node and run scribe reload";
            return Err(Failure::Failed(why.to_owned()));
        }
        if !args.follow {
            return Ok(());
        }
        sleep(POLL_EVERY).await;
    }
}

fn line(event: &Value) -> String {
    let [node, kind, user, outcome, action] =
        ["node_id", "event", "user", "outcome", "action"].map(|name| text_of(&event[name]));
    let mut line =
        format!("{}  node {node}  {kind:<19}  {user:<12}  {outcome}  {action}", time_of(&event["time_ms"]));
    for (name, before) in [
        ("resource", " "),
        ("address", " from "),
        ("count", " ×"),
        ("first_seq", ", records "),
        ("last_seq", " to "),
        ("message", ": "),
    ] {
        if let Some(value) = event.get(name) {
            line += &format!("{before}{}", text_of(value));
        }
    }
    for (purpose, streams) in event["streams"].as_object().into_iter().flatten() {
        let names: Vec<_> = streams.as_array().into_iter().flatten().map(text_of).collect();
        line += format!("; {} {}", text_of(&purpose.as_str().into()), names.join(", ")).trim_end();
    }
    line + "\n"
}
