//! Walks over JSON and checks it on the way, without building anything. `None` means that the walk cannot go on.
//!
//! A string may hold bytes that are not UTF-8 and halves of surrogate pairs: one bad character must not hide an
//! event's fields. For the same reason the walk passes `NaN`, `Infinity`, control characters and unknown escapes.

use base::wire::json::plain_bytes;
use smallvec::SmallVec;

use super::Raw;
use crate::query::escapes::{escape, find_pair};

#[derive(Clone)]
pub(super) struct Cursor<'a> {
    rest: &'a [u8],
    /// Whether a string had a control character or an unknown escape.
    has_flaw: bool,
}

impl<'a> Cursor<'a> {
    pub const fn new(text: &'a [u8]) -> Self {
        Self { rest: text, has_flaw: false }
    }

    /// Skips white space and looks at the next byte.
    #[inline(always)]
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            let (&byte, rest) = self.rest.split_first()?;
            if byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\r' | b'\t') {
                return Some(byte);
            }
            self.rest = rest;
        }
    }

    /// How many bytes are not taken yet.
    pub const fn left_bytes(&self) -> usize {
        self.rest.len()
    }

    /// Succeeds if only white space is left, and there was no flaw.
    pub fn end(mut self) -> Option<()> {
        (self.peek().is_none() && !self.has_flaw).then_some(())
    }

    /// Calls `each` with the keys of an object; `each` takes the value. Any other value is skipped.
    #[inline]
    pub fn members(&mut self, mut each: impl FnMut(&mut Self, Raw<'a>) -> Option<()>) -> Option<()> {
        if !self.eat(b'{') {
            return self.skip();
        }
        if self.eat(b'}') {
            return Some(());
        }
        loop {
            let key = self.key()?;
            each(self, key)?;
            if !self.eat(b',') {
                return self.eat(b'}').then_some(());
            }
        }
    }

    /// Calls `each` to take the elements of an array. Any other value is skipped.
    pub fn elements(&mut self, mut each: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if !self.eat(b'[') {
            return self.skip();
        }
        if self.eat(b']') {
            return Some(());
        }
        loop {
            each(self)?;
            if !self.eat(b',') {
                return self.eat(b']').then_some(());
            }
        }
    }

    /// The text of the value that `take` takes.
    pub fn text_of(&mut self, take: impl FnOnce(&mut Self) -> Option<()>) -> Option<&'a [u8]> {
        self.peek()?;
        let start = self.rest;
        take(self)?;
        Some(&start[..start.len() - self.rest.len()])
    }

    /// Takes any value.
    #[inline(always)]
    pub fn skip(&mut self) -> Option<()> {
        if self.eat(b'"') {
            return self.string().map(drop);
        }
        let after = after_value(self.rest)?;
        (self.rest, self.has_flaw) = (after.rest, self.has_flaw | after.has_flaw);
        Some(())
    }

    #[inline(always)]
    fn eat(&mut self, token: u8) -> bool {
        let is_next = self.rest.first() == Some(&token) || self.peek() == Some(token);
        if is_next {
            self.rest = &self.rest[1..];
        }
        is_next
    }

    /// Takes a key and its colon.
    #[inline(always)]
    fn key(&mut self) -> Option<Raw<'a>> {
        self.eat(b'"').then_some(())?;
        let key = self.string()?;
        self.eat(b':').then_some(key)
    }

    /// Takes a string whose opening quote is taken.
    #[inline(always)]
    fn string(&mut self) -> Option<Raw<'a>> {
        let (text, rest) = self.rest.split_at(plain_bytes(self.rest));
        if let [b'"', rest @ ..] = rest {
            self.rest = rest;
            return Some(Raw::Plain(text));
        }
        let (rest, has_flaw) = after_escaped_string(rest)?;
        self.has_flaw |= has_flaw;
        let text = &self.rest[..self.rest.len() - rest.len() - 1];
        self.rest = rest;
        Some(Raw::Escaped(text))
    }

    /// Takes a number, `true`, `false` or `null`.
    fn scalar(&mut self) -> Option<()> {
        self.rest = match self.rest {
            [b't', b'r', b'u', b'e', rest @ ..]
            | [b'f', b'a', b'l', b's', b'e', rest @ ..]
            | [b'n', b'u', b'l', b'l', rest @ ..] => rest,
            [b'-', digits @ ..] | digits => after_number(digits)
                .or_else(|| digits.strip_prefix(b"NaN"))
                .or_else(|| digits.strip_prefix(b"Infinity"))?,
        };
        // The start of a value that was cut off is no value.
        matches!(self.rest.first()?, b',' | b'}' | b']' | ..=b' ').then_some(())
    }
}

