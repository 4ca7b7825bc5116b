//! The verdict on evidence that holds: what is proven and what is not, in words and as JSON.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use serde_json::{Value as Json, json};

use super::{
    Bundle, CONSISTENCY_FILE, FILES, INTERNAL_FILE, LEAVES_FILE, PROOF_FILE, findings::Findings, times::Times,
};
use crate::{proof::Hash, time::Iso, types::TimestampMs};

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
    /// Who is still trusted, in one sentence.
    pub trusted: String,
    /// The whole verdict in words: a headline, then details. A line may hold control characters of a file's name.
    pub lines: Vec<String>,
    /// The whole verdict as `scribe verify --format json` prints it.
    pub document: Json,
}

/// All that a verdict is made of.
pub(super) struct Grounds<'a> {
    pub bundle: &'a dyn Bundle,
    pub found: &'a Findings,
    pub times: &'a Times<'a>,
    /// The signers that are retired; `None` if that is not known.
    pub retired: Option<Vec<String>>,
    /// Number of lines under a kept checkpoint; `None` without one.
    pub fixed: Option<u64>,
    /// Whether a kept checkpoint fixes the whole range; `None` without one.
    pub is_closed_by_kept: Option<bool>,
    /// Whether `--after` was given.
    pub is_continued: bool,
}

impl Grounds<'_> {
    pub fn verdict(&self) -> Verdict {
        let not_covered = self.not_covered();
        let mut lines = self.lines();
        lines.extend(not_covered.iter().map(|what| format!("not covered: {what}")));
        Verdict {
            records: self.found.records,
            positions: self.found.positions.clone(),
            ends: self.found.chained.as_ref().map(|chained| chained.ends),
            document: self.document(&not_covered),
            not_covered,
            trusted: self.trusted(),
            lines,
        }
    }

    fn lines(&self) -> Vec<String> {
        let Self { found, times, .. } = self;
        let (positions, checkpoint) = (&found.positions, &found.last.checkpoint);
        let mut lines = vec![
            format!("verified {}", claim(found)),
            format!(
                "unchanged, in order and complete from position {} to before {}{}",
                positions.start,
                positions.end,
                if times.restored_ms().is_some() { ", but for what the restore lost" } else { "" }
            ),
        ];
        lines.extend(times.restored_ms().map(|ms| {
            format!("RESTORED: the ledger was restored at {}, which may have lost earlier records", Iso(ms))
        }));
        lines.extend(found.ledger_start_ms.map(|ms| format!("the ledger began at {}", Iso(ms))));
        if let Some(chained) = &found.chained {
            lines.extend(senders(&chained.senders));
            let continues = if self.is_continued { ", as the earlier evidence ends" } else { "" };
            lines.push(format!("begins {}{continues}", chained.begins));
            lines.push(format!("ends {}; verify the next range with --after and this hash", chained.ends));
        }
        lines.push(format!(
            "checkpoint: {} records of {}, root {}",
            checkpoint.size(),
            checkpoint.origin(),
            checkpoint.root()
        ));
        for key in &found.signers {
            let is_retired = self.retired.as_ref().is_some_and(|retired| retired.contains(key));
            lines.push(format!("signed by {key}{}", if is_retired { ", a retired key" } else { "" }));
        }
        lines.extend(times.cosigned.names.iter().map(|name| format!("cosigned by {name}")));
        if let (Some(at_ms), Some(secs)) = (times.cosigned.at_ms, self.stretch_secs()) {
            lines.push(format!(
                "witnessed at {}; no part of the range waited more than {secs} s for that",
                Iso(at_ms)
            ));
        }
        lines.extend(self.fixed.map(|fixed| {
            let covered = if fixed > 0 {
                format!(", which covers the first {fixed} of {} lines", found.records)
            } else {
                String::new()
            };
            let closes = if self.is_closed_by_kept == Some(true) { "closes" } else { "does not close" };
            format!("of the same history as the kept checkpoint{covered}; it {closes} the range")
        }));
        lines.push(
            "times are times of arrival by the ledger's clock, which is trusted never to go back".to_owned(),
        );
        lines.push(format!("still trusted: {}", self.trusted()));
        lines
    }

    fn trusted(&self) -> String {
        let Self { found, times, .. } = self;
        let since_ms = times.since_ms.filter(|_| found.chained.is_some());
        let (witnesses, when) = match (times.cosigned.at_ms.zip(self.stretch_secs()), since_ms) {
            _ if self.is_closed_by_kept == Some(true) => ("", "before you kept the checkpoint".to_owned()),
            (Some((_, secs)), Some(since_ms)) => (
                " the witnesses,",
                format!("in their first {secs} s (or ever, those before {})", Iso(since_ms)),
            ),
            (Some((at_ms, _)), None) => (" the witnesses,", format!("before {}", Iso(at_ms))),
            (None, _) => ("", "before you got this evidence".to_owned()),
        };
        let clock = if found.chained.is_none() { ", and never to turn the ledger's clock back" } else { "" };
        format!(
            "the senders, the source of your keys,{witnesses} and the operator not to have changed or dropped records \
             {when}{clock}"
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
            "signers": found.signers,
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

    fn not_covered(&self) -> Vec<String> {
        let Self { found, times, .. } = self;
        let mut gaps = Vec::new();
        let end = if found.chained.is_some() { "the last digest" } else { "the checkpoint" };
        match found.manifest.until {
            Some(until) if found.covers_until(until) => {}
            Some(until) => gaps.push(format!("records written after {end}, even before {until}")),
            None => gaps.push(format!("records written after {end}")),
        }
        if let Some(ms) = found.ledger_start_ms.filter(|ms| times.since_ms.is_some_and(|since| since < *ms)) {
            gaps.push(format!("the time before {}, when this ledger did not exist", Iso(ms)));
        }
        gaps.extend(
            times.restored_ms().map(|ms| format!("records that were lost in the restore at {}", Iso(ms))),
        );
        gaps.extend(times.ahead.iter().map(|ahead| format!("the records' times: {ahead}")));
        if let Some(at_ms) = times.cosigned.at_ms.filter(|_| found.chained.is_none()) {
            gaps.push(format!("whether the records were written, backdated, as late as {}", Iso(at_ms)));
        }
        let start = found.chained.as_ref().and_then(|chained| chained.start);
        if let Some(start) = start.filter(|_| found.before.is_none()) {
            gaps.push(format!("events before position {}, where the stream's digests begin", start.seq));
        }
        if found.internal_records > 0 {
            gaps.push(format!("the values of {} internal records (API keys, audit)", found.internal_records));
        }
        let mut others = self.bundle.names();
        others.retain(|name| !self.is_checked(name));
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
        (Some(until), _) if found.covers_until(until) => format!("before {until}"),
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
        true => format!("{count} without a sender"),
        false => format!("{count} sent by {name:?}"),
    };
    let mut lines: Vec<_> = counts.iter().take(SENDERS_SHOWN_MAX).map(line).collect();
    if counts.len() > lines.len() {
        lines.push(format!("and {} more senders, which --format json lists", counts.len() - lines.len()));
    }
    lines
}
