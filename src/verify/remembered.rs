//! What a verifier remembers of a log between two visits: its keys and the newest checkpoint that held.
//!
//! Whoever can write the state file can make a verifier believe another log, so the file belongs to the one who verifies.
//! A contradiction is kept beside it, in `FILE.evidence-<16 hex digits>.json`.

use std::path::{Path, PathBuf};

use base::env::{Io, Rng};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use proof::{Hash, checkpoint::Checkpoint, key::VerifierKey, note::Note};
use serde_json::json;
use types::error::Result;

use super::state_file;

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
    /// [`Corrupt`](types::error::Code::Corrupt) when it is not one, or its own signature does not hold; [`Io`](types::error::Code::Io).
    pub fn load(io: &dyn Io, path: &Path) -> Result<Option<Self>> {
        state_file::load(io, path, Self::decode, "state file", "trust the server on first use again")
    }

    /// Puts it in the place of what the file has.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io); the file is as it was then.
    pub fn store(&self, io: &dyn Io, rng: &dyn Rng, path: &Path) -> Result<()> {
        state_file::store(io, rng, path, &state_file::encode(self, None))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        match state_file::decode(bytes, |note, keys| Ok(Checkpoint::open(note, keys)?.0))? {
            (remembered, None) => Ok(remembered),
            (_, Some(_)) => Err("the file belongs to a monitor".to_owned()),
        }
    }
}

/// What the files of a log begin with, whatever characters its origin has.
#[must_use]
pub fn file_stem(origin: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    let mut name = utf8_percent_encode(origin, ENCODED).to_string();
    if name.starts_with('.') {
        name.replace_range(..1, "%2E");
    }
    if name.len() > NAME_BYTES_MAX {
        name = format!("%{}", Hash::of(origin.as_bytes()));
    }
    name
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

/// Keeps the evidence beside the state file, and gives its file. The same evidence is kept once.
///
/// # Errors
/// [`Io`](types::error::Code::Io).
pub fn keep_evidence(io: &dyn Io, rng: &dyn Rng, state: &Path, evidence: &Evidence<'_>) -> Result<PathBuf> {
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
    state_file::store(io, rng, &path, format!("{evidence:#}\n").as_bytes())?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use base::{
        env::{read_small, real::OsRng},
        sim::SimIo,
    };
    use proof::key::Signer;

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
        let bytes = state_file::encode(&remembered(8), None);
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
            let (kept, answers) = (remembered(8), serde_json::Value::Null);
            let evidence = Evidence {
                server: "http://h:1",
                found,
                remembered: Some(&kept),
                served: "served\n",
                answers,
            };
            keep_evidence(&io, &OsRng, state, &evidence).unwrap()
        };
        let path = keep("it shrank");
        assert_eq!(keep("it shrank again"), path);
        assert_eq!(io.list(Path::new("/home")).unwrap().len(), 1);
        let evidence: serde_json::Value =
            serde_json::from_slice(&read_small(&io, &path, state_file::FILE_BYTES_MAX).unwrap()).unwrap();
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
