//! Finds the records of a segment by position: their stripe, their stream, and the block of a keyless event.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use base::sender::{Sender, SenderRuns};
use bytes::Bytes;
use hashbrown::HashMap;
use types::{
    ColdBlock, Seq,
    error::{Error, Result},
};

use super::{
    EventBlock, PieceHashes, Run, STREAMS_PER_BLOCK, Senders, StreamBlock, StreamPart, Stripe, pieces,
};
use crate::segment::{
    Caching, Segment,
    cache::{BlockKey, Part, WalkPermit},
    contents::Kind,
    directory::ByRecord,
    lost,
};

/// What a walk has decoded of one stripe. Where streams take turns, every step needs all of the stripe's blocks, so a long
/// walk keeps them from one step to the next.
#[derive(Debug, Default)]
pub struct KeptBlocks {
    /// Which opening of which file they are of.
    file: u64,
    stripe: Option<Arc<Stripe>>,
    /// With their ordinals, in the order of those.
    blocks: Vec<(Range<u32>, Arc<EventBlock>)>,
    prefixes: HashMap<u32, Bytes>,
    /// Without it, blocks are kept for one step only.
    pub(in crate::segment) permit: Option<WalkPermit>,
}

impl KeptBlocks {
    fn clear(&mut self) {
        self.stripe = None;
        self.blocks.clear();
        self.prefixes.clear();
    }

    /// The stripe of a record of a version 2 segment. What was kept of another stripe is dropped.
    pub(in crate::segment) fn stripe(&mut self, segment: &Segment, number: u32) -> Result<&Arc<Stripe>> {
        let is_it = |stripe: &Arc<Stripe>| self.file == segment.number && stripe.numbers.contains(&number);
        let stripe = match self.stripe.take().filter(is_it) {
            Some(stripe) => stripe,
            None => {
                self.clear();
                self.file = segment.number;
                segment.stripe(number)?
            }
        };
        Ok(self.stripe.insert(stripe))
    }

    /// The run that `numbers` begin with, as far as they go. They are not empty, and all of this segment.
    #[inline]
    pub(in crate::segment) fn first_run(&mut self, segment: &Segment, numbers: &Range<u32>) -> Result<Run> {
        if !segment.has_streams() {
            let (first, count) = (numbers.start, numbers.len() as u32);
            return Ok(Run { first, count, stream: Run::KEYED, ordinal: first });
        }
        Ok(self.stripe(segment, numbers.start)?.run_at(numbers.start).within(numbers))
    }

    /// The first run of a stream's keyless events within `numbers`.
    pub(in crate::segment) fn first_run_of(
        &mut self,
        segment: &Segment,
        stream: u32,
        mut numbers: Range<u32>,
    ) -> Result<Option<Run>> {
        while !numbers.is_empty() {
            let stripe = self.stripe(segment, numbers.start)?;
            if let Some(run) = stripe.runs_of(stream, numbers.clone()).next() {
                return Ok(Some(run));
            }
            numbers.start = stripe.numbers.end;
        }
        Ok(None)
    }

    /// The name and slash of a stream that has a run in the kept stripe.
    pub(in crate::segment) fn prefix(&mut self, segment: &Segment, stream: u32) -> Result<&[u8]> {
        if !self.prefixes.contains_key(&stream) {
            let part = segment.stream_numbered(stream)?;
            self.prefixes.insert(stream, part.ok_or_else(|| segment.no_block())?.prefix);
        }
        Ok(&self.prefixes[&stream])
    }

    /// The block with an event of the kept stripe, and the ordinals of that block.
    pub(in crate::segment) fn block(
        &mut self,
        segment: &Segment,
        ordinal: u32,
        caching: Caching,
    ) -> Result<&(Range<u32>, Arc<EventBlock>)> {
        let at = self.blocks.partition_point(|(ordinals, _)| ordinals.end <= ordinal);
        if !self.has(ordinal) {
            let (number, ordinals) = segment.event_block_of(ordinal)?;
            let key = BlockKey { file: segment.number, part: Part::Blocks, block: number };
            let load = || {
                let block = EventBlock::decode(segment.load(number)?, ordinals.len());
                block.map(Arc::new).map_err(|what| segment.corrupt_block(number, what))
            };
            let block = match caching {
                Caching::Fill => segment.cache.get(key, load)?,
                Caching::Bypass => segment.cache.peek(key).map_or_else(load, Ok)?,
            };
            self.blocks.insert(at, (ordinals, block));
        }
        Ok(&self.blocks[at])
    }

