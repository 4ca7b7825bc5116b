//! The labels of a stream in protobuf, which are one text with Go's escapes: `{app="a", "k8s.pod"="b\n"}`.

use types::error::Result;

use super::{Pairs, Text, digits, malformed, push_code_point};

/// How much of broken labels an error shows.
const SHOWN_BYTES_MAX: usize = 100;

pub(super) fn parse(text: &[u8]) -> Result<Pairs<'_>> {
    let broken = || {
        let shown = text[..text.len().min(SHOWN_BYTES_MAX)].escape_ascii();
        malformed(format_args!("invalid labels: expected {{name=\"value\", …}}, got {shown}"))
    };
    let mut pairs = Pairs::default();
    let mut rest = match text.trim_ascii() {
        [] => return Ok(pairs),
        [b'{', inner @ .., b'}'] => inner.trim_ascii(),
        _ => return Err(broken()),
    };
    while !rest.is_empty() {
        let (name, value) = pair(&mut rest).ok_or_else(broken)?;
        pairs.push(name, value)?;
    }
    Ok(pairs)
}

/// Takes a label and the comma after it.
fn pair<'a>(rest: &mut &'a [u8]) -> Option<(Text<'a>, Text<'a>)> {
    let is_of_name = |byte: &&u8| !byte.is_ascii_whitespace() && !b"=!,{}\"'`".contains(byte);
    let name = match rest.iter().take_while(is_of_name).count() {
        0 => quoted(rest)?,
        len => rest.split_off(..len)?.into(),
    };
    *rest = rest.trim_ascii_start().strip_prefix(b"=")?.trim_ascii_start();
    let value = quoted(rest)?;
    if !rest.is_empty() {
        *rest = rest.trim_ascii_start().strip_prefix(b",")?.trim_ascii_start();
    }
    Some((name, value))
}

/// Takes a string in any of PromQL's quotes. An unknown escape stands for itself.
fn quoted<'a>(rest: &mut &'a [u8]) -> Option<Text<'a>> {
    let quote = *rest.split_off_first().filter(|quote| b"\"'`".contains(quote))?;
    let mut out = Vec::new();
    loop {
        match *rest.split_off_first()? {
            byte if byte == quote => return Some(out.into()),
            b'\\' if quote != b'`' => match unescape(rest, &mut out) {
                Some(len) => *rest = &rest[len..],
                None => out.push(b'\\'),
            },
            byte => out.push(byte),
        }
    }
}

/// Appends what the text after a backslash stands for, and returns how many bytes of the text that takes.
fn unescape(text: &[u8], out: &mut Vec<u8>) -> Option<usize> {
    let (&first, rest) = text.split_first()?;
    let (byte, len) = match first {
        b'"' | b'\'' | b'\\' => (first, 1),
        b'x' => (digits(rest, 2, 16)? as u8, 3),
        b'0'..=b'3' => (digits(text, 3, 8)? as u8, 3),
        b'u' | b'U' => {
            let count = if first == b'u' { 4 } else { 8 };
            push_code_point(out, digits(rest, count, 16).filter(|code| *code <= u32::from(char::MAX))?);
            return Some(1 + count);
        }
        // The control characters 7 to 13.
        _ => (7 + b"abtnvfr".iter().position(|letter| *letter == first)? as u8, 1),
    };
    out.push(byte);
    Some(len)
}
