//! Goes through a segment's records in place: nothing is copied or counted for a record.

use std::{
    mem,
    ops::{ControlFlow, Range},
};

use base::{memory::Meter, sender::Sender};
use bytes::Bytes;
use proof::{
    leaf::Leaf,
    retention::Removed,
    stream_name::{SEQ_DIGITS, is_event, seq_digits},
};
use types::{Op, Seq, TimestampMs, error::Result};

use super::{
    Caching, KeptBlocks, Segment, StreamPart, Withheld,
    events::{KeptSenders, Run},
    record_block::{RecordBlockView, Row, ValuePlace},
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
    /// Who sent it; none unless the walk [lends senders](RecordWalk::lend_senders).
    pub sender: Sender<'a>,
    /// Whether a walk that ends here spares the next one loading the same block again.
    pub ends_block: bool,
    /// Set only in a walk that [lends removed records](RecordWalk::lend_removed). Their values are empty.
    pub removed: Option<Removed>,
}

impl LentRecord<'_> {
    /// The record's leaf; none if it has expired.
    #[must_use]
    pub fn leaf(&self) -> Option<Leaf> {
        let leaf = Leaf::of(self.op, self.seq, self.timestamp_ms, self.key, self.value);
        self.removed
            .map_or(Some(leaf), |removed| Some(Leaf { value_commit: removed.mark()?.value_sha256, ..leaf }))
    }
}

/// Visits ranges of records, and keeps the last blocks between them.
#[derive(Debug)]
pub struct RecordWalk<'a> {
    segment: &'a Segment,
    caching: Caching,
    /// The last block of keyed records.
    block: Option<(u32, Bytes)>,
    /// How blocks of events are read, and those that were.
    event_caching: Caching,
    pub(super) kept: KeptBlocks,
    /// The key of the event that is visited.
    key: Vec<u8>,
    /// None if the visitor does not want senders.
    senders: Option<KeptSenders>,
    lends_removed: bool,
    withholds: bool,
    pub(super) meter: Meter<'a>,
}

/// Whether a visitor has had enough.
type Visited = Result<ControlFlow<()>>;

impl<'a> RecordWalk<'a> {
    /// A walk that has loaded nothing yet.
    #[must_use]
    pub fn new(segment: &'a Segment, caching: Caching) -> Self {
        Self::with(segment, caching, KeptBlocks::default())
    }

    pub(super) const fn with(segment: &'a Segment, caching: Caching, kept: KeptBlocks) -> Self {
        Self {
            segment,
            caching,
            block: None,
            event_caching: caching,
            kept,
            key: Vec::new(),
            senders: None,
            lends_removed: false,
            withholds: true,
            meter: Meter::NONE,
        }
    }

    /// Makes the walk tell who sent each event.
    pub fn lend_senders(&mut self) -> &mut Self {
        self.senders.get_or_insert_default();
        self
    }

    /// Makes the walk show removed records, instead of failing at the first. A run of expired events is shown as its last one, without
    /// a time.
    pub const fn lend_removed(&mut self) -> &mut Self {
        self.lends_removed = true;
        self
    }

    /// Makes the walk show [`Withheld`] values, for what is derived from an edition's bytes alone.
    pub(crate) const fn lend_withheld(&mut self) -> &mut Self {
        self.withholds = false;
        self
    }

    /// Charges large values to `meter`.
    pub const fn metered(&mut self, meter: Meter<'a>) -> &mut Self {
        self.meter = meter;
        self
    }

    /// Runs one step of a long walk, with what its last step has `kept`. Only so many walks can keep a stripe. The others
    /// leave its blocks in the cache, whatever `caching` says.
    pub fn step<T>(
        segment: &'a Segment,
        caching: Caching,
        kept: &mut KeptBlocks,
        step: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if caching == Caching::Bypass && segment.has_streams() && kept.permit.is_none() {
            kept.permit = segment.cache.permit();
        }
        let mut walk = Self::with(segment, caching, mem::take(kept));
        if walk.kept.permit.is_none() {
            walk.event_caching = Caching::Fill;
        }
        let result = step(&mut walk);
        if walk.kept.permit.is_some() {
            *kept = walk.kept;
        }
        result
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
        let mut left = self.segment.numbers(range);
        while !left.is_empty() {
            let run = self.kept.first_run(self.segment, &left)?;
            let visited = match run.is_keyed() {
                true => self.visit_keyed(run, left.end, &mut visit)?,
                false => self.visit_events(run, (None, left.end), &mut visit)?,
            };
            if visited.is_break() {
                break;
            }
            left.start = run.end();
        }
        Ok(())
    }

    /// As [`RecordWalk::visit`], but only the keyless events of one of the segment's streams.
    ///
    /// # Errors
    /// As [`RecordWalk::visit`].
    pub fn visit_stream(
        &mut self,
        part: &StreamPart,
        range: Range<Seq>,
        mut visit: impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut left = self.segment.numbers_of(part, range);
        while let Some(run) = self.kept.first_run_of(self.segment, part.number, left.clone())?
            && self.visit_events(run, (Some(part.number), left.end), &mut visit)?.is_continue()
        {
            left.start = run.end();
        }
        Ok(())
    }

