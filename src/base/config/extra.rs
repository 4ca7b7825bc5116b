//! The settings that are not in [`Config`](super::Config).
//!
//! Programs build and match `Config` and its sections field by field, so those cannot grow. A new setting is a field of
//! [`ExtraConfig`] and a row of the table in `schema/extra.rs`; an operator sees no difference.

use proof::error::Result;

use super::layers::invalid;
use crate::{access::Subjects, memory::Limit};

/// Further settings of a node, in [`Settings::extra`](super::Settings::extra).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraConfig {
    /// `storage.s3.instance_metadata`: whether EC2's metadata service may be asked for credentials. Default false.
    pub s3_instance_metadata: bool,
    /// `storage.s3.sse`: the server-side encryption that each upload asks for.
    pub s3_sse: ServerSideEncryption,
    /// `storage.s3.kms_key_id`: the key for [`ServerSideEncryption::Kms`]. Default empty: the store chooses one.
    pub s3_kms_key_id: String,
    /// `security.allowed_hosts`: further host names under which a node without authentication serves reads and web pages.
    /// Default none.
    pub allowed_hosts: Vec<String>,
    /// `security.auth.subjects`: grants of bearer tokens, each `SUBJECT:GRANTS`. Default none.
    pub auth_subjects: Vec<String>,
    /// `security.oidc.issuer`: the URL of an OpenID Connect provider whose tokens are accepted. Default empty: none.
    pub oidc_issuer: String,
    /// `security.oidc.audience`: what the `aud` of those tokens has to be or to list.
    pub oidc_audience: String,
    /// `security.oidc.groups`: grants of groups, each `GROUP:GRANTS`. Default none.
    pub oidc_groups: Vec<String>,
    /// `security.oidc.groups_claim`: the claim that lists a person's groups. Default `groups`.
    pub oidc_groups_claim: String,
    /// `security.oidc.name_claim`: the claim that names a person. Default `sub`.
    pub oidc_name_claim: String,
    /// `storage.compression`: how this node compresses the segments that it seals.
    pub compression: Compression,
    /// `wal.compression`: when this node compresses the log entries that it makes of its clients' writes.
    pub wal_compression: WalCompression,
    /// `ledger.key_proofs`: whether the node keeps a key map and serves key proofs. Default false.
    pub key_proofs: bool,
    /// `ledger.digest_secs`: the seconds between two rounds of stream digests; 0 for none. Default `None`: every hour, once a
    /// client has asked for a digest or set retention.
    pub digest_secs: Option<u64>,
    /// `node.memory_limit`: the bytes of memory that the process may take. Default 0: a node then takes the limit of its
    /// control group or machine, and an embedded ledger has none.
    pub memory_limit: u64,
    /// `storage.scrub_secs`: the seconds between two passes of the scrub over a node's segments, and over an archive in a
    /// directory; 0 for none. Default a week. An embedded ledger has no scrub.
    pub scrub_secs: u64,
    /// `storage.scrub_bucket_secs`: the same for an archive in a bucket. Default 0, because downloads can cost money.
    pub scrub_bucket_secs: u64,
    /// `ledger.retention`: whether policies may expire events, and requests erase values. Default false; an embedded ledger has neither.
    pub retention: bool,
    /// `ledger.retention_notice_secs`: how long a change that removes more waits. Default a week.
    pub retention_notice_secs: u64,
    /// `ledger.retention_check_secs`: the seconds between two looks for records that are due. Default an hour.
    pub retention_check_secs: u64,
    /// No setting of its own.
    #[doc(hidden)]
    pub set_limits: SetLimits,
}

/// Which limits the operator or a profile has set. Those of an entry then hold even where they equal the default, which grows on
/// a disk with slow syncs or with many processors.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetLimits {
    /// `pipeline.batch_bytes_max`
    pub batch_bytes: bool,
    /// `pipeline.batch_ops_max`
    pub batch_ops: bool,
    /// `pipeline.inflight_entries_max`
    pub inflight_entries: bool,
    /// `storage.segment_size`, unless a profile has set it: only the operator's own setting changes an existing ledger.
    pub segment_size: bool,
    /// `limits.idempotency_keys_max`, whose default never changes an existing ledger.
    pub idempotency_keys: bool,
}

impl Default for ExtraConfig {
    fn default() -> Self {
        Self {
            s3_instance_metadata: false,
            s3_sse: ServerSideEncryption::default(),
            s3_kms_key_id: String::new(),
            allowed_hosts: Vec::new(),
            auth_subjects: Vec::new(),
            oidc_issuer: String::new(),
            oidc_audience: String::new(),
            oidc_groups: Vec::new(),
            oidc_groups_claim: "groups".into(),
            oidc_name_claim: "sub".into(),
            compression: Compression::default(),
            wal_compression: WalCompression::default(),
            key_proofs: false,
            digest_secs: None,
            memory_limit: 0,
            scrub_secs: 7 * 86_400,
            scrub_bucket_secs: 0,
            retention: false,
            retention_notice_secs: 7 * 86_400,
            retention_check_secs: 3_600,
            set_limits: SetLimits::default(),
        }
    }
}

/// The values of `storage.s3.sse`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerSideEncryption {
    /// Uploads ask for nothing, so the bucket's default applies.
    #[default]
    Off,
    /// `AES256`: with a key that the store manages.
    Aes256,
    /// `aws:kms`: with a key in KMS.
    Kms,
}

/// The values of `storage.compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// zstd at the speed of a bulk load.
    #[default]
    Fast,
    /// zstd for the least disk.
    Best,
    /// No compression.
    Off,
}

/// The values of `wal.compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WalCompression {
    /// As `On`, except that a single node with up to three processors compresses only entries of 64 KiB or more.
    #[default]
    Auto,
    /// Every entry that is large enough to shrink.
    On,
    /// Never. The node still reads compressed entries.
    Off,
}

impl ExtraConfig {
    #[doc(hidden)]
    pub const fn limit(&self) -> Limit {
        Limit(self.memory_limit)
    }

    #[doc(hidden)]
    pub fn subjects(&self) -> Result<Subjects> {
        let mut subjects = Subjects::default();
        for item in &self.auth_subjects {
            subjects.add(item).map_err(|why| invalid(format!("security.auth.subjects, {item:?}: {why}")))?;
        }
        Ok(subjects)
    }
}
