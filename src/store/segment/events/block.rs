//! A block of keyless events. Pure: no I/O.
//!
//! ```text
//! | runs | counts[] | time deltas[] | ranks[] | low bytes of the lengths | high bytes | values |
//!   └─────────────── LEB128 ────────────────┘
//! ```
//!
//! A run is events with one time at consecutive positions. Its delta, zigzag-encoded, is to the time of the run before, or to
//! zero. Its rank is the distance of its first event from the segment's first position of that millisecond. Lengths above
//! [`INLINE_VALUE_BYTES_MAX`] are refused.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use types::TimestampMs;

use super::{
    put_varint, take_varint, take_varints,
    values::{ValueAt, Values},
};
use crate::segment::INLINE_VALUE_BYTES_MAX;

/// The most bytes of a block, as [`BlockBuilder::bytes`] counts. Audit events take twice the disk in blocks of 16 KiB.
pub const EVENT_BLOCK_BYTES: usize = 256 << 10;

const LENGTH_BYTES: usize = 2;

/// What a run counts as. Most take three bytes.
const RUN_BYTES: usize = 4;

#[derive(Clone, Copy, Debug)]
struct TimeRun {
    count: u32,
    timestamp_ms: TimestampMs,
    rank: u32,
}

/// A block that is being filled.
#[derive(Debug)]
pub struct BlockBuilder {
    stripe: Arc<Values>,
    runs: Vec<TimeRun>,
    values: Vec<ValueAt>,
    bytes: usize,
}

impl BlockBuilder {
    /// An empty block, for some of these values.
    pub(super) const fn new(stripe: Arc<Values>) -> Self {
        Self { stripe, runs: Vec::new(), values: Vec::new(), bytes: 0 }
    }

    /// The values of its events.
    pub fn lines(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.values.iter().map(|at| self.stripe.get(*at))
    }

    /// About its encoded size.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) const fn has_room(&self, value: ValueAt) -> bool {
        self.bytes + value.bytes() + LENGTH_BYTES + RUN_BYTES <= EVENT_BLOCK_BYTES
    }

    pub(super) fn push(&mut self, timestamp_ms: TimestampMs, rank: u32, value: ValueAt) {
        match self.runs.last_mut() {
            Some(run) if run.timestamp_ms == timestamp_ms && run.rank + run.count == rank => run.count += 1,
            _ => {
                self.runs.push(TimeRun { count: 1, timestamp_ms, rank });
                self.bytes += RUN_BYTES;
            }
        }
        self.values.push(value);
        self.bytes += value.bytes() + LENGTH_BYTES;
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = self.encode_head(self.bytes + 32);
        self.lines().for_each(|value| out.extend_from_slice(value));
        out
    }

    /// Whether it would be encoded as this block.
    pub(super) fn is(&self, block: &EventBlock) -> bool {
        let head = self.encode_head(0);
        let Some(mut rest) = block.bytes.strip_prefix(&head[..]) else { return false };
        let is_next = |value: &[u8]| {
            rest.split_off(..value.len()).is_some_and(|next| std::ptr::eq(next, value) || next == value)
        };
        self.lines().all(is_next) && rest.is_empty()
    }

    fn encode_head(&self, capacity: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(capacity);
        put_varint(&mut out, self.runs.len() as u64);
        self.runs.iter().for_each(|run| put_varint(&mut out, run.count));
        let mut before = 0;
        for run in &self.runs {
            let delta = run.timestamp_ms.wrapping_sub(before).cast_signed();
            put_varint(&mut out, ((delta << 1) ^ (delta >> 63)).cast_unsigned());
            before = run.timestamp_ms;
        }
        self.runs.iter().for_each(|run| put_varint(&mut out, run.rank));
        out.extend(self.values.iter().map(|value| value.bytes() as u8));
        out.extend(self.values.iter().map(|value| (value.bytes() >> 8) as u8));
        out
    }
}

/// When the events of a block have arrived: the first slot, its rank and the time of each run.
#[derive(Debug)]
pub struct EventTimes(Box<[(u32, u32, TimestampMs)]>);

impl EventTimes {
    /// Takes the times of so many events off the front.
    pub(in crate::segment) fn take(rest: &mut &[u8], events: usize) -> Option<Self> {
        let runs = take_varint(rest)?;
        let (counts, deltas) = (take_varints::<u32>(rest, runs)?, take_varints::<u64>(rest, runs)?);
        let ranks = take_varints::<u32>(rest, runs)?;
        let (mut times, mut slot, mut time) = (Vec::with_capacity(runs), 0u32, 0u64);
        for ((count, delta), rank) in counts.into_iter().zip(deltas).zip(ranks) {
            time = time.wrapping_add((delta >> 1) ^ (delta & 1).wrapping_neg());
            times.push((slot, rank, time));
            slot = slot.checked_add(count).filter(|_| count > 0)?;
        }
        (slot as usize == events).then(|| Self(times.into()))
    }

    /// The time and rank at a slot below the number of events.
    #[inline]
    pub fn at(&self, slot: u32) -> (TimestampMs, u32) {
        let (first, rank, time) = self.0[self.0.partition_point(|(first, ..)| *first <= slot) - 1];
        (time, rank.saturating_add(slot - first))
    }