/// A loop with a stack of its own, since the sender chooses the depth.
fn after_value(text: &[u8]) -> Option<Cursor<'_>> {
    let mut cursor = Cursor::new(text);
    let mut outer = SmallVec::<[u8; 32]>::new();
    // Ends the innermost open container; 0 outside of all.
    let mut closer = 0;
    loop {
        if closer == b'}' {
            cursor.key()?;
        }
        match cursor.peek()? {
            b'"' => {
                cursor.rest = &cursor.rest[1..];
                cursor.string()?;
            }
            opener @ (b'{' | b'[') => {
                cursor.rest = &cursor.rest[1..];
                let inner = if opener == b'{' { b'}' } else { b']' };
                if !cursor.eat(inner) {
                    outer.push(std::mem::replace(&mut closer, inner));
                    continue;
                }
            }
            _ => cursor.scalar()?,
        }
        loop {
            if closer == 0 {
                return Some(cursor);
            }
            if cursor.eat(b',') {
                break;
            }
            cursor.eat(closer).then_some(())?;
            closer = outer.pop()?;
        }
    }
}

/// Also says whether the string has a flaw.
fn after_escaped_string(mut rest: &[u8]) -> Option<(&[u8], bool)> {
    let mut has_flaw = false;
    loop {
        match rest.first()? {
            b'"' => return Some((&rest[1..], has_flaw)),
            // JSON in a string has an escaped quote every few bytes, so these are skipped together.
            b'\\' if rest.get(1) == Some(&b'"') => {
                let at =
                    find_pair(rest, |first, second| (first == b'\\') ^ (second == b'"') | (first < b' '))?;
                rest = &rest[at + usize::from(rest[at] == b'"')..];
            }
            b'\\' if let Some((_, len)) = escape(rest) => rest = &rest[len..],
            _ => (rest, has_flaw) = (&rest[1..], true),
        }
        rest = &rest[plain_bytes(rest)..];
    }
}

fn after_number(text: &[u8]) -> Option<&[u8]> {
    let mut rest = text.strip_prefix(b"0").or_else(|| after_digits(text))?;
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => after_digits(exponent),
        _ => Some(rest),
    }
}

fn after_digits(text: &[u8]) -> Option<&[u8]> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| &text[count..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_string_ends_at_its_first_quote_that_is_not_escaped(
            parts in prop::collection::vec(prop::sample::select(&["\\\"", "\\\"", "abcdefg", "\\", "\"", "\n", "n"][..]), 0..40)
        ) {
            let (text, mut at, mut has_flaw) = (format!(r"\n{}", parts.concat()).into_bytes(), 0, false);
            while text.get(at).is_some_and(|byte| *byte != b'"') {
                let len = escape(&text[at..]).filter(|_| text[at] == b'\\').map(|(_, len)| len);
                has_flaw |= len.is_none() && matches!(text[at], b'\\' | b'\n');
                at += len.unwrap_or(1);
            }
            prop_assert_eq!(after_escaped_string(&text), text.get(at + 1..).map(|rest| (rest, has_flaw)));
        }
    }
}
