//! The columns of a segment: for each zone, the times and cells of the events of each stream that has settings.
//!
//! ```text
//! zone    | 1 if no such stream is missing, else 0 | [name] [stream] of each, by name |
//! stream  | events | [runs] | [times] | [column] of each cell |
//! runs    | positions skipped, events, ± change of the arrival in ms | of each run of consecutive events that arrived together
//! times   | unit in ns | least | greatest − least | unreadable events | for each event 0 if unreadable, else 1 + ± change in units |
//! column  | values | [value] of each | a code of ⌈log₂ values⌉ bits for each event |
//! ```
//!
//! Numbers are LEB128, `±` is zigzag, and `[…]` has its size before it. Times are empty without a time field, and so is a column that was
//! left out. Nothing is compressed, and no dictionary has values of two streams. The outline has the size and the hash of each zone.

mod combinations;
mod count;
mod numbers;
mod slices;
#[cfg(test)]
mod tests;
mod writer;

use std::ops::Range;

use types::{Seq, TimestampMs};

pub use self::count::{ColumnCount, ColumnStreams, ZoneCount};
use self::numbers::{code_bits, take, take_bytes, unzigzag};
pub(super) use self::writer::ZoneWriter;
use super::{Outline, format, outliner::ZONE_EVENTS_MAX};
use crate::bits::plain_codes;

/// Where a file has the columns of one zone.
#[derive(Clone, Debug)]
pub struct ColumnZone {
    /// The zone's positions.
    pub positions: Range<Seq>,
    /// Where its columns lie in the file.
    pub bytes: Range<u64>,
    /// The file's version.
    pub version: u32,
    pub(super) hash: format::Hash,
}

impl ColumnZone {
    /// From the first to the last byte of some zones of a file, which ascend.
    #[must_use]
    pub fn range_of(zones: &[Self]) -> Range<u64> {
        zones.first().zip(zones.last()).map_or(0..0, |(first, last)| first.bytes.start..last.bytes.end)
    }

    /// The zone's part of bytes that begin at `offset` of the file.
    #[must_use]
    pub fn within<'a>(&self, bytes: &'a [u8], offset: u64) -> Option<&'a [u8]> {
        let at = |of_file: u64| usize::try_from(of_file.checked_sub(offset)?).ok();
        bytes.get(at(self.bytes.start)?..at(self.bytes.end)?)
    }

    /// Whether these are the bytes at [`ColumnZone::range_of`] the zones.
    #[must_use]
    pub fn are_in(zones: &[Self], bytes: &[u8]) -> bool {
        let offset = Self::range_of(zones).start;
        zones.iter().all(|zone| zone.within(bytes, offset).is_some_and(|own| format::hash(own) == zone.hash))
    }
}

impl Outline {
    /// Takes the columns out of a new outline of the events at these positions. None unless those are one zone.
    pub fn take_only_zone(&mut self, positions: Range<Seq>) -> Option<(ColumnZone, Vec<u8>)> {
        let ([zone], false) = (&self.zones[..], self.columns.is_empty()) else { return None };
        let (bytes, version, hash) = (0..self.columns.len() as u64, self.version(), zone.columns_hash);
        self.columns.shrink_to_fit();
        Some((ColumnZone { positions, bytes, version, hash }, std::mem::take(&mut self.columns)))
    }
}

/// A stream's name, and its part of a zone.
type Listed<'a> = (&'a str, &'a [u8]);

/// The streams of a zone, and whether those are all that have settings.
fn streams_of(mut zone: &[u8]) -> Option<(Vec<Listed<'_>>, bool)> {
    let (is_complete, mut streams) = (take(&mut zone)? == 1, Vec::new());
    while !zone.is_empty() {
        streams.push((str::from_utf8(take_bytes(&mut zone)?).ok()?, take_bytes(&mut zone)?));
    }
    Some((streams, is_complete))
}

