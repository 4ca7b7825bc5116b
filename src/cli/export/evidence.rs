//! `scribe export --evidence`: fetches a bundle, then checks it as the auditor will (`proof::evidence`).
//!
//! Version 1 (`leaves`) proves a range by the leaves of all its positions, version 2 (`digests`) by the stream's digests.

mod arrival;
mod bundle;
mod continuity;
mod digests;
mod done;
mod leaves;
mod older;
mod retention;
mod witnesses;

use std::{
    io::Write,
    ops::Range,
    path::{Path, PathBuf},
    sync::atomic::AtomicU64,
    time::Duration,
};

use base::config::value::parse_duration_or_seconds;
use clap::Args;
use client::{Client, ClientError};
use proof::{
    Hash, ProofError,
    checkpoint::Checkpoint,
    evidence::{
        self, Bound, CHECKPOINT_FILE, CLOCK_WARNING_FILE, CONSISTENCY_FILE, Closing, MANIFEST_FILE, Manifest,
        PROOF_FILE, VERSION_ERASURE_CLAIMED,
    },
    note::Note,
    stream::check::Signers,
    terminal::shell_word,
};
use serde_json::{Value as Json, json};
use types::plural::counted;
use verify::keys;

use self::{
    bundle::Bundle,
    continuity::Earlier,
    retention::Retention,
    witnesses::{Witnesses, cosigners, least_cosigned},
};
use super::ExportArgs;
use crate::{
    Failure, bar,
    patience::until_answered,
    print::{Format, Printer, printable},
    runtime,
    verify::failure,
};

#[derive(Debug, Args)]
pub(super) struct EvidenceArgs {
    /// Build the proof from the stream's digests (hashes of its events). The evidence is then small, includes senders, and
    /// omits other streams.
    #[arg(long, requires = "evidence", requires = "stream", help_heading = "Evidence")]
    digests: bool,
    /// If the ledger has witnesses, include one cosigned digest per DURATION (default: 1d).
    #[arg(long, value_name = "DURATION", requires = "digests", value_parser = period, help_heading = "Evidence")]
    every: Option<Duration>,
    /// Add proof that the ledger is consistent with this earlier checkpoint, such as last month's; repeatable.
    #[arg(long, value_name = "FILE", requires = "evidence", help_heading = "Evidence")]
    checkpoint: Vec<PathBuf>,
    /// Replace the evidence in DIR even if the new evidence lacks some of it.
    #[arg(long, requires = "evidence", help_heading = "Evidence")]
    replace: bool,
}

fn period(text: &str) -> Result<Duration, &'static str> {
    let period = parse_duration_or_seconds(text).filter(|period| period.as_secs() > 0);
    period.ok_or("expected a duration of at least a second, such as 6h")
}

/// One run of the command.
struct Export<'a> {
    args: &'a ExportArgs,
    client: &'a Client,
    earlier: Vec<Earlier>,
    /// How many records are written.
    done: AtomicU64,
}

/// What either version has fetched besides its own files.
struct Fetched {
    manifest: Manifest,
    /// The signed checkpoints in the bundle, each with its content. The last one is the bundle's own.
    checkpoints: Vec<(Note, Checkpoint)>,
    removed: Removed,
}

/// What a bundle has to do with retention.
#[derive(Default)]
struct Removed {
    retention: Retention,
    /// How many of its events are erased, and the newest request among those that did it.
    erased: u64,
    last_request: Option<u64>,
}

/// What is known of a bundle once it is written.
struct Written {
    /// The witnesses that have cosigned it.
    cosigners: Vec<String>,
    /// How the ledger contradicts an earlier checkpoint, if it does.
    contradiction: Option<String>,
    removed: Removed,
}

