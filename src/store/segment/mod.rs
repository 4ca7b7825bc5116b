//! Segments: what the ledger keeps for ever, in immutable files that hold the same on every node.
//!
//! ```text
//!  records in order,                                     ┌► record  records  leaf_hashes   by position
//!  leaf hashes ─► SegmentWriter ─► segment file ─► Segment ─► versions  may_contain  keys  by key
//!                 holds one block     │               └► idempotency  verify
//!                 and the keys        │ pread            │
//!                                     └─► hash checked ──┴─► BlockCache (bytes_max, shared by all segments)
//!
//!  header │ records  records  leaves  value  records … │ notes … │ leases │ idempotency │ keys keys … │
//!         key index │ filter │ subtrees │ contents │ places │ trailer
//! ```
//!
//! Takes records by borrowed views and writes them under a temporary name; after sync and rename the file never
//! changes. Gives records by position (the address of everything) and positions by key, sharing the bytes of cached
//! blocks. This module does not own when a segment is cut, which segments there are, nor the tree: frontier, root and
//! idempotency outcomes are bytes to it.
//!
//! Only what the log decided goes in, so equal logs give equal digests; how blocks are compressed (`codec`) is each
//! node's own affair. Every byte is under a hash that is checked
//! before the byte is believed: the trailer's own, the digest over header and contents, and in the contents a
//! BLAKE3 for each block; the few zeros that align blocks carry nothing and are checked by [`Segment::verify`].
//! A block is checked once, when it is loaded, both as bytes and as what it claims to be. Leaf blocks stand
//! among the record blocks they belong to, and a large value before the block of its record, so that a writer
//! holds few blocks.
//!
//! Version 2 stores `events` without keys and leaf hashes, in blocks of their own; `leaves` computes their hashes.
//!
//! Version 3 is an `edition`: a segment of either version, written again without the records that retention has removed.
//!
//! A member may `convert` its own file later: its blocks of events become tables, which decode to the same bytes.
//!
//! A segment whose file has gone to the archive leaves a `stub`: all of it but records and values.
//!
//! The ends of the file are drawn in [`format`](mod@format), the footer in `contents` and `block_index`, records in
//! `record_block`, keys in `key_block`, the filter in [`filter`]. `tables` and `directory` say what of them is in memory.

use types::{LogId, Op, SegmentId, Seq, TimestampMs};

mod block_index;
mod cache;
mod codec;
mod cold_blocks;
#[doc(hidden)]
pub mod contents;
mod convert;
mod directory;
mod edition;
mod events;
pub mod filter;
pub mod format;
pub(crate) mod frame;
mod idempotency;
mod key_block;
mod key_hashes;
mod key_table;
mod leaves;
mod loss;
mod names;
mod notes;
mod open_files;
mod output;
mod pack;
mod packed_view;
mod reader;
mod record_block;
mod salvage;
mod scan;
mod sink;
pub mod stored;
mod stub;
mod tables;
#[cfg(test)]
mod tests;
mod times;
mod verify;
mod walk;
mod whole_file;
mod writer;

pub use cache::{BlockCache, Caching, ColdBlocks};
pub use codec::Packing;
pub use convert::{Conversion, EventBytes};
pub use edition::{RemovedValue, ToRemove, Withheld};
#[doc(hidden)]
pub use events::EventLines;
pub use events::{
    AllKeys, BlockRuns, EventBlock, EventKeys, EventRun, EventTimes, KeptBlocks, Keys, PieceHashes,
    StoredTable, StreamPart, StripeSenders,
};
pub use filter::KeyHash;
pub use format::SegmentHead;
pub use idempotency::Idempotency;
pub use names::{
    file_name, is_unfinished, parse_name, parse_stub_name, partial_name, partial_stub_name, remove,
    remove_unfinished, stub_name, unfinished,
};
pub use notes::Note;
pub use open_files::OpenFiles;
pub use reader::{Segment, StoredRecord};
pub use scan::{KeyEntry, Records, StoredKeys, Versions};
pub use stub::{StubObject, Tail as StubTail};
pub use walk::{LentRecord, RecordWalk};
#[doc(hidden)]
pub use writer::Unnamed;
pub use writer::{FinishInfo, SegmentWriter};

