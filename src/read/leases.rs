//! What transactions leave beside their records: notes, and the table of leases.

use bytes::Bytes;

use super::Reader;
use crate::{
    error::Result,
    segment::Note,
    state::{leases::Leases, settings::LEVEL_TXN},
    types::Seq,
};

impl Reader {
    /// Whether the ledger has reached [`LEVEL_TXN`].
    #[must_use]
    pub fn has_txns(&self) -> bool {
        self.state.has_level(LEVEL_TXN)
    }

    /// The note of an applied record.
    ///
    /// # Errors
    /// As [`Reader::newest`].
    pub fn note(&self, seq: Seq) -> Result<Note> {
        self.state.note(seq)
    }

    /// Looks at the leases. Apply waits meanwhile.
    pub fn with_leases<T>(&self, look: impl FnOnce(&Leases) -> T) -> T {
        self.state.with_leases(look)
    }

    /// The keys that the end of a lease would delete now, in order.
    #[must_use]
    pub fn leased_keys(&self, id: i64) -> Vec<Bytes> {
        self.state.leased_keys(id)
    }
}
