//! JSON escapes in a line, which need not be JSON. Filters, fields and the piece filters all decode them here.

use std::hint::black_box;

use memchr::memchr;

use crate::bits::places_of;

/// How far the search for escapes skips escaped quotes at once.
const QUOTED_BYTES: usize = 257;

/// Replaces `out` with the line, its JSON escapes decoded. Half a surrogate pair becomes U+FFFD, and a backslash that
/// begins no escape stays.
pub fn unescape_line(line: &[u8], out: &mut Vec<u8>) {
    out.clear();
    push_unescaped(line, out);
}

/// As [`unescape_line`], but an escaped quote stays as it is: text within a string never looks like the JSON around it.
pub(super) fn unescape_but_quotes(line: &[u8], out: &mut Vec<u8>) {
    out.clear();
    push_decoded(line, |text| escape(text).filter(|(character, _)| *character != '"'), out);
}

pub(super) fn push_unescaped(text: &[u8], out: &mut Vec<u8>) {
    push_decoded(text, escape, out);
}

#[inline]
fn push_decoded(mut text: &[u8], escape: impl Fn(&[u8]) -> Option<(char, usize)>, out: &mut Vec<u8>) {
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

/// As [`push_unescaped`], and faster where most escapes are quotes and few bytes apart, as for JSON in a string.
pub(super) fn push_densely_unescaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = find_pair(text, |first, second| (first == b'\\') & (second != b'"')) {
        push_without_backslashes(&text[..at], out);
        let (character, len) = escape(&text[at..]).unwrap_or(('\\', 1));
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        text = &text[at + len..];
    }
    push_without_backslashes(text, out);
    out.extend(text.last().filter(|last| **last == b'\\'));
}

/// Copies a whole chunk for each run between backslashes, since a copy of a fixed size needs no call and no branch.
fn push_without_backslashes(text: &[u8], out: &mut Vec<u8>) {
    const CHUNK: usize = 64;
    let mut kept = [0; 2 * CHUNK];
    for chunk in text.chunks(CHUNK) {
        let mut padded = [0; 2 * CHUNK];
        padded[..chunk.len()].copy_from_slice(chunk);
        let mut backslashes = padded.first_chunk().map_or(0, |bytes| places_of(b'\\', bytes));
        let (mut from, mut len) = (0, 0);
        loop {
            let end = chunk.len().min(backslashes.trailing_zeros() as usize);
            kept[len..][..CHUNK].copy_from_slice(&padded[from..][..CHUNK]);
            (from, len) = (end + 1, len + end - from);
            if backslashes == 0 {
                break;
            }
            backslashes &= backslashes - 1;
        }
        out.extend_from_slice(&kept[..len]);
    }
}

/// Whether the `\u` escape of a character counts as an inner escape: one that is left after a line has been decoded, as in JSON
/// within a string. These are the characters that encoders escape. With letters, digits or `-` among them, a piece filter
/// could rule out no text, and with a backslash an escape could have any length.
pub(crate) const fn is_inner_escape(character: char) -> bool {
    match character {
        '"' | '&' | '\'' | '+' | '/' | '<' | '=' | '>' | '`' => true,
        ' '..='~' | char::REPLACEMENT_CHARACTER => false,
        _ => true,
    }
}

/// Whether a backslash begins the `\u` escape of an ASCII character that encoders do not escape, such as a letter.
#[inline]
pub(crate) fn has_needless_escape(text: &[u8]) -> bool {
    let mut rest = memchr(b'\\', text).map_or(&[][..], |at| &text[at..]);
    while let Some(at) = find_pair(rest, |first, second| (first == b'\\') & (second == b'u')) {
        if escape(&rest[at..])
            .is_some_and(|(character, _)| character.is_ascii() && !is_inner_escape(character))
        {
            return true;
        }
        rest = &rest[at + 2..];
    }
    false
}

