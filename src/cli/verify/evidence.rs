//! `scribe verify DIR` for an evidence bundle: compares what is proven with what the auditor asks for.
//!
//! Everything that can show the evidence wrong (exit code 1) runs before anything that can only leave it open (3), so that
//! a forger cannot hide a contradiction behind a doubt.

mod times;
mod verdict;

use std::{
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;

use self::{
    times::Times,
    verdict::{Verdict, claim},
};
use super::{
    VerifyArgs, failure,
    trust::{self, Trust},
};
use crate::{
    cli::{
        Failure,
        moment::{Moment, parse_span},
        print::Printer,
    },
    events::StreamName,
    proof::{Hash, checkpoint::Checkpoint, note::Note, stream::check::Place},
    verify::evidence::{self, Bound, CONSISTENCY_FILE, Findings, MANIFEST_FILE, Ties, VERSION_DIGESTS},
    wire::time::Iso,
};

/// What the evidence has to cover.
#[derive(Debug, Args)]
pub(super) struct Expected {
    /// The stream that the evidence in DIR has to be of.
    #[arg(long, value_name = "NAME", requires = "dir", conflicts_with_all = ["url", "archive", "state", "samples"])]
    stream: Option<StreamName>,
    /// The evidence has to be complete from this time or position on, inclusive.
    #[arg(long, value_name = "TIME|SEQ", requires = "dir", conflicts_with_all = ["url", "archive", "state", "samples"])]
    since: Option<Moment>,
    /// The evidence has to be complete up to this time or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ", requires = "dir", conflicts_with_all = ["url", "archive", "state", "samples"])]
    until: Option<Moment>,
    /// The evidence has to continue the one whose verdict ends with this hash. Needs evidence by digests.
    #[arg(long, value_name = "HASH", requires = "dir", conflicts_with_all = ["url", "archive", "state", "samples"])]
    after: Option<Hash>,
    /// Longest time that events may have gone without a cosigned digest; default 2d. Needs evidence by digests.
    #[arg(long, value_name = "DURATION", value_parser = span, requires_all = ["dir", "witness"], conflicts_with_all = ["url", "archive", "state", "samples"])]
    within: Option<Duration>,
}

fn span(text: &str) -> Result<Duration, &'static str> {
    let seconds = || text.parse().ok().map(Duration::from_secs);
    seconds().or_else(|| parse_span(text)).ok_or("expected a duration, such as 8h or 2d")
}

impl Expected {
    pub(super) const fn is_given(&self) -> bool {
        self.stream.is_some() || self.since.is_some() || self.until.is_some() || self.needs_digests()
    }

    const fn needs_digests(&self) -> bool {
        self.after.is_some() || self.within.is_some()
    }

    fn since(&self) -> Option<Bound> {
        self.since.map(Bound::from)
    }

    fn until(&self) -> Option<Bound> {
        self.until.map(Bound::from)
    }

    /// Fails if the evidence is of something else.
    fn check_same(&self, found: &Findings) -> Result<(), Failure> {
        let other = |what| Err(Failure::Failed(format!("the evidence {what}: it holds {}", claim(found))));
        if let Some(stream) = &self.stream
            && found.manifest.stream.as_deref() != Some(stream.as_str())
        {
            return other(format!("is not of stream {stream}"));
        }
        if let Some(since) = self.since().filter(|since| !found.covers_since(*since)) {
            return other(format!("begins after {since}"));
        }
        if let Some(until) = self.until().filter(|until| found.is_followed && !found.covers_until(*until)) {
            return other(format!("ends before {until}"));
        }
        match (self.after, &found.chained) {
            (Some(after), Some(chained)) if after != chained.begins => Err(Failure::Failed(format!(
                "the evidence does not continue {after}: it begins with {}. Earlier events were changed, or the two \
                 ranges do not meet",
                chained.begins
            ))),
            _ => Ok(()),
        }
    }

