//! Gives a table's block back.

use std::{ops::Range, vec};

use super::{Kind, LENGTH_BYTES, Number, SHAPES, Table};

/// A text up to this size is copied as this many bytes, which takes no call.
const SHORT_BYTES: usize = 32;

/// A part of a shape: a text that all its events have, and then the next value of a column that varies.
struct Step {
    fixed: Range<usize>,
    column: usize,
}

/// The values of a column in the order of its rows.
#[derive(Default)]
struct Source<'a> {
    text: &'a [u8],
    places: Vec<Range<usize>>,
    codes: vec::IntoIter<u16>,
}

/// Appends a part of a text, unless `out` would outgrow `bytes_max`.
#[inline(always)]
fn append(
    out: &mut Vec<u8>,
    text: &[u8],
    Range { start, end }: Range<usize>,
    bytes_max: usize,
) -> Option<()> {
    let len = Some(out.len() + (end - start)).filter(|len| *len <= bytes_max)?;
    match text[start..].first_chunk::<SHORT_BYTES>() {
        Some(chunk) if end - start <= SHORT_BYTES => {
            out.extend_from_slice(chunk);
            out.truncate(len);
        }
        _ => out.extend_from_slice(&text[start..end]),
    }
    Some(())
}

impl Table<'_> {
    /// The block: its head, the low and the high bytes of the events' lengths, and the events. The caller checks its hash.
    #[must_use]
    pub fn decode(&self) -> Option<Vec<u8>> {
        let mut sources: Vec<_> = (0..self.columns.len()).map(|at| self.source(at)).collect::<Option<_>>()?;
        let mut fixed = Vec::with_capacity(4 << 10);
        let steps = self.shapes().map(|shape| self.steps(shape, &sources, &mut fixed));
        let steps: Vec<_> = steps.collect::<Option<_>>()?;
        fixed.extend([0; SHORT_BYTES]);

        let (mut out, rows) = (Vec::with_capacity(self.block_bytes + SHORT_BYTES), self.rows());
        out.extend_from_slice(self.head()?);
        let lengths = out.len();
        out.resize(lengths + LENGTH_BYTES * rows, 0);
        for (row, shape) in self.shape_of.iter().enumerate() {
            let start = out.len();
            for step in &steps[usize::from(*shape)] {
                append(&mut out, &fixed, step.fixed.clone(), self.block_bytes)?;
                let Source { text, places, codes } = &mut sources[step.column];
                if let Some(code) = codes.next() {
                    append(&mut out, text, places[usize::from(code)].clone(), self.block_bytes)?;
                }
            }
            [out[lengths + row], out[lengths + rows + row]] =
                u16::try_from(out.len() - start).ok()?.to_le_bytes();
        }
        (out.len() == self.block_bytes).then_some(out)
    }

    /// The events of the decoded `block`.
    pub(super) fn events<'b>(&self, block: &'b [u8]) -> Option<Vec<&'b [u8]>> {
        let rows = self.rows();
        let (lengths, mut events) = block.get(self.head()?.len()..)?.split_at_checked(LENGTH_BYTES * rows)?;
        let length = |row: usize| usize::from(u16::from_le_bytes([lengths[row], lengths[rows + row]]));
        (0..rows).map(|row| events.split_off(..length(row))).collect()
    }

    fn source(&self, number: usize) -> Option<Source<'_>> {
        if number == usize::from(SHAPES) || self.columns[number].kind != Kind::Value {
            return Some(Source::default());
        }
        let (text, places) = self.values(number)?;
        let codes = if places.len() == 1 { Vec::new() } else { self.codes(number)? };
        Some(Source { text, places, codes: codes.into_iter() })
    }

    /// The last step has no value. Each shape stands in some event, so the block's size bounds `fixed`.
    fn steps(&self, shape: &[Number], sources: &[Source<'_>], fixed: &mut Vec<u8>) -> Option<Vec<Step>> {
        let (mut steps, mut start) = (Vec::with_capacity(shape.len() + 1), fixed.len());
        for column in shape.iter().map(|column| usize::from(*column)) {
            let prefix = self.columns[column].prefix;
            append(fixed, prefix, 0..prefix.len(), self.block_bytes)?;
            match &sources[column].places[..] {
                [] => {}
                [only] => append(fixed, sources[column].text, only.clone(), self.block_bytes)?,
                _ => steps
                    .push(Step { fixed: std::mem::replace(&mut start, fixed.len())..fixed.len(), column }),
            }
        }
        steps.push(Step { fixed: start..fixed.len(), column: SHAPES.into() });
        Some(steps)
    }
}
