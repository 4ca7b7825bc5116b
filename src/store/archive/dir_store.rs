//! A directory as a store: on this machine's disk, or on one that is shared.
//!
//! ```text
//! <root>/ledger.id                             an object: never changes once it has its name
//! <root>/epoch-…/segments/.tmp-<owner>-<n>     being written, or left behind by a crash
//! <root>/.lock                                 held while an object is replaced
//!
//! put_once          .tmp ─► write, or link to a file that has the bytes ─► sync ─► link to the name, which fails if it
//!                   exists ─► sync directory ─► remove .tmp
//! compare_and_set   lock ─► compare ─► .tmp ─► write ─► sync ─► rename to the name ─► sync directory
//! ```
//!
//! Retention deletes every owner's .tmp files, because it cannot tell whose writer is dead. A writer that finds its file gone
//! writes another.
//!
//! Whatever has its name is whole. Calls block the thread for as long as the disk takes, after handing its other tasks
//! on.

use std::{
    collections::BTreeSet,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    env::{File, Io, OpenMode, keep_mode, read_past_cache},
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    layout,
    name::Name,
    store::{
        Body, Object, PAGE_NAMES_MAX, PIECE_BYTES, Page, Put, RANGE_BYTES_MAX, Result, SMALL_BYTES_MAX,
        Store, StoreError, Swap, Trouble, Version, is_same,
    },
};

/// How long a replacement waits for others to be done with theirs.
const LOCK_TIME_MAX: Duration = Duration::from_secs(10);
const LOCK_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// A range of so many bytes is of somebody who reads the whole object, once.
const PAST_CACHE_BYTES_MIN: u32 = 2 << 20;

const LOCK_NAME: &str = ".lock";

/// How the names of all unfinished files begin.
const UNFINISHED: &str = ".tmp-";

/// How often a body is written whose unfinished file is deleted each time.
const WRITES_MAX: usize = 3;

/// A store in a directory.
#[derive(Debug)]
pub struct DirectoryStore {
    io: Arc<dyn Io>,
    root: PathBuf,
    place: String,
    /// How the names of its unfinished files begin.
    unfinished: String,
    next: AtomicU64,
    /// Directories that are there and without what an earlier life left behind.
    prepared: Mutex<BTreeSet<PathBuf>>,
    /// Whether the archive's marker has been read here. From then on, no folder is made where the marker is missing.
    was_marked: AtomicBool,
}

impl DirectoryStore {
    /// The store at `root`, which is made when the first object comes. `owner` is this node's id: no two processes
    /// use one directory with the same owner.
    #[must_use]
    pub fn new(io: Arc<dyn Io>, root: &Path, owner: u64) -> Self {
        Self {
            io,
            root: root.to_path_buf(),
            place: root.display().to_string(),
            unfinished: format!("{UNFINISHED}{owner}-"),
            next: AtomicU64::new(0),
            prepared: Mutex::default(),
            was_marked: AtomicBool::new(false),
        }
    }

    fn path(&self, name: &Name) -> PathBuf {
        self.root.join(name.as_str())
    }

    /// Makes a directory ready to be written to. Blocks.
    fn prepare(&self, dir: &Path) -> io::Result<()> {
        // Held throughout: else one task could remove what another has begun.
        let mut prepared = self.prepared.lock();
        if prepared.contains(dir) {
            return Ok(());
        }
        // The root is exempt, because a new archive begins with its marker there.
        if dir != self.root && self.was_marked.load(Relaxed) {
            self.check_marked()?;
        }
        self.io.create_dir_all(dir)?;
        for name in self.io.list(dir)? {
            if name.starts_with(&self.unfinished) {
                self.remove_if_there(&dir.join(name))?;
            }
        }
        // Names are used again in each life: one that came back behind a crash could give an object's name to what
        // an earlier life has left half written.
        self.io.sync_dir(dir)?;
        prepared.insert(dir.to_path_buf());
        Ok(())
    }

