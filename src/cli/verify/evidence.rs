//! `scribe verify DIR` for an evidence bundle: compares what is proven with what the auditor asks for, and says both
//! what is proven and what is not.

use std::{fs, io::Write, path::Path};

use clap::Args;
use serde_json::json;

use super::{VerifyArgs, cosigners, failure, print_verdict};
use crate::{
    cli::{
        Failure,
        ledger_time::in_the_future,
        moment::Moment,
        print::{Printer, printable},
    },
    events::StreamName,
    proof::{cosignature::Quorum, leaf::Leaf},
    verify::evidence::{self, Bound, FILES, INTERNAL_FILE, Proven},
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
}

impl Expected {
    pub(super) const fn is_given(&self) -> bool {
        self.stream.is_some() || self.since.is_some() || self.until.is_some()
    }

    fn check(&self, proven: &Proven) -> Result<(), Failure> {
        let other = |what| Failure::Failed(format!("the evidence {what}: it holds {}", claim(proven)));
        if let Some(stream) = &self.stream
            && proven.manifest.stream.as_deref() != Some(stream.as_str())
        {
            return Err(other(format!("is not of stream {stream}")));
        }
        if let Some(since) = self.since.map(Bound::from).filter(|since| !proven.covers_since(*since)) {
            return Err(other(format!("begins after {since}")));
        }
        match self.until.map(Bound::from).filter(|until| !proven.covers_until(*until)) {
            Some(until) if proven.edges.after.is_some() => Err(other(format!("ends before {until}"))),
            Some(until) => Err(Failure::Undecided(format!(
                "cannot tell whether the evidence is complete until {until}: it holds {}. Export it again once the \
                 ledger has a later record",
                claim(proven)
            ))),
            None => Ok(()),
        }
    }
}

pub(super) fn verify<W: Write>(
    dir: &Path,
    args: &VerifyArgs,
    quorum: Option<&Quorum>,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let proven = evidence::verify(dir, &args.key).map_err(failure)?;
    let cosigners = cosigners(&proven.note, quorum)?;
    args.expected.check(&proven)?;
    if args.key.is_empty() {
        return Err(Failure::Undecided(format!(
            "cannot tell who made this evidence: its {} agree with a checkpoint signed by {}, but only the evidence \
             itself names that key. Get the ledger's keys from a source you trust, and pass them with --key",
            claim(&proven),
            proven.signers.join(", ")
        )));
    }
    check_times(dir, &args.expected, &proven)?;
    let Proven { manifest, checkpoint, signers, edges, .. } = &proven;
    let (positions, not_covered) = (proven.positions(), not_covered(dir, &proven));
    let mut lines = vec![
        format!("verified {}", claim(&proven)),
        format!(
            "unchanged, in order and complete from position {} to before {}",
            positions.start, positions.end
        ),
        format!(
            "checkpoint: {} records of {}, root {}",
            checkpoint.size(),
            checkpoint.origin(),
            checkpoint.root()
        ),
    ];
    lines.extend(signers.iter().map(|key| format!("signed by {key}")));
    lines.extend(cosigners.iter().map(|name| format!("cosigned by {name}")));
    lines.push(
        "times are times of arrival by the ledger's clock, which is trusted never to go back".to_owned(),
    );
    lines.extend(not_covered.iter().map(|what| format!("not covered: {what}")));
    let time = |leaf: Leaf| Iso(leaf.timestamp_ms).to_string();
    let document = json!({
        "verified": true,
        "records": proven.records,
        "stream": manifest.stream,
        "start": positions.start,
        "end": positions.end,
        "complete_after": edges.before.map(time),
        "complete_before": edges.last.map(time),
        "origin": checkpoint.origin(),
        "size": checkpoint.size(),
        "root": checkpoint.root(),
        "signers": signers,
        "cosigners": cosigners,
        "not_covered": not_covered,
    });
    print_verdict(printer, &lines, &document)
}

/// A range of time is complete only if the ledger's times were right.
fn check_times(dir: &Path, expected: &Expected, proven: &Proven) -> Result<(), Failure> {
    let Proven { manifest, edges, .. } = proven;
    let asked = [expected.since, expected.until].map(|moment| moment.map(Bound::from));
    let mut bounds = [manifest.since, manifest.until].into_iter().chain(asked).flatten();
    if !bounds.any(|bound| matches!(bound, Bound::TimeMs(_))) {
        return Ok(());
    }
    let future = edges.last.and_then(|leaf| Some((leaf.seq, in_the_future(leaf.timestamp_ms)?)));
    let why = match (future, evidence::clock_warning(dir).map_err(failure)?) {
        (Some((seq, ahead)), _) => format!("the time of record {seq} is {ahead}"),
        (None, Some(warning)) => format!("its export noted that {}", printable(warning.as_bytes(), 200)),
        (None, None) => return Ok(()),
    };
    Err(Failure::Undecided(format!(
        "cannot tell whether the evidence is complete for its range of time: {why}. It holds {} by ledger time, \
         unchanged and in order, but records that arrived then may have other times. Export and verify a range of \
         positions instead",
        claim(proven)
    )))
}

/// What the bundle holds. An end that the leaves do not prove is not repeated.
fn claim(proven: &Proven) -> String {
    let Proven { manifest, records, edges, .. } = proven;
    let plural = if *records == 1 { "" } else { "s" };
    let what = match &manifest.stream {
        Some(stream) => format!("event{plural} of stream {stream}"),
        None => format!("record{plural}"),
    };
    let since = manifest.since.map_or("the start of the ledger".to_owned(), |since| since.to_string());
    let until = match (manifest.until, edges.last) {
        (Some(until), _) if proven.covers_until(until) => format!("before {until}"),
        (_, Some(last)) => format!("the checkpoint's last record ({})", Iso(last.timestamp_ms)),
        (_, None) => "a checkpoint of the empty ledger".to_owned(),
    };
    format!("{records} {what} from {since} to {until}")
}

fn not_covered(dir: &Path, proven: &Proven) -> Vec<String> {
    let mut gaps = Vec::new();
    match proven.manifest.until {
        Some(until) if proven.covers_until(until) => {}
        Some(until) => gaps.push(format!("records written after the checkpoint, even before {until}")),
        None => gaps.push("records written after the checkpoint".to_owned()),
    }
    if let Some(ahead) = proven.edges.last.and_then(|leaf| in_the_future(leaf.timestamp_ms)) {
        gaps.push(format!("the records' times: the last is {ahead}"));
    }
    if proven.internal_records > 0 {
        gaps.push(format!("the values of {} internal records (API keys, audit)", proven.internal_records));
    }
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let is_checked = |file: &str| file != INTERNAL_FILE || proven.manifest.stream.is_none();
    let others = names.filter(|name| !FILES.iter().any(|file| name == file && is_checked(file)));
    gaps.extend(others.map(|name| format!("the file {}", name.display())));
    gaps
}
