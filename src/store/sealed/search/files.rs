//! Examines, writes and cuts the files in `search/`. All of it blocks.

use std::{
    collections::BTreeSet,
    io::{self, ErrorKind},
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use base::env::{File, OpenMode};
use bytes::Bytes;
use search::piece_filter::{Head, SegmentTimes};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{SearchFilters, Stored};
use crate::{
    sealed::{ListedSegment, Sealed},
    segment::remove,
};

/// The name of a file until it is complete. One is written at a time.
const UNFINISHED_FILE: &str = "unfinished.tmp";

/// The first read of a file, which has the whole head of a segment of the default size.
const FIRST_READ_BYTES: u64 = 4 << 10;

/// How much of a file is examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The head and the size.
    Head,
    /// Every page, too.
    Pages,
}

/// A filter file whose head has been checked.
pub(super) struct Opened {
    file: Arc<dyn File>,
    pub(super) head: Head,
    pub(super) stored: Stored,
}

impl Opened {
    /// Some bytes of the file, unchecked.
    pub(super) fn read_range(&self, range: Range<u64>) -> io::Result<Bytes> {
        read(&*self.file, range.start, range.end - range.start).map(Bytes::from)
    }

    pub(super) fn read_page(&self, number: usize) -> io::Result<Bytes> {
        let range = self.head.page_range(number);
        let page = read(&*self.file, range.start, range.end - range.start)?;
        self.head.is_page(number, &page).then(|| page.into()).ok_or_else(damaged)
    }

    /// The bytes that the file has, unchecked.
    pub(super) fn read_stored(&self) -> io::Result<Bytes> {
        read(&*self.file, 0, self.stored.bytes()).map(Bytes::from)
    }

    fn read_whole(&self) -> io::Result<Bytes> {
        let file = read(&*self.file, 0, self.head.file_bytes())?;
        self.head.is_whole(&file).then(|| file.into()).ok_or_else(damaged)
    }
}

fn read(file: &dyn File, offset: u64, bytes: u64) -> io::Result<Vec<u8>> {
    let mut out = vec![0; bytes as usize];
    file.read_at(&mut out, offset).map(|()| out)
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the file is damaged, or belongs to another segment or version")
}

/// What a file of this size with this head is.
fn stored_of(head: &Head, bytes: u64) -> Option<Stored> {
    match bytes {
        _ if head.spans() == 0 => Some(Stored::NoEvents),
        _ if bytes == head.file_bytes() => Some(Stored::Whole(bytes)),
        _ => (bytes == head.head_bytes()).then_some(Stored::Head(bytes)),
    }
}

fn file_name(id: SegmentId) -> String {
    format!("segment-{:020}", id.0)
}

fn parse_name(name: &str) -> Option<SegmentId> {
    let id = SegmentId(name.strip_prefix("segment-")?.parse().ok()?);
    (file_name(id) == name).then_some(id)
}

impl SearchFilters {
    fn path(&self, id: SegmentId) -> PathBuf {
        self.dir.join(file_name(id))
    }

    pub(super) fn open(&self, segment: &ListedSegment) -> io::Result<Opened> {
        let file = self.io.open(&self.path(segment.summary().id()), OpenMode::Read)?;
        let bytes = file.len()?;
        let mut start = read(&*file, 0, bytes.min(FIRST_READ_BYTES))?;
        let head_bytes = Head::bytes_of(&start).filter(|head| *head as u64 <= bytes).ok_or_else(damaged)?;
        if head_bytes > start.len() {
            start = read(&*file, 0, head_bytes as u64)?;
        }
        let head = Head::decode(&start, &segment.filter_digest()).ok_or_else(damaged)?;
        let stored = stored_of(&head, bytes).ok_or_else(damaged)?;
        Ok(Opened { file, head, stored })
    }

