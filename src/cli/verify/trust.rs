//! Whose signatures count for evidence and receipts: `--key`, `--keys` and `--witness`.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use serde_json::Value as Json;

use crate::{
    cli::Failure,
    proof::{cosignature::Quorum, key::VerifierKey, note::Note},
    types::TimestampMs,
    verify::keys,
};

/// More than a ledger's keys, a checkpoint or a receipt can take.
const FILE_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Trust<'a> {
    pub keys: Vec<VerifierKey>,
    /// `None` if nothing says which keys are retired.
    retired: Option<Vec<String>>,
    pub quorum: Option<&'a Quorum>,
}

/// The cosignatures of trusted witnesses on one checkpoint.
#[derive(Default)]
pub(super) struct Cosigned {
    pub names: Vec<String>,
    /// When the quorum was reached; `None` if it was not.
    pub at_ms: Option<TimestampMs>,
}

impl<'a> Trust<'a> {
    pub fn new(
        given: &[VerifierKey],
        file: Option<&PathBuf>,
        quorum: Option<&'a Quorum>,
    ) -> Result<Self, Failure> {
        let mut trust = Self { keys: given.to_vec(), retired: None, quorum };
        let Some(path) = file else { return Ok(trust) };
        let invalid = |why: String| {
            Failure::Usage(format!("{} is not a saved answer of /api/v1/keys: {why}", path.display()))
        };
        let document: Json =
            serde_json::from_slice(&read(path)?).map_err(|error| invalid(error.to_string()))?;
        let list =
            |name: &str| keys(document[name].clone()).map_err(|error| invalid(format!("{name}: {error}")));
        let listed = list("keys")?;
        if listed.is_empty() {
            return Err(invalid("it lists no key".to_owned()));
        }
        trust.keys.extend(listed);
        if !document["retired"].is_null() {
            trust.retired = Some(list("retired")?.iter().map(ToString::to_string).collect());
        }
        Ok(trust)
    }

    /// Those of `signers` that are retired; `None` if that is not known.
    pub fn retired_among(&self, signers: &[String]) -> Option<Vec<String>> {
        let retired = self.retired.as_ref()?;
        Some(signers.iter().filter(|signer| retired.contains(signer)).cloned().collect())
    }

    /// A removed member still has its key, and can sign anything at any time. A witness cosigns only what
    /// continues the history that it has seen, so a forgery would set it against the real ledger.
    pub fn check_current(&self, signers: &[String]) -> Result<(), Failure> {
        if self.quorum.is_some() || self.retired_among(signers).is_none_or(|retired| retired != signers) {
            return Ok(());
        }
        Err(Failure::Undecided(format!(
            "cannot tell whether the ledger made this: only retired keys signed it ({}), and whoever has such a key can \
             still sign. Ask for new evidence, or require a cosignature with --witness",
            signers.join(", ")
        )))
    }
}

/// Checks the cosignatures that `note` has. A forged one is an error, and a missing one is not.
pub(super) fn cosigned(note: &Note, quorum: Option<&Quorum>) -> Result<Cosigned, Failure> {
    let Some(quorum) = quorum else { return Ok(Cosigned::default()) };
    let found = quorum.cosigners(note).map_err(|error| Failure::Failed(format!("checkpoint: {error}")))?;
    let mut times: Vec<_> = found.iter().map(|(_, secs)| secs.saturating_mul(1_000)).collect();
    times.sort_unstable();
    Ok(Cosigned {
        names: found.iter().map(|(witness, _)| witness.name().to_owned()).collect(),
        at_ms: times.get(quorum.count_min() - 1).copied(),
    })
}

impl Cosigned {
    pub fn require(&self, quorum: Option<&Quorum>) -> Result<(), Failure> {
        let Some(quorum) = quorum.filter(|_| self.at_ms.is_none()) else { return Ok(()) };
        Err(Failure::Undecided(format!(
            "cannot tell whether others saw the same ledger: {} of {} witnesses have cosigned the checkpoint, and {} \
             are needed. A witness may have been down or late: ask again for a cosigned one",
            self.names.len(),
            quorum.witnesses().len(),
            quorum.count_min()
        )))
    }
}

/// Reads a file that the user has named.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| Failure::Usage(format!("reading {}: {error}", path.display())))?;
    Ok(bytes)
}
