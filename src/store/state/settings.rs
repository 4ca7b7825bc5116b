//! What every replica must agree on to cut the same ledger: the first entry of the log, before any
//! client's, and later entries that change it. A node's own configuration only seeds it.

pub use base::feature_level::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR};
use bytes::Bytes;
use proof::error::{Code, Error, Result};
use rkyv::{Archive, Deserialize, Serialize, rancor};

use crate::state::entry::{self, KIND_SETTINGS};

/// From this level on no plain put becomes an event, because apply appends [spacers](super::spacers) before it.
pub const LEVEL_SPACERS: u32 = 15;

/// From this level on a table may have the wide form. This release converts segments only from this level on.
pub const LEVEL_WIDE_TABLES: u32 = 14;

/// From this feature level on, a stream's time field may be `FIELD.__line__`.
pub const LEVEL_TIME_IN_FIELD_TEXT: u32 = 14;

/// From this level on members store blocks of events as tables. An older member could not read a file that it fetches from them.
pub const LEVEL_TABLES: u32 = 13;

/// From this level on a stream may have a date order, an inferred year, and paths such as `Date and Time`. An older member would
/// ignore them, and drop the first two with the next change of settings.
pub const LEVEL_DATES: u32 = 12;

/// From this level on a stream may have the time field `__line__`. An older member would find no time by it.
pub const LEVEL_TIME_IN_LINE: u32 = 11;

/// From this level on a stream may have a line field. An older member would ignore it, and drop it with the next change of settings.
pub const LEVEL_LINE_FIELD: u32 = 10;

/// From this level on streams may have settings, which every member's searches follow.
pub const LEVEL_STREAM_SETTINGS: u32 = 8;

/// From this level on an API key of the ledger may have the grant `evidence`.
pub const LEVEL_EVIDENCE_GRANT: u32 = 8;

/// From this level on a ledger takes events.
pub const LEVEL_EVENTS: u32 = 6;

/// From this level on leases and idempotency keys may have an [owner](super::shares).
pub const LEVEL_SHARES: u32 = 6;

/// From this level on apply checks a transaction's compares against later puts, and members renew leases in batches.
pub const LEVEL_CONTENTION: u32 = 6;

/// From this level on a ledger takes transactions of several keys, and leases.
pub const LEVEL_TXN: u32 = 5;

/// Nodes of this level that have a secret talk to each other by TLS. A ledger of this level refuses clear text from anybody.
pub const LEVEL_MEMBER_TLS: u32 = 4;

/// Replicated settings. Two nodes that differ in any of them would build different ledgers.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Entry kinds and file formats in use; no entry needs more than this.
    pub feature_level: u32,
    /// Record bytes after which the open segment closes.
    pub segment_bytes: u64,
    /// How long an idempotency outcome is kept, in milliseconds of entry time.
    pub idempotency_window_ms: u64,
    /// How many idempotency outcomes are kept; a full table refuses new keys.
    pub idempotency_keys_max: u64,
}

impl Settings {
    /// What a new ledger starts from where its founder's configuration says nothing else.
    pub const BUILT_IN: Self = Self {
        feature_level: FEATURE_LEVEL,
        segment_bytes: 64 << 20,
        idempotency_window_ms: 300_000,
        idempotency_keys_max: 1_000_000,
    };

    /// The bytes of the entry that sets these.
    ///
    /// # Errors
    /// [`Code::Internal`] when memory is short.
    pub fn encode(&self) -> Result<Bytes> {
        entry::encode(KIND_SETTINGS, self, 64)
    }

    /// Reads an entry written by [`Settings::encode`].
    ///
    /// # Errors
    /// [`Code::Corrupt`] for other bytes.
    pub fn decode(entry: &[u8]) -> Result<Self> {
        let corrupt = |what: String| Error::new(Code::Corrupt, format!("invalid settings entry: {what}"));
        let Some((&KIND_SETTINGS, archive)) = entry.split_first() else {
            return Err(corrupt("wrong entry type".into()));
        };
        let settings =
            rkyv::access::<ArchivedSettings, rancor::Error>(archive).map_err(|e| corrupt(e.to_string()))?;
        Ok(Self {
            feature_level: settings.feature_level.into(),
            segment_bytes: settings.segment_bytes.into(),
            idempotency_window_ms: settings.idempotency_window_ms.into(),
            idempotency_keys_max: settings.idempotency_keys_max.into(),
        })
    }

    /// Checks that a member of feature level `known` understands the ledger.
    ///
    /// # Errors
    /// [`Code::Internal`] when the ledger's level is that of a newer build.
    pub fn check_known(&self, known: u32) -> Result<()> {
        if self.feature_level <= known {
            return Ok(());
        }
        Err(Error::new(
            Code::Internal,
            format!(
                "the ledger uses feature level {}, but this build supports only up to {known}: run a newer scribe-node",
                self.feature_level
            ),
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn settings_read_back(segment_bytes: u64, idempotency_window_ms: u64, idempotency_keys_max: u64) {
            let settings = Settings { feature_level: FEATURE_LEVEL, segment_bytes, idempotency_window_ms, idempotency_keys_max };
            prop_assert_eq!(Settings::decode(&settings.encode().unwrap()).unwrap(), settings);
        }

        #[test]
        fn other_bytes_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = Settings::decode(&bytes);
        }
    }

    #[test]
    fn a_newer_feature_level_names_the_remedy() {
        let newer = Settings {
            feature_level: FEATURE_LEVEL + 1,
            segment_bytes: 1,
            idempotency_window_ms: 1,
            idempotency_keys_max: 1,
        };
        let newer = Settings::decode(&newer.encode().unwrap()).unwrap();
        newer.check_known(FEATURE_LEVEL + 1).unwrap();
        let error = newer.check_known(FEATURE_LEVEL).unwrap_err();
        assert!(error.message().contains("run a newer scribe-node"), "{error}");
    }
}
