//! Copying what a node has sealed, beside it while it runs.
//!
//! ```text
//! a segment of the original ─► one that the copy has: the same digest?     one that it has not: .part ─► verified ─► its name
//! ```
//!
//! A sealed file is only ever replaced whole, so nothing has to be stopped or locked, and a copy that has been made before only gets
//! what is new; they are taken in order, so that a copy is the beginning of a ledger whenever it breaks off. What is not
//! sealed yet, the signing key and the index are left out; a segment whose records are in the archive alone is copied from
//! there. A signed checkpoint may lie beside the segments.
//!
//! Takes a directory to copy into, and segments of whoever has them: [`backup`] those of a directory, `scribe backup`
//! those of a server. This module does not own whether the ledger is whole: `scribe verify` says that of the copy, as
//! of the original.

use std::{
    collections::BTreeSet,
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::{
    data_dir::{
        SmallFile,
        files::{IDENTITY_FILE, REMOVALS_CHECKPOINT_FILE},
    },
    env::{File, Io, OpenMode},
};
use proof::evidence::CHECKPOINT_FILE;
use replication::transfer::install::Incoming;
use store::{
    archive::{ObjectRef, fetched, object::unpack},
    segment::{
        BlockCache, Loss, Segment, SegmentSummary, file_name, is_unfinished, parse_name, partial_name,
        remove, unfinished,
    },
    tree::{HighWater, SealedCheckpoint},
};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};
use verify::{COPY_LOCK_FILE, COPY_VERSION_FILE, Listing};

/// What a copy has now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackedUp {
    /// Segments in the copy.
    pub segments: u64,
    /// Segments that were copied this time.
    pub copied: u64,
    /// Their bytes.
    pub copied_bytes: u64,
    /// One past the last record in it.
    pub end_seq: Seq,
}

/// A copy that is brought up to date, segment by segment.
pub struct Backup {
    io: Arc<dyn Io>,
    to: PathBuf,
    there: BTreeSet<SegmentId>,
    cache: Arc<BlockCache>,
    done: BackedUp,
    losses: Vec<Loss>,
    _lock: Box<dyn Send + Sync>,
}

impl Backup {
    /// Opens the copy of a ledger, or begins one. Nobody else does until this is dropped.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] when the directory holds other things, is a running node's, or somebody else is copying
    /// into it; [`Code::Io`].
    pub fn open(io: &Arc<dyn Io>, to: &Path) -> Result<Self> {
        let failed = |what: &str, e| Error::io(format!("{what} {}", to.display()), &e);
        let refused = |what: &str| Error::new(Code::InvalidConfig, format!("{} {what}", to.display()));
        let parent = to.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let beside = io.list(parent).unwrap_or_default();
        if beside.iter().any(|name| name == IDENTITY_FILE) {
            return Err(refused(
                "is inside the data directory of a node: use a separate directory for the backup",
            ));
        }
        io.create_dir_all(to).map_err(|e| failed("creating", e))?;
        let lock = io.lock(&to.join(COPY_LOCK_FILE)).map_err(|e| match e.kind() {
            io::ErrorKind::WouldBlock => refused("is in use by another backup: wait for it to finish"),
            _ => failed("locking", e),
        })?;
        let names = io.list(to).map_err(|e| failed("listing", e))?;
        let is_ours = |name: &String| {
            parse_name(name).is_some()
                || is_unfinished(name)
                || [COPY_LOCK_FILE, COPY_VERSION_FILE].contains(&name.as_str())
                || [CHECKPOINT_FILE, REMOVALS_CHECKPOINT_FILE]
                    .contains(&name.strip_suffix(".tmp").unwrap_or(name))
        };
        if let Some(other) = names.iter().find(|name| !is_ours(name)) {
            return Err(refused(&format!(
                "contains {other}, which is not a segment: use a separate directory for the backup"
            )));
        }
        let there: BTreeSet<SegmentId> = names.iter().filter_map(|name| parse_name(name)).collect();
        // What was begun of the segment that comes next is gone on with.
        let next = (0..).map(SegmentId).find(|id| !there.contains(id)).map(partial_name);
        for name in names.iter().filter(|name| is_unfinished(name) && next.as_ref() != Some(name)) {
            remove(&**io, &to.join(name))?;
        }
        let cache = BlockCache::scratch();
        Ok(Self {
            io: io.clone(),
            to: to.to_path_buf(),
            there,
            cache,
            done: BackedUp::default(),
            losses: Vec::new(),
            _lock: lock,
        })
    }

