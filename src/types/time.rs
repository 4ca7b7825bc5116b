//! Times in requests and answers: RFC 3339.

use std::fmt;

use chrono::{DateTime, SecondsFormat};

use crate::TimestampMs;

/// How far ledger time may be from this machine's clock, which nobody keeps in step with the ledger's.
pub const APART_MS_MAX: u64 = 5 * 60_000;

/// The first whole millisecond at or after an RFC 3339 time; 0 for a time before 1970.
#[must_use]
pub fn parse_time(text: &str) -> Option<TimestampMs> {
    let time = DateTime::parse_from_rfc3339(text).ok()?;
    let has_rest = !time.timestamp_subsec_nanos().is_multiple_of(1_000_000);
    Some(TimestampMs::try_from(time.timestamp_millis() + i64::from(has_rest)).unwrap_or(0))
}

/// An RFC 3339 time in nanoseconds since 1970.
#[must_use]
pub fn parse_time_ns(text: &str) -> Option<i128> {
    let time = DateTime::parse_from_rfc3339(text).ok()?;
    Some(i128::from(time.timestamp()) * 1_000_000_000 + i128::from(time.timestamp_subsec_nanos()))
}

/// A time as ISO 8601 has it, in UTC.
#[derive(Clone, Copy, Debug)]
pub struct Iso(pub TimestampMs);

impl fmt::Display for Iso {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_millis);
        match time {
            Some(time) => f.pad(&time.to_rfc3339_opts(SecondsFormat::Millis, true)),
            // In the year 262,000 and later.
            None => f.pad(&self.0.to_string()),
        }
    }
}

/// Formats a date once for a run of times within one minute, as consecutive records have.
#[derive(Clone, Debug, Default)]
pub struct LastIso(Option<(TimestampMs, String)>);

impl LastIso {
    /// The time as [`Iso`] shows it.
    #[inline]
    pub fn text(&mut self, time: TimestampMs) -> &str {
        const MINUTE_MS: u64 = 60_000;
        self.0.take_if(|(last, text)| *last / MINUTE_MS != time / MINUTE_MS || !text.ends_with('Z'));
        let (last, text) = self.0.get_or_insert_with(|| (time, Iso(time).to_string()));
        if std::mem::replace(last, time) != time {
            let digit = |unit: u64| char::from(b'0' + (time % MINUTE_MS / unit % 10) as u8);
            let seconds = [digit(10_000), digit(1_000), '.', digit(100), digit(10), digit(1), 'Z'];
            text.truncate(text.len() - seconds.len());
            text.extend(seconds);
        }
        text
    }
}

/// The time that a record would get now, as `/api/v1/records` tells it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerTime {
    /// That time.
    pub now_ms: TimestampMs,
    /// How far it is ahead of the node's clock, negative where it is behind; `None` within `limits.clock_skew_max_ms`.
    pub offset_ms: Option<i64>,
}

/// How far `ms` is ahead of `of_ms`; negative where it is behind.
#[must_use]
pub fn ahead_ms(ms: TimestampMs, of_ms: TimestampMs) -> i64 {
    let apart = i64::try_from(ms.abs_diff(of_ms)).unwrap_or(i64::MAX);
    if ms < of_ms { -apart } else { apart }
}

/// A distance between times: "2 h 3 min ahead of", "9 s behind".
#[must_use]
pub fn apart_in_words(ahead_ms: i64) -> String {
    let secs = (ahead_ms.unsigned_abs() + 500) / 1_000;
    let distance = match (secs / 86_400, secs / 3_600, secs / 60) {
        (0, 0, 0) => format!("{secs} s"),
        (0, 0, minutes) => format!("{minutes} min {} s", secs % 60),
        (0, hours, minutes) => format!("{hours} h {} min", minutes % 60),
        (days, hours, _) => format!("{} {} h", crate::plural::counted(days, "day"), hours % 24),
    };
    distance + if ahead_ms < 0 { " behind" } else { " ahead of" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_the_same_text_after_any_other() {
        let mut last = LastIso::default();
        for start in [0, 1_767_225_540_000, 300_000_000_000_000, u64::MAX - 70_000] {
            for time in [0, 0, 1, 12_345, 59_999, 7, 60_000, 69_870].map(|ms| start + ms) {
                assert_eq!(last.text(time), Iso(time).to_string());
            }
        }
    }

    #[test]
    fn distances_read_well() {
        for (ms, text) in [
            (9_000, "9 s ahead of"),
            (-61_000, "1 min 1 s behind"),
            (7_380_000, "2 h 3 min ahead of"),
            (-90_000_000, "1 day 1 h behind"),
        ] {
            assert_eq!(apart_in_words(ms), text);
        }
    }
}
