//! Reads the windows of a search and shows their records to a [`Sink`]. Blocks, and waits for nothing.
//!
//! A unit loads all that it needs before it shows a record, and is dropped once it has. So a step that fails for a cold or
//! damaged block can run again, and no record is shown twice.

pub(super) mod driver;
pub(super) mod lanes;
mod rows;
pub(super) mod sink;
mod tables;

use std::{
    collections::VecDeque,
    ops::{ControlFlow, Range},
    sync::Arc,
    time::Duration,
};

use base::{
    access::{Purpose, ReadKind, Scope},
    memory::{Meter, Reservation, Share},
};
use bytes::Bytes;
use proof::stream_name::{is_stream_prefix, own_prefix};
use replication::transfer::repair::Repairs;
use search::{
    query::{Columns, Event, LabelSet, Matcher, Prefilter},
    table::Sieve,
};
use store::{
    sealed::ListedSegment,
    segment::{
        BlockRuns, Caching, EventBlock, EventRun, EventTimes, KeptBlocks, LentRecord, Segment, StripeSenders,
    },
};
use tokio::time::Instant;
use types::{
    ColdBlock, Op, Record, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use self::{
    lanes::{LaneSink, Pace},
    sink::{Candidate, Sink},
    tables::FromTable,
};
use super::{
    Searcher, Source, Stats, overlap,
    plan::{
        Planned, Planner, StreamPrefixes, Unit, Wants, Window, expired::Expired, segment::open_at,
        shared::Unfiltered,
    },
    stream_name,
    times::{Milliseconds, time_ns},
};
use crate::read::{OnErased, Reader, Wanted, detached};

/// A step ends with the first window after this many bytes: a few milliseconds.
const STEP_BYTES: u64 = 2 << 20;
/// A step ends within a window after this many.
const STEP_BYTES_MAX: u64 = 16 << 20;
/// A step ends within a block after this long, as with slow regular expressions.
const STEP_TIME_MAX: Duration = Duration::from_millis(50);
/// The clock is read each time the sink has taken this many bytes, or its matcher has done this much work.
const CLOCK_BYTES: usize = 16 << 10;
const CLOCK_WORK: u64 = 1_000_000;
/// What planning a window or running a unit counts as.
const OVERHEAD_BYTES: u64 = 8 << 10;

/// The most cold blocks of later windows that are fetched with those of the current one.
const AHEAD_BLOCKS_MAX: usize = 32;
/// The most windows and segments that are planned to find those blocks.
const AHEAD_PLANS_MAX: usize = 256;

/// Why a step has ended.
pub(super) enum Progress {
    /// There is more to read.
    Paused,
    /// All is read, or the sink is full.
    Done,
    /// The filters of these segments have to be fetched.
    NeedsFilters(Vec<Arc<ListedSegment>>),
    /// The next event needs this much of [`Scan::scratch`].
    NeedsMemory(usize),
    /// Lanes should read the next positions.
    WantsLanes,
}

/// When a step has to end.
struct Deadline {
    at: Instant,
    bytes: usize,
    work: u64,
    has_passed: bool,
}

impl Deadline {
    fn new() -> Self {
        Self { at: Instant::now() + STEP_TIME_MAX, bytes: 0, work: 0, has_passed: false }
    }

    /// Counts a line that the sink has taken.
    fn count(&mut self, line: &[u8], sink: &mut dyn Sink) {
        let work = sink.matcher().map_or(0, |matcher| matcher.work());
        let work = work + sink.columns().map_or(0, |columns| columns.work());
        self.bytes += line.len() + 1;
        if self.bytes >= CLOCK_BYTES || work >= self.work + CLOCK_WORK {
            (self.bytes, self.work) = (0, work);
            self.check();
        }
        self.has_passed |= sink.is_overfull();
    }

    fn check(&mut self) {
        self.has_passed = Instant::now() >= self.at;
    }
}

/// When the events of a block have arrived.
struct Arrivals<'a> {
    times: &'a EventTimes,
    /// A block's ranks count from its segment's first position, whose millisecond may have begun so many positions earlier.
    first_ms: TimestampMs,
    earlier: u64,
}

