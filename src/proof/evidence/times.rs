//! What clocks say about evidence: the ledger's, the witnesses' and this machine's.
//!
//! The operator can give a record any time, but not a cosignature. So the age of the cosignatures bounds how long the
//! operator had to change the events.

use std::time::Duration;

use types::{
    TimestampMs,
    time::{APART_MS_MAX, Iso, ahead_ms, apart_in_words},
};

use super::{
    Bound, Bundle, Expected, Rejection,
    findings::Findings,
    format::clock_warning,
    trust::{Cosigned, cosigned},
    verdict::claim,
};
use crate::{cosignature::Quorum, terminal::printable};

pub(super) const WITHIN_DEFAULT: Duration = Duration::from_secs(2 * 86_400);

pub(super) struct Times<'a> {
    found: &'a Findings,
    expected: &'a Expected,
    quorum: Option<&'a Quorum>,
    /// The earliest time from which the evidence claims, or is asked, to be complete.
    pub since_ms: Option<TimestampMs>,
    /// Of the last checkpoint.
    pub cosigned: Cosigned,
    /// The longest time that a part of the range went without a cosignature, from its start; `None` without cosignatures.
    pub stretch: Option<Stretch>,
    /// Which record is dated too late, and by how much.
    pub ahead: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stretch {
    pub ms: u64,
    from_ms: TimestampMs,
}

const fn time_of(bound: Bound) -> Option<TimestampMs> {
    bound.split().1
}

impl<'a> Times<'a> {
    /// Fails only for a forged cosignature.
    pub fn of(
        found: &'a Findings,
        expected: &'a Expected,
        quorum: Option<&'a Quorum>,
        now_ms: TimestampMs,
    ) -> Result<Self, Rejection> {
        // The auditor's --since counts too, or a forger would claim a range of positions and drop its first events.
        let since_ms = [found.manifest.since, expected.since].into_iter().flatten().filter_map(time_of).min();
        let mut times = Self {
            found,
            expected,
            quorum,
            since_ms,
            cosigned: Cosigned::default(),
            stretch: None,
            ahead: None,
        };
        // With --after alone, the range begins where the earlier one ended, however late the claim begins.
        let continued = found.before.filter(|_| expected.after.is_some() && expected.since.is_none());
        // Nothing is left to change of events that have expired. The auditor has to accept that expiry.
        let expiry = found.removals.expiry.as_ref().filter(|_| expected.begins_earlier(found));
        let kept_since_ms = since_ms.map(|ms| ms.max(expiry.map_or(0, |expiry| expiry.horizon.time_ms)));
        let first_ms = found.first.map(|first| first.ms);
        let start = kept_since_ms.into_iter().chain(first_ms).chain(continued.map(|before| before.ms)).min();
        let mut from_ms =
            start.or(found.last.leaf.map(|_| found.last.covered_ms)).unwrap_or(TimestampMs::MAX);
        for anchor in found.anchors() {
            times.cosigned = cosigned(&anchor.note, quorum)?;
            let witnessed_ms = times.cosigned.at_ms;
            if let Some(witnessed_ms) = witnessed_ms {
                let stretch = Stretch { ms: witnessed_ms.saturating_sub(from_ms), from_ms };
                times.stretch = times.stretch.max(Some(stretch));
                from_ms = from_ms.max(anchor.covered_ms);
            }
            let Some(leaf) = anchor.leaf else { continue };
            let early =
                witnessed_ms.filter(|witnessed_ms| leaf.ms.saturating_sub(*witnessed_ms) > APART_MS_MAX);
            let early =
                early.map(|at_ms| format!("{} its cosignature", apart_in_words(ahead_ms(leaf.ms, at_ms))));
            if let Some(ahead) = in_the_future(leaf.ms, now_ms).or(early) {
                times.ahead = Some(format!("the time of record {} is {ahead}", leaf.seq));
            }
        }
        Ok(times)
    }

    /// The newest restore, unless it is known to precede the range.
    pub fn restored_ms(&self) -> Option<TimestampMs> {
        let found = self.found;
        let floor_ms = self.since_ms.or(found.before.map(|before| before.ms)).unwrap_or(0);
        found.restored_ms.filter(|ms| found.chained.is_none() || *ms >= floor_ms)
    }

    /// Fails where cosignatures are missing or late, or a clock was wrong.
    pub fn check(&self, bundle: &dyn Bundle) -> Result<(), Rejection> {
        let Self { found, expected, .. } = self;
        self.cosigned.require(self.quorum)?;
        let stretch = self.stretch.filter(|_| found.chained.is_some());
        let bounds = [found.manifest.since, found.manifest.until, expected.since, expected.until];
        if bounds.into_iter().flatten().any(|bound| time_of(bound).is_some()) {
            if let Some(why) = self.wrong_clock(bundle)? {
                return Err(Rejection::Undecided(format!(
                    "cannot tell whether the evidence is complete for its time range: {why}. Going by the ledger's \
                     timestamps, the evidence contains {}, unchanged and in order. Other records from that period may \
                     have wrong timestamps. Export and verify a range of positions instead",
                    claim(found)
                )));
            }
        } else if let (Some(_), Some(why)) = (stretch, self.wrong_clock(bundle)?) {
            return Err(Rejection::Undecided(format!(
                "cannot tell how soon the events were witnessed: {why}"
            )));
        }
        // A false digest can give a position any time, and so can the claim if the auditor asks for a position.
        if stretch.is_some() && expected.since.or(found.manifest.since).and_then(time_of).is_none() {
            return Err(Rejection::Undecided(
                "cannot tell how soon the events were witnessed: the range has no start time, so its first events could \
                 have been removed much later. Pass --since as a time"
                    .to_owned(),
            ));
        }
        let within = expected.within.unwrap_or(WITHIN_DEFAULT);
        match stretch.filter(|stretch| Duration::from_millis(stretch.ms) > within) {
            Some(Stretch { ms, from_ms }) => Err(Rejection::Undecided(format!(
                "cannot tell whether the events were rewritten: events from {} were first witnessed at {}, {} s later, \
                 but --within allows {} s. Possible causes: a witness was down, the digests were written late, or the \
                 export has too few digests (see --every). Time before the stream's first event also counts as delay. \
                 To exclude that time, export and verify with --since set to the first event's time, and pass 64 zeros \
                 as --after (meaning no earlier events)",
                Iso(from_ms),
                Iso(from_ms + ms),
                ms.div_ceil(1_000),
                within.as_secs()
            ))),
            None => Ok(()),
        }
    }

    fn wrong_clock(&self, bundle: &dyn Bundle) -> Result<Option<String>, Rejection> {
        let warning = clock_warning(bundle)?;
        let noted =
            warning.map(|warning| format!("its export noted that {}", printable(warning.as_bytes(), 200)));
        Ok(self.ahead.clone().or(noted))
    }
}

/// Says so if a record's time lies in this machine's future.
fn in_the_future(record_ms: TimestampMs, now_ms: TimestampMs) -> Option<String> {
    let ahead = ahead_ms(record_ms, now_ms);
    (ahead > APART_MS_MAX.cast_signed()).then(|| format!("{} this machine's clock", apart_in_words(ahead)))
}
