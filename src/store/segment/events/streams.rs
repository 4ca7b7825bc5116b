//! A block of `Streams`: what a segment holds of each stream, in key order. Pure: no I/O.
//!
//! ```text
//! block   rows u16 | row … | prefixes, one behind the other
//! row     prefix end u16 | first u32 | last u32 | events u32 | keyless u32 | first ms u64 | last ms u64     little-endian
//! ```
//!
//! `first` and `last` are numbers within the segment. Every block but the last has [`STREAMS_PER_BLOCK`] rows, so a read of
//! one event loads a few kilobytes, however many streams there are.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use proof::stream_name::is_stream_prefix;
use types::{Seq, TimestampMs};

pub const STREAMS_PER_BLOCK: usize = 256;

const COUNT_BYTES: usize = 2;
const ROW_BYTES: usize = 34;

/// The events of one stream in one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamPart {
    /// The stream's name and a slash.
    pub prefix: Bytes,
    /// Position of the first event.
    pub first: Seq,
    /// Position of the last event.
    pub last: Seq,
    /// Time of the first event.
    pub first_timestamp_ms: TimestampMs,
    /// Time of the last event.
    pub last_timestamp_ms: TimestampMs,
    /// How many events there are.
    pub events: u32,
    /// How many of them are not in the key table.
    pub keyless: u32,
    /// What the segment's runs call the stream.
    pub number: u32,
}

/// The block for these streams of the segment that begins at `first_seq`.
pub(super) fn encode(parts: &[StreamPart], first_seq: Seq) -> Vec<u8> {
    let (mut out, mut prefix_end) = (Vec::new(), 0);
    out.put_u16_le(parts.len() as u16);
    for part in parts {
        prefix_end += part.prefix.len() as u16;
        out.put_u16_le(prefix_end);
        [part.first, part.last].iter().for_each(|seq| out.put_u32_le(seq.0.wrapping_sub(first_seq.0) as u32));
        out.put_u32_le(part.events);
        out.put_u32_le(part.keyless);
        out.put_u64_le(part.first_timestamp_ms);
        out.put_u64_le(part.last_timestamp_ms);
    }
    parts.iter().for_each(|part| out.extend_from_slice(&part.prefix));
    out
}

/// A block read in place.
#[derive(Clone, Debug)]
pub struct StreamBlock {
    pub bytes: Bytes,
    /// The number of the stream in its first row.
    pub first_number: u32,
    pub first_seq: Seq,
}

impl StreamBlock {
    /// Checks that the block could have been written for a segment that ends at `end_seq`.
    pub fn check(&self, end_seq: Seq, is_last: bool) -> Result<(), &'static str> {
        const WRONG: &str = "a block's streams are out of order or refer to other records";
        let rows = if is_last { 1..=STREAMS_PER_BLOCK } else { STREAMS_PER_BLOCK..=STREAMS_PER_BLOCK };
        let mut before = Bytes::new();
        for row in 0..self.len() {
            let part = self.part(row).ok_or(WRONG)?;
            let fits = part.first <= part.last && part.last < end_seq && part.keyless <= part.events;
            if !fits || !is_stream_prefix(&part.prefix) || part.prefix <= before {
                return Err(WRONG);
            }
            before = part.prefix;
        }
        if rows.contains(&self.len()) { Ok(()) } else { Err(WRONG) }
    }

    pub fn len(&self) -> usize {
        self.bytes.first_chunk().map_or(0, |count| u16::from_le_bytes(*count).into())
    }

    fn row(&self, row: usize) -> Option<&[u8]> {
        self.bytes.get(COUNT_BYTES + row * ROW_BYTES..)?.get(..ROW_BYTES).filter(|_| row < self.len())
    }

    fn prefix_place(&self, row: usize) -> Option<Range<usize>> {
        let end = |row| Some(COUNT_BYTES + self.len() * ROW_BYTES + usize::from(self.row(row)?.get_u16_le()));
        let start = row.checked_sub(1).map_or(Some(COUNT_BYTES + self.len() * ROW_BYTES), end)?;
        Some(start..end(row)?)
    }

    pub fn prefix(&self, row: usize) -> Option<&[u8]> {
        self.bytes.get(self.prefix_place(row)?)
    }

    pub fn part(&self, row: usize) -> Option<StreamPart> {
        let mut fields = &self.row(row)?[2..];
        let mut seq = || self.first_seq.0.checked_add(fields.get_u32_le().into()).map(Seq);
        Some(StreamPart {
            prefix: self.bytes.slice_ref(self.prefix(row)?),
            first: seq()?,
            last: seq()?,
            events: fields.get_u32_le(),
            keyless: fields.get_u32_le(),
            first_timestamp_ms: fields.get_u64_le(),
            last_timestamp_ms: fields.get_u64_le(),
            number: self.first_number + row as u32,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_come_back_and_a_block_that_is_cut_short_is_refused(
            rows in prop::collection::btree_map("[a-c.]{1,128}/", (0u64..9, 0u64..9, any::<u32>(), any::<u64>()), 1..20),
            cut in any::<prop::sample::Index>(),
        ) {
            let parts: Vec<StreamPart> = (1..).zip(rows).map(|(number, (prefix, (first, more, events, time)))| StreamPart {
                prefix: prefix.into(), first: Seq(70 + first), last: Seq(70 + first + more), first_timestamp_ms: time / 2,
                last_timestamp_ms: time, events, keyless: events / 2, number,
            }).collect();
            let block = StreamBlock { bytes: encode(&parts, Seq(70)).into(), first_number: 1, first_seq: Seq(70) };
            prop_assert_eq!(block.check(Seq(90), true), Ok(()));
            prop_assert_eq!((0..).map_while(|row| block.part(row)).collect::<Vec<_>>(), parts);
            let short = StreamBlock { bytes: block.bytes.slice(..cut.index(block.bytes.len())), ..block };
            prop_assert!(short.check(Seq(90), true).is_err());
        }
    }
}
