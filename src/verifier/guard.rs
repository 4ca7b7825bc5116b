//! The files that no command's output may replace, because a verdict rests on them.

use std::path::{Path, PathBuf};

use proof::evidence::{
    Bundle, CHECKPOINT_FILE, CLOCK_WARNING_FILE, CONSISTENCY_FILE, Directory, FILES, KeptCheckpoint,
    PROOF_FILE, Trust, is_bundle,
};

use crate::{read, replace};

/// A larger file is not read to find out what it is.
const READ_BYTES_MAX: u64 = 1 << 20;

/// The file that writing to `path` would replace or create, with all links resolved.
#[must_use]
pub fn real_path(path: &Path) -> Option<PathBuf> {
    let target = std::path::absolute(replace::target(path)?).ok()?;
    Some(target.parent()?.canonicalize().ok()?.join(target.file_name()?))
}

/// Why nothing may be written to `path`, if it names a file of a bundle.
#[must_use]
pub fn of_evidence(path: &Path) -> Option<&'static str> {
    let real = real_path(path)?;
    let folder = Directory::new(real.parent()?);
    let mut names = FILES.into_iter().chain([PROOF_FILE, CONSISTENCY_FILE, CLOCK_WARNING_FILE, "README.txt"]);
    // One file with the name of a bundle's, such as proof.json, makes no bundle.
    (names.any(|name| real.ends_with(name)) && is_bundle(&folder) && folder.has(CHECKPOINT_FILE))
        .then_some("it would replace a file of the evidence")
}

/// Why no output may be written to `path`: it is a file of a bundle, or holds verifier keys or a checkpoint.
#[must_use]
pub fn of_output(path: &Path) -> Option<&'static str> {
    of_evidence(path).or_else(|| {
        let is_small = |real: &PathBuf| real.metadata().is_ok_and(|file| file.len() <= READ_BYTES_MAX);
        let bytes = read(&real_path(path).filter(is_small)?).ok()?;
        if Trust::default().add_saved_keys(&bytes).is_ok() {
            return Some("it would replace a ledger's verifier keys");
        }
        KeptCheckpoint::parse(String::new(), &bytes).ok().map(|_| "it would replace a saved checkpoint")
    })
}
