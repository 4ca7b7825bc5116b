//! Downloads the objects of the next segments together, for a member that joins with stubs. Each takes several requests in a
//! row, which is most of the time for a ledger of many small segments.

use std::collections::VecDeque;

use futures_util::future::join_all;
use proof::{error::Result, types::SegmentId};
use store::{archive::ObjectRef, segment::Segment};

use super::from_archive::FromArchive;
use crate::cluster::message::Listed;

/// The most objects at once, and the most bytes of their segments unless the first has more. They are held in memory.
const OBJECTS_MAX: usize = 16;
const BYTES_MAX: u64 = 32 << 20;

/// The segments that a leader has listed, and the downloads of those that come next.
pub(super) struct ObjectsAhead<'a> {
    first: u64,
    listed: &'a [Listed],
    fetched: VecDeque<(SegmentId, Result<(Segment, ObjectRef)>)>,
}

impl<'a> ObjectsAhead<'a> {
    /// `listed` begins with the segment of the number `first`.
    pub(super) const fn new(first: u64, listed: &'a [Listed]) -> Self {
        Self { first, listed, fetched: VecDeque::new() }
    }

    /// As [`FromArchive::object`], for a listed segment.
    pub(super) async fn take(
        &mut self,
        archive: &FromArchive,
        id: SegmentId,
    ) -> Result<(Segment, ObjectRef)> {
        while let Some((fetched_id, fetched)) = self.fetched.pop_front() {
            if fetched_id == id {
                return fetched;
            }
        }
        let (wanted, later) = self.listed[(id.0 - self.first) as usize..].split_at(1);
        let mut bytes = wanted[0].file_bytes;
        // The newest segment is never a stub.
        let later =
            later.iter().take(later.len().saturating_sub(1).min(OBJECTS_MAX - 1)).take_while(|listed| {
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
