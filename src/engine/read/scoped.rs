//! The reader as request handlers get it: every key that comes out is checked against the caller's grants.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range, RangeInclusive},
};

use base::{
    access::{Act, Scope},
    memory::Meter,
    sender::SenderRuns,
};
use bytes::Bytes;
use proof::{retention::Erased, stream_name::StreamName};
use store::segment::{Caching, KeptBlocks, LentRecord, Note};
use types::{
    Op, Seq, TimestampMs,
    error::{Error, Result},
};

use super::{Lineage, Page, RangeAt, Reader, Record, Scan, StreamSummary, Stretch, Values, Wanted};

/// One caller's reads. Methods are those of [`Reader`], and fail with 403 beyond the caller's grants.
#[derive(Clone, Debug)]
pub struct ScopedReader {
    reader: Reader,
    scope: Scope,
    values: Values,
}

/// The longest prefix that all keys of a half-open range have.
#[must_use]
pub fn range_prefix<'a>(start: &'a [u8], end: Option<&[u8]>) -> &'a [u8] {
    let mut len = 0;
    if let Some(end) = end {
        len = start.iter().zip(end).take_while(|(a, b)| a == b).count();
        // "ab" to "ac" is everything that begins with "ab".
        match (start.get(len), &end[len..]) {
            (Some(byte), [next]) if byte.checked_add(1) == Some(*next) => len += 1,
            _ => return &start[..len],
        }
    }
    len += start[len..].iter().take_while(|byte| **byte == 0xff).count();
    &start[..len]
}

impl Reader {
    /// As [`Reader::record_with`], within a caller's grants. Another's record is refused alike whether it is there or removed,
    /// and a keyless event also where it is cold or lost.
    #[doc(hidden)]
    pub fn record_for(&self, scope: &Scope, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        let read = self.record_with(seq, meter);
        match &read {
            Ok(record) => record.iter().try_for_each(|record| scope.allow(Act::Read, &record.key))?,
            Err(_) if scope.reads_all() => {}
            Err(error) => {
                let Some(segment) = self.state.sealed().open_at(seq)? else { return read };
                if let Some(key) = segment.key_of_keyless(seq)? {
                    scope.allow(Act::Read, &key)?;
                } else if error.is_removed() {
                    scope.allow(Act::Read, &segment.key_of_removed(seq)?)?;
                }
            }
        }
        read
    }
}

impl ScopedReader {
    pub fn new(reader: Reader, scope: Scope) -> Self {
        Self { reader, scope, values: Values::Read }
    }

    /// A reader whose `as_of`, `scan` and `before_write` read values or skip them.
    pub fn with(&self, values: Values) -> Self {
        Self { values, ..self.clone() }
    }

    /// A reader whose walks treat removed records in this way.
    #[must_use]
    pub fn on_removed(self, on_removed: super::OnRemoved) -> Self {
        Self { reader: self.reader.on_removed(on_removed), ..self }
    }

    /// The marks of the erased ones among records that were read with empty values for them.
    pub fn marks_of(&self, records: &[Record]) -> Result<BTreeMap<Seq, Erased>> {
        let mut marks = BTreeMap::new();
        for record in records.iter().filter(|record| record.value.is_empty()) {
            self.scope.allow(Act::Read, &record.key)?;
            marks.extend(self.reader.mark_at(record.seq)?.map(|mark| (record.seq, mark)));
        }
        Ok(marks)
    }

    /// A sealed record, with an empty value if it was removed.
    pub fn remains_of(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        let Some(segment) = self.reader.state.sealed().open_at(seq)? else { return Ok(None) };
        let record = segment.remains_of(seq, meter)?.record;
        self.scope.allow(Act::Read, &record.key).map(|()| Some(record))
    }

    pub fn stretch(&self, prefix: &[u8], range: Range<Seq>, meter: Meter<'_>) -> Result<Stretch> {
        self.scope.allow_below(prefix)?;
        self.reader.gather(Wanted::Prefix(prefix), range, meter)
    }

    fn allow(&self, act: Act, range: &RangeAt) -> Result<()> {
        self.scope.allow(act, range_prefix(&range.start, range.end.as_deref()))
    }

    pub fn as_of(&self, key: &[u8], at: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        self.scope.allow(Act::Read, key)?;
        self.reader.state.as_of_with(key, at, self.values, meter)
    }

    pub fn scan(&self, scan: &Scan, meter: Meter<'_>) -> Result<Page> {
        self.scope.allow_below(&scan.prefix)?;
        self.reader.state.scan_with(scan, self.values, meter)
    }

    pub fn record(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        self.reader.record_for(&self.scope, seq, meter)
    }

