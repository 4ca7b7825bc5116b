//! Checks that the blocks of version 2 are exactly those that a writer makes of the segment's records.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use bytes::Bytes;
use types::{Op, TimestampMs, error::Result};

use super::{Content, EventEncoder, KeptBlocks, Senders, encoder::Encoded};
use crate::segment::{LEAF_HASH_BYTES, Segment, block_index::Block, contents::Kind};

const OTHER_BLOCKS: &str = "the event, run, sender or stream tables do not match the records";

/// The check of one segment.
pub struct EventCheck<'a> {
    segment: &'a Segment,
    encoder: EventEncoder,
    /// The directory's blocks of version 2 that the encoder has not made yet.
    expected: VecDeque<Block>,
    /// Of the current stripe, with its numbers.
    senders: (Arc<Senders>, Range<u32>),
}

impl<'a> EventCheck<'a> {
    pub(in crate::segment) fn new(segment: &'a Segment, entries: &[Block]) -> Result<Self> {
        let (mut prefixes, mut next) = (Vec::new(), segment.stream_numbered(1)?);
        while let Some(part) = next {
            next = segment.stream_after(&part)?;
            prefixes.push(part.prefix);
        }
        if !prefixes.is_sorted_by(|a, b| a < b) {
            return Err(
                segment.corrupt_block(segment.directory.streams.start, "the streams are out of order")
            );
        }
        Ok(Self {
            segment,
            encoder: EventEncoder::new(segment.summary().head.first_seq, prefixes.into_iter()),
            expected: entries.iter().filter(|block| is_compared(segment, block.kind)).copied().collect(),
            senders: segment.senders(0)?,
        })
    }

    /// Compares the blocks that are complete, and loads the senders of the run that begins with this record.
    pub fn prepare(&mut self, number: u32, kept: &KeptBlocks) -> Result<()> {
        compare(self.segment, kept, &mut self.expected, self.encoder.ready.drain(..))?;
        if !self.senders.1.contains(&number) {
            self.senders = self.segment.senders(number)?;
        }
        Ok(())
    }

    /// As [`EventEncoder::push`], for the record with this number in the prepared run.
    pub fn push(
        &mut self,
        number: u32,
        head: (Op, TimestampMs, &[u8]),
        value: (usize, &[u8]),
        leaf_hash: &[u8; LEAF_HASH_BYTES],
    ) -> Result<(), &'static str> {
        let (senders, numbers) = &self.senders;
        self.encoder.push(head, value, leaf_hash, senders.at(number - numbers.start)).map(drop)
    }

    /// As [`EventEncoder::share`].
    pub fn share(&mut self, buffer: Bytes) {
        self.encoder.share(buffer);
    }

    pub fn finish(mut self, kept: &KeptBlocks) -> Result<()> {
        let segment = self.segment;
        let rest = self
            .encoder
            .finish()
            .map_err(|what| segment.corrupt_block(segment.directory.streams.start, what))?;
        compare(segment, kept, &mut self.expected, rest.into_iter())?;
        self.expected.front().map_or(Ok(()), |at| Err(segment.corrupt(at.offset, OTHER_BLOCKS)))
    }
}

fn compare(
    segment: &Segment,
    kept: &KeptBlocks,
    expected: &mut VecDeque<Block>,
    made: impl Iterator<Item = Encoded>,
) -> Result<()> {
    for (kind, first, content) in made.filter(|(kind, ..)| is_compared(segment, *kind)) {
        let at = expected.pop_front().ok_or_else(|| segment.no_block())?;
        let is_equal = match (&content, kept.get(first)) {
            // A kept block passed its hash when it was loaded.
            (Content::Events(made), Some(loaded)) => made.is(loaded),
            _ if kind == Kind::Pieces && segment.edition() > 0 => {
                has_kept_pieces(segment, first, &content.bytes())?
            }
            _ => at.is(&content.bytes()),
        };
        if (at.kind, at.first) != (kind, first) || !is_equal {
            return Err(segment.corrupt(at.offset, OTHER_BLOCKS));
        }
    }
    Ok(())
}

/// An edition lacks the sizes by which its stripes and blocks were cut. Its runs and senders are checked through streams and pieces.
const fn is_compared(segment: &Segment, kind: Kind) -> bool {
    kind.is_of_streams()
        && (segment.edition() == 0 || matches!(kind, Kind::Streams | Kind::Pieces | Kind::Tail))
}

/// Whether an edition has the pieces of a block that was `made` of its records, but for the expired ones.
fn has_kept_pieces(segment: &Segment, rows_before: u32, mut made: &[u8]) -> Result<bool> {
    let first = segment.stream_numbered(rows_before + 1)?.ok_or_else(|| segment.no_block())?;
    let removals = segment.removals()?;
    Ok(segment.pieces_from(&first)?.into_iter().all(|(part, stored)| {
        super::pieces::take_row(&mut made, part.events) == Some(stored) || removals.has_stream(part.number)
    }))
}
