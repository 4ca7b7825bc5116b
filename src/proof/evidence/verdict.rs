//! The verdict on evidence that holds: what is proven and what is not, in words and as JSON.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use serde_json::{Value as Json, json};
use types::{TimestampMs, plural::counted, time::Iso};

use super::{
    Bound, Bundle, CONSISTENCY_FILE, Expected, FILES, INTERNAL_FILE, LEAVES_FILE, PROOF_FILE, Rejection,
    Statement, Topic, findings::Findings, format::is_own_readme, removals::Judged, times::Times,
};
use crate::Hash;

/// Most senders that are listed in words. JSON has all.
const SENDERS_SHOWN_MAX: usize = 20;

/// What verified evidence proves, and what it does not.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    /// Number of records in the bundle.
    pub records: u64,
    /// The positions of which no record is left out.
    pub positions: Range<u64>,
    /// In version 2, the hash with which the next range begins: see [`Expected::after`](super::Expected::after).
    pub ends: Option<Hash>,
    /// What the evidence does not prove, a phrase for each gap.
    pub not_covered: Vec<String>,
    /// What a reader of the headline alone would take for proven, and is not. The headline names these.
    pub exceptions: Vec<String>,
    /// Who is still trusted, in one sentence.
    pub trusted: String,
    /// The whole verdict in words: a headline, then details. A line may hold control characters of a file's name.
    pub lines: Vec<String>,
    /// The whole verdict as `scribe verify --format json` prints it.
    pub document: Json,
    /// The lines behind the headline, with their topics.
    #[doc(hidden)]
    pub statements: Vec<Statement>,
    #[doc(hidden)]
    pub extent: Extent,
    /// Whether the details hold no surprise: nothing is left out, and only the keys vouch for the evidence.
    #[doc(hidden)]
    pub is_plain: bool,
}

/// Which events a verdict is about, for a caller that answers a question from them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// None for the whole ledger.
    pub stream: Option<String>,
    /// As [`Verdict::positions`].
    pub positions: Range<u64>,
    /// Nothing is left out that arrived after this time. None from the ledger's start.
    pub after_ms: Option<TimestampMs>,
    /// Nothing is left out that arrived before this time. None for an empty ledger.
    pub before_ms: Option<TimestampMs>,
    /// The end that the export was given.
    pub until: Option<Bound>,
    /// When the ledger began, if the evidence shows it.
    pub ledger_start_ms: Option<TimestampMs>,
    /// Whether the senders of the events are proven.
    pub has_senders: bool,
    /// How many events of the range have expired.
    pub expired_records: u64,
    /// As [`Verdict::exceptions`].
    pub exceptions: Vec<String>,
}

/// All that a verdict is made of.
pub(super) struct Grounds<'a> {
    pub bundle: &'a dyn Bundle,
    pub found: &'a Findings,
    pub times: &'a Times<'a>,
    pub removed: &'a Judged,
    pub expected: &'a Expected,
    /// The signers that are retired; `None` if that is not known.
    pub retired: Option<Vec<String>>,
    /// Number of lines under a kept checkpoint; `None` without one.
    pub fixed: Option<u64>,
    /// Whether a kept checkpoint fixes the whole range; `None` without one.
    pub is_closed_by_kept: Option<bool>,
}

