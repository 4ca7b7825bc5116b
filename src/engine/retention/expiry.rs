//! Finds the versions that show a verifier that a stream's events have expired.
//!
//! The state's `expired_by` is only a hint. A stream that catches up with a wider pattern, as after a hold, loses its own entry, and
//! the wider one names a version that did not cover it.

use std::collections::BTreeSet;

use base::memory::Meter;
use proof::{
    retention::{RETENTION_KEY, RemovalCheck, Retention, best_match},
    stream::check::Place,
    stream_name::StreamName,
};
use store::state::Values;
use types::{Seq, error::Result};

use super::Retainer;

impl Retainer {
    /// The positions of the version that gave a stream its horizon in `state`, and of the policies that bound then. None unless a
    /// verifier takes them as the excuse for the event at `last`, which happens only if one of them is lost.
    pub async fn versions_of_expiry(
        &self,
        state: &Retention,
        stream: &StreamName,
        last: Place,
    ) -> Result<Option<BTreeSet<u64>>> {
        let found = async { self.excuse(self.last_mover(state, stream).await?, stream, last).await };
        Ok(self.node.state.sealed().unless_lost(found.await)?.flatten())
    }

    /// A stream's horizon never goes back, so bisection finds the version that moved it last.
    async fn last_mover(&self, state: &Retention, stream: &StreamName) -> Result<u64> {
        let before = state.expired.of(stream.as_str()).before;
        let has_reached = |state: &Retention| before <= state.expired.of(stream.as_str()).before;
        let mut hint = best_match(&state.expired_by, stream.as_str()).copied();
        // The mover is within `low..=high`.
        let (mut low, mut high) = (before, state.seq.unwrap_or_default());
        while low < high {
            let probe = hint.take().filter(|hint| (low..=high).contains(hint)).unwrap_or(low.midpoint(high));
            let newest = || self.node.state.as_of_with(RETENTION_KEY, Seq(probe), Values::Skip, Meter::NONE);
            let Some(seq) = self.read(newest).await?.map(|record| record.seq.0).filter(|seq| low <= *seq)
            else {
                low = probe + 1;
                continue;
            };
            let (version, time_ms) = self.version(seq).await?;
            if has_reached(&version.before) {
                high = version.before.seq.unwrap_or_default();
            } else if has_reached(&version.apply(seq, time_ms)) {
                return Ok(seq);
            } else {
                low = probe + 1;
            }
        }
        Ok(high)
    }

    /// An expiry with its policies, if they pass the verifiers' own check.
    async fn excuse(&self, expiry: u64, stream: &StreamName, last: Place) -> Result<Option<BTreeSet<u64>>> {
        let policies = self.version(expiry).await?.0.before.policies;
        let seqs: BTreeSet<u64> = policies.iter().filter_map(|binding| binding.seq).chain([expiry]).collect();
        let mut check = RemovalCheck::of_selection();
        check.add_expired(stream, last, 1);
        for &seq in &seqs {
            let (version, ms) = self.version(seq).await?;
            check.add_version(Place { seq, ms }, &version)?;
        }
        Ok(check.finish().is_ok().then_some(seqs))
    }
}