    /// Whether the copy has the segment with this digest. It does not have one that cannot be opened any more, nor one of
    /// which an earlier backup could copy only the remains.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] when it has another one; [`Code::Io`].
    pub fn has(&mut self, id: SegmentId, digest: &[u8; 32]) -> Result<bool> {
        if !self.there.contains(&id) {
            return Ok(false);
        }
        let path = self.to.join(file_name(id));
        let segment = match Segment::open(&*self.io, &path, self.cache.clone()) {
            Err(error) if error.code() == Code::Corrupt => {
                base::warn!(%error, "segment in the backup is damaged; copying it again");
                // The file stays until a verified one takes its name: most of its records can still be salvaged.
                return Ok(false);
            }
            opened => opened?,
        };
        if segment.summary().digest != *digest && segment.original_digest()? == *digest {
            return Ok(false);
        }
        if segment.summary().digest != *digest {
            let what = format!(
                "{} belongs to another ledger: use a separate directory for the backup",
                path.display()
            );
            return Err(Error::new(Code::InvalidConfig, what));
        }
        self.losses.extend(segment.loss()?);
        self.count(segment.summary());
        Ok(true)
    }

    /// Whether the copy has an earlier edition of a segment. Replace it only after all new segments are copied, because those have the
    /// record of the removal.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn is_outdated(&self, id: SegmentId, edition: u32) -> Result<bool> {
        let own = || Segment::open_ends_in(&*self.io, &self.to, id, self.cache.clone());
        Ok(edition > 0 && own()?.edition() < edition)
    }

    /// The file that a segment is copied into, with what was copied before.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn partial(&self, id: SegmentId) -> Result<Arc<dyn File>> {
        Ok(Incoming::resume(&self.io, &self.to, id)?.file)
    }

    /// Verifies a segment that was copied, and gives it its name. It is synced before.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when it is not the segment with this digest; [`Code::Io`].
    pub fn keep(&mut self, id: SegmentId, digest: &[u8; 32]) -> Result<()> {
        self.compress(id)?;
        let incoming = Incoming::resume(&self.io, &self.to, id)?;
        let summary = incoming.verify(|found| {
            if found.digest == *digest && found.id() == id {
                return Ok(());
            }
            let what = format!("{} does not match the requested segment {id}", incoming.path.display());
            Err(Error::new(Code::Corrupt, what))
        })?;
        self.install(incoming, &summary)
    }

    /// Salvages the partial file of a segment that has been copied with its damage, and keeps the result.
    ///
    /// # Errors
    /// As [`Backup::keep`].
    pub fn keep_partial_remains(&mut self, id: SegmentId, digest: &[u8; 32]) -> Result<()> {
        let partial = Incoming::resume(&self.io, &self.to, id)?;
        let damaged = Segment::from_ends(partial.file, &partial.path, self.cache.clone())?;
        if damaged.summary().digest != *digest {
            let what = format!("{} does not match the requested segment {id}", partial.path.display());
            return Err(Error::new(Code::Corrupt, what));
        }
        self.keep_remains(&damaged, None)
    }

    /// Keeps what is left of a damaged segment, unless an earlier backup has copied more of it.
    fn keep_remains(&mut self, damaged: &Segment, object: Option<&dyn File>) -> Result<()> {
        let (id, file) =
            (damaged.summary().id(), fetched::spool(|mut out| damaged.salvage(object, &mut out).map(drop))?);
        let remains = Segment::from_file(file, damaged.path(), self.cache.clone())?;
        let earlier = Segment::open(&*self.io, &self.to.join(file_name(id)), self.cache.clone());
        let lost = |segment: &Segment| segment.loss().ok().flatten().map_or(u64::MAX, |loss| loss.count());
        if let Some(earlier) = earlier.ok().filter(|earlier| lost(earlier) <= lost(&remains)) {
            self.losses.extend(earlier.loss()?);
            self.count(earlier.summary());
            return remove(&*self.io, &self.to.join(partial_name(id)));
        }
        let incoming = Incoming::create(&self.io, &self.to, id)?;
        unpack(&remains, incoming.file.clone())?;
        let summary = incoming.verify(|_| Ok(()))?;
        self.install(incoming, &summary)
    }

    /// What the copy's salvaged segments lack.
    #[must_use]
    pub fn losses(&self) -> &[Loss] {
        &self.losses
    }

    fn install(&mut self, incoming: Incoming, summary: &SegmentSummary) -> Result<()> {
        let bytes = incoming
            .file
            .len()
            .map_err(|e| Error::io(format!("measuring {}", incoming.path.display()), &e))?;
        let segment = incoming.open()?;
        self.losses.extend(segment.loss()?);
        if segment.has_streams() || segment.edition() > 0 || segment.is_salvaged() {
            let marked = self.io.open(&self.to.join(COPY_VERSION_FILE), OpenMode::Buffered);
            let marked = marked.and_then(|_| self.io.sync_dir(&self.to));
            marked.map_err(|e| Error::io(format!("writing into {}", self.to.display()), &e))?;
        }
        incoming.install()?;
        self.done.copied += 1;
        self.done.copied_bytes += bytes;
        self.count(summary);
        Ok(())
    }

    /// Compresses a partial file that is whole: a server sends segments uncompressed.
    fn compress(&self, id: SegmentId) -> Result<()> {
        let incoming = Incoming::resume(&self.io, &self.to, id)?;
        let plain = incoming.open()?;
        if !plain.is_plain() || !plain.summary().head.may_be_compressed() {
            return Ok(());
        }
        let path = unfinished(&self.to.join(file_name(id)));
        let failed = |e| Error::io(format!("writing {}", path.display()), &e);
        remove(&*self.io, &path)?;
        let file = self.io.open(&path, OpenMode::Buffered).map_err(failed)?;
        unpack(&plain, file).inspect_err(|_| drop(remove(&*self.io, &path)))?;
        self.io.rename(&path, &incoming.path).map_err(failed)
    }

    fn count(&mut self, summary: &SegmentSummary) {
        self.done.segments = self.done.segments.max(summary.id().0 + 1);
        self.done.end_seq = self.done.end_seq.max(summary.end_seq);
    }

    /// Puts a signed checkpoint beside the segments, in place of an older one.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn put_checkpoint(&self, note: &[u8]) -> Result<()> {
        SmallFile::new(&*self.io, &self.to, CHECKPOINT_FILE).replace(note)
    }

    /// What it has now, where `original` has no more segments.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] when the copy has more.
    pub fn done(&self, original: impl fmt::Display) -> Result<BackedUp> {
        match self.there.last() {
            Some(last) if last.0 >= self.done.segments => Err(Error::new(
                Code::InvalidConfig,
                format!(
                    "{} has more segments than {original}: the source is behind, or is not the one that was backed up before",
                    self.to.display()
                ),
            )),
            _ => Ok(self.done),
        }
    }
}

