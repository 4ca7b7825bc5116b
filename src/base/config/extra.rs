//! The settings that are not in [`Config`](super::Config).
//!
//! Programs build and match `Config` and its sections field by field, so those cannot grow. A new setting is a field of
//! [`ExtraConfig`] and a row of the table in `schema/extra.rs`; an operator sees no difference.

use super::layers::invalid;
use crate::{access::Subjects, error::Result, memory::Limit};

/// Further settings of a node, in [`Settings::extra`](super::Settings::extra).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExtraConfig {
    /// `storage.s3.instance_metadata`: whether EC2's metadata service may be asked for credentials. Default false.
    pub s3_instance_metadata: bool,
    /// `security.auth.subjects`: grants of bearer tokens, each `SUBJECT:GRANTS`. Default none.
    pub auth_subjects: Vec<String>,
    /// `storage.compression`: how this node compresses the segments that it seals.
    pub compression: Compression,
    /// `ledger.key_proofs`: whether the node keeps a key map and serves key proofs. Default false.
    pub key_proofs: bool,
    /// `ledger.digest_secs`: the seconds between two rounds of stream digests; 0 for none. Default `None`: every hour, once a
    /// client has asked for a digest.
    pub digest_secs: Option<u64>,
    /// `node.memory_limit`: the bytes of memory that the process may take. Default 0: a node then takes the limit of its
    /// control group, and an embedded ledger has none.
    pub memory_limit: u64,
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
