//! JSON escapes in a line, which need not be JSON. Filters, fields and the piece filters all decode them here.

use memchr::{memchr, memchr_iter};

/// Replaces `out` with the line, its JSON escapes decoded. Half a surrogate pair becomes U+FFFD, and a backslash that
/// begins no escape stays.
pub fn unescape_line(line: &[u8], out: &mut Vec<u8>) {
    out.clear();
    push_unescaped(line, out);
}

pub(super) fn push_unescaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = memchr(b'\\', text) {
        out.extend_from_slice(&text[..at]);
        let (character, len) = escape(&text[at..]).unwrap_or(('\\', 1));
        if character.is_ascii() {
            out.push(character as u8);
        } else {
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        text = &text[at + len..];
    }
    out.extend_from_slice(text);
}

/// The character and length of the escape that begins with the backslash at the start of `text`.
#[inline]
pub(super) fn escape(text: &[u8]) -> Option<(char, usize)> {
    let character = match *text.get(1)? {
        letter @ (b'"' | b'\\' | b'/') => char::from(letter),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return unicode_escape(text),
    };
    Some((character, 2))
}

fn unicode_escape(text: &[u8]) -> Option<(char, usize)> {
    let first = code_unit(text)?;
    let (code, len) = match first {
        0xd800..0xdc00 => match code_unit(&text[6..]) {
            Some(second @ 0xdc00..0xe000) => (0x1_0000 + ((first & 0x3ff) << 10 | second & 0x3ff), 12),
            _ => (first, 6),
        },
        _ => (first, 6),
    };
    Some((char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER), len))
}

fn code_unit(text: &[u8]) -> Option<u32> {
    let digits = text.strip_prefix(b"\\u")?.first_chunk::<4>()?;
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))
}

/// The characters of some literals. Decoding can only reveal a literal where an escape stands for one of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Alphabet {
    ascii: u128,
    has_other: bool,
}

impl Alphabet {
    pub fn add(&mut self, literal: &[u8]) {
        for byte in literal {
            if byte.is_ascii() {
                self.ascii |= 1 << byte.to_ascii_lowercase() | 1 << byte.to_ascii_uppercase();
            } else {
                self.has_other = true;
            }
        }
    }

    /// The first escape of one of the characters that begins before `end`. Every backslash is tried, also the second
    /// of a pair, so `text` may begin anywhere and span events.
    pub fn find_escape(&self, text: &[u8], end: usize) -> Option<usize> {
        memchr_iter(b'\\', &text[..end]).find(|&at| match escape(&text[at..]) {
            Some((character, _)) if character.is_ascii() => self.ascii >> u32::from(character) & 1 == 1,
            Some(_) => self.has_other,
            None => false,
        })
    }
}