/// Decodes the inner escapes of a decoded line, in place. False if there is none.
pub(super) fn unescape_inner(text: &mut Vec<u8>) -> bool {
    let (mut read, mut written) = (0, 0);
    while let Some(plain) = memchr(b'\\', &text[read..]) {
        text.copy_within(read..read + plain, written);
        (read, written) = (read + plain, written + plain);
        let (character, len) = inner_escape(&text[read..]).unwrap_or(('\\', 1));
        written += character.encode_utf8(&mut text[written..]).len();
        read += len;
    }
    text.drain(written..read);
    written < read
}

/// Appends a string of JSON that was itself in a string, with its inner escapes decoded.
pub(super) fn push_inner_unescaped(text: &[u8], out: &mut Vec<u8>) {
    push_decoded(text, inner_escape, out);
}

fn inner_escape(text: &[u8]) -> Option<(char, usize)> {
    escape(text).filter(|(character, len)| *len == 2 || is_inner_escape(*character))
}

/// Where two neighbouring bytes first match. If `is_match` has no branch, the compiler vectorizes the search.
#[inline]
pub(crate) fn find_pair(text: &[u8], is_match: impl Fn(u8, u8) -> bool) -> Option<usize> {
    const STEP: usize = 32;
    // If the compiler sees that the two slices overlap, it loads each byte once and shuffles, which takes three times as long.
    let seconds = black_box(text.get(1..)?);
    let has_match = |(firsts, seconds): (&[u8; STEP], &[u8; STEP])| {
        (0..STEP).fold(false, |found, n| found | is_match(firsts[n], seconds[n]))
    };
    let steps = text.as_chunks().0.iter().zip(seconds.as_chunks().0);
    let at = STEP * steps.take_while(|step| !has_match(*step)).count();
    // One more step, which overlaps the last, mostly spares the loop over the rest.
    if seconds.len() - at < STEP
        && text[..seconds.len()].last_chunk().zip(seconds.last_chunk()).is_some_and(|last| !has_match(last))
    {
        return None;
    }
    text[at..].windows(2).position(|pair| is_match(pair[0], pair[1])).map(|found| at + found)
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
    /// of a pair, so `text` may begin anywhere and span events, and inner escapes are found, too.
    pub fn find_escape(&self, text: &[u8], end: usize) -> Option<usize> {
        let mut at = 0;
        while at < end {
            at += memchr(b'\\', &text[at..end])?;
            match escape(&text[at..]) {
                Some((character, _)) if self.has(character) => return Some(at),
                // This may be a part of an inner escape.
                Some(('\\' | '0'..='9' | 'A'..='Z' | 'a'..='z', 6)) => return Some(at),
                // Escaped quotes seldom come alone.
                Some(('"', _)) if text[at + 1] == b'"' => {
                    let near = &text[at..text.len().min(at + QUOTED_BYTES)];
                    at += find_pair(near, |first, second| (first == b'\\') & (second != b'"'))
                        .unwrap_or(near.len() - 1);
                }
                _ => at += 1,
            }
        }
        None
    }

    fn has(&self, character: char) -> bool {
        if character.is_ascii() { self.ascii >> u32::from(character) & 1 == 1 } else { self.has_other }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{find_pair, push_without_backslashes};

    proptest! {
        #[test]
        fn all_bytes_but_backslashes_are_kept(text in prop::collection::vec(prop_oneof![Just(b'\\'), any::<u8>()], 0..200)) {
            let mut kept = Vec::new();
            push_without_backslashes(&text, &mut kept);
            prop_assert_eq!(kept, Vec::from_iter(text.into_iter().filter(|byte| *byte != b'\\')));
        }

        #[test]
        fn the_first_pair_is_found_at_any_place(text in prop::collection::vec(0u8..7, 0..200)) {
            let found = find_pair(&text, |first, second| (first == 1) & (second == 2));
            prop_assert_eq!(found, text.windows(2).position(|pair| pair == [1, 2]));
        }
    }
}
