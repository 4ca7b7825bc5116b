//! Loki's times and durations, in nanoseconds. Times beyond 64 bits (the years 1677 to 2262) are clamped.

use chrono::DateTime;
use types::duration::{parse_duration_or_seconds, scaled};

pub const SECOND_NS: i64 = 1_000_000_000;
/// A longer whole number is nanoseconds.
const SECONDS_DIGITS_MAX: usize = 10;

/// Nanoseconds, seconds or RFC 3339.
pub fn parse_time(text: &str) -> Option<i64> {
    let (sign, number) = text.strip_prefix('-').map_or((1, text), |number| (-1, number));
    let ns = if is_digits(number) && number.len() > SECONDS_DIGITS_MAX {
        sign * number.parse::<i128>().ok()?
    } else if let Some(ns) = parse_seconds(number) {
        sign * ns
    } else {
        // The plus of an offset that was not escaped has become a space.
        let parse = |text: &str| DateTime::parse_from_rfc3339(text).ok();
        let with_plus =
            || text.rsplit_once(' ').and_then(|(time, offset)| parse(&format!("{time}+{offset}")));
        let time = parse(text).or_else(with_plus)?;
        i128::from(time.timestamp()) * i128::from(SECOND_NS) + i128::from(time.timestamp_subsec_nanos())
    };
    Some(ns.clamp(i64::MIN.into(), i64::MAX.into()) as i64)
}

/// Seconds, or a duration such as `5m`.
pub fn parse_span(text: &str) -> Option<i64> {
    parse_duration_or_seconds(text)?.as_nanos().try_into().ok()
}

/// Decimal seconds, exactly: a float has too few digits for nanoseconds.
fn parse_seconds(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    scaled(text, SECOND_NS.into()).filter(|_| is_digits(whole) && is_digits(fraction))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A time as seconds, with as many decimals as it needs.
pub fn format_seconds(time_ns: i64) -> String {
    let (sign, ns) = (if time_ns < 0 { "-" } else { "" }, time_ns.unsigned_abs());
    let text = format!("{sign}{}.{:09}", ns / SECOND_NS as u64, ns % SECOND_NS as u64);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// 1/250 of a range, in whole seconds as in Loki.
pub fn default_step(range_ns: i64) -> i64 {
    (range_ns / 250 / SECOND_NS).max(1) * SECOND_NS
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn times_are_nanoseconds_seconds_or_rfc_3339() {
        for (text, ns) in [
            ("0", 0),
            ("1772366400", 1_772_366_400 * SECOND_NS),
            ("17723664000", 17_723_664_000),
            ("1772366400000000007", 1_772_366_400_000_000_007),
            ("1772366400.0000000079", 1_772_366_400_000_000_007),
            ("2026-03-01T12:00:00.000000007Z", 1_772_366_400_000_000_007),
            ("2026-03-01T13:00:00 01:00", 1_772_366_400 * SECOND_NS),
            ("-1.5", -1_500_000_000),
            ("9999-01-01T00:00:00Z", i64::MAX),
        ] {
            assert_eq!(parse_time(text), Some(ns), "{text}");
        }
        for bad in ["", "-", ".", "1.", "+1", "1e9", "now", "2026-03-01", "1.é"] {
            assert_eq!(parse_time(bad), None, "{bad}");
        }
    }

    #[test]
    fn spans_are_seconds_or_durations() {
        for text in ["90", "90.000000", "1m30s", "90000ms"] {
            assert_eq!(parse_span(text), Some(90 * SECOND_NS), "{text}");
        }
        assert_eq!([parse_span("-1"), parse_span("99999999999")], [None, None]);
        assert_eq!([default_step(0), default_step(3_600 * SECOND_NS)], [SECOND_NS, 14 * SECOND_NS]);
    }

    proptest! {
        #[test]
        fn every_time_survives_as_seconds(ns: i64, scale in 0..19u32) {
            let ns = ns - ns % 10_i64.pow(scale);
            prop_assert_eq!(parse_time(&format_seconds(ns)), Some(ns));
        }
    }
}
