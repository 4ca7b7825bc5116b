//! The files of a spool: one for each batch, in a folder for each opening, which is called a part.
//!
//! A rename gives a batch its number, and a part a new owner. Deleting a file acknowledges its batch.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, ErrorKind, IoSlice, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::env::{
    Clock, Rng,
    real::{OsRng, SystemClock},
};
use proof::stream_name::StreamName;

use super::{
    names::{self, FileName, LOCK_SUFFIX, Numbered, PartName, REFUSED, VERSION},
    owner::{Owner, is_dead, lock_path},
};
use crate::error::{ClientError, SPOOL_FAILED, SPOOL_FULL};

/// A lock that no part has named may be one that is just being made, until it is this old.
const LOCK_MAKING_MAX: Duration = Duration::from_mins(1);

/// A spool, as one producer has opened it.
pub(super) struct Directory {
    root: PathBuf,
    stream: StreamName,
    owner: Owner,
    own: Arc<Part>,
}

/// A part that this producer owns. It is removed with its last batch.
#[derive(Debug)]
struct Part {
    path: PathBuf,
    id: String,
}

impl Drop for Part {
    fn drop(&mut self) {
        // This fails for a part that still has batches.
        let _ = fs::remove_dir(&self.path);
    }
}

/// The file of a batch.
#[derive(Clone, Debug)]
pub(super) struct BatchFile {
    part: Arc<Part>,
    pub name: FileName,
    pub path: PathBuf,
    /// Whether it was found with a later batch of its writer, as after a power cut.
    pub is_followed: bool,
}

/// What a look at the spool has found.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The batches of the parts that were adopted, oldest first, with their sizes.
    pub files: Vec<(BatchFile, u64)>,
    /// Sentences about what dead producers have left for somebody else.
    pub foreign: Vec<String>,
    /// The files in the adopted parts that are no batches.
    pub strays: Vec<PathBuf>,
    pub failures: Vec<ClientError>,
}

impl Directory {
    pub fn open(path: &Path, stream: &StreamName) -> Result<Self, ClientError> {
        let open = || {
            let root = std::path::absolute(path)?;
            let owner = Owner::new();
            let (created, id) =
                (format!("{:013}", SystemClock.now_ms()), format!("{:08x}", OsRng.next_u64() as u32));
            let name = PartName {
                version: VERSION,
                created: &created,
                id: &id,
                owner: &owner.name,
                stream: stream.as_str(),
            };
            let path = root.join(name.to_string());
            let directory = Self { root, stream: stream.clone(), owner, own: Arc::new(Part { path, id }) };
            directory.make_own().map(|()| directory)
        };
        open().map_err(|error| {
            ClientError::local(SPOOL_FAILED, format!("cannot open the spool {}: {error}", path.display()))
        })
    }

    /// Makes this producer's lock and part, also after somebody has cleaned them away.
    fn make_own(&self) -> io::Result<()> {
        create_folder(&self.root)?;
        self.owner.hold_lock(&self.root)?;
        create_folder(&self.own.path)
    }

    pub fn path(&self) -> &Path {
        &self.root
    }

    /// Leaves what remains to other producers. This one must not touch a file afterwards.
    pub fn release(&self) {
        // A part with batches stays, and the next producer removes what cannot be removed now.
        let _ = fs::remove_dir(&self.own.path);
        let _ = fs::remove_file(lock_path(&self.root, &self.owner.name));
    }

    /// Begins the file of a batch.
    pub fn create(&self, index: u64) -> Result<(BatchFile, File), ClientError> {
        let name = FileName { index, numbered: None };
        let path = self.own.path.join(name.to_string());
        let create = || private().append(true).create_new(true).open(&path);
        let file = match create() {
            Err(error) if error.kind() == ErrorKind::NotFound => self.make_own().and_then(|()| create()),
            created => created,
        };
        let file = file.map_err(failed("create", &path))?;
        Ok((BatchFile { part: Arc::clone(&self.own), name, path, is_followed: false }, file))
    }

