//! From positions to the cold blocks that hold them, and back. A stub knows both without the archive.

use std::ops::{Range, RangeInclusive};

use types::{
    ColdBlock, Seq,
    error::{Error, Result},
};

use super::{KeptBlocks, Segment, contents::Kind, scan::AHEAD_BYTES_MAX};

/// Most positions that are looked at for one download.
const AHEAD_RECORDS_MAX: usize = 1 << 16;

impl Segment {
    /// Adds to the error of a cold block those of the positions that a walk wants next, in a segment of version 1.
    #[must_use]
    pub fn ahead_at(&self, positions: impl Iterator<Item = Seq>, error: Error) -> Error {
        let Some(cold) = error.cold_blocks().first().copied() else { return error };
        let (mut blocks, mut bytes) = (error.cold_blocks().to_vec(), 0);
        for seq in positions.take(AHEAD_RECORDS_MAX) {
            let Ok((block, ..)) = self.number_of(seq).and_then(|number| self.record_block(number)) else {
                break;
            };
            if blocks.last().is_some_and(|last| last.block < block) {
                bytes += self.entry(block).map_or(0, |at| at.stored_bytes);
                if bytes > AHEAD_BYTES_MAX {
                    break;
                }
                blocks.push(ColdBlock { block, ..cold });
            }
        }
        Error::cold(blocks)
    }

    /// The first and the last position whose record needs a block. Records between them may be in other blocks. For a
    /// large value, these are the positions of the block of its record. None for a block that no record needs.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io) and [`Code::Corrupt`](types::error::Code::Corrupt) of the file or stub.
    pub fn positions_in(&self, block: u32) -> Result<Option<RangeInclusive<Seq>>> {
        let mut at = self.entry(block)?;
        if at.kind == Kind::Value {
            let mut later = (block..self.directory.blocks).filter_map(|block| self.entry(block).ok());
            at = later.find(|at| at.kind == Kind::Records).ok_or_else(|| self.no_block())?;
        }
        let ordinals = match at.kind {
            Kind::Records => at.first..at.first + self.record_block(at.first)?.2 as u32,
            Kind::Events => self.event_block_of(at.first)?.1,
            _ => return Ok(None),
        };
        let (mut kept, mut left) = (KeptBlocks::default(), self.numbers(Seq(0)..Seq(u64::MAX)));
        let mut numbers: Option<Range<u32>> = None;
        while !left.is_empty() {
            let run = kept.first_run(self, &left)?;
            let (start, end) = (ordinals.start.max(run.ordinal), ordinals.end.min(run.ordinals().end));
            if run.is_keyed() == (at.kind == Kind::Records) && start < end {
                let number = |ordinal| run.first + (ordinal - run.ordinal);
                numbers = Some(numbers.map_or(number(start), |found| found.start)..number(end));
            }
            left.start = run.end();
        }
        let seq = |number: u32| self.summary().head.first_seq.plus(number.into());
        Ok(numbers.map(|numbers| seq(numbers.start)..=seq(numbers.end - 1)))
    }
}
