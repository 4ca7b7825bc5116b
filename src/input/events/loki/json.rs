//! A push request in JSON: `{"streams":[{"stream":{LABELS},"values":[["NANOSECONDS","LINE",{METADATA}]]}]}`.

use chrono::DateTime;
use types::error::Result;

use super::{Entry, Pairs, Part, Text, digits, malformed, push_code_point};
use crate::events::json::{Scanner, members, parts};

pub(super) fn walk<'a>(body: &'a [u8], each: &mut dyn FnMut(Part<'a>) -> Result<()>) -> Result<()> {
    let mut scanner = Scanner::new(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body), true);
    let request = match scanner.value() {
        Ok((request, _)) if scanner.peek().is_err() => request,
        _ => return Err(malformed(format_args!("invalid JSON at byte {}", scanner.at))),
    };
    let [streams] = fields(request, ["streams"])?;
    for stream in elements(streams, "\"streams\"")? {
        let [labels, entries] = fields(stream, ["stream", "values"])?;
        each(Part::Labels(labels))?;
        elements(entries, "\"values\"")?.try_for_each(|entry| each(Part::Entry(entry)))?;
    }
    Ok(())
}

/// The values of these members of an object. Each must come once, or the request would lose something.
fn fields<'a, const N: usize>(object: &'a [u8], names: [&str; N]) -> Result<[&'a [u8]; N]> {
    let (mut values, mut counts) = ([&b""[..]; N], [0_usize; N]);
    if object.starts_with(b"{") {
        for (name, value) in members(object) {
            if let Some(at) = names.iter().position(|known| *text(name) == *known.as_bytes()) {
                values[at] = value;
                counts[at] += 1;
            }
        }
    }
    match counts.iter().position(|count| *count != 1) {
        Some(at) => Err(malformed(format_args!("expected an object with one {:?}", names[at]))),
        None => Ok(values),
    }
}

/// Go writes an empty list or map as `null`.
fn is_filled(value: &[u8], opener: u8, expected: std::fmt::Arguments<'_>) -> Result<bool> {
    match value {
        b"null" => Ok(false),
        _ if value.first() == Some(&opener) => Ok(true),
        _ => Err(malformed(expected)),
    }
}

fn elements<'a>(array: &'a [u8], what: &str) -> Result<impl Iterator<Item = &'a [u8]> + use<'a>> {
    let array = if is_filled(array, b'[', format_args!("{what} must be an array"))? { array } else { b"[]" };
    Ok(parts(array).map(|(element, _)| element))
}

pub(super) fn pairs(object: &[u8]) -> Result<Pairs<'_>> {
    let mut pairs = Pairs::default();
    if is_filled(object, b'{', format_args!("labels and metadata must be objects"))? {
        members(object).try_for_each(|(name, value)| pairs.push(text(name), text(value)))?;
    }
    Ok(pairs)
}

pub(super) fn entry(array: &[u8]) -> Result<Entry<'_>> {
    let mut elements = elements(array, "an entry")?;
    let [Some(time), Some(line), metadata, None] = std::array::from_fn(|_| elements.next()) else {
        return Err(malformed("an entry must be [time, line] or [time, line, metadata]"));
    };
    let nanos = str::from_utf8(&text(time)).ok().and_then(|digits| digits.parse().ok());
    let nanos = nanos
        .ok_or_else(|| malformed("the time of an entry must be a whole number of nanoseconds since 1970"))?;
    Ok(Entry {
        time: DateTime::from_timestamp_nanos(nanos),
        line: text(line),
        metadata: pairs(metadata.unwrap_or(b"null"))?,
    })
}

/// The bytes that a string stands for. Any other value stands for its JSON, and an unknown escape for itself.
fn text(value: &[u8]) -> Text<'_> {
    let [b'"', rest @ .., b'"'] = value else { return value.into() };
    let (mut rest, mut out) = (rest, Vec::new());
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (code, len) = escape(&rest[at..]).unwrap_or((u32::from(b'\\'), 1));
        push_code_point(&mut out, code);
        rest = &rest[at + len..];
    }
    if out.is_empty() {
        return rest.into();
    }
    out.extend_from_slice(rest);
    out.into()
}

/// The code point and the length of the escape that a text begins with.
fn escape(text: &[u8]) -> Option<(u32, usize)> {
    let unit = |at: usize| digits(text.get(at..)?.strip_prefix(b"\\u")?, 4, 16);
    let byte = match *text.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => byte,
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        _ => {
            return Some(match (unit(0)?, unit(6)) {
                (high @ 0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) => {
                    (0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00), 12)
                }
                (code, _) => (code, 6),
            });
        }
    };
    Some((byte.into(), 2))
}
