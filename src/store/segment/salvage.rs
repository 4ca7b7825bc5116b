//! Makes a segment of what is left of a damaged one, for `--skip-damaged`.
//!
//! ```text
//! a block of records that is damaged   ─► an empty block, whose reads fail and name its positions
//! a hash that cannot be known          ─► zeros, which no proof is built from
//! the key table                        ─► made anew of the records that are left
//! runs, streams or the footer damaged  ─► all records are lost: nothing says which is where
//! ```
//!
//! The result is an ordinary file with a digest of its own and one more block, its [`Loss`]. So members copy and compare it like
//! any other, and all of them know the same keys. Positions, root and boundary are the original's. Nothing ties its records to
//! that root, so a verifier never calls it whole.

use std::{collections::BTreeSet, io::Write, ops::Range};

use base::env::File;
use bytes::Bytes;
use proof::{
    Hash,
    leaf::{Leaf, NO_VALUE},
};
use types::{
    Op, Seq,
    error::{Code, Result},
};

use super::{
    HIGH_SUBTREE_LEAVES, LEAF_HASH_BYTES, LEAVES_PER_BLOCK, Loss, Packing, SUBTREE_LEAVES, Segment,
    SegmentSummary,
    block_index::Block,
    codec::Codec,
    contents::Kind,
    events::Run,
    key_block::PackedVersion,
    key_table::KeyTable,
    output::Output,
    record_block::{RecordBlockView, ValuePlace},
};

impl Segment {
    /// Writes what is left of this segment. The blocks that a stub lacks are read from `object`, as far as that has them.
    ///
    /// # Errors
    /// [`Code::Io`] of either file, and [`Code::Corrupt`] if the footer is damaged.
    pub fn salvage(&self, object: Option<&dyn File>, out: &mut impl Write) -> Result<Loss> {
        let remains = Remains { segment: self, object, entries: self.entries()? };
        let original = or_lost(self.original_digest())?.unwrap_or(self.summary().digest);
        let Some(runs) = remains.runs()? else {
            return write_lost(self.summary(), original, remains.load(self.directory.subtrees)?, out);
        };
        let found = remains.survey(&runs)?;
        let ranges = |mut ranges: Vec<Range<u32>>| {
            ranges.sort_by_key(|range| range.start);
            ranges.dedup_by(|next, last| (last.end == next.start).then(|| last.end = next.end).is_some());
            let seq = |number: u32| self.summary().head.first_seq.plus(number.into());
            ranges.iter().map(|range| seq(range.start)..seq(range.end)).collect()
        };
        let records = ranges([&found.lost_events[..], &found.lost_keyed].concat());
        let loss = Loss { segment: self.summary().id(), original, records, keyed: ranges(found.lost_keyed) };
        let mut file = Output::begin(self.header(), Packing::AsSealed, out)?;
        for (number, at) in (0..).zip(&remains.entries) {
            let block = match (at.kind, remains.load(number)?) {
                // These come behind all values, so no record names a block that moves.
                (Kind::Keys | Kind::KeyIndex | Kind::Filter | Kind::Loss, _) | (Kind::Leases, None) => {
                    continue;
                }
                (_, Some(block)) => block,
                (Kind::Leaves, None) => {
                    let first = at.first as usize * LEAF_HASH_BYTES;
                    Bytes::copy_from_slice(&found.leaves[first..][..at.bytes as usize])
                }
                (Kind::Subtrees | Kind::Tail, None) => vec![0; at.bytes as usize].into(),
                (_, None) => Bytes::new(),
            };
            file.block(at.kind, at.first, &block)?;
        }
        finish(file, self.summary(), found.keys, &loss)?;
        Ok(loss)
    }

    /// Writes a segment without any of its records, in place of one of which only `summary` is known: by the archive's manifest
    /// and by the segments around it. `summary.digest` is the original's.
    ///
    /// # Errors
    /// [`Code::Io`] of `out`.
    pub fn write_lost(summary: &SegmentSummary, out: &mut impl Write) -> Result<Loss> {
        write_lost(summary, summary.digest, None, out)
    }
}

/// None where the error means that something is lost, and not that it cannot be read now.
fn or_lost<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if error.code() == Code::Corrupt || !error.cold_blocks().is_empty() => Ok(None),
        read => read.map(Some),
    }
}

fn write_lost(
    summary: &SegmentSummary,
    original: [u8; 32],
    subtrees: Option<Bytes>,
    out: &mut impl Write,
) -> Result<Loss> {
    let (first, end) = (summary.head.first_seq, summary.end_seq);
    let loss = Loss::of_all(summary.id(), original, first..end);
    let mut file = Output::begin(summary.head.encode(), Packing::AsSealed, out)?;
    if first < end {
        file.block(Kind::Records, 0, &[])?;
    }
    let records = summary.records() as usize;
    for first in (0..records).step_by(LEAVES_PER_BLOCK) {
        file.block(
            Kind::Leaves,
            first as u32,
            &vec![0; LEAVES_PER_BLOCK.min(records - first) * LEAF_HASH_BYTES],
        )?;
    }
    file.block(Kind::Idempotency, 0, &[])?;
    let closing = |leaves: u64| (end.0 / leaves - first.0 / leaves) as usize;
    let unknown = || vec![0; closing(SUBTREE_LEAVES) * LEAF_HASH_BYTES].into();
    file.block(Kind::Subtrees, 0, &subtrees.unwrap_or_else(unknown))?;
    let mut summary = summary.clone();
    summary.high_subtrees.resize(closing(HIGH_SUBTREE_LEAVES), [0; LEAF_HASH_BYTES]);
    finish(file, &summary, KeyTable::default(), &loss)?;
    Ok(loss)
}

