//! The values and codes of all columns at once, for those who need a whole table: decoding, the check, and an export's rows.

use std::ops::Range;

use super::{FIRST_MEMBER, Kind, SHAPES, Table, json};

/// So many bytes can be read from the start of any value, whatever its size.
pub(super) const CHUNK_BYTES: usize = 64;

/// Where a value lies in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub start: u32,
    pub end: u32,
}

impl Span {
    /// The texts of a table have a few MiB at most.
    #[inline(always)]
    pub(super) const fn of(range: Range<usize>) -> Self {
        Self { start: range.start as u32, end: range.end as u32 }
    }

    #[inline(always)]
    pub(super) const fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// What tells where a value ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ends {
    /// The zero behind it.
    Zeros,
    /// Its JSON, which has to be flawless and to end at that zero.
    Json,
}

pub(super) struct Unpacked {
    /// The texts of all columns, and then [`CHUNK_BYTES`] zeros.
    pub text: Vec<u8>,
    values: Vec<Span>,
    /// For each column, where its values are among `values`, and the codes of its rows.
    columns: Vec<(Range<usize>, Vec<u16>)>,
}

impl Unpacked {
    /// The distinct values of a column, which lie back to back. The column of the shapes has none.
    pub(super) fn values(&self, column: usize) -> &[Span] {
        &self.values[self.columns[column].0.clone()]
    }

    /// The codes of the rows that have a column.
    pub(super) fn codes(&self, column: usize) -> &[u16] {
        &self.columns[column].1
    }
}

impl Table<'_> {
    /// None if a column is malformed.
    pub(super) fn unpack(&self, ends: Ends) -> Option<Unpacked> {
        let has_values =
            |number: &usize| *number != usize::from(SHAPES) && self.columns[*number].kind == Kind::Value;
        let numbers = (0..self.columns.len()).filter(has_values);
        let mut texts: Vec<&[u8]> = numbers.clone().map(|number| self.text(number)).collect::<Option<_>>()?;
        texts.push(&[0; CHUNK_BYTES]);
        let (text, mut start) = (texts.concat(), 0);
        // A value has at least its zero.
        let count: usize = self.columns.iter().map(|column| column.values).sum();
        let mut values = Vec::with_capacity(count.min(text.len()));
        let mut columns = vec![(0..0, Vec::new()); self.columns.len()];
        for (number, own) in numbers.zip(texts) {
            let (column, first, range) = (&self.columns[number], values.len(), start..start + own.len());
            if ends == Ends::Zeros || number < FIRST_MEMBER {
                let places = self.values(number)?.1.into_iter();
                values.extend(places.map(|place| Span::of(start + place.start..start + place.end)));
            } else if column.is_in_string {
                add_json::<true>(&text, range, column.values, &mut values)?;
            } else {
                add_json::<false>(&text, range, column.values, &mut values)?;
            }
            columns[number] = (first..values.len(), self.codes(number)?);
            start += own.len();
        }
        Some(Unpacked { text, values, columns })
    }
}

/// None unless `range` is exactly `count` values of flawless JSON, each with a zero behind it. Such JSON has no zero of its own.
fn add_json<const IN_STRING: bool>(
    text: &[u8],
    range: Range<usize>,
    count: usize,
    values: &mut Vec<Span>,
) -> Option<()> {
    let mut start = range.start;
    for _ in 0..count {
        let end = json::value::<IN_STRING>(text, start)?;
        (end < range.end && text[end] == 0).then_some(())?;
        values.push(Span::of(start..end));
        start = end + 1;
    }
    (start == range.end).then_some(())
}
