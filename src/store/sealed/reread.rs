//! Opens a segment as the disk has it now. An open handle outlives a deleted file, and the page cache a decayed sector.

use std::{io::ErrorKind, path::Path, sync::Arc};

use base::env::{OpenMode, ReadAhead};
use types::error::{Code, Error, Result};

use super::{ListedSegment, Sealed};
use crate::segment::{BlockCache, Segment, file_name, stub_name};

/// Read at once. A verification alternates between the blocks of events and the others.
const PIECE_BYTES: usize = 128 << 10;

impl Sealed {
    /// Opens a segment's file or stub by its name. Reads of the result neither use nor fill any shared cache.
    ///
    /// # Errors
    /// [`Code::Corrupt`] if the file is missing, another segment, or damaged at its ends; [`Code::Io`].
    pub fn reopen(&self, listed: &ListedSegment) -> Result<Segment> {
        let id = listed.summary().id();
        let (file, stub) = (self.dir.join(file_name(id)), self.dir.join(stub_name(id)));
        let damaged = |what: &str| {
            let path = if listed.stub().is_some() { &stub } else { &file };
            Error::new(Code::Corrupt, format!("{} {what}", path.display())).of_damage(Some(id))
        };
        // An eviction may have come between the list and the file.
        let segment = if let Some(opened) = self.open_uncached(&file)? {
            Segment::from_file(opened, &file, BlockCache::scratch())?
        } else {
            Segment::from_stub(
                self.open_uncached(&stub)?.ok_or_else(|| damaged("is missing"))?,
                &stub,
                BlockCache::scratch(),
            )?
        };
        if segment.summary().digest != listed.summary().digest {
            return Err(damaged("is not the segment that was sealed here"));
        }
        if self.is_unlawful(listed) {
            return Err(damaged("lacks records that no retention policy or erasure request covers"));
        }
        listed.check_edition(&segment).map(|()| segment)
    }

    fn open_uncached(&self, path: &Path) -> Result<Option<Arc<ReadAhead>>> {
        let opened = self.io.open(path, OpenMode::Read).and_then(|file| {
            ReadAhead::new(self.io.open(path, OpenMode::ReadDirect).unwrap_or_else(|_| file.clone()), file)
        });
        match opened {
            Ok(file) => Ok(Some(Arc::new(file.with_piece_bytes(PIECE_BYTES)))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io(format!("opening {}", path.display()), &error)),
        }
    }
}
