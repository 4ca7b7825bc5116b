//! Where this node was reached when it last ran (`data_dir/raft-address`): by that it knows whether it has moved.
//!
//! Advice and no promise: a file that cannot be read is as none.

use std::path::Path;

use types::error::Result;

use super::{SmallFile, files::LAST_ADDRESS_FILE};
use crate::env::Env;

/// The address, if one was noted.
#[must_use]
pub fn last_address(env: &Env, data_dir: &Path) -> Option<String> {
    let bytes = SmallFile::new(&*env.io, data_dir, LAST_ADDRESS_FILE).read().ok()??;
    String::from_utf8(bytes).ok().filter(|address| !address.is_empty())
}

/// Notes it for the next start.
///
/// # Errors
/// [`Code::Io`](types::error::Code::Io), [`Code::DiskFull`](types::error::Code::DiskFull).
pub fn note_address(env: &Env, data_dir: &Path, address: &str) -> Result<()> {
    SmallFile::new(&*env.io, data_dir, LAST_ADDRESS_FILE).replace(address.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::real::real_env;

    #[test]
    fn the_newest_is_read_back() {
        let (home, env) = (tempfile::tempdir().unwrap(), real_env());
        assert_eq!(last_address(&env, home.path()), None);
        for address in ["a-long-name.example:9001", "10.0.0.1:9"] {
            note_address(&env, home.path(), address).unwrap();
            assert_eq!(last_address(&env, home.path()).as_deref(), Some(address));
        }
    }
}
