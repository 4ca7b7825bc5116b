//! Ranges in which most keys are deleted, each with the few keys that are not.
//!
//! Tombstones stay for ever, so a scan that passes many reports them here, and later scans look up only the live keys of
//! that range ([`candidates`](super::candidates)). Apply keeps the ranges up to date. They are a cache in memory: any of them
//! may be forgotten, and none decides what a read returns.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound::{Excluded, Included, Unbounded},
};

use bytes::Bytes;
use parking_lot::Mutex;
use types::{Op, Seq};

use super::{State, batch::OpView, view::View};

#[cfg(test)]
mod tests;

/// What a key takes beside its bytes.
const KEY_OVERHEAD_BYTES: usize = 96;
/// What a range is charged beside its keys. More than it takes, so that apply searches some thousands at most.
const RANGE_OVERHEAD_BYTES: usize = 4 << 10;
/// About as many records in memory are passed in the time in which a scan passes one tombstone.
const RECORDS_PER_TOMBSTONE: u64 = 16;
/// The most records that a read goes through to use or report a range: some milliseconds.
const RECORDS_MAX: u64 = 1 << 18;

/// The sizes of the cache. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Fewer deleted keys than this are passed about as fast as they are skipped.
    pub dead_min: u64,
    /// How many live keys a scan takes out of a range at once.
    pub keys_at_once: usize,
    /// The live keys of one range. Scans and merges fill half of it at most, so that writes have room.
    pub live_bytes_max: usize,
    /// All ranges together.
    pub bytes_max: usize,
}

impl Limits {
    pub const DEFAULT: Self =
        Self { dead_min: 128, keys_at_once: 128, live_bytes_max: 1 << 20, bytes_max: 32 << 20 };
}

pub(super) fn key_bytes(key: &[u8]) -> usize {
    key.len() + KEY_OVERHEAD_BYTES
}

/// How many records it pays to go through in order to skip so many deleted keys.
fn records_worth(dead: u64) -> u64 {
    dead.saturating_mul(RECORDS_PER_TOMBSTONE).min(RECORDS_MAX)
}

/// At every position from `since` to the present, the live keys from `start` to before `end` are among `live`.
#[derive(Debug)]
pub(super) struct DeadRange {
    start: Bytes,
    end: Bytes,
    since: Seq,
    live: BTreeSet<Bytes>,
    live_bytes: usize,
    /// About how many deleted keys it spares a scan.
    dead: u64,
}

impl DeadRange {
    /// What a scan at `position` has seen. Keys are copied, because a scan's keys keep whole blocks and entries in memory.
    pub fn new(start: &[u8], end: &[u8], position: Seq, live: &[Bytes], dead: u64) -> Self {
        Self {
            start: Bytes::copy_from_slice(start),
            end: Bytes::copy_from_slice(end),
            since: position,
            live: live.iter().map(|key| Bytes::copy_from_slice(key)).collect(),
            live_bytes: live.iter().map(|key| key_bytes(key)).sum(),
            dead,
        }
    }

    fn bytes(&self) -> usize {
        RANGE_OVERHEAD_BYTES + self.start.len() + self.end.len() + self.live_bytes
    }

    /// Takes a record into account. A range that outgrows its limit ends earlier, so a load soon passes it by.
    fn note(&mut self, seq: Seq, OpView { op, key, .. }: OpView<'_>, limits: &Limits) {
        if *key < self.start[..] || *key >= self.end[..] {
            return;
        }
        match op {
            Op::Put if !self.live.contains(key) => {
                self.live.insert(Bytes::copy_from_slice(key));
                self.live_bytes += key_bytes(key);
                while self.live_bytes > limits.live_bytes_max
                    && self.live.len() > 1
                    && let Some(last) = self.live.pop_last()
                {
                    self.live_bytes -= key_bytes(&last);
                    self.end = last;
                }
            }
            Op::Delete if self.live.remove(key) => {
                self.live_bytes -= key_bytes(key);
                self.since = seq.plus(1);
                self.dead += 1;
            }
            Op::Put | Op::Delete => {}
        }
    }

    /// Takes the records of `from..to` into account; none if they are too many or no longer in memory.
    fn catch_up(&mut self, view: &View, from: Seq, to: Seq, limits: &Limits) -> Option<()> {
        if to.0.checked_sub(from.0)? > records_worth(self.dead) {
            return None;
        }
        view.writes(from..to)?.for_each(|(seq, op)| self.note(seq, op, limits));
        Some(())
    }

    fn can_join(&self, next: &Self, limits: &Limits) -> bool {
        self.end == next.start && self.live_bytes + next.live_bytes <= limits.live_bytes_max / 2
    }

    fn join(mut self, mut next: Self) -> Self {
        self.live.append(&mut next.live);
        Self {
            end: next.end,
            since: self.since.max(next.since),
            live_bytes: self.live_bytes + next.live_bytes,
            dead: self.dead + next.dead,
            ..self
        }
    }
}

