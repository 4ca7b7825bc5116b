//! The record that holds a stream's link at one position of the ledger.

use serde::{Deserialize, Serialize};
use types::{DIGEST_KEY_PREFIX, TimestampMs};

use super::StreamLink;
use crate::ProofError;

/// The digits of a size at the end of a key.
const SIZE_DIGITS: usize = 20;

/// The value of a digest record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Digest {
    /// The stream's name.
    pub stream: String,
    /// The position of the digest's mark. It covers the events before that.
    pub size: u64,
    /// The mark's time. No later event has an earlier one.
    pub time_ms: TimestampMs,
    /// The first position that links cover.
    pub start: u64,
    /// The time of the ledger's first record if `start` is 0; else the first time that no record before `start` has.
    pub start_ms: TimestampMs,
    /// When the ledger was last restored before `size`.
    #[serde(deserialize_with = "Option::deserialize")]
    pub restored_ms: Option<TimestampMs>,
    /// The link as if the stream ended at `size`; none without events.
    #[serde(deserialize_with = "Option::deserialize")]
    pub link: Option<StreamLink>,
}

impl Digest {
    /// The digest of another stream, with this one's size, start and times.
    #[must_use]
    pub fn of_stream(&self, stream: String, link: Option<StreamLink>) -> Self {
        Self { stream, link, ..*self }
    }

    /// What the keys of a stream's digests begin with.
    #[must_use]
    pub fn key_prefix(stream: &str) -> Vec<u8> {
        [DIGEST_KEY_PREFIX, stream.as_bytes(), b"/"].concat()
    }

    /// The key of a stream's digest at a size.
    #[must_use]
    pub fn key_at(stream: &str, size: u64) -> Vec<u8> {
        [Self::key_prefix(stream), format!("{size:0SIZE_DIGITS$}").into_bytes()].concat()
    }

    /// The size that ends a key.
    #[must_use]
    pub fn size_in_key(key: &[u8]) -> Option<u64> {
        str::from_utf8(key.last_chunk::<SIZE_DIGITS>()?).ok()?.parse().ok()
    }

    /// The key of its record.
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        Self::key_at(&self.stream, self.size)
    }

    /// The value of its record: JSON.
    #[must_use]
    pub fn encode(&self) -> String {
        // Numbers and strings always have a JSON form.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads a value.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] for what is no digest.
    pub fn decode(value: &[u8]) -> Result<Self, ProofError> {
        serde_json::from_slice(value)
            .map_err(|error| ProofError::malformed(format!("invalid digest: {error}")))
    }
}
