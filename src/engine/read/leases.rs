//! What transactions leave beside their records: notes, and the table of leases.

use bytes::Bytes;
use store::{
    segment::Note,
    state::{leases::Leases, shares::Owner},
};
use types::{Seq, error::Result};

use super::Reader;

impl Reader {
    /// See [`State::admits_optional_key`](store::state::State::admits_optional_key).
    pub fn admits_optional_key(&self, key_and_owner: impl FnOnce() -> (String, Option<Owner>)) -> bool {
        self.state.admits_optional_key(key_and_owner)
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
