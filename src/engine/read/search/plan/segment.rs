//! The windows of a search within one segment.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use proof::stream_name::{SEQ_DIGITS, StreamName};
use search::piece_filter::Candidates;
use store::{
    sealed::Sealed,
    segment::{Caching, Segment, StreamPart},
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{StreamPrefixes, Unit, Wants, Window};
use crate::read::{
    events::{lost_records, positions},
    search::{Order, overlap, stream_name},
};

/// What a search knows of the segment that it is in. It holds no file: a repair or an eviction may replace that.
#[derive(Debug)]
pub(in crate::read::search) struct SegmentPlan {
    /// The segment's positions that are searched.
    pub positions: Range<Seq>,
    /// Whether its events are counted without being read.
    pub counts_only: bool,
    /// None where the segment is read by position.
    streams: Option<Streams>,
    candidates: Option<Candidates>,
    /// Positions of a salvaged segment at which wanted records may have been.
    lost: Vec<Range<Seq>>,
}

/// The wanted streams of a version 2 segment.
#[derive(Debug)]
struct Streams {
    parts: Vec<StreamPart>,
    numbers: Vec<u32>,
    prefixes: StreamPrefixes,
    /// The events that are too large for a block of events, in order, each with its stream's name and slash.
    large: Vec<(Seq, Bytes)>,
}

impl Streams {
    fn of(segment: &Segment, wants: &Wants, within: &Range<Seq>) -> Result<Self> {
        let mut parts = wants.source.parts(segment)?;
        if let Some(counted) = &wants.counted {
            parts.retain(|part| !counted.has(stream_name(&part.prefix)));
        }
        let mut large = Vec::new();
        for part in parts.iter().filter(|part| part.events > part.keyless) {
            let Some(stream) = StreamName::of_prefix(&part.prefix) else { continue };
            for seq in positions(segment, &stream, within.clone(), Caching::Fill)? {
                large.push((seq?, part.prefix.clone()));
            }
        }
        large.sort_unstable_by_key(|(seq, _)| *seq);
        let prefixes: BTreeMap<_, _> = parts.iter().map(|part| (part.number, part.prefix.clone())).collect();
        Ok(Self { parts, numbers: prefixes.keys().copied().collect(), prefixes: Arc::new(prefixes), large })
    }
}

impl SegmentPlan {
    pub(in crate::read::search) fn new(
        segment: &Segment,
        wants: &Wants,
        positions: Range<Seq>,
        events_only: bool,
        candidates: Option<Candidates>,
    ) -> Result<Self> {
        let streams = (events_only && segment.has_streams())
            .then(|| Streams::of(segment, wants, &positions))
            .transpose()?;
        // A lost block fails when it is read, but the key table of a salvaged segment does not name its lost records.
        let has_keyed = |streams: &Streams| streams.parts.iter().any(|part| part.events > part.keyless);
        let loss = segment.loss()?.filter(|_| streams.as_ref().is_none_or(has_keyed));
        Ok(Self {
            positions,
            counts_only: wants.counts_only,
            streams,
            candidates,
            lost: loss.map(|loss| loss.keyed).unwrap_or_default(),
        })
    }

    /// The window that `left` begins with. `left` is not empty, and all of this segment.
    pub(in crate::read::search) fn window(
        &self,
        sealed: &Sealed,
        wants: &Wants,
        left: Range<Seq>,
        walk_positions: u64,
    ) -> Result<Window> {
        let left = self.before_loss(wants.order, left)?;
        let Some(streams) = &self.streams else { return Ok(self.walk(wants.order, left, walk_positions)) };
        if streams.parts.is_empty() {
            return Ok(Window::new(left, Vec::new()));
        }
        let first = wants.order.first(&left);
        let segment = open_at(sealed, first)?;
        let summary = segment.summary();
        let count = |prefix: &Bytes, events: u64| {
            let key_bytes = (prefix.len() + SEQ_DIGITS) as u64;
            let bytes = (summary.raw_bytes / summary.records()).saturating_sub(key_bytes) * events;
            Unit::Count { prefix: prefix.clone(), events, bytes }
        };
        if self.counts_only
            && left == (summary.head.first_seq..summary.end_seq)
            && segment.all_removed()?.erased.is_empty()
            && !segment.withholds_any(left.clone())
        {
            let units = streams.parts.iter().map(|part| count(&part.prefix, part.events.into()));
            return Ok(Window::new(left, units.collect()));
        }

        let positions = overlap(&left, &segment.stripe_around(first)?);
        let keyless = self.candidates.as_ref().map(|candidates| &candidates.keyless[..]);
        let mut blocks = segment.blocks_of(&streams.numbers, positions.clone(), keyless)?;
        let large = &streams.large[streams.large.partition_point(|(seq, _)| *seq < positions.start)..];
        let large = large.iter().take_while(|(seq, _)| *seq < positions.end);
        if self.counts_only {
            blocks.iter_mut().try_for_each(|block| segment.drop_removed(block, false))?;
            let runs = blocks.iter().flat_map(|block| &block.runs);
            let units = runs.map(|run| count(&streams.prefixes[&run.stream], run.slots.len() as u64));
            let mut units = Vec::from_iter(units);
            for (seq, prefix) in large {
                let is_kept = segment.lacks(*seq)?.is_none() && !segment.withholds_any(*seq..seq.plus(1));
                units.extend(is_kept.then(|| count(prefix, 1)));
            }
            return Ok(Window::new(positions, units));
        }

        // The units that hold the first results come first, so that a small limit spares the others.
        let mut units: Vec<(Range<Seq>, Unit)> = Vec::new();
        for block in blocks {
            let firsts = || block.runs.iter().map(|run| run.first);
            let ends = firsts().min().unwrap_or(first)..firsts().max().unwrap_or(first);
            units.push((ends, Unit::Block(block, Arc::clone(&streams.prefixes))));
        }
        for event in large.map(|(seq, _)| *seq..seq.plus(1)) {
            units.extend(self.keyed_within(&event).map(|event| (event.clone(), Unit::Walk(event))));
        }
        match wants.order {
            Order::Ascending => units.sort_by_key(|(ends, _)| std::cmp::Reverse(ends.start)),
            Order::Descending => units.sort_by_key(|(ends, _)| ends.end),
        }
        Ok(Window {
            senders: (wants.senders && !units.is_empty())
                .then(|| segment.senders_block(first))
                .transpose()?,
            units: units.into_iter().map(|(_, unit)| unit).collect(),
            is_cold: segment.stub().is_some(),
            lane_memory: None,
            positions,
        })
    }

    /// The window of a segment that is read by position.
    fn walk(&self, order: Order, left: Range<Seq>, walk_positions: u64) -> Window {
        let candidates = match order {
            Order::Ascending => self.keyed_within(&left).next(),
            Order::Descending => self.keyed_within(&left).last(),
        };
        let Some(candidates) = candidates else { return Window::new(left, Vec::new()) };
        let positions = order.head(&candidates, walk_positions);
        Window::new(positions.clone(), vec![Unit::Walk(positions)])
    }

    /// The parts of a range in which the filters leave keyed records that may match.
    fn keyed_within(&self, range: &Range<Seq>) -> impl Iterator<Item = Range<Seq>> {
        let all = std::slice::from_ref(&self.positions);
        let keyed = self.candidates.as_ref().map_or(all, |candidates| &candidates.keyed);
        let keyed = keyed[keyed.partition_point(|keyed| keyed.end <= range.start)..].iter();
        keyed.take_while(|keyed| keyed.start < range.end).map(|keyed| overlap(keyed, range))
    }

    /// The part of `left` that comes before any lost record.
    fn before_loss(&self, order: Order, mut left: Range<Seq>) -> Result<Range<Seq>> {
        let first = order.first(&left);
        for lost in &self.lost {
            if lost.contains(&first) {
                return Err(lost_records(lost));
            } else if first < lost.start {
                left.end = left.end.min(lost.start);
            } else {
                left.start = left.start.max(lost.end);
            }
        }
        Ok(left)
    }
}

/// The segment of a position that is known to be sealed.
pub(in crate::read::search) fn open_at(sealed: &Sealed, seq: Seq) -> Result<Arc<Segment>> {
    let gone =
        || Error::new(Code::Unavailable, format!("the segment of position {seq} is not on this node: retry"));
    sealed.open_at(seq)?.ok_or_else(gone)
}
