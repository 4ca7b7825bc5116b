//! The labels of one event, and the parsers that extract them from its line.

mod cursor;
mod json;
mod logfmt;
mod otlp;
mod path;

use std::ops::Range;

pub(super) use self::path::{PATHS_MAX, Path};
use super::{
    escapes::push_unescaped,
    log::{ERROR, Format, SENDER, SEQ, has, is_reserved},
};

/// A field with a longer name is no label. Nested names repeat their prefix, so a line could otherwise expand quadratically.
pub(super) const NAME_BYTES_MAX: usize = 256;
/// Follows the name of a field that is named like one of the ledger's labels.
pub(super) const EXTRACTED: &str = "_extracted";

/// What a field takes beside its name and value, here and as a label of an answer.
const FIELD_BYTES: usize = 128;

/// Adds the wanted fields of a line. A line that is not JSON gives `__error__` and no field.
pub(super) fn extract(format: &Format, line: &[u8], wanted: &Wanted, fields: &mut Fields) {
    let count = fields.entries.len();
    fields.name.clear();
    let outcome = match format {
        Format::Json => json::extract(line, wanted, fields),
        Format::JsonPaths { names, paths } => path::extract(line, names, paths, fields),
        Format::Logfmt => return logfmt::extract(line, wanted, fields),
    };
    if outcome.is_none() {
        fields.entries.truncate(count);
        fields.set(ERROR, b"JSONParserErr");
    }
}

/// The names that a parser has to extract.
#[derive(Clone, Debug)]
pub(super) enum Wanted {
    All,
    Only {
        /// Sorted.
        names: Vec<Vec<u8>>,
        /// For each offset, a bit for every byte that a name has there, modulo 64.
        bytes_at: Vec<u64>,
    },
}

impl Wanted {
    /// None without names.
    pub fn only<'a>(names: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut names: Vec<_> = names.map(|name| name.as_bytes().to_vec()).collect();
        names.sort();
        let mut bytes_at = vec![0; names.iter().map(Vec::len).max()?];
        for name in &names {
            bytes_at.iter_mut().zip(name).for_each(|(bits, byte)| *bits |= 1 << (byte % 64));
        }
        Some(Self::Only { names, bytes_at })
    }

    /// A quick test of a key that would stand at this offset of a name. False only if no wanted name goes on like that.
    #[inline]
    fn may_continue(&self, offset: usize, key: &[u8]) -> bool {
        let Self::Only { bytes_at, .. } = self else { return true };
        // Only letters are sure to stand in the name as they do in the key.
        let letters = key.iter().take_while(|byte| byte.is_ascii_alphabetic());
        (offset..)
            .zip(letters)
            .all(|(at, byte)| bytes_at.get(at).is_some_and(|bits| bits >> (byte % 64) & 1 == 1))
    }

    fn has(&self, name: &[u8]) -> bool {
        let Self::Only { names, .. } = self else { return true };
        names.binary_search_by(|own| own.as_slice().cmp(name)).is_ok()
    }

    fn has_prefix(&self, prefix: &[u8]) -> bool {
        let Self::Only { names, .. } = self else { return true };
        let first = names.partition_point(|name| name.as_slice() < prefix);
        names.get(first).is_some_and(|name| name.starts_with(prefix))
    }
}

/// A value as it stands in a line.
#[derive(Clone, Copy)]
enum Raw<'a> {
    Plain(&'a [u8]),
    Escaped(&'a [u8]),
}

impl<'a> Raw<'a> {
    /// A string without its quotes, or the text of any other JSON value; none for `null`.
    fn of_json(value: &'a [u8]) -> Option<Self> {
        match value {
            [b'"', text @ .., b'"'] => Some(Self::Escaped(text)),
            b"null" => None,
            _ => Some(Self::Plain(value)),
        }
    }

    const fn bytes(self) -> &'a [u8] {
        let (Self::Plain(bytes) | Self::Escaped(bytes)) = self;
        bytes
    }

    /// Appends the value as UTF-8.
    fn push_to(self, out: &mut Vec<u8>) {
        let start = out.len();
        match self {
            Self::Plain(text) => out.extend_from_slice(text),
            Self::Escaped(text) => push_unescaped(text, out),
        }
        if !out[start..].is_ascii() && str::from_utf8(&out[start..]).is_err() {
            let invalid = out.split_off(start);
            out.extend_from_slice(String::from_utf8_lossy(&invalid).as_bytes());
        }
    }
}

