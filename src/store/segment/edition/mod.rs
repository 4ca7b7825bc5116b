//! Segment version 3: an edition is a sealed segment, written again without the records that retention has removed.
//!
//! ```text
//!  header, with the edition's number │ the same blocks, in the same order │ Removals │ Gaps │ the original's digest, contents │ …
//! ```
//!
//! A removed record has an empty value in its block. `removals` lists those records, so a stub knows them without the archive.
//! An erased value leaves its hash, and so its leaf. Expired events leave only the few hashes of `gaps`. Keys, times, runs and the
//! tree do not change. [Idempotency outcomes](super::idempotency) that have expired leave, too.
//!
//! An edition is known by the original's digest, which its bytes no longer prove: [`Segment::verify`] ties it to its root.
//! This module does not own whether a removal was lawful.

mod gaps;
mod removals;
#[cfg(test)]
mod tests;
mod withheld;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use base::memory::Meter;
use bytes::Bytes;
use proof::{
    retention::{Erased, Removed},
    stream_name::{StreamName, own_prefix},
};
use types::{Seq, error::Result};

pub(super) use self::{gaps::Gaps, removals::Removals};
pub use self::{removals::RemovedValue, withheld::Withheld};
use super::{
    KeptBlocks, Segment, StreamPart,
    block_index::Block,
    contents::Kind,
    format::{self, HEADER_BYTES},
};

/// What the footer of an edition adds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edition {
    pub number: u32,
    /// That of the segment as it was sealed.
    pub digest: [u8; 32],
    /// The numbers of its two blocks.
    pub removals: u32,
    pub gaps: u32,
}

impl Edition {
    pub(super) fn of(
        header: &[u8; HEADER_BYTES],
        digest: Option<[u8; 32]>,
        blocks: &[Block],
    ) -> Result<Option<Self>, &'static str> {
        let own = (0..)
            .zip(blocks.iter().map(|block| block.kind))
            .filter(|(_, kind)| matches!(kind, Kind::Removals | Kind::Gaps));
        match (format::edition(header), digest, &Vec::from_iter(own)[..]) {
            (0, _, []) => Ok(None),
            (number @ 1.., Some(digest), &[(removals, Kind::Removals), (gaps, Kind::Gaps)]) => {
                Ok(Some(Self { number, digest, removals, gaps }))
            }
            _ => Err("format version mismatch between blocks and header"),
        }
    }
}

/// Records of one segment that are to be removed, or have been.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct ToRemove {
    /// The streams whose events expire.
    pub expired: BTreeSet<StreamName>,
    /// The positions whose values are erased, each with its request.
    pub erased: BTreeMap<Seq, u64>,
}

impl Segment {
    /// Twice its expired records plus its erased ones, so each rewrite raises it. 0 for a segment as it was sealed.
    #[must_use]
    pub const fn edition(&self) -> u32 {
        match &self.directory.edition {
            Some(edition) => edition.number,
            None => 0,
        }
    }

    pub(super) fn removals(&self) -> Result<Removals> {
        let Some(Edition { removals, .. }) = self.directory.edition else { return Ok(Removals::default()) };
        Removals::open(&self.block(removals)?)
            .ok_or_else(|| self.corrupt_block(removals, "cannot decode the list of removed records"))
    }

    /// Whether the events of one of the segment's streams have expired. Never needs the archive.
    #[doc(hidden)]
    pub fn has_expired(&self, part: &StreamPart) -> Result<bool> {
        Ok(self.removals()?.has_stream(part.number))
    }

    /// How the record at a position was removed, if it was. The mark of a [`Withheld`] value may need the archive.
    #[doc(hidden)]
    pub fn removed(&self, seq: Seq) -> Result<Option<Removed>> {
        self.lacks(seq)?.map_or_else(|| self.withheld_mark(seq), |removed| Ok(Some(removed)))
    }

    /// Why this edition lacks the record at a position, if it does. Never needs the archive.
    #[doc(hidden)]
    pub fn lacks(&self, seq: Seq) -> Result<Option<Removed>> {
        if self.edition() == 0 {
            return Ok(None);
        }
        let (number, removals) = (self.number_of(seq)?, self.removals()?);
        if removals.has_stream(KeptBlocks::default().first_run(self, &(number..number + 1))?.stream) {
            return Ok(Some(Removed::Expired));
        }
        Ok(removals.value(number).map(|value| value.removed()))
    }

