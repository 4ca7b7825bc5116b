//! The records of one segment while they are in memory: those of the open segment, or of one that is closed
//! and on its way to its file.
//!
//! ```text
//! records   seq → record, sharing the entries' bytes; each points to its key's version before it
//! newest    key → its newest position in here (tombstones kept); an event needs no row, since its key names its position
//! keys      keys written here for the first time, sorted when scanned
//! ```
//!
//! One caller at a time appends ([`Memtable::append`]); anyone reads. It knows nothing of older records: who
//! finds a key missing here looks on in the layer below ([`View`](super::view::View)).
//!
//! Readers take no lock. They may find records of an entry that is half applied, and pass over them by their position.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::Bytes;
use proof::stream_name::seq_in_key;
use types::{Op, Seq, TimestampMs};

use super::{
    batch::BatchView,
    keys::{KeyOrder, Run},
    newest::{Newest, NewestWriter},
    notes::Notes,
    record::{Record, Versions},
    records::{NO_SEQ, Records},
    span::Span,
};

/// The records of one segment in memory, by position and by key.
#[derive(Debug)]
pub struct Memtable {
    first_seq: Seq,
    records: Records,
    newest: Newest,
    keys: KeyOrder,
    /// A key names a later position of this memtable. The event there may be its next version, so events get rows from now on.
    has_early_key: AtomicBool,
    pub(super) notes: Notes,
}

impl Memtable {
    /// Nothing yet; the first record will be at `first_seq`. `hash_seed` only spreads keys over buckets.
    pub fn new(first_seq: Seq, hash_seed: u64) -> Self {
        Self::with(first_seq, Newest::new(hash_seed))
    }

    /// The empty memtable for the records after this one's.
    pub fn successor(&self) -> Self {
        Self::with(Seq(self.records.next_seq()), self.newest.successor())
    }

    fn with(first_seq: Seq, newest: Newest) -> Self {
        Self {
            first_seq,
            records: Records::from(first_seq),
            newest,
            keys: KeyOrder::default(),
            has_early_key: AtomicBool::new(false),
            notes: Notes::default(),
        }
    }

    /// Position of its first record, if it has one.
    pub fn first_seq(&self) -> Seq {
        self.first_seq
    }

    /// At most `count_max` records from `from` on, sharing their entries' bytes.
    pub fn span(&self, from: Seq, count_max: usize) -> Span {
        self.records.span(from, count_max)
    }

    /// Its records, to look at.
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// Begins to append. The caller holds the state's writer lock.
    pub fn append(&self) -> Appending<'_> {
        let newest = self.newest.writer();
        Appending { table: self, newest, first_versions: Vec::new() }
    }

    /// Begins to load what a lookup of `key` reads first.
    #[inline]
    pub fn prefetch(&self, key: &[u8]) {
        self.newest.prefetch(key);
    }

    /// Position of the newest version of a key below `position`, tombstones included.
    #[inline]
    fn seq_below(&self, key: &[u8], position: Seq) -> Option<u64> {
        if position <= self.first_seq {
            return None;
        }
        let is_key = |number, hint| {
            self.records.prefetch(number, hint);
            self.records.has_key(number, key)
        };
        let mut seq = self.records.seq(self.newest.get(key, is_key).or_else(|| self.event_of(key))?);
        while seq >= position.0 {
            seq = older(&self.records, seq)?;
        }
        Some(seq)
    }

    /// The number of the record at the position that a key names, if that record has the key.
    #[inline]
    fn event_of(&self, key: &[u8]) -> Option<u32> {
        let seq =
            seq_in_key(key).filter(|seq| (self.first_seq.0..self.records.next_seq()).contains(&seq.0))?;
        Some((seq.0 - self.first_seq.0) as u32).filter(|number| self.records.has_key(*number, key))
    }

    /// The newest version of a key below `position`, tombstones included.
    pub fn version_below(&self, key: &[u8], position: Seq) -> Option<Record> {
        self.seq_below(key, position).map(|seq| self.records.record(seq))
    }

    /// Adds a key's versions below `position` to `versions`, newest first, until it is full.
    pub fn versions_below(&self, key: &[u8], position: Seq, versions: &mut Versions) {
        let mut next = self.seq_below(key, position);
        while let Some(seq) = next
            && !versions.is_full()
        {
            versions.push(self.records.record(seq));
            next = older(&self.records, seq);
        }
    }

    /// The positions of a key's versions below `position`, newest first.
    pub fn positions_below(&self, key: &[u8], position: Seq) -> impl Iterator<Item = Seq> {
        std::iter::successors(self.seq_below(key, position), |seq| older(&self.records, *seq)).map(Seq)
    }

    /// The record at a position that is here.
    pub fn record(&self, seq: Seq) -> Record {
        self.records.record(seq.0)
    }

    /// The key at a position that is here.
    pub fn key(&self, seq: u64) -> Bytes {
        self.records.record(seq).key
    }

    /// Positions in the order of their keys, in runs that together hold every key of this memtable once.
    pub fn key_runs(&self) -> Vec<Run> {
        self.keys.runs(|seq| self.records.op(self.records.slot(seq)).key)
    }
}

