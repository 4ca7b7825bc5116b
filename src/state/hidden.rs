//! What apply derives from hidden records: API keys and audit events. It decides no outcome.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use super::State;
use crate::{
    access::{LedgerKeys, key::KeyId},
    types::{AUDIT_KEY_PREFIX, Seq},
};

#[derive(Debug, Default)]
pub(super) struct Hidden {
    keys: LedgerKeys,
    /// Records applied since the start that no client has asked for.
    unasked: AtomicU64,
}

impl Hidden {
    #[cold]
    pub fn apply(&self, seq: Seq, key: &[u8], value: &[u8]) {
        self.keys.feed(seq, key, value);
        if key.starts_with(AUDIT_KEY_PREFIX) || key == KeyId::FIRST_ADMIN.ledger_key() {
            self.unasked.fetch_add(1, SeqCst);
        }
    }
}

impl State {
    /// The API keys of all records applied since the start; `node::KeyStore` adds the sealed ones.
    #[must_use]
    pub fn ledger_keys(&self) -> &LedgerKeys {
        &self.hidden.keys
    }

    /// Whether all records, if there are any, are the node's own doing and still in the open segment.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.hidden.unasked.load(SeqCst) == self.applied().0 && self.closed_end() == Seq(0)
    }
}
