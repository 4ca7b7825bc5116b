//! What a query may cost for one event, so that no event holds a thread for long or takes much memory.
//!
//! Work is counted and not timed, so a busy machine refuses no query that an idle one answers. A unit is about a
//! nanosecond.

use types::error::Error;

use super::refusal;

/// The work that any event may take, and what each of its bytes adds.
const EVENT_WORK: u64 = 200_000_000;
const EVENT_BYTE_WORK: u64 = 8;

/// The memory of the fields of any event, what each of its bytes adds, and the most of all.
const FIELDS_BYTES: usize = 2 << 20;
const FIELDS_BYTES_PER_BYTE: usize = 16;
const FIELDS_BYTES_MAX: usize = 16 << 20;

/// The limit that a query has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Excess {
    Work,
    Fields,
}

impl Excess {
    pub fn at(self, seq: u64) -> Error {
        refusal(match self {
            Self::Work => format!(
                "the query takes too much work for the event at position {seq}: simplify its regular expressions, use fewer \
                 filters, or put a filter first that leaves this event out"
            ),
            Self::Fields => format!(
                "the fields of the event at position {seq} take too much memory: extract fewer, with | json name=\"path\" or \
                 | keep, or put a line filter first that leaves this event out"
            ),
        })
    }
}

/// The most memory of the fields of an event of this size.
pub(super) fn fields_bytes_max(line_bytes: usize) -> usize {
    FIELDS_BYTES_MAX.min(FIELDS_BYTES + FIELDS_BYTES_PER_BYTE * line_bytes)
}

/// The work so far, and its limit.
#[derive(Clone, Debug)]
pub(super) struct Work {
    spent: u64,
    limit: u64,
}

impl Work {
    pub const fn new(limit: u64) -> Self {
        Self { spent: 0, limit }
    }

    pub const fn spent(&self) -> u64 {
        self.spent
    }

    /// Sets the limit for the next event.
    pub const fn begin(&mut self, line: &[u8]) {
        self.limit = self.spent + EVENT_WORK + EVENT_BYTE_WORK * line.len() as u64;
    }

    /// Raises the limit.
    pub const fn allow(&mut self, units: u64) {
        self.limit += units;
    }

    #[inline]
    pub const fn spend(&mut self, units: usize) -> Result<(), Excess> {
        self.spent += units as u64;
        if self.spent > self.limit { Err(Excess::Work) } else { Ok(()) }
    }
}
