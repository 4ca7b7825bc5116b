//! Cosignatures: that somebody else has seen a log grow to this checkpoint, and no other history of it
//! (C2SP tlog-cosignature, Ed25519).
//!
//! ```text
//! cosignature/v1                 signed are these two lines,
//! time <seconds since 1970>
//! <the text of the checkpoint>   and the whole text of the note that the log has signed
//!
//! — <name> <base64 of key id[4] ‖ time u64 ‖ signature[64]>        a line of that note, beside the log's own
//! ```
//!
//! A key of a cosigner is another type than a log's, so that neither can be taken for the other. This module does not
//! own what a cosigner has to check before it signs.

use std::{collections::BTreeSet, fmt, str::FromStr};

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};

use super::{
    error::ProofError,
    key::{KeyId, check_key_name, parse_vkey, write_vkey},
    note::{Note, NoteSignature},
};

/// Signature type of a cosignature by Ed25519.
const COSIGNATURE_V1: u8 = 4;

/// Latest time that a cosignature can have.
const TIME_MAX: u64 = i64::MAX as u64;

/// Most witnesses that one policy names.
pub const WITNESSES_MAX: usize = 64;

fn message(time_secs: u64, text: &str) -> Vec<u8> {
    format!("cosignature/v1\ntime {time_secs}\n{text}").into_bytes()
}

/// The public key of a witness: `name+id+base64`.
#[derive(Clone, PartialEq, Eq)]
pub struct WitnessKey {
    name: String,
    id: KeyId,
    key: VerifyingKey,
}

impl WitnessKey {
    /// The name the key signs under.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its short identifier.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// Whether a signature line says that it is this key's.
    #[must_use]
    pub fn is_named_by(&self, line: &NoteSignature) -> bool {
        line.name == self.name && line.key_id == self.id
    }

    /// When this key has cosigned a text, in seconds since 1970; `None` when the line is not its signature over it.
    #[must_use]
    pub fn time_of(&self, text: &str, line: &NoteSignature) -> Option<u64> {
        let (time, signature) = line.signature.split_first_chunk().filter(|_| self.is_named_by(line))?;
        let time = Some(u64::from_be_bytes(*time)).filter(|time| *time <= TIME_MAX)?;
        let signature = Signature::from_slice(signature).ok()?;
        self.key.verify_strict(&message(time, text), &signature).is_ok().then_some(time)
    }
}

impl fmt::Display for WitnessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_vkey(f, COSIGNATURE_V1, &self.name, self.id, &self.key)
    }
}

impl fmt::Debug for WitnessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for WitnessKey {
    type Err = ProofError;

    /// Reads what `Display` writes, and no other spelling of it.
    fn from_str(text: &str) -> Result<Self, ProofError> {
        let (name, id, key) = parse_vkey(text, COSIGNATURE_V1, "the Ed25519 key of a witness")?;
        Ok(Self { name, id, key })
    }
}

/// A witness's private key and its name. Its `Debug` form shows the public half only.
#[derive(Clone)]
pub struct WitnessSigner {
    key: SigningKey,
    public: WitnessKey,
}

impl WitnessSigner {
    /// The cosigner with this secret.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for a name that a signature line cannot hold.
    pub fn from_seed(name: &str, seed: &[u8; 32]) -> Result<Self, ProofError> {
        check_key_name(name)?;
        let key = SigningKey::from_bytes(seed);
        let public = key.verifying_key();
        let id = KeyId::of(name, COSIGNATURE_V1, &public);
        Ok(Self { key, public: WitnessKey { name: name.to_owned(), id, key: public } })
    }

    /// What verifiers need to know of it.
    #[must_use]
    pub const fn key(&self) -> &WitnessKey {
        &self.public
    }

    /// Cosigns the text of a checkpoint. Whoever calls this states that it is the newest of its log at this time, and
    /// goes on from all that were cosigned before.
    #[must_use]
    pub fn cosign(&self, text: &str, time_secs: u64) -> NoteSignature {
        let time_secs = time_secs.min(TIME_MAX);
        let signature = self.key.sign(&message(time_secs, text)).to_bytes();
        NoteSignature {
            name: self.public.name.clone(),
            key_id: self.public.id,
            signature: [&time_secs.to_be_bytes()[..], &signature].concat(),
        }
    }
}

