//! `scribe verify --archive`: the same verdict as of a directory, of objects in a store.

use std::{io::Write, path::Path, time::Duration};

use proof::{evidence::Trust, key::VerifierKey};
use store::archive::Epoch;
use verify::{Archived, Progress, Report, Walked, digests::DigestCheck};

use super::{
    Signatures, VerifyArgs, cannot_tell, failure, heads, keys_named_by, unsigned_state,
    vouching::{self, Witnessed},
};
use crate::{
    Failure, bar, place,
    print::{Printer, Terms},
    runtime_beside,
};

pub(super) fn verify<W: Write>(
    place: &str,
    args: &VerifyArgs,
    trust: &Trust,
    witnessed: &[Witnessed],
    timeout: Duration,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let store = place::open(place, &args.config, timeout)?;
    let runtime = runtime_beside()?;
    let epoch = args.epoch.map(Epoch);
    let mut archived = runtime.block_on(Archived::open(store, epoch)).map_err(failure)?;
    let mut signatures = Signatures::new(trust, archived.boundary());
    if signatures.keys().is_empty() && !args.checkpoint.is_empty() {
        return Err(Failure::Usage(match archived.entries() {
            [] => format!(
                "nothing is archived in {place} yet, so --checkpoint cannot be checked. A node archives its first \
                 segment when the segment is full, or after storage.tiering.max_lag_secs"
            ),
            _ => format!("no verifier keys are recorded in {place}: pass --key"),
        }));
    }
    signatures.add_files(&args.checkpoint, None)?;
    let given = signatures.notes.clone();
    let (digests, mut walked) = (DigestCheck::of_listed(archived.records()), Walked::default());
    let verified = loop {
        signatures = Signatures::new(trust, archived.boundary());
        signatures.notes.clone_from(&given);
        signatures.add_archived(&runtime, &archived)?;
        let notes = &signatures.notes;
        let verified = bar::beside(archived.records() - walked.records(), |threads, progress: &Progress| {
            archived.verify_live(&mut walked, runtime.handle(), notes, threads, progress, &digests)
        });
        match verified.transpose() {
            Some(verified) => break verified,
            None => archived = runtime.block_on(archived.reopen()).map_err(failure)?,
        }
    };
    let (report, digests) = digests.finish(verified).map_err(failure)?;
    let segment = |number| archived.verified_segment(&walked, runtime.handle(), number);
    let heads = args.key_map.then(|| heads::check(args, &report, segment)).transpose()?;
    if !report.ahead.is_empty() {
        return Err(Failure::Undecided(cannot_tell(&report, Path::new(place))));
    }
    if let Some(damaged) = report.damaged_earlier.first() {
        return Err(Failure::Failed(damaged.clone()));
    }
    let unsigned = signatures.judge(&report, witnessed).filter(|_| report.segments > 0);
    let doubt =
        doubt(&report, &if unsigned.is_none() { keys_named_by(archived.boundary()) } else { Vec::new() });
    let mut excused = vouching::judge(&digests.removed, &report, args, witnessed);
    excused.undeleted = digests.removed.undeleted(segment).map_err(failure)?;
    excused.unchecked.extend(unsigned_state::of_copy(
        archived.boundary(),
        signatures.is_pinned(),
        &report,
        &digests,
        witnessed,
    ));
    let terms = Terms {
        named: &signatures.named,
        unsigned: unsigned.as_ref(),
        unlinked: 0,
        is_held: !args.checkpoint.is_empty(),
        doubt: doubt.as_deref(),
        archive: None,
        heads: heads.as_ref(),
        digests: Some(&digests),
        excused: &excused,
        accepted: args.expected.accept_removals,
    };
    printer.report(&report, &terms)?;
    terms.problem().map_or(Ok(()), |problem| Err(Failure::Doubted(problem)))
}

/// Why an archive in which all is whole is not called verified. Its last segment names the `signers`.
fn doubt(report: &Report, signers: &[VerifierKey]) -> Option<String> {
    if let Some(why) = &report.open_end {
        return Some(format!("cannot tell yet whether the archive is complete: {why}"));
    }
    if report.segments == 0 {
        return Some(
            "cannot tell yet: the archive is empty. A node archives its first segment when the segment is full, or \
             after storage.tiering.max_lag_secs. If segments were archived earlier, their manifest entries have been \
             deleted"
                .to_owned(),
        );
    }
    if !signers.is_empty() && report.checkpoints.is_empty() && report.earlier_checkpoints == 0 {
        return Some(
            "cannot tell yet whether the archive is complete: no signed checkpoint was found. This is normal while a \
             node archives its first segments. If it persists, checkpoints and possibly manifest entries were deleted. \
             To check, pass a saved checkpoint with --checkpoint"
                .to_owned(),
        );
    }
    let left = report.left_behind.first()?;
    Some(format!(
        "cannot tell whether the archive is complete: the cluster of epoch {} archived {} records that the restored \
         ledger lacks, because they came after the restore or after the backup that was restored. Retrying will not change this result. To recover the \
         records, run scribe restore --epoch {}",
        left.epoch,
        left.end.0.saturating_sub(left.from.0),
        left.epoch
    ))
}
