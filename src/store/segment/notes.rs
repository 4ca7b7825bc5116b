//! Notes: which transaction a record belongs to, and which lease it was put under. Most records have none.
//!
//! ```text
//! row = seq u64 | records of its transaction before it u32 | after it u32 | lease id i64       little-endian
//! ```
//!
//! Rows are in the order of their records. They are under the segment's digest and stay in a stub, but are in no leaf.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use types::{Seq, error::Result};

use super::{Segment, directory::ByRecord};

pub(super) const NOTE_BYTES: usize = 24;
pub(super) const NOTES_PER_BLOCK: usize = 512;

/// What is known of a record beside its key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Note {
    /// The record's position.
    pub seq: Seq,
    /// How many records of the same transaction precede it.
    pub before: u32,
    /// How many follow it.
    pub after: u32,
    /// The id of its lease; 0 for none.
    pub lease: i64,
}

impl Note {
    /// The note of a record that was written alone and without a lease. It is never stored.
    #[must_use]
    pub const fn plain(seq: Seq) -> Self {
        Self { seq, before: 0, after: 0, lease: 0 }
    }

    /// The positions of the record's transaction, which lie in one segment.
    #[must_use]
    pub fn txn(&self) -> Range<Seq> {
        let Seq(seq) = self.seq;
        Seq(seq.saturating_sub(self.before.into()))..Seq(seq.saturating_add(u64::from(self.after) + 1))
    }

    fn decode(row: &[u8; NOTE_BYTES]) -> Self {
        let mut row = &row[..];
        Self {
            seq: Seq(row.get_u64_le()),
            before: row.get_u32_le(),
            after: row.get_u32_le(),
            lease: row.get_i64_le(),
        }
    }
}

pub(super) fn encode(notes: &[Note]) -> Vec<u8> {
    let mut block = Vec::with_capacity(notes.len() * NOTE_BYTES);
    for note in notes {
        block.put_u64_le(note.seq.0);
        block.put_u32_le(note.before);
        block.put_u32_le(note.after);
        block.put_i64_le(note.lease);
    }
    block
}

/// Checks a block that should begin with record number `first` of a segment of these `records`.
pub(super) fn check(block: &[u8], first: u32, records: Range<Seq>) -> Result<(), &'static str> {
    let (rows, rest) = block.as_chunks();
    let notes = || rows.iter().map(Note::decode);
    let fits = rest.is_empty()
        && notes().next().and_then(|note| note.seq.0.checked_sub(records.start.0)) == Some(first.into())
        && notes().is_sorted_by(|a, b| a.seq < b.seq)
        && notes().all(|note| records.start <= note.txn().start && note.txn().end <= records.end);
    if fits { Ok(()) } else { Err("notes are out of order or refer to other records") }
}

fn find(block: &[u8], seq: Seq) -> Note {
    let (rows, _) = block.as_chunks();
    let at = rows.binary_search_by_key(&seq, |row| Note::decode(row).seq);
    at.map_or(Note::plain(seq), |at| Note::decode(&rows[at]))
}

impl Segment {
    /// The note of one of this segment's records.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn note(&self, seq: Seq) -> Result<Note> {
        match self.block_before(ByRecord::Notes, self.number_of(seq)?)? {
            Some((block, _)) => Ok(find(&self.block(block)?, seq)),
            None => Ok(Note::plain(seq)),
        }
    }

    /// The block of leases as the writer was given it; none if no lease changed in this segment.
    ///
    /// # Errors
    /// As [`Segment::idempotency`].
    pub fn leases(&self) -> Result<Option<Bytes>> {
        self.directory.leases.map(|block| self.load(block)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn notes_read_back_and_damage_does_not_panic(
            rows in prop::collection::btree_map(110u64..190, (0u32..10, 0u32..10, any::<i64>()), 1..30),
            at in any::<prop::sample::Index>(), bit in 0u8..8,
        ) {
            let note = |seq| rows.get(&seq).map(|&(before, after, lease)| Note { seq: Seq(seq), before, after, lease });
            let notes: Vec<_> = (100..200).filter_map(note).collect();
            let (mut block, first) = (encode(&notes), notes[0].seq.0 as u32 - 100);
            prop_assert!(check(&block, first, Seq(100)..Seq(200)).is_ok());
            prop_assert!(check(&block, first, Seq(100)..notes[0].seq).is_err());
            prop_assert!(check(&block, first + 1, Seq(100)..Seq(200)).is_err());
            for seq in 100..200 {
                prop_assert_eq!(find(&block, Seq(seq)), note(seq).unwrap_or(Note::plain(Seq(seq))));
            }
            let at = at.index(block.len());
            block[at] ^= 1 << bit;
            let _ = (check(&block, first, Seq(100)..Seq(200)), find(&block[..at], Seq(150)));
        }
    }
}