/// A damaged segment.
struct Remains<'a> {
    segment: &'a Segment,
    object: Option<&'a dyn File>,
    entries: Vec<Block>,
}

/// What a pass over the records has found. Ranges are of numbers within the segment.
#[derive(Default)]
struct Found {
    lost_events: Vec<Range<u32>>,
    lost_keyed: Vec<Range<u32>>,
    keys: KeyTable,
    /// The leaf hashes of keyed records, zeros for the lost ones.
    leaves: Vec<u8>,
}

impl Remains<'_> {
    /// A block, checked; none if it is lost, or left out of an object.
    fn load(&self, number: u32) -> Result<Option<Bytes>> {
        match (self.segment.cold_place(number), self.object) {
            _ if self.entries[number as usize].codec == Codec::Derived => Ok(None),
            (Some(place), Some(object)) => {
                let failed = |error| self.segment.not_copied(&error);
                if place.end > object.len().map_err(failed)? {
                    return Ok(None);
                }
                let mut stored = vec![0; (place.end - place.start) as usize];
                object.read_at(&mut stored, place.start).map_err(failed)?;
                Ok(self.segment.decode_fetched(number, &stored).ok())
            }
            _ => or_lost(self.segment.load(number)),
        }
    }

    /// All runs in position order; none if runs or streams are lost.
    fn runs(&self) -> Result<Option<Vec<Run>>> {
        let directory = &self.segment.directory;
        for number in directory.streams.clone().chain(directory.edition.map(|edition| edition.removals)) {
            if self.load(number)?.is_none() {
                return Ok(None);
            }
        }
        or_lost(self.segment.all_runs())
    }

    fn survey(&self, runs: &[Run]) -> Result<Found> {
        let (keyed, events): (Vec<&Run>, Vec<&Run>) = runs.iter().partition(|run| run.is_keyed());
        let mut keyed = keyed.into_iter().flat_map(|run| run.first..run.end());
        let (mut found, mut lost_values) = (Found::default(), BTreeSet::new());
        for (number, at) in (0..).zip(&self.entries) {
            match at.kind {
                Kind::Events if self.load(number)?.is_none() => {
                    let (_, ordinals) = self.segment.event_block_of(at.first)?;
                    found.lost_events.extend(events.iter().filter_map(|run| {
                        let (start, end) =
                            (ordinals.start.max(run.ordinal), ordinals.end.min(run.ordinals().end));
                        (start < end)
                            .then(|| run.first + (start - run.ordinal)..run.first + (end - run.ordinal))
                    }));
                }
                Kind::Value if self.load(number)?.is_none() => lost_values.extend([number]),
                Kind::Records => {
                    let block = self.load(number)?;
                    let view = block.as_deref().and_then(|block| RecordBlockView::open(block).ok());
                    for (slot, record) in (0..self.segment.record_block(at.first)?.2).zip(&mut keyed) {
                        self.add_keyed(&mut found, record, view.map(|view| (view, slot)), &lost_values);
                    }
                }
                _ => {}
            }
        }
        found.leaves.resize((self.segment.summary().records() as usize) * LEAF_HASH_BYTES, 0);
        Ok(found)
    }

    /// Counts the next keyed record, which has this number and is in this slot unless its block is lost.
    fn add_keyed(
        &self,
        found: &mut Found,
        number: u32,
        slot: Option<(RecordBlockView<'_>, usize)>,
        lost_values: &BTreeSet<u32>,
    ) {
        let row = slot.and_then(|(view, slot)| view.row(slot));
        let leaf = row.as_ref().and_then(|row| {
            let value_commit = match row.value {
                _ if let Some(removed) = self.segment.removals().ok()?.value(number) => removed.hash,
                ValuePlace::Inline(_) if row.op == Op::Delete => NO_VALUE,
                ValuePlace::Inline(value) => Hash::of(value),
                ValuePlace::Block(..) => Hash(*row.value_commitment?),
            };
            let (op, timestamp_ms, key_commit) = (row.op, row.timestamp_ms, Hash::of(row.key));
            let seq: Seq = self.segment.summary().head.first_seq.plus(number.into());
            Some(Leaf { op, seq, timestamp_ms, key_commit, value_commit }.hash())
        });
        found.leaves.extend_from_slice(&leaf.unwrap_or_default().0);
        let has_value =
            |value: &ValuePlace<'_>| !matches!(value, ValuePlace::Block(at, _) if lost_values.contains(at));
        match row.filter(|row| has_value(&row.value) && found.keys.has_room(row.key.len())) {
            Some(row) => found.keys.push(row.key, PackedVersion::new(number, row.op)),
            None => found.lost_keyed.push(number..number + 1),
        }
    }
}

fn finish(
    mut file: Output<'_, impl Write>,
    summary: &SegmentSummary,
    keys: KeyTable,
    loss: &Loss,
) -> Result<()> {
    let table = keys.write(|block| file.block(Kind::Keys, 0, block))?;
    file.block(Kind::KeyIndex, 0, &table.index)?;
    file.block(Kind::Filter, 0, &table.filter)?;
    file.block(Kind::Loss, 0, &loss.encode())?;
    // What is left of an edition must not pass for the original either.
    let digest = *blake3::hash(&loss.encode()).as_bytes();
    file.finish(&SegmentSummary { keys: table.keys.into(), digest, ..summary.clone() })
}