    #[inline]
    fn withheld_in(&self, run: Run) -> Option<&'a Withheld> {
        self.segment.withheld_among(run.first..run.end()).filter(|_| self.withholds)
    }

    /// Visits a run of keyless events of the kept stripe. The walk goes on up to `end`, in one `stream` or in all.
    pub(super) fn visit_events(
        &mut self,
        run: Run,
        (stream, end): (Option<u32>, u32),
        visit: &mut impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Visited {
        let withheld = self.withheld_in(run);
        let Self { segment, kept, key, event_caching, senders, lends_removed, .. } = self;
        key.clear();
        key.extend_from_slice(kept.prefix(segment, run.stream)?);
        let digits_at = key.len();
        key.resize(digits_at + SEQ_DIGITS, 0);
        let removals = segment.removals()?;
        if removals.has_stream(run.stream) {
            let (seq, removed) = (
                segment.seq_of(run.end() - 1),
                lent(Some(Removed::Expired), segment.seq_of(run.first), *lends_removed)?,
            );
            key[digits_at..].copy_from_slice(&seq_digits(seq));
            let (op, share_value, sender) = (Op::Put, &Bytes::new, Sender::None);
            return Ok(visit(&LentRecord {
                seq,
                op,
                timestamp_ms: 0,
                key,
                value: &[],
                share_value,
                sender,
                ends_block: false,
                removed,
            }));
        }
        let mut left = run.ordinals();
        while !left.is_empty() {
            let number = run.first + (left.start - run.ordinal);
            let first_seq = segment.summary().head.first_seq.plus(number.into());
            // The first cold block brings all that the walk needs of the stripe, in one request.
            if segment.stub().is_some() && !kept.has(left.start) {
                kept.load_ahead(segment, left.start, (stream, number..end), *event_caching).map_err(
                    |error| {
                        if senders.is_some() { segment.with_cold_senders(first_seq, error) } else { error }
                    },
                )?;
            }
            let (ordinals, block) = kept.block(segment, left.start, *event_caching)?;
            for (seq, ordinal) in (first_seq.0..).map(Seq).zip(left.start..left.end.min(ordinals.end)) {
                let (timestamp_ms, value) = block.event(ordinal - ordinals.start);
                key[digits_at..].copy_from_slice(&seq_digits(seq));
                let number = run.first + (ordinal - run.ordinal);
                let removed = removals.value(number).map(|value| value.removed());
                let removed = lent(removed.or_else(|| withheld?.mark(seq, value)), seq, *lends_removed)?;
                let value = if removed.is_some() { &value[..0] } else { value };
                let share_value = &|| block.share(value);
                let sender = match senders {
                    Some(senders) => senders.of(segment, number)?,
                    None => Sender::None,
                };
                if visit(&LentRecord {
                    seq,
                    op: Op::Put,
                    timestamp_ms,
                    key,
                    value,
                    share_value,
                    sender,
                    ends_block: false,
                    removed,
                })
                .is_break()
                {
                    return Ok(ControlFlow::Break(()));
                }
            }
            left.start = ordinals.end;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Visits a run of keyed records. The walk goes on up to `end`.
    fn visit_keyed(
        &mut self,
        run: Run,
        end: u32,
        visit: &mut impl FnMut(&LentRecord<'_>) -> ControlFlow<()>,
    ) -> Visited {
        let (segment, caching, removals) = (self.segment, self.caching, self.segment.removals()?);
        let (mut left, withheld) = (run.first..run.end(), self.withheld_in(run));
        while !left.is_empty() {
            let ordinal = run.ordinal + (left.start - run.first);
            let (number, first_slot, slots) = segment.record_block(ordinal)?;
            let block = match self.block.take() {
                Some((held, block)) if held == number => block,
                _ => segment
                    .block_with(number, caching)
                    .map_err(|error| segment.ahead(&(ordinal..ordinal + (end - left.start)), error))?,
            };
            let block = &self.block.insert((number, block)).1;
            let damaged = |what| segment.corrupt_block(number, what);
            let view = RecordBlockView::open(block).map_err(damaged)?;
            for (slot, record) in (first_slot..slots).zip(&mut left) {
                let seq = segment.summary().head.first_seq.plus(u64::from(record));
                let Row { op, timestamp_ms, key, value, .. } =
                    view.row(slot).ok_or_else(|| damaged("a record points outside its block"))?;
                let removed = removals.value(record).map(|value| value.removed());
                let large;
                let (owner, value) = match value {
                    ValuePlace::Inline(value) => (block, value),
                    ValuePlace::Block(value_block, bytes) => {
                        large = segment.large_value(seq, number, value_block, bytes, caching, self.meter)?;
                        (&large, &large[..])
                    }
                };
                let removed = lent(removed.or_else(|| withheld?.mark(seq, value)), seq, self.lends_removed)?;
                let value = if removed.is_some() { &value[..0] } else { value };
                let (share_value, ends_block) = (&|| owner.slice_ref(value), slot + 1 == slots);
                let sender = match &mut self.senders {
                    Some(senders) if is_event(op, key, seq) => senders.of(segment, record)?,
                    _ => Sender::None,
                };
                if visit(&LentRecord {
                    seq,
                    op,
                    timestamp_ms,
                    key,
                    value,
                    share_value,
                    sender,
                    ends_block,
                    removed,
                })
                .is_break()
                {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

#[inline]
fn lent(removed: Option<Removed>, seq: Seq, lends_removed: bool) -> Result<Option<Removed>> {
    match removed {
        Some(removed) if !lends_removed => Err(removed.error(seq)),
        removed => Ok(removed),
    }
}
