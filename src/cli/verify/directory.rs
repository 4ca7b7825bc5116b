//! `scribe verify DIR`: reads notes, shows how far the check is, prints what was verified.

use std::{
    fs,
    io::{Read, Write},
    iter,
    path::Path,
    sync::Arc,
};

use base::{data_dir::files::ARCHIVE_DIR, env::real::RealIo};
use proof::{
    error::Error,
    evidence::{RECORDS_FILE, Rejection},
    proof::{
        key::VerifierKey,
        note::{NOTE_BYTES_MAX, Note as SignedNote},
    },
};
use store::state::boundary::Boundary;
use verify::{Note, Plan, Progress, Report, digests::DigestCheck};

use super::{
    VerifyArgs, heads,
    removals::{self, Witnessed},
};
use crate::cli::{
    Failure, bar,
    print::{Printer, Terms},
};

pub(super) fn verify<W: Write>(
    dir: &Path,
    args: &VerifyArgs,
    witnessed: &[Witnessed],
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if !dir.is_dir() {
        return Err(Failure::Usage(format!("{} is not a directory", dir.display())));
    }
    // What is wrong with a note is told before a long look at the files, where that can be.
    let read = |keys: &[VerifierKey]| -> Result<Vec<Note>, Failure> {
        args.checkpoint.iter().map(|path| note(path, keys)).collect()
    };
    let given = if args.key.is_empty() { None } else { Some(read(&args.key)?) };
    let plan = Plan::open(Arc::new(RealIo::new()), dir).map_err(failure)?;
    if !args.key.is_empty()
        && args.checkpoint.is_empty()
        && plan.checkpoint().is_none()
        && !plan.has_editions()
    {
        let what = "--key is for --checkpoint, for a copy with a checkpoint in it, or for a server: give one of them";
        return Err(Failure::Usage(what.to_owned()));
    }
    let (mut notes, named) = match given {
        Some(notes) => (notes, Vec::new()),
        None => {
            let named = keys_named_by(plan.boundary());
            if named.is_empty() && !args.checkpoint.is_empty() && plan.records() == 0 {
                return Err(Failure::Undecided(nothing_sealed(dir)));
            }
            if named.is_empty() && !args.checkpoint.is_empty() {
                let what = format!("{} does not say who signs for it: give --key", dir.display());
                return Err(Failure::Usage(what));
            }
            (read(&named)?, named)
        }
    };
    let keys = if args.key.is_empty() { &named } else { &args.key };
    // A ledger whose members are not named yet has nothing to hold it against.
    let unnamed = plan.checkpoint().and_then(|path| unnamed_signer(path, &named));
    if let Some(path) = plan.checkpoint().filter(|_| !keys.is_empty() && unnamed.is_none()) {
        notes.push(note(path, keys)?);
    }
    // A running node may sign later segments meanwhile, or rewrite these. So this is read before and after them.
    let left = removals::note_left_in(dir, keys);
    let digests = DigestCheck::default();
    let check = |threads, progress: &Progress| plan.verify_with(&notes, threads, progress, &digests);
    let verified = bar::beside(plan.records(), check);
    let (mut report, digests) = digests.finish(verified).map_err(failure)?;
    // A stub has leaf hashes, which do not show whose keys they are of.
    let heads = (args.key_map && report.cold.is_empty())
        .then(|| heads::check(args, &report, |number| plan.segment(number)));
    let heads = heads.transpose()?;
    if !report.ahead.is_empty() {
        return Err(Failure::Undecided(cannot_tell(&report)));
    }
    let doubt = plan.listing().is_restoring.then(|| {
        format!(
            "cannot tell yet whether that is all: {} is being restored, and that has not ended. Run `scribe restore` again, \
             to its end",
            dir.display()
        )
    });
    let doubt = doubt.or(unnamed).or_else(|| {
        (args.key_map && heads.is_none()).then(|| {
            format!(
                "cannot tell whether the key map's heads are true: the records of {} segments are only in the archive. Run \
                 scribe verify --archive --key-map, or scribe monitor --key-map",
                report.cold.len()
            )
        })
    });
    let is_held = !report.checkpoints.is_empty();
    if removals::signed_size(&report) < digests.removed.size_needed() {
        let archived = iter::once_with(|| removals::notes_archived_in(dir, args, keys)).flatten().flatten();
        let mut others = left.into_iter().chain(removals::note_left_in(dir, keys)).chain(archived);
        report.checkpoints.extend(others.find_map(|note| digests.removed.covered_by(&note)));
    }
    let mut excused = removals::judge(&digests.removed, &report, args, witnessed);
    if dir.join(RECORDS_FILE).exists() {
        excused.unchecked.insert(format!(
            "that {RECORDS_FILE} is true; it is not verified: there is no evidence beside it"
        ));
    }
    // A node's own, where it is not told of another place.
    let archive = Some(dir.join(ARCHIVE_DIR)).filter(|archive| archive.is_dir());
    let terms = Terms {
        named: &named,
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

/// The keys that members of the ledger sign with, by its own word.
pub(in crate::cli) fn keys_named_by(boundary: &[u8]) -> Vec<VerifierKey> {
    let boundary = Boundary::decode(boundary).unwrap_or_default();
    boundary.signers.into_iter().map(|signer| signer.key).collect()
}

/// Says so if a copy's checkpoint is by a key of its log that the copy has not `named`. Segments name a new key only with the next record.
pub(in crate::cli) fn unnamed_signer(path: &Path, named: &[VerifierKey]) -> Option<String> {
    let note = SignedNote::parse(&read_note(path).ok()?).ok()?;
    let of_log = note.signatures().iter().filter(|line| named.iter().any(|key| key.name() == line.name()));
    let ids = Vec::from_iter(of_log.map(|line| line.key_id()));
    (!ids.is_empty() && named.iter().all(|key| !ids.contains(&key.id()))).then(|| {
        format!(
            "cannot tell who signed {}: the segments do not name that key, which may be newer than their last record. Give it with --key",
            path.display()
        )
    })
}

/// Why the checkpoints that cover more than is here prove nothing, and what to do.
pub(in crate::cli) fn cannot_tell(report: &Report) -> String {
    let ahead = report.ahead.iter().map(|note| format!("{} in {}", note.size, note.name));
    format!(
        "cannot tell yet: the {} records here are whole (root {}), and a checkpoint covers more: {}. The others may not \
         be sealed yet, which takes storage.segment_age_max at most, or were sealed after a copy was made: verify them \
         again later, or a newer copy. If they do not come, they were taken away",
        report.records,
        report.root,
        ahead.collect::<Vec<_>>().join(", ")
    )
}

/// As [`cannot_tell`], where not even the signers of a checkpoint can be told.
fn nothing_sealed(dir: &Path) -> String {
    format!(
        "cannot tell yet: no record is sealed in {}, so the checkpoint covers more than is here, and who signs for the \
         ledger is not said. Records are sealed after storage.segment_age_max at most: verify them again later, or a \
         newer copy. If they do not come, they were taken away",
        dir.display()
    )
}

fn read_note(path: &Path) -> Result<Vec<u8>, Failure> {
    let reading = |error| Failure::Usage(format!("reading {}: {error}", path.display()));
    let mut bytes = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(NOTE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(reading)?;
    Ok(bytes)
}

pub(in crate::cli) fn note(path: &Path, keys: &[VerifierKey]) -> Result<Note, Failure> {
    let name = path.display().to_string();
    Note::read(&name, &read_note(path)?, keys).map_err(|error| Failure::Failed(format!("{name}: {error}")))
}

pub(in crate::cli) fn failure(error: Error) -> Failure {
    Rejection::from(error).into()
}