    /// Writers check the marker before they begin. A volume that goes away after that must not leave the rest of their upload
    /// on the disk below it. Blocks.
    fn check_marked(&self) -> io::Result<()> {
        match self.io.open(&self.path(&layout::marker()), OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(io::Error::other(format!("the archive's marker {} has disappeared", layout::marker())))
            }
            opened => opened.map(drop),
        }
    }

    /// Writes a body to a new file beside `path`, unless it is one on this file system, and syncs it. Its name. Blocks.
    fn write_beside(&self, path: &Path, body: &Body) -> io::Result<PathBuf> {
        let dir = path.parent().unwrap_or(&self.root);
        self.prepare(dir)?;
        let unfinished = dir.join(format!("{}{}", self.unfinished, self.next.fetch_add(1, Relaxed)));
        if let Body::File { file, path: Some(path), .. } = body
            && self.io.link(path, &unfinished).is_ok()
        {
            file.sync().inspect_err(|_| self.remove(&unfinished))?;
            return Ok(unfinished);
        }
        let write = || {
            let file = self.io.open(&unfinished, OpenMode::Buffered)?;
            let mut offset = 0;
            loop {
                let piece = body.piece(offset, PIECE_BYTES)?;
                if piece.is_empty() {
                    break;
                }
                file.write_at(&piece, offset)?;
                offset += piece.len() as u64;
            }
            file.sync()
        };
        // A failed sync is not tried again on this file: the next try writes another one.
        write().inspect_err(|error| {
            self.remove(&unfinished);
            if error.kind() == ErrorKind::NotFound {
                // Somebody has removed the directory: the next try makes it anew.
                self.prepared.lock().remove(dir);
            }
        })?;
        Ok(unfinished)
    }

    /// Removes an unfinished file; if that fails, the next life does it.
    fn remove(&self, unfinished: &Path) {
        let _ = self.io.remove(unfinished);
    }

    fn remove_if_there(&self, path: &Path) -> io::Result<()> {
        self.io
            .remove(path)
            .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
    }

    /// Writes a body beside `path`, and has `name` give that file its name. The unfinished name, and what `name` gave. Blocks.
    fn write_and_name<T>(
        &self,
        path: &Path,
        body: &Body,
        name: impl Fn(&Path) -> io::Result<T>,
    ) -> io::Result<(PathBuf, T)> {
        for _ in 0..WRITES_MAX {
            let unfinished = match self.write_beside(path, body) {
                // This is how NFS tells a writer that another machine has deleted its file.
                Err(error) if error.kind() == ErrorKind::StaleNetworkFileHandle => continue,
                written => written?,
            };
            match name(&unfinished).inspect_err(|_| self.remove(&unfinished)) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle) => {}
                named => return named.map(|named| (unfinished, named)),
            }
        }
        Err(io::Error::other(format!("the temporary file disappeared {WRITES_MAX} times")))
    }

    /// Gives the body its name; whether the name was free. Blocks.
    fn link(&self, path: &Path, body: &Body) -> io::Result<bool> {
        if self.io.open(path, OpenMode::Read).is_ok() {
            // Its name may be no older than this call.
            return self.sync_dir_of(path).map(|()| false);
        }
        let (unfinished, linked) =
            self.write_and_name(path, body, |unfinished| match self.io.link(unfinished, path) {
                Ok(()) => Ok(true),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
                Err(error) => Err(error),
            })?;
        // From here on every reader finds the object, or that of a writer that was faster; after the next line, also
        // behind a crash.
        let lasts = self.sync_dir_of(path).map(|()| linked);
        self.remove(&unfinished);
        lasts
    }

    /// Puts the body in the place of whatever has the name. Blocks.
    fn replace(&self, path: &Path, body: &Body) -> io::Result<()> {
        self.write_and_name(path, body, |unfinished| {
            keep_mode(&*self.io, path, unfinished);
            self.io.rename(unfinished, path)
        })?;
        self.sync_dir_of(path)
    }

    fn sync_dir_of(&self, path: &Path) -> io::Result<()> {
        self.io.sync_dir(path.parent().unwrap_or(&self.root))
    }

    /// An object's file, and its size. Blocks.
    fn open(&self, name: &Name) -> Result<(Arc<dyn File>, u64)> {
        if !self.io.is_file(&self.path(name)) {
            let what = format!("{name} in {} is damaged: not a regular file", self.place);
            return Err(StoreError::new(Trouble::Broken, what));
        }
        let open = || {
            let file = self.io.open(&self.path(name), OpenMode::Read)?;
            let bytes = file.len()?;
            Ok((file, bytes))
        };
        open().map_err(|error| self.failed("reading", name, &error))
    }

    fn read(&self, name: &Name, offset: u64, bytes: u32) -> Result<Bytes> {
        let (file, size) = self.open(name)?;
        let missing = offset.checked_add(u64::from(bytes)).is_none_or(|end| end > size);
        if missing || bytes > RANGE_BYTES_MAX {
            let what = format!(
                "{name} in {} is too short: cannot read {bytes} bytes at offset {offset} of a {size}-byte file",
                self.place
            );
            return Err(StoreError::new(Trouble::Broken, what));
        }
        let read = if bytes >= PAST_CACHE_BYTES_MIN {
            // What was written is read back from the disk itself, and not what the page cache has of it.
            read_past_cache(&*self.io, &self.path(name), &*file, offset, bytes as usize)
                .map(Bytes::from_owner)
        } else {
            let mut out = vec![0; bytes as usize];
            file.read_at(&mut out, offset).map(|()| out.into())
        };
        read.map_err(|error| self.failed("reading", name, &error))
    }

    /// What others decide by. Blocks.
    fn read_small(&self, name: &Name) -> Result<Object> {
        let (_, size) = self.open(name)?;
        // Whoever gave it its name may have died, or been told of a failure, before the name was made to last. What
        // has been read once must not be gone behind a crash.
        match self.sync_dir_of(&self.path(name)) {
            Err(error) if error.kind() != ErrorKind::ReadOnlyFilesystem => {
                return Err(self.failed("syncing the directory of", name, &error));
            }
            _ => {}
        }
        let bytes = u32::try_from(size).ok().filter(|bytes| *bytes as usize <= SMALL_BYTES_MAX);
        let Some(bytes) = bytes else {
            let what = format!("{name} in {} is damaged: unexpectedly large ({size} bytes)", self.place);
            return Err(StoreError::new(Trouble::Broken, what));
        };
        let bytes = self.read(name, 0, bytes)?;
        self.was_marked.fetch_or(*name == layout::marker(), Relaxed);
        Ok(Object { version: version_of(&bytes), bytes })
    }

    /// The names of a directory's objects behind `after`, in order. Blocks.
    fn names(&self, dir: &str, after: Option<&str>, count_max: usize) -> Result<Vec<Name>> {
        let path = if dir.is_empty() { self.root.clone() } else { self.root.join(dir) };
        let found = self.io.list(&path).map_err(|error| self.judge("listing", dir, &error))?;
        // The names of objects have a dot, those of directories none.
        let is_object = |last: &String| last.contains('.') && after.is_none_or(|after| last.as_str() > after);
        let names = found
            .into_iter()
            .filter(is_object)
            .filter_map(|last| Name::parse(&if dir.is_empty() { last } else { format!("{dir}/{last}") }));
        Ok(names.take(count_max).collect())
    }

    fn page(&self, dir: &str, after: Option<&str>) -> Result<Page> {
        let mut names = self.names(dir, after, PAGE_NAMES_MAX + 1)?;
        let has_more = names.len() > PAGE_NAMES_MAX;
        names.truncate(PAGE_NAMES_MAX);
        let next = names.last().filter(|_| has_more).map(|name| name.last().to_owned());
        Ok(Page { names, next })
    }

    /// Waits for the lock. It is let go by the drop of what is given, and by the end of the process.
    async fn lock(&self) -> Result<Box<dyn Send + Sync>> {
        let path = self.root.join(LOCK_NAME);
        let give_up = Instant::now() + LOCK_TIME_MAX;
        loop {
            let locked = without_blocking_others(HEAVY_BYTES, || {
                self.prepare(&self.root)?;
                self.io.lock(&path)
            });
            match locked {
                Ok(guard) => return Ok(guard),
                Err(error) if error.kind() != ErrorKind::WouldBlock => {
                    return Err(self.judge("locking", LOCK_NAME, &error));
                }
                Err(_) if Instant::now() >= give_up => {
                    let what = format!(
                        "timed out waiting for another process to release the lock {}",
                        path.display()
                    );
                    return Err(StoreError::new(Trouble::Away, what));
                }
                Err(_) => sleep(LOCK_AGAIN_AFTER).await,
            }
        }
    }

    fn failed(&self, doing: &str, name: &Name, error: &io::Error) -> StoreError {
        self.judge(doing, name.as_str(), error)
    }

    fn judge(&self, doing: &str, name: &str, error: &io::Error) -> StoreError {
        let (trouble, advice) = match error.kind() {
            ErrorKind::NotFound => (Trouble::NotFound, "object not found"),
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                (Trouble::Denied, "give this node's user read and write access to the directory")
            }
            ErrorKind::NotADirectory => (Trouble::Denied, "set storage.archive_dir to a directory"),
            ErrorKind::AlreadyExists => (
                Trouble::Denied,
                "the path is a file or a broken link. Mount the link's target, or set storage.archive_dir to a directory",
            ),
            ErrorKind::Unsupported => (
                Trouble::Denied,
                "the archive needs hard links, so use a file system that supports them, or an object store",
            ),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                (Trouble::Full, "free some space on the archive's disk")
            }
            ErrorKind::UnexpectedEof | ErrorKind::IsADirectory => {
                (Trouble::Broken, "the file was modified outside this ledger")
            }
            _ => (Trouble::Away, "check that the archive's disk is healthy and mounted"),
        };
        StoreError::new(trouble, format!("{doing} {name} in {} failed: {error}; {advice}", self.place))
    }
}

