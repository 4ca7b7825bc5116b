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
        "Memory limit of the node. Memory budgets, thread counts and default buffer and cache sizes are derived from \
         it. 0 = use the cgroup limit or the machine's memory, whichever is less. Set this if the node cannot detect \
         its limit."
    ),
    key!(
        Restart,
        "ledger.key_proofs",
        key_proofs,
        Kind::Bool,
        "Enable proofs of a key's latest value, absence and full history. The ledger then appends records with the root \
         hash of its key map, which use up sequence numbers. Must be the same on all members."
    ),
    key!(
        Restart,
        "ledger.digest_secs",
        digest_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Interval in seconds between stream digests, the records that let a reader verify that a stream is complete. \
         Digests use up sequence numbers. 0 = no periodic digests; empty = 3600, once a digest is requested or retention is used. \
         Must be the same on all members."
    ),
    key!(
        Restart,
        "ledger.retention",
        retention,
        Kind::Bool,
        "Allow retention policies to expire events, and erasure requests to erase values. This destroys data: read \
         docs/retention.md first. Must be the same on all members."
    ),
    key!(
        Restart,
        "ledger.retention_notice_secs",
        retention_notice_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Delay in seconds before an erasure, a shorter retention period or the release of a hold is applied. The change \
         can be undone during this time."
    ),
    key!(
        Restart,
        "ledger.retention_check_secs",
        retention_check_secs,
        Kind::Int { min: 1, max: 86_400 },
        "Interval in seconds between checks for records that are due to expire or be erased."
    ),
    key!(
        Restart,
        "wal.compression",
        wal_compression,
        Kind::OneOf { names: &["auto", "on", "off"], planned: &[] },
        "Compress WAL entries with zstd, on disk and between members: auto, on or off. With auto, a single node with up \
         to three processors compresses only entries of 64 KiB or more."
    ),
    key!(
        Restart,
        "storage.compression",
        compression,
        Kind::OneOf { names: &["fast", "best", "off"], planned: &[] },
        "zstd compression of the segments that this node writes: fast, best (least disk space, more CPU) or off."
    ),
    key!(
        Restart,
        "storage.scrub_secs",
        scrub_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Interval in seconds between background integrity checks of this node's segments, and of the archive if it is a \
         directory; 0 = disabled."
    ),
    key!(
        Restart,
        "storage.scrub_bucket_secs",
        scrub_bucket_secs,
        Kind::Int { min: 0, max: 366 * 86_400 },
        "Interval in seconds between integrity checks of an S3 archive. For each check, the leader downloads the entire \
         archive. 0 = disabled."
    ),
    key!(
        Restart,
        "storage.s3.instance_metadata",
        s3_instance_metadata,
        Kind::Bool,
        "Allow fetching S3 credentials for the instance's IAM role from the EC2 instance metadata service."
    ),
    key!(
        Restart,
        "storage.s3.sse",
        s3_sse,
        Kind::OneOf { names: &["off", "AES256", "aws:kms"], planned: &[] },
        "Server-side encryption that each upload requests, for buckets whose policy demands it: AES256 or aws:kms. off = send no \
         encryption header, so the bucket's default applies."
    ),
    key!(
        Restart,
        "storage.s3.kms_key_id",
        s3_kms_key_id,
        Kind::Text,
        "ID, ARN or alias of the KMS key for storage.s3.sse = aws:kms; empty = the store's default key."
    ),
    key!(
        Live,
        "security.allowed_hosts",
        allowed_hosts,
        Kind::Texts,
        "Further host names under which a node without authentication serves reads and web pages. If set, reads are \
         checked beyond loopback, too."
    ),
    key!(
        Live,
        "security.auth.subjects",
        auth_subjects,
        Kind::Texts,
        "Grants for bearer tokens by subject (the sub claim), each as SUBJECT:GRANTS. They are added to the grants from \
         security.auth.roles_claim."
    ),
    key!(
        Live,
        "security.oidc.issuer",
        oidc_issuer,
        Kind::Text,
        "URL of the OpenID Connect provider, exactly as in the iss claim of its tokens. The node fetches the provider's keys \
         from there. Empty = disabled."
    ),
    key!(
        Live,
        "security.oidc.audience",
        oidc_audience,
        Kind::Text,
        "Required value of the aud claim, usually the client ID of the sign-in proxy."
    ),
    key!(
        Live,
        "security.oidc.groups",
        oidc_groups,
        Kind::Texts,
        "Grants by group, each as GROUP:GRANTS. Names must match exactly. A person gets the grants of all matching groups, and \
         no others."
    ),
    key!(
        Live,
        "security.oidc.groups_claim",
        oidc_groups_claim,
        Kind::Text,
        "Claim that lists a person's groups; dots select nested claims. Use sub for a provider without groups."
    ),
    key!(
        Live,
        "security.oidc.name_claim",
        oidc_name_claim,
        Kind::Text,
        "Claim that names a person in the audit log and as a sender, such as email. Users must be unable to edit this claim."
    ),
];