/// Writes the file of a segment whose records are in the archive alone, by its object and its digest.
pub type FromObject<'a> = &'a dyn Fn(&ObjectRef, &[u8; 32], Arc<dyn File>) -> Result<()>;

/// Fetches what there is of a damaged object; none if it is gone.
pub type RemainsOf<'a> = &'a dyn Fn(&ObjectRef) -> Result<Option<Arc<dyn File>>>;

/// Brings a copy up to what is sealed in a data directory, or in a directory of segments. What has left that for the
/// archive comes `from_object`.
///
/// # Errors
/// [`Code::Malformed`] when there is no ledger; [`Code::InvalidConfig`] when the copy is of another one, or its
/// directory holds other things; [`Code::Corrupt`] when a segment is damaged; [`Code::Unavailable`] when records are in
/// an archive that nobody has named; [`Code::Io`], [`Code::DiskFull`]. What has been copied until then stays.
pub fn backup(
    io: &Arc<dyn Io>,
    data_dir: &Path,
    to: &Path,
    from_object: Option<FromObject<'_>>,
) -> Result<BackedUp> {
    backup_remains(io, data_dir, to, from_object, None).map(|(done, _)| done)
}

/// As [`backup`]. With `remains_of`, it copies what is left of damaged segments, and gives what is not.
///
/// # Errors
/// As [`backup`].
pub fn backup_remains(
    io: &Arc<dyn Io>,
    data_dir: &Path,
    to: &Path,
    from_object: Option<FromObject<'_>>,
    remains_of: Option<RemainsOf<'_>>,
) -> Result<(BackedUp, Vec<Loss>)> {
    let from = Listing::of(&**io, data_dir)?;
    let mut copy = Backup::open(io, to)?;
    let open = |id| Segment::open_ends_in(&**io, &from.segments_dir, id, BlockCache::scratch());
    let take = |copy: &mut Backup, original: Segment| {
        let (id, digest) = (original.summary().id(), original.summary().digest);
        let file = copy.partial(id)?;
        file.set_len(0).map_err(|e| Error::io(format!("writing into {}", to.display()), &e))?;
        let object = original.stub().map(|stub| ObjectRef::of_stub(id, stub));
        let copied = match (&object, from_object) {
            (None, _) => unpack(&original, file),
            (Some(object), Some(from_object)) => from_object(object, &digest, file),
            (Some(_), None) => return Err(cold(id, data_dir)),
        };
        match (copied.and_then(|()| copy.keep(id, &digest)), remains_of) {
            (Err(error), Some(remains_of)) if matches!(error.code(), Code::Corrupt | Code::NotFound) => {
                let remains = object.map(|object| remains_of(&object)).transpose()?.flatten();
                copy.keep_remains(&original, remains.as_deref())
            }
            (kept, _) => kept,
        }
    };
    let mut editions = Vec::new();
    for id in (0..from.segments).map(SegmentId) {
        let original = open(id)?;
        editions.extend((original.edition() > 0).then_some((id, original.edition())));
        if !copy.has(id, &original.summary().digest)? {
            take(&mut copy, original)?;
        }
    }
    for &(id, edition) in &editions {
        if copy.is_outdated(id, edition)? {
            take(&mut copy, open(id)?)?;
        }
    }
    // A running node may have sealed more since the listing: the record of a removal, and what its checkpoint now covers.
    let listed = if editions.is_empty() { from.segments } else { Listing::of(&**io, data_dir)?.segments };
    for id in (from.segments..listed).map(SegmentId) {
        take(&mut copy, open(id)?)?;
    }
    if let Some((note, signed)) = SealedCheckpoint::new(&**io, data_dir).read() {
        for id in (listed..Listing::of(&**io, data_dir)?.segments).map(SegmentId) {
            if copy.done.end_seq < signed {
                take(&mut copy, open(id)?)?;
            }
        }
        // A copy that is ahead of this directory keeps its own checkpoint.
        copy.done(data_dir.display())?;
        SealedCheckpoint::new(&**io, to).store(&note)?;
    }
    Ok((copy.done(data_dir.display())?, copy.losses))
}

/// How many records a data directory is known to have held, sealed or not; a running node notes that once a second.
#[must_use]
pub fn records_known(io: &dyn Io, data_dir: &Path) -> Seq {
    // The high-water mark is a lower bound, and nothing rests on it.
    HighWater::read(io, data_dir).ok().flatten().map_or(Seq(0), |high_water| high_water.size)
}

/// Why a segment cannot be copied.
fn cold(id: SegmentId, data_dir: &Path) -> Error {
    let what = format!(
        "the records of segment {id} are only in the archive, not in {}. Pass --archive DIR or --archive \
         s3://bucket/prefix, or back up the running node with --server URL",
        data_dir.display()
    );
    Error::new(Code::Unavailable, what)
}
