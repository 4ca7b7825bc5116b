//! Percent-decoding that refuses a stray `%`, which the library would keep.

use std::borrow::Cow;

/// Decodes `%XX`; none if a `%` is not followed by two hex digits. Everything else, `+` included, stands for itself.
#[inline]
#[must_use]
pub fn decode(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    let Some(first) = memchr::memchr(b'%', text) else { return Some(Cow::Borrowed(text)) };
    let is_escape = |after: &[u8]| after.get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    let is_valid = text[first + 1..].split(|byte| *byte == b'%').all(is_escape);
    is_valid.then(|| percent_encoding::percent_decode(text).into())
}
