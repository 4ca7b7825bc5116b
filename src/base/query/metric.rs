//! A metric query as the parser leaves it. No operation has two inputs, so the query is a chain.

use super::log::{Comparison, LogQuery};

/// A query for numbers.
#[derive(Clone, Debug)]
pub struct MetricQuery {
    pub(super) source: Source,
    /// Innermost first.
    pub(super) operations: Vec<Operation>,
}

impl MetricQuery {
    /// The events that are counted; none for `vector(1)+vector(1)`.
    #[must_use]
    pub const fn log(&self) -> Option<&LogQuery> {
        match &self.source {
            Source::Events { log, .. } => Some(log),
            Source::Constant(_) => None,
        }
    }

    /// The range in brackets; 0 for `vector(1)+vector(1)`.
    #[must_use]
    pub const fn range_ns(&self) -> u64 {
        match &self.source {
            Source::Events { range_ns, .. } => range_ns.unsigned_abs(),
            Source::Constant(_) => 0,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Source {
    Events { log: LogQuery, function: Function, range_ns: i64 },
    Constant(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Count,
    Rate,
    Bytes,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Sum { by: Vec<String> },
    Count { by: Vec<String> },
    Top(usize),
    Compare(Comparison, f64),
}
