//! Which streams there are. Streams are not created, so the list is derived when somebody asks. The index and the version
//! 2 segments list theirs. Those of memtables and of version 1 segments are found by their keys, once after a start, and kept.

use std::{
    cmp::{max_by_key, min_by_key},
    collections::BTreeMap,
    ops::Bound::{Excluded, Included, Unbounded},
};

use base::memory::Meter;
use proof::stream_name::{StreamName, seq_in_key};
use store::{
    sealed::{Missing, may_have_keyed_events},
    segment::{Caching, Segment, StoredKeys},
    state::settings::LEVEL_EVENTS,
};
use types::{Op, Seq, TimestampMs, error::Result};

use super::{
    Reader,
    events::{own_position, positions},
    walk::RECORDS_MAX,
};

/// Streams that are taken from the index at a time: the largest page of the API, and one more.
const PAGE_STREAMS: usize = 1_001;

/// The first and the last event of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamSummary {
    /// The stream.
    pub stream: StreamName,
    /// Position of the first event.
    pub first_seq: Seq,
    /// Position of the last event.
    pub last_seq: Seq,
    /// When the first event arrived.
    pub first_timestamp_ms: TimestampMs,
    /// When the last event arrived.
    pub last_timestamp_ms: TimestampMs,
}

/// An event. Key tables hold no times, so the time of a sealed event is read when it is first listed.
#[derive(Clone, Copy, Debug)]
struct Mark {
    seq: Seq,
    timestamp_ms: Option<TimestampMs>,
}

/// The first and last events of the streams that were found by their keys before `end`.
#[derive(Debug, Default)]
pub(super) struct KnownStreams {
    streams: BTreeMap<StreamName, [Mark; 2]>,
    end: Seq,
}

impl KnownStreams {
    fn note(&mut self, stream: StreamName, [first, last]: [Mark; 2]) {
        self.streams.entry(stream).or_insert([first, last])[1] = last;
    }

    fn add_segment(&mut self, segment: &Segment) -> Result<()> {
        let mut keys = StoredKeys::new(segment);
        while let Some(entry) = keys.next().transpose()? {
            let Some(first) = own_position(segment, &entry)? else { continue };
            let Some(stream) = StreamName::of_key(&entry.key) else { continue };
            let last = last_event(segment, &stream, first)?;
            keys = StoredKeys::from(segment, &stream.key(last.plus(1)), Caching::Fill)?;
            self.note(stream, [first, last].map(|seq| Mark { seq, timestamp_ms: None }));
        }
        Ok(())
    }
}

/// Whether a segment's key table has an event.
pub(super) fn has_keyed_events(segment: &Segment) -> Result<bool> {
    let mut found = KnownStreams::default();
    found.add_segment(segment).map(|()| !found.streams.is_empty())
}

/// Key tables are only walked forwards, so the last event is found by bisection.
fn last_event(segment: &Segment, stream: &StreamName, first: Seq) -> Result<Seq> {
    let (mut last, mut end) = (first, segment.summary().end_seq);
    while last.plus(1) < end {
        let middle = last.plus((end.0 - last.0) / 2);
        match positions(segment, stream, middle..end, Caching::Fill)?.next() {
            Some(found) => last = found?,
            None => end = middle,
        }
    }
    Ok(last)
}

