//! Records that are asked for again and again, in memory, bounded in bytes.
//!
//! A lookup in segments costs microseconds, one here a tenth of one. Nothing has to be taken out when a key is
//! written again: an entry says how many segments it was looked for in, and those that have come since are asked
//! by their filters before it is believed.
//!
//! ```text
//! entry   seq u64 | timestamp u64 | segments u32 | key length u16 | op u8 | key | value        one allocation
//! ```

use std::{hash::BuildHasher, sync::Arc};

use bytes::{Buf, BufMut, Bytes};
use foldhash::{SharedSeed, fast::FixedState, quality::SeedableRandomState};
use quick_cache::{Weighter, sync::Cache};
use types::{Op, Record, Seq};

use super::{ListedSegment, Lookup};

const HEAD_BYTES: usize = 23;

/// What an entry costs beside its bytes: its slot, its share of the hash table, the head and the slack of its allocation.
const ENTRY_BYTES: u64 = 72;

/// For how many entries the table is laid out at first, by the bytes of a typical one.
const TYPICAL_ENTRY_BYTES: u64 = 256;

/// Larger records are left to the cache of blocks, which has theirs apart.
const RECORD_BYTES_MAX: usize = 4 << 10;

/// With more segments than this since an entry was made, the index answers sooner than their filters.
const NEWER_SEGMENTS_MAX: usize = 32;

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<u64, Arc<[u8]>> for ByBytes {
    fn weight(&self, _: &u64, entry: &Arc<[u8]>) -> u64 {
        ENTRY_BYTES + entry.len() as u64
    }
}

/// The cache. Entries are found by the hash of their key, so two keys with one hash displace each other.
#[derive(Debug)]
pub(super) struct HotRecords {
    entries: Cache<u64, Arc<[u8]>, ByBytes, FixedState>,
    hasher: SeedableRandomState,
}

impl HotRecords {
    /// At most this many bytes; the seed decides where an entry lies, never what is answered.
    pub(super) fn new(bytes_max: u64, seed: u64) -> Self {
        let entries = usize::try_from(bytes_max / TYPICAL_ENTRY_BYTES).unwrap_or(usize::MAX);
        Self {
            entries: Cache::with(entries, bytes_max, ByBytes, FixedState::default(), Default::default()),
            hasher: SeedableRandomState::with_seed(seed, SharedSeed::global_fixed()),
        }
    }

    /// Changes the bound, and drops the entries above it.
    pub(super) fn resize(&self, bytes_max: u64) {
        self.entries.set_capacity(bytes_max);
    }

    /// The newest version of a key in these segments, if it is here.
    pub(super) fn get(&self, key: &[u8], segments: &[Arc<ListedSegment>]) -> Option<Record> {
        let entry = self.entries.get(&self.hasher.hash_one(key))?;
        let mut rest = &entry[..];
        let (seq, timestamp_ms, searched) = (Seq(rest.get_u64_le()), rest.get_u64_le(), rest.get_u32_le());
        let (key_bytes, op) = (usize::from(rest.get_u16_le()), Op::from_byte(rest.get_u8())?);
        // The entry may be of a segment that was sealed after the caller took its list.
        let newer = segments.get(searched as usize..).filter(|_| rest[..key_bytes] == *key)?;
        let mut value = Bytes::from_owner(entry);
        value.advance(HEAD_BYTES);
        let record = Record { seq, op, timestamp_ms, key: value.split_to(key_bytes), value };
        if newer.is_empty() {
            return Some(record);
        }
        let key = Lookup::of(key);
        if newer.len() > NEWER_SEGMENTS_MAX
            || newer.iter().any(|segment| segment.may_hold(&key).unwrap_or(true))
        {
            return None;
        }
        // The next reader need not ask those again.
        self.keep(&record, segments.len());
        Some(record)
    }

    /// Keeps a copy of what was found as the newest version in the first `segments` segments.
    pub(super) fn keep(&self, record: &Record, segments: usize) {
        let Record { seq, op, timestamp_ms, key, value } = record;
        let Ok(segments) = u32::try_from(segments) else { return };
        if key.len() + value.len() > RECORD_BYTES_MAX {
            return;
        }
        let mut entry = Vec::with_capacity(HEAD_BYTES + key.len() + value.len());
        entry.put_u64_le(seq.0);
        entry.put_u64_le(*timestamp_ms);
        entry.put_u32_le(segments);
        entry.put_u16_le(key.len() as u16);
        entry.put_u8(*op as u8);
        entry.put_slice(key);
        entry.put_slice(value);
        self.entries.insert(self.hasher.hash_one(&key[..]), entry.into());
    }

    pub(super) fn clear(&self) {
        self.entries.clear();
    }

    /// Bytes that its entries take.
    pub(super) fn bytes(&self) -> u64 {
        self.entries.weight()
    }
}
