//! Letting a segment's file go: what stays is its stub, and records are read from the archive.
//!
//! ```text
//! stub.tmp: written, synced, opened, verified ─► named .stub, durable ─► readers go there ─► .seg removed
//!                                                │                                        │
//!   a crash before: the file counts, .tmp goes   └─ here: the file counts, the stub goes  └─ the stub counts
//! ```

use std::path::Path;

use base::env::OpenMode;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use crate::{
    archive::writer::Writer,
    sealed::Sealed,
    segment::{Idempotency, Segment, SegmentSummary, StubObject, file_name, remove, stub_name, unfinished},
};

impl Sealed {
    /// Puts a stub in the place of a segment's file. `packed` is the copy in the archive, every block of which has been
    /// read and checked. How many bytes of the disk that has freed. Blocks.
    ///
    /// # Errors
    /// [`Code::NotFound`] when there is no such segment with a file; [`Code::Io`], [`Code::DiskFull`],
    /// [`Code::Corrupt`] of either. The segment can be read as before then.
    pub fn evict(
        &self,
        id: SegmentId,
        packed: &Segment,
        object: &StubObject,
        idempotency: Idempotency,
    ) -> Result<u64> {
        let no_file = || Error::new(Code::NotFound, format!("segment {id} has no local file to evict"));
        let segment =
            self.segment(id).filter(|segment| segment.stub().is_none()).ok_or_else(no_file)?.open()?;
        self.keep_access_records_of(&segment)?;
        let path = self.dir.join(stub_name(id));
        let stub = self.write_stub(&path, packed.summary(), |out| {
            segment.write_stub(packed, object, idempotency, out)
        })?;
        let freed = segment.local_bytes().saturating_sub(stub.local_bytes());
        self.io.rename(&unfinished(&path), &path).map_err(|error| not_named(&path, &error))?;
        self.io.sync_dir(&self.dir).map_err(|error| not_named(&path, &error))?;
        self.swap(stub, &path)?;
        // From here on readers need the archive; a start does once the file's name is gone, too. Those who are at the
        // file finish with it, unless `OpenFiles` has closed it: they then read again, or go on in the stub.
        let file = self.dir.join(file_name(id));
        remove(&*self.io, &file)?;
        self.io
            .sync_dir(&self.dir)
            .map_err(|error| Error::io(format!("removing {}", file.display()), &error))?;
        Ok(freed)
    }

    /// Replaces a segment's stub by one without idempotency outcomes. How many bytes of the disk that has freed; none where the
    /// segment has a file. Blocks.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::DiskFull`], [`Code::Corrupt`]. The segment can be read as before then.
    pub fn drop_idempotency_of_stub(&self, id: SegmentId) -> Result<u64> {
        let Some(listed) = self.segment(id).filter(|segment| segment.stub().is_some()) else { return Ok(0) };
        let (old, path) = (listed.open()?, self.dir.join(stub_name(id)));
        let stub = self.write_stub(&path, old.summary(), |out| old.write_stub_without_idempotency(out))?;
        let freed = old.local_bytes().saturating_sub(stub.local_bytes());
        self.expect_rewrite(id);
        self.io.rename(&unfinished(&path), &path).map_err(|error| not_named(&path, &error))?;
        // Before the sync, since the old stub cannot be opened again by its name. A crash leaves either, and both are right.
        self.swap(stub, &path)?;
        self.io.sync_dir(&self.dir).map_err(|error| not_named(&path, &error))?;
        Ok(freed)
    }

    /// Has the stub for `path` written under its unfinished name, and syncs, opens and verifies it.
    fn write_stub(
        &self,
        path: &Path,
        summary: &SegmentSummary,
        write: impl FnOnce(&mut Writer) -> Result<()>,
    ) -> Result<Segment> {
        let being_written = unfinished(path);
        let doing = |what: &str| format!("{what} {}", being_written.display());
        // An older one may have pages that a failed sync lost and that look clean: never write over it.
        remove(&*self.io, &being_written)?;
        let written = || {
            let file = self.io.open(&being_written, OpenMode::Buffered);
            let file = file.map_err(|error| Error::io(doing("creating"), &error))?;
            let mut out = Writer::new(file.clone());
            write(&mut out)?;
            out.finish().map_err(|error| Error::io(doing("writing"), &error))?;
            file.sync().map_err(|error| Error::io(doing("syncing"), &error))?;
            let file = self.io.open(&being_written, OpenMode::Read);
            let file = file.map_err(|error| Error::io(doing("opening"), &error))?;
            let stub = Segment::from_stub(file, path, self.cache.clone())?;
            if stub.summary() != summary {
                return Err(Error::new(Code::Corrupt, doing("found the wrong segment in")));
            }
            stub.verify(|_| ())?;
            Ok(stub)
        };
        // What is left of it is removed by the next try or the next start.
        written().inspect_err(|_| drop(remove(&*self.io, &being_written)))
    }
}

fn not_named(path: &Path, error: &std::io::Error) -> Error {
    Error::io(format!("renaming a temporary file to {}", path.display()), error)
}
