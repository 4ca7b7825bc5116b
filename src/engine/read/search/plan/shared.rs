//! A segment's filter is made of all its streams. This module keeps what it says of the others out of the answers to a caller who
//! may read only some.

use replication::transfer::repair::Repairs;
use store::sealed::ListedSegment;

use crate::read::search::Searcher;

/// The segments whose filters a search must not ask for words. Where blocks cannot be read, the search would fail exactly if any
/// stream has the word.
#[derive(Clone, Debug)]
pub(in crate::read::search) struct Unfiltered(Option<Repairs>);

impl Unfiltered {
    pub(in crate::read::search) const NONE: Self = Self(None);

    pub(in crate::read::search) fn of(searcher: &Searcher) -> Self {
        Self((!searcher.scope.reads_all()).then(|| searcher.repairs.clone()))
    }

    pub(in crate::read::search) fn has(&self, listed: &ListedSegment) -> bool {
        self.0.as_ref().is_some_and(|repairs| repairs.may_fail(listed))
    }
}
