//! The keys and values of a request, in a buffer that can become the entry without a copy.
//!
//! ```text
//! | room for the entry's tables | key value key value … | room for its root |
//! ```

use std::ops::Deref;

use bytes::Bytes;

use super::{ArchivedBatch, OpHead};
use crate::state::prefetch::prefetch;

/// Room for a request's tables other than its heads. With a longer sender, the entry is copied.
const SMALL_TABLES_BYTES: usize = 512;
const ROOT_BYTES: usize = size_of::<ArchivedBatch>();

/// An entry stays in memory until it is sealed, so at most one part in so many of its buffer may be unused.
const UNUSED_PARTS: usize = 16;

const PREFETCHED_BYTES: usize = 2 << 10;
const CACHE_LINE_BYTES: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Blob {
    buffer: Vec<u8>,
    start: usize,
    /// The content, if it is shared with another blob; `buffer` is empty then.
    shared: Option<Bytes>,
}

impl Blob {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { buffer: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// A copy with room for an entry of `ops` operations, whose keys and values take `bytes`. A small request shares its
    /// entry with others, and gets no room for tables.
    pub(super) fn for_entry(&self, ops: usize, bytes: usize) -> Self {
        let start = if bytes < SMALL_TABLES_BYTES * UNUSED_PARTS { 0 } else { tables_bytes(ops) };
        let mut buffer = Vec::with_capacity(start + bytes + ROOT_BYTES);
        buffer.resize(start, 0);
        buffer.extend_from_slice(self);
        Self { buffer, start, shared: None }
    }

    /// Moves the content into `buffer`, whose own content is dropped.
    pub(super) fn move_to(&mut self, mut buffer: Vec<u8>) {
        buffer.clear();
        buffer.extend_from_slice(self);
        *self = Self { buffer, ..Self::default() };
    }

    /// The buffer, unless another blob still shares it.
    pub(super) fn into_buffer(self) -> Option<Vec<u8>> {
        self.shared.map_or(Some(self.buffer), |shared| shared.try_into_mut().ok().map(Vec::from))
    }

    /// From now on a clone copies nothing.
    pub(super) fn make_shared(&mut self) {
        let Self { buffer, start, shared } = std::mem::take(self);
        self.shared = shared.or_else(|| Some(Bytes::from(buffer).slice(start..)));
    }

    /// Whether the buffer can become an entry with tables of this size.
    pub(super) fn fits(&self, tables_bytes: usize) -> bool {
        let (used, capacity) = (tables_bytes + self.len(), self.buffer.capacity());
        tables_bytes <= self.start
            && self.buffer.len() + ROOT_BYTES <= capacity
            && capacity - used <= capacity / UNUSED_PARTS
    }

    #[inline]
    pub(super) fn extend_from_slice(&mut self, bytes: &[u8]) {
        if let Some(shared) = self.shared.take() {
            self.buffer.extend_from_slice(&shared);
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Begins to load as many bytes of the room further ahead, so that later copies do not wait for memory.
    #[inline]
    pub(super) fn prefetch_room(&mut self, bytes: usize) {
        let ahead = self.buffer.spare_capacity_mut().get(PREFETCHED_BYTES..).unwrap_or_default();
        ahead.iter().take(bytes.min(PREFETCHED_BYTES)).step_by(CACHE_LINE_BYTES).for_each(prefetch);
    }

    pub(super) fn reserve_exact(&mut self, bytes: usize) {
        self.buffer.reserve_exact(bytes);
    }
}

impl Deref for Blob {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or_else(|| &self.buffer[self.start..])
    }
}

/// The room for the tables of a request with so many operations.
pub(super) const fn tables_bytes(ops: usize) -> usize {
    SMALL_TABLES_BYTES + ops * size_of::<OpHead>()
}

/// Puts `blobs` into an entry that was encoded with an empty blob. The result is what rkyv would have written.
pub(super) fn insert(entry: &[u8], mut blobs: Vec<Blob>) -> Bytes {
    let bytes: usize = blobs.iter().map(|blob| blob.len()).sum();
    let (tables, root) = entry.split_at(entry.len() - ROOT_BYTES);
    let is_alone = blobs.len() == 1;
    let (mut buffer, start) = match blobs.pop_if(|blob| is_alone && blob.fits(tables.len())) {
        Some(Blob { mut buffer, start, .. }) => {
            buffer[start - tables.len()..start].copy_from_slice(tables);
            (buffer, start - tables.len())
        }
        None => {
            let mut buffer = Vec::with_capacity(entry.len() + bytes);
            buffer.extend_from_slice(tables);
            blobs.iter().for_each(|blob| buffer.extend_from_slice(blob));
            (buffer, 0)
        }
    };
    // Behind its time the root has an offset and a length for each list, the blob's last. Offsets count from where they lie.
    let (time, lists) = root.split_at(std::mem::offset_of!(ArchivedBatch, ops));
    buffer.extend_from_slice(time);
    for [offset, len] in lists.as_chunks::<4>().0.as_chunks().0 {
        buffer.extend_from_slice(&(i32::from_le_bytes(*offset) - bytes as i32).to_le_bytes());
        buffer.extend_from_slice(len);
    }
    buffer.truncate(buffer.len() - size_of::<u32>());
    buffer.extend_from_slice(&(bytes as u32).to_le_bytes());
    Bytes::from(buffer).slice(start..)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::state::{
        batch::{Batch, BatchView, Draft},
        entry::{KIND_BATCH, encode_behind},
    };

    proptest! {
        #[test]
        fn an_entry_is_what_rkyv_writes_and_a_lone_large_request_is_not_copied(
            requests in prop::collection::vec((prop::collection::vec(0usize..9_000, 1..6), 0usize..700), 0..3),
        ) {
            let mut batch = Batch::default();
            for (values, sender_bytes) in &requests {
                let mut draft = Draft::new();
                values.iter().for_each(|bytes| draft.put(b"key", &vec![*bytes as u8; *bytes]).unwrap());
                draft.set_idempotency_key("retry".into());
                draft.set_sender(Some("s".repeat(*sender_bytes)));
                let mut retry = draft.share();
                if sender_bytes % 2 == 0 {
                    retry.put(b"more", b"").unwrap();
                }
                retry.prepare_entry();
                prop_assert!(retry.operations().take(draft.len()).eq(draft.operations()));
                batch.append(retry);
            }
            batch.blob = batch.blobs.iter().flat_map(|blob| blob.to_vec()).collect();
            let expected = encode_behind(KIND_BATCH, &batch.senders.encode(), &batch, 0).unwrap();
            batch.blob.clear();
            let first_key = batch.blobs.first().map(|blob| blob.as_ptr());
            let entry = batch.encode(0).unwrap();
            prop_assert!(entry == expected);
            if matches!(requests[..], [(_, ..400)]) && entry.len() > 10_000 {
                prop_assert_eq!(Some(BatchView::open(entry).unwrap().op(0).key.as_ptr()), first_key);
            }
        }
    }
}
