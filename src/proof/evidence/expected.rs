//! What the auditor asks of evidence, and whether that is proven.

use std::time::Duration;

use types::{TimestampMs, time::Iso};

use super::{
    Bound, Bundle, CONSISTENCY_FILE, Rejection, consistency::Ties, findings::Findings, verdict::claim,
};
use crate::{
    Hash, ProofError, checkpoint::Checkpoint, note::Note, stream::check::Place, stream_name::StreamName,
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
    /// The evidence has to be of the same history as each of these. In version 2, one from after the range also has to
    /// cover the digest that closes the range.
    pub checkpoints: Vec<KeptCheckpoint>,
    /// The retention policies and erasure requests up to this position are known to the auditor, and accepted.
    pub accept_removals: Option<u64>,
    /// The caller selects events by their own times, which may precede the ledger. The arrivals have to be covered all the same.
    #[doc(hidden)]
    pub goes_by_own_times: bool,
}

/// A checkpoint that the auditor has kept. It may be of an epoch whose keys are gone, so its signatures are not checked.
#[derive(Clone, Debug)]
pub struct KeptCheckpoint {
    name: String,
    checkpoint: Checkpoint,
    /// The latest time among its cosignatures.
    pub(super) cosigned_ms: Option<TimestampMs>,
}

impl KeptCheckpoint {
    /// Reads a saved checkpoint, which messages call `name`.
    ///
    /// # Errors
    /// If `bytes` are not a checkpoint.
    pub fn parse(name: impl Into<String>, bytes: &[u8]) -> Result<Self, ProofError> {
        let note = Note::parse(bytes)?;
        let times = note.signatures().iter().filter_map(|line| {
            let (secs, signature) = line.signature().split_first_chunk()?;
            (signature.len() == ed25519_dalek::SIGNATURE_LENGTH)
                .then(|| u64::from_be_bytes(*secs).saturating_mul(1_000))
        });
        Ok(Self { name: name.into(), checkpoint: note.text().parse()?, cosigned_ms: times.max() })
    }

    pub(super) const fn size(&self) -> u64 {
        self.checkpoint.size()
    }
}

impl Expected {
    pub(super) const fn needs_digests(&self) -> bool {
        self.after.is_some() || self.within.is_some()
    }

    /// The size of the largest kept checkpoint.
    pub(super) fn kept_size(&self) -> u64 {
        self.checkpoints.iter().map(KeptCheckpoint::size).max().unwrap_or(0)
    }

    /// Fails for swapped bounds, between which any evidence would be complete.
    pub(super) fn check_order(&self) -> Result<(), Rejection> {
        match (self.since, self.until) {
            (Some(since), Some(until)) if since != until && until.is_at_most(since) => {
                Err(Rejection::Usage(format!("--since ({since}) is after --until ({until}): swap them")))
            }
            _ => Ok(()),
        }
    }

    /// Whether the evidence is of a range before `since`.
    fn is_past(&self, found: &Findings, since: Bound) -> bool {
        let manifest = &found.manifest;
        let begins_earlier = !manifest.since.is_some_and(|claimed| since.is_at_most(claimed));
        let has_ended =
            self.until.is_none() && manifest.until.is_some_and(|claimed| claimed.is_at_most(since));
        begins_earlier && (has_ended || !found.covers_until(since))
    }

    /// Whether events are asked for that precede the evidence.
    pub(super) fn begins_earlier(&self, found: &Findings) -> bool {
        self.since.is_some_and(|since| !found.covers_since(since))
    }

    /// The end of earlier evidence, if expired events may lie between it and this one.
    fn after_expired(&self, found: &Findings) -> Option<Hash> {
        let begins = found.chained.as_ref().map(|chained| chained.begins);
        let is_unexplained = self.since.is_none() && found.removals.expiry.is_some() && self.after != begins;
        self.after.filter(|_| is_unexplained || self.begins_earlier(found))
    }

