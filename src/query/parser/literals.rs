//! Strings and durations, as Go and Loki write them.

use std::fmt::Write;

/// A LogQL string literal for this text.
#[must_use]
pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            _ if character.is_control() => drop(write!(quoted, "\\u{:04x}", u32::from(character))),
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

/// Decodes the escape whose backslash stands before `text`, and returns its length without the backslash.
pub(super) fn push_escape(text: &str, out: &mut Vec<u8>) -> Option<usize> {
    let number = |start: usize, end: usize, radix: u32| {
        text.get(start..end)?
            .chars()
            .try_fold(0, |number, digit| Some(number * radix + digit.to_digit(radix)?))
    };
    let (byte, len) = match text.bytes().next()? {
        letter @ (b'"' | b'\\') => (letter, 1),
        b'a' => (7, 1),
        b'b' => (8, 1),
        b'f' => (12, 1),
        b'n' => (b'\n', 1),
        b'r' => (b'\r', 1),
        b't' => (b'\t', 1),
        b'v' => (11, 1),
        b'x' => (u8::try_from(number(1, 3, 16)?).ok()?, 3),
        letter @ (b'u' | b'U') => {
            let len = if letter == b'u' { 5 } else { 9 };
            out.extend_from_slice(char::from_u32(number(1, len, 16)?)?.encode_utf8(&mut [0; 4]).as_bytes());
            return Some(len);
        }
        _ => (u8::try_from(number(0, 3, 8)?).ok()?, 3),
    };
    out.push(byte);
    Some(len)
}

/// A duration in nanoseconds: `5m`, `1h30m`, `1.5s`. The units are `ns`, `us`, `µs`, `ms`, `s`, `m`, `h`, `d`, `w` and `y`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<u64> {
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
pub(in crate::query) fn scaled(number: &str, unit: i128) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digit = |character: char| character.to_digit(10).map(i128::from);
    let whole_units =
        whole.chars().try_fold(0_i128, |sum, next| sum.checked_mul(10)?.checked_add(digit(next)?))?;
    let part = fraction.chars().try_rfold(0, |sum, next| Some((sum + digit(next)? * unit) / 10))?;
    whole_units.checked_mul(unit)?.checked_add(part).filter(|_| whole.len() + fraction.len() > 0)
}
