//! A node's data directory: the names of its files, its lock, whose it is, and how its small files are replaced.
//!
//! The log, the segments and the index have modules of their own.

pub mod files;
pub mod identity;
pub mod last_address;
pub mod signing_key;
mod small_file;

use std::{io::ErrorKind, path::Path};

use types::error::{Code, Error, Result};

use self::files::{LOCK_FILE, RECOVERING_FILE, RESTORING_FILE};
pub use self::small_file::{SmallFile, with_checksum};
use crate::env::Io;

/// Keeps other processes out of a directory until it is dropped.
pub type Lock = Box<dyn Send + Sync>;

/// Creates a data directory that only its owner can enter. One that exists keeps its permissions.
///
/// # Errors
/// [`Code::Io`], [`Code::DiskFull`].
pub fn create(io: &dyn Io, data_dir: &Path) -> Result<()> {
    io.create_dir_all(data_dir)
        .map_err(|e| Error::io(format!("creating data directory {}", data_dir.display()), &e))
}

/// Takes a data directory for this process.
///
/// # Errors
/// [`Code::Io`], also when another process holds the lock.
pub fn lock(io: &dyn Io, data_dir: &Path) -> Result<Lock> {
    let in_dir = |what: &str| format!("{what} {}", data_dir.display());
    io.lock(&data_dir.join(LOCK_FILE)).map_err(|e| match e.kind() {
        ErrorKind::WouldBlock => Error::new(
            Code::Io,
            in_dir("another process (or a ledger already open in this process) uses the data directory")
                + ": stop it, or choose another directory",
        ),
        _ => Error::io(in_dir("locking data directory"), &e),
    })
}

/// Refuses a directory in which a restore has begun and not ended.
///
/// # Errors
/// [`Code::InvalidConfig`]; [`Code::Io`] when the disk fails.
pub fn refuse_unfinished_restore(io: &dyn Io, data_dir: &Path) -> Result<()> {
    refuse_if_marked(
        io,
        data_dir,
        RESTORING_FILE,
        "is being restored: run `scribe restore` again and let it finish",
    )
}

/// Refuses a directory in which a recovery has begun and not ended.
///
/// # Errors
/// As [`refuse_unfinished_restore`].
pub fn refuse_unfinished_recovery(io: &dyn Io, data_dir: &Path) -> Result<()> {
    refuse_if_marked(
        io,
        data_dir,
        RECOVERING_FILE,
        "is being recovered: run `scribe recover` again and let it finish",
    )
}

fn refuse_if_marked(io: &dyn Io, data_dir: &Path, marker: &str, why: &str) -> Result<()> {
    match SmallFile::new(io, data_dir, marker).exists()? {
        true => Err(Error::new(Code::InvalidConfig, format!("{} {why}", data_dir.display()))),
        false => Ok(()),
    }
}
