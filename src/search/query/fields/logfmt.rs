//! `| logfmt`: `key=value` and `key="quoted value"`, between white space. Other words are skipped.

use memchr::memchr2;

use super::{Fields, Raw, Wanted};
use crate::bits::word_at;

pub(super) fn extract(line: &[u8], wanted: &Wanted, fields: &mut Fields) {
    visit_pairs(line, |key, value| {
        if wanted.may_continue(0, key) {
            fields.set_key(Raw::Plain(key), value, wanted);
        }
    });
}

/// Whether a line ends within a quoted value, which then gives no field.
pub(in crate::query) fn is_cut_logfmt(line: &[u8]) -> bool {
    !visit_pairs(line, |_, _| {})
}

/// False if the line ends within a quoted value.
#[inline]
pub(super) fn visit_pairs<'a>(mut rest: &'a [u8], mut visit: impl FnMut(&'a [u8], Raw<'a>)) -> bool {
    while !rest.is_empty() {
        let (key, after_key) = split_before(rest, b'=');
        let (value, after) = match after_key {
            [b'=', b'"', text @ ..] => match closing_quote(text) {
                Some(end) => (Raw::Escaped(&text[..end]), &text[end + 1..]),
                None => return false,
            },
            [b'=', text @ ..] => {
                let (value, after) = split_before(text, b' ');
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
    true
}

/// Splits a text before its first space, control character or `end`. Tests eight bytes at a time.
#[inline(always)]
fn split_before(text: &[u8], end: u8) -> (&[u8], &[u8]) {
    const ONES: u64 = u64::MAX / 0xff;
    // The top bit of the first byte below the limit, and perhaps of later bytes.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word & (ONES << 7);
    let mut at = 0;
    loop {
        // The zeros past the text end the loop.
        let word = word_at(text, at);
        let ends = below(word, b' ' + 1) | below(word ^ (ONES * u64::from(end)), 1);
        if ends != 0 {
            return text.split_at(at + ends.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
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

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn a_word_ends_at_its_first_space_or_end(text in vec(prop_oneof![4 => any::<u8>(), 4 => Just(b'!'), 1 => Just(b'=')], 0..40)) {
            let at = text.iter().position(|byte| *byte <= b' ' || *byte == b'=').unwrap_or(text.len());
            prop_assert_eq!(split_before(&text, b'='), text.split_at(at));
        }
    }
}