impl Arrivals<'_> {
    /// The time of a slot, in milliseconds and in nanoseconds.
    fn at(&self, slot: u32) -> (TimestampMs, i64) {
        let (timestamp_ms, rank) = self.times.at(slot);
        let earlier = if timestamp_ms == self.first_ms { self.earlier } else { 0 };
        (timestamp_ms, time_ns(timestamp_ms, u64::from(rank) + earlier))
    }
}

/// A search between two steps.
pub(super) struct Scan<S: ?Sized> {
    pub stats: Stats,
    pub wants: Wants,
    pub planner: Planner,
    /// Grows with every block, walk and plan that succeeds.
    pub work_bytes: u64,
    /// The scan is done with the window that brings its work to this.
    work_bytes_max: u64,
    pub pace: Pace,
    /// The memory for the fields of a large event, until the step ends.
    pub scratch: Reservation,
    /// How much of that the next event needs, if there was no room.
    lacking_bytes: Option<usize>,
    reader: Reader,
    repairs: Repairs,
    prefilter: Option<Arc<Prefilter>>,
    /// Made for the first table.
    sieve: Option<Box<Sieve>>,
    range: Range<Seq>,
    /// The current window, with the positions that it was planned for.
    current: Option<(Window, Range<Seq>)>,
    /// Windows that were planned to fetch their cold blocks ahead, or that lanes have read.
    ahead: VecDeque<Window>,
    ahead_blocks: usize,
    senders: Option<StripeSenders>,
    milliseconds: Milliseconds,
    kept: KeptBlocks,
    deadline: Deadline,
    audited: Audited,
    /// Last, so that the steps can run on a `Scan<dyn Sink>` and are compiled once.
    pub sink: S,
}

/// Names the streams that a scan reads in the audit log.
struct Audited {
    scope: Scope,
    purpose: Option<Purpose>,
    last: String,
}

impl Audited {
    fn note(&mut self, stream: &str) {
        if let Some(purpose) = self.purpose.filter(|_| self.last != stream) {
            stream.clone_into(&mut self.last);
            self.scope.note_stream(ReadKind::Scan, purpose, stream);
        }
    }
}

impl<S: Sink> Scan<S> {
    pub(super) fn new(searcher: &Searcher, wants: Wants, prefilter: Option<Arc<Prefilter>>, sink: S) -> Self {
        Self {
            sink,
            stats: Stats::default(),
            wants: Wants { unfiltered: Unfiltered::of(searcher), ..wants },
            planner: Planner::new(Expired::of(&searcher.reader)),
            work_bytes: 0,
            work_bytes_max: u64::MAX,
            pace: Pace::of(&searcher.reader),
            scratch: searcher.caller.reservation(Share::Fields),
            lacking_bytes: None,
            reader: searcher.reader.clone(),
            repairs: searcher.repairs.clone(),
            prefilter,
            sieve: None,
            range: Range::default(),
            current: None,
            ahead: VecDeque::new(),
            ahead_blocks: 0,
            senders: None,
            milliseconds: Milliseconds::default(),
            kept: KeptBlocks::default(),
            deadline: Deadline::new(),
            audited: Audited {
                scope: searcher.scope.clone(),
                purpose: searcher.purpose,
                last: String::new(),
            },
        }
    }
}

impl<S: Sink + ?Sized> Scan<S> {
    /// Begins to search these positions, and forgets what was planned.
    pub(super) fn start(&mut self, range: Range<Seq>) {
        self.pace.passed += self.passed();
        self.range = range.start..range.end.max(range.start);
        self.planner.start(self.range.clone());
        self.current = None;
        self.ahead.clear();
    }

    /// The positions whose windows are not closed yet.
    pub(super) fn left(&self) -> Range<Seq> {
        match self.current.as_ref().map(|(window, _)| window).or(self.ahead.front()) {
            Some(window) => {
                self.wants.order.starting_at(&self.range, self.wants.order.first(&window.positions))
            }
            None => self.planner.left.clone(),
        }
    }

    /// The number of positions of the range whose windows are closed.
    fn passed(&self) -> u64 {
        let passed = self.wants.order.before(&self.range, &self.left());
        passed.end.0 - passed.start.0
    }

    /// See [`Pace::round`].
    pub(super) fn round(&self) -> Option<(usize, u64)> {
        let expected = self.sink.expected_work(self.work_bytes);
        self.pace.round(&self.planner.left, self.passed(), self.work_bytes, expected)
    }

