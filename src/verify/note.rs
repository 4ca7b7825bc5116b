//! A checkpoint that the records of a directory or an archive are compared with.

use proof::{
    Hash, ProofError,
    checkpoint::Checkpoint,
    key::VerifierKey,
    note,
    signed_by::{SignedBy, UnknownSigners},
};
use types::error::{Code, Error, Result};

/// A signed checkpoint that the records have to agree with.
#[derive(Clone, Debug)]
pub struct Note {
    name: String,
    pub(super) checkpoint: Checkpoint,
    /// The trusted keys that signed it.
    signers: Vec<String>,
    /// Who claims to have signed it, if no trusted key has.
    unknown: Option<UnknownSigners>,
    /// An archive's, of which a newer one covers the same records: a report counts it.
    pub(super) is_earlier: bool,
}

impl Note {
    /// Reads a note and checks its signature. `name` is what a report calls it.
    ///
    /// # Errors
    /// [`ProofError`] when it is no checkpoint, or none that one of the keys has signed.
    pub fn read(name: &str, bytes: &[u8], keys: &[VerifierKey]) -> Result<Self, ProofError> {
        let (checkpoint, signers) = Checkpoint::open(&note::Note::parse(bytes)?, keys)?;
        let signers = signers.into_iter().map(label).collect();
        Ok(Self { name: name.to_owned(), checkpoint, signers, unknown: None, is_earlier: false })
    }

    /// As [`Note::read`], but takes a checkpoint of unknown keys, too. The records have to agree with such a checkpoint, and a
    /// report does not count it.
    #[doc(hidden)]
    pub fn read_any(name: &str, bytes: &[u8], keys: &[VerifierKey]) -> Result<Self, ProofError> {
        let (checkpoint, signed_by) = SignedBy::check(&note::Note::parse(bytes)?, keys)?;
        let (signers, unknown) = match signed_by {
            SignedBy::Trusted(keys) => (keys.into_iter().map(label).collect(), None),
            SignedBy::Unknown(unknown) => (Vec::new(), Some(unknown)),
        };
        Ok(Self { name: name.to_owned(), checkpoint, signers, unknown, is_earlier: false })
    }

    #[doc(hidden)]
    pub const fn size(&self) -> u64 {
        self.checkpoint.size()
    }

    #[doc(hidden)]
    pub const fn is_trusted(&self) -> bool {
        self.unknown.is_none()
    }

    #[doc(hidden)]
    pub fn is_signed_by(&self, key: &VerifierKey) -> bool {
        self.signers.contains(&label(key))
    }

    #[doc(hidden)]
    pub const fn unknown_signers(&self) -> Option<&UnknownSigners> {
        self.unknown.as_ref()
    }

    /// Marks the note as an archived checkpoint that a newer one covers.
    pub(super) fn into_earlier(self) -> Self {
        Self { is_earlier: true, ..self }
    }

    /// What a report says of it.
    pub(super) fn told(&self) -> CheckedNote {
        CheckedNote {
            name: self.name.clone(),
            origin: self.checkpoint.origin().to_owned(),
            size: self.checkpoint.size(),
            signers: self.signers.clone(),
        }
    }

    /// The log that it is of.
    #[must_use]
    pub fn origin(&self) -> &str {
        self.checkpoint.origin()
    }

    /// Checks it against the root of that many records.
    pub(super) fn check(&self, root: Option<&Hash>) -> Result<CheckedNote> {
        let size = self.checkpoint.size();
        match root {
            Some(root) if root == self.checkpoint.root() => Ok(self.told()),
            root => {
                let (name, signed) = (&self.name, self.checkpoint.root());
                let root = root.map_or("none".to_owned(), Hash::to_string);
                let what = format!(
                    "root hash mismatch: the checkpoint in {name} was signed for other records. Expected root {signed} \
                     for {size} records, got {root}"
                );
                Err(Error::new(Code::Corrupt, what))
            }
        }
    }
}

/// A signed checkpoint, and what a report says of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedNote {
    /// The checkpoint's name in the report.
    pub name: String,
    /// The log the checkpoint is of.
    pub origin: String,
    /// How many records the checkpoint covers.
    pub size: u64,
    /// The known keys that signed it, `name+id`.
    pub signers: Vec<String>,
}

fn label(key: &VerifierKey) -> String {
    format!("{}+{}", key.name(), key.id())
}
