//! The search language, a subset of Loki's LogQL: its parser, filters, fields and counts. No I/O.
//!
//! ```text
//! text ── parser ─┬─ LogQuery ─┬─ Needs       which spans may be skipped
//!                 │            ├─ Prefilter   which events of a block may be skipped
//!                 │            └─ Matcher     whether an event matches, and its labels
//!                 └─ MetricQuery ── Counter   samples
//! ```
//!
//! Only the matcher decides. [`Needs`] and [`Prefilter`] may pass too much, never too little. `read::search` finds the
//! events and checks the grants.

mod advice;
mod counter;
mod escapes;
mod fields;
mod log;
mod matcher;
mod metric;
mod needs;
mod parser;
mod pattern;
mod prefilter;
mod samples;
#[cfg(test)]
mod tests;
mod time_field;

pub use self::{
    counter::{Counter, STEPS_MAX, Steps},
    escapes::unescape_line,
    log::{LogQuery, Selector},
    matcher::{Event, Matcher},
    metric::MetricQuery,
    needs::Needs,
    parser::{QUERY_BYTES_MAX, parse_duration, quote},
    prefilter::Prefilter,
    samples::{SERIES_MAX, Series},
    time_field::TimeField,
};
use crate::error::{Code, Error, Result};

/// A query of either kind.
#[derive(Clone, Debug)]
pub enum Query {
    /// Asks for events.
    Log(LogQuery),
    /// Asks for numbers.
    Metric(MetricQuery),
}

impl Query {
    /// Parses a query.
    ///
    /// # Errors
    /// [`Code::Malformed`], with the construct and its column.
    pub fn parse(text: &str) -> Result<Self> {
        parser::Parser::parse(text, parser::Parser::query)
    }
}

/// The error for a query that has to change. Limits use it too, since Loki's clients expect a 400.
fn refusal(message: impl Into<String>) -> Error {
    Error::new(Code::Malformed, message)
}
