//! What the configuration means for the parts of a node.

use base::{
    config::{Config, LedgerConfig},
    env::Env,
};
use store::{
    index::IndexOptions,
    sealed::{SealedOptions, cold::cache::ColdCacheOptions},
    state::{
        StateOptions,
        settings::{FEATURE_LEVEL, Settings},
    },
};

use super::Identity;
use crate::archiver::room::Room;

/// What the read caches have of `storage.max_cache_size`, in sixteenths: segments that were just sealed, as they were in
/// memory before; single records that are read again and again; rows of the index; blocks and tables of segments. The
/// first two lend to each other what they do not use, and the tables lend to the second.
const RECENT_PARTS: u64 = 5;
const HOT_PARTS: u64 = 5;
const INDEX_PARTS: u64 = 2;
const BLOCK_PARTS: u64 = 4;

fn cache_bytes(config: &Config, parts: u64) -> u64 {
    config.storage.max_cache_size / (RECENT_PARTS + HOT_PARTS + INDEX_PARTS + BLOCK_PARTS) * parts
}

pub(super) fn sealed_options(config: &Config, env: &Env) -> SealedOptions {
    let index = IndexOptions { cache_bytes: cache_bytes(config, INDEX_PARTS), hash_seed: env.rng.next_u64() };
    SealedOptions {
        block_cache_bytes: cache_bytes(config, BLOCK_PARTS),
        hot_cache_bytes: cache_bytes(config, HOT_PARTS),
        index,
        cold: ColdCacheOptions {
            bytes_max: config.storage.tiering.cache_disk_size,
            free_bytes_min: Room::new(env.io.clone(), config).left_by_copies_bytes(),
        },
    }
}

pub(super) fn state_options(config: &Config, env: &Env) -> StateOptions {
    StateOptions { hash_seed: env.rng.next_u64(), recent_bytes_max: cache_bytes(config, RECENT_PARTS) }
}

/// The name of the log in its checkpoints, and of the keys that sign them. Another after each restore: two clusters
/// that go on from one archive are two logs.
pub(super) fn origin_of(ledger: &LedgerConfig, identity: &Identity) -> String {
    match ledger.origin.as_str() {
        "" => format!("scribe/{}/{}", identity.cluster(), identity.epoch()),
        origin => origin.to_owned(),
    }
}

/// What this node's configuration asks of a ledger that it founds.
pub(super) fn wanted_settings(config: &Config) -> Settings {
    Settings {
        feature_level: FEATURE_LEVEL,
        segment_bytes: config.storage.segment_size,
        idempotency_window_ms: config.limits.idempotency_window_secs.saturating_mul(1_000),
        idempotency_keys_max: config.limits.idempotency_keys_max,
    }
}
