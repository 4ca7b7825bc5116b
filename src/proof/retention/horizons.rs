//! Patterns of streams, and how far the events of each pattern have expired.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use crate::stream_name::StreamName;

/// Checks that a text is a stream's name, or a prefix and `*`.
///
/// # Errors
/// [`Code::Malformed`].
pub fn check_pattern(pattern: &str) -> Result<()> {
    match pattern.strip_suffix('*').unwrap_or(pattern).parse::<StreamName>() {
        Err(error) if pattern != "*" => Err(Error::new(
            Code::Malformed,
            format!("a pattern must be a stream name, or a prefix followed by *: {error}"),
        )),
        _ => Ok(()),
    }
}

/// Whether `pattern` matches a stream, or all streams of another pattern.
#[must_use]
pub fn covers(pattern: &str, streams: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == streams, |prefix| streams.starts_with(prefix))
}

/// The entry whose pattern counts for a stream or a pattern: the name wins, then the longest prefix.
pub fn best_match<'a, T>(entries: impl IntoIterator<Item = (&'a String, T)>, streams: &str) -> Option<T> {
    let matching = entries.into_iter().filter(|(pattern, _)| covers(pattern, streams));
    matching.max_by_key(|(pattern, _)| (!pattern.ends_with('*'), pattern.len())).map(|(_, entry)| entry)
}

/// How far events have expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Horizon {
    /// The end of a segment.
    pub before: u64,
    /// The time of that segment's last record.
    pub time_ms: TimestampMs,
}

/// A horizon for each pattern. A stream has that of its [best match](best_match).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizons(pub BTreeMap<String, Horizon>);

impl Horizons {
    /// The horizon of a stream, or of those streams of a pattern that no better one matches.
    #[must_use]
    pub fn of(&self, streams: &str) -> Horizon {
        best_match(&self.0, streams).copied().unwrap_or_default()
    }

    /// The position behind all expired events; 0 if there are none.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.0.values().map(|horizon| horizon.before).max().unwrap_or(0)
    }
}
