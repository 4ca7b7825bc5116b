//! The bundle that is already in the directory. It may be the only proof of what the ledger once said, so without
//! `--replace` it gives way only to a bundle that has all that it has.

use std::{
    io::{self, BufRead},
    path::Path,
};

use proof::{
    evidence::{
        self, Bundle, CHECKPOINT_FILE, CLOCK_WARNING_FILE, CONSISTENCY_FILE, ConsistencyFile, Directory,
        MANIFEST_FILE, Manifest, PROOF_FILE, RECORDS_FILE, VERSION, parse_line,
    },
    stream::StreamProof,
    terminal::shell_word,
};
use serde::de::DeserializeOwned;

use super::{
    Checked, Export, check,
    continuity::{self, Earlier},
    witnesses::cosigners,
};
use crate::{
    Failure, bar,
    export::{ExportArgs, misspelt},
};

const WAYS_OUT: &str = "export to another directory, or pass --replace to discard the older evidence";

fn refusal(dir: &Path, why: &str) -> Failure {
    Failure::Usage(format!("the evidence in {} was not replaced, because {why}; {WAYS_OUT}", dir.display()))
}

/// Refuses what the arguments already rule out, before anything is fetched.
pub(super) fn check_claim(dir: &Path, args: &ExportArgs) -> Result<(), Failure> {
    match read_json(&Directory::new(dir), MANIFEST_FILE) {
        Ok(Some(older)) if !args.proof.replace => {
            other_claim(&older, args).map_or(Ok(()), |why| Err(refusal(dir, &why)))
        }
        _ => Ok(()),
    }
}

fn other_claim(older: &Manifest, args: &ExportArgs) -> Option<String> {
    if older.stream != args.stream.as_ref().map(ToString::to_string) {
        return Some(match &older.stream {
            Some(stream) => format!("it is of stream {stream}"),
            None => "it is of all records".to_owned(),
        });
    }
    // Only version 1 has the hashes of all records, and only the later ones have senders.
    let has_digests = older.version != VERSION;
    let with = if has_digests { "with" } else { "without" };
    (has_digests != args.proof.digests).then(|| format!("it was exported {with} --digests"))
}

/// Fails unless the bundle of `drafts`, which proves `new`, may take the place of the one in `dir`, if there is one.
pub(super) async fn check_replaceable(
    export: &Export<'_>,
    dir: &Path,
    drafts: &dyn Bundle,
    new: &Checked,
    contradiction: Option<&str>,
) -> Result<(), Failure> {
    let files = Directory::new(dir);
    if !evidence::is_bundle(&files) {
        return Ok(());
    }
    // A run that fails replaces nothing, even with `--replace`.
    if let Some(why) = contradiction {
        return Err(contradicted(dir, why, ""));
    }
    if export.args.proof.replace {
        if new.records == 0 && dir.join(RECORDS_FILE).metadata().is_ok_and(|older| older.len() > 0) {
            misspelt::check(export.args, dir, export.client).await?;
        }
        if let Ok(Some(why)) = contradiction_of_older(export, dir, new).await {
            bar::say(&format!("warning: {why}; --replace discards the evidence of that"));
        }
        return Ok(());
    }
    let old = check(&files).map_err(|error| refusal(dir, &format!("it does not verify ({error})")))?;
    let (origin, new_origin) = (old.signed.1.origin(), new.signed.1.origin());
    if origin != new_origin {
        let why = format!("it is of the ledger {origin}, and the server now has {new_origin}");
        return Err(refusal(dir, &why));
    }
    let uncompared =
        format!("the evidence in {} could not be compared with the ledger; {WAYS_OUT}", dir.display());
    if let Some(why) = contradiction_of_older(export, dir, new).await.map_err(|it| it.and(&uncompared))? {
        let kept = shell_word(&dir.join(CHECKPOINT_FILE).display().to_string()).to_string();
        return Err(contradicted(dir, &why, &format!(" with --checkpoint {kept}")));
    }
    let lost = loss(export, (&files, &old), (drafts, new));
    match lost.unwrap_or_else(|error| Some(format!("it cannot be compared with the new one ({error})"))) {
        Some(why) => Err(refusal(dir, &why)),
        None => Ok(()),
    }
}

