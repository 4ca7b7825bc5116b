//! What a verifier remembers of a log between two visits: its keys and the newest checkpoint that held.
//!
//! ```text
//! { "format": 1, "origin": "scribe/…/1", "keys": [vkey, …], "checkpoint": the signed note }
//! FILE.evidence-<16 hex digits>.json     what did not fit together, once something did not
//! ```
//!
//! If only retired keys have signed the note, `"retired"` lists them. They verify that note and no other.
//!
//! Whoever can write this file can make a verifier believe another log, so that it belongs to the one who
//! verifies. It is replaced as a whole or not at all: a crash leaves the checkpoint before.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use base::env::{Io, Rng, read_small, replace_small};
use proof::{
    error::{Code, Error, Result},
    proof::{Hash, checkpoint::Checkpoint, key::VerifierKey, note::Note},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

const FORMAT: u32 = 1;

/// Most bytes that are read of a state file: the longest note, escaped, and its keys.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Longest file name that is made of an origin as it is.
const NAME_BYTES_MAX: usize = 120;

/// The newest checkpoint that a verifier has accepted, kept on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remembered {
    keys: Vec<VerifierKey>,
    /// Not trusted: kept only if `note` cannot be verified without them.
    pub(super) retired: Vec<VerifierKey>,
    note: String,
    checkpoint: Checkpoint,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format: u32,
    origin: String,
    keys: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    retired: Vec<String>,
    checkpoint: String,
}

impl Remembered {
    /// What is to be remembered of a note that these keys vouch for.
    pub(super) const fn new(keys: Vec<VerifierKey>, note: String, checkpoint: Checkpoint) -> Self {
        Self { keys, retired: Vec::new(), note, checkpoint }
    }

    /// Stops trusting the `retired` keys.
    #[doc(hidden)]
    #[must_use]
    pub fn without(mut self, retired: &[VerifierKey]) -> Self {
        self.keys.retain(|key| !retired.contains(key));
        let note = Note::parse(self.note.as_bytes());
        if !note.is_ok_and(|note| Checkpoint::open(&note, &self.keys).is_ok()) {
            self.retired = retired.to_vec();
        }
        self
    }

    /// The keys that are believed.
    #[must_use]
    pub fn keys(&self) -> &[VerifierKey] {
        &self.keys
    }

    /// The signed note.
    #[must_use]
    pub fn note(&self) -> &str {
        &self.note
    }

    /// The checkpoint itself.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The name of the file that remembers a log.
    #[must_use]
    pub fn file_name(origin: &str) -> String {
        file_stem(origin) + ".json"
    }

    /// Reads a state file; none when there is none.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when it is not one, or its own signature does not hold; [`Code::Io`].
    pub fn load(io: &dyn Io, path: &Path) -> Result<Option<Self>> {
        let bytes = match read_small(io, path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io(format!("reading {}", path.display()), &error)),
        };
        Self::decode(&bytes).map(Some).map_err(|why| {
            let what = format!(
                "{} is not a valid state file ({why}): restore it, or remove it to trust the server on first use again",
                path.display()
            );
            Error::new(Code::Corrupt, what)
        })
    }

    /// Puts it in the place of what the file has.
    ///
    /// # Errors
    /// [`Code::Io`]; the file is as it was then.
    pub fn store(&self, io: &dyn Io, rng: &dyn Rng, path: &Path) -> Result<()> {
        replace_small(io, rng, path, &self.encode())
            .map_err(|e| Error::io(format!("writing {}", path.display()), &e))
    }

    fn encode(&self) -> Vec<u8> {
        let stored = Stored {
            format: FORMAT,
            origin: self.checkpoint.origin().to_owned(),
            keys: self.keys.iter().map(ToString::to_string).collect(),
            retired: self.retired.iter().map(ToString::to_string).collect(),
            checkpoint: self.note.clone(),
        };
        let mut bytes = json!(stored).to_string().into_bytes();
        bytes.push(b'\n');
        bytes
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let stored: Stored = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
        if stored.format != FORMAT {
            return Err(format!("unsupported format {}, expected {FORMAT}", stored.format));
        }
        let (keys, retired) = (parse_keys(&stored.keys)?, parse_keys(&stored.retired)?);
        let keys = [&keys[..], &retired].concat();
        let opened = Note::parse(stored.checkpoint.as_bytes())
            .and_then(|note| Checkpoint::open(&note, &keys).map(|(checkpoint, _)| checkpoint));
        let checkpoint = opened.map_err(|e| e.to_string())?;
        if checkpoint.origin() != stored.origin {
            return Err("the checkpoint belongs to another log".to_owned());
        }
        Ok(Self::new(keys, stored.checkpoint, checkpoint).without(&retired))
    }
}

pub(super) fn parse_keys(keys: &[String]) -> Result<Vec<VerifierKey>, String> {
    keys.iter().map(|key| key.parse::<VerifierKey>().map_err(|e| e.to_string())).collect()
}

