//! How `backup` and `restore` report the records that `--skip-damaged` has left out.

use serde_json::{Value, json};

use super::Failure;
use crate::segment::Loss;

/// Added to an error about damage.
pub(super) const ADVICE: &str = "to go on without the records that are lost, add --skip-damaged";

/// The lost positions, both ends included.
pub(super) fn to_json(losses: &[Loss]) -> Value {
    let of_segment = |loss: &Loss| {
        let ranges: Vec<_> = loss.records.iter().map(|range| [range.start.0, range.end.0 - 1]).collect();
        json!({"segment": loss.segment.0, "records": loss.count(), "positions": ranges, "keyed": !loss.keyed.is_empty()})
    };
    losses.iter().map(of_segment).collect()
}

/// A line for each segment.
pub(super) fn to_text(losses: &[Loss]) -> String {
    losses.iter().map(|loss| format!("  {loss}\n")).collect()
}

/// Exit code 3 where `what` lacks something.
pub(super) fn check(what: &str, losses: &[Loss]) -> Result<(), Failure> {
    if losses.is_empty() {
        return Ok(());
    }
    let (records, named) = (losses.iter().map(Loss::count).sum::<u64>(), losses.iter().map(Loss::to_string));
    Err(Failure::Doubted(format!(
        "{what} is not complete, {records} records are lost: {}. No checkpoint proves the other records of these segments",
        named.collect::<Vec<_>>().join("; ")
    )))
}
