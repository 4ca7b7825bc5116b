//! Goes through a segment's records in place: nothing is copied or counted for a record.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::{
    Caching, Segment,
    record_block::{RecordBlockView, Row, ValuePlace},
};
use crate::{
    error::Result,
    types::{Op, Seq, TimestampMs},
};

/// A record where it lies, for the length of one call.
pub struct LentRecord<'a> {
    /// Its position.
    pub seq: Seq,
    /// What the record did.
    pub op: Op,
    /// Its entry's time.
    pub timestamp_ms: TimestampMs,
    /// To which key.
    pub key: &'a [u8],
    /// With which value; empty for a tombstone.
    pub value: &'a [u8],
    /// Gives the value without a copy, which keeps all of its block or batch in memory.
    pub share_value: &'a dyn Fn() -> Bytes,
    /// Whether a walk that ends here spares the next one loading the same block again.
    pub ends_block: bool,
}

/// Visits ranges of records, and keeps the last block between them.
#[derive(Debug)]
pub struct RecordWalk<'a> {
    segment: &'a Segment,
    caching: Caching,
    block: Option<(u32, Bytes)>,
}

impl<'a> RecordWalk<'a> {
    /// A walk that has loaded nothing yet.
    #[must_use]
    pub const fn new(segment: &'a Segment, caching: Caching) -> Self {
        Self { segment, caching, block: None }
    }

    /// Visits the records of a range in order, until `visit` breaks. Positions that are not the segment's are left out.
    ///
    /// # Errors
    /// As [`Segment::record`], after the records before the failure were visited.
    pub fn visit(
        &mut self,
        range: Range<Seq>,
        mut visit: impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Result<()> {
        let (segment, caching) = (self.segment, self.caching);
        let mut left = segment.numbers(range);
        while !left.is_empty() {
            let (number, first_slot, slots) = segment.record_block(left.start)?;
            let block = match self.block.take() {
                Some((held, block)) if held == number => block,
                _ => segment.block_with(number, caching).map_err(|error| segment.ahead(&left, error))?,
            };
            let block = &self.block.insert((number, block)).1;
            let damaged = |what| segment.corrupt_block(number, what);
            let view = RecordBlockView::open(block).map_err(damaged)?;
            for (slot, record) in (first_slot..slots).zip(&mut left) {
                let seq = segment.summary().head.first_seq.plus(u64::from(record));
                let Row { op, timestamp_ms, key, value, .. } =
                    view.row(slot).ok_or_else(|| damaged("a record points outside its block"))?;
                let large;
                let (owner, value) = match value {
                    ValuePlace::Inline(value) => (block, value),
                    ValuePlace::Block(value_block, bytes) => {
                        large = segment.large_value(seq, number, value_block, bytes, caching)?;
                        (&large, &large[..])
                    }
                };
                let (share_value, ends_block) = (&|| owner.slice_ref(value), slot + 1 == slots);
                if visit(&LentRecord { seq, op, timestamp_ms, key, value, share_value, ends_block })
                    .is_break()
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
