//! A disk that knows which calls have not returned yet. Only calls that change the disk are tracked.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::env::{File, Io, OpenMode};
use parking_lot::Mutex;

/// Cheap to clone; all clones are the same.
#[derive(Clone, Debug)]
pub struct WatchedDisk {
    io: Arc<dyn Io>,
    log_dir: Arc<Path>,
    calls: Arc<Mutex<Calls>>,
}

#[derive(Debug, Default)]
struct Calls {
    begun: u64,
    begun_in_log: u64,
    pending: BTreeMap<u64, (&'static str, Arc<Path>)>,
}

impl WatchedDisk {
    pub fn new(io: Arc<dyn Io>, log_dir: &Path) -> Self {
        Self { io, log_dir: log_dir.into(), calls: Arc::default() }
    }

    /// The oldest call that has not returned: its number, and what it does to which file.
    pub fn oldest_call(&self) -> Option<(u64, String)> {
        let calls = self.calls.lock();
        let (number, (doing, path)) = calls.pending.first_key_value()?;
        Some((*number, format!("{doing} {}", path.display())))
    }

    /// How many calls to files of the write-ahead log have begun.
    pub fn log_calls(&self) -> u64 {
        self.calls.lock().begun_in_log
    }

    fn track<T>(&self, doing: &'static str, path: Arc<Path>, call: impl FnOnce() -> T) -> T {
        let number = {
            let calls = &mut *self.calls.lock();
            calls.begun += 1;
            calls.begun_in_log += u64::from(path.parent() == Some(&*self.log_dir));
            calls.pending.insert(calls.begun, (doing, path));
            calls.begun
        };
        let result = call();
        self.calls.lock().pending.remove(&number);
        result
    }
}

// A default method would hide what the disk underneath does.
#[deny(clippy::missing_trait_methods)]
impl Io for WatchedDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.track("creating", dir.into(), || self.io.create_dir_all(dir))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.io.list(dir)
    }

    fn is_file(&self, path: &Path) -> bool {
        self.io.is_file(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if matches!(mode, OpenMode::Read | OpenMode::ReadDirect) {
            return self.io.open(path, mode);
        }
        let file = self.track("opening", path.into(), || self.io.open(path, mode))?;
        Ok(Arc::new(WatchedFile { file, path: path.into(), disk: self.clone() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.track("renaming", from.into(), || self.io.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.track("linking", from.into(), || self.io.link(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.track("removing", path.into(), || self.io.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.track("syncing", dir.into(), || self.io.sync_dir(dir))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.io.free_bytes(dir)
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.io.total_bytes(dir)
    }

    fn native_path(&self, path: &Path) -> Option<PathBuf> {
        self.io.native_path(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.io.lock(path)
    }
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn File>,
    path: Arc<Path>,
    disk: WatchedDisk,
}

impl File for WatchedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buffer, offset)
    }

    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<bool> {
        self.file.read_at_once(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.track("writing", self.path.clone(), || self.file.write_at(bytes, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.track("syncing", self.path.clone(), || self.file.sync())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.track("resizing", self.path.clone(), || self.file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<bool> {
        self.disk.track("allocating", self.path.clone(), || self.file.allocate(len))
    }

    fn writes_through(&self) -> bool {
        self.file.writes_through()
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    #[test]
    fn a_call_is_the_oldest_until_it_returns_whatever_passes_it() {
        let disk = WatchedDisk::new(Arc::new(SimIo::new(1)), Path::new("/wal"));
        disk.track("syncing", Path::new("/segments/1").into(), || {
            disk.open(Path::new("/wal/1"), OpenMode::Buffered).unwrap().sync().unwrap();
            assert_eq!(disk.oldest_call(), Some((1, "syncing /segments/1".to_owned())));
        });
        assert_eq!((disk.oldest_call(), disk.log_calls()), (None, 2));
    }
}
