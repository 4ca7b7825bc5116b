//! `| pattern "<ip> - <_> [<time>]"`: fields between literal text.

use memchr::{memchr, memmem};

use super::{Fields, Raw, Wanted, is_name};

#[derive(Clone, Debug)]
pub(in crate::query) struct Shape {
    /// What the line begins with.
    start: String,
    /// Each capture's name, and the text that ends it. Only the last text may be empty.
    captures: Vec<(String, String)>,
}

impl Shape {
    /// The error is the reason alone.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut parts = text.split('<');
        let mut shape = Self { start: parts.next().unwrap_or_default().to_owned(), captures: Vec::new() };
        for part in parts {
            match (part.split_once('>').filter(|(name, _)| is_name(name)), shape.captures.last_mut()) {
                (Some(_), Some((_, end))) if end.is_empty() => return Err("put text between two captures"),
                (Some((name, end)), _) => shape.captures.push((name.to_owned(), end.to_owned())),
                (None, last) => last.map_or(&mut shape.start, |(_, end)| end).extend(["<", part]),
            }
        }
        if shape.names().next().is_none() {
            return Err("expected a named capture, such as <status>");
        }
        Ok(shape)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.captures.iter().map(|(name, _)| name.as_str()).filter(|name| *name != "_")
    }

    /// The work for a line, beside reading it.
    pub fn work(&self) -> usize {
        self.captures.iter().map(|(_, end)| 50 + 10 * end.len()).sum()
    }

    /// As in Loki, a capture whose end is missing takes the rest of the line.
    pub(super) fn extract(&self, line: &[u8], wanted: &Wanted, fields: &mut Fields) {
        let Some(mut rest) = line.strip_prefix(self.start.as_bytes()) else { return };
        for (name, end) in &self.captures {
            let len = find(rest, end.as_bytes());
            if name != "_" {
                fields.set_key(
                    Raw::Plain(name.as_bytes()),
                    Raw::Plain(&rest[..len.unwrap_or(rest.len())]),
                    wanted,
                );
            }
            let Some(len) = len else { return };
            rest = &rest[len + end.len()..];
        }
    }
}

/// None for an empty `end`. Most ends stand where their first byte does, which spares the setup of a search.
fn find(text: &[u8], end: &[u8]) -> Option<usize> {
    let first = memchr(*end.first()?, text)?;
    if text[first..].starts_with(end) {
        Some(first)
    } else {
        Some(first + memmem::find(&text[first..], end)?)
    }
}
