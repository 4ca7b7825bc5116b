//! What a scan shows its records to.

use std::ops::{ControlFlow, Range};

use search::query::{Columns, Event, Matcher};
use types::{Record, Seq, TimestampMs, error::Result};

use super::lanes::LaneSink;
use crate::read::search::{
    Hit, Stats,
    count::{LaneCounts, Samples},
};

/// A record that may match.
pub(in crate::read::search) struct Candidate<'a> {
    /// The stream is empty for a record that is no event.
    pub event: Event<'a>,
    pub timestamp_ms: TimestampMs,
    /// Exact only if the search wants that.
    pub time_ns: i64,
    /// None for a keyless event.
    pub record: Option<&'a Record>,
}

/// What becomes of the records of a search. Those of one window come in any order.
pub(in crate::read::search) trait Sink: Send + 'static {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()>;

    /// What `take` runs on each event. An event has no effect unless this passes it, or finds an unreadable number.
    fn matcher(&mut self) -> Option<&mut Matcher> {
        None
    }

    /// The sink, if it is that of a metric query, which can count the rows of a table.
    fn samples(&mut self) -> Option<&mut Samples> {
        None
    }

    /// What `take` runs on each match.
    fn columns(&mut self) -> Option<&mut Columns> {
        None
    }

    /// The arrivals within which every event is a match, if the sink takes the rows of consecutive events as one hit.
    fn arrivals_of_runs(&self) -> Option<Range<i64>> {
        None
    }

    /// Takes such a hit in place of its events, which are `matched`.
    fn take_run(&mut self, _hit: Hit, _matched: Stats) {}

    /// Whether [`Sink::narrow`] cannot wait for the end of the unit.
    fn is_overfull(&self) -> bool {
        false
    }

    /// Takes events of a search that wants counts only.
    fn count(&mut self, _stream: &str, _events: u64, _bytes: u64) -> Result<()> {
        Ok(())
    }

    /// May cut off the later positions of the current window, after any unit.
    fn narrow(&mut self, _window: &mut Range<Seq>) {}

    /// Ends the current window. Breaks if the sink is full.
    fn close(&mut self, _window: &Range<Seq>) -> ControlFlow<()> {
        ControlFlow::Continue(())
    }

    /// How much more work the sink expects to need, after this much. Zero where lanes would not help.
    fn expected_work(&self, _work: u64) -> u64 {
        0
    }

    /// The sink of a lane, whose result takes `memory_max` bytes at most.
    fn lane(&self, _memory_max: usize) -> Option<LaneSink> {
        None
    }

    /// Takes what a lane has counted. False if the scan has to read those events itself.
    fn merge(&mut self, _counts: &LaneCounts) -> bool {
        false
    }
}
