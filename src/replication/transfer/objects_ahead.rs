//! Downloads the entries and objects of the next segments together, for a member that joins with stubs. Their round trips are most
//! of the time for a ledger of many small segments.

use std::{collections::VecDeque, ops::Range};

use futures_util::future::join_all;
use store::{
    archive::{Entry, ObjectRef},
    segment::Segment,
};
use types::{SegmentId, error::Result};

use super::from_archive::FromArchive;
use crate::cluster::message::Listed;

/// The most objects at once, and the most bytes of their segments unless the first has more. They are held in memory.
const OBJECTS_MAX: usize = 16;
const BYTES_MAX: u64 = 32 << 20;

/// The most entries at once.
const ENTRIES_MAX: usize = 16;

/// The segments that a leader has listed, and the downloads of those that come next.
pub(super) struct ObjectsAhead<'a> {
    first: u64,
    listed: &'a [Listed],
    fetched: VecDeque<(SegmentId, Result<(Segment, ObjectRef)>)>,
    entries: VecDeque<(SegmentId, Result<Entry>)>,
    /// The segments in a row whose objects were taken last. No more than so many are read ahead: most stubs need no object.
    run: Range<u64>,
}

impl<'a> ObjectsAhead<'a> {
    /// `listed` begins with the segment of the number `first`.
    pub(super) const fn new(first: u64, listed: &'a [Listed]) -> Self {
        Self { first, listed, fetched: VecDeque::new(), entries: VecDeque::new(), run: 0..0 }
    }

    /// The archive's entry of a listed segment, which has that segment's digest.
    pub(super) async fn entry(&mut self, archive: &FromArchive, id: SegmentId) -> Result<Entry> {
        while let Some((read_id, entry)) = self.entries.pop_front() {
            if read_id == id {
                return entry;
            }
        }
        let listed = &self.listed[(id.0 - self.first) as usize..];
        let mut entries = archive.entries(id, &listed[..listed.len().min(ENTRIES_MAX)]).await?;
        self.entries = (id.0 + 1..).map(SegmentId).zip(entries.split_off(1)).collect();
        entries.remove(0)
    }

    /// As [`FromArchive::object`], for a listed segment.
    pub(super) async fn take(
        &mut self,
        archive: &FromArchive,
        id: SegmentId,
    ) -> Result<(Segment, ObjectRef)> {
        self.run = if self.run.end == id.0 { self.run.start } else { id.0 }..id.0 + 1;
        while let Some((fetched_id, fetched)) = self.fetched.pop_front() {
            if fetched_id == id {
                return fetched;
            }
        }
        let (wanted, later) = self.listed[(id.0 - self.first) as usize..].split_at(1);
        let (mut bytes, ahead) =
            (wanted[0].file_bytes, ((id.0 - self.run.start) as usize).min(OBJECTS_MAX - 1));
        // The newest segment is never a stub.
        let later = later.iter().take(later.len().saturating_sub(1).min(ahead)).take_while(|listed| {
            bytes = bytes.saturating_add(listed.file_bytes);
            bytes <= BYTES_MAX
        });
        let ids = || (id.0..).map(SegmentId);
        let downloads: Vec<_> = ids()
            .zip(wanted.iter().chain(later))
            .map(|(id, listed)| archive.object(id, &listed.digest))
            .collect();
        let mut fetched = join_all(downloads).await;
        self.fetched = ids().skip(1).zip(fetched.split_off(1)).collect();
        fetched.remove(0)
    }
}
