//! Cuts the positions of a search into windows, and leaves out the segments that cannot match.
//!
//! A window is what is read before its results are put in order: a stripe of a version 2 segment, else a few thousand
//! positions.

pub(super) mod expired;
pub(super) mod segment;
mod segments;
pub(super) mod shared;
pub(super) mod unsealed;
pub(super) mod zones;

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use base::memory::Reservation;
use bytes::Bytes;
use proof::stream_name::StreamName;
use search::{
    piece_filter::{Candidates, ColumnStreams, Lookup, Plan},
    query::Selector,
};
use store::{
    sealed::{ListedSegment, Sealed, may_have_keyed_events},
    segment::BlockRuns,
};
use types::{ColdBlock, SegmentId, Seq, error::Result, is_hidden_key};

use self::{expired::Expired, segment::SegmentPlan, shared::Unfiltered};
use super::{Order, Source, count::LaneCounts, labels, overlap, scan::lanes::Found};

/// The positions of a window that is read by position: at first, and at most.
const WALK_POSITIONS: (u64, u64) = (256, 4_096);

/// Segments whose filters are fetched from the archive at once.
const REMOTE_FILTERS_MAX: usize = 16;

/// The names and slashes of a segment's wanted streams, by their numbers.
pub(super) type StreamPrefixes = Arc<BTreeMap<u32, Bytes>>;

/// A piece of work that succeeds or fails as a whole.
#[derive(Debug)]
pub(super) enum Unit {
    /// A block of keyless events.
    Block(BlockRuns, StreamPrefixes),
    /// Records that are read by position.
    Walk(Range<Seq>),
    /// Events that are counted without being read. `bytes` is an estimate.
    Count { prefix: Bytes, events: u64, bytes: u64 },
    /// A match that a lane has read.
    Found(Box<Found>),
    /// What a lane has counted in the whole window.
    Counted(Box<LaneCounts>),
}

/// Positions whose results are put in order together.
#[derive(Debug)]
pub(super) struct Window {
    pub positions: Range<Seq>,
    /// The next unit is the last one.
    pub units: Vec<Unit>,
    /// Whether the blocks are in the archive.
    pub is_cold: bool,
    /// The block of senders, if the search needs it.
    pub senders: Option<ColdBlock>,
    /// The memory of the units, if a lane has read this window.
    pub lane_memory: Option<Reservation>,
}

impl Window {
    pub(super) fn new(positions: Range<Seq>, units: Vec<Unit>) -> Self {
        Self { positions, units, is_cold: false, senders: None, lane_memory: None }
    }
}

/// What a search wants of the records that it passes.
#[derive(Clone, Debug)]
pub(super) struct Wants {
    pub source: Source,
    pub order: Order,
    /// What the filters are asked; none if they cannot skip.
    pub pieces: Option<Arc<Plan>>,
    pub unfiltered: Unfiltered,
    /// Whether the number of events in each stream suffices.
    pub counts_only: bool,
    /// Whether that is so only for plain events. `pieces` then asks for the others.
    pub reads_labelled: bool,
    /// Whether such a count names a label that OpenTelemetry's events can have.
    pub reads_otlp_labels: bool,
    /// The selector, if it asks about labels.
    pub labels: Option<Selector>,
    /// The streams that are left out, because their columns have counted them.
    pub counted: Option<Arc<ColumnStreams>>,
    pub senders: bool,
    pub exact_times: bool,
}

impl Wants {
    /// All records of a source in order, without details.
    pub(super) const fn of(source: Source) -> Self {
        Self {
            source,
            order: Order::Ascending,
            pieces: None,
            unfiltered: Unfiltered::NONE,
            counts_only: false,
            reads_labelled: false,
            reads_otlp_labels: false,
            labels: None,
            counted: None,
            senders: false,
            exact_times: false,
        }
    }
}

/// What planning has come to.
pub(super) enum Planned {
    Window(Window),
    /// Positions were left out.
    Skipped,
    /// The filters of these segments are in the archive: see [`Planner::set_fetched`].
    NeedsFilters(Vec<Arc<ListedSegment>>),
}

/// Makes the windows of a search, one after another.
#[derive(Debug, Default)]
pub(super) struct Planner {
    /// The positions that are in no window yet.
    pub left: Range<Seq>,
    /// What remote filters have said; none means that the segment is scanned.
    fetched: BTreeMap<SegmentId, Option<Candidates>>,
    /// From the first to the last of those segments.
    pub fetched_positions: Range<Seq>,
    segment: Option<SegmentPlan>,
    walk_positions: u64,
    expired: Expired,
}

