//! The segment that is being filled, and those that are full and in memory.
//!
//! Where a segment ends is decided here, by the log and the cluster's settings alone, so that every member cuts the
//! same ones.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use proof::stream_name::{StreamName, own_prefix};
use types::{LogId, Op, SegmentId, Seq};

use super::{State, memtable::Memtable, settings::Settings, span::Span};
use crate::segment::{LEAF_HASH_BYTES, Note, format::LEVEL_STREAMS};

/// Record bytes for every record that a segment may hold: tiny records fill it by their number.
const BYTES_PER_RECORD_MIN: u64 = 64;

/// Bytes of the log that a segment may cover, by its record bytes: failing conditions leave no records, and
/// must not fill the log for ever.
const LOG_BYTES_FACTOR: u64 = 4;

/// What an entry costs the log beside its bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 32;

/// What a record in a memtable takes beside its entry's bytes: its slot, its row, its leaf hash, the order of keys.
pub(super) const RECORD_OVERHEAD_BYTES: u64 = 96;

/// What the segment that is being filled has come to.
#[derive(Clone, Debug, Default)]
pub(super) struct Filling {
    pub(super) id: SegmentId,
    pub(super) first_log: Option<LogId>,
    /// The feature level in force at its first record.
    pub(super) first_level: u32,
    /// Bytes of keys and values.
    pub(super) record_bytes: u64,
    pub(super) log_bytes: u64,
    /// Answers to requests with idempotency keys, encoded.
    pub(super) answers: Vec<u8>,
    /// Whether the entry that is being applied asks for its end.
    pub(super) end_asked: bool,
}

impl Filling {
    /// The segment with this number, empty.
    pub(super) fn new(id: SegmentId) -> Self {
        Self { id, ..Self::default() }
    }

    /// Counts an entry.
    pub(super) fn note_entry(&mut self, log: LogId, bytes: u64) {
        self.first_log.get_or_insert(log);
        self.log_bytes += bytes + ENTRY_OVERHEAD_BYTES;
    }

    /// Whether it ends with the entry that was noted last.
    pub(super) fn is_full(&self, records: u64, settings: &Settings) -> bool {
        self.end_asked && records > 0
            || self.record_bytes >= settings.segment_bytes
            || records >= (settings.segment_bytes / BYTES_PER_RECORD_MIN).max(1)
            || self.log_bytes >= settings.segment_bytes.saturating_mul(LOG_BYTES_FACTOR)
    }
}

/// A segment that is full, and in memory as long as it has no file, and some time after.
#[derive(Debug)]
pub struct ClosedSegment {
    /// Its number.
    pub id: SegmentId,
    /// The first entry of the log that belongs to it.
    pub first_log: LogId,
    /// The last one.
    pub last_log: LogId,
    /// The settings in force at its end.
    pub settings: Settings,
    /// The state at its end, encoded.
    pub boundary: Vec<u8>,
    /// Answers to requests with idempotency keys that were given in it, encoded.
    pub answers: Vec<u8>,
    /// Its block of leases; empty if no lease changed.
    pub leases: Vec<u8>,
    /// The feature level in force at its first record.
    pub(super) first_level: u32,
    /// Its records.
    pub(super) table: Arc<Memtable>,
}

impl ClosedSegment {
    /// Position of its first record, or of the next one if it has none.
    #[must_use]
    pub fn first_seq(&self) -> Seq {
        self.table.first_seq()
    }

    /// The notes of its records.
    #[must_use]
    pub fn notes(&self) -> Vec<Note> {
        self.table.notes.to_vec()
    }

    /// The streams that its file lists: those of its events, unless it began before [`LEVEL_STREAMS`].
    #[must_use]
    pub fn streams(&self) -> BTreeSet<StreamName> {
        if self.first_level < LEVEL_STREAMS {
            return BTreeSet::new();
        }
        let (span, mut prefixes) = (self.span(self.first_seq(), usize::MAX), BTreeSet::new());
        for run in span.runs() {
            if let Some(prefix) = run.event_prefix() {
                prefixes.insert(prefix);
            } else {
                // Before `LEVEL_SPACERS` a plain put became an event, too, if its key names its position.
                let puts = run.iter().filter(|(.., op)| op.op == Op::Put);
                prefixes.extend(puts.filter_map(|(seq, _, op)| own_prefix(op.key, seq)));
            }
        }
        prefixes.into_iter().filter_map(StreamName::of_prefix).collect()
    }

    /// About the memory the segment takes once the tree has let go of its leaf hashes.
    pub(super) fn sealed_bytes(&self) -> u64 {
        self.bytes() - (self.table.records().next_seq() - self.first_seq().0) * LEAF_HASH_BYTES as u64
    }

    /// About the memory the segment takes.
    pub(super) fn bytes(&self) -> u64 {
        let records = self.table.records();
        records.bytes() + (records.next_seq() - self.table.first_seq().0) * RECORD_OVERHEAD_BYTES
    }

    /// At most `count_max` of its records from `from` on.
    #[must_use]
    pub fn span(&self, from: Seq, count_max: usize) -> Span {
        self.table.span(from, count_max)
    }
}

impl State {
    /// The positions of the segment that holds an applied record, sealed or not. The open segment has no end.
    #[must_use]
    pub fn segment_around(&self, seq: Seq) -> Range<Seq> {
        let mut end = Seq(u64::MAX);
        for first in self.view.load().memtables().map(Memtable::first_seq) {
            if first <= seq {
                return first..end;
            }
            end = first;
        }
        self.sealed
            .segment_of(seq)
            .map_or(seq..end, |segment| segment.summary().head.first_seq..segment.summary().end_seq)
    }

    /// Whether records in memory are of a segment that began before [`LEVEL_STREAMS`].
    #[must_use]
    pub fn has_unsealed_version_1(&self) -> bool {
        let (writer, view) = (self.writer.lock(), self.view.load());
        let is_old = |level: u32, table: &Memtable| {
            level < LEVEL_STREAMS && table.first_seq().0 < table.records().next_seq()
        };
        is_old(writer.filling.first_level, &view.open)
            || view.closed.iter().any(|closed| is_old(closed.first_level, &closed.table))
    }
}
