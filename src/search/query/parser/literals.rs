//! Strings, as Go and Loki write them.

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
