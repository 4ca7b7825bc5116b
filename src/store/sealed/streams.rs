//! The streams of version 2 segments, at a cost by stream or by segment, and never by event: which there are, where their next
//! events lie, and how many keys they have.

use std::{
    collections::BTreeMap,
    iter,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use proof::stream_name::{StreamName, first_position_from, key_of, seq_in_key};
use types::{Seq, TimestampMs, error::Result};

use super::{
    ListedSegment, Pinned, Sealed,
    stream_rows::{StreamRow, StreamRows},
};
use crate::{
    index::{self, Index, IndexError, KeyRange},
    segment::{Segment, StreamPart, format::LEVEL_STREAMS},
};

/// All events' keys lie from the first of these to before the second.
const EVENT_KEYS: [&[u8]; 2] = [b"-", b"{"];

/// The position and time of a stream's first and last event.
pub type StreamEnds = [(Seq, TimestampMs); 2];

/// The first key behind those of the stream with this prefix.
fn end_of_stream(prefix: &[u8]) -> Vec<u8> {
    [&prefix[..prefix.len() - 1], &[b'/' + 1]].concat()
}

/// The streams of a segment that can have keys from `start` on.
fn parts_from(segment: Arc<Segment>, start: &[u8]) -> impl Iterator<Item = Result<StreamPart>> + use<> {
    let first = segment.first_stream_from(start).transpose();
    iter::successors(first, move |part| segment.stream_after(part.as_ref().ok()?).transpose())
}

impl Pinned {
    /// Whether any segment is of version 2.
    fn has_streams(&self) -> bool {
        self.first_with_streams < self.segments.len()
    }

    /// One past the last position that the index covers.
    fn indexed_end(&self) -> Seq {
        super::end_of(&self.segments[..self.indexed.min(self.segments.len())])
    }

    /// The segments of version 2 that the index does not cover.
    fn unindexed_with_streams(&self) -> impl Iterator<Item = &Arc<ListedSegment>> {
        self.unindexed().iter().filter(|segment| segment.flags().has_streams)
    }

    /// What the index says of streams and segments that have keys within `range`, in key order.
    pub(super) fn indexed_parts<'a>(
        &'a self,
        range: &KeyRange,
    ) -> impl Iterator<Item = index::Result<StreamPart>> + use<'a> {
        let overlaps = range.first() < EVENT_KEYS[1] && range.ends_after(EVENT_KEYS[0]);
        let rows = (overlaps && self.first_with_streams < self.indexed)
            .then(|| StreamRows::from(&self.index, range.first()));
        let (range, end) = (range.clone(), self.indexed_end());
        let parts = rows.into_iter().flatten().filter_map(|row| match row {
            Ok(StreamRow::Stream(..)) => None,
            Ok(StreamRow::Part(part)) => Some(Ok(part)),
            Err(error) => Some(Err(error)),
        });
        parts
            .take_while(move |part| {
                part.as_ref().map_or(true, |part| range.ends_after(&key_of(&part.prefix, part.first)))
            })
            // The index may have come further since it was pinned.
            .filter(move |part| part.as_ref().map_or(true, |part| part.last < end))
    }

    /// The segment that a row of the index is about, and that segment's own row of the stream.
    pub(super) fn open_part(&self, part: &StreamPart) -> Result<(Arc<Segment>, StreamPart)> {
        let other = || IndexError::bad_run(format!("lists a stream that is not at position {}", part.first));
        let segment = self.segment_of(part.first).ok_or_else(other)?.open()?;
        let own = segment.stream(&part.prefix)?.ok_or_else(other)?;
        Ok((segment, own))
    }

    /// The position that a key names, if a keyless event of that key is there.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn keyless_event(&self, key: &[u8]) -> Result<Option<Seq>> {
        let Some(seq) = self.has_streams().then(|| seq_in_key(key)).flatten() else { return Ok(None) };
        match self.segment_of(seq).filter(|segment| segment.may_have_event_at(seq)) {
            Some(segment) => segment.open()?.keyless_event(key),
            None => Ok(None),
        }
    }

    /// Whether `range` may have keys of keyless events; `false` is certain.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn may_have_events(&self, range: &KeyRange) -> Result<bool> {
        for segment in self.unindexed_with_streams() {
            if segment
                .open()?
                .first_stream_from(range.first())?
                .is_some_and(|part| range.ends_after(&part.prefix))
            {
                return Ok(true);
            }
        }
        Ok(self.indexed_parts(range).next().is_some())
    }

    /// How many keyless events below `position` have their keys within `range`.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn count_events(&self, range: &KeyRange, position: Seq) -> Result<u64> {
        let positions = |part: &StreamPart| {
            let end =
                range.end().map_or(position, |end| first_position_from(&part.prefix, end).min(position));
            first_position_from(&part.prefix, range.first())..end
        };
        let is_whole = |part: &StreamPart| {
            part.last < position
                && range.first() <= &key_of(&part.prefix, part.first)[..]
                && range.ends_after(&key_of(&part.prefix, part.last))
        };
        let (mut count, mut opened) = (0, self.unindexed());
        if range.first() <= EVENT_KEYS[0] && range.ends_after(EVENT_KEYS[1]) {
            let whole;
            (whole, opened) = self
                .segments
                .split_at(self.segments.partition_point(|segment| segment.summary().end_seq <= position));
            count += whole.iter().map(|segment| u64::from(segment.row.keyless)).sum::<u64>();
        } else {
            for part in self.indexed_parts(range) {
                let part = part?;
                if is_whole(&part) {
                    count += u64::from(part.keyless);
                } else if part.first < position {
                    let (segment, part) = self.open_part(&part)?;
                    count += segment.count_keyless(&part, positions(&part))?;
                }
            }
        }
        let opened = opened.iter().take_while(|segment| segment.summary().head.first_seq < position);
        for segment in opened.filter(|segment| segment.row.keyless > 0) {
            let segment = segment.open()?;
            for part in parts_from(Arc::clone(&segment), range.first()) {
                match part? {
                    part if !range.ends_after(&part.prefix) => break,
                    part if is_whole(&part) => count += u64::from(part.keyless),
                    part => count += segment.count_keyless(&part, positions(&part))?,
                }
            }
        }
        Ok(count)
    }

    /// The first `limit` streams from the key `start` on.
    fn streams(&self, start: &[u8], limit: usize) -> index::Result<BTreeMap<Bytes, StreamEnds>> {
        let mut streams = BTreeMap::new();
        let ends =
            |part: &StreamPart| [(part.first, part.first_timestamp_ms), (part.last, part.last_timestamp_ms)];
        let mut rows = StreamRows::from(&self.index, start);
        while streams.len() < limit
            && let Some(row) = rows.next().transpose()?
        {
            let StreamRow::Stream(prefix, last) = row else { continue };
            let Some(StreamRow::Part(mut part)) = rows.next().transpose()? else { break };
            let [first, _] = ends(&part);
            if part.last < last {
                rows.seek(&key_of(&prefix, last));
                let Some(StreamRow::Part(newest)) = rows.next().transpose()? else { break };
                part = newest;
            }
            rows.seek(&end_of_stream(&prefix));
            streams.insert(prefix, [first, ends(&part)[1]]);
        }
        for segment in self.unindexed_with_streams() {
            for part in parts_from(segment.open().map_err(IndexError::Source)?, start) {
                let part = part.map_err(IndexError::Source)?;
                if streams.len() >= limit
                    && streams.last_key_value().is_some_and(|(last, _)| part.prefix > last)
                {
                    break;
                }
                let [first, last] = ends(&part);
                let known = streams.entry(part.prefix).or_insert([first, last]);
                *known = [known[0].min(first), known[1].max(last)];
                if streams.len() > limit {
                    streams.pop_last();
                }
            }
        }
        Ok(streams)
    }

    /// See [`Sealed::first_parts`].
    fn first_parts(&self, start: &[u8], positions: &Range<Seq>) -> index::Result<(Vec<StreamPart>, Seq)> {
        let (mut parts, end) = (Vec::new(), self.indexed_end());
        if end <= positions.start || self.first_with_streams >= self.indexed {
            return Ok((parts, end));
        }
        let mut rows = StreamRows::from(&self.index, start);
        while let Some(row) = rows.next().transpose()? {
            match row {
                StreamRow::Stream(prefix, _) if !prefix.starts_with(start) => break,
                StreamRow::Stream(prefix, _) => rows.seek(&key_of(&prefix, positions.start)),
                StreamRow::Part(part) => {
                    rows.seek(&end_of_stream(&part.prefix));
                    parts.extend(Some(part).filter(|part| part.first < positions.end.min(end)));
                }
            }
        }
        Ok((parts, end))
    }

    /// See [`Sealed::skip_to_stream`].
    fn skip_to_stream(&self, stream: &StreamName, from: Seq) -> index::Result<Seq> {
        let mut at = self.segments.partition_point(|segment| segment.summary().end_seq <= from);
        if at == self.segments.len() || may_have_keyed_events(&self.segments, at) {
            return Ok(from);
        }
        if at < self.indexed {
            let range = KeyRange::prefix(stream.prefix()).from(&stream.key(from));
            if let Some(part) = self.indexed_parts(&range).next() {
                return Ok(part?.first.max(from));
            }
            at = self.indexed;
        }
        let with_streams = self.segments.iter().skip(at).find(|segment| segment.flags().has_streams);
        Ok(with_streams.map_or(self.end_seq(), |segment| segment.summary().head.first_seq.max(from)))
    }
}

