//! Finds what the segments still hold of the records that their ledger calls [deleted](Deletions).

use std::collections::{BTreeMap, BTreeSet};

use proof::{
    retention::{Deletions, Undeleted, Version},
    stream::check::Place,
};
use store::segment::Segment;
use types::{Seq, error::Result};

use super::Found;

/// What the segments so far hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Kept {
    /// How many records there were before any segment was read. A later version may be of a rewrite that has overtaken the check.
    listed: u64,
    deletions: Deletions,
    /// The end of each segment.
    ends: Vec<u64>,
    erased: BTreeSet<u64>,
    /// The last expired event of each stream.
    expired: BTreeMap<String, u64>,
}

impl Kept {
    pub(super) fn new(listed: u64) -> Self {
        Self { listed, ..Self::default() }
    }

    pub(super) fn follow(&mut self, found: &Found) {
        let end = found.end.0;
        self.ends.push(end);
        self.erased.extend(found.erased.iter().map(|(_, seq, _)| *seq));
        self.expired.extend(found.expired.iter().map(|(stream, piece)| (stream.to_string(), piece.last.seq)));
        // A stream's events expire with the last record of their segment.
        found.streams.iter().for_each(|stream| self.deletions.add_event(stream, end.saturating_sub(1)));
    }

    pub(super) fn add_version(&mut self, record: Place, version: &Version) {
        if record.seq < self.listed {
            self.deletions.add_version(record, version);
        }
    }

    /// An erased event loses its mark when it expires, so a value without a mark has to be looked up.
    pub(super) fn undeleted(&self, open: impl Fn(u64) -> Result<Segment>) -> Result<Undeleted> {
        let mut unmarked = BTreeMap::<usize, Vec<u64>>::new();
        for (id, request) in self.deletions.erasures(true) {
            let all_expired_to =
                request.streams.iter().map(|stream| self.expired.get(stream)).min().flatten();
            for seq in request.seqs.range(..id) {
                if all_expired_to < Some(seq) && !self.erased.contains(seq) {
                    unmarked.entry(self.ends.partition_point(|end| end <= seq)).or_default().push(*seq);
                }
            }
        }
        let mut with_values = BTreeSet::new();
        for (number, seqs) in unmarked {
            let segment = open(number as u64)?;
            // A stub has no values, and retention leaves a salvaged segment as it is.
            if segment.stub().is_none() && !segment.is_salvaged() {
                for seq in seqs {
                    with_values.extend(segment.lacks(Seq(seq))?.is_none().then_some(seq));
                }
            }
        }
        Ok(self.deletions.undeleted(|seq| with_values.contains(&seq)))
    }
}
