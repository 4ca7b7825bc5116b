//! The disks of a member: its own, and another one where the archive is.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use scribe_ledger::{
    env::{Io, OpenMode},
    sim::SimIo,
};
use support::way::{Call, Way};

pub const ARCHIVE: &str = "/archive";

/// What may happen to the way between a member and the archive.
#[derive(Debug, Default)]
pub struct Route {
    /// Nothing gets through.
    pub is_cut: AtomicBool,
    /// Only reads get through.
    pub is_read_only: AtomicBool,
    /// The member's power goes when it has changed the archive so often from now on; 0 = never.
    pub dies_after: AtomicU64,
    /// The route is cut when so many more entries have been read; 0 = never.
    pub is_cut_after_entries: AtomicU64,
    pub asked: Mutex<Asked>,
    /// The objects whose paths contain this text fail in this way, and how many calls have.
    pub refuses: Mutex<Option<(String, io::ErrorKind)>>,
    pub refusals: AtomicU64,
}

/// What a member has asked of the archive.
#[derive(Clone, Debug, Default)]
pub struct Asked {
    /// Reads, looks at sizes and listings, by their folder.
    pub requests: BTreeMap<PathBuf, u64>,
    pub entries_read: u64,
    /// How many entries had been read when the first one was written.
    pub entries_read_before_write: Option<u64>,
    /// The objects of which bytes were read.
    pub objects_read: BTreeSet<PathBuf>,
}

impl Route {
    fn count(&self, call: Call, path: &Path) {
        let (asked, kind) = (&mut *self.asked.lock(), path.extension().and_then(|kind| kind.to_str()));
        // A small object is opened twice, and read once.
        let is_large = kind.is_some_and(|kind| kind == "seg" || kind.starts_with('v'));
        if call == Call::List || call == if is_large { Call::Open(OpenMode::Read) } else { Call::Read } {
            *asked.requests.entry(path.parent().unwrap().to_owned()).or_default() += 1;
        }
        match (call, kind) {
            (Call::Read, Some("entry")) => {
                asked.entries_read += 1;
                if self.is_cut_after_entries.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1))
                    == Ok(1)
                {
                    self.is_cut.store(true, Relaxed);
                }
            }
            (Call::Link | Call::Rename, Some("entry")) => {
                asked.entries_read_before_write.get_or_insert(asked.entries_read);
            }
            (Call::Read, Some("seg")) => drop(asked.objects_read.insert(path.to_owned())),
            _ => {}
        }
    }
}

/// Paths below [`ARCHIVE`] are on a disk that may be everybody's, all others on the member's own.
#[derive(Clone, Debug)]
pub struct Disks {
    pub own: SimIo,
    pub archive: SimIo,
    pub route: Arc<Route>,
}

impl Disks {
    pub fn new(own: SimIo, archive: SimIo) -> Self {
        Self { own, archive, route: Arc::default() }
    }
}

impl Way for Disks {
    fn disk(&self, path: &Path) -> &dyn Io {
        if path.starts_with(ARCHIVE) { &self.archive } else { &self.own }
    }

    fn pass<T>(&self, call: Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if !path.starts_with(ARCHIVE) {
            return make();
        }
        let dies = |left: u64| left.checked_sub(1);
        if call.changes() && self.route.dies_after.fetch_update(Relaxed, Relaxed, dies) == Ok(1) {
            self.own.crash();
        }
        if self.own.is_down() || self.route.is_cut.load(Relaxed) {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the archive is not reached"));
        }
        if call.changes() && self.route.is_read_only.load(Relaxed) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if let Some((text, kind)) = &*self.route.refuses.lock()
            && path.to_string_lossy().contains(text)
        {
            self.route.refusals.fetch_add(1, Relaxed);
            return Err((*kind).into());
        }
        self.route.count(call, path);
        make()
    }
}

/// A disk for whoever only looks: no accident that waits for a change happens to it.
#[derive(Debug)]
pub struct ReadOnly<I>(pub I);

impl<I: Io + 'static> Way for ReadOnly<I> {
    fn disk(&self, _: &Path) -> &dyn Io {
        &self.0
    }

    fn pass<T>(&self, call: Call, _: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match call {
            Call::Open(OpenMode::Read) | Call::List | Call::FreeBytes | Call::Read | Call::Len => make(),
            _ => Err(io::ErrorKind::ReadOnlyFilesystem.into()),
        }
    }
}