    /// The block with an event, if it is kept.
    pub(super) fn get(&self, ordinal: u32) -> Option<&EventBlock> {
        let at = self.blocks.partition_point(|(ordinals, _)| ordinals.end <= ordinal);
        self.blocks.get(at).filter(|(ordinals, _)| ordinals.contains(&ordinal)).map(|(_, block)| &**block)
    }

    /// Whether the block with an event is kept.
    pub(in crate::segment) fn has(&self, ordinal: u32) -> bool {
        self.get(ordinal).is_some()
    }

    /// Loads the blocks of the kept stripe that a walk over `numbers` needs, of one stream or of all, unless the disk has
    /// copies. Fails only for the block with the event `next`; if that is cold, the error goes on to name all that are.
    pub(in crate::segment) fn load_ahead(
        &mut self,
        segment: &Segment,
        next: u32,
        (stream, numbers): (Option<u32>, Range<u32>),
        caching: Caching,
    ) -> Result<()> {
        let Some(stripe) = self.stripe.clone() else { return Ok(()) };
        let runs: Vec<Run> = match stream {
            Some(stream) => stripe.runs_of(stream, numbers).collect(),
            None => stripe.runs(numbers).filter(|run| !run.is_keyed()).collect(),
        };
        let mut cold = match self.block(segment, next, caching) {
            Err(error) if error.cold_blocks().is_empty() => return Err(error),
            Err(error) => error.cold_blocks().to_vec(),
            Ok(_) => Vec::new(),
        };
        let mut blocks = BTreeSet::new();
        for mut ordinals in runs.iter().map(Run::ordinals) {
            while !ordinals.is_empty() {
                let (block, of_block) = segment.event_block_of(ordinals.start)?;
                blocks.extend((!of_block.contains(&next)).then_some((block, of_block.start)));
                ordinals.start = of_block.end;
            }
        }
        for (block, first) in blocks {
            let block = ColdBlock { segment: segment.summary().id(), block };
            if !segment.cache.cold().is_some_and(|copies| copies.has(block))
                && let Err(error) = self.block(segment, first, caching)
                && !cold.is_empty()
            {
                cold.extend_from_slice(error.cold_blocks());
            }
        }
        if cold.is_empty() { Ok(()) } else { Err(Error::cold(cold)) }
    }
}

/// The senders of the stripe in which a walk has last met an event.
#[derive(Debug, Default)]
pub struct KeptSenders {
    /// None if a salvaged segment has lost them.
    senders: Option<Arc<Senders>>,
    numbers: Range<u32>,
}

impl KeptSenders {
    /// The sender of the event with this number. All calls are for the same segment.
    #[inline]
    pub fn of(&mut self, segment: &Segment, number: u32) -> Result<Sender<'_>> {
        if !self.numbers.contains(&number) {
            if !segment.has_streams() {
                return Ok(Sender::None);
            }
            (self.senders, self.numbers) = segment.senders_unless_lost(number)?;
        }
        let distance = number - self.numbers.start;
        Ok(self.senders.as_ref().map_or(Sender::Lost, |senders| Sender::named(senders.at(distance))))
    }
}

impl Segment {
    /// Whether the segment is of version 2. It then lists the streams of all its events.
    #[must_use]
    pub const fn has_streams(&self) -> bool {
        self.directory.tail.is_some()
    }

    /// How many of its records are events that the key table does not have.
    #[must_use]
    pub const fn keyless_events(&self) -> u32 {
        self.directory.keyless
    }

