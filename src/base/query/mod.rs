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
//! events and checks the grants. `pattern` and `work` have the limits on what a query may cost.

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
mod work;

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

/// The memory of a parsed query for each byte of its text, with the plans that are made from it.
const TEXT_BYTE_MEMORY: usize = 128;

/// What a parser gives.
pub trait Parsed {
    /// The memory of the compiled regular expressions.
    fn pattern_bytes(&self) -> usize;

    /// About how much memory a search keeps for a query of this text while it waits.
    fn memory_bytes(&self, text: &str) -> usize {
        TEXT_BYTE_MEMORY * text.len() + self.pattern_bytes()
    }
}

impl Parsed for Query {
    fn pattern_bytes(&self) -> usize {
        self.log().map_or(0, LogQuery::pattern_bytes)
    }
}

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

    const fn log(&self) -> Option<&LogQuery> {
        match self {
            Self::Log(log) => Some(log),
            Self::Metric(metric) => metric.log(),
        }
    }
}

/// The error for a query that has to change. Limits use it too, since Loki's clients expect a 400.
fn refusal(message: impl Into<String>) -> Error {
    Error::new(Code::Malformed, message)
}