    /// Makes these files durable, and the names in this producer's own part.
    pub fn sync(&self, files: &[PathBuf]) -> Result<(), ClientError> {
        let synced = files
            .iter()
            .chain([&self.own.path])
            .map(|path| unless_missing(sync(path)).map_err(failed("sync", path)));
        // One failure must not keep the other files from the disk.
        synced.collect::<Vec<_>>().into_iter().collect()
    }

    /// Gives a synced batch its number. From here on, every adopter sends the batch under this number. False if
    /// somebody has deleted or moved the file.
    pub fn number(&self, file: &mut BatchFile, numbered: Numbered) -> Result<bool, ClientError> {
        if !Arc::ptr_eq(&file.part, &self.own) {
            // The writer's last batch must not come back once this one is stored.
            self.sync(&[])?;
        }
        if file.name.numbered != Some(numbered) {
            let name = FileName { numbered: Some(numbered), ..file.name };
            let path = file.part.path.join(name.to_string());
            match fs::rename(&file.path, &path) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
                renamed => renamed.map_err(failed("rename", &file.path))?,
            }
            (file.name, file.path) = (name, path);
        }
        unless_missing(sync(&file.part.path)).map_err(failed("sync", &file.part.path))?;
        Ok(true)
    }

    /// Deletes a batch that is settled. In the producer's own part, the next [`Directory::number`] makes that durable.
    pub fn remove(&self, file: &BatchFile) -> Result<(), ClientError> {
        unless_missing(fs::remove_file(&file.path)).map_err(failed("delete", &file.path))?;
        match Arc::ptr_eq(&file.part, &self.own) {
            true => Ok(()),
            false => unless_missing(sync(&file.part.path)).map_err(failed("sync", &file.part.path)),
        }
    }

    /// Durably keeps bytes of a batch for the operator, and says where.
    pub fn set_aside(&self, file: &BatchFile, extension: &str, bytes: &[u8]) -> Result<PathBuf, ClientError> {
        let sent_ms = file.name.numbered.map_or_else(|| SystemClock.now_ms(), |numbered| numbered.sent_ms);
        let folder = self.root.join(REFUSED);
        let path = folder
            .join(format!("{sent_ms}-{}-{}-{:012}.{extension}", self.stream, file.part.id, file.name.index));
        let write = || {
            create_folder(&folder)?;
            let mut copy = private().write(true).create(true).truncate(true).open(&path)?;
            let written = copy.write_all(bytes).and_then(|()| copy.sync_all()).and_then(|()| sync(&folder));
            written.inspect_err(|_| drop(fs::remove_file(&path)))
        };
        write().map_err(failed("write", &path))?;
        Ok(path)
    }

    /// Adopts the parts of this stream whose owners are dead, and removes what else they do not need.
    pub fn look(&self) -> Found {
        let mut found = Found::default();
        let names = self.make_own().and_then(|()| list(&self.root)).unwrap_or_else(|error| {
            found.failures.push(failed("open", &self.root)(error));
            Vec::new()
        });
        // The dead owners of the parts that are gone, and of those that stay.
        let (mut relieved, mut named) = (BTreeSet::<&str>::new(), BTreeSet::<&str>::new());
        for name in names.iter().filter(|name| names::is_versioned(name)) {
            let (path, part) = (self.root.join(name), PartName::parse(name));
            if part.is_some_and(|part| part.owner == self.owner.name || !is_dead(&self.root, part.owner)) {
                continue;
            }
            let is_gone = match part.filter(|part| part.version == VERSION) {
                Some(_) if unless_missing(fs::remove_dir(&path)).is_ok() => true,
                Some(part) if part.stream == self.stream.as_str() => {
                    let adopted = unless_missing(self.adopt(&path, part, &mut found));
                    adopted.map_err(|error| found.failures.push(failed("adopt", &path)(error))).is_ok()
                }
                Some(PartName { stream, .. }) => {
                    found
                        .foreign
                        .push(format!("{} waits for a producer of the stream {stream}", path.display()));
                    false
                }
                None => {
                    found.foreign.push(format!("{} waits for a producer of a later release", path.display()));
                    false
                }
            };
            let owners = if is_gone { &mut relieved } else { &mut named };
            owners.extend(part.map(|part| part.owner));
        }
        for owner in names.iter().filter_map(|name| name.strip_suffix(LOCK_SUFFIX)) {
            let path = lock_path(&self.root, owner);
            let is_old = || {
                let age =
                    fs::symlink_metadata(&path).and_then(|about| about.modified()).ok()?.elapsed().ok()?;
                Some(age > LOCK_MAKING_MAX)
            };
            let is_other = names::is_owner(owner) && owner != self.owner.name && !named.contains(owner);
            if is_other && (relieved.contains(owner) || is_old() == Some(true) && is_dead(&self.root, owner))
            {
                // Another producer may have been faster.
                let _ = fs::remove_file(&path);
            }
        }
        found
    }

    /// Fails with `NotFound` if another producer has been faster.
    fn adopt(&self, old: &Path, name: PartName<'_>, found: &mut Found) -> io::Result<()> {
        let path = self.root.join(PartName { owner: &self.owner.name, ..name }.to_string());
        fs::rename(old, &path)?;
        let part = Arc::new(Part { path, id: name.id.to_owned() });
        let read = || {
            sync(&self.root)?;
            let (mut files, mut strays) = (Vec::new(), Vec::new());
            for entry in list(&part.path)? {
                let path = part.path.join(&entry);
                let about = fs::metadata(&path)?;
                match FileName::parse(&entry).filter(|_| about.is_file()) {
                    Some(name) => files.push((
                        BatchFile { part: Arc::clone(&part), name, path, is_followed: false },
                        about.len(),
                    )),
                    None => strays.push(path),
                }
            }
            io::Result::Ok((files, strays))
        };
        // Under its old name, the part is tried again.
        let (mut files, strays) =
            read().inspect_err(|_| drop(fs::rename(&part.path, old))).map_err(io::Error::other)?;
        let mut writers = BTreeSet::new();
        for (file, _) in files.iter_mut().rev() {
            file.is_followed =
                file.name.numbered.is_some_and(|numbered| !writers.insert(numbered.turn.writer));
        }
        found.files.extend(files);
        found.strays.extend(strays);
        Ok(())
    }
}

