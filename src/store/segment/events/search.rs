//! Which blocks of events a search has to read, and where its events lie in them.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use bytes::Bytes;
use types::{ColdBlock, Seq, error::Result};

use super::{EventBlock, KeptBlocks, Run, Senders, StreamPart};
use crate::segment::{Caching, Segment, codec::Codec, directory::ByRecord};

/// Events of one stream at consecutive positions, within one block.
#[derive(Clone, Debug)]
pub struct EventRun {
    /// The stream's number in the segment.
    pub stream: u32,
    /// The first event's position.
    pub first: Seq,
    /// The events' places in the block.
    pub slots: Range<u32>,
}

impl EventRun {
    /// The part of the run at these positions; it may be empty.
    pub fn within(&self, positions: &Range<Seq>) -> Self {
        let distance = |seq: Seq| seq.0.saturating_sub(self.first.0).min(self.slots.len() as u64) as u32;
        let (start, end) = (distance(positions.start), distance(positions.end));
        let slots = self.slots.start + start..self.slots.start + end.max(start);
        Self { stream: self.stream, first: self.first.plus(start.into()), slots }
    }
}

/// A block of events, and the runs in it that are wanted.
#[derive(Debug)]
pub struct BlockRuns {
    /// The block.
    pub block: ColdBlock,
    /// At least one run.
    pub runs: Vec<EventRun>,
    ordinals: Range<u32>,
}

/// The senders of one stripe's events.
#[derive(Debug)]
pub struct StripeSenders {
    senders: Arc<Senders>,
    first: Seq,
}

impl StripeSenders {
    /// The sender of an event of the stripe.
    pub fn of(&self, event: Seq) -> &[u8] {
        self.senders.at((event.0 - self.first.0) as u32)
    }
}

impl Segment {
    pub(in crate::segment) fn seq_of(&self, number: u32) -> Seq {
        self.summary().head.first_seq.plus(number.into())
    }

    /// The positions of the stripe that holds a record of a version 2 segment.
    pub fn stripe_around(&self, seq: Seq) -> Result<Range<Seq>> {
        let (_, numbers) =
            self.block_before(ByRecord::Runs, self.number_of(seq)?)?.ok_or_else(|| self.no_block())?;
        Ok(self.seq_of(numbers.start)..self.seq_of(numbers.end))
    }

    /// The streams of a version 2 segment, in key order.
    pub fn stream_parts(&self) -> impl Iterator<Item = Result<StreamPart>> {
        (1..).map_while(|number| self.stream_numbered(number).transpose())
    }

    /// The blocks that hold the keyless events of `streams` at `positions`, which lie in one stripe and are not empty.
    /// `streams` are numbers in ascending order. With `candidates`, only events of those ordinals are wanted.
    pub fn blocks_of(
        &self,
        streams: &[u32],
        positions: Range<Seq>,
        candidates: Option<&[Range<u32>]>,
    ) -> Result<Vec<BlockRuns>> {
        let numbers = self.numbers(positions);
        let stripe = Arc::clone(KeptBlocks::default().stripe(self, numbers.start)?);
        let mut runs: Vec<Run> = match streams {
            [stream] => stripe.runs_of(*stream, numbers).collect(),
            _ => stripe.runs(numbers).filter(|run| streams.binary_search(&run.stream).is_ok()).collect(),
        };
        runs.sort_by_key(|run| run.ordinal);
        let all = 0..u32::MAX;
        let candidates = candidates.unwrap_or(std::slice::from_ref(&all));
        let mut blocks: Vec<BlockRuns> = Vec::new();
        for run in runs {
            let overlapping = &candidates[candidates.partition_point(|wanted| wanted.end <= run.ordinal)..];
            for wanted in overlapping.iter().take_while(|wanted| wanted.start < run.ordinals().end) {
                let mut left = wanted.start.max(run.ordinal)..wanted.end.min(run.ordinals().end);
                while !left.is_empty() {
                    let block = match blocks.last_mut() {
                        Some(block) if block.ordinals.contains(&left.start) => block,
                        _ => blocks.push_mut(self.block_without_runs(left.start)?),
                    };
                    let Range { start, end } = block.ordinals;
                    let first = self.seq_of(run.first + (left.start - run.ordinal));
                    let slots = left.start - start..left.end.min(end) - start;
                    block.runs.push(EventRun { stream: run.stream, first, slots });
                    left.start = end;
                }
            }
        }
        Ok(blocks)
    }

