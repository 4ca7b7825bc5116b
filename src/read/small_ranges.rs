//! Remembers the keys of small ranges, so that reading one again does not go through all keys that it ever had.
//!
//! Tombstones stay for ever, and every contender for a lock leaves one under the lock's prefix. The keys that are live at one
//! position are among those that were live at another and those that were written in between.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use super::{RangeAt, Reader};
use crate::{error::Result, types::Seq};

/// Times [`SmallRange::BYTES_MAX`]: 32 MiB at most.
pub(super) const RANGES_CACHED: usize = 512;
/// About as many records are passed in the time in which a scan passes a full page of tombstones.
const RECORDS_PER_PAGE: u64 = 1 << 20;
/// How many are passed to save a scan of less than a page.
const RECORDS_MIN: u64 = 1 << 14;
/// More candidates than this are not looked up one by one.
const CANDIDATES_MAX: usize = 4_096;

/// The keys of a range that are live at a position, or may be.
#[derive(Clone, Debug, Default)]
pub struct SmallRange {
    /// In order.
    pub keys: Vec<Bytes>,
    /// How many pages beyond the first a scan of the range took.
    pub extra_pages: u64,
}

impl SmallRange {
    const BYTES_MAX: usize = 64 << 10;

    /// Whether the range is still small enough to be remembered.
    #[must_use]
    pub fn fits(&self) -> bool {
        self.keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum::<usize>() <= Self::BYTES_MAX
    }
}

#[derive(Debug)]
pub(super) struct Remembered {
    live: SmallRange,
    position: Seq,
}

fn cache_key(range: &RangeAt) -> RangeAt {
    RangeAt { position: Seq(0), ..range.clone() }
}

impl Reader {
    /// Keeps all live keys of a range, if it [fits](SmallRange::fits).
    pub fn remember_range(&self, range: &RangeAt, live: SmallRange) {
        let (cache, key) = (&self.caches.small_ranges, cache_key(range));
        if !live.fits() {
            cache.remove(&key);
        } else if cache.peek(&key).is_none_or(|known| known.position < range.position) {
            cache.insert(key, Arc::new(Remembered { live, position: range.position }));
        }
    }

    /// Keys among which all live ones of the range are; none where a scan is the better way.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn candidates(&self, range: &RangeAt) -> Result<Option<SmallRange>> {
        let Some(known) = self.caches.small_ranges.get(&cache_key(range)) else { return Ok(None) };
        let (since, extra_pages) = (known.position.min(range.position), known.live.extra_pages);
        if self.next_seq().0 - since.0 > RECORDS_MIN + extra_pages * RECORDS_PER_PAGE {
            return Ok(None);
        }
        let mut keys: BTreeSet<Bytes> = known.live.keys.iter().cloned().collect();
        self.state.visit_since(since, &range.keys(), |key, _| {
            if keys.len() <= CANDIDATES_MAX {
                keys.insert(Bytes::copy_from_slice(key));
            }
        })?;
        Ok((keys.len() <= CANDIDATES_MAX)
            .then(|| SmallRange { keys: keys.into_iter().collect(), extra_pages }))
    }
}
