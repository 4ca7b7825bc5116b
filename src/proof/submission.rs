//! What a log sends to a witness to have a checkpoint cosigned (C2SP tlog-witness, `add-checkpoint`).
//!
//! ```text
//! old <size that the witness knows>
//! <base64 hash> …                         the consistency proof from there
//! (an empty line)
//! <the signed checkpoint>
//! ```
//!
//! This module does not own whether any of it holds.

use std::fmt;

use super::{
    Hash,
    encoding::from_decimal,
    error::ProofError,
    note::{NOTE_BYTES_MAX, Note},
};

const OLD: &str = "old ";

/// Most hashes of a consistency proof.
const HASHES_MAX: usize = 63;

/// Most bytes of a submission: a size, the proof, and the longest note.
pub const SUBMISSION_BYTES_MAX: usize = NOTE_BYTES_MAX + 64 * 64;

/// A request that a witness cosign a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Submission {
    /// Size of the checkpoint that the witness has cosigned before; 0 for none.
    pub old_size: u64,
    /// That the log goes on from there.
    pub proof: Vec<Hash>,
    /// The checkpoint, as the log has signed it.
    pub checkpoint: Note,
}

impl fmt::Display for Submission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{OLD}{}", self.old_size)?;
        self.proof.iter().try_for_each(|hash| writeln!(f, "{}", hash.to_base64()))?;
        write!(f, "\n{}", self.checkpoint)
    }
}

impl Submission {
    /// Reads what `Display` writes.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for anything else.
    pub fn parse(bytes: &[u8]) -> Result<Self, ProofError> {
        let malformed = |what: &str| ProofError::malformed(format!("invalid witness submission: {what}"));
        let text = std::str::from_utf8(bytes).map_err(|_| malformed("not UTF-8"))?;
        let (head, checkpoint) =
            text.split_once("\n\n").ok_or_else(|| malformed("no empty line before the checkpoint"))?;
        let mut lines = head.split('\n');
        let old_size = lines.next().and_then(|line| line.strip_prefix(OLD));
        let old_size =
            from_decimal(old_size.ok_or_else(|| malformed("its first line is not \"old SIZE\""))?)?;
        let proof = lines.take(HASHES_MAX + 1).map(Hash::from_base64).collect::<Result<Vec<_>, _>>()?;
        if proof.len() > HASHES_MAX {
            return Err(malformed("too many hashes for a consistency proof"));
        }
        Ok(Self { old_size, proof, checkpoint: Note::parse(checkpoint.as_bytes())? })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{checkpoint::Checkpoint, key::Signer};

    fn submission(old_size: u64, hashes: usize) -> Submission {
        let log = Signer::from_seed("log", &[1; 32]).unwrap();
        let checkpoint = Checkpoint::new("log", 9, Hash::of(b"root")).unwrap().sign(&log).unwrap();
        Submission { old_size, proof: vec![Hash::of(b"x"); hashes], checkpoint }
    }

    #[test]
    fn submissions_read_back_and_other_texts_are_refused() {
        for (old_size, hashes) in [(0, 0), (7, 3), (u64::MAX, HASHES_MAX)] {
            let text = submission(old_size, hashes).to_string();
            assert_eq!(Submission::parse(text.as_bytes()).unwrap(), submission(old_size, hashes));
        }
        let good = submission(7, 2).to_string();
        assert!(good.starts_with("old 7\n"), "{good}");
        for bad in [
            String::new(),
            good.replacen("old 7", "old 07", 1),
            good.replacen("old 7", "old -7", 1),
            good.replacen("old 7", "Old 7", 1),
            good.replacen("old 7", "old  7", 1),
            good.replacen("old 7\n", "", 1),
            good.replacen("\n\n", "\n", 1),
            good.replacen("=\n", "\n", 1),
            good.trim_end().to_owned(),
            submission(7, HASHES_MAX + 1).to_string(),
        ] {
            assert!(Submission::parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_a_panic(text in "(old [0-9]{0,3}\n)?(.{0,9}\n){0,5}", bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            std::hint::black_box((Submission::parse(text.as_bytes()).is_ok(), Submission::parse(&bytes).is_ok()));
        }
    }
}
