//! What etcd's clients ask for and the ledger does not store: when a key was created, how often it was written since,
//! and how many keys a range has. All of it is counted on demand. Records never change, so no cached count goes stale.

use std::{ops::ControlFlow, sync::LazyLock};

use bytes::Bytes;
use quick_cache::sync::Cache;
use store::index::KeyRange;
use types::{Op, Record, Seq, error::Result};

use super::Reader;

/// About 16 MiB when full.
const LINEAGES_CACHED: usize = 1 << 18;
/// One for each list that is being paged through.
const COUNTS_CACHED: usize = 256;

/// The place of a put in the life of its key, which begins anew after each delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// The put that created the key.
    pub created: Seq,
    /// 1 for that put, and one more for each later one.
    pub version: u64,
}

/// The live keys of a range at one position.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RangeAt {
    /// Inclusive.
    pub start: Vec<u8>,
    /// Exclusive; none for all keys from `start` on.
    pub end: Option<Vec<u8>>,
    /// Records before this one count. It must not be beyond [`Reader::next_seq`].
    pub position: Seq,
}

impl RangeAt {
    pub(super) fn keys(&self) -> KeyRange {
        self.end.iter().fold(KeyRange::all().from(&self.start), |keys, end| keys.before(end))
    }
}

/// Takes no memory until it is used.
#[derive(Debug)]
pub(super) struct Caches {
    lineages: LazyLock<Cache<Seq, Lineage>>,
    counts: LazyLock<Cache<RangeAt, u64>>,
    pub streams: parking_lot::Mutex<super::streams::KnownStreams>,
    pub first_segment: super::digests::FirstSegment,
    pub unsealed_zones: parking_lot::Mutex<super::search::UnsealedZones>,
    pub lane_turns: super::search::LaneTurns,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            lineages: LazyLock::new(|| Cache::new(LINEAGES_CACHED)),
            counts: LazyLock::new(|| Cache::new(COUNTS_CACHED)),
            first_segment: Default::default(),
            streams: Default::default(),
            unsealed_zones: Default::default(),
            lane_turns: Default::default(),
        }
    }
}

impl Reader {
    /// Counts back from a put to a tombstone, the key's first version, or a version that was counted before.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn lineage(&self, put: &Record) -> Result<Lineage> {
        let cache = &*self.caches.lineages;
        if let Some(lineage) = cache.get(&put.seq) {
            return Ok(lineage);
        }
        let mut lineage = Lineage { created: put.seq, version: 1 };
        self.state.visit_older(put, |seq, op| match (op, cache.peek(&seq)) {
            (Op::Delete, _) => ControlFlow::Break(()),
            (Op::Put, Some(older)) => {
                lineage = Lineage { version: lineage.version + older.version, ..older };
                ControlFlow::Break(())
            }
            (Op::Put, None) => {
                lineage = Lineage { created: seq, version: lineage.version + 1 };
                ControlFlow::Continue(())
            }
        })?;
        cache.insert(put.seq, lineage);
        Ok(lineage)
    }

    /// The put that a record has overwritten or deleted; none if its key had no value.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn replaced_by(&self, record: &Record) -> Result<Option<Seq>> {
        let mut replaced = None;
        self.state.visit_older(record, |seq, op| {
            replaced = (op == Op::Put).then_some(seq);
            ControlFlow::Break(())
        })?;
        Ok(replaced)
    }

    /// Counts the next keys of a range, for some milliseconds at most; also gives the last one if more may follow.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn count_some(&self, range: &RangeAt) -> Result<(u64, Option<Bytes>)> {
        if let Some(count) = self.caches.counts.get(range) {
            return Ok((count, None));
        }
        self.state.sum_clients_keys(&range.keys(), range.position)
    }

    /// As [`Reader::count_some`], with the keys in place of their number.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn list_some(&self, range: &RangeAt) -> Result<(Vec<Vec<u8>>, Option<Bytes>)> {
        let mut keys = Vec::new();
        let (_, last) =
            self.state.count_clients_keys(&range.keys(), range.position, |key| keys.push(key.to_vec()))?;
        Ok((keys, last))
    }

    /// Keeps the size of a range that will be asked for, such as the rest of a list behind one page.
    pub fn remember_count(&self, range: RangeAt, count: u64) {
        self.caches.counts.insert(range, count);
    }
}