    /// Finds out what the disk has of a segment's filter, and removes a file that is of no use.
    pub fn examine(&self, segment: &Arc<ListedSegment>, check: Check) -> Stored {
        let (id, _alone) = (segment.summary().id(), self.changing.lock());
        if self.is_replaced(segment) {
            return Stored::NoEvents;
        }
        if self.stored(id) == Some(Stored::NoEvents) {
            self.times.lock().set(id, SegmentTimes::NONE);
            return Stored::NoEvents;
        }
        let found = self.open(segment).and_then(|opened| match (opened.stored, check) {
            (Stored::Whole(_), Check::Pages) => opened.read_whole().map(|_| opened),
            _ => Ok(opened),
        });
        if let Some(error) = found.as_ref().err().filter(|error| error.kind() == ErrorKind::InvalidData) {
            let path = self.path(id);
            base::warn!(path = %path.display(), %error, "discarding a search filter; no records are affected");
            let _ = self.io.remove(&path);
        }
        let (stored, head) =
            found.map_or((Stored::Missing, None), |opened| (opened.stored, Some(opened.head)));
        self.note_file(segment, stored, head.as_ref());
        stored
    }

    /// Notes what this disk has of a segment's filter. The caller holds `changing`.
    fn note_file(&self, segment: &Arc<ListedSegment>, stored: Stored, head: Option<&Head>) {
        if self.set(segment.summary().id(), stored) != Stored::NoEvents {
            self.note_times(segment, head);
        }
    }

    /// A segment's whole file, checked; `None` if it is not here, or damaged, which makes it due.
    #[must_use]
    pub fn read_whole(&self, segment: &ListedSegment) -> Option<Bytes> {
        let file = self.open(segment).and_then(|opened| opened.read_whole());
        file.inspect_err(|_| self.make_due(segment.summary().id(), Check::Pages)).ok()
    }

    /// The head of a segment's file, if it is here and undamaged.
    #[must_use]
    pub fn head(&self, segment: &ListedSegment) -> Option<Head> {
        self.open(segment).ok().map(|opened| opened.head)
    }

    /// The size of a segment's whole file, by the head that is here.
    #[must_use]
    pub fn whole_bytes(&self, segment: &ListedSegment) -> Option<u64> {
        self.head(segment).map(|head| head.file_bytes())
    }

    /// Fails unless the disk has `free_bytes_min` free. A disk that does not say has.
    pub(super) fn check_room(&self, free_bytes_min: u64) -> Result<()> {
        match self.io.free_bytes(self.dir.parent().unwrap_or(&self.dir)) {
            Ok(free) if free < free_bytes_min => {
                Err(Error::new(Code::DiskFull, "not enough disk space for search filters: free some space"))
            }
            _ => Ok(()),
        }
    }

    /// Stores a segment's whole file or its head, if that leaves `free_bytes_min` free.
    ///
    /// # Errors
    /// [`Code::Corrupt`] if the bytes are neither; [`Code::DiskFull`], [`Code::Io`].
    pub fn store(&self, segment: &Arc<ListedSegment>, bytes: &[u8], free_bytes_min: u64) -> Result<()> {
        let id = segment.summary().id();
        let head = Head::decode(bytes, &segment.filter_digest());
        let stored = head.as_ref().and_then(|head| {
            stored_of(head, bytes.len() as u64)
                .filter(|it| matches!(it, Stored::Head(_)) || head.is_whole(bytes))
        });
        let stored = stored.ok_or_else(|| {
            Error::new(Code::Corrupt, format!("the search filter of segment {id} is damaged"))
        })?;
        self.check_room(free_bytes_min.saturating_add(bytes.len() as u64))?;
        let (path, unfinished, _alone) =
            (self.path(id), self.dir.join(UNFINISHED_FILE), self.changing.lock());
        if self.is_replaced(segment) {
            return Ok(());
        }
        remove(&*self.io, &unfinished)?;
        let write = || {
            self.io.create_dir_all(&self.dir)?;
            let file = self.io.open(&unfinished, OpenMode::Buffered)?;
            file.write_at(bytes, 0)?;
            // Once the segment is cold, a file that a crash has damaged cannot be built again.
            file.sync()?;
            self.io.rename(&unfinished, &path)
        };
        write().map_err(|error| {
            let _ = self.io.remove(&unfinished);
            Error::io(format!("writing {}", path.display()), &error)
        })?;
        self.note_file(segment, stored, head.as_ref());
        Ok(())
    }

