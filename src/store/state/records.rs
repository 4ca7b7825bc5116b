//! The records of one memtable by their position, sharing the bytes of the entries they came in.
//!
//! Nothing is ever removed or changed here: older versions are reached by following [`Slot::prev`] from a newer one.
//! So one writer and any number of readers need no lock. A reader asks only for records that were published to it: by the
//! applied position, or by a cell of `newest`.
//!
//! A record has a slot of its own, except in a long run of events, which has one slot as a whole.

use std::{
    ops::Range,
    sync::{
        OnceLock,
        atomic::{
            AtomicU32, AtomicU64,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
};

use types::{Seq, TimestampMs};

use crate::state::{
    batch::{BatchView, OpView},
    prefetch::prefetch,
    record::Record,
    span::{Span, SpanRun},
};

/// "No older version" in a slot.
pub const NO_SEQ: u64 = u64::MAX;

/// The first chunk holds 2 to the power of this many items; each further one twice as many as the one before.
const FIRST_CHUNK_BITS: u32 = 6;

/// Fewer events in a row get a slot each: every lookup searches the runs, so there must not be many.
const RUN_EVENTS_MIN: usize = 32;

/// An array that grows without moving its items.
#[derive(Debug, Default)]
struct Chunks<T>([OnceLock<Box<[T]>>; (u32::BITS - FIRST_CHUNK_BITS + 1) as usize]);

impl<T: Default> Chunks<T> {
    #[inline]
    fn at(&self, number: u32) -> &T {
        let shifted = u64::from(number) + (1 << FIRST_CHUNK_BITS);
        let (chunk, len) = (shifted.ilog2() - FIRST_CHUNK_BITS, 1u64 << shifted.ilog2());
        let items = self.0[chunk as usize].get_or_init(|| (0..len).map(|_| T::default()).collect());
        &items[(shifted - len) as usize]
    }
}

/// A [`Slot`] as it is kept: written once, before it is published.
#[derive(Debug, Default)]
struct StoredSlot {
    batch: AtomicU32,
    op: AtomicU32,
    /// The record number of the version before, plus one; 0 for none.
    prev: AtomicU32,
}

/// Where one record is.
#[derive(Clone, Copy, Debug)]
pub struct Slot {
    batch: u32,
    op: u32,
    /// Position of the key's version before this one in this memtable, or [`NO_SEQ`].
    pub prev: u64,
}

#[derive(Debug)]
struct Applied {
    timestamp_ms: TimestampMs,
    view: BatchView,
}

/// The events with the numbers `first..end`, which share the slot of the first one. Written once, before it is published.
#[derive(Debug, Default)]
struct StoredRun {
    first: AtomicU32,
    end: AtomicU32,
    slot: AtomicU32,
}

/// Which slot a record has.
struct Place {
    slot: u32,
    /// The records that share the slot: how many come before this one, and how many after it.
    before: u32,
    after: u32,
}

/// What the writer changes with every record, apart from what readers keep in their caches.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Counts {
    records: AtomicU32,
    slots: AtomicU32,
    batches: AtomicU32,
    bytes: AtomicU64,
}

/// The records from some position on. A segment ends long before their numbers outgrow 32 bits.
#[derive(Debug, Default)]
pub struct Records {
    first_seq: u64,
    batches: Chunks<OnceLock<Applied>>,
    slots: Chunks<StoredSlot>,
    runs: Chunks<StoredRun>,
    run_count: AtomicU32,
    counts: Counts,
}

impl Records {
    /// None yet; the first will be at `first_seq`.
    pub fn from(first_seq: Seq) -> Self {
        Self { first_seq: first_seq.0, ..Self::default() }
    }

    /// The position of the record with this number.
    pub fn seq(&self, number: u32) -> u64 {
        self.first_seq + u64::from(number)
    }

    /// The position of the first record.
    pub fn first_seq(&self) -> u64 {
        self.first_seq
    }

    /// The position the next record will get.
    pub fn next_seq(&self) -> u64 {
        self.seq(self.counts.records.load(Acquire))
    }

    /// Bytes of the entries held in memory.
    pub fn bytes(&self) -> u64 {
        self.counts.bytes.load(Relaxed)
    }

    /// Adds a batch whose operations will be appended with [`Records::push`]; gives its number. Of several views of one
    /// entry, only the first counts the entry's bytes.
    pub fn push_batch(&self, timestamp_ms: TimestampMs, view: BatchView, is_first_view: bool) -> u32 {
        let bytes = view.own_bytes() + if is_first_view { view.bytes() } else { 0 };
        self.counts.bytes.fetch_add(bytes as u64, Relaxed);
        let number = self.counts.batches.fetch_add(1, Relaxed);
        self.batches.at(number).get_or_init(|| Applied { timestamp_ms, view });
        number
    }

    /// Appends operation `op` of batch `batch` as the next record; gives its number. For the one writer.
    #[inline]
    pub fn push(&self, batch: u32, op: u32, prev: Option<u32>) -> u32 {
        let number = self.counts.records.load(Relaxed);
        self.push_slot(batch, op, prev);
        self.counts.records.store(number + 1, Release);
        number
    }

    /// Appends operations whose keys have no older versions here. For the one writer.
    pub fn push_events(&self, batch: u32, ops: Range<u32>) {
        if ops.len() < RUN_EVENTS_MIN {
            for op in ops {
                self.push(batch, op, None);
            }
            return;
        }
        let (first, runs) = (self.counts.records.load(Relaxed), self.run_count.load(Relaxed));
        let (run, end) = (self.runs.at(runs), first + ops.len() as u32);
        run.first.store(first, Relaxed);
        run.end.store(end, Relaxed);
        run.slot.store(self.push_slot(batch, ops.start, None), Relaxed);
        self.run_count.store(runs + 1, Release);
        self.counts.records.store(end, Release);
    }

    #[inline]
    fn push_slot(&self, batch: u32, op: u32, prev: Option<u32>) -> u32 {
        let at = self.counts.slots.load(Relaxed);
        let slot = self.slots.at(at);
        slot.batch.store(batch, Relaxed);
        slot.op.store(op, Relaxed);
        slot.prev.store(prev.map_or(0, |prev| prev + 1), Relaxed);
        self.counts.slots.store(at + 1, Relaxed);
        at
    }

    #[inline]
    fn place(&self, number: u32) -> Place {
        match self.run_count.load(Acquire) {
            0 => Place { slot: number, before: 0, after: 0 },
            runs => self.place_among(runs, number),
        }
    }

    fn place_among(&self, runs: u32, number: u32) -> Place {
        // Finds how many runs begin at or before the record. Apply asks for the newest records, so the last run is tried first.
        let (mut low, mut high, mut probe) = (0, runs, runs - 1);
        while low < high {
            if self.runs.at(probe).first.load(Relaxed) <= number {
                low = probe + 1
            } else {
                high = probe
            }
            probe = low.midpoint(high);
        }
        let Some(run) = low.checked_sub(1).map(|last| self.runs.at(last)) else {
            return Place { slot: number, before: 0, after: 0 };
        };
        let (first, end, slot) = (run.first.load(Relaxed), run.end.load(Relaxed), run.slot.load(Relaxed));
        match number.checked_sub(end) {
            Some(behind) => Place { slot: slot + 1 + behind, before: 0, after: 0 },
            None => Place { slot, before: number - first, after: end - number - 1 },
        }
    }

    /// The slot at a position that is here: from the first one, below [`Records::next_seq`].
    #[inline]
    pub fn slot(&self, seq: u64) -> Slot {
        debug_assert!(seq < self.next_seq());
        self.slot_at(&self.place((seq - self.first_seq) as u32))
    }

    #[inline]
    fn slot_at(&self, place: &Place) -> Slot {
        let slot = self.slots.at(place.slot);
        let prev = slot.prev.load(Relaxed).checked_sub(1).map_or(NO_SEQ, |prev| self.seq(prev));
        Slot { batch: slot.batch.load(Relaxed), op: slot.op.load(Relaxed) + place.before, prev }
    }

    #[inline]
    fn batch(&self, slot: Slot) -> &Applied {
        self.batches.at(slot.batch).get().expect("a batch is stored before its records")
    }

    /// The operation recorded in a slot.
    #[inline]
    pub fn op(&self, slot: Slot) -> OpView<'_> {
        self.batch(slot).view.op(slot.op as usize)
    }

    /// Where a record's bytes lie, for [`Records::prefetch`]: 20 bits of its batch, 18 of its operation, 26 of its key's offset.
    /// What does not fit only makes the hint useless.
    #[inline]
    pub fn hint(batch: u32, op: u32, key_offset: u32) -> u64 {
        u64::from(batch) << 44 | u64::from(op % (1 << 18)) << 26 | u64::from(key_offset % (1 << 26))
    }

    /// Begins to load a record's slot, and the bytes that its hint names.
    #[inline]
    pub fn prefetch(&self, number: u32, hint: u64) {
        prefetch(self.slots.at(self.place(number).slot));
        if let Some(applied) = self.batches.at((hint >> 44) as u32).get() {
            applied.view.prefetch((hint >> 26) as usize % (1 << 18), hint as usize % (1 << 26));
        }
    }

    /// Whether the record with this number has this key.
    #[inline]
    pub fn has_key(&self, number: u32, key: &[u8]) -> bool {
        self.op(self.slot(self.seq(number))).key == key
    }

    /// At most `count_max` records from `from` on.
    pub fn span(&self, from: Seq, count_max: usize) -> Span {
        let end = self.next_seq().min(from.0.saturating_add(count_max as u64));
        let (mut runs, mut seq, mut expected) = (Vec::<SpanRun>::new(), from.0, None);
        while seq < end {
            let place = self.place((seq - self.first_seq) as u32);
            let (slot, count) = (self.slot_at(&place), (end - seq).min(u64::from(place.after) + 1));
            let ops = slot.op..slot.op + count as u32;
            let goes_on = expected.replace((slot.batch, ops.end)) == Some((slot.batch, ops.start));
            match runs.last_mut() {
                Some(run) if goes_on => run.ops.end = ops.end,
                _ => {
                    let Applied { timestamp_ms, view } = self.batch(slot);
                    // With a view of its own, the keys of a long run are freed with the span.
                    let is_long = place.before + place.after > 0;
                    let view =
                        if is_long { view.numbered_events(ops.clone(), Seq(seq)) } else { view.clone() };
                    runs.push(SpanRun { first_seq: Seq(seq), timestamp_ms: *timestamp_ms, view, ops });
                }
            }
            seq += count;
        }
        Span { first_seq: from, runs }
    }

    /// The whole record at a position, sharing its entry's bytes.
    #[inline]
    pub fn record(&self, seq: u64) -> Record {
        let slot = self.slot(seq);
        let applied = self.batch(slot);
        let op = applied.view.op(slot.op as usize);
        Record {
            seq: Seq(seq),
            op: op.op,
            timestamp_ms: applied.timestamp_ms,
            key: applied.view.share_key(op.key),
            value: applied.view.share(op.value),
        }
    }
}