impl fmt::Debug for WitnessSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WitnessSigner({})", self.public)
    }
}

/// Which witnesses a verifier believes, and how many of them have to have cosigned a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    witnesses: Vec<WitnessKey>,
    count_min: usize,
}

impl Quorum {
    /// At least `count_min` of these witnesses; all of them where it is `None`.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for more than there are, none, more than [`WITNESSES_MAX`], and for one key under two
    /// names, which would count twice.
    pub fn new(witnesses: Vec<WitnessKey>, count_min: Option<usize>) -> Result<Self, ProofError> {
        let count = witnesses.len();
        let count_min = count_min.unwrap_or(count);
        if !(1..=count).contains(&count_min) || count > WITNESSES_MAX {
            return Err(ProofError::malformed(format!(
                "invalid quorum of {count_min} of {count} witnesses: the quorum must be between 1 and the number of \
                 witnesses (at most {WITNESSES_MAX})"
            )));
        }
        let mut keys = BTreeSet::new();
        if let Some(twice) = witnesses.iter().find(|witness| !keys.insert(witness.key.to_bytes())) {
            return Err(ProofError::malformed(format!("the key of witness {} is given twice", twice.name)));
        }
        Ok(Self { witnesses, count_min })
    }

    /// The witnesses that are believed.
    #[must_use]
    pub fn witnesses(&self) -> &[WitnessKey] {
        &self.witnesses
    }

    /// How many of them have to have cosigned.
    #[must_use]
    pub const fn count_min(&self) -> usize {
        self.count_min
    }

    /// Which of the witnesses have cosigned a note, and when, in seconds since 1970. Lines of others are ignored. It says nothing of
    /// the log's own signature: see [`Checkpoint::open`](super::checkpoint::Checkpoint::open).
    ///
    /// # Errors
    /// [`ProofError::Refused`] when they are too few, or when a line that names one of them is not its.
    pub fn check(&self, note: &Note) -> Result<Vec<(&WitnessKey, u64)>, ProofError> {
        let cosigned = self.cosigners(note)?;
        if cosigned.len() < self.count_min {
            let (needed, have) = (self.count_min, cosigned.len());
            let of = self.witnesses.len();
            return Err(ProofError::refused(format!(
                "{have} of {of} witnesses have cosigned the checkpoint ({needed} required)"
            )));
        }
        Ok(cosigned)
    }

    /// As [`Quorum::check`], however few they are.
    pub(crate) fn cosigners(&self, note: &Note) -> Result<Vec<(&WitnessKey, u64)>, ProofError> {
        let mut cosigned: Vec<(&WitnessKey, u64)> = Vec::new();
        for line in note.signatures() {
            let mut named = self.witnesses.iter().filter(|witness| witness.is_named_by(line)).peekable();
            if named.peek().is_none() {
                continue;
            }
            // The id is short: two keys of one name may share it.
            let Some(by) = named.find_map(|witness| Some((witness, witness.time_of(note.text(), line)?)))
            else {
                let (name, id) = (&line.name, line.key_id);
                return Err(ProofError::refused(format!(
                    "the cosignature of {name}+{id} does not match the signed text"
                )));
            };
            if !cosigned.iter().any(|(witness, _)| *witness == by.0) {
                cosigned.push(by);
            }
        }
        Ok(cosigned)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        Hash,
        checkpoint::Checkpoint,
        key::{Signer, VerifierKey},
    };

    fn witness(name: &str, seed: u8) -> WitnessSigner {
        WitnessSigner::from_seed(name, &[seed; 32]).unwrap()
    }

    fn note() -> (Note, VerifierKey) {
        let log = Signer::from_seed("log", &[1; 32]).unwrap();
        let note = Checkpoint::new("log", 7, Hash::of(b"root")).unwrap().sign(&log).unwrap();
        (note, log.verifier_key().clone())
    }

