//! Goes through all events of a segment in short steps, around the cache: keyless ones by block, then keyed ones by position.

use std::{ops::Range, sync::Arc};

use base::{memory::Meter, threads::budget};
use bytes::Bytes;
use proof::stream_name::{is_stream_prefix, own_prefix, seq_in_key};
use types::{Op, Seq, error::Result};

use super::{KeptBlocks, Run};
use crate::segment::{
    Caching, Segment,
    record_block::{RecordBlockView, Row, ValuePlace},
};

/// Reads each event of a segment once.
#[derive(Debug)]
pub struct EventLines {
    segment: Arc<Segment>,
    next_ordinal: u32,
    /// The numbers of the records among which keyed events are left.
    numbers: Range<u32>,
    kept: KeptBlocks,
    /// The last block of keyed records.
    block: Option<(u32, Bytes)>,
}

impl EventLines {
    /// Starts at the first event. Needs no block that a stub lacks.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn new(segment: Arc<Segment>) -> Result<Self> {
        let records = if may_have_keyed_events(&segment)? { segment.summary().records() as u32 } else { 0 };
        Ok(Self { segment, next_ordinal: 0, numbers: 0..records, kept: KeptBlocks::default(), block: None })
    }

    /// The segment that is read.
    #[must_use]
    pub fn segment(&self) -> &Segment {
        &self.segment
    }

    /// Whether no event is left.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.next_ordinal >= self.segment.keyless_events() && self.numbers.is_empty()
    }

    /// Gives the first ordinal and the events of the next block of keyless events to `visit`. False if none was left.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn next_block(&mut self, visit: impl FnOnce(u32, &mut dyn Iterator<Item = &[u8]>)) -> Result<bool> {
        if self.next_ordinal >= self.segment.keyless_events() {
            return Ok(false);
        }
        let mut kept = KeptBlocks::default();
        let (ordinals, block) = kept.block(&self.segment, self.next_ordinal, Caching::Bypass)?;
        visit(ordinals.start, &mut (0..ordinals.len() as u32).map(|slot| block.event(slot).1));
        self.next_ordinal = ordinals.end;
        Ok(true)
    }

    /// Visits the next keyed events, if any: those of one block of records, or one large event.
    ///
    /// # Errors
    /// As [`Segment::record`].
    pub fn next_keyed(&mut self, mut visit: impl FnMut(Seq, &[u8])) -> Result<()> {
        let Some(run) = self.next_keyed_run()? else { return Ok(()) };
        let segment = &self.segment;
        let (number, first_slot, slots) = segment.record_block(run.ordinal)?;
        let block = match self.block.take() {
            Some((held, block)) if held == number => block,
            _ => segment.block_with(number, Caching::Bypass)?,
        };
        let damaged = |what| segment.corrupt_block(number, what);
        let view = RecordBlockView::open(&self.block.insert((number, block)).1).map_err(damaged)?;
        for (slot, record) in (first_slot..slots).zip(run.first..run.end()) {
            self.numbers.start = record + 1;
            let seq = segment.summary().head.first_seq.plus(record.into());
            let Row { op, key, value, .. } =
                view.row(slot).ok_or_else(|| damaged("a record points outside its block"))?;
            if op != Op::Put || !own_prefix(key, seq).is_some_and(is_stream_prefix) {
                continue;
            }
            match value {
                ValuePlace::Inline(line) => visit(seq, line),
                ValuePlace::Block(at, bytes) => {
                    visit(seq, &segment.large_value(seq, number, at, bytes, Caching::Bypass, Meter::NONE)?);
                    break;
                }
            }
        }
        Ok(())
    }

    fn next_keyed_run(&mut self) -> Result<Option<Run>> {
        while !self.numbers.is_empty() {
            let run = self.kept.first_run(&self.segment, &self.numbers)?;
            if run.is_keyed() {
                return Ok(Some(run));
            }
            self.numbers.start = run.end();
        }
        Ok(None)
    }
}

/// Asks the list of streams, or in version 1 the key table. False is certain.
fn may_have_keyed_events(segment: &Segment) -> Result<bool> {
    if segment.has_streams() {
        let mut next = segment.stream_numbered(1)?;
        while let Some(part) = next.as_ref().filter(|part| part.events == part.keyless) {
            next = segment.stream_after(part)?;
        }
        return Ok(next.is_some());
    }
    let positions = segment.summary().head.first_seq..segment.summary().end_seq;
    for (count, entry) in segment.keys().enumerate() {
        if seq_in_key(&entry?.key).is_some_and(|seq| positions.contains(&seq)) {
            return Ok(true);
        }
        if count % 1_024 == 0 {
            budget::pause();
        }
    }
    Ok(false)
}
