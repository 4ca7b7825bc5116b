//! What a key looks like, and by what it is known.
//!
//! ```text
//! scribe_ | 8 characters: which key it is | _ | 43 that nobody guesses | 6: CRC-32 of all before
//! ```
//!
//! The first word lets scanners find one that was published by mistake, the sum tells a typing error from a key that is
//! not known. Nothing slower than SHA-256 guards them: 256 random bits cannot be tried out. Keys that people invent look
//! otherwise, and are taken from a configuration only.

use std::fmt;

use sha2::{Digest, Sha256};
use types::ACCESS_KEY_PREFIX;

const MARK: &str = "scribe_";
const ID_CHARS: usize = 8;
/// More than 256 bits.
const SECRET_CHARS: usize = 43;
const SUM_CHARS: usize = 6;
const CHARS: usize = MARK.len() + ID_CHARS + 1 + SECRET_CHARS + SUM_CHARS;

const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Shorter ones that somebody has invented may be guessed.
const INVENTED_CHARS_MIN: usize = 20;

/// What a key is known by; the key cannot be made of it.
pub type KeyHash = [u8; 32];

/// The hash that tables hold: `printf %s KEY | sha256sum`.
#[must_use]
pub fn hash(key: &[u8]) -> KeyHash {
    Sha256::digest(key).into()
}

/// [`hash`] in hex.
#[must_use]
pub fn hash_hex(key: &str) -> String {
    hex::encode(hash(key.as_bytes()))
}

pub(super) fn parse_hash(text: &str) -> Option<KeyHash> {
    let mut hash = KeyHash::default();
    hex::decode_to_slice(text, &mut hash).ok()?;
    Some(hash)
}

/// The public part of a generated key, by which it is listed and revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub(super) [u8; ID_CHARS]);

impl KeyId {
    /// The id of the key that a leader makes when there is no admin. It is fixed, so that two leaders make one key.
    pub const FIRST_ADMIN: Self = Self(*b"00000000");

    /// A new id, from a source of random bytes.
    pub fn generate(mut random: impl FnMut() -> u8) -> Self {
        Self(std::array::from_fn(|_| random_char(&mut random)))
    }

    /// Reads an id.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        text.try_into().ok().filter(|_| text.iter().all(u8::is_ascii_alphanumeric)).map(Self)
    }

    /// The id within a generated key.
    #[must_use]
    pub fn of(key: &[u8]) -> Option<Self> {
        Self::parse(key.strip_prefix(MARK.as_bytes())?.get(..ID_CHARS)?)
    }

    /// The ledger key of its record.
    #[must_use]
    pub fn ledger_key(self) -> Vec<u8> {
        [ACCESS_KEY_PREFIX, &self.0].concat()
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

/// A new key, from a source of random bytes.
pub fn generate(mut random: impl FnMut() -> u8) -> String {
    generate_with_id(KeyId::generate(&mut random), random)
}

/// As [`generate`], with this id.
pub fn generate_with_id(id: KeyId, mut random: impl FnMut() -> u8) -> String {
    let mut key = format!("{MARK}{id}_");
    key.extend((0..SECRET_CHARS).map(|_| char::from(random_char(&mut random))));
    let sum = sum(&key);
    key + &sum
}

fn random_char(random: &mut impl FnMut() -> u8) -> u8 {
    loop {
        // Bytes above the last whole multiple of 62 would make some characters more frequent.
        let byte = usize::from(random());
        if byte < ALPHABET.len() * 4 {
            return ALPHABET[byte % ALPHABET.len()];
        }
    }
}

/// Looks at a key without knowing any.
///
/// # Errors
/// A sentence that says what is wrong with it.
pub fn check(key: &str) -> Result<(), &'static str> {
    if key.is_empty() {
        return Err("the key is empty");
    }
    if !key.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',') {
        return Err("the key must be ASCII, with no spaces and no commas");
    }
    if key.bytes().all(|byte| byte == b'*') {
        return Err("the key was redacted (***): use the real key");
    }
    let is_whole = !key.starts_with(MARK)
        || key.len() == CHARS
            && key.split_at_checked(CHARS - SUM_CHARS).is_some_and(|(of, is)| sum(of) == is);
    if is_whole { Ok(()) } else { Err("part of the key is missing or mistyped (checksum mismatch)") }
}

/// Whether a key that was checked may be guessed by trying.
#[must_use]
pub fn is_weak(key: &str) -> bool {
    !key.starts_with(MARK) && key.len() < INVENTED_CHARS_MIN
}

fn sum(text: &str) -> String {
    let mut rest = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, text.as_bytes());
    let mut chars = [b'0'; SUM_CHARS];
    for char in chars.iter_mut().rev() {
        *char = ALPHABET[(rest % 62) as usize];
        rest /= 62;
    }
    chars.into_iter().map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> String {
        let mut byte = 0u8;
        generate(|| {
            byte = byte.wrapping_add(59);
            byte
        })
    }

    /// People keep them: the shape and the sum never change.
    #[test]
    fn a_key_has_its_shape_and_one_wrong_character_is_noticed() {
        let key = key();
        assert_eq!(key, "scribe_xurodaXU_JGDAwtqncZWTIFC9vspmbYVSHEB8urolaXURGDA7tqn1AEtnb");
        assert_eq!(check(&key), Ok(()));
        for at in 0..key.len() {
            let mut wrong = key.clone().into_bytes();
            wrong[at] = if wrong[at] == b'x' { b'y' } else { b'x' };
            let wrong = String::from_utf8(wrong).unwrap();
            // Without its first word it is one that somebody may have invented.
            assert_eq!(check(&wrong).is_err(), at >= MARK.len(), "{wrong}");
            assert_eq!(check(&key[..at]).is_err(), at == 0 || at >= MARK.len(), "{at}");
        }
    }

    #[test]
    fn invented_keys_are_taken_unless_no_header_can_carry_them() {
        assert_eq!(check("correct-horse-battery"), Ok(()));
        assert!(is_weak("hunter2") && !is_weak("correct-horse-battery") && !is_weak(&key()));
        for bad in ["", "a b", "a,b", "schlüssel", "***", "a\n"] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_hash_is_that_of_sha256sum() {
        let hex: String = hex::encode(hash(b"abc"));
        assert_eq!(hex, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    }
}
