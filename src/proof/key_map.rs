//! Key proofs: that the records of a key at positions `from..to` are exactly these.
//!
//! The newest value, absence and a whole history are all cases of that statement. It rests on the key map: sorted runs of
//! (key hash, position), a pure function of the leaves. The map's digest is a record of the ledger, the [`Head`].
//!
//! ```text
//! row    first 10 bytes of the leaf's key hash ‖ position, 6 bytes big-endian        one for every record
//! page   32 rows, hashed as an RFC 6962 leaf
//! run    the rows of a range of positions, sorted; its root is that of the RFC 6962 tree of its pages
//! cover  the runs of the first `size` records
//! head   {"size":N,"map":"HEX"}, where HEX is SHA-256 of the cover's roots
//! tail   the fewer than 256 records behind `size`, whose leaves a verifier reads
//! ```
//!
//! A verifier calls [`KeyProof::check`], fetches and proves the leaves at [`Claim::positions`], and gets the key's records
//! from [`Claim::records`]. That shows what the head says. Only whoever recomputes a head knows that it is true.

mod check;
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub mod model;
#[cfg(test)]
mod tests;

use std::ops::Range;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub use self::check::{Claim, KeyQuery};
use super::{Hash, ProofError, leaf::Leaf};

/// The key of every head. Clients cannot write it.
pub const HEAD_KEY: &[u8] = b"\0scribe\0keymap/1";

/// The size of every head is a multiple of this.
pub const HEAD_STEP: u64 = 256;

/// Most records of a key that a server puts into one proof.
pub const LIMIT_MAX: usize = 1_000;

#[doc(hidden)]
pub const ROW_BYTES: usize = 16;
#[doc(hidden)]
pub const PAGE_ROWS: usize = 32;
#[doc(hidden)]
pub const PAGE_BYTES: usize = PAGE_ROWS * ROW_BYTES;

/// The largest position that a row can hold.
const POSITION_MAX: u64 = (1 << 48) - 1;

/// Records in a run that is not merged from others.
#[doc(hidden)]
pub const SMALL_RUN: u64 = 1 << 15;

/// Records in merged runs, the largest first. Each is made of eight of the next size.
#[doc(hidden)]
pub const MERGED_RUNS: [u64; 4] = [1 << 27, 1 << 24, 1 << 21, 1 << 18];

/// A record in the map. Rows order as their bytes do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub struct Row(u128);

impl Row {
    #[doc(hidden)]
    pub fn new(key_hash: &Hash, position: u64) -> Self {
        let start = u128::from_be_bytes(std::array::from_fn(|at| key_hash.0[at]));
        Self(start & !u128::from(POSITION_MAX) | u128::from(position.min(POSITION_MAX)))
    }

    #[doc(hidden)]
    pub const fn position(self) -> u64 {
        self.0 as u64 & POSITION_MAX
    }

    #[doc(hidden)]
    pub const fn to_bytes(self) -> [u8; ROW_BYTES] {
        self.0.to_be_bytes()
    }

    #[doc(hidden)]
    pub const fn from_bytes(bytes: [u8; ROW_BYTES]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// The whole rows in these bytes.
    #[doc(hidden)]
    pub fn all_in(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks().0.iter().copied().map(Self::from_bytes)
    }
}

/// The ranges of positions whose runs make the map of the first `size` records, in order.
///
/// A merged run enters the cover a quarter of its length after its end. That is the time for its merge, so the cover depends on
/// the size alone and no head waits for a merge.
pub fn cover(size: u64) -> impl Iterator<Item = Range<u64>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let (start, left) = (at, size - at);
        at += MERGED_RUNS.into_iter().find(|run| run + run / 4 <= left).unwrap_or(left.min(SMALL_RUN));
        (start < at).then_some(start..at)
    })
}

/// The digest of the map of the first `size` records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Head {
    /// How many records the map has.
    pub size: u64,
    /// SHA-256 of the roots of its [`cover`].
    pub map: Hash,
}

