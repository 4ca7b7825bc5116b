//! The footer at rest: what a segment holds (contents) and where its file keeps it (places). Pure: no I/O.
//!
//! Two rkyv archives, whose fields are here and nothing else: a reader believes them only after
//! `block_index` has checked them against each other.
//!
//! ```text
//! contents   facts | blocks[]: kind u8, first u32, bytes u32, BLAKE3 of the decoded block 32     (canonical)
//! places     [] offset u64, stored bytes u32, codec u8                                            (this file's)
//! ```
//!
//! The two are apart because only the contents are decided by the log: the digest of a segment is over header
//! and contents, and with them every block can be checked alone, from whichever copy it was read.

use rkyv::{Archive, Deserialize, Serialize};
use types::{KEY_BYTES_MAX, LogId, LogIndex, VALUE_BYTES_MAX};

use super::{
    BLOCK_BYTES, IDEMPOTENCY_BYTES_MAX, INLINE_VALUE_BYTES_MAX, KEY_BLOCK_BYTES, LEAF_HASH_BYTES,
    LEAVES_PER_BLOCK, RECORDS_MAX, SUBTREE_LEAVES, SegmentHead, SegmentSummary,
    events::{EVENT_BLOCK_BYTES, STREAMS_PER_BLOCK, STRIPE_BYTES},
    notes::{NOTE_BYTES, NOTES_PER_BLOCK},
};

/// What a block holds. Blocks of one kind stand in the order of their records or keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Records, an rkyv archive.
    Records = 1,
    /// One value, raw, too large to stand among records. Before the block of its record.
    Value = 2,
    /// Leaf hashes, 32 bytes each.
    Leaves = 3,
    /// The idempotency outcomes that the caller gave, opaque.
    Idempotency = 4,
    /// Part of the key table, an rkyv archive.
    Keys = 5,
    /// The first key of each of those, an rkyv archive.
    KeyIndex = 6,
    /// The key filter.
    Filter = 7,
    /// Roots of the complete subtrees of 256 leaves whose last leaf is here, 32 bytes each.
    Subtrees = 8,
    /// Notes of records. From feature level 5 on, and only where there are any.
    Notes = 9,
    /// What the caller says of leases, opaque. From feature level 5 on, at most once.
    Leases = 10,
    /// Keyless events. This kind and the following ones are those of version 2.
    Events = 11,
    /// Which positions of a stripe are whose.
    Runs = 12,
    /// What the segment holds of each stream.
    Streams = 13,
    /// The leaf hashes behind the last full level-0 tile.
    Tail = 14,
    /// Who sent the events of a stripe.
    Senders = 15,
    /// A hash over each stream's events and senders.
    Pieces = 16,
    /// What a salvaged segment of either version lacks.
    Loss = 17,
    /// What an edition lacks.
    Removals = 18,
    /// The hashes that stand in for an edition's expired events.
    Gaps = 19,
}

