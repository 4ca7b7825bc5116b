//! Gives a table's block back.

use std::ops::Range;

use super::{
    LENGTH_BYTES, Number, SHAPES, Table,
    unpack::{CHUNK_BYTES, Ends, Span, Unpacked},
};

/// A part of a shape: a text that all its events have, and then the next value of a column that varies.
struct Step {
    fixed: Span,
    column: usize,
}

/// Copies a part of a text to `out[at..]`, and gives its end there. Both have a chunk to spare, so that most parts take no call.
#[inline(always)]
fn copy(text: &[u8], part: Span, out: &mut [u8], at: usize) -> Option<usize> {
    let Range { start, end } = part.range();
    let (from, to, bytes) = (text.get(start..)?, out.get_mut(at..)?, end - start);
    *to.first_chunk_mut::<CHUNK_BYTES>()? = *from.first_chunk()?;
    if bytes > CHUNK_BYTES {
        to.get_mut(..bytes)?.copy_from_slice(from.get(..bytes)?);
    }
    Some(at + bytes)
}

impl Table<'_> {
    /// The block: its head, the low and the high bytes of the events' lengths, and the events. The caller checks its hash.
    #[must_use]
    pub fn decode(&self) -> Option<Vec<u8>> {
        self.join(&self.unpack(Ends::Zeros)?)
    }

    /// As [`Table::decode`], from columns that are unpacked already.
    pub(super) fn join(&self, unpacked: &Unpacked) -> Option<Vec<u8>> {
        let mut fixed = Vec::with_capacity(16 << 10);
        let steps = self.shapes().map(|shape| self.steps(shape, unpacked, &mut fixed));
        let steps: Vec<_> = steps.collect::<Option<_>>()?;
        fixed.extend([0; CHUNK_BYTES]);
        let sources =
            (0..self.columns.len()).map(|number| (unpacked.values(number), unpacked.codes(number).iter()));
        let mut sources = Vec::from_iter(sources);

        let (mut block, head, rows) = (vec![0; self.block_bytes + CHUNK_BYTES], self.head()?, self.rows());
        let (front, out) = block.split_at_mut_checked(head.len() + LENGTH_BYTES * rows)?;
        let (own_head, lengths) = front.split_at_mut(head.len());
        own_head.copy_from_slice(head);
        let (lows, highs) = lengths.split_at_mut(rows);
        let (fixed, text, mut at) = (&fixed[..], &unpacked.text[..], 0);
        for ((shape, low), high) in self.shape_of.iter().zip(lows).zip(highs) {
            let start = at;
            for step in &steps[usize::from(*shape)] {
                at = copy(fixed, step.fixed, out, at)?;
                let (values, codes) = &mut sources[step.column];
                if let Some(code) = codes.next() {
                    at = copy(text, values[usize::from(*code)], out, at)?;
                }
            }
            [*low, *high] = u16::try_from(at - start).ok()?.to_le_bytes();
        }
        block.truncate(self.block_bytes);
        (at == self.event_bytes()).then_some(block)
    }

    /// The events of the decoded `block`.
    pub(super) fn events<'b>(&self, block: &'b [u8]) -> Option<Vec<&'b [u8]>> {
        let rows = self.rows();
        let (lengths, mut events) = block.get(self.head()?.len()..)?.split_at_checked(LENGTH_BYTES * rows)?;
        let length = |row: usize| usize::from(u16::from_le_bytes([lengths[row], lengths[rows + row]]));
        (0..rows).map(|row| events.split_off(..length(row))).collect()
    }

    /// The last step has no value. Each shape stands in some event, so the block's size bounds `fixed`.
    fn steps(&self, shape: &[Number], unpacked: &Unpacked, fixed: &mut Vec<u8>) -> Option<Vec<Step>> {
        let (mut steps, mut start) = (Vec::with_capacity(shape.len() + 1), fixed.len());
        for column in shape.iter().map(|column| usize::from(*column)) {
            fixed.extend_from_slice(self.columns[column].prefix);
            match unpacked.values(column) {
                [] => {}
                [only] => fixed.extend_from_slice(&unpacked.text[only.range()]),
                _ => {
                    steps.push(Step { fixed: Span::of(start..fixed.len()), column });
                    start = fixed.len();
                }
            }
            (fixed.len() <= self.block_bytes).then_some(())?;
        }
        steps.push(Step { fixed: Span::of(start..fixed.len()), column: SHAPES.into() });
        Some(steps)
    }
}
