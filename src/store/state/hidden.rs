//! What apply derives from the node's own records: API keys, audit events and heads of the key map. It decides no outcome.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use base::access::{LedgerKeys, key::KeyId};
use proof::key_map::HEAD_KEY;
use search::query::{SETTINGS_KEY, SettingsTable};
use types::{AUDIT_KEY_PREFIX, Seq, error::Result};

use super::State;

#[derive(Debug, Default)]
pub(super) struct Hidden {
    keys: LedgerKeys,
    /// No client has asked for any record before this position.
    unasked_end: AtomicU64,
}

impl Hidden {
    #[cold]
    pub fn apply(&self, seq: Seq, key: &[u8], value: &[u8]) {
        self.keys.feed(seq, key, value);
        if key.starts_with(AUDIT_KEY_PREFIX) || key == HEAD_KEY || key == KeyId::FIRST_ADMIN.ledger_key() {
            // The end stays where it is once a client's record lies in between.
            let _ = self.unasked_end.compare_exchange(seq.0, seq.0 + 1, SeqCst, SeqCst);
        }
    }
}

impl State {
    /// The settings of all streams, and the position of their record. Blocks.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn stream_settings(&self) -> Result<(Arc<SettingsTable>, Option<Seq>)> {
        let filters = self.sealed().search_filters();
        if let Some(record) = self.newest(SETTINGS_KEY)? {
            filters.note_settings(record.seq, &record.value);
        }
        Ok(filters.settings())
    }

    /// The API keys of all records applied since the start; `node::KeyStore` adds the sealed ones.
    #[must_use]
    pub fn ledger_keys(&self) -> &LedgerKeys {
        &self.hidden.keys
    }

    /// Whether a client has asked for any record. Records that were sealed before this start count as a client's.
    #[must_use]
    pub fn has_client_records(&self) -> bool {
        self.applied().0 > self.hidden.unasked_end.load(SeqCst)
    }

    /// Whether all records, if there are any, are the node's own doing and still in the open segment.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        !self.has_client_records() && self.closed_end() == Seq(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A count would equal `applied` while record 2 is not published yet, and a node would give up a client's record.
    #[test]
    fn audit_records_behind_a_clients_record_never_make_a_ledger_unused() {
        let hidden = Hidden::default();
        for seq in [0, 2] {
            hidden.apply(Seq(seq), AUDIT_KEY_PREFIX, b"[]");
        }
        assert_eq!(hidden.unasked_end.load(SeqCst), 1);
    }
}