    /// Takes the expired events out of the wanted runs of a block, and the erased ones unless it `keeps_erased`.
    pub fn drop_removed(&self, wanted: &mut BlockRuns, keeps_erased: bool) -> Result<()> {
        if self.edition() == 0 && !self.withholds_any(Seq(0)..Seq(u64::MAX)) {
            return Ok(());
        }
        let removals = self.removals()?;
        for run in std::mem::take(&mut wanted.runs).into_iter().filter(|run| !removals.has_stream(run.stream))
        {
            let mut left = run.first..run.first.plus(run.slots.len() as u64);
            let numbers = self.numbers(left.clone());
            let erased = removals
                .values(numbers.clone())
                .map(|value| value.number)
                .chain(self.withheld_numbers(numbers));
            for number in BTreeSet::from_iter(erased.filter(|_| !keeps_erased)) {
                wanted.runs.push(run.within(&(left.start..self.seq_of(number))));
                left.start = self.seq_of(number + 1);
            }
            wanted.runs.push(run.within(&left));
        }
        wanted.runs.retain(|run| !run.slots.is_empty());
        Ok(())
    }

    fn block_without_runs(&self, ordinal: u32) -> Result<BlockRuns> {
        let (block, ordinals) = self.event_block_of(ordinal)?;
        if !ordinals.contains(&ordinal) {
            return Err(self.no_block());
        }
        Ok(BlockRuns { block: ColdBlock { segment: self.summary().id(), block }, runs: Vec::new(), ordinals })
    }

    /// Loads a block of events, and leaves the cache as it is.
    pub fn load_events(&self, wanted: &BlockRuns) -> Result<Arc<EventBlock>> {
        let mut kept = KeptBlocks::default();
        Ok(Arc::clone(&kept.block(self, wanted.ordinals.start, Caching::Bypass)?.1))
    }

    /// As [`Segment::load_events`], but none where `is_wanted` says so. Such a block may be checked by its checksum only: no
    /// byte of it is served. `is_wanted` may drop what it has ruled out.
    pub fn load_events_if(
        &self,
        wanted: &mut BlockRuns,
        is_wanted: impl FnOnce(&EventBlock, &mut Vec<EventRun>) -> bool,
    ) -> Result<Option<Arc<EventBlock>>> {
        let at = self.entry(wanted.block.block)?;
        let is_here = self.stub.is_none() && !self.is_lost(&at) && at.codec == Codec::Zstd;
        let stored = is_here.then(|| self.source().read(at.offset, at.stored_bytes as usize).ok()).flatten();
        let bytes =
            stored.and_then(|stored| at.codec.decode_by_checksum(&stored, at.bytes as usize, &at.hash));
        let bytes = bytes.map(Bytes::from);
        let Some(Ok(block)) = bytes.clone().map(|bytes| EventBlock::decode(bytes, wanted.ordinals.len()))
        else {
            return self.load_events(wanted).map(Some);
        };
        let runs = wanted.runs.clone();
        if !is_wanted(&block, &mut wanted.runs) {
            return Ok(None);
        }
        if bytes.is_some_and(|bytes| at.is(&bytes)) {
            return Ok(Some(Arc::new(block)));
        }
        wanted.runs = runs;
        self.load_events(wanted).map(Some)
    }

    /// The block with the senders of the stripe that holds a record.
    pub fn senders_block(&self, seq: Seq) -> Result<ColdBlock> {
        let (block, _) =
            self.block_before(ByRecord::Senders, self.number_of(seq)?)?.ok_or_else(|| self.no_block())?;
        Ok(ColdBlock { segment: self.summary().id(), block })
    }

    /// The senders of the stripe that holds a record.
    pub fn stripe_senders(&self, seq: Seq) -> Result<StripeSenders> {
        let (senders, numbers) = self.senders(self.number_of(seq)?)?;
        Ok(StripeSenders { senders, first: self.seq_of(numbers.start) })
    }
}