    /// The stripe of a record of a version 2 segment.
    fn stripe(&self, number: u32) -> Result<Arc<Stripe>> {
        let (block, numbers) = self.block_before(ByRecord::Runs, number)?.ok_or_else(|| self.no_block())?;
        self.cache.get(BlockKey { file: self.number, part: Part::Blocks, block }, || {
            let stripe = Stripe::decode(&self.load(block)?, numbers);
            stripe.map(Arc::new).map_err(|what| self.corrupt_block(block, what))
        })
    }

    /// All runs, in the order of their positions.
    pub(in crate::segment) fn all_runs(&self) -> Result<Vec<Run>> {
        let (mut runs, mut kept, mut left) =
            (Vec::new(), KeptBlocks::default(), 0..self.summary().records() as u32);
        while !left.is_empty() {
            left.start = runs.push_mut(kept.first_run(self, &left)?).end();
        }
        Ok(runs)
    }

    /// The number and the ordinals of the block with a keyless event.
    pub(in crate::segment) fn event_block_of(&self, ordinal: u32) -> Result<(u32, Range<u32>)> {
        self.block_before(ByRecord::Events, ordinal)?.ok_or_else(|| self.no_block())
    }

    /// The senders of a record's stripe, and the numbers of that stripe.
    pub(in crate::segment) fn senders(&self, number: u32) -> Result<(Arc<Senders>, Range<u32>)> {
        let (senders, numbers) = self.senders_unless_lost(number)?;
        let seq = |number: u32| self.summary().head.first_seq.plus(number.into());
        let (first, last, end) = (seq(numbers.start), seq(numbers.end - 1), seq(numbers.end));
        let lost = || {
            let events =
                if first == last { format!("event {first}") } else { format!("events {first} to {last}") };
            lost(format_args!(
                "sender information is lost for {events}; read without a search, or resume the \
                 search at {end}"
            ))
        };
        Ok((senders.ok_or_else(lost)?, numbers))
    }

    fn senders_unless_lost(&self, number: u32) -> Result<(Option<Arc<Senders>>, Range<u32>)> {
        let (block, numbers) =
            self.block_before(ByRecord::Senders, number)?.ok_or_else(|| self.no_block())?;
        if self.is_salvaged() && self.is_lost(&self.entry(block)?) {
            return Ok((None, numbers));
        }
        let senders = self.cache.get(BlockKey { file: self.number, part: Part::Blocks, block }, || {
            Senders::decode(&self.load(block)?).map(Arc::new).map_err(|what| self.corrupt_block(block, what))
        })?;
        Ok((Some(senders), numbers))
    }

    /// Adds to the error of a cold block of events the senders of the stripe around `seq`, so that one fetch brings both.
    pub fn with_cold_senders(&self, seq: Seq, error: Error) -> Error {
        let first = error.cold_blocks().first();
        if !first.is_some_and(|cold| self.entry(cold.block).is_ok_and(|at| at.kind == Kind::Events)) {
            return error;
        }
        match self.number_of(seq).and_then(|number| self.senders(number)) {
            Ok(_) => error,
            Err(senders) => Error::cold([error.cold_blocks(), senders.cold_blocks()].concat()),
        }
    }

