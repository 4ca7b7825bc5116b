//! Few descriptors for any number of segments: the file that was opened longest ago is closed, and opened again by its name
//! when it is read.
//!
//! By then the name may be gone, or be a repaired or converted file's. Such a read fails as damage, the repair finds the segment whole,
//! and the read runs again on the segment that has taken this one's place.

use std::{
    collections::VecDeque,
    io,
    path::PathBuf,
    sync::{Arc, Weak},
};

use base::env::{File, Io, OpenMode};
use parking_lot::Mutex;

use super::Segment;

/// Opening a file again costs a tenth of what reading a block does, so few are enough.
const OPEN_MAX: usize = 24;

/// The open segment files of one ledger.
#[derive(Debug)]
pub struct OpenFiles {
    io: Arc<dyn Io>,
    /// The oldest first.
    open: Mutex<VecDeque<Weak<Slot>>>,
}

/// A file while it is open. A read that is under way keeps it open.
type Slot = Mutex<Option<Arc<dyn File>>>;

impl OpenFiles {
    /// For files on this disk.
    #[must_use]
    pub fn new(io: Arc<dyn Io>) -> Arc<Self> {
        Arc::new(Self { io, open: Mutex::default() })
    }

    /// Takes charge of the file of a segment that was opened under its final name.
    #[must_use]
    pub fn manage(self: &Arc<Self>, mut segment: Segment) -> Segment {
        let slot = Arc::new(Mutex::new(Some(segment.file)));
        self.note_opened(&slot);
        segment.file = Arc::new(Reopened { files: Arc::clone(self), path: segment.path.clone(), slot });
        segment
    }

    fn note_opened(&self, slot: &Arc<Slot>) {
        let mut open = self.open.lock();
        open.push_back(Arc::downgrade(slot));
        let oldest = (open.len() > OPEN_MAX).then(|| open.pop_front()?.upgrade()).flatten();
        drop(open);
        drop(oldest.and_then(|slot| slot.lock().take()));
    }
}

impl Segment {
    /// Opens its file again, if that was closed.
    pub(crate) fn touch(&self) {
        let _ = self.file.len();
    }
}

#[derive(Debug)]
struct Reopened {
    files: Arc<OpenFiles>,
    path: PathBuf,
    slot: Arc<Slot>,
}

impl Reopened {
    fn get(&self) -> Option<Arc<dyn File>> {
        self.slot.lock().clone()
    }

    fn open(&self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.get() {
            return Ok(file);
        }
        let file = self.files.io.open(&self.path, OpenMode::Read)?;
        if self.slot.lock().replace(Arc::clone(&file)).is_none() {
            self.files.note_opened(&self.slot);
        }
        Ok(file)
    }
}

impl File for Reopened {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.open()?.read_at(buffer, offset)
    }

    fn read_at_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<bool> {
        self.open()?.read_at_once(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.open()?.len()
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
