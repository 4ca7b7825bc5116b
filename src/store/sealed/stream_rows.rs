//! What the index has in place of the keys of keyless events: a row for each stream and segment, and one for each stream. No
//! client can write these keys, and no read shows them.
//!
//! ```text
//! \0scribe\0stream/{name}/                                                      → the stream's last position
//! \0scribe\0stream/{name}/{last position in hex} keyless u32, first ms u64, last ms u64  → the first position in that segment
//! ```
//!
//! So rows sort as the events' keys do, and one seek finds the segment that has the next event from any key on.

use std::{iter, sync::Arc};

use bytes::{Buf, Bytes};
use proof::stream_name::{NAME_BYTES_MAX, SEQ_DIGITS, seq_digits, seq_in_key};
use types::{Seq, error::Result};

use crate::{
    index::{self, Index, KeyRange, Newest, Row},
    segment::{Segment, StreamPart},
};

/// What the keys of these rows begin with.
pub(super) const PREFIX: &[u8] = b"\0scribe\0stream/";

/// The first key behind them.
pub(super) const END: &[u8] = b"\0scribe\0stream0";

const SUFFIX_BYTES: usize = 20;

/// Passing so many rows costs about as much as a seek.
const STEPS_MAX: usize = 16;

/// The rows of a segment, in order.
pub(super) fn of_segment(segment: Arc<Segment>) -> impl Iterator<Item = Result<Row>> {
    let first = segment.first_stream_from(b"").transpose();
    let parts = iter::successors(first, move |part| segment.stream_after(part.as_ref().ok()?).transpose());
    parts.flat_map(|part| match part {
        Ok(part) => encode(&part).map(Ok).into_iter().take(2),
        Err(error) => [Err(error.clone()), Err(error)].into_iter().take(1),
    })
}

fn encode(part: &StreamPart) -> [Row; 2] {
    let row = |key: Vec<u8>, seq| Row { key: key.into(), newest: Newest { seq, is_tombstone: false } };
    let times = [part.first_timestamp_ms, part.last_timestamp_ms].map(u64::to_be_bytes);
    let key =
        [PREFIX, &part.prefix, &seq_digits(part.last), &part.keyless.to_be_bytes(), times.as_flattened()];
    [row(key[..2].concat(), part.last), row(key.concat(), part.first)]
}

/// One of these rows.
#[derive(Debug)]
pub(super) enum StreamRow {
    /// A stream's name and slash, and its last position.
    Stream(Bytes, Seq),
    /// A stream's events in one segment. Large ones are not counted.
    Part(StreamPart),
}

fn decode(row: &Row) -> Option<StreamRow> {
    let key = row.key.slice_ref(row.key.strip_prefix(PREFIX)?);
    let prefix = key.slice(..=key.iter().position(|byte| *byte == b'/')?);
    let Some((last, mut suffix)) = key.split_at_checked(prefix.len() + SEQ_DIGITS) else {
        return Some(StreamRow::Stream(prefix, row.newest.seq));
    };
    let last = seq_in_key(last).filter(|_| suffix.len() == SUFFIX_BYTES)?;
    let (keyless, first_timestamp_ms, last_timestamp_ms) =
        (suffix.get_u32(), suffix.get_u64(), suffix.get_u64());
    let first = row.newest.seq;
    Some(StreamRow::Part(StreamPart {
        prefix,
        first,
        last,
        first_timestamp_ms,
        last_timestamp_ms,
        keyless,
        events: keyless,
        number: 0,
    }))
}

/// Goes through the rows in order.
pub(super) struct StreamRows<'a> {
    index: &'a Index,
    scan: iter::Peekable<index::Scan>,
}

impl<'a> StreamRows<'a> {
    /// From the first row on that can be about events' keys from `start` on.
    pub(super) fn from(index: &'a Index, start: &[u8]) -> Self {
        // The index takes no keys of any length.
        let start = &start[..start.len().min(NAME_BYTES_MAX + 1 + SEQ_DIGITS)];
        Self { index, scan: index.scan(&KeyRange::prefix(PREFIX).from(&[PREFIX, start].concat())).peekable() }
    }

    /// Goes on at a later key.
    pub(super) fn seek(&mut self, start: &[u8]) {
        let is_before =
            |row: &index::Result<Row>| row.as_ref().is_ok_and(|row| row.key[PREFIX.len()..] < *start);
        if (0..STEPS_MAX).all(|_| self.scan.next_if(is_before).is_some()) {
            *self = Self::from(self.index, start);
        }
    }
}

impl Iterator for StreamRows<'_> {
    type Item = index::Result<StreamRow>;

    fn next(&mut self) -> Option<Self::Item> {
        self.scan.find_map(|row| row.map(|row| decode(&row)).transpose())
    }
}
