//! The lock on a member's data directory. `scribe-node` may unlock a moment before its last threads end, since its process ends then.
//! A program goes on, and may open the directory again at once.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
};

use base::{
    data_dir::{self, Lock, files::LOCK_FILE},
    env::{File, Inodes, Io, OpenMode},
};
use types::error::Result;

/// A disk that holds the lock for as long as any task or thread can reach the disk.
pub(super) struct LockedDir {
    io: Arc<dyn Io>,
    lock_file: PathBuf,
    _lock: Lock,
    /// Dropped after the lock.
    _held: mpsc::Sender<()>,
}

impl LockedDir {
    /// Creates and locks a directory. The receiver is disconnected once the directory is unlocked.
    pub(super) fn take(io: Arc<dyn Io>, dir: &Path) -> Result<(Self, mpsc::Receiver<()>)> {
        data_dir::create(&*io, dir)?;
        let lock = data_dir::lock(&*io, dir)?;
        let (held, unlocked) = mpsc::channel();
        Ok((Self { io, lock_file: dir.join(LOCK_FILE), _lock: lock, _held: held }, unlocked))
    }
}

impl std::fmt::Debug for LockedDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LockedDir").field("lock_file", &self.lock_file).finish_non_exhaustive()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Io for LockedDir {
    fn lock(&self, path: &Path) -> io::Result<Lock> {
        if path == self.lock_file { Ok(Box::new(())) } else { self.io.lock(path) }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.io.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.io.list(dir)
    }

    fn is_file(&self, path: &Path) -> bool {
        self.io.is_file(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.io.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.io.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.io.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.io.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.io.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.io.free_bytes(dir)
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.io.total_bytes(dir)
    }

    fn inodes(&self, dir: &Path) -> Inodes {
        self.io.inodes(dir)
    }

    fn native_path(&self, path: &Path) -> Option<PathBuf> {
        self.io.native_path(path)
    }
}
