//! Files that are ready before they are needed.
//!
//! Takes what is freed, gives files filled with zeros. A write into blocks that were written before is about twice as
//! fast as one that makes a file grow, so files are filled ahead, off the commit path where there is a thread for that,
//! and a freed file becomes a spare instead of being removed. Taking a spare into use gives it a new name with a new
//! random generation, so that the groups it still holds are dead at once.
//!
//! Large groups gain less from that than the zeros cost: a growing log would write every byte twice. So after a file of large
//! groups, the next one is only allocated. So is the rest of a file that a slow disk fills, or for which the writer waits.

use std::{
    cell::LazyCell,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::JoinHandle,
    time::Duration,
};

use base::{
    env::{AlignedBuffer, File},
    threads::{Priority, budget, give_way_to_others},
};
use crossbeam_channel::Sender;
use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use super::files::{LogDir, is_no_space};

/// Freed files kept for reuse. A burst that purges more gives the rest back to the file system.
const SPARES_MAX: usize = 4;

/// Zeros are written in pieces of this size.
const FILL_BYTES: usize = 1 << 20;

/// Groups of this average size are large, and so are those of which a file holds at most [`LARGE_GROUPS_PER_FILE`]. The first
/// write to allocated blocks costs about as much more as 64 KiB of zeros do.
const LARGE_GROUP_BYTES: u64 = 128 << 10;
const LARGE_GROUPS_PER_FILE: u64 = 4;

/// Filling may take this long, and a millisecond for every [`FILL_BYTES_PER_MS_MIN`]. On a slower disk the zeros hold up writes.
const FILL_GRACE: Duration = Duration::from_millis(250);
const FILL_BYTES_PER_MS_MIN: u64 = 32 << 10;

/// Makes files ready ahead, and keeps the freed ones.
pub(super) struct FilePool {
    filler: Arc<Filler>,
    /// The thread that fills files ahead and the way to ask it; none where everything is done in place.
    helper: Option<(Sender<()>, JoinHandle<()>)>,
}

struct Filler {
    dir: LogDir,
    bytes: u64,
    watermark: Watermark,
    spares: Mutex<Spares>,
    filled: Condvar,
    has_large_groups: AtomicBool,
    /// Whether the writer waits for the file that the helper fills.
    is_awaited: AtomicBool,
}

/// How much of the disk the pool leaves free: the room below is for what was admitted before.
#[derive(Clone, Debug)]
pub(super) struct Watermark {
    pub(super) free_bytes_min: u64,
    /// Set while that kept a spare from being made: the log grows no further then, and should not have to.
    pub(super) held_back: Arc<AtomicBool>,
}

#[derive(Default)]
struct Spares {
    ready: Vec<PathBuf>,
    /// Whether the helper is making one: whoever needs it waits.
    filling: bool,
}

impl FilePool {
    /// Gives files of `bytes`. Takes over the spares that an earlier run left.
    pub(super) fn new(
        dir: LogDir,
        bytes: u64,
        watermark: Watermark,
        left: Vec<PathBuf>,
        with_helper: bool,
    ) -> io::Result<Self> {
        let spares = Mutex::new(Spares { ready: left, filling: false });
        let filler = Arc::new(Filler {
            dir,
            bytes,
            watermark,
            spares,
            filled: Condvar::new(),
            has_large_groups: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
        });
        if !with_helper {
            return Ok(Self { filler, helper: None });
        }
        let (requests, requested) = crossbeam_channel::unbounded::<()>();
        let of_helper = filler.clone();
        let work = move || {
            give_way_to_others(Priority::Equal);
            requested.iter().for_each(|()| of_helper.fill_ahead());
        };
        let thread = std::thread::Builder::new().name("wal-files".into()).spawn(work)?;
        Ok(Self { filler, helper: Some((requests, thread)) })
    }

    /// Notes the average size of the latest groups, which decides how the next files are made.
    pub(super) fn expect_groups_of(&self, bytes: u64) {
        let is_large = bytes >= LARGE_GROUP_BYTES.min(self.filler.bytes / LARGE_GROUPS_PER_FILE);
        self.filler.has_large_groups.store(is_large, Relaxed);
    }

    /// Asks for a spare to be made in the background if there is none.
    pub(super) fn order(&self) {
        let Some((requests, _)) = &self.helper else { return };
        let mut spares = self.filler.spares.lock();
        if spares.ready.is_empty() && !spares.filling {
            // The helper lives as long as `self`; if it is gone the writer fills files itself.
            spares.filling = requests.send(()).is_ok();
        }
    }

    /// A filled file of at least `bytes`, and its size. Waits for the helper, or fills one here.
    pub(super) fn take(&self, bytes: u64) -> io::Result<(PathBuf, u64)> {
        if bytes > self.filler.bytes {
            return Ok((self.filler.fill(bytes)?, bytes));
        }
        let mut spares = self.filler.spares.lock();
        loop {
            if let Some(path) = spares.ready.pop() {
                return Ok((path, self.filler.bytes));
            }
            if !spares.filling {
                break;
            }
            self.filler.is_awaited.store(true, Relaxed);
            self.filler.filled.wait(&mut spares);
            self.filler.is_awaited.store(false, Relaxed);
        }
        drop(spares);
        Ok((self.filler.fill(self.filler.bytes)?, self.filler.bytes))
    }

