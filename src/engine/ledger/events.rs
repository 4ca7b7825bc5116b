//! Streams of events in an embedded ledger.

use std::{
    ops::{Bound, Range, RangeBounds},
    vec,
};

use base::memory::Meter;
use proof::stream_name::StreamName;
use store::state::batch::EventDraft;
use types::{Seq, TimestampMs, error::Result};

use super::{Appended, Batch, Ledger};
use crate::read::{Reader, Record, StreamSummary};

impl Ledger {
    /// Appends events to a stream, all or none. Each becomes a record with the key `{stream}/{seq:016x}`.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let ledger = scribe_ledger::Ledger::temp()?;
    /// ledger.append_events("audit", [r#"{"action":"login"}"#, r#"{"action":"logout"}"#])?;
    /// let events = ledger.events("audit", ..)?.collect::<Result<Vec<_>, _>>()?;
    /// assert_eq!(events[1].key, "audit/0000000000000001");
    /// assert_eq!(ledger.events("audit", ..events[0].timestamp_ms)?.count(), 0);
    /// assert_eq!(ledger.streams()?[0].last_seq, events[1].seq);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`InvalidKey`](types::error::Code::InvalidKey) for a name that is no [`StreamName`]; else as [`Ledger::apply_batch`].
    pub fn append_events(
        &self,
        stream: &str,
        events: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Appended> {
        let stream = stream.parse()?;
        let events = EventDraft::measured(&stream, events, self.ingest.bytes_max())?;
        let mut draft = EventDraft::new(&stream);
        events.into_iter().try_for_each(|event| draft.push(event.as_ref()))?;
        self.apply_batch(Batch { draft: draft.finish() })
    }

    /// The events of a stream that arrived within a range of times, in milliseconds since 1970; oldest first, as of now.
    ///
    /// # Errors
    /// [`InvalidKey`](types::error::Code::InvalidKey) for a name that is no [`StreamName`]; else, and of each item, as
    /// [`Ledger::get`].
    pub fn events(&self, stream: &str, times: impl RangeBounds<TimestampMs>) -> Result<Events<'_>> {
        let mut left = Seq(0)..self.next_seq();
        let find = |time, left| self.reader.find_time(time, left, Meter::NONE);
        left.start = match times.start_bound() {
            Bound::Included(time) => find(*time, left.clone())?.start,
            Bound::Excluded(time) => find(time.saturating_add(1), left.clone())?.start,
            Bound::Unbounded => left.start,
        };
        left.end = match times.end_bound() {
            Bound::Included(time) => find(time.saturating_add(1), left.clone())?.end,
            Bound::Excluded(time) => find(*time, left.clone())?.end,
            Bound::Unbounded => left.end,
        };
        Ok(Events { reader: &self.reader, stream: stream.parse()?, left, page: Vec::new().into_iter() })
    }

    /// All streams that have an event.
    ///
    /// # Errors
    /// As [`Ledger::get`].
    pub fn streams(&self) -> Result<Vec<StreamSummary>> {
        self.reader.streams(None, usize::MAX, Meter::NONE, |_| true)
    }
}

/// The events of a stream, read a page at a time: see [`Ledger::events`].
#[derive(Debug)]
pub struct Events<'a> {
    reader: &'a Reader,
    stream: StreamName,
    left: Range<Seq>,
    page: vec::IntoIter<Record>,
}

impl Iterator for Events<'_> {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.page.as_slice().is_empty() && !self.left.is_empty() {
            let left = std::mem::take(&mut self.left);
            match self.reader.events(&self.stream, left.clone(), Meter::NONE) {
                Ok(stretch) => (self.page, self.left) = (stretch.records.into_iter(), stretch.next..left.end),
                Err(error) => return Some(Err(error)),
            }
        }
        self.page.next().map(Ok)
    }
}
