//! The key that this member signs checkpoints with.
//!
//! ```text
//! data_dir/signing.key     "scribe signing key 1\n", then the Ed25519 seed, base64, and a line end; mode 0600
//! ```
//!
//! Drawn once, at the first start, or by the restore that makes the directory; never part of a backup. Whoever has it can sign in this member's name, and
//! whoever loses it gets a new one under the same name, which verifiers have to be told of.

use std::path::Path;

use base64::{Engine, prelude::BASE64_STANDARD};
use proof::key::Signer;
use types::error::{Code, Error, Result};

use super::{SmallFile, files::SIGNING_KEY_FILE};
use crate::env::Env;

const HEADER: &str = "scribe signing key 1\n";

/// The key of a data directory, drawn if there is none, for signing under `origin`.
///
/// # Errors
/// [`Code::Corrupt`] when the file is not a key; [`Code::Io`]; [`Code::InvalidConfig`] for an origin that cannot
/// name a key.
pub fn open(env: &Env, data_dir: &Path, origin: &str) -> Result<Signer> {
    let file = SmallFile::new(&*env.io, data_dir, SIGNING_KEY_FILE);
    let seed = match file.read()? {
        Some(bytes) => decode(&bytes, &file.path())?,
        None => draw(env, file)?,
    };
    Signer::from_seed(origin, &seed).map_err(|error| {
        Error::new(
            Code::InvalidConfig,
            format!("ledger.origin = {origin:?} is not a valid signing key name: {error}"),
        )
    })
}

fn decode(bytes: &[u8], path: &Path) -> Result<[u8; 32]> {
    let text = std::str::from_utf8(bytes).ok();
    let digits = text.and_then(|text| text.strip_prefix(HEADER)).and_then(|text| text.strip_suffix('\n'));
    let seed = digits.and_then(|digits| BASE64_STANDARD.decode(digits).ok());
    seed.and_then(|seed| seed.try_into().ok()).ok_or_else(|| {
        Error::new(
            Code::Corrupt,
            format!(
                "{} is damaged: restore it from a backup, or remove it to generate a new key and give verifiers the new \
                 public key",
                path.display()
            ),
        )
    })
}

fn draw(env: &Env, file: SmallFile<'_>) -> Result<[u8; 32]> {
    let words: [[u8; 8]; 4] = std::array::from_fn(|_| env.rng.next_u64().to_le_bytes());
    let seed: [u8; 32] = std::array::from_fn(|n| words[n / 8][n % 8]);
    let path = file.path();
    crate::info!(path = %path.display(), "generated a new signing key; update any verifiers that pin an older one");
    file.replace_secret(format!("{HEADER}{}\n", BASE64_STANDARD.encode(seed)).as_bytes())?;
    Ok(seed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::env::real::real_env;

    #[test]
    fn a_key_is_drawn_once_and_is_nobody_elses_to_read() {
        let (env, dir) = (real_env(), tempfile::tempdir().unwrap());
        let key = open(&env, dir.path(), "log").unwrap().verifier_key().clone();
        assert_eq!(*open(&env, dir.path(), "log").unwrap().verifier_key(), key);
        let path = dir.path().join(SIGNING_KEY_FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.len(), HEADER.len() + 45);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        for damaged in
            ["", &text[1..], &text[..text.len() - 1], &text.replace('\n', "\n\n"), &format!("{text}x")]
        {
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(open(&env, dir.path(), "log").unwrap_err().code(), Code::Corrupt, "{damaged:?}");
        }
        let other = tempfile::tempdir().unwrap();
        assert_ne!(*open(&env, other.path(), "log").unwrap().verifier_key(), key);
        assert_eq!(open(&env, other.path(), "a+b").unwrap_err().code(), Code::InvalidConfig);
    }
}
