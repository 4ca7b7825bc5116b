//! Durations as people write them: in settings, in LogQL and in flags.

use std::time::Duration;

/// Units of a duration in microseconds, largest first.
const DURATION_UNITS: [(&str, u64); 5] =
    [("h", 3_600_000_000), ("m", 60_000_000), ("s", 1_000_000), ("ms", 1_000), ("us", 1)];

/// The units of an age, in seconds.
const AGE_UNITS: [(&str, u64); 4] = [("day", 86_400), ("hour", 3_600), ("minute", 60), ("second", 1)];

/// A duration: `200us`, `1.5s`, `1h30m`, `30d`. The units are `ns`, `us`, `µs`, `ms`, `s`, `m`, `h`, `d`, `w` and `y`. Only zero
/// may stand without one.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    // A single number may also be spelled as in `1e3 ms`.
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let number = number.trim_end();
    let ns = sum_ns(&format!("{number}{unit}"))
        .or_else(|| sum_ns(&format!("{}{unit}", number.parse::<f64>().ok()?)))?;
    (ns / 1_000 <= u64::MAX.into()).then(|| Duration::from_nanos_u128(ns))
}

/// Like [`parse_duration`], but a number without a unit is seconds.
#[must_use]
pub fn parse_duration_or_seconds(text: &str) -> Option<Duration> {
    let unit = if text.trim().parse::<f64>().is_ok() { "s" } else { "" };
    parse_duration(&format!("{text}{unit}"))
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

/// A duration in a query or an event, in nanoseconds. Unlike in [`parse_duration`], it has no spaces and no exponent.
#[must_use]
pub fn parse_logql_ns(text: &str) -> Option<u64> {
    sum_ns(text)?.try_into().ok()
}

fn sum_ns(text: &str) -> Option<u128> {
    const SECOND: i128 = 1_000_000_000;
    const DAY: i128 = 86_400 * SECOND;
    if text == "0" {
        return Some(0);
    }
    let is_numeric = |character: char| character.is_ascii_digit() || character == '.';
    let (mut rest, mut total) = (text, 0_u128);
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
