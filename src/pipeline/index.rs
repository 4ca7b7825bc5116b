//! Stage 7, index: feeds the index with what is sealed, several segments at a time, and merges what it was fed.
//!
//! Nobody waits for it: until a segment is in the index, its own filter and key table answer. Feeding and merging have a
//! thread each, because a merge may take minutes. The stage does not own the index nor when a run is due
//! ([`Sealed::feed_index`]).

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    gauge::Gauge,
    worker::{Next, Notifier, Worker},
};
use crate::{
    error::Result,
    runtime::{Priority, budget},
    sealed::{Sealed, UNINDEXED_MAX},
};

/// Segments that come sooner after each other than this are a load.
const QUIET: Duration = Duration::from_secs(5);

/// When so many segments wait, sealing will soon wait for the index.
const URGENT_SEGMENTS: usize = UNINDEXED_MAX / 2;

/// Feeds the index.
pub struct FeedIndex {
    sealed: Arc<Sealed>,
    seal: Notifier,
    merge: Notifier,
    gauge: Arc<Gauge>,
    arrivals: Arrivals,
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

impl FeedIndex {
    /// Feeds the index of `sealed`; wakes `seal`, which may have waited for it, and `merge`.
    #[must_use]
    pub fn new(sealed: Arc<Sealed>, seal: Notifier, merge: Notifier, gauge: Arc<Gauge>) -> Self {
        let segments = sealed.segments().len();
        Self { sealed, seal, merge, gauge, arrivals: Arrivals { segments, changed: None } }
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
        if !self.sealed.feed_index(is_load)? {
            if self.sealed.index_trouble().is_none() {
                return Ok(if is_load { Next::In(QUIET) } else { Next::Notified });
            }
            // Segments are sealed without it meanwhile.
            self.seal.notify();
            return Ok(self.sealed.index_rests_for().map_or(Next::Now, Next::In));
        }
        self.seal.notify();
        self.merge.notify();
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
}
