//! The settings of [`ExtraConfig`], a row each. New settings go here.

use super::{Effect, Held, Key, field::Field};
use crate::config::{
    ExtraConfig,
    kind::{Kind, Value},
};

/// A setting that a field of [`ExtraConfig`] holds.
pub(in crate::config) struct ExtraKey {
    pub key: Key,
    pub set: fn(&mut ExtraConfig, &Value),
    pub get: fn(&ExtraConfig) -> Value,
}

macro_rules! key {
    ($effect:ident, $name:literal, $field:ident, $kind:expr, $doc:expr) => {
        ExtraKey {
            key: Key {
                name: $name,
                kind: $kind,
                doc: $doc,
                effect: Effect::$effect,
                older: &[],
                secret: false,
                // A `Config` by itself runs with the default.
                held: Held::Config { set: |_, _| {}, get: |_| Field::get(&ExtraConfig::default().$field) },
            },
            set: |extra, value| Field::put(&mut extra.$field, value),
            get: |extra| Field::get(&extra.$field),
        }
    };
}

pub(super) static EXTRA_KEYS: &[ExtraKey] = &[
    key!(
        Restart,
        "node.memory_limit",
        memory_limit,
        Kind::Size { min: 0, max: 1 << 50, step: 1 },
        "The memory that the node may take, which budgets, the number of threads and the defaults of buffers and caches follow; 0 = the limit of its control group, or the machine's memory if that is less. Set it where the node cannot see its limit."
    ),
    key!(
        Restart,
        "ledger.key_proofs",
        key_proofs,
        Kind::Bool,
        "Whether a key's newest value, absence and whole history can be proven; the same on all members. The ledger then appends heads of its key map, which take positions."
    ),
    key!(
        Restart,
        "ledger.digest_secs",
        digest_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Seconds between two rounds of stream digests, which take positions; the same on all members. 0 = no rounds; empty = every 3600 once a client has asked for a digest."
    ),
    key!(
        Restart,
        "ledger.retention",
        retention,
        Kind::Bool,
        "Whether a policy may expire events, and requests may erase values; the same on all members. This destroys data: read docs/retention.md first."
    ),
    key!(
        Restart,
        "ledger.retention_notice_secs",
        retention_notice_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Seconds that an erasure, a shorter age or the release of a hold waits, so that it can be undone."
    ),
    key!(
        Restart,
        "ledger.retention_check_secs",
        retention_check_secs,
        Kind::Int { min: 1, max: 86_400 },
        "Seconds between two looks for records that are due for removal."
    ),
    key!(
        Restart,
        "wal.compression",
        wal_compression,
        Kind::OneOf { names: &["auto", "on", "off"], planned: &[] },
        "Whether log entries are compressed with zstd, for the disk and the links between members: auto (in a cluster, and on a single node with four or more processors), on or off."
    ),
    key!(
        Restart,
        "storage.compression",
        compression,
        Kind::OneOf { names: &["fast", "best", "off"], planned: &[] },
        "How the segments that this node seals are compressed with zstd: fast, best (least disk, more CPU) or off."
    ),
    key!(
        Restart,
        "storage.scrub_secs",
        scrub_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Seconds between two passes that verify this node's segments again, and an archive in a directory; 0 = never."
    ),
    key!(
        Restart,
        "storage.scrub_bucket_secs",
        scrub_bucket_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Seconds between two passes in which the leader downloads and verifies all of an archive in a bucket; 0 = never."
    ),
    key!(
        Restart,
        "storage.s3.instance_metadata",
        s3_instance_metadata,
        Kind::Bool,
        "Whether EC2's instance metadata service may be asked for the credentials of the machine's role."
    ),
    key!(
        Live,
        "security.auth.subjects",
        auth_subjects,
        Kind::Texts,
        "Grants of tokens by their claim sub, each SUBJECT:GRANTS, in addition to those of roles_claim."
    ),
];