    /// Who sent the event at a position: empty without authentication, and in version 1.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn sender(&self, event: Seq) -> Result<Vec<u8>> {
        let number = self.number_of(event)?;
        if !self.has_streams() {
            return Ok(Vec::new());
        }
        let (senders, numbers) = self.senders(number)?;
        Ok(senders.at(number - numbers.start).to_vec())
    }

    /// The pieces of the streams that share a block with `part`, from `part` on.
    pub fn pieces_from(&self, part: &StreamPart) -> Result<Vec<(StreamPart, PieceHashes)>> {
        let nth = (part.number - 1) / STREAMS_PER_BLOCK as u32;
        let streams = self.stream_block(nth)?.ok_or_else(|| self.no_block())?;
        // The blocks of pieces follow those of streams, one for one.
        let number = self.directory.streams.end + nth;
        if number >= self.directory.blocks || self.entry(number)?.kind != Kind::Pieces {
            return Err(self.no_block());
        }
        let (block, removals) = (self.block(number)?, self.removals()?);
        let (mut rest, mut pieces) = (&block[..], Vec::new());
        for row in (0..).map_while(|row| streams.part(row)) {
            let hashes =
                pieces::take_row(&mut rest, if removals.has_stream(row.number) { 0 } else { row.events });
            let hashes = hashes
                .ok_or_else(|| self.corrupt_block(number, "a stream's data is missing from its block"))?;
            pieces.extend((row.number >= part.number).then_some((row, hashes)));
        }
        Ok(pieces)
    }

    /// As [`Segment::sender`], where the loss of the sender is an answer.
    pub fn sender_unless_lost(&self, event: Seq) -> Result<SenderRuns> {
        let mut kept = KeptSenders::default();
        Ok(SenderRuns::from_iter([(event, kept.of(self, self.number_of(event)?)?)]))
    }

    /// The `nth` block of streams, as these bytes.
    pub(in crate::segment) fn stream_block_of(&self, nth: u32, bytes: Bytes) -> StreamBlock {
        let first_number = nth * STREAMS_PER_BLOCK as u32 + 1;
        StreamBlock { bytes, first_number, first_seq: self.summary().head.first_seq }
    }

    fn stream_block(&self, nth: u32) -> Result<Option<StreamBlock>> {
        let number = self.directory.streams.clone().nth(nth as usize);
        number.map(|number| Ok(self.stream_block_of(nth, self.block(number)?))).transpose()
    }

    /// The stream that runs call by this number; `None` behind the last.
    pub(in crate::segment) fn stream_numbered(&self, number: u32) -> Result<Option<StreamPart>> {
        let (nth, row) = ((number - 1) / STREAMS_PER_BLOCK as u32, (number - 1) as usize % STREAMS_PER_BLOCK);
        Ok(self.stream_block(nth)?.and_then(|block| block.part(row)))
    }

    /// The first stream that can have keys from `start` on. Version 1 lists none.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn first_stream_from(&self, start: &[u8]) -> Result<Option<StreamPart>> {
        let is_before = |prefix: &[u8]| prefix < start && !start.starts_with(prefix);
        let (mut low, mut high) = (0, self.directory.streams.len() as u32);
        let mut found = None;
        while low < high {
            let middle = low.midpoint(high);
            let block = self.stream_block(middle)?.ok_or_else(|| self.no_block())?;
            let (mut row, mut end) = (0, block.len());
            while row < end {
                let middle = row.midpoint(end);
                if block.prefix(middle).is_some_and(is_before) { row = middle + 1 } else { end = middle }
            }
            match block.part(row) {
                Some(part) if row > 0 => return Ok(Some(part)),
                Some(part) => (found, high) = (Some(part), middle),
                None => low = middle + 1,
            }
        }
        Ok(found)
    }

    /// The stream that follows one of this segment's.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn stream_after(&self, part: &StreamPart) -> Result<Option<StreamPart>> {
        self.stream_numbered(part.number + 1)
    }

    /// What the segment lists of the stream with this name and slash.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn stream(&self, prefix: &[u8]) -> Result<Option<StreamPart>> {
        Ok(self.first_stream_from(prefix)?.filter(|part| part.prefix == prefix))
    }

    /// How many keyless events of one of this segment's streams lie in a range.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn count_keyless(&self, part: &StreamPart, range: Range<Seq>) -> Result<u64> {
        let (mut left, mut count) = (self.numbers_of(part, range), 0);
        while !left.is_empty() {
            let stripe = self.stripe(left.start)?;
            count += stripe.runs_of(part.number, left.clone()).map(|run| u64::from(run.count)).sum::<u64>();
            left.start = stripe.numbers.end;
        }
        Ok(count)
    }

    /// The numbers of those positions of a range at which a stream may have events.
    pub(in crate::segment) fn numbers_of(&self, part: &StreamPart, range: Range<Seq>) -> Range<u32> {
        self.numbers(range.start.max(part.first)..range.end.min(part.last.plus(1)))
    }
}