    /// The first of some slots that have one time, and consecutive ranks.
    pub fn first_run(&self, slots: Range<u32>) -> Range<u32> {
        let next = self.0.get(self.0.partition_point(|(first, ..)| *first <= slots.start));
        slots.start..next.map_or(slots.end, |(first, ..)| slots.end.min(*first))
    }

    /// Whether any event has this time.
    pub fn has(&self, timestamp_ms: TimestampMs) -> bool {
        self.0.iter().any(|(.., time)| *time == timestamp_ms)
    }
}

/// A block that was checked, and can be read at any slot.
#[derive(Debug)]
pub struct EventBlock {
    bytes: Bytes,
    /// Where each value begins, and where the last one ends.
    offsets: Box<[u32]>,
    times: EventTimes,
}

impl EventBlock {
    /// Reads a block that should have this many events.
    pub fn decode(bytes: Bytes, events: usize) -> Result<Self, &'static str> {
        Self::read(bytes, events).ok_or("an event block does not match the block directory")
    }

    fn read(bytes: Bytes, events: usize) -> Option<Self> {
        let rest = &mut &bytes[..];
        let times = EventTimes::take(rest, events)?;
        let (low, rest) = rest.split_at_checked(events)?;
        let (high, values) = rest.split_at_checked(events)?;
        let mut offsets = Vec::with_capacity(events + 1);
        let mut end = bytes.len() - values.len();
        offsets.push(end as u32);
        for (low, high) in low.iter().zip(high) {
            let length = usize::from(u16::from_le_bytes([*low, *high]));
            if length > INLINE_VALUE_BYTES_MAX {
                return None;
            }
            end += length;
            offsets.push(end as u32);
        }
        (end == bytes.len()).then(|| Self { bytes, offsets: offsets.into(), times })
    }

    /// The time and value at a slot below the number of its events.
    #[inline(always)]
    pub fn event(&self, slot: u32) -> (TimestampMs, &[u8]) {
        (self.times.at(slot).0, self.values(slot..slot + 1))
    }

    /// When its events have arrived.
    pub const fn times(&self) -> &EventTimes {
        &self.times
    }

    /// Those times as they are stored.
    pub(in crate::segment) fn head(&self) -> &[u8] {
        &self.bytes[..self.offsets[0] as usize - LENGTH_BYTES * self.lines().len()]
    }

    /// The values of all its events.
    pub(in crate::segment) fn lines(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        self.offsets.windows(2).map(|ends| &self.bytes[ends[0] as usize..ends[1] as usize])
    }

    /// The values of some slots, back to back.
    #[inline]
    pub fn values(&self, slots: Range<u32>) -> &[u8] {
        &self.bytes[self.offsets[slots.start as usize] as usize..self.offsets[slots.end as usize] as usize]
    }

    /// The slot whose value has the byte at `offset` of [`EventBlock::values`].
    pub fn slot_at(&self, slots: Range<u32>, offset: usize) -> Option<u32> {
        let at = self.offsets[slots.start as usize] as usize + offset;
        let ends = &self.offsets[slots.start as usize + 1..=slots.end as usize];
        Some(slots.start + ends.partition_point(|end| *end as usize <= at) as u32)
            .filter(|slot| *slot < slots.end)
    }

    /// The block with empty values in the slots that are `removed`, which has an entry for each slot.
    pub(in crate::segment) fn without(&self, removed: &[bool]) -> Vec<u8> {
        let values =
            || (0..).zip(removed).map(|(slot, is_removed)| self.values(slot..slot + u32::from(!is_removed)));
        let mut out = self.head().to_vec();
        out.extend(values().map(|value| value.len() as u8));
        out.extend(values().map(|value| (value.len() >> 8) as u8));
        values().for_each(|value| out.extend_from_slice(value));
        out
    }

    /// A value of [`EventBlock::event`] without a copy.
    pub fn share(&self, value: &[u8]) -> Bytes {
        self.bytes.slice_ref(value)
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.offsets) + size_of_val(&*self.times.0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn events_come_back_with_their_times(
            events in prop::collection::vec(
                (prop_oneof![0u64..3, any::<u64>()], 0u32..4, prop::collection::vec(any::<u8>(), 0..300)), 1..40,
            ),
        ) {
            let mut values = Values::default();
            let placed: Vec<_> = events.iter().map(|(time, rank, value)| (*time, *rank, values.push(value))).collect();
            let mut builder = BlockBuilder::new(values.into());
            placed.into_iter().for_each(|(time, rank, value)| builder.push(time, rank, value));
            let (count, bytes) = (events.len() as u32, builder.encode());
            prop_assert!(EventBlock::decode(bytes.clone().into(), count as usize + 1).is_err());
            let block = EventBlock::decode(bytes.into(), count as usize).unwrap();
            for (slot, (time, rank, value)) in (0..).zip(&events) {
                prop_assert_eq!(block.times().at(slot), (*time, *rank));
                let offset = block.values(0..slot).len();
                prop_assert!(value.is_empty() || block.slot_at(0..count, offset) == Some(slot));
                prop_assert_eq!(block.event(slot), (*time, &value[..]));
            }
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(0u8..4, 0..24), events in 1usize..4) {
            if let Ok(block) = EventBlock::decode(bytes.into(), events) {
                prop_assert!((0..events as u32).all(|slot| block.event(slot).1.len() < 24));
            }
        }
    }
}