/// What a bundle was found to prove.
struct Checked {
    manifest: Manifest,
    /// The bundle's own checkpoint.
    signed: (Note, Checkpoint),
    /// The positions of which no event is left out.
    positions: Range<u64>,
    cosigned_digests: usize,
    records: u64,
    signers: Signers,
    /// Whether the ledger has reached the start of the range.
    has_begun: bool,
    /// Whether no later event can fall into the range.
    is_closed: bool,
    /// Of version 2: the stream's hash at both ends of the range.
    begins: Option<Hash>,
    ends: Option<Hash>,
    /// Of version 2: which digests close the range.
    closing: Option<Closing>,
}

/// Returns the number of records.
pub(super) fn run<W: Write>(
    dir: &Path,
    args: &ExportArgs,
    client: &Client,
    clock_warning: Option<&str>,
    printer: &mut Printer<W>,
) -> Result<u64, Failure> {
    let mut bundle = Bundle::new(dir)?;
    older::check_claim(dir, args)?;
    let earlier = args.proof.checkpoint.iter().map(|path| Earlier::read(path)).collect::<Result<_, _>>()?;
    let export = Export { args, client, earlier, done: AtomicU64::new(0) };
    let Written { cosigners, contradiction, removed } = bar::watched(None, "records", &export.done, || {
        runtime()?.block_on(export.write(&mut bundle, clock_warning))
    })
    .map_err(|failure| match &failure {
        Failure::Call(error) if error.is_removed() && !args.proof.digests => {
            Failure::Undecided(format!("{error}; export a single stream with --stream NAME --digests"))
        }
        Failure::Call(error)
            if error.status() == Some(403)
                && !args.proof.digests
                && !error.detail().contains("--digests") =>
        {
            failure.and("if your API key has the `evidence` grant, add --digests")
        }
        Failure::Call(error) if error.status() == Some(400) => export.shrinkage(dir).unwrap_or(failure),
        _ => failure,
    })?;
    let drafts = bundle.drafts();
    let checked = check(&drafts)
        .map_err(|error| failure(error).and("the new evidence failed verification, and was not written"))?;
    if let Some(unknown) = checked.signers.unknown.as_ref().filter(|_| contradiction.is_none()) {
        return Err(Failure::Undecided(format!(
            "no evidence was written, because it is signed only by {unknown}, which GET /api/v1/keys does not list. A \
             new member's key can take a moment to appear: export again"
        )));
    }
    runtime()?.block_on(older::check_replaceable(
        &export,
        dir,
        &drafts,
        &checked,
        contradiction.as_deref(),
    ))?;
    bundle.finish()?;
    removed.retention.warning().inspect(|warning| bar::say(&format!("warning: {warning}")));
    if let Some(why) = contradiction {
        return Err(Failure::Failed(format!(
            "{why}; the ledger's current records were exported to {}. Keep both: `{}` shows that the history has \
             changed",
            dir.display(),
            verify_command(dir, &args.proof.checkpoint, &checked)
        )));
    }
    if let Some(until) = checked.manifest.until.filter(|_| !checked.is_closed) {
        bar::say(&match args.proof.digests {
            true => format!(
                "warning: the ledger has not reached {until} yet, so `scribe verify` cannot confirm that the evidence \
                 is complete"
            ),
            false => format!(
                "warning: the ledger has no record at or after {until} yet, so the evidence is complete only up to its checkpoint"
            ),
        });
    }
    for Earlier { path, kept, .. } in &export.earlier {
        if checked.closing.as_ref().is_some_and(|closing| closing.is_missing_under(kept)) {
            bar::say(&format!(
                "warning: checkpoint {} is newer than the events but covers no digest that closes the range, so `scribe \
                 verify` cannot check this evidence against it. Export without --digests, or set ledger.digest_secs for \
                 future exports",
                path.display()
            ));
        }
    }
    if clock_warning.is_some() {
        bar::say(
            "warning: the evidence notes the wrong clock, so `scribe verify` will not confirm it for a range of times",
        );
    }
    runtime()?.block_on(arrival::warn(args, client, checked.records));
    if removed.erased > 0 {
        bar::say(&format!("warning: erased values: {}; the evidence has only their hashes", removed.erased));
    }
    match printer.format() {
        Format::Json => printer.document(&json!({
            "records": checked.records,
            "evidence": dir.to_string_lossy(),
            "version": checked.manifest.version,
            "signers": checked.signers.trusted,
            "cosigners": cosigners,
            "begins": checked.begins,
            "ends": checked.ends,
            "clock_warning": clock_warning,
            "erased_records": removed.erased,
            "retention_records": removed.retention.records,
        })),
        Format::Table => printer.text(&summary(dir, &args.proof.checkpoint, &checked, &cosigners, &removed)),
    }?;
    Ok(checked.records)
}

