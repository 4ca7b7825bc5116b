//! Whether a trusted key has signed a checkpoint: the one place where verifiers tell an unknown signer from a false signature.
//!
//! | the checkpoint has | result | exit code |
//! |---|---|---|
//! | a valid signature of a trusted key | [`SignedBy::Trusted`] | 0, if it covers all records |
//! | an invalid signature under a trusted key's name and id | an error | 1 |
//! | neither | [`SignedBy::Unknown`] | 3 |
//!
//! Callers check hashes and kept checkpoints before they report an unknown signer. Otherwise a forger could hide a
//! contradiction by signing with a new key.

use std::fmt;

use super::{checkpoint::Checkpoint, error::ProofError, key::VerifierKey, note::Note};
use crate::terminal::printable;

/// Most unknown keys that a message names.
const NAMED_MAX: usize = 7;

/// Who has signed a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignedBy<'k> {
    /// These trusted keys, at least one.
    Trusted(Vec<&'k VerifierKey>),
    /// No trusted key. The checkpoint counts as unsigned.
    Unknown(UnknownSigners),
}

impl<'k> SignedBy<'k> {
    /// Reads a checkpoint and checks its signatures. A trusted key vouches only for the log that it is named after.
    ///
    /// # Errors
    /// [`ProofError::Refused`] for an invalid signature of a trusted key; [`ProofError::Malformed`] if the note is not a checkpoint.
    pub fn check(note: &Note, trusted: &'k [VerifierKey]) -> Result<(Checkpoint, Self), ProofError> {
        Ok(match Self::check_any_name(note, trusted)? {
            (checkpoint, Self::Trusted(keys)) if keys.iter().all(|key| key.name() != checkpoint.origin()) => {
                let unknown = UnknownSigners::of(note, checkpoint.origin());
                (checkpoint, Self::Unknown(unknown))
            }
            checked => checked,
        })
    }

    /// As [`SignedBy::check`], for other logs, whose keys need not be named after their origin.
    ///
    /// # Errors
    /// As [`SignedBy::check`].
    pub fn check_any_name(note: &Note, trusted: &'k [VerifierKey]) -> Result<(Checkpoint, Self), ProofError> {
        let keys = note.names_any(trusted).then(|| note.verify(trusted)).transpose()?;
        let checkpoint: Checkpoint = note.text().parse()?;
        let unknown = || Self::Unknown(UnknownSigners::of(note, checkpoint.origin()));
        let signed_by = keys.map_or_else(unknown, Self::Trusted);
        Ok((checkpoint, signed_by))
    }
}

/// The keys that a checkpoint claims to be signed by. Displays as "the unknown key NAME+ID".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownSigners(Vec<String>);

impl UnknownSigners {
    /// What to do about an unknown signer, as whole sentences.
    pub const ADVICE: &str = "The key may be new (after a member was replaced, a signing key was lost, or the ledger was restored), or it \
         may be a forger's. GET /api/v1/keys lists the ledger's keys. Confirm the new key with a source you trust, then \
         add it with --key or --keys";

    /// Leaves out the lines of witnesses, unless there are no others.
    fn of(note: &Note, origin: &str) -> Self {
        let has_own = note.signatures().iter().any(|line| line.name() == origin);
        let lines = note.signatures().iter().filter(|line| !has_own || line.name() == origin);
        let names = lines.map(|line| format!("{}+{}", printable(line.name().as_bytes(), 200), line.key_id()));
        Self(names.take(NAMED_MAX).collect())
    }

    /// `name+id` of each key, which is how its verifier key begins.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.0
    }
}

impl fmt::Display for UnknownSigners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the unknown key{} {}", if self.0.len() == 1 { "" } else { "s" }, self.0.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Hash, key::Signer};

    fn signer(name: &str, seed: u8) -> Signer {
        Signer::from_seed(name, &[seed; 32]).unwrap()
    }

    fn text(size: u64) -> String {
        Checkpoint::new("log", size, Hash::of(b"root")).unwrap().to_string()
    }

    #[test]
    fn a_key_of_another_name_does_not_vouch_for_a_log() {
        let (member, other) = (signer("log", 1), signer("other", 2));
        let mut note = Note::sign(text(1), &member).unwrap();
        note.add(other.sign(&text(1)));
        let trusted = [other.verifier_key().clone()];
        let SignedBy::Unknown(unknown) = SignedBy::check(&note, &trusted).unwrap().1 else {
            panic!("trusted")
        };
        assert_eq!(unknown.to_string(), format!("the unknown key log+{}", member.verifier_key().id()));
        assert_eq!(
            SignedBy::check_any_name(&note, &trusted).unwrap().1,
            SignedBy::Trusted(vec![&trusted[0]])
        );
    }

    proptest! {
        #[test]
        fn only_trusted_keys_decide(lines in prop::collection::vec(any::<(bool, bool)>(), 0..4)) {
            let mut note = Note::sign(text(1), &signer("log", 9)).unwrap();
            let mut trusted = Vec::new();
            for (seed, &(is_trusted, is_valid)) in (0..).zip(&lines) {
                let member = signer("log", seed);
                note.add(member.sign(&text(if is_valid { 1 } else { 2 })));
                trusted.extend(is_trusted.then(|| member.verifier_key().clone()));
            }
            match SignedBy::check(&note, &trusted) {
                Err(_) => prop_assert!(lines.contains(&(true, false))),
                Ok((_, SignedBy::Unknown(_))) => prop_assert!(trusted.is_empty()),
                Ok((_, SignedBy::Trusted(keys))) => {
                    prop_assert!(!keys.is_empty() && !lines.contains(&(true, false)));
                    prop_assert_eq!(keys, Vec::from_iter(&trusted));
                }
            }
        }
    }
}
