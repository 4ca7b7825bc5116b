//! Everything that is in memory at one moment: the open memtable and the closed ones under it.
//!
//! ```text
//! open      the segment that is being filled
//! closed    segments that are not yet in files, the newest first
//! recent    the last segments that are: what was just written is often read next
//! sealed    what is in files: asked when a key is not in those above
//! ```
//!
//! A key's versions are looked for from the top down; each layer's are newer than those of the next. A view does
//! not change: the state publishes a new one when a memtable is closed, or is let go of after its segment was
//! added to what is sealed. Readers ask for their position first, for the view then and for what is sealed last,
//! so that nothing below the position is missing.

use std::{iter, ops::Range, sync::Arc};

use base::memory::Meter;
use types::{Op, Seq, error::Result};

use super::{
    batch::OpView,
    memtable::Memtable,
    record::{Record, Versions},
    segment::ClosedSegment,
};
use crate::sealed::Sealed;

/// The memtables at one moment.
#[derive(Clone, Debug)]
pub struct View {
    pub(super) open: Arc<Memtable>,
    pub(super) closed: Arc<[Arc<ClosedSegment>]>,
    pub(super) recent: Arc<[Arc<ClosedSegment>]>,
}

impl View {
    /// The memtables of what is not sealed, the newest first.
    pub(super) fn memtables(&self) -> impl Iterator<Item = &Memtable> {
        iter::once(&*self.open).chain(self.closed.iter().map(|segment| &*segment.table))
    }

    /// All memtables, the newest first.
    fn in_memory(&self) -> impl Iterator<Item = &Memtable> {
        self.memtables().chain(self.recent.iter().map(|segment| &*segment.table))
    }

    /// The newest version of a key below `position` that is in memory, tombstones included.
    pub(super) fn version_in_memory(&self, key: &[u8], position: Seq) -> Option<Record> {
        let mut table = &*self.open;
        for next in self.closed.iter().chain(&*self.recent) {
            // Its wait for memory overlaps with the lookup before it.
            next.table.prefetch(key);
            if let Some(record) = table.version_below(key, position) {
                return Some(record);
            }
            table = &next.table;
        }
        table.version_below(key, position)
    }

    /// The newest version of a key below `position`, tombstones included.
    pub fn version_below(
        &self,
        sealed: &Sealed,
        key: &[u8],
        position: Seq,
        meter: Meter<'_>,
    ) -> Result<Option<Record>> {
        match self.version_in_memory(key, position) {
            None => sealed.version_below(key, position, meter),
            found => Ok(found),
        }
    }

    /// What the records at these positions did, oldest first; none unless all are in memory. They were appended before the view
    /// was taken.
    pub(super) fn writes(&self, seqs: Range<Seq>) -> Option<impl Iterator<Item = (Seq, OpView<'_>)>> {
        let (Seq(start), Seq(end)) = (seqs.start, seqs.end);
        let tables: Vec<_> = self.in_memory().map(Memtable::records).collect();
        let is_in_memory = tables.last()?.first_seq() <= start;
        is_in_memory.then(|| {
            tables.into_iter().rev().flat_map(move |records| {
                let here = start.max(records.first_seq())..end.min(records.next_seq());
                here.map(move |seq| (Seq(seq), records.op(records.slot(seq))))
            })
        })
    }

    /// The newest version of a key in the closed memtables.
    pub fn closed_newest(&self, key: &[u8]) -> Option<(Seq, Op)> {
        let version =
            self.closed.iter().find_map(|segment| segment.table.version_below(key, Seq(u64::MAX)))?;
        Some((version.seq, version.op))
    }

    /// Adds a key's versions below `position` to `versions`, newest first, until it is full.
    pub fn versions_below(
        &self,
        sealed: &Sealed,
        key: &[u8],
        position: Seq,
        versions: &mut Versions,
        meter: Meter<'_>,
    ) -> Result<()> {
        for table in self.memtables() {
            table.versions_below(key, position, versions);
        }
        // What is in both layers has been taken from the memtable.
        let below = self.memtables().last().map_or(position, |oldest| oldest.first_seq().min(position));
        if versions.is_full() { Ok(()) } else { sealed.versions_below(key, below, versions, meter) }
    }

    /// The record at a position that was applied when the view was taken, if it is in memory.
    pub fn record(&self, seq: Seq) -> Option<Record> {
        self.in_memory().find(|table| table.first_seq() <= seq).map(|table| table.record(seq))
    }
}

impl super::State {
    /// Drops the memtables of sealed segments if any of them begins before `end`, so that those records are read from their files.
    pub fn forget_recent(&self, end: Seq) {
        let _nobody_applies = self.writer.lock();
        let view = self.view.load();
        if view.recent.last().is_some_and(|oldest| oldest.first_seq() < end) {
            self.view.store(Arc::new(View { recent: Arc::default(), ..View::clone(&view) }));
        }
    }
}
