//! What one run of a node remembers for the check of cursors (`ops::seen`). Its history only grows, so none of it gets stale.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use types::{Seq, TimestampMs};
use xxhash_rust::xxh3::xxh3_64;

/// About so many followers are spared the check.
const ISSUED_SLOTS: usize = 4_096;

/// The record before `end` had this time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub end: Seq,
    pub time_ms: TimestampMs,
}

/// The life of a ledger from its founding, a restore or a recovery on. Two restores of one backup may get the same number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub number: u32,
    /// The last record of the epoch before.
    pub before: Mark,
    /// The time of its link; 0 in the first epoch.
    pub link_ms: TimestampMs,
}

#[derive(Debug)]
pub(crate) struct CursorMemo {
    /// The hash of the cluster's id, and the ledger's epochs.
    pub lineage: OnceLock<(u32, Arc<[Epoch]>)>,
    /// Hashes of the latest cursors that this run has given out.
    issued: Box<[AtomicU64]>,
}

impl Default for CursorMemo {
    fn default() -> Self {
        Self { lineage: OnceLock::new(), issued: (0..ISSUED_SLOTS).map(|_| AtomicU64::new(0)).collect() }
    }
}

impl CursorMemo {
    pub fn note_issued(&self, cursor: &[u8]) {
        let (slot, hash) = self.slot(cursor);
        slot.store(hash, Relaxed);
    }

    /// Whether this run has given the cursor out; `true` is certain.
    pub fn has_issued(&self, cursor: &[u8]) -> bool {
        let (slot, hash) = self.slot(cursor);
        slot.load(Relaxed) == hash
    }

    fn slot(&self, cursor: &[u8]) -> (&AtomicU64, u64) {
        let hash = xxh3_64(cursor) | 1;
        (&self.issued[(hash >> 32) as usize % ISSUED_SLOTS], hash)
    }
}
