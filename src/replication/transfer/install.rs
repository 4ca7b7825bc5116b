//! How a segment from elsewhere gets its name.
//!
//! ```text
//! segment-n.seg.part created ─► filled ─► synced ─► verified ─► renamed to segment-n.seg ─► directory synced
//! ```
//!
//! A stub that is made of an archived object goes the same way, from `segment-n.stub.part` to `segment-n.stub`.
//!
//! A crash leaves what had the name before, or the whole new file. The next attempt or start removes a partial one.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::env::{File, Io, OpenMode};
use store::{
    archive::{ObjectRef, writer::Writer},
    segment::{
        BlockCache, Idempotency, Segment, SegmentSummary, file_name, partial_name, partial_stub_name, remove,
        stub_name,
    },
};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

/// Free space on the disk of `dir`.
///
/// # Errors
/// [`Code::Io`].
pub fn free_bytes(io: &dyn Io, dir: &Path) -> Result<u64> {
    io.free_bytes(dir).map_err(|e| Error::io(format!("checking free space in {}", dir.display()), &e))
}

/// Whether a segment has a key that begins with `prefix`.
///
/// # Errors
/// [`Code::Io`], [`Code::Corrupt`].
pub fn has_key_under(segment: &Segment, prefix: &[u8]) -> Result<bool> {
    Ok(segment.keys_from(prefix)?.next().transpose()?.is_some_and(|entry| entry.key.starts_with(prefix)))
}

/// Checks that `dir` has room for segment `id` of so many `bytes`, beyond the `free_bytes_min` that the log needs.
///
/// # Errors
/// [`Code::DiskFull`], [`Code::Io`].
pub fn check_space(io: &dyn Io, dir: &Path, id: SegmentId, bytes: u64, free_bytes_min: u64) -> Result<()> {
    if free_bytes(io, dir)?.saturating_sub(free_bytes_min) < bytes {
        let what = format!("segment {id} of {bytes} bytes would leave too little free space");
        return Err(Error::new(Code::DiskFull, what));
    }
    Ok(())
}

/// A segment under its partial name. Every call blocks, and fails with [`Code::Io`] or [`Code::DiskFull`] when the disk does.
#[derive(Clone)]
pub struct Incoming {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// The name that it gets.
    name: String,
    /// The file to fill.
    pub file: Arc<dyn File>,
    /// Where that file is.
    pub path: PathBuf,
}

impl Incoming {
    /// An empty file for segment `id` in `dir`.
    pub fn create(io: &Arc<dyn Io>, dir: &Path, id: SegmentId) -> Result<Self> {
        Self::create_as(io, dir, &partial_name(id), file_name(id))
    }

    /// An empty file for the stub of segment `id` in `dir`.
    pub fn create_stub(io: &Arc<dyn Io>, dir: &Path, id: SegmentId) -> Result<Self> {
        Self::create_as(io, dir, &partial_stub_name(id), stub_name(id))
    }

    fn create_as(io: &Arc<dyn Io>, dir: &Path, partial: &str, name: String) -> Result<Self> {
        // An older partial file may have pages that a failed sync lost and that look clean: never write over it.
        remove(&**io, &dir.join(partial))?;
        let incoming = Self::resume_as(io, dir, partial, name)?;
        // Or a crash could give the older partial file the final name.
        io.sync_dir(dir).map_err(|e| failed("creating", &incoming.path, &e))?;
        Ok(incoming)
    }

    /// The file for segment `id` in `dir`, with whatever an earlier attempt has written to it.
    pub fn resume(io: &Arc<dyn Io>, dir: &Path, id: SegmentId) -> Result<Self> {
        Self::resume_as(io, dir, &partial_name(id), file_name(id))
    }

    fn resume_as(io: &Arc<dyn Io>, dir: &Path, partial: &str, name: String) -> Result<Self> {
        let path = dir.join(partial);
        let file = io.open(&path, OpenMode::Buffered).map_err(|e| failed("creating", &path, &e))?;
        Ok(Self { io: io.clone(), dir: dir.to_path_buf(), name, file, path })
    }

    /// The stub of `packed`, which the caller has fetched as `object` and verified: written, synced and verified, so
    /// that it only lacks its name. Gives its size, too.
    pub fn stub(
        io: &Arc<dyn Io>,
        dir: &Path,
        packed: &Segment,
        object: &ObjectRef,
        idempotency: Idempotency,
    ) -> Result<(Self, u64)> {
        let incoming = Self::create_stub(io, dir, packed.summary().id())?;
        let bytes = incoming.discard_on_error(incoming.fill_with_stub(packed, object, idempotency))?;
        Ok((incoming, bytes))
    }

    fn fill_with_stub(&self, packed: &Segment, object: &ObjectRef, idempotency: Idempotency) -> Result<u64> {
        let mut out = Writer::new(self.file.clone());
        packed.write_stub_of_object(&object.for_stub(), idempotency, &mut out)?;
        out.finish().map_err(|e| failed("writing", &self.path, &e))?;
        let stub = self.verify_stub()?;
        if stub.summary() != packed.summary() {
            return Err(Error::new(
                Code::Corrupt,
                format!("{} does not contain the expected segment", self.path.display()),
            ));
        }
        Ok(stub.local_bytes())
    }

    /// Syncs the filled file, opens it as a stub, and checks every byte.
    pub fn verify_stub(&self) -> Result<Segment> {
        self.file.sync().map_err(|e| failed("syncing", &self.path, &e))?;
        let file = self.io.open(&self.path, OpenMode::Read).map_err(|e| failed("opening", &self.path, &e))?;
        let stub = Segment::from_stub(file, &self.path, BlockCache::scratch())?;
        stub.verify(|_| ()).map(|()| stub)
    }

    /// Syncs the filled file and opens it, which checks its header and footer only: [`Code::Corrupt`] if they are damaged.
    pub fn open(&self) -> Result<Segment> {
        self.file.sync().map_err(|e| failed("syncing", &self.path, &e))?;
        Segment::open(&*self.io, &self.path, BlockCache::scratch())
    }

    /// As [`Incoming::open`]; then asks `is_wanted`, and checks every byte.
    pub fn verify(&self, is_wanted: impl FnOnce(&SegmentSummary) -> Result<()>) -> Result<SegmentSummary> {
        let segment = self.open()?;
        is_wanted(segment.summary())?;
        segment.verify(|_| ())?;
        Ok(segment.summary().clone())
    }

    /// Passes `result` on, and removes the file if it is an error.
    pub fn discard_on_error<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|_| drop(remove(&*self.io, &self.path)))
    }

    /// Gives the verified file the segment's name, durably.
    pub fn install(self) -> Result<()> {
        let path = self.dir.join(&self.name);
        self.io.rename(&self.path, &path).map_err(|e| failed("naming", &path, &e))?;
        // From here on a start finds the new file; after the next line, also after a crash. So there is never a gap before
        // the segment that is installed next.
        self.io.sync_dir(&self.dir).map_err(|e| failed("naming", &path, &e))
    }
}

fn failed(doing: &str, path: &Path, error: &io::Error) -> Error {
    Error::io(format!("{doing} {}", path.display()), error)
}