    /// Cuts a file to its head, which needs no free space. The archive must have the file.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn keep_only_head(&self, segment: &ListedSegment) -> Result<()> {
        let (path, _alone) = (self.path(segment.summary().id()), self.changing.lock());
        let cut = || {
            let bytes = self.open(segment)?.head.head_bytes();
            self.io.open(&path, OpenMode::Buffered)?.set_len(bytes).map(|()| bytes)
        };
        let bytes = cut().map_err(|error| Error::io(format!("truncating {}", path.display()), &error))?;
        self.set(segment.summary().id(), Stored::Head(bytes));
        Ok(())
    }

    /// Deletes a segment's file, unless another edition has taken the segment's place.
    pub(super) fn remove(&self, segment: &ListedSegment) {
        let (id, _alone) = (segment.summary().id(), self.changing.lock());
        if !self.is_replaced(segment) {
            let _ = self.io.remove(&self.path(id));
            self.set(id, Stored::Missing);
        }
    }

    pub(super) fn is_replaced(&self, segment: &ListedSegment) -> bool {
        self.known
            .lock()
            .editions
            .get(&segment.summary().id())
            .is_some_and(|edition| *edition != segment.edition())
    }

    /// Drops the filter of a segment's earlier edition, also one that is still being built.
    pub(in crate::sealed) fn note_edition(&self, segment: &ListedSegment) {
        let id = segment.summary().id();
        if !self.can_have(id) {
            return;
        }
        let (alone, mut known) = (self.changing.lock(), self.known.lock());
        known.editions.insert(id, segment.edition());
        known.offered.remove(&id);
        known.replaced.insert(id);
        drop(known);
        // `remove_stale` reports a file that cannot be removed.
        let _ = self.io.remove(&self.path(id));
        self.set(id, Stored::Missing);
        drop(alone);
        self.make_due(id, Check::Head);
    }

    /// Removes the segment's file if that is of another edition, as after a crash.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn remove_stale(&self, segment: &ListedSegment) -> Result<()> {
        let _alone = self.changing.lock();
        self.open(segment).map(drop).or_else(|_| remove(&*self.io, &self.path(segment.summary().id())))
    }

    pub(in crate::sealed) fn sync_removals(&self) -> Result<()> {
        let _alone = self.changing.lock();
        remove(&*self.io, &self.dir.join(UNFINISHED_FILE))?;
        let synced = self.io.create_dir_all(&self.dir).and_then(|()| self.io.sync_dir(&self.dir));
        synced.map_err(|error| Error::io(format!("syncing {}", self.dir.display()), &error))
    }

    /// Compares the directory with what is known: makes due what has vanished, appeared or could not be built, and removes the
    /// files of no segment.
    pub fn review(&self, sealed: &Sealed) {
        let _alone = self.changing.lock();
        let Ok(names) = self.io.list(&self.dir) else { return };
        let mut listed = BTreeSet::new();
        for name in names {
            match parse_name(&name) {
                Some(id) if self.can_have(id) => drop(listed.insert(id)),
                None if name != UNFINISHED_FILE => {}
                _ => drop(self.io.remove(&self.dir.join(name))),
            }
        }
        let is_local = |segment: Arc<ListedSegment>| segment.stub().is_none();
        for (id, stored) in self.all() {
            let is_due = match stored {
                Stored::Missing => listed.contains(&id) || sealed.segment(id).is_some_and(is_local),
                Stored::Head(_) => !listed.contains(&id) || sealed.segment(id).is_some_and(is_local),
                Stored::Whole(_) => !listed.contains(&id),
                Stored::NoEvents => false,
            };
            if is_due {
                self.make_due(id, Check::Head);
            }
        }
    }
}