/// What is known of the keys from some key on.
pub(super) enum Ahead {
    /// Nothing before this key; without one, nothing at all.
    Unknown(Option<Bytes>),
    /// From `since` on, the live keys before `end` are among `live`.
    Known {
        live: Vec<Bytes>,
        end: Bytes,
        since: Seq,
        /// How many records a read before `since` may go through to find the keys that were deleted meanwhile.
        records_max: u64,
    },
}

/// All ranges that a node knows.
#[derive(Debug)]
pub(super) struct DeadRanges {
    pub limits: Limits,
    ranges: Mutex<Ranges>,
}

#[derive(Debug, Default)]
struct Ranges {
    /// They do not overlap.
    by_start: BTreeMap<Bytes, DeadRange>,
    /// The present: all records before it are taken into account. No reader's position is beyond it.
    position: Seq,
    bytes: usize,
}

impl DeadRanges {
    pub fn new(position: Seq, limits: Limits) -> Self {
        Self { limits, ranges: Mutex::new(Ranges { position, ..Ranges::default() }) }
    }

    /// Takes the records before `end` into account. Apply calls this before readers see them.
    pub fn advance(&self, view: &View, end: Seq) {
        let ranges = &mut *self.ranges.lock();
        let from = std::mem::replace(&mut ranges.position, end);
        if ranges.by_start.is_empty() {
            return;
        }
        let records = view.open.records();
        for seq in from.0..end.0 {
            let op = records.op(records.slot(seq));
            let mut before = ranges.by_start.range_mut::<[u8], _>((Unbounded, Included(op.key)));
            if let Some((_, range)) = before.next_back() {
                ranges.bytes -= range.bytes();
                range.note(Seq(seq), op, &self.limits);
                ranges.bytes += range.bytes();
            }
        }
        ranges.make_room(&self.limits);
    }

    pub fn ahead(&self, from: &[u8]) -> Ahead {
        let ranges = self.ranges.lock();
        let Some(range) = ranges.last_up_to(from).filter(|range| *from < range.end[..]) else {
            return Ahead::Unknown(ranges.first_after(from).map(|range| range.start.clone()));
        };
        let mut keys = range.live.range::<[u8], _>((Included(from), Unbounded));
        let live = keys.by_ref().take(self.limits.keys_at_once).cloned().collect();
        let end = keys.next().unwrap_or(&range.end).clone();
        Ahead::Known { live, end, since: range.since, records_max: records_worth(range.dead) }
    }
}

impl Ranges {
    fn last_up_to(&self, key: &[u8]) -> Option<&DeadRange> {
        self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back().map(|(_, range)| range)
    }

    fn first_after(&self, key: &[u8]) -> Option<&DeadRange> {
        self.by_start.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(_, range)| range)
    }

    fn remove(&mut self, start: &[u8]) -> Option<DeadRange> {
        self.by_start.remove(start).inspect(|range| self.bytes -= range.bytes())
    }

    /// Adds a range, unless another scan has reported a part of it meanwhile.
    fn insert(&mut self, mut range: DeadRange, limits: &Limits) {
        let (before, after) = (self.last_up_to(&range.start), self.first_after(&range.start));
        if before.is_some_and(|before| before.end > range.start)
            || after.is_some_and(|after| after.start < range.end)
        {
            return;
        }
        let before = before.filter(|before| before.can_join(&range, limits)).map(|it| it.start.clone());
        if let Some(before) = before.and_then(|start| self.remove(&start)) {
            range = before.join(range);
        }
        if self.by_start.get(&range.end).is_some_and(|after| range.can_join(after, limits))
            && let Some(after) = self.remove(&range.end)
        {
            range = range.join(after);
        }
        self.bytes += range.bytes();
        self.by_start.insert(range.start.clone(), range);
        self.make_room(limits);
    }

    /// Forgets the ranges that spare least for their memory. It frees a quarter at once, because it sorts them all.
    fn make_room(&mut self, limits: &Limits) {
        if self.bytes <= limits.bytes_max {
            return;
        }
        let worth = |range: &DeadRange| range.dead.saturating_mul(1 << 20) / range.bytes() as u64;
        let mut all: Vec<_> = self.by_start.values().map(|it| (worth(it), it.start.clone())).collect();
        all.sort_unstable();
        for (_, start) in all {
            if self.bytes <= limits.bytes_max / 4 * 3 {
                break;
            }
            self.remove(&start);
        }
    }
}

impl State {
    /// Remembers a range that a scan has just passed, if it can be brought up to the present.
    pub(super) fn remember_dead(&self, mut range: DeadRange) -> Option<()> {
        let DeadRanges { limits, ranges } = &self.dead_ranges;
        // Most of the way without the lock, for which apply would wait.
        let (position, applied) = (range.since, self.applied());
        range.catch_up(&self.view.load(), position, applied, limits)?;
        let mut ranges = ranges.lock();
        range.catch_up(&self.view.load(), applied, ranges.position, limits)?;
        ranges.insert(range, limits);
        Some(())
    }
}