/// Whether a store has named this file `.tmp-<owner>-<n>`.
#[must_use]
pub fn is_unfinished(last: &str) -> bool {
    let numbers = last.strip_prefix(UNFINISHED).and_then(|rest| rest.split_once('-'));
    numbers.is_some_and(|(owner, count)| owner.parse::<u64>().is_ok() && count.parse::<u64>().is_ok())
}

fn version_of(bytes: &[u8]) -> Version {
    Version(blake3::hash(bytes).to_hex().to_string())
}

impl Store for DirectoryStore {
    fn place(&self) -> &str {
        &self.place
    }

    fn put_once<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, Result<Put>> {
        Box::pin(async move {
            let created = without_blocking_others(HEAVY_BYTES, || self.link(&self.path(name), &body))
                .map_err(|error| self.failed("writing", name, &error))?;
            Ok(match created {
                true => Put::Created,
                false => Put::already_there(is_same(self, name, &body).await?),
            })
        })
    }

    fn put_again<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            without_blocking_others(HEAVY_BYTES, || self.replace(&self.path(name), &body))
                .map_err(|error| self.failed("writing", name, &error))
        })
    }

    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Object>> {
        Box::pin(async move { without_blocking_others(HEAVY_BYTES, || self.read_small(name)) })
    }

    fn get_range<'a>(&'a self, name: &'a Name, offset: u64, bytes: u32) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move { without_blocking_others(HEAVY_BYTES, || self.read(name, offset, bytes)) })
    }

    fn head<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<u64>> {
        Box::pin(
            async move { without_blocking_others(HEAVY_BYTES, || self.open(name)).map(|(_, size)| size) },
        )
    }

    fn list<'a>(&'a self, dir: &'a str, after: Option<&'a str>) -> BoxFuture<'a, Result<Page>> {
        Box::pin(async move { without_blocking_others(HEAVY_BYTES, || self.page(dir, after)) })
    }

    fn list_many<'a>(&'a self, dir: &'a str, after: Option<&'a str>) -> BoxFuture<'a, Result<Page>> {
        Box::pin(async move {
            let names = without_blocking_others(HEAVY_BYTES, || self.names(dir, after, usize::MAX))?;
            Ok(Page { names, next: None })
        })
    }

    fn list_whole(&self, dir: &str) -> Result<Option<Vec<Name>>> {
        without_blocking_others(HEAVY_BYTES, || self.names(dir, None, usize::MAX)).map(Some)
    }

    fn destroy<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<()>> {
        let destroy =
            || self.remove_if_there(&self.path(name)).and_then(|()| self.sync_dir_of(&self.path(name)));
        Box::pin(async move {
            without_blocking_others(HEAVY_BYTES, destroy)
                .map_err(|error| self.failed("deleting", name, &error))
        })
    }

    fn remove_unfinished(&self, dir: &str) -> Result<()> {
        self.prepare(&self.root.join(dir)).map_err(|error| {
            StoreError::new(Trouble::Away, format!("failed to clean up {dir} in {}: {error}", self.place))
        })
    }

    fn remove_all_unfinished(&self, dir: &str) -> Result<()> {
        let path = self.root.join(dir);
        without_blocking_others(HEAVY_BYTES, || {
            let found = self.io.list(&path).map_err(|error| self.judge("listing", dir, &error))?;
            for last in found.iter().filter(|last| is_unfinished(last)) {
                self.remove_if_there(&path.join(last))
                    .map_err(|error| self.judge("deleting", &format!("{dir}/{last}"), &error))?;
            }
            // Also where nothing was found: whoever deleted a file may have died before its sync.
            match self.io.sync_dir(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(self.judge("syncing", dir, &error)),
                _ => Ok(()),
            }
        })
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        expected: Option<&'a Version>,
        bytes: Bytes,
    ) -> BoxFuture<'a, Result<Swap>> {
        Box::pin(async move {
            let _locked = self.lock().await?;
            let swap = || {
                let present = match self.read_small(name) {
                    Ok(object) => Some(object.version),
                    Err(error) if error.trouble() == Trouble::NotFound => None,
                    Err(error) => return Err(error),
                };
                if present.as_ref() != expected {
                    return Ok(Swap::Changed(present));
                }
                let version = version_of(&bytes);
                self.replace(&self.path(name), &Body::Bytes(bytes))
                    .map_err(|error| self.failed("replacing", name, &error))?;
                Ok(Swap::Done(version))
            };
            without_blocking_others(HEAVY_BYTES, swap)
        })
    }
}