impl Head {
    /// The head with this digest.
    #[must_use]
    pub const fn new(size: u64, map: Hash) -> Self {
        Self { size, map }
    }

    /// The head of a cover with these roots.
    #[must_use]
    pub fn of_roots(size: u64, roots: impl IntoIterator<Item = Hash>) -> Self {
        let digest = roots.into_iter().fold(Sha256::new(), |digest, root| digest.chain_update(root.0));
        Self { size, map: Hash(digest.finalize().into()) }
    }

    /// The value of its record.
    #[must_use]
    pub fn value(&self) -> Vec<u8> {
        format!(r#"{{"size":{},"map":"{}"}}"#, self.size, self.map).into_bytes()
    }

    /// Reads what [`Head::value`] writes.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for any other spelling, and for a size that no head has.
    pub fn parse(value: &[u8]) -> Result<Self, ProofError> {
        serde_json::from_slice::<Self>(value)
            .ok()
            .filter(|head| is_head_size(head.size) && head.value() == value)
            .ok_or_else(|| ProofError::malformed("the value is not a valid key map head"))
    }

    /// Whether this leaf is the head's record.
    #[must_use]
    pub fn is_in(&self, leaf: &Leaf) -> bool {
        leaf.commits_to(HEAD_KEY, Some(&self.value()))
    }
}

const fn is_head_size(size: u64) -> bool {
    size > 0 && size <= POSITION_MAX && size.is_multiple_of(HEAD_STEP)
}

/// Where a head is in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeadAt {
    /// The position of its record.
    pub seq: u64,
    /// How many records its map has.
    pub size: u64,
}

impl HeadAt {
    /// The head at position `seq`.
    #[must_use]
    pub const fn new(seq: u64, size: u64) -> Self {
        Self { seq, size }
    }

    /// Whether a head of this size can be at this position.
    #[must_use]
    pub const fn is_possible(&self) -> bool {
        is_head_size(self.size) && self.size <= self.seq && self.seq <= POSITION_MAX
    }
}

/// What `GET /api/v1/proofs/key/{hash}` answers. Nothing in it is believed before [`KeyProof::check`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyProof {
    /// The first position that it is about. Above the requested one if the key has more records than the limit.
    pub from: u64,
    /// One past the last.
    pub to: u64,
    /// The head that it leads to; none while `to` is below [`HEAD_STEP`].
    pub head: Option<HeadAt>,
    /// One for each run of the head's [`cover`].
    pub runs: Vec<RunProof>,
}

impl KeyProof {
    /// The proof about these positions.
    #[must_use]
    pub const fn new(range: Range<u64>, head: Option<HeadAt>, runs: Vec<RunProof>) -> Self {
        Self { from: range.start, to: range.end, head, runs }
    }
}

/// What a proof shows of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunProof {
    /// The root of its pages.
    pub root: Hash,
    /// The pages with the key's rows and their two neighbours; none if the run is outside `from..to`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pages: Vec<PageProof>,
}

impl RunProof {
    /// The proof for the run with this root.
    #[must_use]
    pub const fn new(root: Hash, pages: Vec<PageProof>) -> Self {
        Self { root, pages }
    }
}

/// A page, and that it is in its run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PageProof {
    /// Which of the run's pages it is.
    pub index: u64,
    /// Its 32 rows.
    #[serde(with = "in_base64")]
    pub rows: Vec<u8>,
    /// Its inclusion proof, the page's own sibling first.
    pub siblings: Vec<Hash>,
}

impl PageProof {
    /// The proof for the page at `index` of its run.
    #[must_use]
    pub const fn new(index: u64, rows: Vec<u8>, siblings: Vec<Hash>) -> Self {
        Self { index, rows, siblings }
    }
}

/// The positions that two ranges share.
#[doc(hidden)]
pub fn overlap(one: &Range<u64>, other: &Range<u64>) -> Range<u64> {
    one.start.max(other.start)..one.end.min(other.end)
}

mod in_base64 {
    use serde::{Deserialize, Deserializer, Serializer, de};

    use crate::encoding::{from_base64, to_base64};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&to_base64(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        from_base64(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}
