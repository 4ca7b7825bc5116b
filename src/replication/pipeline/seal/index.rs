//! Follows the seal: feeds the index with what is sealed, several segments at a time, and merges what it was fed.
//!
//! Nobody waits for it: until a segment is in the index, its own filter and key table answer. Feeding and merging have a
//! thread each, because a merge may take minutes. The stage does not own the index nor when a run is due
//! ([`Sealed::feed_index`]).

use std::{sync::Arc, time::Duration};

use base::threads::{Priority, budget};
use store::sealed::{Sealed, UNINDEXED_MAX};
use tokio::time::Instant;
use types::error::Result;

use crate::pipeline::{
    gauge::Gauge,
    worker::{Next, Notifier, Worker},
};

/// Segments that come sooner after each other than this are a load.
const QUIET: Duration = Duration::from_secs(5);

/// When so many segments wait, sealing will soon wait for the index.
const URGENT_SEGMENTS: usize = UNINDEXED_MAX / 2;

/// Runs that a load may bring before they are merged beside it. Until then merging waits for the load's end, and a lookup asks
/// more filters.
const UNMERGED_RUNS_MAX: usize = 16;

/// Feeds the index.
pub struct FeedIndex {
    sealed: Arc<Sealed>,
    seal: Notifier,
    merge: Notifier,
    gauge: Arc<Gauge>,
    arrivals: Arrivals,
    unmerged: Unmerged,
}

/// Tells a load from a quiet ledger.
struct Arrivals {
    /// How many segments there were at the last look.
    segments: usize,
    /// When that number last changed.
    changed: Option<Instant>,
}

impl Arrivals {
    fn is_load(&mut self, segments: usize, now: Instant) -> bool {
        if std::mem::replace(&mut self.segments, segments) != segments {
            self.changed = Some(now);
        }
        self.changed.is_some_and(|changed| now < changed + QUIET)
    }
}

/// Runs that were fed since merging was last woken.
struct Unmerged(usize);

impl Unmerged {
    fn is_merge_due(&mut self, has_fed: bool, is_load: bool) -> bool {
        self.0 += usize::from(has_fed);
        let is_due = self.0 >= if is_load { UNMERGED_RUNS_MAX } else { 1 };
        if is_due {
            self.0 = 0;
        }
        is_due
    }
}

impl FeedIndex {
    /// Feeds the index of `sealed`; wakes `seal`, which may have waited for it, and `merge`.
    #[must_use]
    pub fn new(sealed: Arc<Sealed>, seal: Notifier, merge: Notifier, gauge: Arc<Gauge>) -> Self {
        let segments = sealed.segments().len();
        Self {
            sealed,
            seal,
            merge,
            gauge,
            arrivals: Arrivals { segments, changed: None },
            unmerged: Unmerged(0),
        }
    }
}

impl Worker for FeedIndex {
    const NAME: &'static str = "index";
    const LINGER: Duration = Duration::ZERO;
    const FINISHES: bool = false;
    const PRIORITY: Option<Priority> = Some(Priority::Equal);

    fn work(&mut self) -> Result<Next> {
        let unindexed = self.sealed.unindexed();
        let _stay = self.gauge.enter(unindexed as u64, 0);
        budget::set_urgent(unindexed >= URGENT_SEGMENTS);
        let segments = self.sealed.segments().len();
        let is_load = self.arrivals.is_load(segments, Instant::now());
        let has_fed = self.sealed.feed_index(is_load)?;
        if self.unmerged.is_merge_due(has_fed, is_load) {
            self.merge.notify();
        }
        if !has_fed {
            if self.sealed.index_trouble().is_none() {
                return Ok(if is_load { Next::In(QUIET) } else { Next::Notified });
            }
            // Segments are sealed without it meanwhile.
            self.seal.notify();
            return Ok(self.sealed.index_rests_for().map_or(Next::Now, Next::In));
        }
        self.seal.notify();
        Ok(Next::Now)
    }
}

/// Merges what the index was fed.
pub struct MergeIndex(Arc<Sealed>);

impl MergeIndex {
    /// Merges runs of the index of `sealed`.
    #[must_use]
    pub fn new(sealed: Arc<Sealed>) -> Self {
        Self(sealed)
    }
}

impl Worker for MergeIndex {
    const NAME: &'static str = "merge-index";
    const LINGER: Duration = Duration::ZERO;
    const FINISHES: bool = false;
    const PRIORITY: Option<Priority> = Some(Priority::Lowest);

    fn work(&mut self) -> Result<Next> {
        Ok(if self.0.merge_index() { Next::Now } else { Next::Notified })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_look_between_two_segments_does_not_end_a_load() {
        let (mut arrivals, now) = (Arrivals { segments: 3, changed: None }, Instant::now());
        assert!(!arrivals.is_load(3, now));
        assert!(arrivals.is_load(4, now));
        assert!(arrivals.is_load(4, now + QUIET / 2));
        assert!(!arrivals.is_load(4, now + QUIET));
    }

    #[test]
    fn merging_waits_for_the_end_of_a_load_but_not_for_ever() {
        let mut unmerged = Unmerged(0);
        assert_eq!((1..99).find(|_| unmerged.is_merge_due(true, true)), Some(UNMERGED_RUNS_MAX));
        assert!(!unmerged.is_merge_due(true, true));
        assert!(unmerged.is_merge_due(false, false), "the load has ended");
        assert!(!unmerged.is_merge_due(false, false), "nothing is new");
    }
}
