//! What a bundle lacks, and whether its retention records [excuse](crate::retention::RemovalCheck) that.

use types::{TimestampMs, error::Result, time::Iso};

use super::{Expected, Rejection, Trust, findings::Findings, versions::Versions};
use crate::{
    retention::{Deletions, Excused, Excuses, Horizon, RemovalCheck, Undeleted},
    stream::{
        ExpiryClaim, StreamProof,
        check::{Place, ProvenRange},
    },
    stream_name::StreamName,
};

const SAME_HISTORY: &str = "that the retention records belong to the same ledger history as the events";

/// The expiry of all events before a range.
#[derive(Debug)]
pub(super) struct Expiry {
    pub horizon: Horizon,
    /// None if the server only claims it.
    excuses: Option<Excuses>,
}

/// The versions of a bundle, and what they account for.
#[derive(Debug, Default)]
pub(super) struct Removals {
    pub versions: Versions,
    erasures: Excuses,
    /// Number of marks in a bundle of version 4, which no version accounts for.
    pub claimed_erasures: u64,
    pub expiry: Option<Expiry>,
    pub undeleted: Undeleted,
    /// The requests whose values the bundle holds, and whose erasure it shows only as begun.
    pub pending: Vec<u64>,
}

/// What removals mean for the range that the auditor asks for.
pub(super) struct Judged {
    pub excused: Excused,
    /// What is missing, a phrase for each kind.
    pub gaps: Vec<String>,
    /// Why the verdict stays open.
    pub problem: Option<String>,
    /// The horizon of an expiry that retention records show.
    pub expired_before: Option<u64>,
}

impl Removals {
    /// `erased` has the marks of a bundle of version 3. Fails for one that no version covers.
    pub fn check(
        versions: Versions,
        mut erased: RemovalCheck,
        claimed_erasures: u64,
        stream: &StreamName,
        (proof, range): (&StreamProof, &ProvenRange),
    ) -> Result<Self> {
        versions.feed(&mut erased)?;
        let mut removals = Self { erasures: erased.finish()?, claimed_erasures, versions, ..Self::default() };
        // Events before the range need an excuse only if the auditor asks for them.
        let Some(last) = range.before else { return Ok(removals) };
        let mut expired = RemovalCheck::of_selection();
        expired.add_expired(stream, last, range.counts.start);
        removals.versions.feed(&mut expired)?;
        let proven =
            |excuses: Excuses| Some(Expiry { horizon: excuses.horizon(stream)?, excuses: Some(excuses) });
        let claimed = |ExpiryClaim { before, time_ms }| {
            let is_covered = last.seq < before && last.ms <= time_ms;
            is_covered.then_some(Expiry { horizon: Horizon { before, time_ms }, excuses: None })
        };
        removals.expiry = expired.finish().ok().and_then(proven).or_else(|| claimed(proof.expired?));
        Ok(removals)
    }

    /// Adds what the bundle holds of what was removed. `has_value` says whether it has the value at a position.
    pub fn with_deletions(self, deletions: &Deletions, has_value: impl Fn(u64) -> bool) -> Self {
        let pending =
            deletions.erasures(false).filter(|(_, request)| request.seqs.iter().any(|seq| has_value(*seq)));
        let pending = pending.map(|(id, _)| *id).collect();
        Self { undeleted: deletions.undeleted(&has_value), pending, ..self }
    }

    /// Fails only for a forged cosignature.
    pub fn judge(
        found: &Findings,
        trust: &Trust,
        expected: &Expected,
        now_ms: TimestampMs,
    ) -> Result<Judged, Rejection> {
        let Self { versions, erasures, claimed_erasures, expiry, undeleted, .. } = &found.removals;
        // Each version has a receipt of its own, which `doubt` judges.
        let judge = |excuses: &Excuses| excuses.judge(u64::MAX, now_ms);
        let doubt = versions.doubt(trust, expected, now_ms)?;
        let (mut excused, mut gaps) = (judge(erasures), Vec::new());
        if let Some(Expiry { horizon, excuses }) = expiry {
            let Horizon { before, time_ms } = *horizon;
            let state = if excuses.is_some() && doubt.is_none() { "have" } else { "are said to have" };
            // An expiry can reach into a range that was exported just before it.
            let Place { seq, ms } =
                found.first.filter(|first| first.seq < before).unwrap_or(Place { seq: before, ms: time_ms });
            gaps.push(format!("events before position {seq} ({}), which {state} expired", Iso(ms)));
            match excuses {
                _ if !expected.begins_earlier(found) => {}
                Some(excuses) => excused.merge(judge(excuses)),
                None => excused.doubt = Some(only_claimed(time_ms)),
            }
        }
        gaps.extend(match excused.erased_records {
            0 => None,
            1 => Some("the value of 1 erased event".to_owned()),
            count => Some(format!("the values of {count} erased events")),
        });
        let is_proven = |expiry: &&Expiry| expiry.excuses.is_some();
        let expired_before = expiry.as_ref().filter(is_proven).map(|expiry| expiry.horizon.before);
        if !excused.removals.is_empty() {
            excused.doubt = doubt.or(excused.doubt);
            excused.unchecked.extend(versions.trusts_history(trust).then(|| SAME_HISTORY.to_owned()));
        }
        if let count @ 1.. = *claimed_erasures {
            let (values, events, are) =
                if count == 1 { ("value", "event", "is") } else { ("values", "events", "are") };
            gaps.push(format!("the {values} of {count} {events}"));
            excused.erased_records = count;
            excused.doubt = Some(format!(
                "{count} {values} {are} marked as erased without proof, and anyone could have added such a mark. For \
                 proof, ask the ledger's operator for an export that includes the retention records"
            ));
        }
        excused.undeleted = undeleted.clone();
        Ok(Judged { problem: excused.problem(expected.accept_removals), excused, gaps, expired_before })
    }
}

impl Expiry {
    /// Whether no retention record shows it.
    pub const fn is_only_claimed(&self) -> bool {
        self.excuses.is_none()
    }
}

fn only_claimed(time_ms: TimestampMs) -> String {
    format!(
        "the expiry is only the server's claim. For proof, ask the ledger's operator for an export that includes the \
         retention records. To verify the remaining events, use --since {}",
        Iso(time_ms.saturating_add(1))
    )
}
