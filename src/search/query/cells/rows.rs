//! The cells of some events, and how fields are written into them.

use std::ptr;

use super::{PATH_NAME, SAME, SEPARATOR, UNKNOWN};
use crate::query::{Event, Matcher, fields::Fields, log::is_reserved};

/// An event with more fields may take a query past its limits. Only reading it tells.
const FIELDS_MAX: usize = 1 << 10;

/// Longer values, and longer lists of labels or names, are unknown.
const VALUE_BYTES_MAX: usize = 256;
const LIST_BYTES_MAX: usize = 4 << 10;

const JSON_ERROR: &[u8] = b"JSONParserErr";

/// The times and cells of some events of one stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Rows {
    /// Each event's own time, if it is readable. Empty without a time field.
    pub times: Vec<Option<i64>>,
    bytes: Vec<u8>,
    /// Where each cell begins in `bytes`, and where the last ends.
    bounds: Vec<usize>,
    row_cells: usize,
}

impl Rows {
    pub(super) fn new(row_cells: usize, rows: usize) -> Self {
        let mut bounds = Vec::with_capacity(rows * row_cells + 1);
        bounds.push(0);
        Self { bounds, row_cells, ..Self::default() }
    }

    #[inline]
    pub fn cells(&self, row: usize) -> impl Iterator<Item = &[u8]> {
        self.bounds[row * self.row_cells..][..=self.row_cells]
            .windows(2)
            .map(|cell| &self.bytes[cell[0]..cell[1]])
    }

    #[inline]
    pub(super) fn push(&mut self, cell: &[u8]) {
        self.bytes.extend_from_slice(cell);
        self.bounds.push(self.bytes.len());
    }

    /// Adds the cell of names or of labels, given in two parts.
    #[inline]
    pub(super) fn push_list(&mut self, start: &[u8], rest: &[u8]) {
        if start.len() + rest.len() > LIST_BYTES_MAX {
            return self.push(&[UNKNOWN]);
        }
        self.bytes.extend_from_slice(start);
        self.push(rest);
    }

    /// Adds the cell of the parsers' error.
    #[inline]
    pub(super) fn push_error(&mut self, is_json: bool) {
        self.push(if is_json { &[][..] } else { JSON_ERROR });
    }

    /// Takes the last row back, which is whole.
    pub(super) fn pop(&mut self) {
        self.bounds.truncate(self.bounds.len() - self.row_cells);
        self.bytes.truncate(self.bounds.last().copied().unwrap_or(0));
    }

    /// Adds a column's cell.
    #[inline]
    pub(super) fn push_parts(&mut self, bare: &[u8], by_name: &[u8], by_path: &[u8]) {
        self.bytes.extend_from_slice(bare);
        for (before, part) in [(bare, by_name), (by_name, by_path)] {
            match part {
                [] => self.bytes.push(SEPARATOR),
                _ if part.len() > VALUE_BYTES_MAX => self.bytes.extend([SEPARATOR, UNKNOWN]),
                _ if ptr::eq(part, before) || part == before => self.bytes.extend([SEPARATOR, SAME]),
                _ => {
                    self.bytes.push(SEPARATOR);
                    self.bytes.extend_from_slice(part);
                }
            }
        }
        self.bounds.push(self.bytes.len());
    }
}

/// A field as a part of a cell, which cannot tell the elements of an array apart.
pub(super) fn part_of<'a>(fields: &'a Fields, name: &str) -> &'a [u8] {
    if fields.is_array(name) { &[UNKNOWN] } else { fields.get(name) }
}

/// What a matcher makes of an event; none if that is unknown.
pub(super) fn fields_of<'a>(matcher: &'a mut Matcher, line: &[u8]) -> Option<&'a Fields> {
    let (fields, _) = matcher.fields(&Event { stream: "", seq: 0, sender: b"", line }).ok()??;
    (fields.count() <= FIELDS_MAX).then_some(&*fields)
}

/// A part, unless it is too long for a cell.
#[inline]
pub(super) fn short(part: &[u8]) -> &[u8] {
    if part.len() <= VALUE_BYTES_MAX { part } else { &[UNKNOWN] }
}

/// Replaces `out` with the cell [`NAMES`](super::NAMES). None if a name could pass for that of a path.
pub(super) fn write_names(kind: u8, fields: &Fields, out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    for (mark, wants_labels) in [(kind, true), (b'|', false)] {
        out.push(mark);
        for (name, _) in
            fields.names().filter(|(name, is_label)| *is_label == wants_labels && !is_reserved(name))
        {
            push_name(name, out)?;
        }
    }
    Some(())
}

/// Appends a name to those of [`write_names`].
#[inline]
pub(super) fn push_name(name: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(name);
    out.push(b',');
    (!name.starts_with(PATH_NAME.as_bytes())).then_some(())
}
