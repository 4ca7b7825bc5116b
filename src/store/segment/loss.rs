//! What a [salvaged](super::salvage) segment lacks, as its block of the kind `Loss` says.
//!
//! ```text
//! digest of the original 32 | records u32 | ranges of lost records … | ranges of lost keyed records …       little-endian
//! range = first position u64 | end u64
//! ```

use std::{fmt, ops::Range};

use bytes::{Buf, BufMut};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Lost, Result},
};

use super::{LEAF_HASH_BYTES, Segment, block_index::Block};

/// Ranges that a message names one by one.
const NAMED_RANGES_MAX: usize = 5;

/// The records that a segment has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// The segment.
    pub segment: SegmentId,
    /// Its digest before the loss.
    pub original: [u8; 32],
    /// The lost positions, in order.
    pub records: Vec<Range<Seq>>,
    /// Those of them that may have been keyed records: which keys they changed is not known.
    pub keyed: Vec<Range<Seq>>,
}

impl Loss {
    /// The loss of all of a segment's records.
    #[must_use]
    pub fn of_all(segment: SegmentId, original: [u8; 32], positions: Range<Seq>) -> Self {
        let records: Vec<_> = Some(positions).filter(|all| !all.is_empty()).into_iter().collect();
        Self { segment, original, keyed: records.clone(), records }
    }

    /// How many records are lost.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.records.iter().map(|range| range.end.0 - range.start.0).sum()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = self.original.to_vec();
        out.put_u32_le(self.records.len() as u32);
        for range in self.records.iter().chain(&self.keyed) {
            out.put_u64_le(range.start.0);
            out.put_u64_le(range.end.0);
        }
        out
    }

    fn decode(segment: SegmentId, block: &[u8]) -> Option<Self> {
        let (original, rest) = block.split_first_chunk()?;
        let (count, rest) = rest.split_first_chunk()?;
        let (ranges, []) = rest.as_chunks::<16>() else { return None };
        let range = |row: &[u8; 16]| Seq((&row[..]).get_u64_le())..Seq((&row[8..]).get_u64_le());
        let ranges: Vec<_> = ranges.iter().map(range).collect();
        let (records, keyed) = ranges.split_at_checked(u32::from_le_bytes(*count) as usize)?;
        let is_ordered = |ranges: &[Range<Seq>]| {
            ranges.iter().all(|range| !range.is_empty()) && ranges.is_sorted_by(|a, b| a.end <= b.start)
        };
        (is_ordered(records) && is_ordered(keyed)).then(|| Self {
            segment,
            original: *original,
            records: records.to_vec(),
            keyed: keyed.to_vec(),
        })
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (segment, count) = (self.segment, self.count());
        let named = |range: &Range<Seq>| match range.end.0 - 1 {
            last if last == range.start.0 => last.to_string(),
            last => format!("{} to {last}", range.start),
        };
        match &self.records[..] {
            [] => write!(f, "segment {segment} has lost hashes or tables, but no records"),
            [only] if count == 1 => write!(f, "segment {segment} has lost the record {}", only.start),
            [first, .., last] if self.records.len() > NAMED_RANGES_MAX => {
                write!(
                    f,
                    "segment {segment} has lost {count} of the records {}",
                    named(&(first.start..last.end))
                )
            }
            ranges => {
                let ranges: Vec<_> = ranges.iter().map(named).collect();
                write!(f, "segment {segment} has lost the records {}", ranges.join(", "))
            }
        }
    }
}

/// The error of a read that needs something that was lost for good.
#[must_use]
pub fn lost(what: impl fmt::Display) -> Error {
    let cause = "the ledger was restored from a damaged archive or backup, and the damaged data was skipped";
    Error::new(Code::Corrupt, format!("{what} ({cause})")).of_loss(Some(Lost::Block))
}

impl Segment {
    /// Whether this is what was left of a damaged segment.
    #[must_use]
    pub const fn is_salvaged(&self) -> bool {
        self.directory.loss.is_some()
    }

    /// What a salvaged segment lacks; none for any other.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn loss(&self) -> Result<Option<Loss>> {
        let Some(number) = self.directory.loss else { return Ok(None) };
        let loss = Loss::decode(self.summary().id(), &self.block(number)?);
        loss.map(Some).ok_or_else(|| self.corrupt_block(number, "the list of lost records cannot be read"))
    }

    /// The digest that the segment was sealed with.
    ///
    /// # Errors
    /// As [`Segment::loss`].
    pub fn original_digest(&self) -> Result<[u8; 32]> {
        Ok(self.loss()?.map_or(self.summary().digest, |loss| loss.original))
    }

    /// Whether a salvaged segment lacks this block.
    pub(super) const fn is_lost(&self, at: &Block) -> bool {
        self.is_salvaged() && at.bytes == 0 && at.kind.may_be_lost()
    }

    /// The error of a read of a block that a salvaged segment lacks.
    pub(super) fn lost_block(&self, number: u32) -> Error {
        match (self.positions_in(number), self.loss()) {
            (Ok(Some(positions)), _) => {
                let (first, last) = positions.into_inner();
                let what = match first == last {
                    true => format!("record {first} is lost"),
                    false => format!("records from {first} to {last} are lost"),
                };
                lost(format_args!("{what}; resume reading at {}", last.plus(1)))
            }
            (_, Ok(Some(loss))) => lost(loss),
            (_, Ok(None)) => self.no_block(),
            (_, Err(error)) => error,
        }
    }

    /// Checks that a salvaged segment knows all of these leaf hashes. An unknown one is zeros.
    pub(super) fn check_known(&self, hashes: &[u8]) -> Result<()> {
        if !self.is_salvaged() || !hashes.as_chunks().0.contains(&[0; LEAF_HASH_BYTES]) {
            return Ok(());
        }
        Err(self.loss()?.map_or_else(|| self.no_block(), lost))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_single_record_is_not_printed_as_a_range() {
        let mut loss = Loss::of_all(SegmentId(1), [0; 32], Seq(3)..Seq(4));
        assert!(loss.to_string().ends_with("has lost the record 3"), "{loss}");
        loss.records.push(Seq(7)..Seq(10));
        assert!(loss.to_string().ends_with("has lost the records 3, 7 to 9"), "{loss}");
    }

    proptest! {
        #[test]
        fn a_loss_reads_back_and_other_bytes_are_no_panic(
            original: [u8; 32],
            ends in prop::collection::btree_set(any::<u64>(), 0..40),
            noise in prop::collection::vec(any::<u8>(), 0..100),
        ) {
            let ends: Vec<_> = ends.into_iter().map(Seq).collect();
            let records: Vec<_> = ends.as_chunks().0.iter().map(|[start, end]| *start..*end).collect();
            let keyed = records.iter().step_by(2).cloned().collect();
            let loss = Loss { segment: SegmentId(3), original, records, keyed };
            prop_assert_eq!(Loss::decode(SegmentId(3), &loss.encode()), Some(loss));
            let _ = Loss::decode(SegmentId(3), &noise).map(|loss| loss.to_string());
        }
    }
}