    /// A lane that reads a piece of this scan's positions, or as much of it as takes this work.
    pub(super) fn lane(
        &self,
        searcher: &Searcher,
        sink: LaneSink,
        piece: Range<Seq>,
        work: u64,
    ) -> Scan<LaneSink> {
        let mut lane = Scan::new(searcher, self.wants.clone(), self.prefilter.clone(), sink);
        (lane.planner, lane.pace) = (self.planner.for_lane(), Pace::ALONE);
        (lane.work_bytes_max, lane.ahead_blocks) = (work, AHEAD_BLOCKS_MAX);
        lane.start(piece);
        lane
    }

    /// Takes a lane's window, which begins with the first position that is not planned.
    pub(super) fn queue(&mut self, window: Window) {
        self.planner.left = self.wants.order.after(&self.planner.left, &window.positions);
        self.ahead.push_back(window);
    }

    /// Drops the windows from lanes, and frees their memory.
    pub(super) fn forget_lanes(&mut self) {
        if self.has_lane_windows() {
            self.start(self.left());
        }
    }

    /// Whether windows from lanes wait, with their memory.
    pub(super) fn has_lane_windows(&self) -> bool {
        self.current.iter().map(|(window, _)| window).chain(&self.ahead).any(|it| it.lane_memory.is_some())
    }
}

impl Scan<dyn Sink> {
    /// Reads for a few milliseconds.
    pub(super) fn step(&mut self, meter: Meter<'_>) -> Result<Progress> {
        let progress = self.read_until_deadline(meter);
        self.wants.source.end_step();
        self.sink.matcher().into_iter().for_each(Matcher::end_step);
        self.sink.columns().into_iter().for_each(Columns::end_step);
        self.sieve.iter_mut().for_each(|sieve| sieve.end_step());
        self.scratch.release();
        progress
    }

    fn read_until_deadline(&mut self, meter: Meter<'_>) -> Result<Progress> {
        let began = self.work_bytes;
        self.deadline = Deadline::new();
        loop {
            let worked = self.work_bytes - began;
            if let Some((mut window, planned)) = self.current.take() {
                if window.units.is_empty() {
                    if self.close(&window, &planned).is_break() {
                        return Ok(Progress::Done);
                    }
                    continue;
                }
                let ran =
                    self.run_unit(&mut window, meter).map_err(|error| self.with_blocks_ahead(&window, error));
                self.current = Some((window, planned));
                ran?;
                if let Some(bytes) = self.lacking_bytes.take() {
                    return Ok(Progress::NeedsMemory(bytes));
                }
                if worked >= STEP_BYTES_MAX || self.deadline.has_passed {
                    return Ok(Progress::Paused);
                }
            } else if self.ahead.is_empty() && self.planner.left.is_empty()
                || self.work_bytes >= self.work_bytes_max
            {
                return Ok(Progress::Done);
            } else if worked >= STEP_BYTES || self.deadline.has_passed {
                return Ok(Progress::Paused);
            } else if let Some(window) = self.ahead.pop_front() {
                let planned = window.positions.clone();
                (self.current, self.senders) = (Some((window, planned)), None);
            } else if self.round().is_some() {
                return Ok(Progress::WantsLanes);
            } else if let Some(segments) = self.plan()? {
                return Ok(Progress::NeedsFilters(segments));
            }
        }
    }

    /// Plans a little further; gives the segments whose filters it needs for that.
    fn plan(&mut self) -> Result<Option<Vec<Arc<ListedSegment>>>> {
        match self.planner.next(self.reader.state.sealed(), &self.wants)? {
            Planned::Window(window) => self.ahead.push_back(window),
            Planned::Skipped => {}
            Planned::NeedsFilters(segments) => return Ok(Some(segments)),
        }
        self.work_bytes += OVERHEAD_BYTES;
        self.deadline.check();
        Ok(None)
    }

    fn close(&mut self, window: &Window, planned: &Range<Seq>) -> ControlFlow<()> {
        let Window { positions, .. } = window;
        if positions != planned {
            self.ahead.clear();
            self.planner.left = self.wants.order.after(&self.range, positions);
            self.planner.shrink(positions.end.0 - positions.start.0);
        }
        let flow = self.sink.close(positions);
        if flow.is_break() {
            self.ahead_blocks = 0;
        }
        flow
    }