/// Position of the version before the one at `seq`.
fn older(records: &Records, seq: u64) -> Option<u64> {
    Some(records.slot(seq).prev).filter(|&prev| prev != NO_SEQ)
}

/// A batch whose operations become records. A memtable keeps it from its first record on: failing conditions must not fill
/// the memory.
pub struct Source<'a> {
    pub batch: &'a BatchView,
    pub timestamp_ms: TimestampMs,
    /// Its number in the memtable, once it is kept.
    number: Option<u32>,
    /// Whether the memtable has a view of the entry already.
    is_entry_kept: bool,
}

impl<'a> Source<'a> {
    pub fn new(batch: &'a BatchView, timestamp_ms: TimestampMs) -> Self {
        Self { batch, timestamp_ms, number: None, is_entry_kept: false }
    }

    /// Its number among `records`.
    #[inline]
    fn keep_in(&mut self, records: &Records) -> u32 {
        *self.number.get_or_insert_with(|| {
            let is_first_view = !std::mem::replace(&mut self.is_entry_kept, true);
            records.push_batch(self.timestamp_ms, self.batch.clone(), is_first_view)
        })
    }

    /// The source for another view of the same entry, which is sure to be kept.
    pub fn part<'p>(&mut self, view: &'p BatchView) -> Source<'p> {
        let is_entry_kept = std::mem::replace(&mut self.is_entry_kept, true);
        Source { is_entry_kept, ..Source::new(view, self.timestamp_ms) }
    }
}

/// Records on their way into a memtable.
pub struct Appending<'a> {
    table: &'a Memtable,
    newest: NewestWriter<'a>,
    first_versions: Vec<Range<u64>>,
}

