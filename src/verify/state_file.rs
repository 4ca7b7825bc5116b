//! The file in which a verifier or a monitor keeps its newest checkpoint.
//!
//! ```text
//! { "format": 1, "origin": "scribe/…/1", "keys": [vkey, …], "checkpoint": the signed note }
//! ```
//!
//! If only retired keys have signed the note, `"retired"` lists them. They verify that note and no other. A monitor adds
//! `"checked"`, the frontier of the leaves that it has checked, in hex.
//!
//! The file is replaced atomically, so a crash leaves the previous checkpoint.

use std::{io::ErrorKind, path::Path};

use base::env::{Io, Rng, read_small, replace_small};
use proof::{ProofError, checkpoint::Checkpoint, key::VerifierKey, note::Note};
use serde::{Deserialize, Serialize};
use serde_json::json;
use types::error::{Code, Error, Result};

use super::Remembered;

const FORMAT: u32 = 1;

/// Most bytes that are read of a state file: the longest note, escaped, and its keys.
pub(super) const FILE_BYTES_MAX: u64 = 8 << 20;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    origin: String,
    keys: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    retired: Vec<String>,
    checkpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    checked: Option<String>,
}

pub(super) fn encode(remembered: &Remembered, checked: Option<String>) -> Vec<u8> {
    let stored = Stored {
        format: FORMAT,
        origin: remembered.checkpoint().origin().to_owned(),
        keys: remembered.keys().iter().map(ToString::to_string).collect(),
        retired: remembered.retired.iter().map(ToString::to_string).collect(),
        checkpoint: remembered.note().to_owned(),
        checked,
    };
    format!("{}\n", json!(stored)).into_bytes()
}

/// Returns the state and the field `checked`. `open` verifies the note against the file's keys.
pub(super) fn decode(
    bytes: &[u8],
    open: impl FnOnce(&Note, &[VerifierKey]) -> Result<Checkpoint, ProofError>,
) -> Result<(Remembered, Option<String>), String> {
    let stored: Stored = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
    if stored.format != FORMAT {
        return Err(format!("unsupported format {}, expected {FORMAT}", stored.format));
    }
    let keys = stored.keys.iter().chain(&stored.retired).map(|key| key.parse::<VerifierKey>());
    let keys = keys.collect::<Result<Vec<_>, _>>().map_err(|e| e.to_string())?;
    let checkpoint = Note::parse(stored.checkpoint.as_bytes()).and_then(|note| open(&note, &keys));
    let checkpoint = checkpoint.map_err(|e| e.to_string())?;
    if checkpoint.origin() != stored.origin {
        return Err("the checkpoint belongs to another log".to_owned());
    }
    let retired = keys[stored.keys.len()..].to_vec();
    Ok((Remembered::new(keys, stored.checkpoint, checkpoint).without(&retired), stored.checked))
}

/// Reads the file, if it exists. The error for a damaged file names its `kind`, and what removing it would do.
pub(super) fn load<T>(
    io: &dyn Io,
    path: &Path,
    decode: fn(&[u8]) -> Result<T, String>,
    kind: &str,
    removal_effect: &str,
) -> Result<Option<T>> {
    let name = path.display();
    match read_small(io, path, FILE_BYTES_MAX) {
        Ok(bytes) => decode(&bytes).map(Some).map_err(|why| {
            let advice = format!("restore it, or remove it to {removal_effect}");
            Error::new(Code::Corrupt, format!("{name} is not a valid {kind} ({why}): {advice}"))
        }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(format!("reading {name}"), &error)),
    }
}

pub(super) fn store(io: &dyn Io, rng: &dyn Rng, path: &Path, bytes: &[u8]) -> Result<()> {
    replace_small(io, rng, path, bytes).map_err(|e| Error::io(format!("writing {}", path.display()), &e))
}
