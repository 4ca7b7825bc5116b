//! A disk that knows which calls have not returned yet. Only calls that change a file which writes wait for are tracked:
//! a late search filter or cache is no stall.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    data_dir::files::{HIGH_WATER_FILE, REMOVALS_CHECKPOINT_FILE, SEGMENTS_DIR, WAL_DIR},
    env::{File, Inodes, Io, OpenMode},
};
use parking_lot::Mutex;
use tokio::time::Instant;

/// What the log and the seal write in the data directory. Temporary files begin with these names, too.
const WATCHED: [&str; 4] = [WAL_DIR, SEGMENTS_DIR, HIGH_WATER_FILE, REMOVALS_CHECKPOINT_FILE];

/// The time of a smaller call says more about the disk's latency than about its rate.
const MEASURED_BYTES_MIN: u64 = 128 << 10;

/// A slower call has hung, and must not delay noticing the next hang.
const BYTES_PER_SEC_MIN: f64 = 256.0 * 1024.0;

/// A call may be so many times slower than the last one measured, because others share the disk with it.
const SLOWER_MAX: f64 = 4.0;
const ALLOWANCE_MAX: Duration = Duration::from_secs(55);

/// Cheap to clone; all clones are the same.
#[derive(Clone, Debug)]
pub struct WatchedDisk {
    io: Arc<dyn Io>,
    data_dir: Arc<Path>,
    log_dir: Arc<Path>,
    calls: Arc<Mutex<Calls>>,
}

#[derive(Debug, Default)]
struct Calls {
    begun: u64,
    begun_in_log: u64,
    pending: BTreeMap<u64, (&'static str, Arc<Path>)>,
    /// What the pending calls have to put on the disk.
    pending_bytes: u64,
    /// Of the last large call.
    secs_per_byte: f64,
}

impl WatchedDisk {
    pub fn new(io: Arc<dyn Io>, data_dir: &Path) -> Self {
        Self { io, data_dir: data_dir.into(), log_dir: data_dir.join(WAL_DIR).into(), calls: Arc::default() }
    }

    fn is_watched(&self, path: &Path) -> bool {
        path.strip_prefix(&self.data_dir).is_ok_and(|below| {
            let below = below.as_os_str().as_encoded_bytes();
            below.is_empty() || WATCHED.iter().any(|name| below.starts_with(name.as_bytes()))
        })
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

    /// How long the bytes of the pending calls may take at the disk's measured rate. A slow disk is not a stalled one.
    pub fn allowance(&self) -> Duration {
        let calls = self.calls.lock();
        let secs = calls.pending_bytes as f64 * calls.secs_per_byte * SLOWER_MAX;
        Duration::from_secs_f64(secs.min(ALLOWANCE_MAX.as_secs_f64()))
    }

    fn track<T>(&self, doing: &'static str, path: Arc<Path>, call: impl FnOnce() -> T) -> T {
        if self.is_watched(&path) { self.track_bytes(doing, path, 0, call) } else { call() }
    }

    fn track_bytes<T>(
        &self,
        doing: &'static str,
        path: Arc<Path>,
        bytes: u64,
        call: impl FnOnce() -> T,
    ) -> T {
        let began = (bytes >= MEASURED_BYTES_MIN).then(Instant::now);
        let number = {
            let calls = &mut *self.calls.lock();
            calls.begun += 1;
            calls.pending_bytes += bytes;
            calls.begun_in_log += u64::from(path.parent() == Some(&*self.log_dir));
            calls.pending.insert(calls.begun, (doing, path));
            calls.begun
        };
        let result = call();
        let calls = &mut *self.calls.lock();
        calls.pending.remove(&number);
        calls.pending_bytes -= bytes;
        if let Some(began) = began {
            calls.secs_per_byte = (began.elapsed().as_secs_f64() / bytes as f64).min(1.0 / BYTES_PER_SEC_MIN);
        }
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
        if matches!(mode, OpenMode::Read | OpenMode::ReadDirect) || !self.is_watched(path) {
            return self.io.open(path, mode);
        }
        let file = self.track("opening", path.into(), || self.io.open(path, mode))?;
        Ok(Arc::new(WatchedFile {
            file,
            path: path.into(),
            disk: self.clone(),
            unsynced_bytes: AtomicU64::new(0),
        }))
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

    fn inodes(&self, dir: &Path) -> Inodes {
        self.io.inodes(dir)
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
    /// What the next sync has to write.
    unsynced_bytes: AtomicU64,
}

impl File for WatchedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buffer, offset)
    }

    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<bool> {
        self.file.read_at_once(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let (now, later) = if self.file.writes_through() { (bytes.len(), 0) } else { (0, bytes.len()) };
        self.unsynced_bytes.fetch_add(later as u64, Relaxed);
        self.disk.track_bytes("writing", self.path.clone(), now as u64, || self.file.write_at(bytes, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.track_bytes("syncing", self.path.clone(), self.unsynced_bytes.swap(0, Relaxed), || {
            self.file.sync()
        })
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
        let disk = WatchedDisk::new(Arc::new(SimIo::new(1)), Path::new("/"));
        disk.track("syncing", Path::new("/segments/1").into(), || {
            disk.open(Path::new("/wal/1"), OpenMode::Buffered).unwrap().sync().unwrap();
            assert_eq!(disk.oldest_call(), Some((1, "syncing /segments/1".to_owned())));
        });
        assert_eq!((disk.oldest_call(), disk.log_calls()), (None, 2));
    }

    /// One late sync of a search filter, on a thread of the lowest priority, made a node refuse writes and reads.
    #[test]
    fn only_the_files_that_writes_wait_for_are_watched() {
        for (name, calls) in
            [("search/a", 0), ("cold.cache", 0), ("segments/a", 4), ("wal/a", 4), ("proven.new", 4)]
        {
            let disk = WatchedDisk::new(Arc::new(SimIo::new(1)), Path::new("/data"));
            let path = Path::new("/data").join(name);
            let file = disk.open(&path, OpenMode::Buffered).unwrap();
            file.write_at(b"bytes", 0).and_then(|()| file.sync()).and_then(|()| disk.remove(&path)).unwrap();
            assert_eq!(disk.calls.lock().begun, calls, "{name}");
        }
    }

    /// Writes of 4 MiB to a disk of 1 MiB/s were taken for stalls, and everything in flight got 504.
    #[test]
    fn large_calls_to_a_slow_disk_get_the_time_that_their_bytes_need() {
        let disk = WatchedDisk::new(Arc::new(SimIo::new(1)), Path::new("/"));
        let allowed = |secs_per_mib: f64, bytes| {
            disk.calls.lock().secs_per_byte = secs_per_mib / f64::from(1 << 20);
            disk.track_bytes("writing", Path::new("/wal/1").into(), bytes, || disk.allowance().as_secs())
        };
        let cases = [(0.01, 4 << 20), (1.0, 4 << 20), (1.0, 4 << 10), (60.0, 4 << 20)];
        assert_eq!(cases.map(|(secs_per_mib, bytes)| allowed(secs_per_mib, bytes)), [0, 16, 0, 55]);
        assert_eq!(disk.allowance(), Duration::ZERO);
    }
}
