//! `--checkpoint`: the proofs that a bundle's checkpoints are of the same history as those that the auditor has kept.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use base::wire::SCRIBE_CHECKPOINTS;
use base64::{Engine, prelude::BASE64_STANDARD};
use proof::{
    checkpoint::Checkpoint,
    consistency::verify_consistency,
    evidence::{ConsistencyFile, KeptCheckpoint},
    note::{NOTE_BYTES_MAX, Note},
    stream::ConsistencyProof,
};
use verify::ConsistencyAnswer;

use super::{Export, get, invalid, open_checkpoint};
use crate::{Failure, patience::until_answered};

/// A checkpoint that the auditor has kept.
pub(super) struct Earlier {
    pub(super) path: PathBuf,
    pub(super) checkpoint: Checkpoint,
    note: Note,
    /// The same, as a verifier reads it.
    pub(super) kept: KeptCheckpoint,
}

impl Earlier {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let refuse = |why: String| {
            Failure::Usage(format!(
                "--checkpoint {}: {why}; pass the `checkpoint` file of an earlier evidence bundle",
                path.display()
            ))
        };
        let mut bytes = Vec::new();
        let read =
            File::open(path).and_then(|file| file.take(NOTE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
        read.map_err(|error| refuse(error.to_string()))?;
        let (note, checkpoint) =
            Note::parse(&bytes).and_then(open_checkpoint).map_err(|error| refuse(error.to_string()))?;
        let kept = KeptCheckpoint::parse(path.display().to_string(), &bytes)
            .map_err(|error| refuse(error.to_string()))?;
        Ok(Self { path: path.to_owned(), checkpoint, note, kept })
    }
}

/// The proofs between the `kept` checkpoints and a bundle's, and how the ledger contradicts a kept one, if it does. A proof
/// that fails is among them, because it shows that to a verifier.
pub(super) async fn compare(
    export: &Export<'_>,
    kept: &[Earlier],
    checkpoints: &[(Note, Checkpoint)],
) -> Result<(ConsistencyFile, Option<String>), Failure> {
    if kept.is_empty() {
        return Ok((ConsistencyFile::default(), None));
    }
    let Export { client, args, .. } = export;
    let checkpoints: BTreeMap<_, _> = checkpoints.iter().map(|signed| (signed.1.size(), signed)).collect();
    let end = until_answered(async || client.ledger_end(&args.filter()).await).await?.0;
    let (mut proofs, mut contradiction) = (BTreeMap::new(), None);
    for Earlier { path, checkpoint: earlier, note, .. } in
        kept.iter().filter(|earlier| earlier.checkpoint.size() > 0)
    {
        let (name, size) = (path.display(), earlier.size());
        if size > end {
            contradiction = Some(format!("{name} covers {size} records, but the ledger has only {end}"));
            // The ledger has no proof to give. Without an entry, a verifier would only ask for another export.
            for &from in checkpoints.keys().filter(|from| (1..size).contains(*from)) {
                proofs.insert((from, size), ConsistencyProof::new(from, size, Vec::new()));
            }
            continue;
        }
        for (own_note, own) in checkpoints.values().copied().filter(|(_, own)| own.size() > 0) {
            let (older, newer) = if own.size() < size { (own, earlier) } else { (earlier, own) };
            let (from, to, mut hashes) = (older.size(), newer.size(), Vec::new());
            if from < to {
                let notes = [note, own_note].map(|note| BASE64_STANDARD.encode(note.to_string())).join(",");
                let answer = get(
                    &client.with_header(&SCRIBE_CHECKPOINTS, &notes),
                    &format!("/api/v1/proofs/consistency?from={from}&to={to}"),
                )
                .await?;
                hashes = ConsistencyAnswer::read(answer).map_err(invalid)?.hashes;
                proofs.insert((from, to), ConsistencyProof::new(from, to, hashes.clone()));
            }
            if verify_consistency(from, to, older.root(), newer.root(), &hashes).is_err() {
                contradiction = Some(format!("{name} does not match the ledger's history"));
            }
        }
    }
    Ok((ConsistencyFile { proofs: proofs.into_values().collect() }, contradiction))
}