impl BatchFile {
    /// Appends one frame to the file with one call, so that a kill leaves at most its beginning.
    pub fn append(&self, mut open: &File, head: &[u8], event: &[u8]) -> Result<(), ClientError> {
        match open.write_vectored(&[IoSlice::new(head), IoSlice::new(event)]) {
            Ok(written) if written == head.len() + event.len() => Ok(()),
            Ok(_) => Err(ErrorKind::StorageFull.into()),
            Err(error) => Err(error),
        }
        .map_err(failed("write", &self.path))
    }

    /// `None` if somebody has deleted the file.
    pub fn read(&self) -> Result<Option<Vec<u8>>, ClientError> {
        match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(failed("read", &self.path)),
        }
    }

    /// Makes the file durable, without a tail that is torn: a numbered batch has none.
    pub fn sync(&self, torn_at: Option<usize>) -> Result<(), ClientError> {
        let cut = |at: usize| File::options().write(true).open(&self.path)?.set_len(at as u64);
        torn_at.map_or(Ok(()), cut).and_then(|()| sync(&self.path)).map_err(failed("sync", &self.path))
    }
}

/// A spool holds personal data.
fn private() -> OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

/// Creates a folder and its missing parents, each durably.
fn create_folder(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|folder| !folder.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    path.ancestors().skip(1).take(missing).try_for_each(sync)
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// The names in a folder, sorted.
fn list(folder: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

fn unless_missing(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> ClientError {
    move |error| {
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let slug = if is_full { SPOOL_FULL } else { SPOOL_FAILED };
        ClientError::local(slug, format!("cannot {verb} {}: {error}", path.display()))
    }
}