impl Planner {
    pub(super) fn new(expired: Expired) -> Self {
        Self { expired, ..Self::default() }
    }

    /// Begins with these positions. What was fetched still holds.
    pub(super) fn start(&mut self, left: Range<Seq>) {
        (self.left, self.segment, self.walk_positions) = (left, None, WALK_POSITIONS.0);
    }

    /// A planner for a lane, which knows what this one has found out.
    pub(super) fn for_lane(&self) -> Self {
        Self { fetched: self.fetched.clone(), ..Self::new(self.expired) }
    }

    /// Takes what the remote filters of these segments have said.
    pub(super) fn set_fetched(&mut self, segments: &[Arc<ListedSegment>], fetched: Vec<Option<Candidates>>) {
        let positions = segments.iter().map(|segment| positions_of(segment));
        self.fetched_positions =
            positions.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or_default();
        self.fetched = segments.iter().map(|segment| segment.summary().id()).zip(fetched).collect();
    }

    /// Says that only `kept` positions of a window were of use. Newest first, a walk reads all of its window to find that out.
    pub(super) fn shrink(&mut self, kept: u64) {
        self.walk_positions = kept.clamp(1, WALK_POSITIONS.1);
    }

    /// Plans the first of the positions that are left, which are not none. After an error nothing has changed.
    pub(super) fn next(&mut self, sealed: &Sealed, wants: &Wants) -> Result<Planned> {
        let first = wants.order.first(&self.left);
        if matches!(wants.source, Source::Nothing) {
            return Ok(self.skip(wants, &self.left.clone()));
        }
        let window = if let Some(plan) = self.segment.as_ref().filter(|plan| plan.positions.contains(&first))
        {
            plan.window(sealed, wants, overlap(&self.left, &plan.positions), self.walk_positions)?
        } else {
            let segments = sealed.segments();
            let at = segments.partition_point(|segment| segment.summary().end_seq <= first);
            if at < segments.len() {
                return self.enter(sealed, wants, &segments, at);
            }
            let unsealed = segments.last().map_or(Seq(0), |last| last.summary().end_seq)..self.left.end;
            let positions = wants.order.head(&overlap(&self.left, &unsealed), self.walk_positions);
            Window::new(positions.clone(), vec![Unit::Walk(positions)])
        };
        self.walk_positions = (2 * self.walk_positions).min(WALK_POSITIONS.1);
        self.left = wants.order.after(&self.left, &window.positions);
        Ok(Planned::Window(window))
    }

    fn skip(&mut self, wants: &Wants, positions: &Range<Seq>) -> Planned {
        self.left = wants.order.after(&self.left, positions);
        Planned::Skipped
    }

    /// Skips the segment at `at`, perhaps with others, or opens it.
    fn enter(
        &mut self,
        sealed: &Sealed,
        wants: &Wants,
        segments: &[Arc<ListedSegment>],
        at: usize,
    ) -> Result<Planned> {
        let (listed, flags) = (&segments[at], segments[at].flags());
        let positions = overlap(&self.left, &positions_of(listed));
        let has_events = flags.has_streams || flags.is_salvaged || may_have_keyed_events(segments, at);
        // Filters and blocks of events know nothing of other records.
        let events_only = match &wants.source {
            Source::Prefix(prefix) => {
                flags.has_streams && !flags.has_client_keys && !flags.is_salvaged && !is_hidden_key(prefix)
            }
            _ if !has_events => return Ok(self.skip(wants, &positions)),
            _ => true,
        };
        if let Source::Stream(stream) = &wants.source
            && let Some(without) = self.without_stream(sealed, stream, wants.order, &segments[..=at])?
        {
            return Ok(self.skip(wants, &without));
        }
        if events_only && let Some(expired) = self.expired_run(sealed, wants, segments, at)? {
            return Ok(self.skip(wants, &expired));
        }
        if let Some(selector) = &wants.labels
            && labels::rules_out(sealed, listed, &wants.source, selector)?
        {
            return Ok(self.skip(wants, &positions));
        }
        let may_read = wants.counts_only && wants.reads_labelled;
        let has_labels = if may_read { labels::has_labelled(sealed, listed, wants)? } else { None };
        let mut candidates = match wants
            .pieces
            .as_ref()
            .filter(|_| events_only && !flags.is_salvaged && has_labels.is_none())
            .filter(|_| !wants.unfiltered.has(listed))
        {
            None => None,
            Some(pieces) => match self.fetched.get(&listed.summary().id()) {
                Some(fetched) => fetched.clone(),
                None => match sealed.candidates(listed, pieces) {
                    Lookup::Scan => None,
                    Lookup::Only(candidates) => Some(candidates),
                    Lookup::Remote => {
                        return self.remote(sealed, wants, pieces, segments, at).map(Planned::NeedsFilters);
                    }
                },
            },
        };
        let is_ruled_out =
            candidates.as_ref().is_some_and(|found| found.keyless.is_empty() && found.keyed.is_empty());
        if may_read {
            candidates = None;
        } else if is_ruled_out {
            return Ok(self.skip(wants, &positions));
        }
        let plan = self.segment.insert(SegmentPlan::new(
            &*listed.open()?,
            wants,
            positions,
            events_only,
            candidates,
        )?);
        plan.counts_only &= !(may_read && has_labels.unwrap_or(!is_ruled_out));
        Ok(Planned::Skipped)
    }