    /// The key of a record whose value may be gone.
    #[doc(hidden)]
    pub fn key_of_removed(&self, seq: Seq) -> Result<Bytes> {
        Ok(self.remains_of(seq, Meter::NONE)?.record.key)
    }

    /// All that the segment lacks.
    #[doc(hidden)]
    pub fn all_removed(&self) -> Result<ToRemove> {
        let (removals, mut all) = (self.removals()?, ToRemove::default());
        for number in removals.streams() {
            let part = self.stream_numbered(number.max(1))?.ok_or_else(|| self.no_block())?;
            all.expired.extend(StreamName::of_prefix(&part.prefix));
        }
        all.erased.extend(
            removals
                .values(0..u32::MAX)
                .filter_map(|value| Some((self.seq_of(value.number), value.request?))),
        );
        Ok(all)
    }

    /// The names and slashes of the streams that have an erased event at these positions.
    #[doc(hidden)]
    pub fn streams_with_erased(&self, positions: Range<Seq>) -> Result<BTreeSet<Vec<u8>>> {
        let (removals, mut kept, mut prefixes) = (self.removals()?, KeptBlocks::default(), BTreeSet::new());
        let numbers = self.numbers(positions);
        let erased = removals.values(numbers.clone()).filter(|value| value.request.is_some());
        for number in erased.map(|value| value.number).chain(self.withheld_numbers(numbers)) {
            let (run, seq) = (kept.first_run(self, &(number..number + 1))?, self.seq_of(number));
            if run.is_keyed() {
                prefixes.extend(own_prefix(&self.key_of_removed(seq)?, seq).map(<[u8]>::to_vec));
            } else {
                prefixes.insert(kept.prefix(self, run.stream)?.to_vec());
            }
        }
        Ok(prefixes)
    }

    /// Whether the segment still holds any of these records.
    #[doc(hidden)]
    pub fn holds_any(&self, records: &ToRemove) -> Result<bool> {
        for seq in records.erased.keys() {
            if self.lacks(*seq)?.is_none() {
                return Ok(true);
            }
        }
        Ok(!records.expired.is_subset(&self.all_removed()?.expired))
    }

    pub(super) fn check_kept(&self, seq: Seq) -> Result<()> {
        self.lacks(seq)?.map_or(Ok(()), |removed| Err(removed.error(seq)))?;
        self.withheld_by(seq).map_or(Ok(()), |(request, _)| Err(Erased::error(seq, request)))
    }

    /// The number of an edition with these removals.
    pub(super) fn edition_with(&self, removals: &Removals) -> Result<u64> {
        let mut number = removals.values(0..u32::MAX).filter(|value| value.request.is_some()).count() as u64;
        for stream in removals.streams() {
            number += 2 * u64::from(self.stream_numbered(stream)?.ok_or_else(|| self.no_block())?.events);
        }
        Ok(number)
    }

    /// The bytes of this segment's values of a stream, estimated by its share of each block. Never needs the archive.
    #[doc(hidden)]
    pub fn value_bytes_of(&self, parts: &[StreamPart]) -> Result<u64> {
        let (numbers, mut bytes) = (BTreeSet::from_iter(parts.iter().map(|part| part.number)), 0);
        for mut left in
            self.all_runs()?.iter().filter(|run| numbers.contains(&run.stream)).map(|run| run.ordinals())
        {
            while !left.is_empty() {
                let (block, ordinals) = self.event_block_of(left.start)?;
                let events = u64::from(left.end.min(ordinals.end) - left.start);
                bytes += u64::from(self.entry(block)?.bytes) * events / ordinals.len() as u64;
                left.start = ordinals.end;
            }
        }
        let large: u64 = parts.iter().map(|part| u64::from(part.events - part.keyless)).sum();
        let values =
            Vec::from_iter(self.entries()?.into_iter().filter(|at| at.kind == Kind::Value && at.bytes > 0));
        Ok(bytes
            + large * values.iter().map(|at| u64::from(at.bytes)).sum::<u64>() / values.len().max(1) as u64)
    }
}