    pub fn sender_of(&self, record: &Record) -> Result<SenderRuns> {
        self.scope.allow(Act::Read, &record.key)?;
        self.reader.sender_of(record)
    }

    pub fn lineage(&self, put: &Record) -> Result<Lineage> {
        self.scope.allow(Act::Read, &put.key)?;
        self.reader.lineage(put)
    }

    pub fn replaced_by(&self, record: &Record) -> Result<Option<Seq>> {
        self.scope.allow(Act::Read, &record.key)?;
        self.reader.replaced_by(record)
    }

    pub fn count_some(&self, range: &RangeAt) -> Result<(u64, Option<Bytes>)> {
        self.allow(Act::Read, range)?;
        self.reader.count_some(range)
    }

    pub fn events(&self, stream: &StreamName, range: Range<Seq>, meter: Meter<'_>) -> Result<Stretch> {
        self.scope.allow_below(stream.prefix())?;
        self.reader.events(stream, range, meter)
    }

    pub fn has_expirable_events(&self, stream: &StreamName, range: Range<Seq>) -> Result<bool> {
        self.scope.allow_below(stream.prefix())?;
        self.reader.has_expirable_events(stream, range)
    }

    pub fn walk(
        &self,
        wanted: Wanted<'_>,
        range: Range<Seq>,
        caching: Caching,
        kept: &mut KeptBlocks,
        meter: Meter<'_>,
        visit: impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Result<Seq> {
        self.scope.allow_below(wanted.prefix())?;
        self.reader.walk(wanted, range, caching, kept, meter, visit)
    }

    /// Leaves out the streams that the caller may not read.
    pub fn streams(
        &self,
        after: Option<&StreamName>,
        limit: usize,
        meter: Meter<'_>,
    ) -> Result<Vec<StreamSummary>> {
        self.reader.streams(after, limit, meter, |stream| self.scope.allows(Act::Read, stream.prefix()))
    }
}

/// What a write reads for its own sake. The grant for the write suffices, so only an [`Act::Read`] may be shown to the caller.
impl ScopedReader {
    /// The put that gives a key its value at `position`.
    pub fn before_write(
        &self,
        act: Act,
        key: &[u8],
        position: Seq,
        meter: Meter<'_>,
    ) -> Result<Option<Record>> {
        self.scope.allow(act, key)?;
        let Some(at) = position.0.checked_sub(1) else { return Ok(None) };
        Ok(self
            .reader
            .state
            .as_of_with(key, Seq(at), self.values, meter)?
            .filter(|record| record.op == Op::Put))
    }

    pub fn list_to_delete(&self, range: &RangeAt) -> Result<(Vec<Vec<u8>>, Option<Bytes>)> {
        self.allow(Act::Delete, range)?;
        self.reader.list_some(range)
    }

    /// The key of the record at `seq`, if that is a tombstone which the caller could have written.
    pub fn deleted_key(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Bytes>> {
        let tombstone = self.reader.record_with(seq, meter)?.filter(|record| record.op == Op::Delete);
        Ok(tombstone.map(|record| record.key).filter(|key| self.scope.allows(Act::Delete, key)))
    }

    pub fn leased_keys(&self, act: Act, id: i64) -> Result<Vec<Bytes>> {
        let keys = self.reader.leased_keys(id);
        keys.iter().try_for_each(|key| self.scope.allow(act, key))?;
        Ok(keys)
    }
}

/// What tells nothing about keys.
impl ScopedReader {
    pub fn note(&self, seq: Seq) -> Result<Note> {
        self.reader.note(seq)
    }

    pub fn with_cold_senders(&self, seq: Seq, error: Error) -> Error {
        self.reader.with_cold_senders(seq, error)
    }

    pub fn find_time(&self, time: TimestampMs, range: Range<Seq>, meter: Meter<'_>) -> Result<Range<Seq>> {
        self.reader.find_time(time, range, meter)
    }

    pub fn known_time(&self, seq: Seq) -> RangeInclusive<TimestampMs> {
        self.reader.known_time(seq)
    }

    pub fn time(&self, seq: Seq) -> Result<Option<TimestampMs>> {
        self.reader.time(seq)
    }

    pub fn epoch_start(&self, epoch: u32) -> Result<Option<Seq>> {
        self.reader.epoch_start(epoch)
    }

    pub fn lost_ranges(&self, from: Seq, count_max: usize) -> Result<Vec<Range<Seq>>> {
        self.reader.lost_ranges(from, count_max)
    }

    pub fn may_have_lasting_events(&self, seq: Seq) -> bool {
        self.reader.may_have_lasting_events(seq)
    }

    pub fn remember_count(&self, range: RangeAt, count: u64) {
        self.reader.remember_count(range, count);
    }
}