impl Export<'_> {
    async fn write(&self, bundle: &mut Bundle<'_>, clock_warning: Option<&str>) -> Result<Written, Failure> {
        let witnesses = Witnesses::ask(self.client).await?;
        let Fetched { manifest, checkpoints, removed } =
            match self.args.stream.as_ref().filter(|_| self.args.proof.digests) {
                Some(stream) => digests::fetch(self, stream, &witnesses, bundle).await?,
                None => leaves::fetch(self, &witnesses, bundle).await?,
            };
        let (note, _) = checkpoints.last().ok_or_else(|| invalid("the proof contains no digest"))?;
        witnesses.warn_of_missing(least_cosigned(&checkpoints).unwrap_or(note));
        bundle.add_json(MANIFEST_FILE, &manifest)?;
        bundle.add(CHECKPOINT_FILE, note.to_string().as_bytes())?;

        let (proofs, contradiction) = continuity::compare(self, &self.earlier, &checkpoints).await?;
        if !self.earlier.is_empty() {
            bundle.add_json(CONSISTENCY_FILE, &proofs)?;
        }
        bundle.add_readme(removed.retention.records > 0)?;
        if let Some(warning) = clock_warning {
            bundle.add(CLOCK_WARNING_FILE, format!("{warning}\n").as_bytes())?;
        }
        Ok(Written { cosigners: cosigners(note).into_iter().collect(), contradiction, removed })
    }

    /// The server refuses a position that is not written yet. That is no mistake of the caller's if the ledger has shrunk.
    fn shrinkage(&self, dir: &Path) -> Option<Failure> {
        let older = Earlier::read(&dir.join(CHECKPOINT_FILE)).ok();
        let kept = self.earlier.iter().chain(&older).max_by_key(|kept| kept.checkpoint.size())?;
        let compared = runtime().ok()?.block_on(continuity::compare(self, std::slice::from_ref(kept), &[]));
        Some(Failure::Failed(format!(
            "{}. To show that the history has changed, export to a new directory without --since, and with --checkpoint {}",
            compared.ok()?.1?,
            shell_word(&kept.path.display().to_string())
        )))
    }

    /// The manifest without the proofs of version 1.
    async fn manifest(&self, version: u32) -> Result<Manifest, Failure> {
        let keys = keys(get(self.client, "/api/v1/keys").await?).map_err(invalid)?;
        Ok(Manifest {
            version,
            stream: self.args.stream.as_ref().map(ToString::to_string),
            since: self.args.since().map(Bound::from),
            until: self.args.until().map(Bound::from),
            keys: keys.iter().map(ToString::to_string).collect(),
            first_proof: Vec::new(),
            last_proof: Vec::new(),
        })
    }
}

