//! The cells of an event as a row of JSON, in which numbers, booleans and nulls keep their types.
//!
//! ```text
//! ,\n[7,1772366400123,"007",120000,true,null]        position, arrival, and a value for each column
//! ```
//!
//! Each row begins with its separator, so rows can be joined in any order. A [table](crate::table::Rows) writes the same bytes.

use std::ops::Range;

use base::wire::json::{plain_bytes, write_string};
use types::{TimestampMs, error::Result};

use super::{Cell, Columns, Source};
use crate::query::{
    Clock, Event,
    fields::{DETECTED_LEVEL, Path},
};

impl Cell<'_> {
    fn write_json(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Missing => out.extend_from_slice(b"null"),
            // `NaN` and `Infinity` are no JSON, so they become strings.
            Self::Literal(text @ ([.., b'0'..=b'9'] | b"true" | b"false")) => out.extend_from_slice(text),
            _ => {
                let text = self.text();
                if plain_bytes(text) < text.len() {
                    return write_string(out, &String::from_utf8_lossy(text));
                }
                out.push(b'"');
                out.extend_from_slice(text);
                out.push(b'"');
            }
        }
    }
}

impl Columns {
    /// Makes [`Columns::cells`] give a row of JSON. With a `clock`, the row ends with one more value: [`Clock::own_us`].
    #[must_use]
    pub fn into_rows(self, clock: Option<Clock>) -> Self {
        Self { is_row: true, clock, ..self }
    }

    /// Whether it makes rows, and each cell of a plain event of this stream is the ledger's or comes from the members that its
    /// path can name. The caller checks that the query has no stages.
    pub fn can_cut_rows(&mut self, stream: &str) -> bool {
        self.is_row
            && self.targets.is_some()
            && self.of_line.is_none()
            && self.names.iter().all(|name| name != DETECTED_LEVEL)
            && self.by_path.sees_stored_line(&Event { stream, seq: 0, sender: b"", line: b"" })
    }

    /// The path of a column; none for one of the ledger's.
    pub(crate) fn path(&self, column: usize) -> Option<&Path> {
        if let Source::Path { at, .. } = self.sources[column] { self.paths.get(at) } else { None }
    }

    pub(crate) fn write_row(
        &mut self,
        event: &Event<'_>,
        arrived: TimestampMs,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        Self::begin_row(event, arrived, out);
        self.write_cells(0..self.names.len(), event, arrived, out)?;
        self.end_row(event, arrived, out);
        Ok(())
    }

    #[inline]
    pub(crate) fn begin_row(event: &Event<'_>, arrived: TimestampMs, out: &mut Vec<u8>) {
        out.extend_from_slice(b",\n[");
        out.extend_from_slice(itoa::Buffer::new().format(event.seq).as_bytes());
        out.push(b',');
        out.extend_from_slice(itoa::Buffer::new().format(arrived).as_bytes());
    }

    /// Appends the values of some columns, each behind a comma.
    pub(crate) fn write_cells(
        &mut self,
        columns: Range<usize>,
        event: &Event<'_>,
        arrived: TimestampMs,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        self.each_cell(columns, event, arrived, |cell| {
            out.push(b',');
            cell.write_json(out);
        })
    }

    #[inline]
    pub(crate) fn end_row(&mut self, event: &Event<'_>, arrived: TimestampMs, out: &mut Vec<u8>) {
        if let Some(clock) = &mut self.clock {
            let mut digits = itoa::Buffer::new();
            out.push(b',');
            out.extend_from_slice(
                clock.own_us(event, arrived).map_or("null", |us| digits.format(us)).as_bytes(),
            );
        }
        out.push(b']');
    }
}
