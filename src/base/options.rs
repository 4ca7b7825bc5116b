//! What a caller asks of a read or a write, in the words that the client and the node share.

use rkyv::{Archive, Deserialize, Serialize};
use types::Seq;

/// How fresh a read has to be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Sees every write that was answered before the read began, on any node.
    #[default]
    Linearizable,
    /// Linearizable as long as clocks run at the same speed: the leader's lease instead of a round trip.
    Lease,
    /// Whatever this node has applied.
    Stale,
}

/// What must be true of the key's newest version, at apply, for a write to happen.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// `If-None-Match: *`: never written, or deleted.
    Absent,
    /// `If-Match: *`: written and not deleted.
    Present,
    /// `If-Match: "SEQ"`: its newest version is exactly this one, and not a tombstone.
    At(u64),
}

impl Condition {
    /// Whether it holds for a key whose live version is at `newest`.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn holds(self, newest: Option<Seq>) -> bool {
        match self {
            Self::Absent => newest.is_none(),
            Self::Present => newest.is_some(),
            Self::At(seq) => newest == Some(Seq(seq)),
        }
    }
}