    /// Fails if the evidence is of something else.
    pub(super) fn check_same(&self, found: &Findings) -> Result<(), Rejection> {
        let other =
            |what| Err(Rejection::Wrong(format!("the evidence {what}: it contains {}", claim(found))));
        if let Some(stream) = &self.stream
            && found.manifest.stream.as_deref() != Some(stream.as_str())
        {
            return other(format!("is not for stream {stream}"));
        }
        if let Some(since) =
            self.since.filter(|since| !found.covers_since(*since) && found.removals.expiry.is_none())
        {
            return other(format!("begins after {since}"));
        }
        if let Some(until) = self.until.filter(|until| found.is_followed && !found.covers_until(*until)) {
            return other(format!("ends before {until}"));
        }
        if let Some(since) = self.since.filter(|since| self.is_past(found, *since)) {
            return other(format!("ends before {since}"));
        }
        match (self.after, &found.chained) {
            (Some(after), Some(chained))
                if after != chained.begins && self.after_expired(found).is_none() =>
            {
                Err(Rejection::Wrong(format!(
                    "the evidence does not continue from --after {after}: it begins with hash {}. Earlier events were \
                     changed, or the two ranges are not adjacent",
                    chained.begins
                )))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the range reaches beyond what the evidence can speak of.
    pub(super) fn check_covered(&self, found: &Findings) -> Result<(), Rejection> {
        if let Some(after) = self.after_expired(found) {
            let is_shown = found.removals.expiry.as_ref().is_some_and(|expiry| !expiry.is_only_claimed());
            let state = if is_shown { "have" } else { "are said to have" };
            return Err(Rejection::Undecided(format!(
                "cannot tell whether the evidence continues from --after {after}: events in between {state} expired"
            )));
        }
        let claimed = found.manifest.until.filter(|_| found.chained.is_some());
        if let Some(until) =
            [self.until, claimed, self.since].into_iter().flatten().find(|until| !found.covers_until(*until))
        {
            let when = match found.chained {
                Some(_) => "has reached that point",
                None => "has a later record",
            };
            return Err(Rejection::Undecided(format!(
                "cannot tell whether the evidence is complete until {until}: it contains {}. Export it again once the \
                 ledger {when}",
                claim(found)
            )));
        }
        if let Some((Bound::TimeMs(until_ms), start_ms)) =
            self.until.filter(|_| !self.goes_by_own_times).or(found.manifest.until).zip(found.ledger_start_ms)
            && until_ms <= start_ms
        {
            return Err(Rejection::Undecided(format!(
                "cannot tell what happened before {}: this ledger began at {}. Evidence selects events by time of \
                 arrival, not by their own timestamps. For imported events, request evidence for the time of the import",
                Iso(until_ms),
                Iso(start_ms)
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
                "cannot tell whether the evidence is complete: this stream's digests only cover events from position \
                 {seq} ({}), and the range begins earlier. Export the earlier part without --digests",
                Iso(ms)
            )));
        }
        Ok(())
    }

    /// Fails if the range rests on a digest that is newer than a checkpoint from after the range.
    pub(super) fn check_closed(&self, found: &Findings) -> Result<(), Rejection> {
        let Some(chained) = &found.chained else { return Ok(()) };
        match self.checkpoints.iter().find(|kept| chained.closing.is_missing_under(kept)) {
            Some(KeptCheckpoint { name, .. }) => Err(Rejection::Undecided(format!(
                "cannot tell whether the events were rewritten after {name} was saved: that checkpoint is newer than \
                 the events but covers no digest that closes the range. If the ledger had no such digest then, ask for \
                 an export without --digests"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the bundle and the kept checkpoints are of one history. Returns the doubt if a proof is missing.
    pub(super) fn check_kept(
        &self,
        bundle: &dyn Bundle,
        found: &Findings,
    ) -> Result<Option<Rejection>, Rejection> {
        if self.checkpoints.is_empty() {
            return Ok(None);
        }
        let ties = Ties::read(bundle)?;
        let mut doubt = None;
        for KeptCheckpoint { name, checkpoint, .. } in &self.checkpoints {
            for own in
                found.anchors().map(|anchor| &anchor.checkpoint).chain(found.removals.versions.checkpoints())
            {
                let is_joined = ties.join(checkpoint, own).map_err(|error| {
                    let (size, saved) = (own.size(), checkpoint.size());
                    let why = if size < saved {
                        format!(
                            "its ledger has {size} records where that had {saved}, as after a rollback ({error})"
                        )
                    } else {
                        error.to_string()
                    };
                    Rejection::Wrong(format!(
                        "the evidence is inconsistent with the saved checkpoint {name}: {why}"
                    ))
                })?;
                if !is_joined {
                    doubt = Some(Rejection::Undecided(format!(
                        "cannot tell whether the evidence is consistent with the saved checkpoint {name}: \
                         {CONSISTENCY_FILE} has no proof between ledger sizes {} and {}. Ask for an export with \
                         --checkpoint {name}",
                        checkpoint.size(),
                        own.size()
                    )));
                }
            }
        }
        Ok(doubt)
    }
}
