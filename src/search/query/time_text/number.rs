//! Times that are one number. Its size tells the unit, and a counter, an id or a spreadsheet's days fit none.

use std::ops::Range;

use types::duration::scaled;

use super::{Flaw, SECOND_NS};
use crate::query::OwnTime;

/// From 1980 to 2099. No number lies in this range in two units.
const PLAUSIBLE_NS: Range<i128> = 315_532_800 * SECOND_NS..4_102_444_800 * SECOND_NS;

/// Each unit, and the time that it counts from: Unix times, and Windows file times.
const SCALES: [(i128, i128); 5] =
    [(SECOND_NS, 0), (1_000_000, 0), (1_000, 0), (1, 0), (100, -11_644_473_600 * SECOND_NS)];

/// The ticks of .NET from 1970 to 2099. They have no zone, and would pass for nanoseconds around 1990.
const TICKS: Range<i128> = 621_355_968_000_000_000..662_380_416_000_000_000;

/// None if the text is no number.
pub(super) fn read(text: &[u8]) -> Option<Result<OwnTime, Flaw>> {
    let push_digit = |number: u64, digit: &u8| {
        number.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    };
    // The seal reads a whole number for each of OpenTelemetry's events.
    match text.iter().try_fold(0, push_digit).and_then(scale_of) {
        Some((time, _)) => Some(Ok(time)),
        None => read_any(text),
    }
}

/// The time that a whole number stands for, and its unit in nanoseconds.
fn scale_of(whole: u64) -> Option<(OwnTime, i128)> {
    let whole = Some(i128::from(whole)).filter(|whole| !TICKS.contains(whole))?;
    let mut times =
        SCALES.into_iter().map(|(unit_ns, start_ns)| (OwnTime { ns: start_ns + whole * unit_ns }, unit_ns));
    times.find(|(time, _)| PLAUSIBLE_NS.contains(&time.ns))
}

fn read_any(text: &[u8]) -> Option<Result<OwnTime, Flaw>> {
    let text = str::from_utf8(text).ok()?;
    // PowerShell and WCF write `/Date(1772352000000+0100)/`, whose milliseconds are UTC whatever the offset.
    if let Some(inside) = text.strip_prefix("/Date(").and_then(|rest| rest.strip_suffix(")/")) {
        let ms = inside.rsplit_once(['+', '-']).map_or(inside, |(number, _)| number);
        return if matches!(ms.len(), 12 | 13) { decimal(ms) } else { Some(Err(Flaw::ImplausibleNumber)) };
    }
    if text.contains(['e', 'E']) {
        let number = text.parse::<f64>().ok()?;
        return decimal(&number.to_string()).or(Some(Err(Flaw::ImplausibleNumber)));
    }
    decimal(text)
}

fn decimal(text: &str) -> Option<Result<OwnTime, Flaw>> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let time = whole.parse::<u64>().ok().filter(|_| digits == text).and_then(|number| {
        let (time, unit_ns) = scale_of(number)?;
        // The fraction with its point is a number of its own.
        let fraction_ns = if fraction.is_empty() { 0 } else { scaled(&digits[whole.len()..], unit_ns)? };
        Some(OwnTime { ns: time.ns + fraction_ns })
    });
    Some(time.ok_or(Flaw::ImplausibleNumber))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_whole_number_is_read_as_any_other(text in "[0-9]{0,21}|1[0-9]{9}([0-9]{3}){0,3}") {
            prop_assert!(read(text.as_bytes()) == read_any(text.as_bytes()));
        }
    }
}
