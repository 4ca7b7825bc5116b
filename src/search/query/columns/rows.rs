//! The cells of an event as a row of JSON, in which numbers, booleans and nulls keep their types.
//!
//! ```text
//! ,\n[7,1772366400123,"007",120000,true,null]        position, arrival, and a value for each column
//! ,\n[8,1772366400123,"008",null,null,null,"invalid-json"]      the same for an event whose cells may lack values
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

/// The separator and the bracket, and two numbers with a comma.
const START_BYTES_MAX: usize = 48;

/// What the last row began with. The next rows usually differ only in the last digit of their position.
#[derive(Clone, Debug)]
pub(super) struct RowStart {
    tens_and_arrival: (u64, TimestampMs),
    text: [u8; START_BYTES_MAX],
    bytes: usize,
    last_digit: usize,
}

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
    /// Follows all values of a row if its event may have others, which invalid JSON hides.
    pub const FLAW_MARK: &str = r#","invalid-json""#;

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

    /// Whether a column is the sender.
    #[must_use]
    pub fn has_sender(&self) -> bool {
        self.sources.iter().any(|source| matches!(source, Source::Sender))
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
        self.begin_row(event.seq, arrived, out);
        let may_lack_values = self.write_cells(0..self.names.len(), event, arrived, out)?;
        self.end_row(event, arrived, may_lack_values, out);
        Ok(())
    }

    #[inline]
    pub(crate) fn begin_row(&mut self, seq: u64, arrived: TimestampMs, out: &mut Vec<u8>) {
        let (start, tens_and_arrival) = (out.len(), (seq / 10, arrived));
        if let Some(last) = self.row_start.as_ref().filter(|last| last.tens_and_arrival == tens_and_arrival) {
            out.extend_from_slice(&last.text);
            out.truncate(start + last.bytes);
            out[start + last.last_digit] = b'0' + (seq % 10) as u8;
            return;
        }
        out.extend_from_slice(b",\n[");
        out.extend_from_slice(itoa::Buffer::new().format(seq).as_bytes());
        let last_digit = out.len() - start - 1;
        out.push(b',');
        out.extend_from_slice(itoa::Buffer::new().format(arrived).as_bytes());
        let (mut text, bytes) = ([0; START_BYTES_MAX], out.len() - start);
        text[..bytes].copy_from_slice(&out[start..]);
        self.row_start = Some(RowStart { tens_and_arrival, text, bytes, last_digit });
    }

    /// Appends the values of some columns, each behind a comma. Says whether they [may lack some](Self::may_lack_values).
    pub(crate) fn write_cells(
        &mut self,
        columns: Range<usize>,
        event: &Event<'_>,
        arrived: TimestampMs,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let reading = self.each_cell(columns, event, arrived, |cell| {
            out.push(b',');
            cell.write_json(out);
        })?;
        self.may_lack_values(event, reading)
    }

    #[inline]
    pub(crate) fn end_row(
        &mut self,
        event: &Event<'_>,
        arrived: TimestampMs,
        may_lack_values: bool,
        out: &mut Vec<u8>,
    ) {
        if let Some(clock) = &mut self.clock {
            let mut digits = itoa::Buffer::new();
            out.push(b',');
            out.extend_from_slice(
                clock.own_us(event, arrived).map_or("null", |us| digits.format(us)).as_bytes(),
            );
        }
        if may_lack_values {
            out.extend_from_slice(Self::FLAW_MARK.as_bytes());
        }
        out.push(b']');
    }
}
