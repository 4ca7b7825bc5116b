//! API keys that are records of the ledger, and the table that requests look them up in.
//!
//! ```text
//! \0scribe\0access/ID    {"name","grants","sha256","expires_ms","lifetime_secs","by"}; a tombstone revokes the key
//! \0scribe\0access/*     revokes every key at an earlier position; written by `scribe restore --revoke-access`
//! ```
//!
//! The table takes these records in any order and keeps the newest of each key: apply feeds it new ones while a scan feeds
//! it the sealed ones.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};
use types::{ACCESS_KEY_PREFIX, Seq, TimestampMs};

use super::{
    Grants, Identity, Source,
    identity::check_name,
    key::{self, KeyHash, KeyId},
};

/// The ledger key of the record that revokes all earlier API keys.
pub const REVOKE_ALL_KEY: &[u8] = b"\0scribe\0access/*";

/// Every member holds the grants of all keys in memory.
const GRANTS_BYTES_MAX: usize = 4 << 10;

/// A change copies one shard, so that lookups need no lock and ten thousand keys are not copied for each.
const SHARDS: usize = 256;

/// The value of a key's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRecord {
    /// Whom the key is for.
    pub name: String,
    /// As [`Grants::parse`] reads them.
    pub grants: String,
    /// The key's hash in hex.
    pub sha256: String,
    /// From when on the key is refused.
    pub expires_ms: Option<TimestampMs>,
    /// For how long the key was made; a rotation hands this on.
    pub lifetime_secs: Option<u64>,
    /// Who wrote the record.
    pub by: String,
}

impl KeyRecord {
    /// The identity of whoever has this key.
    ///
    /// # Errors
    /// A sentence about the field that is wrong.
    pub fn identity(&self, id: KeyId) -> Result<Identity, String> {
        check_name(&self.name)?;
        if self.grants.len() > GRANTS_BYTES_MAX {
            return Err(format!("the key's grants exceed {GRANTS_BYTES_MAX} bytes"));
        }
        let hash = key::parse_hash(&self.sha256).ok_or("the key's hash must be 64 hex digits")?;
        let identity = Identity::new(&self.name, Grants::parse(&self.grants)?, Source::Ledger(id, hash));
        Ok(Identity { expires_ms: self.expires_ms, ..identity })
    }
}

/// A key that is not revoked; it may have expired.
#[derive(Debug)]
pub struct LedgerKey {
    /// Its public part.
    pub id: KeyId,
    /// The position of its newest record.
    pub seq: Seq,
    /// What that record says.
    pub record: KeyRecord,
    /// The identity of the key's holder.
    pub identity: Arc<Identity>,
}

#[derive(Clone, Debug)]
struct Version {
    seq: Seq,
    /// None for a tombstone, and for a record that cannot be read.
    key: Option<Arc<LedgerKey>>,
}

/// The newest record of every key.
#[derive(Debug)]
pub struct LedgerKeys {
    shards: Box<[ArcSwap<BTreeMap<KeyId, Version>>]>,
    revoked_below: AtomicU64,
    /// One past the newest record that revokes a key or gives an existing one an expiry.
    withdrawals_end: AtomicU64,
    /// How many records were fed.
    changes: AtomicU64,
    /// Up to two names that keys had after so many changes.
    names: ArcSwap<(u64, Vec<String>)>,
}

impl Default for LedgerKeys {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| ArcSwap::default()).collect(),
            revoked_below: AtomicU64::new(0),
            withdrawals_end: AtomicU64::new(0),
            changes: AtomicU64::new(0),
            names: ArcSwap::default(),
        }
    }
}

impl LedgerKeys {
    /// Takes a record of the ledger, unless a newer one of its key is known. A tombstone has an empty value.
    pub fn feed(&self, seq: Seq, ledger_key: &[u8], value: &[u8]) {
        if ledger_key == REVOKE_ALL_KEY {
            self.revoked_below.fetch_max(seq.0, SeqCst);
            self.changes.fetch_add(1, SeqCst);
        }
        let Some(id) = ledger_key.strip_prefix(ACCESS_KEY_PREFIX).and_then(KeyId::parse) else { return };
        let key = serde_json::from_slice(value).ok().and_then(|record: KeyRecord| {
            Some(Arc::new(LedgerKey { id, seq, identity: Arc::new(record.identity(id).ok()?), record }))
        });
        let is_change = self.shard(id).load().get(&id).is_some_and(|known| known.seq < seq);
        if key.as_ref().is_none_or(|key| is_change && key.record.expires_ms.is_some()) {
            self.withdrawals_end.fetch_max(seq.0 + 1, SeqCst);
        }
        self.shard(id).rcu(|versions| {
            let mut versions = BTreeMap::clone(versions);
            if versions.get(&id).is_none_or(|known| known.seq < seq) {
                versions.insert(id, Version { seq, key: key.clone() });
            }
            versions
        });
        self.changes.fetch_add(1, SeqCst);
    }