#[cfg(test)]
mod tests {
    use base::sim::{SimIo, SimRng, runtime};
    use types::SegmentId;

    use super::*;
    use crate::archive::{Epoch, LedgerId, probe::probe};

    /// The first upload after a start made its folders on the disk below, and the segment counted as archived.
    #[test]
    fn an_upload_fails_if_the_volume_has_gone_since_the_marker_was_read() {
        runtime(1).block_on(async {
            let (io, ledger, rng) = (Arc::new(SimIo::new(1)), LedgerId([1; 16]), SimRng::new(1));
            let store = DirectoryStore::new(io.clone(), Path::new("/archive"), 1);
            probe(&store, ledger, &rng).await.unwrap();
            io.remove(&store.path(&layout::marker())).unwrap();

            let name = layout::entry(Epoch::FIRST, SegmentId(0));
            let upload = || store.put_once(&name, Bytes::from_static(b"entry").into());
            let error = upload().await.unwrap_err();
            assert_eq!(error.trouble(), Trouble::Away);
            assert!(error.to_string().contains("ledger.id has disappeared"), "{error}");
            assert_eq!(store.head(&name).await.unwrap_err().trouble(), Trouble::NotFound);

            // An operator may still begin a new archive in that place.
            probe(&store, ledger, &rng).await.unwrap();
            assert_eq!(upload().await.unwrap(), Put::Created);
        });
    }
}