    fn run_unit(&mut self, window: &mut Window, meter: Meter<'_>) -> Result<()> {
        let within = window.positions.clone();
        let is_done = match window.units.last_mut() {
            Some(Unit::Block(block, prefixes)) => self.scan_block(block, prefixes, &within, meter)?,
            Some(Unit::Walk(left)) => self.walk(left, &within, meter)?,
            Some(Unit::Count { prefix, events, bytes }) => {
                self.audited.note(stream_name(prefix));
                self.sink.count(stream_name(prefix), *events, *bytes)?;
                self.deadline.count(prefix, &mut self.sink);
                true
            }
            Some(Unit::Found(found)) => {
                if within.contains(&found.seq) {
                    let candidate = found.candidate();
                    self.sink.take(&candidate)?;
                    self.deadline.count(candidate.event.line, &mut self.sink);
                }
                true
            }
            Some(Unit::Counted(counts)) => {
                if !self.sink.merge(counts) {
                    // The count is past a limit, and only reading tells which limit comes first.
                    window.positions = self.wants.order.head(&within, 0);
                    self.pace.stop();
                }
                self.deadline.check();
                true
            }
            None => true,
        };
        if is_done {
            window.units.pop();
        }
        self.sink.narrow(&mut window.positions);
        Ok(())
    }