fn check(bundle: &dyn evidence::Bundle) -> types::error::Result<Checked> {
    if bundle.has(PROOF_FILE) {
        let evidence::ProvenByDigests {
            manifest,
            records,
            signers,
            is_closed,
            begins,
            ends,
            range,
            digests,
            closing,
            ..
        } = evidence::verify_digests(bundle, &[])?;
        let start = range.before.map_or(0, |before| before.seq.saturating_add(1));
        return Ok(Checked {
            has_begun: manifest.since.is_none_or(|since| digests.last.place().reaches(since.into())),
            positions: start..range.after.map_or(digests.last.digest.size, |after| after.seq),
            cosigned_digests: digests.all().filter(|digest| !cosigners(&digest.note).is_empty()).count(),
            signed: (digests.last.note, digests.last.checkpoint),
            begins: Some(begins),
            ends: Some(ends),
            closing: Some(closing),
            manifest,
            records,
            signers,
            is_closed,
        });
    }
    let proven = evidence::verify_leaves(bundle, &[], |_, _| {})?;
    Ok(Checked {
        has_begun: proven.manifest.since.is_none_or(|since| proven.covers_until(since)),
        is_closed: proven.manifest.until.is_none_or(|until| proven.covers_until(until)),
        positions: proven.positions(),
        cosigned_digests: 0,
        signed: (proven.note, proven.checkpoint),
        begins: None,
        ends: None,
        closing: None,
        manifest: proven.manifest,
        records: proven.records,
        signers: proven.signers,
    })
}

/// The command that checks the evidence against the `earlier` checkpoints.
fn verify_command(dir: &Path, earlier: &[PathBuf], checked: &Checked) -> String {
    let manifest = &checked.manifest;
    let bound = |bound: Bound| if let Bound::Seq(seq) = bound { seq.to_string() } else { bound.to_string() };
    let options = (checked.signers.trusted.iter().map(|key| ("key", key.clone())))
        .chain(manifest.stream.clone().map(|stream| ("stream", stream)))
        .chain(manifest.since.filter(|_| checked.has_begun).map(|since| ("since", bound(since))))
        .chain(manifest.until.filter(|_| checked.is_closed).map(|until| ("until", bound(until))))
        .chain(earlier.iter().map(|path| ("checkpoint", path.display().to_string())));
    let options: Vec<_> = options.map(|(name, value)| format!("--{name} {}", shell_word(&value))).collect();
    format!("scribe verify {} {}", shell_word(&dir.display().to_string()), options.join(" "))
}

/// Where the evidence is, and the command that checks it.
fn summary(
    dir: &Path,
    earlier: &[PathBuf],
    checked: &Checked,
    cosigners: &[String],
    removed: &Removed,
) -> String {
    let Checked { manifest, records, .. } = checked;
    let mut text = format!(
        "{} exported with evidence to {}; verify with\n  {}\n",
        counted(records, "record"),
        dir.display(),
        verify_command(dir, earlier, checked)
    );
    if manifest.version == VERSION_ERASURE_CLAIMED {
        text += "That command checks all but the erased values and exits with 3: this API key cannot export proof of an erasure\n";
    } else if let Some(request) = removed.last_request {
        text += &format!(
            "That command lists the erasures and exits with 3. If they were intended, add --accept-removals {request}\n"
        );
    }
    if !cosigners.is_empty() {
        let names = printable(cosigners.join(", ").as_bytes(), usize::MAX);
        let needs_time = checked.closing.is_some() && !matches!(manifest.since, Some(Bound::TimeMs(_)));
        let since = if needs_time { ", and pass --since as a time" } else { "" };
        text += &format!("cosigned by {names}: add --witness with each witness's public key{since}\n");
    }
    if let Some(ends) = checked.ends {
        text += &format!("to verify that the next range continues this one, add --after {ends} there\n");
    }
    text
}

fn open_checkpoint(note: Note) -> Result<(Note, Checkpoint), ProofError> {
    let checkpoint = note.text().parse()?;
    Ok((note, checkpoint))
}

async fn get(client: &Client, path: &str) -> Result<Json, ClientError> {
    until_answered(async || client.get_json(path).await).await
}

fn invalid(error: impl std::fmt::Display) -> Failure {
    Failure::Undecided(format!("invalid response from the server: {error}"))
}