/// What the files of a log begin with, whatever characters its origin has.
#[must_use]
pub fn file_stem(origin: &str) -> String {
    let mut name = String::new();
    for byte in origin.bytes() {
        let is_plain =
            byte.is_ascii_alphanumeric() || b"-_".contains(&byte) || (byte == b'.' && !name.is_empty());
        if is_plain { name.push(char::from(byte)) } else { name.push_str(&format!("%{byte:02X}")) }
    }
    if name.len() > NAME_BYTES_MAX {
        name = format!("%{}", Hash::of(origin.as_bytes()));
    }
    name
}

/// Keeps what a server has signed and what contradicts it, beside the state file; the same evidence is kept
/// once. Gives its file.
///
/// # Errors
/// [`Code::Io`].
pub fn keep_evidence(
    io: &dyn Io,
    rng: &dyn Rng,
    state: &Path,
    server: &str,
    found: &str,
    remembered: Option<&Remembered>,
    served: &str,
) -> Result<PathBuf> {
    let evidence = Evidence { server, found, remembered, served, answers: serde_json::Value::Null };
    keep_evidence_of(io, rng, state, &evidence)
}

/// What a server has signed and what contradicts it.
#[derive(Clone, Debug)]
pub struct Evidence<'a> {
    /// The server.
    pub server: &'a str,
    /// What is wrong, as a sentence.
    pub found: &'a str,
    /// What is remembered of its log.
    pub remembered: Option<&'a Remembered>,
    /// The checkpoint that the server shows.
    pub served: &'a str,
    /// What else it has answered, by path; null where the notes say it all.
    pub answers: serde_json::Value,
}

/// As [`keep_evidence`], with what else the server has answered.
///
/// # Errors
/// [`Code::Io`].
pub fn keep_evidence_of(
    io: &dyn Io,
    rng: &dyn Rng,
    state: &Path,
    evidence: &Evidence<'_>,
) -> Result<PathBuf> {
    let Evidence { server, found, remembered, served, answers } = evidence;
    let remembered = remembered.map(Remembered::note);
    let notes = json!({ "remembered": remembered, "served": served });
    let hash = Hash::of(notes.to_string().as_bytes()).to_string();
    let mut name = state.as_os_str().to_owned();
    name.push(format!(".evidence-{}.json", &hash[..16]));
    let path = PathBuf::from(name);
    let mut evidence =
        json!({ "server": server, "found": found, "remembered": remembered, "served": served });
    if !answers.is_null() {
        evidence["answers"] = answers.clone();
    }
    replace_small(io, rng, &path, format!("{evidence:#}\n").as_bytes())
        .map_err(|e| Error::io(format!("writing {}", path.display()), &e))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use base::{env::real::OsRng, sim::SimIo};
    use proof::proof::key::Signer;

    use super::*;

    fn remembered(size: u64) -> Remembered {
        let signer = Signer::from_seed("log/1", &[1; 32]).unwrap();
        let checkpoint = Checkpoint::new("log/1", size, Hash::of(&[1])).unwrap();
        let note = checkpoint.sign(&signer).unwrap().to_string();
        Remembered::new(vec![signer.verifier_key().clone()], note, checkpoint)
    }

    #[test]
    fn what_is_stored_is_remembered_and_damage_is_not_believed() {
        let (io, path) = (SimIo::new(1), Path::new("/home/state.json"));
        assert_eq!(Remembered::load(&io, path).unwrap(), None);
        for size in [7, 8] {
            remembered(size).store(&io, &OsRng, path).unwrap();
            assert_eq!(Remembered::load(&io, path).unwrap(), Some(remembered(size)));
        }
        assert_eq!(io.list(Path::new("/home")).unwrap(), ["state.json"], "no draft is left");
        let bytes = remembered(8).encode();
        for at in 0..bytes.len() {
            let mut bytes = bytes.clone();
            bytes[at] ^= 1;
            // The line end is no part of the document; everything else is.
            assert!(Remembered::decode(&bytes).is_err() || at + 1 == bytes.len(), "byte {at}");
        }
    }

    #[test]
    fn evidence_holds_both_notes_and_is_kept_once() {
        let (io, state) = (SimIo::new(1), Path::new("/home/state.json"));
        let keep = |found| {
            keep_evidence(&io, &OsRng, state, "http://h:1", found, Some(&remembered(8)), "served\n").unwrap()
        };
        let path = keep("it shrank");
        assert_eq!(keep("it shrank again"), path);
        assert_eq!(io.list(Path::new("/home")).unwrap().len(), 1);
        let evidence: serde_json::Value =
            serde_json::from_slice(&read_small(&io, &path, FILE_BYTES_MAX).unwrap()).unwrap();
        assert_eq!(evidence["remembered"], remembered(8).note());
        assert_eq!(
            (&evidence["served"], &evidence["found"]),
            (&json!("served\n"), &json!("it shrank again"))
        );
    }

    #[test]
    fn an_origin_makes_a_file_name_and_no_path() {
        assert_eq!(Remembered::file_name("scribe/a1/1"), "scribe%2Fa1%2F1.json");
        assert_eq!(Remembered::file_name("../x"), "%2E.%2Fx.json");
        assert_eq!(Remembered::file_name("a%b"), "a%25b.json");
        let long = Remembered::file_name(&"x".repeat(1_000));
        assert!(long.len() < NAME_BYTES_MAX && long.starts_with('%'), "{long}");
        assert_ne!(long, Remembered::file_name(&"x".repeat(1_001)));
    }
}
