//! `scribe verify DIR`: reads notes, shows how far the check is, prints what was verified.

use std::{
    fs,
    io::Write,
    iter,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::{
    data_dir::files::{ARCHIVE_DIR, REMOVALS_CHECKPOINT_FILE},
    env::real::RealIo,
};
use proof::evidence::{CHECKPOINT_FILE, Directory, RECORDS_FILE, Rejection, Trust, is_bundle};
use store::archive::layout;
use types::{
    error::{Code, Error},
    plural::counted,
};
use verify::{Archived, Note, Plan, Progress, Report, digests::DigestCheck};

use super::{
    Signatures, VerifyArgs, heads, unsigned_state,
    vouching::{self, Witnessed},
};
use crate::{
    Failure, bar, place,
    print::{Printer, Terms, printable},
    runtime, runtime_beside,
};

/// How often, and at what interval, a data directory's checkpoint is read again while it is behind the segments.
const SIGNATURE_POLLS: usize = 50;
const SIGNATURE_POLL_EVERY: Duration = Duration::from_millis(20);

/// Where `dir` is no ledger, names a bundle inside it: unpacking an archive often adds a folder.
fn with_bundle_below(dir: &Path, error: Error) -> Error {
    let below = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_meant =
        |path: &PathBuf| error.code() == Code::Malformed && path.is_dir() && is_bundle(&Directory::new(path));
    let Some(bundle) = below.filter(is_meant).min() else { return error };
    let bundle = printable(bundle.as_os_str().as_encoded_bytes(), usize::MAX);
    Error::new(
        error.code(),
        format!("{} is not an evidence bundle, but {bundle} is: verify that folder", dir.display()),
    )
}

pub(super) fn verify<W: Write>(
    dir: &Path,
    args: &VerifyArgs,
    trust: &Trust,
    witnessed: &[Witnessed],
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if !dir.is_dir() {
        return Err(Failure::Usage(format!("{} is not a directory", dir.display())));
    }
    let (plan, sealed) = open(dir, trust)?;
    let mut signatures = Signatures::new(trust, plan.boundary());
    if signatures.keys().is_empty() && !args.checkpoint.is_empty() {
        return Err(match plan.records() {
            0 => Failure::Undecided(nothing_sealed(dir)),
            _ => Failure::Usage(format!("no verifier keys are recorded in {}: pass --key", dir.display())),
        });
    }
    signatures.add_files(&args.checkpoint, plan.checkpoint())?;
    let is_held = signatures.notes.iter().any(Note::is_trusted);
    if signatures.is_pinned() {
        signatures.notes.extend(sealed.clone());
    }
    let digests = DigestCheck::of_listed(plan.records());
    let check =
        |threads, progress: &Progress| plan.verify_with(&signatures.notes, threads, progress, &digests);
    let verified = bar::beside(plan.records(), check);
    let (mut report, digests) = digests.finish(verified).map_err(failure)?;
    // A stub has leaf hashes, which do not show whose keys they are of.
    let heads = (args.key_map && report.cold.is_empty())
        .then(|| heads::check(args, &report, |number| plan.segment(number)));
    let heads = heads.transpose()?;
    if !report.ahead.is_empty() {
        return Err(Failure::Undecided(cannot_tell(&report, dir)));
    }
    let doubt = plan.listing().is_restoring.then(|| {
        format!(
            "cannot tell yet whether the ledger is complete: the restore into {} has not finished. Run `scribe restore` \
             again to finish it",
            dir.display()
        )
    });
    let doubt = doubt.or_else(|| stubs_in_copy(&report)).or_else(|| {
        (args.key_map && heads.is_none()).then(|| {
            format!(
                "cannot tell whether the key map's heads are correct: the records of {} segments are only in the \
                 archive. Run scribe verify --archive --key-map, or scribe monitor --key-map",
                report.cold.len()
            )
        })
    });
    let needed = if signatures.is_pinned() { report.records.0 } else { digests.removed.size_needed() };
    if vouching::signed_size(&report) < needed {
        // If a running node has rewritten segments meanwhile, the report covers later ones, too.
        let archived = iter::once_with(|| notes_archived_in(dir, args, &signatures)).flatten().flatten();
        let others = sealed.into_iter().chain(signatures.sealed_in(dir).ok().flatten()).chain(archived);
        let covering = others
            .filter(|note| note.is_trusted() && note.size() >= needed)
            .find_map(|note| Some((digests.removed.agreeing(&note)?, note)));
        if let Some((checked, note)) = covering {
            report.checkpoints.push(checked);
            signatures.notes.push(note);
        }
    }
    let unsigned = signatures.judge(&report, witnessed);
    let mut excused = vouching::judge(&digests.removed, &report, args, witnessed);
    excused.undeleted = digests.removed.undeleted(|number| plan.segment(number)).map_err(failure)?;
    excused.unchecked.extend(unsigned_state::of_copy(
        plan.boundary(),
        signatures.is_pinned(),
        &report,
        &digests,
        witnessed,
    ));
    let unlinked = plan.unlinked(&signatures.signed_sizes(witnessed));
    excused.unchecked.extend(unlinked.iter().cloned().map(unsigned_state::of_unlinked));
    if dir.join(RECORDS_FILE).exists() {
        excused.unchecked.insert(format!(
            "that {RECORDS_FILE} is authentic; it is not verified because the directory has no proof for it"
        ));
    }
    // A node's own, where it is not told of another place. A member that has never led has archived nothing there.
    let archive =
        Some(dir.join(ARCHIVE_DIR)).filter(|archive| archive.join(layout::fence().as_str()).exists());
    let terms = Terms {
        named: &signatures.named,
        unsigned: unsigned.as_ref(),
        unlinked: unlinked.iter().map(|records| records.end - records.start).sum(),
        is_held,
        doubt: doubt.as_deref(),
        archive: archive.as_deref(),
        heads: heads.as_ref(),
        digests: Some(&digests),
        excused: &excused,
        accepted: args.expected.accept_removals,
    };
    printer.report(&report, &terms)?;
    terms.problem().map_or(Ok(()), |problem| Err(Failure::Doubted(problem)))
}

/// Lists the segments, and reads the member's checkpoint of them. A running node writes the two one after the other.
fn open(dir: &Path, trust: &Trust) -> Result<(Plan, Option<Note>), Failure> {
    let list =
        || Plan::open(Arc::new(RealIo::new()), dir).map_err(|error| failure(with_bundle_below(dir, error)));
    let mut plan = list()?;
    let signatures = Signatures::new(trust, plan.boundary());
    if !signatures.is_pinned() && !plan.has_editions() {
        return Ok((plan, None));
    }
    let mut sealed = signatures.sealed_in(dir)?;
    if plan.listing().wal.is_none() {
        return Ok((plan, sealed));
    }
    let (runtime, size) = (runtime()?, |sealed: &Option<Note>| sealed.as_ref().map_or(0, Note::size));
    for _ in 0..SIGNATURE_POLLS {
        if size(&sealed) > plan.records() {
            plan = list()?;
        }
        if size(&sealed) >= plan.records() {
            break;
        }
        runtime.block_on(async { tokio::time::sleep(SIGNATURE_POLL_EVERY).await });
        sealed = signatures.sealed_in(dir)?;
    }
    Ok((plan, sealed))
}

/// The newest checkpoints of the archive in a data directory. A node of 0.1.3 or earlier may have left no others.
fn notes_archived_in(dir: &Path, args: &VerifyArgs, signatures: &Signatures<'_>) -> Option<Vec<Note>> {
    let store = place::open(dir.join(ARCHIVE_DIR).to_str()?, &args.config, Duration::ZERO).ok()?;
    let archived = runtime_beside().ok()?.block_on(Archived::open(store, None)).ok()?;
    Some(archived.notes().iter().filter_map(|(name, bytes)| signatures.read(name, bytes).ok()).collect())
}

/// Only a node, which reads from its archive, has a use for stubs. A backup never has any.
fn stubs_in_copy(report: &Report) -> Option<String> {
    let first = report.cold.first().filter(|_| report.wal.is_none())?;
    Some(format!(
        "cannot tell: this copy has stubs without records in place of {} of its segments, starting with segment {first}. Make a \
         complete copy with scribe backup, or verify the archive with scribe verify --archive",
        report.cold.len()
    ))
}

/// Why the checkpoints that cover more than is here prove nothing, and what to do.
pub(crate) fn cannot_tell(report: &Report, source: &Path) -> String {
    let ahead = report.ahead.iter().map(|note| format!("{} in {}", note.size, note.name));
    let own = [CHECKPOINT_FILE, REMOVALS_CHECKPOINT_FILE].map(|name| source.join(name).display().to_string());
    let advice = if report.wal.is_none() && report.ahead.iter().any(|note| own.contains(&note.name)) {
        "This backup ends before its own checkpoint, so its last segment files are missing. Run scribe backup again, or use \
         another copy"
    } else {
        "The other records may not be sealed yet (see storage.segment_age_max), or may be newer than this copy. Retry later, or \
         verify a newer copy. If they never appear, they were deleted"
    };
    format!(
        "cannot tell yet: found {} (root {}), but a checkpoint covers more: {}. {advice}",
        counted(report.records, "intact record"),
        report.root,
        ahead.collect::<Vec<_>>().join(", ")
    )
}

/// As [`cannot_tell`], where not even the signers of a checkpoint can be told.
fn nothing_sealed(dir: &Path) -> String {
    format!(
        "cannot tell yet: no record is sealed in {}, so the checkpoint cannot be checked. Records are sealed within \
         storage.segment_age_max: retry later, or verify a newer copy. If the records never appear, they were deleted",
        dir.display()
    )
}

pub(crate) fn failure(error: Error) -> Failure {
    Rejection::from(error).into()
}
