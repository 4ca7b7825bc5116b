//! Durations as people write them: in settings, in LogQL and in flags.

use std::time::Duration;

/// Units of a duration in microseconds, largest first.
const DURATION_UNITS: [(&str, u64); 5] =
    [("h", 3_600_000_000), ("m", 60_000_000), ("s", 1_000_000), ("ms", 1_000), ("us", 1)];

/// The units of an age, in seconds.
const AGE_UNITS: [(&str, u64); 4] = [("day", 86_400), ("hour", 3_600), ("minute", 60), ("second", 1)];

/// A duration: `200us`, `3ms`, `1.5s`, `5m`, `1h`, `30d`. Only zero may stand without a unit.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let has_unit = text.trim_end().ends_with(char::is_alphabetic);
    parse_duration_or_seconds(text).filter(|duration| has_unit || duration.is_zero())
}

/// Like [`parse_duration`], but a number without a unit is seconds. Whole numbers are exact.
#[must_use]
pub fn parse_duration_or_seconds(text: &str) -> Option<Duration> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    // Durations are never printed with the first three.
    let micros: u64 = match unit {
        "" => 1_000_000,
        "µs" => 1,
        "d" => 86_400_000_000,
        _ => DURATION_UNITS.iter().find(|(name, _)| *name == unit)?.1,
    };
    let number = number.trim_end();
    if let Ok(whole) = number.parse::<u64>() {
        return whole.checked_mul(micros).map(Duration::from_micros);
    }
    let seconds = number.parse::<f64>().ok()? * micros as f64 / 1e6;
    Duration::try_from_secs_f64(seconds).ok().filter(|duration| *duration <= Duration::from_micros(u64::MAX))
}

/// The shortest exact way to write a duration that [`parse_duration`] reads back; what is finer than a
/// microsecond is cut off.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    if micros == 0 {
        return "0s".into();
    }
    let (name, unit) =
        DURATION_UNITS.iter().find(|(_, unit)| micros.is_multiple_of(*unit)).unwrap_or(&("us", 1));
    format!("{}{name}", micros / unit)
}

/// A duration of LogQL, in nanoseconds: `5m`, `1h30m`, `1.5s`. The units are `ns`, `us`, `µs`, `ms`, `s`, `m`, `h`, `d`, `w` and `y`.
#[must_use]
pub fn parse_logql_ns(text: &str) -> Option<u64> {
    const SECOND: i128 = 1_000_000_000;
    const DAY: i128 = 86_400 * SECOND;
    if text == "0" {
        return Some(0);
    }
    let is_numeric = |character: char| character.is_ascii_digit() || character == '.';
    let (mut rest, mut total) = (text, 0_u64);
    loop {
        let (number, after) = rest.split_at(rest.find(|character| !is_numeric(character))?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit_ns = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3_600 * SECOND,
            "d" => DAY,
            "w" => 7 * DAY,
            "y" => 365 * DAY,
            _ => return None,
        };
        total = total.checked_add(scaled(number, unit_ns)?.try_into().ok()?)?;
        if after.is_empty() {
            return Some(total);
        }
        rest = after;
    }
}

/// A decimal number without a sign, times a unit, rounded down. A float would lose nanoseconds.
#[must_use]
pub fn scaled(number: &str, unit: i128) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digit = |character: char| character.to_digit(10).map(i128::from);
    let whole_units =
        whole.chars().try_fold(0_i128, |sum, next| sum.checked_mul(10)?.checked_add(digit(next)?))?;
    let part = fraction.chars().try_rfold(0, |sum, next| Some((sum + digit(next)? * unit) / 10))?;
    whole_units.checked_mul(unit)?.checked_add(part).filter(|_| whole.len() + fraction.len() > 0)
}

/// A duration as settings or LogQL write it: `1.5h`, `1h30m`, `2w`.
#[must_use]
pub fn parse_span(text: &str) -> Option<Duration> {
    parse_duration(text).or_else(|| parse_logql_ns(text).map(Duration::from_nanos))
}

/// An age in words, exactly: `12m` is easily taken for months.
#[must_use]
pub fn spelled(mut secs: u64) -> String {
    let parts = AGE_UNITS.into_iter().filter_map(|(unit, unit_secs)| {
        let count = secs / unit_secs;
        secs %= unit_secs;
        (count > 0).then(|| format!("{count} {unit}{}", if count == 1 { "" } else { "s" }))
    });
    parts.collect::<Vec<_>>().join(" ")
}