pub use self::{
    loss::{Loss, lost},
    packed_view::PackedView,
};

/// A block of records closes once it has this many bytes: as few as BLAKE3 takes at full speed, because a read of
/// one record loads, hashes and keeps a whole block.
pub const BLOCK_BYTES: usize = 16 << 10;

/// A block of the key table closes once it has this many bytes: small, because a lookup reads one whole.
pub const KEY_BLOCK_BYTES: usize = 16 << 10;

/// A longer value lies in a block of its own, so that its neighbours can be read without it.
pub const INLINE_VALUE_BYTES_MAX: usize = 16 << 10;

/// From this length on a value's commitment is kept beside it: hashing it again would cost more than reading it.
pub const COMMITMENT_BYTES_MIN: usize = (4 << 10) + 1;

/// Leaf hashes in a full leaf block: eight level-0 tiles.
pub const LEAVES_PER_BLOCK: usize = 2_048;

/// Size of a leaf hash.
pub const LEAF_HASH_BYTES: usize = 32;

/// Leaves of a subtree whose root is kept beside the leaf hashes: a level-0 tile.
pub const SUBTREE_LEAVES: u64 = 1 << 8;

/// Leaves of a subtree whose root is kept in the footer, so that an open segment has it at hand: a level-1 tile.
pub const HIGH_SUBTREE_LEAVES: u64 = 1 << 16;

/// The most bytes of idempotency outcomes that one segment carries.
pub const IDEMPOTENCY_BYTES_MAX: usize = 1 << 30;

/// The most records of one segment. Settings close a segment long before it.
pub const RECORDS_MAX: u32 = 1 << 29;

/// A record to be written, borrowed from wherever it lies.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    /// Its position: the one after the last record's.
    pub seq: Seq,
    /// What the record did.
    pub op: Op,
    /// Its entry's time; never less than an earlier record's.
    pub timestamp_ms: TimestampMs,
    /// To which key, 1 to 1,024 bytes.
    pub key: &'a [u8],
    /// With which value, at most 64 MiB; empty for a tombstone.
    pub value: &'a [u8],
    /// SHA-256 of a value of at least [`COMMITMENT_BYTES_MIN`] bytes, which its leaf hash needed anyway; `None`
    /// for a shorter one.
    pub value_commitment: Option<&'a [u8; 32]>,
}

/// One version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    /// Where its record is.
    pub seq: Seq,
    /// What the record did.
    pub op: Op,
}

/// What a segment is and holds, as its footer says: the same on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// Its number, first position and the settings that shaped it.
    pub head: SegmentHead,
    /// One past its last record's position; the first position when it holds none.
    pub end_seq: Seq,
    /// The first entry of the log that belongs to it.
    pub first_log: LogId,
    /// The last one: what it covers of the log.
    pub last_log: LogId,
    /// Time of its first record; 0 when it holds none.
    pub first_timestamp_ms: TimestampMs,
    /// Time of its last record; 0 when it holds none.
    pub last_timestamp_ms: TimestampMs,
    /// Distinct keys of its key table, which has none of the events that version 2 stores without keys.
    pub keys: u64,
    /// Tombstones among its records.
    pub deletes: u64,
    /// Bytes of keys and values.
    pub raw_bytes: u64,
    /// Size of its file without compression; [`Segment::stored_bytes`] is what a node stores.
    pub file_bytes: u64,
    /// The tree's frontier before its first record, as the caller encoded it.
    pub frontier_before: Vec<u8>,
    /// Root of the tree of all records up to `end_seq`.
    pub root_after: [u8; 32],
    /// Roots of the complete subtrees of [`HIGH_SUBTREE_LEAVES`] leaves whose last leaf is here, in order.
    pub high_subtrees: Vec<[u8; 32]>,
    /// What the caller wants to find again at the end of the newest segment.
    pub boundary: Vec<u8>,
    /// BLAKE3(header ‖ contents): the identity of all this, whatever way the blocks are stored.
    pub digest: [u8; 32],
}

impl SegmentSummary {
    /// Its number.
    #[must_use]
    pub const fn id(&self) -> SegmentId {
        self.head.id
    }

    /// How many records the segment holds.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.end_seq.0 - self.head.first_seq.0
    }
}
