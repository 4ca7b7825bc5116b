//! How commands report the records that `--skip-damaged` has left out.

use std::ops::Range;

use client::Client;
use serde_json::{Value, json};
use store::segment::Loss;
use types::plural::counted;

use super::{Failure, bar};

/// Added to an error about damage.
pub(super) const ADVICE: &str = "to continue without the lost records, add --skip-damaged";

/// The lost positions, both ends included.
pub(super) fn to_json(losses: &[Loss]) -> Value {
    let of_segment = |loss: &Loss| {
        let ranges: Vec<_> = loss.records.iter().map(|range| [range.start.0, range.end.0 - 1]).collect();
        json!({"segment": loss.segment.0, "records": loss.count(), "positions": ranges, "keyed": !loss.keyed.is_empty()})
    };
    losses.iter().map(of_segment).collect()
}

/// "record 3", or "records 3 to 5".
pub(super) fn numbered(noun: &str, range: Range<u64>) -> String {
    let (first, last) = (range.start, range.end.saturating_sub(1));
    if first == last { format!("{noun} {first}") } else { format!("{noun}s {first} to {last}") }
}

/// A line for each segment.
pub(super) fn to_text(losses: &[Loss]) -> String {
    losses.iter().map(|loss| format!("  {loss}\n")).collect()
}

/// Exit code 3 for an export of keys from a ledger that has lost records, whose keys nobody knows.
pub(super) async fn check_keys(client: &Client) -> Result<(), Failure> {
    // A caller without the grant for the status cannot be told.
    let lost = client.status().await.ok().and_then(|status| status["records"]["lost"].as_u64());
    match lost.filter(|lost| *lost > 0) {
        None => Ok(()),
        Some(lost) => Err(Failure::Doubted(format!(
            "the export may lack keys, or have older values: this ledger lost {} before it was restored",
            counted(lost, "record")
        ))),
    }
}

/// Warns where lost records may have changed a command's answer. "Not found" becomes "cannot tell".
pub(super) fn qualify(client: &Client, outcome: Result<(), Failure>) -> Result<(), Failure> {
    let lost = client.lost_records();
    if lost == 0 {
        return outcome;
    }
    let why = format!(
        "this ledger lost {} before it was restored, so this result may be wrong",
        counted(lost, "record")
    );
    match outcome {
        Err(no) if no.exit_code() == 1 => {
            Err(Failure::Undecided(format!("{}; {why}", no.message().unwrap_or_default())))
        }
        outcome => outcome.inspect(|()| bar::say(&format!("warning: {why}"))),
    }
}

/// Exit code 3 where `what` lacks something.
pub(super) fn check(what: &str, losses: &[Loss]) -> Result<(), Failure> {
    if losses.is_empty() {
        return Ok(());
    }
    let (records, named) = (losses.iter().map(Loss::count).sum::<u64>(), losses.iter().map(Loss::to_string));
    Err(Failure::Doubted(format!(
        "{what} is not complete ({} lost): {}. No checkpoint proves the other records of these segments",
        counted(records, "record"),
        named.collect::<Vec<_>>().join("; ")
    )))
}
