//! `| logfmt`: `key=value` and `key="quoted value"`, between white space. Other words are skipped.

use memchr::memchr2;

use super::{Fields, Raw, Wanted};

pub(super) fn extract(line: &[u8], wanted: &Wanted, fields: &mut Fields) {
    visit_pairs(line, |key, value| {
        if wanted.may_continue(0, key) {
            fields.set_key(Raw::Plain(key), value, wanted);
        }
    });
}

#[inline]
pub(super) fn visit_pairs<'a>(mut rest: &'a [u8], mut visit: impl FnMut(&'a [u8], Raw<'a>)) {
    while !rest.is_empty() {
        let (key, after_key) = split_before(rest, |byte| byte <= b' ' || byte == b'=');
        let (value, after) = match after_key {
            [b'=', b'"', text @ ..] => match closing_quote(text) {
                Some(end) => (Raw::Escaped(&text[..end]), &text[end + 1..]),
                None => return,
            },
            [b'=', text @ ..] => {
                let (value, after) = split_before(text, |byte| byte <= b' ');
                (Raw::Plain(value), after)
            }
            _ => {
                rest = after_key.get(1..).unwrap_or_default();
                continue;
            }
        };
        if !key.contains(&b'"') {
            visit(key, value);
        }
        rest = after;
    }
}

fn split_before(text: &[u8], is_end: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| is_end(*byte)).unwrap_or(text.len()))
}

fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += memchr2(b'"', b'\\', text.get(at..)?)?;
        if text[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}
