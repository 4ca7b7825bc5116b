//! The records of one memtable by their position, sharing the bytes of the entries they came in.
//!
//! Nothing is ever removed or changed here: older versions are reached by following [`Slot::prev`] from a newer one.
//! So one writer and any number of readers need no lock. A reader asks only for records that were published to it: by the
//! applied position, or by a cell of `newest`.

use std::sync::{
    OnceLock,
    atomic::{
        AtomicU32, AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
};

use bytes::Bytes;

use crate::{
    state::{
        batch::{BatchView, OpView},
        prefetch::prefetch,
        record::Record,
    },
    types::{Seq, TimestampMs},
};

/// "No older version" in a slot.
pub const NO_SEQ: u64 = u64::MAX;

/// The first chunk holds 2 to the power of this many items; each further one twice as many as the one before.
const FIRST_CHUNK_BITS: u32 = 6;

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

/// Records that follow each other, out of a memtable, sharing their entries' bytes.
#[derive(Clone, Debug, Default)]
pub struct Span {
    first_seq: Seq,
    batches: Vec<(TimestampMs, BatchView)>,
    /// Of every record, its batch in here and its operation in that.
    slots: Vec<(u32, u32)>,
}

impl Span {
    /// How many records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The whole record at a place below [`Span::len`], sharing its entry's bytes.
    #[must_use]
    pub fn record(&self, n: usize) -> Record {
        let (batch, op) = self.slots[n];
        let (timestamp_ms, view) = &self.batches[batch as usize];
        let op = view.op(op as usize);
        let (key, value) = (view.share_key(op.key), view.share(op.value));
        Record { seq: self.first_seq.plus(n as u64), op: op.op, timestamp_ms: *timestamp_ms, key, value }
    }

    /// The bytes of the entry that begins at a place below [`Span::len`], if one does.
    #[must_use]
    #[inline]
    pub fn entry_beginning_at(&self, n: usize) -> Option<&Bytes> {
        let batch = self.slots[n].0;
        (n == 0 || self.slots[n - 1].0 != batch).then(|| self.batches[batch as usize].1.buffer())
    }

    /// Who sent the record at a place below [`Span::len`], if it is an event.
    #[must_use]
    #[inline]
    pub fn sender(&self, n: usize) -> &[u8] {
        let (batch, op) = self.slots[n];
        self.batches[batch as usize].1.sender(op)
    }

    /// The records: position, time, operation.
    pub fn iter(&self) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        self.iter_from(0)
    }

    /// The same from a place up to [`Span::len`] on.
    pub fn iter_from(&self, n: usize) -> impl Iterator<Item = (Seq, TimestampMs, OpView<'_>)> {
        (self.first_seq.0 + n as u64..).zip(&self.slots[n..]).map(|(seq, (batch, op))| {
            let (timestamp_ms, view) = &self.batches[*batch as usize];
            (Seq(seq), *timestamp_ms, view.op(*op as usize))
        })
    }
}

/// What the writer changes with every record, apart from what readers keep in their caches.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Counts {
    records: AtomicU32,
    batches: AtomicU32,
    bytes: AtomicU64,
}

/// The records from some position on. A segment ends long before their numbers outgrow 32 bits.
#[derive(Debug, Default)]
pub struct Records {
    first_seq: u64,
    batches: Chunks<OnceLock<Applied>>,
    slots: Chunks<StoredSlot>,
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
        let slot = self.slots.at(number);
        slot.batch.store(batch, Relaxed);
        slot.op.store(op, Relaxed);
        slot.prev.store(prev.map_or(0, |prev| prev + 1), Relaxed);
        self.counts.records.store(number + 1, Release);
        number
    }

    /// The slot at a position that is here: from the first one, below [`Records::next_seq`].
    #[inline]
    pub fn slot(&self, seq: u64) -> Slot {
        debug_assert!(seq < self.next_seq());
        let slot = self.slots.at((seq - self.first_seq) as u32);
        let prev = slot.prev.load(Relaxed).checked_sub(1).map_or(NO_SEQ, |prev| self.seq(prev));
        Slot { batch: slot.batch.load(Relaxed), op: slot.op.load(Relaxed), prev }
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
        prefetch(self.slots.at(number));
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
        let mut span = Span { first_seq: from, ..Span::default() };
        let mut last_batch = None;
        for seq in from.0..end {
            let slot = self.slot(seq);
            if last_batch != Some(slot.batch) {
                last_batch = Some(slot.batch);
                let Applied { timestamp_ms, view } = self.batch(slot);
                span.batches.push((*timestamp_ms, view.clone()));
            }
            span.slots.push((span.batches.len() as u32 - 1, slot.op));
        }
        span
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