    /// The positions of the segments from `at` on, in the search's order, whose wanted events have all expired. None if that at
    /// `at` may have one.
    fn expired_run(
        &mut self,
        sealed: &Sealed,
        wants: &Wants,
        segments: &[Arc<ListedSegment>],
        at: usize,
    ) -> Result<Option<Range<Seq>>> {
        let (mut run, mut next) = (None::<Range<Seq>>, Some(at));
        while let Some((number, listed)) = next.and_then(|next| Some((next, segments.get(next)?))) {
            let positions = overlap(&self.left, &positions_of(listed));
            if positions.is_empty() || !self.expired.covers(sealed, &wants.source, listed)? {
                break;
            }
            let so_far = run.unwrap_or(positions.clone());
            run = Some(so_far.start.min(positions.start)..so_far.end.max(positions.end));
            next = step_from(number, 1, wants.order);
        }
        Ok(run)
    }

    /// Positions from the last of `segments` on, in `order`, that have no event of the stream. None if that segment may have
    /// one.
    fn without_stream(
        &self,
        sealed: &Sealed,
        stream: &StreamName,
        order: Order,
        segments: &[Arc<ListedSegment>],
    ) -> Result<Option<Range<Seq>>> {
        let start_of = |at: usize| segments[at].summary().head.first_seq.max(self.left.start);
        let last = segments.len() - 1;
        let end = segments[last].summary().end_seq.min(self.left.end);
        let next = sealed.skip_to_stream(stream, start_of(last))?;
        if next < end {
            return Ok(None);
        }
        if order == Order::Ascending {
            return Ok(Some(start_of(last)..next));
        }
        // The index is read forwards only, so the stream's last segment before `end` is found by bisection.
        let (mut low, mut high) = (0, last);
        while low < high {
            let middle = low.midpoint(high);
            if sealed.skip_to_stream(stream, start_of(middle))? < end {
                low = middle + 1
            } else {
                high = middle
            }
        }
        Ok(Some(start_of(high)..end))
    }

    /// The segment at `at`, and the next ones whose filters the search will need from the archive.
    fn remote(
        &mut self,
        sealed: &Sealed,
        wants: &Wants,
        pieces: &Plan,
        segments: &[Arc<ListedSegment>],
        at: usize,
    ) -> Result<Vec<Arc<ListedSegment>>> {
        let mut remote = vec![Arc::clone(&segments[at])];
        for distance in 1..REMOTE_FILTERS_MAX {
            let next = step_from(at, distance, wants.order);
            let Some(listed) = next.and_then(|next| segments.get(next)) else { break };
            let positions = overlap(&self.left, &positions_of(listed));
            let is_wanted = match &wants.source {
                _ if positions.is_empty() => break,
                source if self.expired.covers(sealed, source, listed)? => false,
                Source::Stream(stream) => sealed.skip_to_stream(stream, positions.start)? < positions.end,
                _ => true,
            };
            if is_wanted && matches!(sealed.candidates(listed, pieces), Lookup::Remote) {
                remote.push(Arc::clone(listed));
            }
        }
        Ok(remote)
    }
}

/// The place of the segment that comes `distance` after that at `at`.
const fn step_from(at: usize, distance: usize, order: Order) -> Option<usize> {
    match order {
        Order::Ascending => Some(at + distance),
        Order::Descending => at.checked_sub(distance),
    }
}

fn positions_of(segment: &ListedSegment) -> Range<Seq> {
    segment.summary().head.first_seq..segment.summary().end_seq
}
