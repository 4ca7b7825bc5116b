//! A segment's filter is made of all its streams. This module keeps what it says of the others out of the answers to a caller who
//! may read only some.

use std::ops::Range;

use proof::types::Seq;
use replication::transfer::repair::Repairs;
use store::sealed::ListedSegment;

use super::Searcher;

/// The segments whose filters a search must not ask for words. Where blocks cannot be read, the search would fail exactly if any
/// stream has the word.
#[derive(Clone, Debug)]
pub(super) struct Unfiltered(Option<Repairs>);

impl Unfiltered {
    pub(super) const NONE: Self = Self(None);

    pub(super) fn of(searcher: &Searcher) -> Self {
        Self((!searcher.scope.reads_all()).then(|| searcher.repairs.clone()))
    }

    pub(super) fn has(&self, listed: &ListedSegment) -> bool {
        self.0.as_ref().is_some_and(|repairs| repairs.may_fail(listed))
    }
}

/// The segments, newest first, in which other streams' own times may decide what a search by time reads. An event with an
/// unreadable time is certain to be read there only if its arrival is wanted, so no other is warned of.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedZones(pub Vec<Range<Seq>>);

impl SharedZones {
    pub(super) fn has(&self, seq: Seq) -> bool {
        let at = self.0.partition_point(|segment| seq < segment.start);
        self.0.get(at).is_some_and(|segment| segment.contains(&seq))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_zones_have_the_positions_of_their_segments() {
        let shared = SharedZones(vec![Seq(7)..Seq(9), Seq(5)..Seq(7), Seq(1)..Seq(3)]);
        assert_eq!(Vec::from_iter((0..10).filter(|seq| shared.has(Seq(*seq)))), [1, 2, 5, 6, 7, 8]);
    }
}
