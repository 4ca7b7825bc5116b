//! What the auditor asks of evidence, and whether that is proven.

use std::time::Duration;

use super::{
    Bound, Bundle, CONSISTENCY_FILE, Rejection, consistency::Ties, findings::Findings, verdict::claim,
};
use crate::{
    proof::{Hash, ProofError, checkpoint::Checkpoint, note::Note, stream::check::Place},
    stream_name::StreamName,
    time::Iso,
};

/// What evidence has to cover. The default accepts any range that the bundle proves, so a forger could shorten it: an
/// auditor sets at least the stream and both ends.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Expected {
    /// The stream that the evidence has to be of.
    pub stream: Option<StreamName>,
    /// The evidence has to be complete from here on, inclusive.
    pub since: Option<Bound>,
    /// The evidence has to be complete up to here, exclusive.
    pub until: Option<Bound>,
    /// The evidence has to continue the one whose verdict [ends](super::Verdict::ends) with this hash. Needs version 2.
    pub after: Option<Hash>,
    /// Longest time that events may have gone without a cosigned digest; two days by default. Needs version 2, and has
    /// an effect only with a quorum of witnesses.
    pub within: Option<Duration>,
    /// The evidence has to be of the same history as each of these.
    pub checkpoints: Vec<KeptCheckpoint>,
}

/// A checkpoint that the auditor has kept. It may be of an epoch whose keys are gone, so its signatures are not checked.
#[derive(Clone, Debug)]
pub struct KeptCheckpoint {
    name: String,
    checkpoint: Checkpoint,
}

impl KeptCheckpoint {
    /// Reads a saved checkpoint, which messages call `name`.
    ///
    /// # Errors
    /// If `bytes` are not a checkpoint.
    pub fn parse(name: impl Into<String>, bytes: &[u8]) -> Result<Self, ProofError> {
        Ok(Self { name: name.into(), checkpoint: Note::parse(bytes)?.text().parse()? })
    }
}

impl Expected {
    pub(super) const fn needs_digests(&self) -> bool {
        self.after.is_some() || self.within.is_some()
    }

    /// The size of the largest kept checkpoint.
    pub(super) fn kept_size(&self) -> u64 {
        self.checkpoints.iter().map(|kept| kept.checkpoint.size()).max().unwrap_or(0)
    }

    /// Fails if the evidence is of something else.
    pub(super) fn check_same(&self, found: &Findings) -> Result<(), Rejection> {
        let other = |what| Err(Rejection::Wrong(format!("the evidence {what}: it holds {}", claim(found))));
        if let Some(stream) = &self.stream
            && found.manifest.stream.as_deref() != Some(stream.as_str())
        {
            return other(format!("is not of stream {stream}"));
        }
        if let Some(since) = self.since.filter(|since| !found.covers_since(*since)) {
            return other(format!("begins after {since}"));
        }
        if let Some(until) = self.until.filter(|until| found.is_followed && !found.covers_until(*until)) {
            return other(format!("ends before {until}"));
        }
        match (self.after, &found.chained) {
            (Some(after), Some(chained)) if after != chained.begins => Err(Rejection::Wrong(format!(
                "the evidence does not continue {after}: it begins with {}. Earlier events were changed, or the two \
                 ranges do not meet",
                chained.begins
            ))),
            _ => Ok(()),
        }
    }

    /// Fails if the range reaches beyond what the evidence can speak of.
    pub(super) fn check_covered(&self, found: &Findings) -> Result<(), Rejection> {
        let claimed = found.manifest.until.filter(|_| found.chained.is_some());
        if let Some(until) =
            [self.until, claimed].into_iter().flatten().find(|until| !found.covers_until(*until))
        {
            let when = match found.chained {
                Some(_) => "has got there",
                None => "has a later record",
            };
            return Err(Rejection::Undecided(format!(
                "cannot tell whether the evidence is complete until {until}: it holds {}. Export it again once the \
                 ledger {when}",
                claim(found)
            )));
        }
        let Some(start) = found.chained.as_ref().and_then(|chained| chained.start) else { return Ok(()) };
        let is_early = |since: Bound| match since {
            Bound::Seq(seq) => seq < start.seq,
            Bound::TimeMs(ms) => ms < start.ms,
        };
        if found.manifest.since.is_none_or(is_early) || self.since.is_some_and(is_early) {
            let Place { seq, ms } = start;
            return Err(Rejection::Undecided(format!(
                "cannot tell whether the evidence is complete: this ledger's digests count events from position {seq} \
                 ({}) on, and the range begins before that. Export the earlier part without --digests",
                Iso(ms)
            )));
        }
        Ok(())
    }

    /// Checks that the bundle and the kept checkpoints are of one history.
    pub(super) fn check_kept(&self, bundle: &dyn Bundle, found: &Findings) -> Result<(), Rejection> {
        if self.checkpoints.is_empty() {
            return Ok(());
        }
        let ties = Ties::read(bundle)?;
        let mut outcome = Ok(());
        for KeptCheckpoint { name, checkpoint } in &self.checkpoints {
            for anchor in found.anchors() {
                let is_joined = ties.join(checkpoint, &anchor.checkpoint).map_err(|error| {
                    Rejection::Wrong(format!(
                        "the evidence is not of the history that {name} was kept from: {error}"
                    ))
                })?;
                if !is_joined {
                    outcome = Err(Rejection::Undecided(format!(
                        "cannot tell whether the evidence is of the history that {name} was kept from: no proof between {} \
                         and {} records is in {CONSISTENCY_FILE}. Ask for an export with --checkpoint and that file",
                        checkpoint.size(),
                        anchor.checkpoint.size()
                    )));
                }
            }
        }
        outcome
    }
}
