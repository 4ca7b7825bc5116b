//! Writes the next edition of a segment. The result depends on what is removed, and not on the editions in between.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
    ops::Range,
};

use base::threads::budget;
use proof::{
    Hash,
    stream_name::{is_event, own_prefix},
};
use types::error::{Code, Error, Result};

use super::{Removals, ToRemove, removals::RemovedValue};
use crate::segment::{
    Caching, EventBlock, Idempotency, KeptBlocks, Packing, Segment,
    block_index::Block,
    contents::Kind,
    events::{Run, SendersBuilder},
    idempotency::DROPPED_IDEMPOTENCY,
    output::Output,
    record_block::{RecordBlock, RecordBlockView, Row, ValuePlace},
    writer::archive,
};

impl Segment {
    /// Writes the segment without these records, and without those that it lacks already. `pins` are sizes of the tree whose
    /// roots stay provable. The caller verifies the result before anything is deleted. Blocks.
    #[doc(hidden)]
    pub fn write_edition(
        &self,
        records: &ToRemove,
        pins: &BTreeSet<u64>,
        idempotency: Idempotency,
        out: &mut impl Write,
    ) -> Result<()> {
        let rewrite = Rewrite::plan(self, records)?;
        let drops_idempotency = idempotency == Idempotency::Drop && self.has_idempotency();
        let listed = Removals::encode(&rewrite.streams, &rewrite.values);
        let number = self.edition_with(&Removals::open(&listed).unwrap_or_default())? as u32;
        if number <= self.edition() || self.is_salvaged() {
            return Err(Error::new(
                Code::Internal,
                format!(
                    "cannot rewrite {}: the segment is salvaged, or has nothing new to remove",
                    self.path.display()
                ),
            ));
        }
        let layout = self.file_layout(Packing::AsSealed)?;
        let mut file =
            Output::begin(self.summary().head.encode_with(self.has_streams(), number), layout.packing, out)?;
        for (number, at) in
            (0..).zip(&self.entries()?).filter(|(_, at)| !matches!(at.kind, Kind::Removals | Kind::Gaps))
        {
            budget::pause();
            match rewrite.changed(number, at)? {
                Some(block) => file.block(at.kind, at.first, &block)?,
                None if at.kind == Kind::Idempotency && drops_idempotency => {
                    file.block(at.kind, at.first, DROPPED_IDEMPOTENCY)?
                }
                None => {
                    let (codec, stored) = self.stored_block(self.source(), number, at, layout)?;
                    file.copy(at, codec, &stored)?;
                }
            }
        }
        let expired = rewrite.runs.iter().filter(|run| rewrite.streams.contains(&run.stream));
        file.block(Kind::Removals, 0, &listed)?;
        file.block(
            Kind::Gaps,
            0,
            &self.encode_gaps(expired.map(|run| run.first..run.end()).collect(), pins)?,
        )?;
        file.finish(self.summary())
    }
}

/// What the next edition lacks.
struct Rewrite<'a> {
    segment: &'a Segment,
    runs: Vec<Run>,
    streams: BTreeSet<u32>,
    values: BTreeMap<u32, RemovedValue>,
    /// Whether each keyless event is removed, and each keyed record, by their ordinals.
    events: Vec<bool>,
    keyed: Vec<bool>,
    /// The blocks of removed large values.
    value_blocks: BTreeSet<u32>,
    /// Whether each record keeps a sender.
    has_sender: Vec<bool>,
}

const fn indices(numbers: Range<u32>) -> Range<usize> {
    numbers.start as usize..numbers.end as usize
}

impl<'a> Rewrite<'a> {
    fn plan(segment: &'a Segment, records: &ToRemove) -> Result<Self> {
        let before = segment.removals()?;
        let mut rewrite = Self {
            segment,
            runs: segment.all_runs()?,
            streams: before.streams().collect(),
            values: BTreeMap::new(),
            events: vec![false; segment.keyless_events() as usize],
            keyed: Vec::new(),
            value_blocks: BTreeSet::new(),
            has_sender: vec![false; segment.summary().records() as usize],
        };
        for stream in &records.expired {
            rewrite.streams.extend(segment.stream(stream.prefix())?.map(|part| part.number));
        }
        rewrite.plan_events(&before, records)?;
        rewrite.plan_keyed(&before, records)?;
        Ok(rewrite)
    }

    fn plan_events(&mut self, before: &Removals, records: &ToRemove) -> Result<()> {
        let (segment, mut kept) = (self.segment, KeptBlocks::default());
        for run in self.runs.iter().filter(|run| !run.is_keyed()) {
            let removed = self.events.get_mut(indices(run.ordinals())).ok_or_else(|| segment.no_block())?;
            if self.streams.contains(&run.stream) {
                removed.fill(true);
                continue;
            }
            self.has_sender[indices(run.first..run.end())].fill(true);
            self.values.extend(before.values(run.first..run.end()).map(|value| (value.number, value)));
            for (seq, request) in records.erased.range(segment.seq_of(run.first)..segment.seq_of(run.end())) {
                let number = segment.number_of(*seq)?;
                let ordinal = kept.first_run(segment, &(number..number + 1))?.ordinal;
                let (ordinals, block) = kept.block(segment, ordinal, Caching::Bypass)?;
                let hash = Hash::of(block.event(ordinal - ordinals.start).1);
                self.values.entry(number).or_insert(RemovedValue { number, request: Some(*request), hash });
                removed[(number - run.first) as usize] = true;
            }
        }
        Ok(())
    }