    /// Fails if the range reaches beyond what the evidence can speak of.
    fn check_covered(&self, found: &Findings) -> Result<(), Failure> {
        let claimed = found.manifest.until.filter(|_| found.chained.is_some());
        if let Some(until) =
            [self.until(), claimed].into_iter().flatten().find(|until| !found.covers_until(*until))
        {
            let when = match found.chained {
                Some(_) => "has got there",
                None => "has a later record",
            };
            return Err(Failure::Undecided(format!(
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
        if found.manifest.since.is_none_or(is_early) || self.since().is_some_and(is_early) {
            let Place { seq, ms } = start;
            return Err(Failure::Undecided(format!(
                "cannot tell whether the evidence is complete: this ledger's digests count events from position {seq} \
                 ({}) on, and the range begins before that. Export the earlier part without --digests",
                Iso(ms)
            )));
        }
        Ok(())
    }
}

pub(super) fn verify<W: Write>(
    dir: &Path,
    args: &VerifyArgs,
    trust: &Trust<'_>,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if !evidence::is_bundle(dir) {
        return Err(Failure::Usage(format!(
            "{} is not evidence: it has no {MANIFEST_FILE}. Give the directory that export --evidence wrote",
            dir.display()
        )));
    }
    let expected = &args.expected;
    let kept = args.checkpoint.iter().map(read_kept).collect::<Result<Vec<_>, _>>()?;
    let kept_size = kept.iter().map(|(_, checkpoint)| checkpoint.size()).max().unwrap_or(0);
    let found = match evidence::readable_version(dir).map_err(failure)? {
        VERSION_DIGESTS => Findings::of_digests(dir, &trust.keys, kept_size),
        _ if expected.needs_digests() => {
            return Err(Failure::Usage(
                "--after and --within need evidence of version 2: ask for an export with --digests"
                    .to_owned(),
            ));
        }
        _ => Findings::of_leaves(dir, &trust.keys, kept_size),
    };
    let found = found.map_err(failure)?;
    let times = Times::of(&found, expected, trust.quorum)?;
    expected.check_same(&found)?;
    check_kept(dir, &kept, &found)?;

    expected.check_covered(&found)?;
    if trust.keys.is_empty() {
        return Err(Failure::Undecided(format!(
            "cannot tell who made this evidence: its {} agree with a checkpoint signed by {}, but only the evidence \
             itself names that key. Get the ledger's keys from a source you trust, and pass them with --key or --keys",
            claim(&found),
            found.signers.join(", ")
        )));
    }
    trust.check_current(&found.signers)?;
    times.check(dir)?;
    let retired = trust.retired_among(&found.signers);
    let fixed = (!kept.is_empty()).then_some(found.fixed);
    Verdict { dir, found: &found, times: &times, retired, fixed, is_continued: expected.after.is_some() }
        .print(printer)
}

/// A kept checkpoint is the auditor's own, and may be of an epoch whose keys are gone: its signatures are not checked.
fn read_kept(path: &PathBuf) -> Result<(&PathBuf, Checkpoint), Failure> {
    let checkpoint = Note::parse(&trust::read(path)?).and_then(|note| note.text().parse());
    let checkpoint = checkpoint
        .map_err(|error| Failure::Usage(format!("{} is not a saved checkpoint: {error}", path.display())))?;
    Ok((path, checkpoint))
}

/// Checks that the bundle and the kept checkpoints are of one history.
fn check_kept(dir: &Path, kept: &[(&PathBuf, Checkpoint)], found: &Findings) -> Result<(), Failure> {
    if kept.is_empty() {
        return Ok(());
    }
    let ties = Ties::read(dir).map_err(failure)?;
    let mut outcome = Ok(());
    for (path, checkpoint) in kept {
        let name = path.display();
        for anchor in found.anchors() {
            let is_joined = ties.join(checkpoint, &anchor.checkpoint).map_err(|error| {
                Failure::Failed(format!(
                    "the evidence is not of the history that {name} was kept from: {error}"
                ))
            })?;
            if !is_joined {
                outcome = Err(Failure::Undecided(format!(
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