impl Grounds<'_> {
    /// Fails if the auditor has not accepted the removals, or they are in doubt.
    pub fn verdict(&self) -> Result<Verdict, Rejection> {
        let Self { found, removed, .. } = self;
        let (exceptions, not_covered) = (self.exceptions(), self.not_covered());
        let headline = match exceptions.is_empty() {
            true => format!("verified {}", claim(found)),
            false => format!("verified {}, but not {}", claim(found), exceptions.join(", nor ")),
        };
        let mut document = self.document(&not_covered);
        document["exceptions"] = json!(exceptions);
        let has_claims = found.removals.claimed_erasures > 0;
        let has_undeleted = !found.removals.undeleted.is_empty();
        if !found.removals.versions.is_empty()
            || found.removals.expiry.is_some()
            || has_claims
            || has_undeleted
        {
            document["expired_before"] = json!(removed.expired_before);
            removed.excused.write_fields(&mut document);
        }
        if let Some(problem) = &removed.problem {
            let mut why = match has_undeleted {
                true => format!("the evidence is intact, but {problem}"),
                false => {
                    format!("the evidence is intact, but lacks {}: {problem}", removed.gaps.join(", and "))
                }
            };
            // No flag leads to a full verdict on such a bundle, so this message has to give the range and its hash.
            if let Some(chained) = found.chained.as_ref().filter(|_| has_claims) {
                let continues =
                    if self.expected.after.is_some() { ", and continues the earlier evidence" } else { "" };
                why += &format!(
                    ". The evidence has {}{continues}. Verify the next range with --after {}",
                    claim(found),
                    chained.ends
                );
            }
            (document["verified"], document["problem"]) = (Json::Null, why.clone().into());
            return Err(Rejection::Removed { why, document });
        }
        let mut statements = self.details();
        statements.extend(not_covered.iter().map(|what| Topic::Gap.says(what)));
        statements.extend(self.assumptions());
        statements.extend(removed.excused.described().map(|removal| Topic::Removal.says(removal)));
        statements.extend(removed.excused.unchecked.iter().map(|what| Topic::Assumption.says(what)));
        let lines = [headline].into_iter().chain(statements.iter().map(Statement::line)).collect();
        // The headline names an open end.
        let is_plain = exceptions.is_empty()
            && not_covered.len() == usize::from(found.manifest.until.is_none())
            && self.times.cosigned.names.is_empty()
            && self.fixed.is_none()
            && self.expected.after.is_none()
            && self.retired.as_ref().is_none_or(Vec::is_empty);
        Ok(Verdict {
            is_plain,
            statements,
            extent: Extent {
                stream: found.manifest.stream.as_ref().map(ToString::to_string),
                positions: found.positions.clone(),
                after_ms: found.before.map(|before| before.ms),
                before_ms: found.end_ms,
                until: found.manifest.until,
                ledger_start_ms: found.ledger_start_ms,
                has_senders: found.chained.is_some(),
                expired_records: removed.excused.expired_records,
                exceptions: exceptions.clone(),
            },
            records: found.records,
            positions: found.positions.clone(),
            ends: found.chained.as_ref().map(|chained| chained.ends),
            document,
            not_covered,
            exceptions,
            trusted: self.trusted(),
            lines,
        })
    }

    fn details(&self) -> Vec<Statement> {
        let Self { found, times, .. } = self;
        let (positions, checkpoint) = (&found.positions, &found.last.checkpoint);
        let what = if found.manifest.stream.is_some() { "the stream's events" } else { "the records" };
        let lost = if times.restored_ms().is_some() { ", except for any lost in the restore" } else { "" };
        let range = match positions.is_empty() {
            true => format!("the range is empty, at ledger position {}", positions.start),
            false => format!(
                "{what} within ledger positions {} to {} are unchanged, in order and complete{lost}",
                positions.start,
                positions.end - 1
            ),
        };
        let mut lines = vec![Topic::Range.says(range)];
        lines.extend(times.restored_ms().map(|ms| {
            Topic::Detail.says(format!(
                "RESTORED: the ledger was restored at {}, which may have lost earlier records",
                Iso(ms)
            ))
        }));
        lines.extend(
            found
                .ledger_start_ms
                .map(|ms| Topic::Background.says(format!("the ledger began at {}", Iso(ms)))),
        );
        if let Some(chained) = &found.chained {
            let has_names = chained.senders.keys().any(|name| !name.is_empty());
            let topic = if has_names { Topic::Detail } else { Topic::Background };
            lines.extend(senders(&chained.senders).into_iter().map(|line| topic.says(line)));
            lines.push(match self.expected.after {
                Some(_) => {
                    Topic::Detail.says(format!("begins {}, as the earlier evidence ends", chained.begins))
                }
                None => Topic::Background.says(format!("begins {}", chained.begins)),
            });
            lines.push(Topic::Detail.says(format!(
                "to verify that the next range continues this one, add --after {} there",
                chained.ends
            )));
        }
        lines.push(Topic::Background.says(format!(
            "checkpoint: {} of {}, root {}",
            counted(checkpoint.size(), "record"),
            checkpoint.origin(),
            checkpoint.root()
        )));
        for key in &found.signers.trusted {
            let is_retired = self.retired.as_ref().is_some_and(|retired| retired.contains(key));
            lines.push(
                Topic::Signer.says(format!("{key}{}", if is_retired { ", a retired key" } else { "" })),
            );
        }
        lines.extend(times.cosigned.names.iter().map(|name| Topic::Cosigner.says(name)));
        if let (Some(at_ms), Some(secs)) = (times.cosigned.at_ms, self.stretch_secs()) {
            lines.push(Topic::Detail.says(format!(
                "witnessed at {}; every part of the range was cosigned within {secs} s",
                Iso(at_ms)
            )));
        }
        lines.extend(self.fixed.map(|fixed| {
            let covered = if fixed > 0 {
                format!(", which covers the first {fixed} of {}", counted(found.records, "record"))
            } else {
                String::new()
            };
            let closes = if self.is_closed_by_kept == Some(true) { "covers" } else { "does not cover" };
            Topic::Detail.says(format!(
                "consistent with your saved checkpoint{covered}; that checkpoint {closes} the whole range"
            ))
        }));
        lines
    }

    /// What [`Self::trusted`] says, as one phrase for each party. The removals add their own.
    fn assumptions(&self) -> Vec<Statement> {
        let (has_witnesses, when) = self.operator_trust();
        let standing = [
            Some("that the senders reported the truth"),
            Some("that the public keys you used belong to this ledger"),
            has_witnesses.then_some("that the witnesses are honest"),
            Some("that the ledger's clock never went back"),
        ];
        let operator =
            Topic::Assumption.says(format!("that the operator did not change or drop records {when}"));
        [operator]
            .into_iter()
            .chain(standing.into_iter().flatten().map(|what| Topic::StandingAssumption.says(what)))
            .collect()
    }

    /// Whether witnesses limit the time in which the operator could change records, and that time.
    fn operator_trust(&self) -> (bool, String) {
        let Self { found, times, .. } = self;
        let since_ms = times.since_ms.filter(|_| found.chained.is_some());
        match (times.cosigned.at_ms.zip(self.stretch_secs()), since_ms) {
            _ if self.is_closed_by_kept == Some(true) => {
                (false, "before you saved the checkpoint".to_owned())
            }
            (Some((_, secs)), Some(since_ms)) => (
                true,
                format!(
                    "within {secs} s of their arrival (or at any time, for records before {})",
                    Iso(since_ms)
                ),
            ),
            (Some((at_ms, _)), None) => (true, format!("before {}", Iso(at_ms))),
            (None, _) => (false, "before you got this evidence".to_owned()),
        }
    }

    fn trusted(&self) -> String {
        let (has_witnesses, when) = self.operator_trust();
        let witnesses = if has_witnesses { " the witnesses," } else { "" };
        let holds = match self.removed.excused.removals.is_empty() {
            true => "",
            false => ", and to have left no hold or later policy out of the retention records",
        };
        let clock =
            if self.found.chained.is_none() { ", and never to turn the ledger's clock back" } else { "" };
        format!(
            "the senders, the source of your keys,{witnesses} and the operator. The operator is trusted not to have \
             changed or dropped records {when}{clock}{holds}"
        )
    }

    fn document(&self, not_covered: &[String]) -> Json {
        let Self { found, times, .. } = self;
        let (checkpoint, chained) = (&found.last.checkpoint, found.chained.as_ref());
        let time = |ms: Option<TimestampMs>| ms.map(|ms| Iso(ms).to_string());
        json!({
            "verified": true,
            "version": found.manifest.version,
            "records": found.records,
            "stream": found.manifest.stream,
            "start": found.positions.start,
            "end": found.positions.end,
            "complete_after": time(found.before.map(|before| before.ms)),
            "complete_before": time(found.end_ms),
            "begins": chained.map(|chained| chained.begins),
            "ends": chained.map(|chained| chained.ends),
            "senders": chained.map(|chained| &chained.senders),
            "ledger_start": time(found.ledger_start_ms),
            "restored": time(times.restored_ms()),
            "origin": checkpoint.origin(),
            "size": checkpoint.size(),
            "root": checkpoint.root(),
            "signers": found.signers.trusted,
            "retired": self.retired,
            "cosigners": times.cosigned.names,
            "witnessed": time(times.cosigned.at_ms),
            "stretch_secs": self.stretch_secs(),
            "fixed": self.fixed,
            "closed_by_checkpoint": self.is_closed_by_kept,
            "trusted": self.trusted(),
            "not_covered": not_covered,
        })
    }

    fn stretch_secs(&self) -> Option<u64> {
        self.times.stretch.map(|stretch| stretch.ms.div_ceil(1_000))
    }

    /// The gaps that lie within the range as a reader understands it.
    fn exceptions(&self) -> Vec<String> {
        let Self { found, times, expected, .. } = self;
        let mut gaps = self.gaps_in_range();
        // A position tells a reader nothing of what is left out, and nobody has stated where the range has to begin.
        if let (None, Some(Bound::Seq(seq)), Some(chained)) =
            (expected.since, found.manifest.since, &found.chained)
            && chained.earlier_events > 0
            && expected.after.is_none()
            && found.removals.expiry.is_none()
        {
            gaps.push(format!(
                "the stream's {} before position {seq}",
                counted(chained.earlier_events, "event")
            ));
        }
        if found.records == 0 && times.since_ms.is_some() {
            gaps.push(
                "events dated in this range that arrived outside it, such as imported events".to_owned(),
            );
        }
        gaps
    }

    fn gaps_in_range(&self) -> Vec<String> {
        let Self { found, times, .. } = self;
        let mut gaps = Vec::new();
        if let Some(until) = found.manifest.until.filter(|until| !found.covers_until(*until)) {
            gaps.push(format!("records written between {} and {until}", self.end()));
        }
        if let Some(ms) = found.ledger_start_ms.filter(|ms| times.since_ms.is_some_and(|since| since < *ms)) {
            gaps.push(format!("the time before {}, when this ledger did not exist", Iso(ms)));
        }
        gaps.extend(
            times.restored_ms().map(|ms| format!("that no records were lost in the restore at {}", Iso(ms))),
        );
        gaps.extend(times.ahead.iter().map(|ahead| format!("the records' times: {ahead}")));
        let start = found.chained.as_ref().and_then(|chained| chained.start);
        if let Some(start) = start.filter(|_| found.before.is_none()) {
            gaps.push(format!("events before position {}, where the stream's digests begin", start.seq));
        }
        gaps.extend(self.removed.gaps.iter().cloned());
        gaps
    }

    const fn end(&self) -> &'static str {
        if self.found.chained.is_some() { "the last digest" } else { "the checkpoint" }
    }

    fn not_covered(&self) -> Vec<String> {
        let Self { found, times, .. } = self;
        let open_end =
            found.manifest.until.is_none().then(|| format!("records written after {}", self.end()));
        let mut gaps = Vec::from_iter(open_end.into_iter().chain(self.gaps_in_range()));
        if let Some(at_ms) = times.cosigned.at_ms.filter(|_| found.chained.is_none()) {
            gaps.push(format!(
                "that the records were not backdated: they could have been written as late as {}",
                Iso(at_ms)
            ));
        }
        if found.internal_records > 0 {
            gaps.push(format!(
                "the contents of {} (API keys, audit)",
                counted(found.internal_records, "internal record")
            ));
        }
        gaps.extend(found.removals.pending.iter().map(|id| {
            format!("that erasure request {id} was completed: the evidence still has values that it names")
        }));
        let mut others = self.bundle.names();
        others.retain(|name| !self.is_checked(name) && !is_own_readme(self.bundle, name));
        others.sort();
        gaps.extend(others.iter().map(|name| format!("the file {name}")));
        gaps
    }

    fn is_checked(&self, file: &str) -> bool {
        match file {
            INTERNAL_FILE => self.found.manifest.stream.is_none(),
            LEAVES_FILE => self.found.chained.is_none(),
            PROOF_FILE => self.found.chained.is_some(),
            CONSISTENCY_FILE => self.fixed.is_some(),
            _ => FILES.contains(&file),
        }
    }
}