    fn plan_keyed(&mut self, before: &Removals, records: &ToRemove) -> Result<()> {
        let segment = self.segment;
        let mut numbers = self.runs.iter().filter(|run| run.is_keyed()).flat_map(|run| run.first..run.end());
        for (block, _) in (0..).zip(segment.entries()?).filter(|(_, at)| at.kind == Kind::Records) {
            budget::pause();
            for (row, number) in rows(segment, block, &segment.load(block)?)?.zip(&mut numbers) {
                let (seq, earlier) = (segment.seq_of(number), before.value(number));
                let prefix = own_prefix(row.key, seq).filter(|_| is_event(row.op, row.key, seq));
                let part = prefix.map(|prefix| segment.stream(prefix)).transpose()?.flatten();
                let expires = part.is_some_and(|part| self.streams.contains(&part.number));
                let request = earlier.and_then(|value| value.request).or(records.erased.get(&seq).copied());
                self.has_sender[number as usize] = prefix.is_some() && !expires;
                if !*self.keyed.push_mut(expires || request.is_some()) {
                    continue;
                }
                let hash = match row.value {
                    ValuePlace::Inline(value) => earlier.map_or_else(|| Hash::of(value), |value| value.hash),
                    ValuePlace::Block(block, _) => {
                        self.value_blocks.insert(block);
                        Hash(*row.value_commitment.ok_or_else(|| segment.no_block())?)
                    }
                };
                self.values
                    .insert(number, RemovedValue { number, request: request.filter(|_| !expires), hash });
            }
        }
        Ok(())
    }

    /// The new bytes of a block; none if it stays as it is.
    fn changed(&self, number: u32, at: &Block) -> Result<Option<Vec<u8>>> {
        match at.kind {
            Kind::Value => Ok(self.value_blocks.contains(&number).then(Vec::new)),
            Kind::Events => self.events(number, at.first),
            Kind::Records => self.records(number, at.first),
            Kind::Senders => self.senders(at.first).map(Some),
            Kind::Pieces => self.pieces(at.first).map(Some),
            _ => Ok(None),
        }
    }

    fn events(&self, number: u32, first: u32) -> Result<Option<Vec<u8>>> {
        let removed = &self.events[indices(self.segment.event_block_of(first)?.1)];
        if !removed.contains(&true) {
            return Ok(None);
        }
        let block = EventBlock::decode(self.segment.load(number)?, removed.len());
        Ok(Some(block.map_err(|what| self.segment.corrupt_block(number, what))?.without(removed)))
    }

    fn records(&self, number: u32, first: u32) -> Result<Option<Vec<u8>>> {
        let slots = indices(first..first + self.segment.record_block(first)?.2 as u32);
        let Some(removed) = self.keyed.get(slots).filter(|removed| removed.contains(&true)) else {
            return Ok(None);
        };
        let mut block = RecordBlock::default();
        for (row, is_removed) in rows(self.segment, number, &self.segment.load(number)?)?.zip(removed) {
            block.push_row(&if *is_removed {
                Row { value: ValuePlace::Inline(&[]), value_commitment: None, ..row }
            } else {
                row
            });
        }
        archive(&block, Vec::new()).map(Some)
    }

    fn senders(&self, first: u32) -> Result<Vec<u8>> {
        let ((senders, numbers), mut kept) = (self.segment.senders(first)?, SendersBuilder::default());
        for (distance, _) in
            (0..).zip(&self.has_sender[indices(numbers)]).filter(|(_, has_sender)| **has_sender)
        {
            kept.push(distance, senders.at(distance));
        }
        Ok(kept.encode())
    }

    fn pieces(&self, rows_before: u32) -> Result<Vec<u8>> {
        let first = self.segment.stream_numbered(rows_before + 1)?.ok_or_else(|| self.segment.no_block())?;
        let mut block = Vec::new();
        for (part, mut hashes) in self.segment.pieces_from(&first)? {
            if self.streams.contains(&part.number) {
                hashes.pages.clear();
            }
            hashes.put(part.last_timestamp_ms, &mut block);
        }
        Ok(block)
    }
}

fn rows<'a>(
    segment: &Segment,
    number: u32,
    block: &'a [u8],
) -> Result<impl Iterator<Item = Row<'a>> + use<'a>> {
    let view = RecordBlockView::open(block).map_err(|what| segment.corrupt_block(number, what))?;
    Ok((0..).map_while(move |slot| view.row(slot)))
}
