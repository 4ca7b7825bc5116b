//! Whether a kept checkpoint fixes a whole range of version 2, or should have.
//!
//! The operator can append a false digest at any time, and the ledger stays consistent with every earlier checkpoint. So a
//! checkpoint vouches only for the digests under it, and one from after the range must have the digest that closes the range.

use super::{Bound, KeptCheckpoint};
use crate::stream::check::{Digests, Place};

/// Where an `until` falls among the positions that a bundle shows.
#[derive(Debug)]
struct End {
    until: Bound,
    /// The position of the last line before `until`.
    last_line: Option<u64>,
    /// The lowest position that is known to reach `until`.
    reached: u64,
    /// The position of the first digest record that closes the range.
    closed: Option<u64>,
}

/// The ends of the claimed range and of the range that the auditor asks for, and the digests that close them.
#[derive(Debug)]
pub struct Closing {
    ends: Vec<End>,
    /// For each digest, the position of its record and its size.
    digests: Vec<(u64, u64)>,
}

impl Closing {
    pub(super) fn new(digests: &Digests, claimed: Option<Bound>, asked: Option<Bound>) -> Self {
        let end = |until: Bound| {
            let closing = || digests.all().filter(|opened| opened.place().reaches(until.into()));
            let reached = closing().map(|opened| opened.digest.size).chain(until.split().0).min();
            let closed = closing().map(|opened| opened.leaf.seq.0).min();
            End { until, last_line: None, reached: reached.unwrap_or(u64::MAX), closed }
        };
        let claimed = claimed.unwrap_or(Bound::Seq(digests.last.digest.size));
        Self {
            ends: asked.into_iter().chain([claimed]).map(end).collect(),
            digests: digests.all().map(|opened| (opened.leaf.seq.0, opened.digest.size)).collect(),
        }
    }

    /// Takes each line in order, and then the event after the range.
    pub(super) fn push(&mut self, event: Place) {
        for end in &mut self.ends {
            if event.reaches(end.until.into()) {
                end.reached = end.reached.min(event.seq);
            } else {
                end.last_line = Some(event.seq);
            }
        }
    }

    /// Whether a digest among the first `size` records closes the range.
    pub(super) fn is_closed_under(&self, size: u64) -> bool {
        self.ends.iter().all(|end| end.is_closed_under(size))
    }

    /// Whether `kept` lies beyond the range, although no digest under it closes the range.
    #[must_use]
    pub fn is_missing_under(&self, kept: &KeptCheckpoint) -> bool {
        self.ends.iter().any(|end| !end.is_closed_under(kept.size()) && self.is_beyond(kept, end))
    }

    fn is_beyond(&self, kept: &KeptCheckpoint, end: &End) -> bool {
        let size = kept.size();
        match (end.until, kept.cosigned_ms) {
            _ if end.reached < size => true,
            (Bound::Seq(_), _) => false,
            // A false digest can put a time at any position, but cannot change the auditor's file.
            (Bound::TimeMs(until_ms), Some(cosigned_ms)) => until_ms <= cosigned_ms,
            // Nothing dates the checkpoint. It counts as later if it has all lines, but no digest of the last one.
            (Bound::TimeMs(_), None) => end.last_line.is_some_and(|line| {
                line < size && !self.digests.iter().any(|&(record, covered)| record < size && line < covered)
            }),
        }
    }
}

impl End {
    fn is_closed_under(&self, size: u64) -> bool {
        self.closed.is_some_and(|record| record < size)
    }
}