/// What the bundle holds. An end that is not proven is not repeated.
pub(super) fn claim(found: &Findings) -> String {
    let Findings { manifest, records, .. } = found;
    let plural = if *records == 1 { "" } else { "s" };
    let what = match &manifest.stream {
        Some(stream) => format!("event{plural} of stream {stream}"),
        None => format!("record{plural}"),
    };
    let since = manifest.since.map_or("the start of the ledger".to_owned(), |since| since.to_string());
    let until = match (manifest.until, found.end_ms.map(Iso)) {
        (Some(until), _) if found.covers_until(until) => format!("{until} (exclusive)"),
        (_, Some(end)) if found.chained.is_some() => format!("the last digest ({end})"),
        (_, Some(end)) => format!("the checkpoint's last record ({end})"),
        (_, None) => "a checkpoint of the empty ledger".to_owned(),
    };
    format!("{records} {what} from {since} to {until}")
}

/// The busiest senders. A name is quoted and escaped, so that it can neither control the terminal nor pass for our words.
fn senders(counts: &BTreeMap<String, u64>) -> Vec<String> {
    let mut counts: Vec<_> = counts.iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(**count));
    let line = |(name, count): &(&String, &u64)| match name.is_empty() {
        true => format!("{} without a sender", counted(count, "event")),
        false => format!("{} sent by {name:?}", counted(count, "event")),
    };
    let mut lines: Vec<_> = counts.iter().take(SENDERS_SHOWN_MAX).map(line).collect();
    if counts.len() > lines.len() {
        lines.push(format!("and {} (see --format json)", counted(counts.len() - lines.len(), "more sender")));
    }
    lines
}