    /// A file of just these bytes, and its size: what a start begins with. It is small, so that it is quickly filled
    /// and that a node which starts again and again does not eat its disk; the spares are for what comes after, unless
    /// the disk has room for nothing else.
    pub(super) fn take_small(&self, bytes: u64) -> io::Result<(PathBuf, u64)> {
        let error = match self.filler.fill(bytes) {
            Ok(path) => return Ok((path, bytes)),
            Err(error) => error,
        };
        if !is_no_space(&error) || bytes > self.filler.bytes {
            return Err(error);
        }
        let spare = self.filler.spares.lock().ready.pop();
        spare.map(|path| (path, self.filler.bytes)).ok_or(error)
    }

    /// Whether a freed file of this size should be kept.
    pub(super) fn wants(&self, bytes: u64) -> bool {
        bytes == self.filler.bytes && self.filler.spares.lock().ready.len() < SPARES_MAX
    }

    /// Keeps a freed file, which has this name now.
    pub(super) fn put(&self, path: PathBuf) {
        self.filler.spares.lock().ready.push(path);
    }

    /// Gives up all spares. Once this returns, the helper has no file under way.
    pub(super) fn forget_spares(&self) {
        let mut spares = self.filler.spares.lock();
        self.filler.filled.wait_while(&mut spares, |spares| spares.filling);
        spares.ready.clear();
    }

    /// How many are ready, and their bytes.
    pub(super) fn ready(&self) -> (u64, u64) {
        let count = self.filler.spares.lock().ready.len() as u64;
        (count, count * self.filler.bytes)
    }
}

impl Drop for FilePool {
    fn drop(&mut self) {
        if let Some((requests, thread)) = self.helper.take() {
            drop(requests);
            // The next start removes a file that the thread left half filled.
            let _ = thread.join();
        }
    }
}

impl Filler {
    /// What the helper does for every request. The request is answered even if the disk's code panics:
    /// the writer may be waiting for it.
    fn fill_ahead(&self) {
        let made = catch_unwind(AssertUnwindSafe(|| self.fill_above_watermark()));
        let mut spares = self.spares.lock();
        spares.filling = false;
        match made {
            Ok(Ok(path)) => spares.ready.extend(path),
            // The writer will try for itself when it needs the file, and report what it meets.
            Ok(Err(error)) => base::warn!(%error, "failed to preallocate a WAL file"),
            // The writer fills its files itself from here on, until the node has ended.
            Err(panic) => drop(self.dir.env.tasks.note("wal-files", &*panic)),
        }
        self.filled.notify_all();
    }

    fn fill_above_watermark(&self) -> io::Result<Option<PathBuf>> {
        let free = self.dir.env.io.free_bytes(&self.dir.path);
        let needed = self.watermark.free_bytes_min.saturating_add(self.bytes);
        let held_back = free.is_ok_and(|free| free < needed);
        self.watermark.held_back.store(held_back, Relaxed);
        if held_back { Ok(None) } else { self.fill(self.bytes).map(Some) }
    }

    /// Makes a file of `bytes` zeros. Its name need not be durable yet: taking it into use renames it.
    fn fill(&self, bytes: u64) -> io::Result<PathBuf> {
        let path = self.dir.spare_path();
        let made = self.dir.open(&path).and_then(|file| {
            let began = Instant::now();
            fill(&*file, bytes, |filled| {
                let is_slow =
                    began.elapsed() > FILL_GRACE + Duration::from_millis(filled / FILL_BYTES_PER_MS_MIN);
                is_slow || self.has_large_groups.load(Relaxed) || self.is_awaited.load(Relaxed)
            })
        });
        match made {
            Ok(()) => Ok(path),
            Err(error) => {
                // Half a file helps nobody, least of all on a full disk. If it cannot be removed either,
                // the next start does it.
                let _ = self.dir.env.io.remove(&path);
                Err(error)
            }
        }
    }
}

/// Writes zeros until `should_stop` says so of the bytes filled, and only allocates the rest, if the file system can.
fn fill(file: &dyn File, bytes: u64, should_stop: impl Fn(u64) -> bool) -> io::Result<()> {
    let piece = usize::try_from(bytes).unwrap_or(FILL_BYTES).min(FILL_BYTES);
    let zeros = LazyCell::new(|| AlignedBuffer::zeros(piece));
    let (mut at, mut can_allocate) = (0, true);
    while at < bytes {
        if can_allocate && should_stop(at) {
            if file.allocate(bytes)? {
                return Ok(());
            }
            can_allocate = false;
        }
        let count = (bytes - at).min(budget::disk_piece(piece) as u64);
        file.write_at(&zeros.bytes()[..count as usize], at)?;
        at += count;
    }
    file.sync()
}