async fn contradiction_of_older(
    export: &Export<'_>,
    dir: &Path,
    new: &Checked,
) -> Result<Option<String>, Failure> {
    let older = [Earlier::read(&dir.join(CHECKPOINT_FILE))?];
    Ok(continuity::compare(export, &older, std::slice::from_ref(&new.signed)).await?.1)
}

fn contradicted(dir: &Path, why: &str, option: &str) -> Failure {
    Failure::Failed(format!(
        "{why}. The evidence in {} was not replaced: keep it. To show that the history has changed, export to a new \
         directory{option}",
        dir.display()
    ))
}

/// What the older of two bundles of one history has, and the newer one lacks.
fn loss(
    export: &Export<'_>,
    (old_files, old): (&dyn Bundle, &Checked),
    (new_files, new): (&dyn Bundle, &Checked),
) -> io::Result<Option<String>> {
    // Another export may have finished since this one began.
    if let Some(why) = other_claim(&old.manifest, export.args) {
        return Ok(Some(why));
    }
    if let Some(seq) = first_lost_line(open(old_files, RECORDS_FILE)?, open(new_files, RECORDS_FILE)?)? {
        return Ok(Some(format!(
            "it has record {seq}, which is outside the new range, has expired or was erased"
        )));
    }
    // That a range has no further event is evidence, too.
    let (was, now) = (&old.positions, &new.positions);
    if was.start < now.start || now.end < was.end {
        return Ok(Some(format!(
            "it is complete from position {} to {}, and the new one only from {} to {}",
            was.start, was.end, now.start, now.end
        )));
    }
    if new.signed.1.size() < old.signed.1.size() {
        return Ok(Some("its checkpoint covers more records than the new one".to_owned()));
    }
    if let Some(witness) = cosigners(&old.signed.0).difference(&cosigners(&new.signed.0)).next() {
        return Ok(Some(format!("it is cosigned by {witness}, and the new one is not")));
    }
    if new.cosigned_digests < old.cosigned_digests {
        return Ok(Some("it has more cosigned digests than the new one (see --every)".to_owned()));
    }
    if has_retention_records(old_files)? && !has_retention_records(new_files)? {
        return Ok(Some("it has retention records, and the new one has none".to_owned()));
    }
    if old_files.has(CLOCK_WARNING_FILE) && !new_files.has(CLOCK_WARNING_FILE) {
        return Ok(Some(format!("its {CLOCK_WARNING_FILE} notes a wrong clock, and the new one does not")));
    }
    // A proof against a later checkpoint takes the place of one against an earlier checkpoint.
    let kept_size = export.earlier.iter().map(|earlier| earlier.checkpoint.size()).max().unwrap_or(0);
    let ties: ConsistencyFile = read_json(old_files, CONSISTENCY_FILE)?.unwrap_or_default();
    let is_untied = ties.proofs.iter().any(|proof| kept_size < proof.from);
    Ok(is_untied.then(|| "it has a proof against a --checkpoint, which the new one lacks".to_owned()))
}

/// The position of the first line of `old` that `new` lacks. Both have canonical lines, in the order of their positions.
fn first_lost_line(mut old: impl BufRead, mut new: impl BufRead) -> io::Result<Option<u64>> {
    let (mut wanted, mut line) = (Vec::new(), Vec::new());
    while old.read_until(b'\n', &mut wanted)? > 0 {
        while line != wanted {
            line.clear();
            if new.read_until(b'\n', &mut line)? == 0 {
                return parse_line(&wanted).map(|record| Some(record.seq.0)).map_err(io::Error::other);
            }
        }
        wanted.clear();
    }
    Ok(None)
}

fn has_retention_records(files: &dyn Bundle) -> io::Result<bool> {
    Ok(read_json::<StreamProof>(files, PROOF_FILE)?.is_some_and(|proof| !proof.retention.is_empty()))
}

fn open<'a>(files: &'a dyn Bundle, name: &str) -> io::Result<Box<dyn BufRead + 'a>> {
    files.open(name)?.ok_or_else(|| io::Error::other(format!("{name} is missing")))
}

fn read_json<T: DeserializeOwned>(files: &dyn Bundle, name: &str) -> io::Result<Option<T>> {
    Ok(files.open(name)?.map(serde_json::from_reader).transpose()?)
}