    /// Whether a record from this position on revokes a key or gives an existing one an expiry, as a rotation does.
    #[must_use]
    pub fn has_withdrawal_from(&self, seq: Seq) -> bool {
        self.withdrawals_end.load(SeqCst) > seq.0
    }

    /// Whether a key that is not revoked has another name than this.
    #[must_use]
    pub fn has_other_than(&self, name: &str) -> bool {
        let (changes, known) = (self.changes.load(SeqCst), self.names.load());
        if known.0 == changes {
            return known.1.iter().any(|other| other != name);
        }
        let keys = self.list();
        let mut names: Vec<&String> = keys.iter().map(|key| &key.record.name).collect();
        names.dedup();
        self.names.store(Arc::new((changes, names.iter().take(2).copied().cloned().collect())));
        names.iter().any(|other| *other != name)
    }

    /// Who has the key with this id and hash.
    #[must_use]
    pub fn find(&self, id: KeyId, hash: &KeyHash) -> Option<Arc<Identity>> {
        let versions = self.shard(id).load();
        let identity = &self.unrevoked(versions.get(&id)?)?.identity;
        (identity.source == Source::Ledger(id, *hash)).then(|| Arc::clone(identity))
    }

    /// The key with this id.
    #[must_use]
    pub fn get(&self, id: KeyId) -> Option<Arc<LedgerKey>> {
        self.unrevoked(self.shard(id).load().get(&id)?).cloned()
    }

    /// All keys, in the order of their newest records.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<LedgerKey>> {
        let mut keys = Vec::new();
        for shard in &self.shards {
            keys.extend(shard.load().values().filter_map(|version| self.unrevoked(version)).cloned());
        }
        keys.sort_by_key(|key| key.seq);
        keys
    }

    fn unrevoked<'a>(&self, version: &'a Version) -> Option<&'a Arc<LedgerKey>> {
        version.key.as_ref().filter(|_| version.seq.0 >= self.revoked_below.load(SeqCst))
    }

    fn shard(&self, id: KeyId) -> &ArcSwap<BTreeMap<KeyId, Version>> {
        let [first, second, ..] = id.0;
        &self.shards[(usize::from(first) * 61 + usize::from(second)) % SHARDS]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Of the key `abc`. Ledgers keep this form for ever.
    const STORED: &[u8] =
        br#"{"name":"ci","grants":"append@builds/","expires_ms":null,"lifetime_secs":null,"by":"ops",
        "sha256":"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"}"#;

    proptest! {
        #[test]
        fn the_table_is_the_same_in_whatever_order_records_come(order in Just(vec![0, 1, 2, 3, 4, 5]).prop_shuffle()) {
            let records: [(&str, &[u8]); 6] = [
                ("restored", STORED), ("*", b"{}"), ("revoked0", STORED), ("standing", STORED), ("revoked0", b""),
                ("garbled0", b"{\"name\":7}"),
            ];
            let table = LedgerKeys::default();
            for seq in order {
                let (id, value) = records[seq as usize];
                table.feed(Seq(seq), &[ACCESS_KEY_PREFIX, id.as_bytes()].concat(), value);
            }
            let ids: Vec<String> = table.list().iter().map(|key| key.id.to_string()).collect();
            prop_assert_eq!(ids, ["standing"]);
            prop_assert!(table.has_other_than("ops") && !table.has_other_than("ci"));
            let finds = |id: &[u8; 8], key: &[u8]| table.find(KeyId(*id), &key::hash(key)).is_some();
            prop_assert!(finds(b"standing", b"abc") && !finds(b"standing", b"abd"));
            prop_assert!(!finds(b"restored", b"abc") && !finds(b"revoked0", b"abc"));
        }
    }
}