impl Kind {
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Records),
            2 => Some(Self::Value),
            3 => Some(Self::Leaves),
            4 => Some(Self::Idempotency),
            5 => Some(Self::Keys),
            6 => Some(Self::KeyIndex),
            7 => Some(Self::Filter),
            8 => Some(Self::Subtrees),
            9 => Some(Self::Notes),
            10 => Some(Self::Leases),
            11 => Some(Self::Events),
            12 => Some(Self::Runs),
            13 => Some(Self::Streams),
            14 => Some(Self::Tail),
            15 => Some(Self::Senders),
            16 => Some(Self::Pieces),
            17 => Some(Self::Loss),
            18 => Some(Self::Removals),
            19 => Some(Self::Gaps),
            _ => None,
        }
    }

    /// Whether only version 2 has such blocks.
    pub(super) const fn is_of_streams(self) -> bool {
        Self::Events as u8 <= self as u8 && self as u8 <= Self::Pieces as u8
    }

    /// Whether it leaves this node with a segment's file: records and what is kept for each event do, and nothing that
    /// keys, checkpoints or a start need.
    pub(super) const fn is_payload(self) -> bool {
        matches!(self, Self::Records | Self::Value | Self::Events | Self::Senders | Self::Pieces | Self::Gaps)
    }

    /// Whether a stub leaves such blocks to the archive. One of version 3 `lacks_idempotency`, too.
    pub(super) const fn is_cold(self, lacks_idempotency: bool) -> bool {
        self.is_payload() || lacks_idempotency && matches!(self, Self::Idempotency)
    }

    /// Whether an empty block of this kind stands for a lost one in a salvaged segment.
    pub(super) const fn may_be_lost(self) -> bool {
        self.is_payload() || matches!(self, Self::Notes)
    }

    /// Whether the block holds hashes, which no compressor shrinks.
    pub(super) const fn is_hashes(self) -> bool {
        matches!(self, Self::Leaves | Self::Filter | Self::Subtrees | Self::Tail | Self::Pieces | Self::Gaps)
    }

    /// Whether an archived object can do without the block: it follows from the records, and no cold read fetches it.
    pub(super) const fn is_derivable(self) -> bool {
        matches!(self, Self::Leaves | Self::Keys)
    }

    /// The most decoded bytes a block of this kind can have.
    pub(super) const fn bytes_max(self) -> usize {
        match self {
            // The last record may bring it over by its key, its value and their rows.
            Self::Records => 2 * BLOCK_BYTES + KEY_BYTES_MAX + INLINE_VALUE_BYTES_MAX,
            Self::Value => VALUE_BYTES_MAX,
            Self::Leaves => LEAVES_PER_BLOCK * LEAF_HASH_BYTES,
            Self::Keys => 2 * KEY_BLOCK_BYTES + KEY_BYTES_MAX,
            Self::Idempotency => IDEMPOTENCY_BYTES_MAX,
            Self::Subtrees => (RECORDS_MAX as usize / SUBTREE_LEAVES as usize + 1) * LEAF_HASH_BYTES,
            // A filter of RECORDS_MAX keys, an index of 4 GiB of keys: both are below this.
            Self::KeyIndex | Self::Filter => 1 << 30,
            Self::Notes => NOTES_PER_BLOCK * NOTE_BYTES,
            // The most keys that leases may have, at their longest, take half of this.
            Self::Leases => 1 << 30,
            // A run of times may take five times what it counts as.
            Self::Events => 5 * EVENT_BLOCK_BYTES,
            // Every record has a byte of key, and a run of one takes six at most.
            Self::Runs => 8 * STRIPE_BYTES,
            Self::Streams => STREAMS_PER_BLOCK * 256,
            Self::Tail => SUBTREE_LEAVES as usize * LEAF_HASH_BYTES,
            Self::Senders | Self::Pieces | Self::Loss => 1 << 27,
            Self::Removals | Self::Gaps => 1 << 30,
        }
    }
}

/// What the log says about a segment besides its records.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    pub records: u32,
    pub keys: u32,
    pub deletes: u32,
    pub raw_bytes: u64,
    pub first_log: LogPlace,
    pub last_log: LogPlace,
    pub first_timestamp_ms: u64,
    pub last_timestamp_ms: u64,
    pub root_after: [u8; 32],
    pub frontier_before: Vec<u8>,
    pub high_subtrees: Vec<[u8; 32]>,
    pub boundary: Vec<u8>,
}

impl Facts {
    /// What a caller sees of them.
    pub(super) fn summary(self, head: SegmentHead, digest: [u8; 32], file_bytes: u64) -> SegmentSummary {
        SegmentSummary {
            head,
            end_seq: head.first_seq.plus(u64::from(self.records)),
            first_log: self.first_log.into(),
            last_log: self.last_log.into(),
            first_timestamp_ms: self.first_timestamp_ms,
            last_timestamp_ms: self.last_timestamp_ms,
            keys: u64::from(self.keys),
            deletes: u64::from(self.deletes),
            raw_bytes: self.raw_bytes,
            file_bytes,
            frontier_before: self.frontier_before,
            high_subtrees: self.high_subtrees,
            boundary: self.boundary,
            root_after: self.root_after,
            digest,
        }
    }
}

/// A [`LogId`] at rest.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPlace {
    pub term: u64,
    pub index: u64,
}

impl From<LogId> for LogPlace {
    fn from(id: LogId) -> Self {
        Self { term: id.term, index: id.index.0 }
    }
}

impl From<LogPlace> for LogId {
    fn from(place: LogPlace) -> Self {
        Self { term: place.term, index: LogIndex(place.index) }
    }
}

/// A block as the log decided it.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockSum {
    pub kind: u8,
    /// Of notes, runs and senders: the first record's number within the segment. Of records, leaves and events: the first
    /// one's ordinal. Of streams and pieces: the rows before. Else zero.
    pub first: u32,
    /// Its size, decoded.
    pub bytes: u32,
    /// BLAKE3 of its decoded bytes.
    pub hash: [u8; 32],
}

impl BlockSum {
    /// What is to be remembered of these bytes, fewer than 4 GiB.
    pub(super) fn of(kind: Kind, first: u32, block: &[u8]) -> Self {
        Self { kind: kind as u8, first, bytes: block.len() as u32, hash: *blake3::hash(block).as_bytes() }
    }
}

/// A block as this file stores it.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub offset: u64,
    pub stored_bytes: u32,
    pub codec: u8,
}

/// The canonical half of the footer.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    pub facts: Facts,
    pub blocks: Vec<BlockSum>,
}

/// The other half.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Places {
    pub blocks: Vec<Place>,
}