/// Whether the segment at this place may have events that only its key table knows: it is of version 1, and began before the
/// feature level of version 2. No such segment follows one that is not.
#[must_use]
pub fn may_have_keyed_events(segments: &[Arc<ListedSegment>], at: usize) -> bool {
    let level_before = at.checked_sub(1).map_or(0, |before| segments[before].summary().head.feature_level);
    !segments[at].flags().has_streams && level_before < LEVEL_STREAMS
}

impl Sealed {
    /// The first `limit` streams after `after` that have events in version 2 segments.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn streams(&self, after: Option<&StreamName>, limit: usize) -> Result<Vec<(StreamName, StreamEnds)>> {
        let start = after.map_or(Vec::new(), |after| end_of_stream(after.prefix()));
        let streams = self.with_or_without_index(|pinned| pinned.streams(&start, limit))?;
        Ok(streams
            .into_iter()
            .filter_map(|(prefix, ends)| Some((StreamName::of_prefix(&prefix)?, ends)))
            .collect())
    }

    /// Whether the stream has events in version 2 segments.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn has_stream(&self, stream: &StreamName) -> Result<bool> {
        Ok(self
            .with_or_without_index(|pinned| pinned.streams(stream.prefix(), 1))?
            .contains_key(stream.prefix()))
    }

    /// For each stream whose prefix begins with `start`, its events in the first segment within `positions` that has any. Opens no
    /// segment, and so covers only the positions before the one that it gives. Large events are not counted.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn first_parts(&self, start: &[u8], positions: &Range<Seq>) -> Result<(Vec<StreamPart>, Seq)> {
        self.with_or_without_index(|pinned| pinned.first_parts(start, positions))
    }

    /// A position from `from` on before which the stream has no sealed event. Opens no segment.
    ///
    /// # Errors
    /// As [`Sealed::newest`].
    pub fn skip_to_stream(&self, stream: &StreamName, from: Seq) -> Result<Seq> {
        let to = self.with_or_without_index(|pinned| pinned.skip_to_stream(stream, from))?;
        // The index does not know whose events a salvaged segment has lost.
        let segments = self.segments();
        let segments = &segments[..self.salvaged_end.load(Ordering::Acquire).min(segments.len())];
        let passed = segments[segments.partition_point(|segment| segment.summary().end_seq <= from)..].iter();
        let mut passed = passed.take_while(|segment| segment.summary().head.first_seq < to);
        let salvaged = passed.find(|segment| segment.flags().is_salvaged);
        Ok(salvaged.map_or(to, |segment| segment.summary().head.first_seq.max(from)))
    }

    /// Runs a read, and again from the segments alone if the index fails.
    fn with_or_without_index<T>(&self, read: impl Fn(&Pinned) -> index::Result<T>) -> Result<T> {
        let pinned = self.pin();
        match read(&pinned) {
            Err(IndexError::Source(error)) => Err(error),
            Err(error) => {
                self.doubt(&error);
                Ok(read(&Pinned {
                    index: Arc::new(Index::in_memory(self.index_options)),
                    indexed: 0,
                    ..pinned
                })?)
            }
            Ok(found) => Ok(found),
        }
    }
}