    /// Scans the wanted runs of a block, until the deadline. Says whether that was all.
    fn scan_block(
        &mut self,
        wanted: &mut BlockRuns,
        prefixes: &StreamPrefixes,
        within: &Range<Seq>,
        meter: Meter<'_>,
    ) -> Result<bool> {
        wanted.runs.retain_mut(|run| {
            *run = run.within(within);
            !run.slots.is_empty()
        });
        let Some(any) = wanted.runs.first().map(|run| run.first) else { return Ok(true) };
        let segment = open_at(self.reader.state.sealed(), any)?;
        let keeps_erased = self.reader.on_removed.erased == OnErased::Mark;
        segment.drop_removed(wanted, keeps_erased)?;
        // Tables and prefilters rely on checksums. In a segment that is known to be damaged, each block has to pass its hash.
        let is_trusted = !self.repairs.is_damaged(segment.summary().id());
        // A table does not know which of its events are shown as erased.
        let from_table = match keeps_erased || !is_trusted {
            true => FromTable::Nothing,
            false if let Some(is_done) = self.cut_rows(&segment, wanted, prefixes, meter)? => {
                return Ok(is_done);
            }
            false => self.scan_table(&segment, wanted, prefixes, meter)?,
        };
        let mut skipped = Stats::default();
        let block = match (from_table, &self.prefilter) {
            (FromTable::Done(is_done), _) => return Ok(is_done),
            (FromTable::Decoded(block), _) => Some(block),
            (FromTable::Nothing, Some(prefilter)) if is_trusted => segment
                .load_events_if(wanted, |block, runs| {
                    skip_to_literal(prefilter, block, runs, &mut skipped)
                })?,
            (FromTable::Nothing, _) => Some(segment.load_events(wanted)?),
        };
        self.stats.add(skipped);
        let Some(block) = block else {
            self.work_bytes += skipped.bytes + 8 * OVERHEAD_BYTES;
            return Ok(true);
        };
        let arrivals = self.arrivals(&segment, any, block.times(), meter)?;
        self.work_bytes += block.memory_bytes() as u64 + OVERHEAD_BYTES;
        for (done, run) in wanted.runs.iter_mut().enumerate() {
            let (stream, mut left) = (stream_name(&prefixes[&run.stream]), run.slots.clone());
            while !left.is_empty() && !self.deadline.has_passed {
                if let Some(prefilter) = &self.prefilter {
                    let offset = prefilter.find(block.values(left.clone()));
                    left.start =
                        offset.and_then(|offset| block.slot_at(left.clone(), offset)).unwrap_or(left.end);
                    if left.is_empty() {
                        break;
                    }
                }
                let seq = run.first.plus((left.start - run.slots.start).into());
                let (timestamp_ms, time_ns) = arrivals.at(left.start);
                let sender = self.senders.as_ref().map_or(&[][..], |senders| senders.of(seq));
                let line = block.values(left.start..left.start + 1);
                let line = if keeps_erased { segment.unless_withheld(seq, line) } else { line };
                let event = Event { stream, seq: seq.0, sender, line };
                self.audited.note(stream);
                self.sink.take(&Candidate { event, timestamp_ms, time_ns, record: None })?;
                self.deadline.count(event.line, &mut self.sink);
                left.start += 1;
            }
            let passed = run.slots.start..left.start;
            self.stats.bytes += block.values(passed.clone()).len() as u64;
            self.stats.lines += passed.len() as u64;
            if !left.is_empty() {
                (run.first, run.slots) = (run.first.plus(passed.len() as u64), left);
                wanted.runs.drain(..done);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Loads what the events of a block need beside it: their senders, and their exact times. `any` is the position of one.
    fn arrivals<'a>(
        &mut self,
        segment: &Segment,
        any: Seq,
        times: &'a EventTimes,
        meter: Meter<'_>,
    ) -> Result<Arrivals<'a>> {
        if self.wants.senders && self.senders.is_none() {
            self.senders = Some(segment.stripe_senders(any)?);
        }
        let (first_seq, first_ms) = (segment.summary().head.first_seq, segment.summary().first_timestamp_ms);
        let earlier = match self.wants.exact_times && times.has(first_ms) {
            true => self.milliseconds.rank(&self.reader, first_seq, first_ms, meter)?,
            false => 0,
        };
        Ok(Arrivals { times, first_ms, earlier })
    }

    /// Reads the first records of `left` by position. Says whether that was all.
    fn walk(&mut self, left: &mut Range<Seq>, within: &Range<Seq>, meter: Meter<'_>) -> Result<bool> {
        *left = overlap(left, within);
        if left.is_empty() {
            return Ok(true);
        }
        let Self { reader, wants, prefilter, kept, .. } = self;
        let wanted = match &wants.source {
            Source::Stream(stream) => Wanted::Stream(stream),
            Source::Prefix(prefix) => Wanted::Prefix(prefix),
            Source::Streams(..) | Source::Nothing => Wanted::Prefix(b""),
        };
        let (mut records, mut stats, mut streams) = (Vec::new(), self.stats, LastStream::default());
        let next = reader.walk(wanted, left.clone(), Caching::Bypass, kept, meter, |record| {
            if !matches!(wants.source, Source::Streams(..)) || streams.is_wanted(&wants.source, record) {
                (stats.bytes, stats.lines) = (stats.bytes + record.value.len() as u64, stats.lines + 1);
                if prefilter.as_ref().is_none_or(|prefilter| prefilter.find(record.value).is_some()) {
                    records.push(detached(record));
                }
            }
            ControlFlow::Continue(())
        })?;
        streams.error.map_or(Ok(()), Err)?;
        if next <= left.start {
            let why = format!("the record at position {} is not on this node: retry", left.start);
            return Err(Error::new(Code::Unavailable, why));
        }
        let details = records.iter().map(|record| self.details(record, meter)).collect::<Result<Vec<_>>>()?;

        self.work_bytes += stats.bytes - self.stats.bytes + 16 * OVERHEAD_BYTES;
        (self.stats, left.start) = (stats, next);
        for (record, (rank, sender)) in records.iter().zip(details) {
            let Record { seq, op, timestamp_ms, ref key, ref value } = *record;
            let stream = event_prefix(op, key, seq).map_or("", stream_name);
            self.audited.note(stream);
            if self.wants.counts_only && !(self.wants.reads_labelled && LabelSet::is_in(value)) {
                self.sink.count(stream, 1, value.len() as u64)?;
            } else {
                let bytes = self.sink.matcher().map_or(0, |matcher| matcher.scratch_bytes(value.len()));
                let bytes =
                    bytes + self.sink.columns().map_or(0, |columns| columns.scratch_bytes(value.len()));
                if !self.scratch.try_cover(bytes) {
                    (self.lacking_bytes, left.start) = (Some(bytes), seq);
                    break;
                }
                let event = Event { stream, seq: seq.0, sender: &sender, line: value };
                let time_ns = time_ns(timestamp_ms, rank);
                self.sink.take(&Candidate { event, timestamp_ms, time_ns, record: Some(record) })?;
            }
            self.deadline.count(value, &mut self.sink);
            if self.deadline.has_passed {
                left.start = seq.plus(1);
                break;
            }
        }
        Ok(left.is_empty())
    }

    /// The rank and the sender of a record that was read by position, as far as the search wants them.
    fn details(&mut self, record: &Record, meter: Meter<'_>) -> Result<(u64, Bytes)> {
        let rank = match self.wants.exact_times {
            true => self.milliseconds.rank(&self.reader, record.seq, record.timestamp_ms, meter)?,
            false => 0,
        };
        Ok((rank, if self.wants.senders { self.reader.sender(record.seq)? } else { Bytes::new() }))
    }

    /// Adds the blocks that come next to the error of a cold block: those of its window, and more with each download.
    fn with_blocks_ahead(&mut self, window: &Window, error: Error) -> Error {
        if error.cold_blocks().is_empty() || !window.is_cold {
            return error;
        }
        let mut blocks: Vec<_> = error.cold_blocks().iter().copied().chain(cold_blocks(window)).collect();
        let wanted = blocks.len() + self.ahead_blocks;
        self.ahead_blocks = (2 * self.ahead_blocks + 4).min(AHEAD_BLOCKS_MAX);
        let mut next = 0;
        for _ in 0..AHEAD_PLANS_MAX {
            if blocks.len() >= wanted {
                break;
            } else if let Some(later) = self.ahead.get(next) {
                blocks.extend(cold_blocks(later));
                next += 1;
            } else if self.planner.left.is_empty()
                || self.round().is_some()
                || !matches!(self.plan(), Ok(None))
            {
                // Lanes begin where the plan ends. What keeps the plan from going on is met again in its turn.
                break;
            }
        }
        Error::cold(blocks)
    }
}

/// Drops the events of a block before the first that the prefilter passes. Says whether there is one.
fn skip_to_literal(
    prefilter: &Prefilter,
    block: &EventBlock,
    runs: &mut Vec<EventRun>,
    skipped: &mut Stats,
) -> bool {
    let first = runs.iter_mut().position(|run| {
        let offset = prefilter.find(block.values(run.slots.clone()));
        let slot =
            offset.and_then(|offset| block.slot_at(run.slots.clone(), offset)).unwrap_or(run.slots.end);
        let passed = run.slots.start..slot;
        skipped.bytes += block.values(passed.clone()).len() as u64;
        skipped.lines += passed.len() as u64;
        (run.first, run.slots.start) = (run.first.plus(passed.len() as u64), slot);
        !run.slots.is_empty()
    });
    runs.drain(..first.unwrap_or(runs.len()));
    first.is_some()
}

/// The blocks that a window needs from the archive, in the order of their use.
fn cold_blocks(window: &Window) -> impl Iterator<Item = ColdBlock> {
    let blocks = window.units.iter().rev().filter_map(|unit| match unit {
        Unit::Block(wanted, _) => wanted
            .runs
            .iter()
            .any(|run| !run.within(&window.positions).slots.is_empty())
            .then_some(wanted.block),
        _ => None,
    });
    window.senders.into_iter().chain(blocks).filter(|_| window.is_cold)
}

/// The name and slash of the stream that a record is an event of.
pub(super) fn event_prefix(op: Op, key: &[u8], seq: Seq) -> Option<&[u8]> {
    own_prefix(key, seq).filter(|prefix| op == Op::Put && is_stream_prefix(prefix))
}

/// Asks the selector once for a run of events of one stream.
#[derive(Default)]
struct LastStream {
    prefix: Vec<u8>,
    is_wanted: bool,
    /// Why the selector could not say; the walk is then of no use.
    error: Option<Error>,
}

impl LastStream {
    fn is_wanted(&mut self, source: &Source, record: &LentRecord<'_>) -> bool {
        let Some(prefix) = event_prefix(record.op, record.key, record.seq) else { return false };
        if self.prefix != prefix && self.error.is_none() {
            let is_wanted = source.has_stream(prefix);
            (self.prefix, self.is_wanted) = (prefix.to_vec(), is_wanted == Ok(true));
            self.error = is_wanted.err();
        }
        self.is_wanted
    }
}
