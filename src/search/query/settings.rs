//! What the ledger knows about the events of a stream: where their time and their line are, and which fields to show.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::error::Result;

use super::{
    DateOrder, Selector, TimeField,
    fields::{LineField, Path},
    refusal,
    time_zone::Zone,
};

/// The key of the record that has all settings. It lies among the API keys, which released clients expect to be hidden, and
/// of which a member keeps copies when their segment goes cold.
pub const SETTINGS_KEY: &[u8] = b"\0scribe\0access/stream-settings";

const PATTERNS_MAX: usize = 256;
const COLUMNS_MAX: usize = 32;
const PATH_BYTES_MAX: usize = 256;
const TABLE_BYTES_MAX: usize = 128 << 10;

/// The settings of a stream, or of all streams with a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StreamSettings {
    /// The path of the JSON field that has an event's own time, or `__line__` for the first time in its text. `message.__line__`
    /// is the first time in the text of the field `message`.
    pub time_field: Option<String>,
    /// The zone of times that name none, such as `Europe/Berlin`.
    pub time_zone: Option<String>,
    /// The paths of the fields that a table of the events should show. Counts by these fields are fast.
    pub columns: Vec<String>,
    /// The path of the JSON field that has the line of a wrapped event, such as `log`. For OpenTelemetry, `body` is the record's body.
    // A server of 0.1.2 refuses a request that has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line_field: Option<String>,
    /// Which part comes first in a date such as `3/5/2026`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date_order: Option<DateOrder>,
    /// Whether a time without a year takes the latest year that puts it at most a day after the event's arrival.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub infer_year: bool,
}

impl StreamSettings {
    /// What reads the events' times.
    #[doc(hidden)]
    pub fn reader(&self) -> Result<Option<TimeField>> {
        self.time_field
            .as_deref()
            .map(|path| {
                TimeField::parse(path)?
                    .with_dates(self.date_order, self.infer_year)
                    .in_zone(self.time_zone.as_deref())
            })
            .transpose()
    }

    fn paths(&self) -> impl Iterator<Item = &String> {
        self.columns.iter().chain(&self.time_field).chain(&self.line_field)
    }

    /// Whether the stream's search filters have columns.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_columns(&self) -> bool {
        self.time_field.is_some() || self.line_field.is_some() || !self.columns.is_empty()
    }

    /// Whether they are those of a stream of OpenTelemetry's events.
    pub(crate) fn suggests_otlp(&self) -> bool {
        self.line_field.as_deref() == Some("body")
            || self.time_field.as_deref().is_some_and(|path| path.starts_with("resourceLogs"))
    }

    /// Whether a flat key can stand for one of the fields that they name.
    pub(crate) fn has_flat_forms(&self) -> bool {
        self.paths().filter_map(|path| Path::parse(path)).any(|path| path.has_flat_form())
    }

    fn check(&self) -> Result<()> {
        if self.reader()?.is_none() && self.time_zone.is_some() {
            return Err(refusal("a time zone needs a time field"));
        }
        if self.time_field.is_none() && (self.date_order.is_some() || self.infer_year) {
            return Err(refusal("a date order or an inferred year needs a time field"));
        }
        if self.time_zone.as_deref().is_some_and(Zone::is_misread) {
            return Err(refusal(Zone::UNKNOWN));
        }
        if self.columns.len() > COLUMNS_MAX || self.paths().any(|path| path.len() > PATH_BYTES_MAX) {
            return Err(refusal(format!(
                "a stream can have at most {COLUMNS_MAX} columns, each with a path of at most {PATH_BYTES_MAX} bytes"
            )));
        }
        if self.line_field.is_some() && LineField::of(self).is_none() {
            return Err(refusal(
                r#"invalid line field: expected a field path without array indexes, such as body, event.line or ["log.original"]"#,
            ));
        }
        match self.columns.iter().find(|path| Path::parse(path).is_none()) {
            Some(path) => Err(refusal(format!("the column {path:?} is not a valid path: {}", Path::SYNTAX))),
            None => Ok(()),
        }
    }
}

/// All settings by their patterns. A pattern is a stream's name, or a prefix and `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsTable(pub BTreeMap<String, StreamSettings>);

impl SettingsTable {
    /// The pattern that counts for a stream, and its settings: the name, or else the longest prefix.
    #[must_use]
    pub fn of(&self, stream: &str) -> Option<(&String, &StreamSettings)> {
        let ranked = self.0.iter().filter_map(|entry| Some((Self::rank(entry.0, stream)?, entry)));
        ranked.max_by_key(|(rank, _)| *rank).map(|(_, entry)| entry)
    }

    /// Of the patterns that cover a stream, the one with the highest rank counts.
    pub(crate) fn rank(pattern: &str, stream: &str) -> Option<usize> {
        match pattern.strip_suffix('*') {
            Some(prefix) => stream.starts_with(prefix).then_some(prefix.len()),
            None => (pattern == stream).then_some(usize::MAX),
        }
    }

    /// Whether any stream has a time field.
    #[must_use]
    pub fn has_times(&self) -> bool {
        self.0.values().any(|settings| settings.time_field.is_some())
    }

    /// Whether any stream has columns in its search filters.
    #[must_use]
    pub fn has_columns(&self) -> bool {
        self.0.values().any(StreamSettings::has_columns)
    }

    /// Whether a stream that the selector chooses may have a time field.
    #[must_use]
    pub fn has_times_for(&self, selector: &Selector) -> bool {
        match selector.only_stream() {
            Some(stream) => self.of(stream).is_some_and(|(_, settings)| settings.time_field.is_some()),
            None => self.0.iter().any(|(pattern, settings)| {
                settings.time_field.is_some()
                    && (pattern.ends_with('*') || selector.matches(pattern) != Ok(false))
            }),
        }
    }

    /// Whether a stream that the selector chooses may have a line field. This runs no regular expression.
    #[must_use]
    pub fn has_lines_for(&self, selector: &Selector) -> bool {
        match selector.only_stream() {
            Some(stream) => self.of(stream).is_some_and(|(_, settings)| settings.line_field.is_some()),
            None => self.0.values().any(|settings| settings.line_field.is_some()),
        }
    }

    /// Fails for anything but a pattern.
    pub fn check_pattern(pattern: &str) -> Result<()> {
        proof::retention::check_pattern(pattern)
    }

    /// Replaces the settings of a pattern.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for invalid settings, or too many.
    pub fn with(mut self, pattern: &str, settings: StreamSettings) -> Result<Self> {
        Self::check_pattern(pattern)?;
        settings.check()?;
        self.0.insert(pattern.to_owned(), settings);
        if self.0.len() > PATTERNS_MAX || self.encode().len() > TABLE_BYTES_MAX {
            let limits = format!("{PATTERNS_MAX} patterns and {} KiB", TABLE_BYTES_MAX >> 10);
            return Err(refusal(format!(
                "stream settings are limited to {limits} in total: combine some under a prefix, such as app-*"
            )));
        }
        Ok(self)
    }

    /// The value of the record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}