/// Labels in the order in which they were set: the last of a name counts. Names and values are UTF-8.
#[derive(Clone, Debug, Default)]
pub(super) struct Fields {
    text: Vec<u8>,
    /// Where names and values lie in `text`.
    entries: Vec<(Range<usize>, Range<usize>)>,
    /// The name that a parser is building.
    name: Vec<u8>,
    /// The memory that further fields may take. None once one was left out for lack of it.
    bytes_left: Option<usize>,
}

impl Fields {
    /// Begins the fields of an event, which may take this much memory.
    pub fn begin(&mut self, bytes_max: usize) {
        self.text.clear();
        self.entries.clear();
        self.bytes_left = Some(bytes_max);
    }

    /// Whether all fields had room.
    pub const fn is_whole(&self) -> bool {
        self.bytes_left.is_some()
    }

    pub const fn count(&self) -> usize {
        self.entries.len()
    }

    /// The size of all names and values.
    pub const fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// The size of the buffers.
    pub const fn capacity_bytes(&self) -> usize {
        self.text.capacity() + self.name.capacity() + self.entries.capacity() * FIELD_BYTES
    }

    pub fn set(&mut self, name: &str, value: &[u8]) {
        self.set_raw(name, Raw::Plain(value));
    }

    /// Empty for a label that is not set.
    pub fn get(&self, name: &str) -> &[u8] {
        let entry = self.entries.iter().rfind(|(own, _)| self.text[own.clone()] == *name.as_bytes());
        entry.map_or(&[], |(_, value)| &self.text[value.clone()])
    }

    pub fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        self.entries.retain(|(name, _)| keeps(&self.text[name.clone()]));
    }

    /// The labels that identify a series, sorted: those with a value, and of `seq` and `sender` those in `also`.
    pub fn listed(&mut self, also: &[String]) -> impl Iterator<Item = (&[u8], &[u8])> {
        let text = &self.text;
        self.entries.sort_unstable_by_key(|(name, _)| (&text[name.clone()], std::cmp::Reverse(name.start)));
        self.entries.dedup_by_key(|(name, _)| &text[name.clone()]);
        let labels = self.entries.iter().map(|(name, value)| (&text[name.clone()], &text[value.clone()]));
        let is_hidden =
            move |name: &[u8]| (name == SEQ.as_bytes() || name == SENDER.as_bytes()) && !has(also, name);
        labels.filter(move |(name, value)| !value.is_empty() && !is_hidden(name))
    }

    fn set_raw(&mut self, name: &str, value: Raw<'_>) {
        let start = self.text.len();
        self.text.extend_from_slice(name.as_bytes());
        self.finish_entry(start, value);
    }

    fn finish_entry(&mut self, name_start: usize, value: Raw<'_>) {
        let value_start = self.text.len();
        let bytes = FIELD_BYTES + value_start - name_start + value.bytes().len();
        self.bytes_left = self.bytes_left.and_then(|left| left.checked_sub(bytes));
        if !self.is_whole() {
            return self.text.truncate(name_start);
        }
        value.push_to(&mut self.text);
        self.entries.push((name_start..value_start, value_start..self.text.len()));
    }

    /// Appends a key to the name. A character that no label can have becomes `_`, and no name begins with a digit.
    fn extend_name(&mut self, key: Raw<'_>) {
        let start = self.text.len();
        key.push_to(&mut self.text);
        let key = &self.text[start..];
        if self.name.is_empty() && key.first().is_some_and(u8::is_ascii_digit) {
            self.name.push(b'_');
        }
        let first_bytes = key.iter().filter(|byte| !matches!(byte, 0x80..0xc0));
        self.name.extend(first_bytes.map(|byte| if byte.is_ascii_alphanumeric() { *byte } else { b'_' }));
        self.text.truncate(start);
    }

    /// Makes the name the prefix of nested names, and says whether any of those is wanted.
    fn nest(&mut self, wanted: &Wanted) -> bool {
        self.name.push(b'_');
        self.name.len() <= NAME_BYTES_MAX && wanted.has_prefix(&self.name)
    }

    /// Sets the label of the name that was built, if it is wanted. The caller truncates the name afterwards.
    fn set_named(&mut self, value: Raw<'_>, wanted: &Wanted) {
        if is_reserved(&self.name) {
            self.name.extend_from_slice(EXTRACTED.as_bytes());
        }
        if (1..=NAME_BYTES_MAX).contains(&self.name.len()) && wanted.has(&self.name) {
            let start = self.text.len();
            self.text.extend_from_slice(&self.name);
            self.finish_entry(start, value);
        }
    }
}
