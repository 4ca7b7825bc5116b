//! The search language, a subset of Loki's LogQL: its parser, filters, fields and counts. No I/O.
//!
//! ```text
//! text ── parser ─┬─ LogQuery ─┬─ Needs       which spans may be skipped
//!                 │            ├─ Prefilter   which events of a block may be skipped
//!                 │            ├─ Seen        which members of an event a table may leave out
//!                 │            └─ Matcher     whether an event matches, and its labels
//!                 └─ MetricQuery ── Counter   samples
//! ```
//!
//! Only the matcher decides. [`Needs`] and [`Prefilter`] may pass too much, never too little. `read::search` finds the
//! events and checks the grants. `pattern` and `work` have the limits on what a query may cost.

mod address;
mod advice;
pub(crate) mod cells;
mod clock;
mod columns;
mod comparisons;
mod counter;
mod escapes;
mod fields;
mod join;
mod label_set;
mod log;
mod matcher;
mod metric;
mod needs;
mod number;
mod parser;
mod pattern;
mod plan;
mod prefilter;
mod pushed;
mod row_plan;
mod run;
mod sample;
mod samples;
mod seen;
mod selector;
mod settings;
mod shipped;
mod template;
#[cfg(test)]
mod tests;
mod time_field;
mod time_hints;
mod time_text;
mod time_zone;
mod totals;
mod windows;
mod work;
mod zone_rules;

use types::error::{Code, Error, Result};

pub use self::{
    advice::Advisor,
    clock::{By, Clock, Unreadable},
    columns::{Cells, Columns},
    comparisons::Comparisons,
    counter::{Counter, Counts, STEPS_MAX, Steps},
    escapes::unescape_line,
    fields::{Origin, Path as FieldPath, is_otlp, is_otlp_label},
    label_set::LabelSet,
    log::LogQuery,
    matcher::{Event, Matcher},
    metric::MetricQuery,
    needs::Needs,
    number::UnreadableNumber,
    parser::{
        QUERY_BYTES_MAX, counted_events, ignoring_case, parse_duration, quote, with_key_id,
        with_shorter_ranges,
    },
    prefilter::Prefilter,
    pushed::{Pushed, View},
    sample::{Field, FieldSample},
    samples::{SERIES_MAX, Series},
    seen::Seen,
    selector::Selector,
    settings::{SETTINGS_KEY, SettingsTable, StreamSettings},
    time_field::{OwnTime, TimeField},
    time_hints::{TimeHint, is_time},
    time_text::{DateOrder, DateOrders, NeededSettings},
};
pub(crate) use self::{
    escapes::{find_pair, has_needless_escape, is_inner_escape},
    fields::Part,
    label_set::LabelReader,
    number::{ShortNumber, Unwrapped},
    row_plan::{HOLE, RowPlan, Source, Test, Verdict, are_plain_numbers, is_plain, may_have_holes},
    seen::{LineTest, LineTests, Sight, TableTests},
    totals::NO_CELL,
};

/// Stands for the whole line of an event, as a column and as a time field.
pub const LINE: &str = "__line__";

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
        self.logs().into_iter().map(LogQuery::pattern_bytes).sum()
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

    /// See [`LogQuery::with_view`].
    #[must_use]
    pub fn with_view(mut self, view: View) -> Self {
        match &mut self {
            Self::Log(log) => log.view = view,
            Self::Metric(metric) => metric.set_view(view),
        }
        self
    }

    /// The log query, or those within a metric query.
    #[must_use]
    pub fn logs(&self) -> Vec<&LogQuery> {
        match self {
            Self::Log(log) => vec![log],
            Self::Metric(metric) => metric.logs().collect(),
        }
    }

    /// The events that are asked for; of a metric query, those of its first range.
    #[must_use]
    pub fn log(&self) -> Option<&LogQuery> {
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
