//! Positions and times as people write them in flags.
//!
//! A date alone is its midnight in UTC. A time of day without a zone is refused, because nobody can tell whose it is.

use std::{
    sync::LazyLock,
    time::{Duration, UNIX_EPOCH},
};

use chrono::{DateTime, NaiveDateTime};
use proof::evidence::Bound;
use types::{TimestampMs, duration::parse_duration};

/// Parses a position, a time, or a duration for so long ago.
///
/// # Errors
/// A sentence that says what is accepted.
pub fn parse_bound(text: &str) -> Result<Bound, String> {
    let text = text.trim();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map(Bound::Seq).map_err(|_| "the position is too large".to_owned());
    }
    let span = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")).unwrap_or(text);
    if let Some(span) = if text == "now" { Some(Duration::ZERO) } else { parse_duration(span) } {
        let span_ms = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        return Ok(Bound::TimeMs(started_ms().saturating_sub(span_ms)));
    }
    let accepted = "expected a position, such as 4711, or a time, such as 2026-03-01T12:00Z, 2026-03-01 (UTC), now, or 1h30m (90 \
         minutes ago)";
    // A space between date and time is what most programs print.
    let iso = text.to_ascii_uppercase().replacen(' ', "T", 1);
    let iso = if iso.contains('T') { iso } else { iso + "T00:00Z" };
    let time = ["%FT%T%.f%#z", "%FT%R%#z"].iter().find_map(|form| DateTime::parse_from_str(&iso, form).ok());
    if let Some(time) = time {
        let ms = TimestampMs::try_from(time.timestamp_millis());
        return ms.map(Bound::TimeMs).map_err(|_| "expected a time after 1970".to_owned());
    }
    let is_without_zone =
        ["%FT%T%.f", "%FT%R"].iter().any(|form| NaiveDateTime::parse_from_str(&iso, form).is_ok());
    Err(match is_without_zone {
        true => format!("missing time zone: write {iso}Z for UTC, or add an offset, as in {iso}+01:00"),
        false => accepted.to_owned(),
    })
}

/// The time that relative times count back from: the same for all options of a command.
#[must_use]
pub fn started_ms() -> TimestampMs {
    static STARTED_MS: LazyLock<TimestampMs> = LazyLock::new(|| {
        UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    });
    *STARTED_MS
}