impl Reader {
    /// Up to `limit` of the streams after `after` that are `wanted`, in key order. Call it where blocking is fine.
    ///
    /// # Errors
    /// As [`Reader::record`].
    pub fn streams(
        &self,
        after: Option<&StreamName>,
        limit: usize,
        meter: Meter<'_>,
        wanted: impl Fn(&StreamName) -> bool,
    ) -> Result<Vec<StreamSummary>> {
        let end = self.next_seq();
        let mut known = self.caches.streams.lock();
        while known.end < end {
            self.advance(&mut known)?;
        }
        let (mut after, mut summaries) = (after.cloned(), Vec::new());
        let mut missing = Missing::default();
        while summaries.len() < limit {
            let listed = self.state.sealed().streams(after.as_ref(), PAGE_STREAMS)?;
            let last = listed.get(PAGE_STREAMS - 1).map(|(stream, _)| stream.clone());
            let mark = |(seq, time)| Mark { seq, timestamp_ms: Some(time) };
            let mut page: BTreeMap<_, _> =
                listed.into_iter().map(|(stream, ends)| (stream, ends.map(mark))).collect();
            let range =
                (after.as_ref().map_or(Unbounded, Excluded), last.as_ref().map_or(Unbounded, Included));
            let found =
                known.streams.range(range).filter(|(stream, _)| wanted(stream)).take(limit - summaries.len());
            for (stream, [first, last]) in found {
                let ends = page.entry(stream.clone()).or_insert([*first, *last]);
                *ends = [
                    min_by_key(ends[0], *first, |mark| mark.seq),
                    max_by_key(*last, ends[1], |mark| mark.seq),
                ];
            }
            for (stream, ends) in
                page.into_iter().filter(|(stream, _)| wanted(stream)).take(limit - summaries.len())
            {
                let mut time_of = |at: usize| match (ends[at].timestamp_ms, known.streams.get_mut(&stream)) {
                    (None, Some(kept)) => {
                        missing.without(self.time_of(&mut kept[at], meter)).map(Option::unwrap_or_default)
                    }
                    (time, _) => Ok(time.unwrap_or_default()),
                };
                let (first_timestamp_ms, last_timestamp_ms) = (time_of(0)?, time_of(1)?);
                let [first_seq, last_seq] = ends.map(|mark| mark.seq);
                summaries.push(StreamSummary {
                    stream,
                    first_seq,
                    last_seq,
                    first_timestamp_ms,
                    last_timestamp_ms,
                });
            }
            let Some(last) = last else { break };
            after = Some(last);
        }
        missing.done().map(|()| summaries)
    }

    /// Whether [`Reader::streams`] would list the stream. Call it where blocking is fine.
    pub(super) fn has_stream(&self, stream: &StreamName) -> Result<bool> {
        let is_sealed = || self.state.sealed().has_stream(stream);
        // Most streams are found without a look at the newest records.
        if self.caches.streams.lock().streams.contains_key(stream) || is_sealed()? {
            return Ok(true);
        }
        let (end, mut known) = (self.next_seq(), self.caches.streams.lock());
        while known.end < end {
            self.advance(&mut known)?;
        }
        // Its first events may have been sealed meanwhile.
        Ok(known.streams.contains_key(stream) || is_sealed()?)
    }

    /// Adds the next segments, or the next records in memory.
    fn advance(&self, known: &mut KnownStreams) -> Result<()> {
        let segments = self.state.sealed().segments();
        let at = segments.partition_point(|segment| segment.summary().end_seq <= known.end);
        if let (Some(segment), Some(newest)) = (segments.get(at), segments.last()) {
            if !may_have_keyed_events(&segments, at) {
                known.end = newest.summary().end_seq;
                return Ok(());
            }
            if segment.summary().head.feature_level >= LEVEL_EVENTS {
                known.add_segment(&*segment.open()?)?;
            }
            known.end = segment.summary().end_seq;
            return Ok(());
        }
        let span = self.state.span(known.end, RECORDS_MAX);
        let mut events = span
            .iter()
            .filter(|(seq, _, op)| op.op == Op::Put && seq_in_key(op.key) == Some(*seq))
            .peekable();
        while let Some(first) = events.next() {
            let Some(stream) = StreamName::of_key(first.2.key) else { continue };
            let run = std::iter::from_fn(|| events.next_if(|(seq, _, op)| stream.has_event(op.key, *seq)));
            let last = run.last().unwrap_or(first);
            known.note(stream, [first, last].map(|(seq, time, _)| Mark { seq, timestamp_ms: Some(time) }));
        }
        known.end = known.end.plus(span.len() as u64);
        Ok(())
    }

    fn time_of(&self, mark: &mut Mark, meter: Meter<'_>) -> Result<TimestampMs> {
        if mark.timestamp_ms.is_none() {
            mark.timestamp_ms = match self.state.sealed().open_at(mark.seq)? {
                Some(segment) => Some(segment.time_at(mark.seq)?.0),
                None => self.record_with(mark.seq, meter)?.map(|record| record.timestamp_ms),
            };
        }
        Ok(mark.timestamp_ms.unwrap_or_default())
    }
}