impl Appending<'_> {
    /// The position the next record will get.
    pub fn next_seq(&self) -> u64 {
        self.table.records.next_seq()
    }

    /// The newest version of a key in here: its position, and what it did.
    pub fn newest(&self, key: &[u8]) -> Option<(Seq, Op)> {
        let (seq, records) = (self.table.seq_below(key, Seq(u64::MAX))?, &self.table.records);
        Some((Seq(seq), records.op(records.slot(seq)).op))
    }

    /// Appends operation `op` of a batch, which writes `key`.
    pub fn push(&mut self, source: &mut Source<'_>, op: u32, key: &[u8]) {
        const PREFETCHED_OPS: usize = 128;
        let (view, records) = (source.batch, &self.table.records);
        if (op as usize).is_multiple_of(PREFETCHED_OPS) {
            let next = (op as usize + 1..view.ops_end()).take(PREFETCHED_OPS);
            self.newest.prefetch(next.map(|op| view.op(op).key));
        }
        let batch = source.keep_in(records);
        let ahead = seq_in_key(key).and_then(|named| named.0.checked_sub(records.next_seq() + 1));
        if ahead.is_some_and(|ahead| ahead < u32::MAX.into()) {
            self.table.has_early_key.store(true, Relaxed);
        }
        let append = |prev: Option<u32>| {
            let prev = prev.or_else(|| self.table.event_of(key));
            let number = records.push(batch, op, prev);
            if prev.is_none() {
                let seq = records.seq(number);
                match self.first_versions.last_mut() {
                    Some(last) if last.end == seq => last.end += 1,
                    _ => self.first_versions.push(seq..seq + 1),
                }
            }
            number
        };
        let hint = Records::hint(batch, op, view.key_offset(op as usize));
        self.newest.replace(key, hint, |number| records.has_key(number, key), append);
    }

    /// Appends operations whose keys name the positions that they get.
    pub fn push_events(&mut self, source: &mut Source<'_>, ops: Range<u32>) {
        let (view, records) = (source.batch, &self.table.records);
        if self.table.has_early_key.load(Relaxed) {
            return ops.for_each(|op| self.push(source, op, view.op(op as usize).key));
        }
        let first = records.next_seq();
        records.push_events(source.keep_in(records), ops);
        self.first_versions.push(first..records.next_seq());
    }

    /// Ends it; gives the position the next record will get.
    pub fn finish(self) -> Seq {
        self.table.keys.note(&self.first_versions);
        Seq(self.next_seq())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::state::batch::{Batch, Draft};

    #[test]
    fn a_reader_beside_the_writer_finds_exactly_what_is_below_its_position() {
        const KEYS: u64 = 20_011;
        const END: u64 = 100_000;
        let (table, applied) = (Memtable::new(Seq(0), 7), AtomicU64::new(0));
        let key = |seq: u64| (seq % KEYS).to_be_bytes();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for first in (0..END).step_by(500) {
                    let (mut batch, mut draft) = (Batch::default(), Draft::new());
                    (first..first + 500).for_each(|seq| draft.put(&key(seq), &seq.to_be_bytes()).unwrap());
                    batch.append(draft);
                    let batch = BatchView::open(batch.encode(1).unwrap()).unwrap();
                    let (mut into, mut source) = (table.append(), Source::new(&batch, 1));
                    (0..).zip(batch.ops()).for_each(|(number, op)| into.push(&mut source, number, op.key));
                    applied.store(into.finish().0, Ordering::Release);
                }
            });
            for turn in (0..).take_while(|&turn| turn < KEYS || !writer.is_finished()) {
                let position = applied.load(Ordering::Acquire);
                // The keys that are being written, and all others.
                let next = position + if turn % 2 == 0 { turn % 500 } else { turn % KEYS };
                let found = table.version_below(&key(next), Seq(position));
                let expected = next.checked_sub(KEYS).map(|seq| (Seq(seq), seq.to_be_bytes().to_vec()));
                assert_eq!(found.map(|record| (record.seq, record.value.to_vec())), expected);
            }
        });
    }

    proptest::proptest! {
        /// A step is an event, or a put of the key of an event nearby.
        #[test]
        fn events_and_puts_of_their_keys_are_versions_of_one_key(
            steps in proptest::collection::vec(proptest::option::weighted(0.3, -6i64..3), 1..30),
        ) {
            let (table, mut keys) = (Memtable::new(Seq(100), 7), Vec::new());
            for (seq, step) in (100..).zip(steps) {
                let key = proof::stream_name::key_of(b"s/", Seq((seq + step.unwrap_or(0)) as u64));
                let (mut batch, mut draft) = (Batch::default(), Draft::new());
                draft.put(&key, b"").unwrap();
                batch.append(draft);
                let batch = BatchView::open(batch.encode(1).unwrap()).unwrap();
                let (mut into, mut source) = (table.append(), Source::new(&batch, 1));
                if step.is_some() { into.push(&mut source, 0, &key) } else { into.push_events(&mut source, 0..1) }
                into.finish();
                keys.push((key, Seq(seq as u64)));
            }
            for (key, _) in &keys {
                for end in (100..132).map(Seq) {
                    let versions = keys.iter().rev().filter(|(other, seq)| other == key && *seq < end);
                    assert!(table.positions_below(key, end).eq(versions.map(|(_, seq)| *seq)));
                }
            }
            let distinct: std::collections::BTreeMap<_, _> = keys.into_iter().collect();
            assert_eq!(table.key_runs().concat().len(), distinct.len());
        }
    }
}