/// Events at consecutive positions that arrived in one millisecond.
#[derive(Clone, Debug)]
struct Run {
    positions: Range<u64>,
    arrival_ms: TimestampMs,
}

/// One stream's part of a zone.
struct StreamColumns<'a> {
    events: usize,
    runs: &'a [u8],
    times: &'a [u8],
    columns: Vec<&'a [u8]>,
}

impl<'a> StreamColumns<'a> {
    fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let events = usize::try_from(take(&mut bytes)?).ok().filter(|events| *events <= ZONE_EVENTS_MAX)?;
        let (runs, times, mut columns) = (take_bytes(&mut bytes)?, take_bytes(&mut bytes)?, Vec::new());
        while !bytes.is_empty() {
            columns.push(take_bytes(&mut bytes)?);
        }
        Some(Self { events, runs, times, columns })
    }

    fn runs(&self) -> Option<Vec<Run>> {
        let (mut bytes, mut runs, mut events) = (self.runs, Vec::new(), 0);
        let (mut end, mut arrival_ms) = (0_u64, 0_u64);
        while !bytes.is_empty() {
            let start = end.checked_add(take(&mut bytes)?)?;
            end = start.checked_add(take(&mut bytes)?)?;
            arrival_ms = arrival_ms.wrapping_add_signed(unzigzag(take(&mut bytes)?));
            events += end - start;
            runs.push(Run { positions: start..end, arrival_ms });
        }
        (events == self.events as u64).then_some(runs)
    }

    fn times(&self) -> Option<Times<'a>> {
        let mut bytes = self.times;
        let mut next = || i64::try_from(take(&mut bytes)?).ok();
        let (unit_ns, least_ns) = (next()?, next()?);
        let (greatest_ns, has_unreadable) = (least_ns.checked_add(next()?)?, next()? > 0);
        Some(Times { least_ns, greatest_ns, has_unreadable, unit_ns, last_ns: least_ns, bytes })
    }
}

/// The own times of a stream's events in a zone.
#[derive(Clone, Copy)]
struct Times<'a> {
    least_ns: i64,
    greatest_ns: i64,
    has_unreadable: bool,
    unit_ns: i64,
    last_ns: i64,
    bytes: &'a [u8],
}

impl Times<'_> {
    /// Passes up to `most` of the next times while they are readable and within a range. Gives their number.
    #[inline]
    fn pass_within(&mut self, range: &Range<i64>, most: usize) -> usize {
        let mut ahead = *self;
        for passed in 0..most {
            let before = ahead;
            if !matches!(ahead.next(), Some(Some(ns)) if range.contains(&ns)) {
                *self = before;
                return passed;
            }
        }
        *self = ahead;
        most
    }

    /// The next time, or `Some(None)` for an unreadable one.
    #[inline(always)]
    fn next(&mut self) -> Option<Option<i64>> {
        let Some(change) = take(&mut self.bytes)?.checked_sub(1) else { return Some(None) };
        self.last_ns = self.last_ns.checked_add(unzigzag(change).checked_mul(self.unit_ns)?)?;
        Some(Some(self.last_ns))
    }
}

/// One cell of each event of a stream in a zone.
struct Column<'a> {
    values: Vec<&'a [u8]>,
    codes: &'a [u8],
}

impl<'a> Column<'a> {
    /// None for a column that was left out.
    fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let count = u16::try_from(take(&mut bytes)?).ok().filter(|count| *count > 0)?;
        let values = (0..count).map(|_| take_bytes(&mut bytes)).collect::<Option<_>>()?;
        Some(Self { values, codes: bytes })
    }

    /// The code of each event. None if one has no value. Only for a column with several values.
    fn codes(&self, events: usize) -> Option<Vec<u16>> {
        let codes = plain_codes(self.codes, code_bits(self.values.len()) as usize, events);
        let highest = codes.iter().fold(0, |highest, code| highest.max(*code));
        (usize::from(highest) < self.values.len()).then_some(codes)
    }
}
