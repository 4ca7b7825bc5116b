//! Finds the ends of JSON tokens, and accepts only flawless JSON. With `IN_STRING`, that JSON lies within a string.
//!
//! Each function takes an offset in a text, and gives the offset behind what it has passed.

use std::ops::Range;

use base::wire::json::plain_bytes;

use super::Kind;

/// A value that is nested deeper leaves its event whole.
const DEPTH_MAX: u32 = 64;

#[inline(always)]
pub fn space<const IN_STRING: bool>(text: &[u8], mut at: usize) -> usize {
    let is_space = |byte: u8| byte == b' ' || !IN_STRING && matches!(byte, b'\t' | b'\n' | b'\r');
    while text.get(at).is_some_and(|byte| *byte <= b' ' && is_space(*byte)) {
        at += 1;
    }
    at
}

/// Passes the text between two values of an object. `parent` is the kind of the column that has opened the object.
pub fn prefix<const IN_STRING: bool>(
    text: &[u8],
    at: usize,
    is_first: bool,
    parent: Kind,
) -> Option<(Kind, usize)> {
    if parent == Kind::OpenPairs {
        return between_pairs(text, at, is_first);
    }
    let token = space::<IN_STRING>(text, at);
    match (*text.get(token)?, is_first) {
        (b'{', true) | (b',', false) => Some((Kind::Value, key::<IN_STRING>(text, token + 1)?)),
        // A container's runtime leaves the end of the line in the string.
        (b'}', false) if parent == Kind::OpenString => {
            let end = [&br#"}""#[..], br#"}\n""#].into_iter().find(|end| text[token..].starts_with(end))?;
            Some((Kind::Close, token + end.len()))
        }
        (b'}', false) if parent == Kind::Open => Some((Kind::Close, token + 1)),
        (b'}', false) if parent == Kind::OpenList => Some((Kind::Close, tokens(text, token + 1, &["]"])?)),
        (b'}', false) => Some((Kind::Close, space::<IN_STRING>(text, token + 1))),
        _ => None,
    }
}

/// Passes the text between the contents of two pairs: `}},{"key":"a","value":{"intValue":`, or `}}]` behind the last.
fn between_pairs(text: &[u8], mut at: usize, is_first: bool) -> Option<(Kind, usize)> {
    if !is_first {
        at = tokens(text, at, &["}", "}"])?;
        if let Some(end) = tokens(text, at, &["]"]) {
            return Some((Kind::Close, end));
        }
        at = tokens(text, at, &[","])?;
    }
    at = string::<false>(text, space::<false>(text, tokens(text, at, &["{", r#""key""#, ":"])?))?;
    Some((Kind::Value, key::<false>(text, tokens(text, at, &[",", r#""value""#, ":", "{"])?)?))
}

/// Passes these tokens, and the space before each.
fn tokens(text: &[u8], at: usize, tokens: &[&str]) -> Option<usize> {
    tokens.iter().try_fold(at, |at, token| {
        let at = space::<false>(text, at);
        text.get(at..)?.starts_with(token.as_bytes()).then_some(at + token.len())
    })
}

/// The key of the member or the pair that a prefix begins. None for a key with escapes or invalid bytes.
pub fn key_in(prefix: &[u8], parent: Kind, is_in_string: bool) -> Option<&str> {
    let key = prefix.split(|byte| *byte == b'"').nth(if parent == Kind::OpenPairs { 3 } else { 1 })?;
    let key = if is_in_string { key.strip_suffix(b"\\")? } else { key };
    str::from_utf8(key).ok().filter(|key| !key.contains('\\'))
}

/// The key and the value of the member behind the `{` or `,` at `at`, in flawless JSON. None for a key with escapes, or an empty object.
#[inline(always)]
pub fn member(text: &[u8], at: usize) -> Option<(&[u8], Range<usize>)> {
    let quote = space::<false>(text, at + 1);
    let rest = text.get(quote..)?.strip_prefix(b"\"")?;
    let (key, [b'"', ..]) = rest.split_at(plain_bytes(rest)) else { return None };
    let start = space::<false>(text, space::<false>(text, quote + key.len() + 2) + 1);
    Some((key, start..value::<false>(text, start)?))
}

#[inline(always)]
pub fn value<const IN_STRING: bool>(text: &[u8], at: usize) -> Option<usize> {
    nested::<IN_STRING>(text, at, 0)
}

#[inline(always)]
fn nested<const IN_STRING: bool>(text: &[u8], at: usize, depth: u32) -> Option<usize> {
    match *text.get(at)? {
        b'"' | b'\\' => string::<IN_STRING>(text, at),
        b'{' => container::<IN_STRING>(text, at, b'}', depth),
        b'[' => container::<IN_STRING>(text, at, b']', depth),
        _ => scalar(text, at),
    }
}

fn container<const IN_STRING: bool>(text: &[u8], at: usize, closer: u8, depth: u32) -> Option<usize> {
    (depth < DEPTH_MAX).then_some(())?;
    let mut at = space::<IN_STRING>(text, at + 1);
    if *text.get(at)? == closer {
        return Some(at + 1);
    }
    loop {
        at = if closer == b'}' { key::<IN_STRING>(text, at)? } else { space::<IN_STRING>(text, at) };
        at = space::<IN_STRING>(text, nested::<IN_STRING>(text, at, depth + 1)?) + 1;
        match *text.get(at - 1)? {
            b',' => {}
            other => return (other == closer).then_some(at),
        }
    }
}

/// Passes a key, its colon, and the space around them.
#[inline(always)]
fn key<const IN_STRING: bool>(text: &[u8], at: usize) -> Option<usize> {
    let at = space::<IN_STRING>(text, string::<IN_STRING>(text, space::<IN_STRING>(text, at))?);
    (*text.get(at)? == b':').then(|| space::<IN_STRING>(text, at + 1))
}

#[inline(always)]
fn string<const IN_STRING: bool>(text: &[u8], mut at: usize) -> Option<usize> {
    let (quote, backslash): (&[u8], &[u8]) = if IN_STRING { (br#"\""#, br"\\") } else { (b"\"", b"\\") };
    text.get(at..)?.starts_with(quote).then_some(())?;
    at += quote.len();
    loop {
        at += plain_bytes(&text[at..]);
        if text[at..].starts_with(quote) {
            return Some(at + quote.len());
        }
        let escaped_bytes = match text[at..].strip_prefix(backslash)? {
            rest if rest.starts_with(quote) || rest.starts_with(backslash) => quote.len(),
            [b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 1,
            [b'u', rest @ ..] if rest.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 5,
            _ => return None,
        };
        at += backslash.len() + escaped_bytes;
    }
}

#[inline(always)]
fn scalar(text: &[u8], mut at: usize) -> Option<usize> {
    let digits = |at: usize| {
        let count = text[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(at + count)
    };
    match &text[at..] {
        [b'0'..=b'9', ..] => {}
        [b'-', ..] => at += 1,
        rest if rest.starts_with(b"true") || rest.starts_with(b"null") => return Some(at + 4),
        rest => return rest.starts_with(b"false").then_some(at + 5),
    }
    at = if text.get(at) == Some(&b'0') { at + 1 } else { digits(at)? };
    if text.get(at) == Some(&b'.') {
        at = digits(at + 1)?;
    }
    match &text[at..] {
        [b'e' | b'E', b'+' | b'-', ..] => digits(at + 2),
        [b'e' | b'E', ..] => digits(at + 1),
        _ => Some(at),
    }
}
