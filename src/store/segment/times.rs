//! The times of single records, for a bisection.

use types::{Seq, TimestampMs, error::Result};

use super::{Caching, KeptBlocks, Segment, record_block::RecordBlockView};

impl Segment {
    /// A record's time. A keyless event also tells how many of the segment's records before it have the same.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn time_at(&self, seq: Seq) -> Result<(TimestampMs, Option<u32>)> {
        let (number, mut kept) = (self.number_of(seq)?, KeptBlocks::default());
        let run = kept.first_run(self, &(number..number + 1))?;
        if !run.is_keyed() {
            let (ordinals, block) = kept.block(self, run.ordinal, Caching::Fill)?;
            let (time, rank) = block.times().at(run.ordinal - ordinals.start);
            return Ok((time, Some(rank)));
        }
        let (block_number, slot, _) = self.record_block(run.ordinal)?;
        let (block, damaged) = (self.block(block_number)?, |what| self.corrupt_block(block_number, what));
        let row = RecordBlockView::open(&block).map_err(damaged)?.row(slot);
        Ok((row.ok_or_else(|| damaged("a record points outside its block"))?.timestamp_ms, None))
    }

    /// The end of the consecutive positions from `seq` on that are in one block. A stub knows it without the archive.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn end_of_block_run(&self, seq: Seq) -> Result<Seq> {
        let left = self.number_of(seq)?..self.summary().records() as u32;
        let run = KeptBlocks::default().first_run(self, &left)?;
        let in_block = if run.is_keyed() {
            self.record_block(run.ordinal).map(|(_, slot, rows)| (rows - slot) as u32)?
        } else {
            self.event_block_of(run.ordinal)?.1.end - run.ordinal
        };
        Ok(seq.plus(run.count.min(in_block).max(1).into()))
    }
}
