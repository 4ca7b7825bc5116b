//! What every replica must agree on to cut the same ledger: the first entry of the log, before any
//! client's, and later entries that change it. A node's own configuration only seeds it.

pub use base::feature_level::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR};
use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize, rancor};
use types::error::{Code, Error, Result};

use crate::state::entry::{self, KIND_SETTINGS};

/// From this level on no plain put becomes an event, because apply appends [spacers](super::spacers) before it.
pub const LEVEL_SPACERS: u32 = 15;

/// From this level on an idempotency key may name a [writer](super::writers) and a number.
pub const LEVEL_WRITERS: u32 = 15;

/// From this level on a member's tables may have columns for the parts of OpenTelemetry records.
pub const LEVEL_RECORD_TABLES: u32 = 15;

/// Segments below this level have no events.
pub const LEVEL_EVENTS: u32 = 6;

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