    /// The checkpoint and its witness of the specification's example; the witness's key is that of the public
    /// ecosystem's test vectors, so only the form can be held against it.
    #[test]
    fn lines_have_the_form_of_the_specification() {
        let line = "— witness.example.com/w1 jWbPPwAAAABkGFDLEZMHwSRaJNiIDoe9DYn/zXcrtPHeolMI5OWXEhZCB9dlrDJsX3b2oyin1nPZqhf5nNo0xUe+mbIUBkBIfZ+qnA==";
        let line: NoteSignature = line.parse().unwrap();
        assert_eq!(line.signature.len(), 8 + 64);
        assert_eq!(u64::from_be_bytes(line.signature[..8].try_into().unwrap()), 1_679_315_147);
        let ours = witness("w", 1).cosign("text\n", 1_679_315_147);
        assert_eq!(ours.signature[..8], line.signature[..8]);
    }

    #[test]
    fn what_is_signed_is_the_message_of_the_specification() {
        let signed = message(
            1_679_315_147,
            "example.com/behind-the-sofa\n20852163\nCsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=\n",
        );
        let expected = "cosignature/v1\ntime 1679315147\nexample.com/behind-the-sofa\n20852163\n\
                        CsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=\n";
        assert_eq!(signed, expected.as_bytes());
    }

    #[test]
    fn a_quorum_counts_each_witness_once_and_strangers_never() {
        let (mut note, log) = note();
        let [a, b, c] = [("a", 1), ("b", 2), ("c", 3)].map(|(name, seed)| witness(name, seed));
        let keys = || [&a, &b, &c].map(|witness| witness.key().clone()).to_vec();
        let two = Quorum::new(keys(), Some(2)).unwrap();
        assert!(matches!(two.check(&note), Err(ProofError::Refused(_))), "nobody has cosigned");
        note.add(a.cosign(note.text(), 5));
        note.add(witness("stranger", 4).cosign(note.text(), 5));
        assert!(matches!(two.check(&note), Err(ProofError::Refused(_))), "one and a stranger");
        let twice = Note::parse(format!("{note}{}\n", a.cosign(note.text(), 6)).as_bytes()).unwrap();
        assert!(matches!(two.check(&twice), Err(ProofError::Refused(_))), "one, twice");
        note.add(c.cosign(note.text(), 9));
        assert_eq!(two.check(&note).unwrap(), [(a.key(), 5), (c.key(), 9)]);
        assert!(Quorum::new(keys(), None).unwrap().check(&note).is_err(), "all of them");
        // Whoever knows nothing of witnesses goes on as before.
        assert_eq!(Checkpoint::open(&note, &[log]).unwrap().1.len(), 1);

        note.add(b.cosign("other\n", 5));
        assert!(matches!(two.check(&note), Err(ProofError::Refused(_))), "a wrong line spoils the note");
    }

    #[test]
    fn policies_that_cannot_be_meant_are_refused() {
        let key = |name| witness(name, 1).key().clone();
        for (witnesses, count_min) in [
            (vec![], None),
            (vec![key("a")], Some(0)),
            (vec![key("a")], Some(2)),
            (vec![key("a"), key("b")], Some(1)),
        ] {
            assert!(Quorum::new(witnesses.clone(), count_min).is_err(), "{witnesses:?} {count_min:?}");
        }
    }

    #[test]
    fn keys_of_logs_and_of_witnesses_are_not_mixed_up() {
        let (log, cosigner) = (Signer::from_seed("x", &[1; 32]).unwrap(), witness("x", 1));
        let (log, cosigner) = (log.verifier_key().to_string(), cosigner.key().to_string());
        assert!(
            log.parse::<WitnessKey>().unwrap_err().to_string().contains("not the Ed25519 key of a witness")
        );
        assert!(cosigner.parse::<VerifierKey>().is_err());
        assert_eq!(cosigner.parse::<WitnessKey>().unwrap().to_string(), cosigner);
        assert_eq!(log.parse::<VerifierKey>().unwrap().to_string(), log);
    }

    proptest! {
        #[test]
        fn cosignatures_hold_for_one_text_time_and_key(seed: [u8; 32], time in 0..=TIME_MAX, bit in 0usize..(72 * 8)) {
            let (note, _) = note();
            let witness = WitnessSigner::from_seed("w", &seed).unwrap();
            let mut line = witness.cosign(note.text(), time);
            prop_assert_eq!(witness.key().time_of(note.text(), &line), Some(time));
            prop_assert_eq!(witness.key().time_of("log\n8\n", &line), None);
            prop_assert_eq!(self::witness("w", 1).key().time_of(note.text(), &line), None);
            line.signature[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(witness.key().time_of(note.text(), &line), None);
        }
    }
}
