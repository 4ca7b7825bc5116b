//! The key that a witness signs with.
//!
//! ```text
//! DIR/witness.key     "scribe witness key 1\n", its name, the Ed25519 seed in base64, a line each; mode 0600
//! ```
//!
//! Drawn once, under the name that is given then. Whoever has it can sign in the witness's name.

use std::{io::ErrorKind, path::Path};

use base::env::{Env, read_small, replace_secret};
use base64::{Engine, prelude::BASE64_STANDARD};
use proof::cosignature::WitnessSigner;
use types::error::{Code, Error, Result};

const FILE: &str = "witness.key";

const HEADER: &str = "scribe witness key 1\n";

/// Most bytes that are read of the file.
const FILE_BYTES_MAX: u64 = 4 << 10;

/// The key of a witness's directory, drawn if there is none, under `name`.
///
/// # Errors
/// [`Code::InvalidConfig`] when there is no key and no name for one, or the key has another name; [`Code::Corrupt`] when
/// the file is no key; [`Code::Io`].
pub(super) fn open(env: &Env, dir: &Path, name: Option<&str>) -> Result<WitnessSigner> {
    let path = dir.join(FILE);
    let wrong = |why: String| Error::new(Code::InvalidConfig, why);
    let bytes = match read_small(&*env.io, &path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let name = name.ok_or_else(|| {
                wrong(format!(
                    "{} has no witness yet: create one with --name, for example --name example.com/w1",
                    dir.display()
                ))
            })?;
            return draw(env, &path, name);
        }
        Err(error) => return Err(Error::io(format!("reading {}", path.display()), &error)),
    };
    let key = decode(&bytes).ok_or_else(|| {
        Error::new(
            Code::Corrupt,
            format!("{} is damaged: restore it from a backup, because a new key would make this a different witness", path.display()),
        )
    })?;
    match name.filter(|name| *name != key.key().name()) {
        Some(other) => Err(wrong(format!(
            "the witness in {} is {}, not {other}: each witness needs its own directory",
            dir.display(),
            key.key().name()
        ))),
        None => Ok(key),
    }
}

fn decode(bytes: &[u8]) -> Option<WitnessSigner> {
    let (name, seed) =
        std::str::from_utf8(bytes).ok()?.strip_prefix(HEADER)?.strip_suffix('\n')?.split_once('\n')?;
    WitnessSigner::from_seed(name, &BASE64_STANDARD.decode(seed).ok()?.try_into().ok()?).ok()
}

fn draw(env: &Env, path: &Path, name: &str) -> Result<WitnessSigner> {
    let words: [[u8; 8]; 4] = std::array::from_fn(|_| env.rng.next_u64().to_le_bytes());
    let seed: [u8; 32] = std::array::from_fn(|n| words[n / 8][n % 8]);
    let cosigner = WitnessSigner::from_seed(name, &seed)
        .map_err(|error| Error::new(Code::InvalidConfig, format!("invalid witness name: {error}")))?;
    let text = format!("{HEADER}{name}\n{}\n", BASE64_STANDARD.encode(seed));
    replace_secret(&*env.io, &*env.rng, path, text.as_bytes())
        .map_err(|e| Error::io(format!("writing {}", path.display()), &e))?;
    Ok(cosigner)
}
