//! Where `scribe` keeps what it has to remember, unless it is told otherwise.

use std::{env, path::PathBuf};

use super::Failure;

/// `~/.config/scribe/WHAT`, or where `XDG_CONFIG_HOME` says.
///
/// # Errors
/// [`Failure::Usage`] for a user without a home.
pub(super) fn directory(what: &str) -> Result<PathBuf, Failure> {
    let absolute = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
    config.map(|config| config.join("scribe").join(what)).ok_or_else(|| {
        Failure::Usage(format!("cannot save the state of {what} because HOME is not set: use --state FILE"))
    })
}
