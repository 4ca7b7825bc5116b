//! Whether the producer that owns a part of a spool is alive. Rust and Python hold a `flock` on a file, and Node.js listens on
//! a socket. The kernel ends either with the process.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::{
        fd::AsRawFd,
        unix::fs::{FileTypeExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use base::env::{Rng, real::OsRng};
use parking_lot::Mutex;
use tokio::net::UnixStream;

use super::names::LOCK_SUFFIX;

/// This producer, which is alive for as long as it has the lock.
pub(super) struct Owner {
    pub name: String,
    lock: Mutex<Option<File>>,
}

impl Owner {
    pub fn new() -> Self {
        Self { name: format!("{:016x}", OsRng.next_u64()), lock: Mutex::new(None) }
    }

    /// Makes the lock, unless it is there.
    pub fn hold_lock(&self, root: &Path) -> io::Result<()> {
        let (mut held, path) = (self.lock.lock(), lock_path(root, &self.name));
        if path.try_exists()? {
            return Ok(());
        }
        // The lock gets its name once it is held, so nobody takes it for a dead one.
        let unnamed = root.join(format!("{}.new", self.name));
        let lock = File::options().write(true).create_new(true).mode(0o600).open(&unnamed)?;
        let locked = lock.lock().and_then(|()| fs::rename(&unnamed, path));
        locked.inspect_err(|_| drop(fs::remove_file(&unnamed)))?;
        *held = Some(lock);
        Ok(())
    }
}

pub(super) fn lock_path(root: &Path, owner: &str) -> PathBuf {
    root.join(format!("{owner}{LOCK_SUFFIX}"))
}

/// False in any doubt. Must not be called from async code.
pub(super) fn is_dead(root: &Path, owner: &str) -> bool {
    let path = lock_path(root, owner);
    match fs::symlink_metadata(&path) {
        Err(error) => error.kind() == ErrorKind::NotFound,
        // A shared lock, so that two who look at once do not take each other for the owner.
        Ok(about) if about.is_file() => File::open(&path).is_ok_and(|lock| lock.try_lock_shared().is_ok()),
        Ok(about) if about.file_type().is_socket() => {
            connect(root, owner).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        }
        Ok(_) => false,
    }
}

fn connect(root: &Path, owner: &str) -> io::Result<()> {
    // A socket's path has at most 108 bytes.
    let folder = File::open(root)?;
    let short = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
    let path = lock_path(if cfg!(target_os = "linux") { &short } else { root }, owner);
    // A blocking call would wait for a process that is stopped.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    runtime.block_on(async { UnixStream::connect(path).await.map(drop) })
}
