//! The events that match, in the order of their own times.
//!
//! Each page visits the zones by their best time, until no other can compete with the hits that it has. Neighbours are read as
//! one range, which ends as soon as its further zones cannot compete. [Slices](super::slices) make both ends of that range closer.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    slice,
    sync::Arc,
};

use base::memory::{Reservation, Share};
use parking_lot::Mutex;
use search::{
    piece_filter::Zone,
    query::{Clock, Columns, Matcher, Unreadable, UnreadableNumber},
};
use types::{
    Seq,
    error::{Code, Result},
};

use super::{
    HITS_BYTES_MAX,
    filter::HitMaker,
    ranked::{Rank, Ranked},
    ties::{Numbers, Ties, floor_ms},
};
use crate::read::search::{
    Filter, Hit, Order, Searcher, Stats,
    count::{SCAN_BYTES, Tally},
    plan::zones::joined,
    scan::{
        Scan,
        driver::Shared,
        lanes::{LaneSink, work_for_matches},
        sink::{Candidate, Sink},
    },
    unreadable::FirstUnreadable,
};

/// A place in the order of a search by time: nanoseconds since 1970, and a position.
pub type TimeCursor = (i64, Seq);

/// What an entry of [`Ranking::below`] takes.
const BELOW_BYTES: usize = 48;

impl Order {
    const fn rank(self, (time_ns, seq): TimeCursor) -> Rank {
        match self {
            Self::Ascending => (time_ns, seq.0),
            Self::Descending => (!time_ns, !seq.0),
        }
    }

    /// The best and the worst rank that a zone can have.
    fn ranks(self, Zone { positions, times, .. }: &Zone) -> (Rank, Rank) {
        let [a, b] = [(times.start, positions.start), (times.end - 1, Seq(positions.end.0 - 1))]
            .map(|end| self.rank(end));
        (a.min(b), a.max(b))
    }
}

/// Keeps the best hits of a page.
struct Ranking {
    maker: HitMaker,
    clock: Clock,
    order: Order,
    times: Range<i64>,
    limit: usize,
    /// Only ranks between these are wanted.
    after: Option<Rank>,
    before: Option<Rank>,
    /// The neighbouring zones or slices that are being read, in the order of the scan.
    zones: Vec<Zone>,
    /// Whether the scan was begun for more of them.
    has_dropped_zones: bool,
    hits: Ranked<Hit>,
    bytes: usize,
    /// How many matches behind the hits have each time, within the millisecond of `before`. The [numbers](super::ties) of a
    /// page that goes backwards depend on those; none for any other page.
    below: Option<BTreeMap<i64, u64>>,
    /// The first match that has no readable time, by its arrival. It is warned of if the page reaches it.
    first_unreadable: Option<(Rank, Unreadable)>,
    /// The first such match that arrived after the range; none after the first page.
    later_unreadable: Option<FirstUnreadable>,
    /// The first event with an unreadable number. It is warned of if the page reaches it.
    first_number: Option<(Rank, UnreadableNumber)>,
}

impl Ranking {
    fn may_want(&self, (best, worst): (Rank, Rank)) -> bool {
        let reach = match self.before {
            Some((time, _)) if self.below.is_some() => Some((!floor_ms(!time) + 1, 0)),
            before => before,
        };
        self.after < Some(worst) && reach.is_none_or(|reach| best < reach)
    }

    /// Turns to a run of zones, and gives the positions to be read.
    fn begin(&mut self, zones: Vec<Zone>) -> Option<Range<Seq>> {
        self.zones = zones.into_iter().skip_while(|zone| !self.may_want(self.order.ranks(zone))).collect();
        let positions = self.wanted_positions();
        self.has_dropped_zones = false;
        positions
    }

    /// Drops the last of the current zones while they cannot compete, and gives the positions of the others.
    fn wanted_positions(&mut self) -> Option<Range<Seq>> {
        while self.zones.last().is_some_and(|zone| !self.may_want(self.order.ranks(zone))) {
            self.zones.pop();
            self.has_dropped_zones = true;
        }
        let (first, last) = (&self.zones.first()?.positions, &self.zones.last()?.positions);
        Some(first.start.min(last.start)..first.end.max(last.end))
    }

    /// The zones that are due whatever the hits are, since their best time is the first one that is wanted, and the others.
    fn split_due<'a>(&self, zones: &'a [Zone]) -> (&'a [Zone], &'a [Zone]) {
        let edge_ns =
            if self.order == Order::Ascending { self.times.start } else { self.times.end.saturating_sub(1) };
        let (edge, _) = self.order.rank((edge_ns, Seq(0))).max(self.after.unwrap_or((i64::MIN, 0)));
        zones.split_at(zones.partition_point(|zone| self.order.ranks(zone).0 <= (edge, u64::MAX)))
    }

    /// The next `count` zones that can compete, as runs of neighbours in the order of the scan.
    fn next_runs(&self, left: &mut slice::Iter<'_, Zone>, count: usize) -> Vec<Vec<Zone>> {
        let mut zones =
            Vec::from_iter(left.filter(|zone| self.may_want(self.order.ranks(zone))).take(count).cloned());
        zones.sort_unstable_by_key(|zone| self.order.rank((0, zone.positions.start)));
        let are_neighbours =
            |a: &Zone, b: &Zone| a.positions.end == b.positions.start || b.positions.end == a.positions.start;
        zones.chunk_by(are_neighbours).map(<[_]>::to_vec).collect()
    }

    fn note_unreadable(&mut self, candidate: &Candidate<'_>) {
        let Candidate { ref event, time_ns: arrival_ns, .. } = *candidate;
        if let Some(later) = &mut self.later_unreadable {
            later.note(candidate, &self.clock, &mut self.maker.matcher);
        }
        let rank = self.order.rank((arrival_ns, Seq(event.seq)));
        if self.times.contains(&arrival_ns)
            && self.after < Some(rank)
            && self.first_unreadable.as_ref().is_none_or(|(first, _)| rank < *first)
            && self.maker.matcher.matches(event) == Ok(true)
        {
            self.first_unreadable = Some((rank, self.clock.last_unreadable(event.seq)));
        }
    }

    /// Counts a match that is behind the page.
    fn pass(&mut self, time_ns: i64) {
        if let Some(below) = &mut self.below
            && let Some((before, _)) = self.before
        {
            *below.entry(time_ns).or_default() += 1;
            while let Some(earliest) = below.first_entry().filter(|entry| *entry.key() < floor_ms(!before)) {
                earliest.remove();
            }
        }
    }
}

impl Sink for Ranking {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let event = &candidate.event;
        let time = self.clock.time_ns(event, candidate.time_ns);
        if time.is_err() {
            self.note_unreadable(candidate);
        }
        let (Ok(time_ns) | Err(Some(time_ns))) = time else { return Ok(()) };
        let rank = self.order.rank((time_ns, Seq(event.seq)));
        if !self.times.contains(&time_ns) || !self.may_want((rank, rank)) {
            return Ok(());
        }
        let Some(hit) = self.maker.hit(candidate)? else {
            if let Some(number) = self.maker.unreadable.take() {
                self.first_number = self.first_number.take().into_iter().chain([(rank, number)]).min();
            }
            return Ok(());
        };
        if self.before.is_some_and(|before| rank >= before) {
            self.pass(time_ns);
            return Ok(());
        }
        self.bytes += hit.memory_bytes();
        self.hits.insert(rank, Hit { time_ns, ..hit });
        while (self.hits.len() > self.limit || self.hits.len() > 1 && self.bytes > HITS_BYTES_MAX)
            && let Some((rank, hit)) = self.hits.pop_last()
        {
            (self.before, self.bytes) = (Some(rank), self.bytes - hit.memory_bytes());
            self.pass(hit.time_ns);
        }
        if self.hits.len() == self.limit {
            self.before = self.hits.last();
        }
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        Some(&mut self.maker.matcher)
    }

    fn columns(&mut self) -> Option<&mut Columns> {
        self.maker.columns()
    }

    fn narrow(&mut self, window: &mut Range<Seq>) {
        *window = match self.wanted_positions() {
            Some(wanted) => self.order.before(window, &self.order.after(window, &wanted)),
            None => self.order.head(window, 0),
        };
    }

    fn close(&mut self, window: &Range<Seq>) -> ControlFlow<()> {
        let is_last =
            self.wanted_positions().is_none_or(|wanted| self.order.after(&wanted, window).is_empty());
        // A scan that comes to its own end goes on fetching as many cold blocks ahead.
        if is_last && self.has_dropped_zones { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn expected_work(&self, work: u64) -> u64 {
        work_for_matches(self.limit.saturating_sub(self.hits.len()), self.maker.matched, work)
    }

    fn lane(&self, _memory_max: usize) -> Option<LaneSink> {
        Some(LaneSink::matches(&self.maker.matcher, self.limit.saturating_sub(self.hits.len())))
    }
}

impl Tally for Ranking {
    fn memory_bytes(&self) -> usize {
        self.bytes.min(HITS_BYTES_MAX) + BELOW_BYTES * self.below.as_ref().map_or(0, BTreeMap::len)
    }
}

/// How far a search by time has come.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::read::search) struct Place {
    /// The last match that is behind it.
    pub cursor: Option<TimeCursor>,
    /// What follows the number of that match, in a search that goes forwards.
    numbers: Numbers,
}

/// The next hits of a search by time.
pub(in crate::read::search) struct Page {
    /// There may be none before the last page.
    pub hits: Vec<Hit>,
    pub is_last: bool,
    /// Where the search is once the caller has got the hits.
    pub next: Place,
}

/// The state of a search by time.
pub(in crate::read::search) struct ByTime {
    scan: Shared<Ranking>,
    filter: Filter,
    /// The range that was asked for. With [numbers](super::ties), the scan begins at the start of its first millisecond.
    wanted: Range<i64>,
    /// By their best rank; found for the first page.
    zones: Option<Vec<Zone>>,
    pub place: Place,
    /// The first unreadable number of the pages so far.
    number: Option<UnreadableNumber>,
}

impl ByTime {
    pub fn new(
        searcher: &Searcher,
        filter: Filter,
        order: Order,
        clock: Clock,
        wanted: Range<i64>,
        cursor: Option<TimeCursor>,
    ) -> Self {
        let (wants, prefilter) = filter.wants(&searcher.scope, order);
        let sink = Ranking {
            maker: HitMaker::new(filter.clone()),
            order,
            times: if clock.is_numbered() { floor_ms(wanted.start)..wanted.end } else { wanted.clone() },
            limit: 0,
            after: None,
            before: None,
            zones: Vec::new(),
            has_dropped_zones: false,
            hits: Ranked::default(),
            bytes: 0,
            below: (clock.is_numbered() && order == Order::Descending).then(BTreeMap::new),
            first_unreadable: None,
            first_number: None,
            later_unreadable: cursor.is_none().then(|| FirstUnreadable::since(wanted.end)),
            clock,
        };
        let scan = Arc::new(Mutex::new(Scan::new(searcher, wants, prefilter, sink)));
        Self { scan, filter, wanted, zones: None, number: None, place: Place { cursor, ..Place::default() } }
    }

    pub fn stats(&self) -> Stats {
        self.scan.lock().stats
    }

    pub fn warnings(&self) -> Vec<String> {
        self.scan
            .lock()
            .sink
            .clock
            .warning()
            .into_iter()
            .chain(self.number.as_ref().map(UnreadableNumber::warning))
            .collect()
    }

    /// The first hits behind the search's place.
    pub async fn page(&mut self, searcher: &Searcher, positions: &Range<Seq>, limit: usize) -> Result<Page> {
        let (source, clock, times, order) = {
            let Scan { wants, sink, .. } = &*self.scan.lock();
            (wants.source.clone(), sink.clock.clone(), sink.times.clone(), sink.order)
        };
        if self.zones.is_none() {
            let zones = searcher.zones(&source, &clock, positions.clone(), times).await?;
            self.zones.insert(zones).sort_by_key(|zone| order.ranks(zone));
        }
        let mut memory = searcher.caller.reserve(Share::Searches, SCAN_BYTES).await?;
        let read = match self.rank(searcher, order, limit, &mut memory).await {
            // Nothing is held during the wait, and it is all read again.
            Err(error) if error.code() == Code::Overloaded => {
                self.scan.lock().sink.hits = Ranked::default();
                memory.wait_for(SCAN_BYTES + HITS_BYTES_MAX).await?;
                self.rank(searcher, order, limit, &mut memory).await?
            }
            ranked => ranked?,
        };
        let (on_page, later) = {
            let Ranking { first_unreadable, later_unreadable, before, .. } = &mut self.scan.lock().sink;
            let on_page = first_unreadable.take_if(|(rank, _)| before.is_none_or(|before| *rank <= before));
            (on_page, later_unreadable.clone())
        };
        let unreadable = match (on_page, later) {
            (Some((_, unreadable)), _) => unreadable,
            (None, Some(later)) => {
                searcher
                    .first_unreadable((&self.filter, &clock), positions, (later, read), &mut memory)
                    .await?
            }
            (None, None) => Unreadable::default(),
        };
        let unreadable = searcher.with_date_order(unreadable).await;
        let mut page = {
            let sink = &mut self.scan.lock().sink;
            sink.clock.note_unreadable(unreadable);
            sink.later_unreadable = None;
            let number =
                sink.first_number.take().filter(|(rank, _)| sink.before.is_none_or(|before| *rank <= before));
            self.number = self.number.take().or(number.map(|(_, number)| number));
            let hits = std::mem::take(&mut sink.hits).into_sorted();
            let cursor = hits.last().map(|hit| (hit.time_ns, hit.record.seq));
            Page { hits, is_last: sink.before.is_none(), next: Place { cursor, ..self.place } }
        };
        if clock.is_numbered() {
            self.number(&mut page, order);
            if page.hits.is_empty() && !page.is_last {
                page.next = self.edge(searcher, clock, order, &mut memory).await?.unwrap_or(page.next);
            }
        }
        Ok(page)
    }

    /// Gives the hits their numbers, and drops those whose numbers are not wanted.
    fn number(&self, page: &mut Page, order: Order) {
        let (Page { hits, is_last, next }, wanted) = (page, &self.wanted);
        if order == Order::Ascending {
            hits.iter_mut().for_each(|hit| hit.time_ns = next.numbers.take(hit.time_ns, 1));
            *is_last |= hits.last().is_some_and(|last| last.time_ns >= wanted.end);
        } else {
            let mut numbers = Numbers::default();
            for (time_ns, count) in self.scan.lock().sink.below.iter().flatten() {
                numbers.take(*time_ns, *count);
            }
            hits.iter_mut().rev().for_each(|hit| hit.time_ns = numbers.take(hit.time_ns, 1));
            *is_last |= hits.last().is_some_and(|last| last.time_ns < wanted.start);
        }
        hits.retain(|hit| wanted.contains(&hit.time_ns));
    }

    /// The place at which the wanted numbers begin. One scan finds it, however many pages of ties lie before it.
    async fn edge(
        &self,
        searcher: &Searcher,
        clock: Clock,
        order: Order,
        memory: &mut Reservation,
    ) -> Result<Option<Place>> {
        let edge_ns = if order == Order::Ascending { self.wanted.start } else { self.wanted.end };
        let ties = Ties::new(HitMaker::new(self.filter.clone()), clock, edge_ns);
        let zones = self.zones.iter().flatten();
        let zones = zones.filter(|zone| zone.times.start < edge_ns && ties.times.start < zone.times.end);
        let ranges = joined(zones.map(|zone| zone.positions.clone()).collect());
        let (wants, prefilter) = self.filter.wants(&searcher.scope, Order::Ascending);
        let scan = Arc::new(Mutex::new(Scan::new(searcher, wants, prefilter, ties)));
        for positions in ranges {
            searcher.tally(&scan, positions, memory).await?;
        }
        let last = searcher.caller.run(move || scan.lock().sink.last_before_edge()).await?;
        Ok(last.map(|((time_ns, seq), numbers)| match order {
            Order::Ascending => Place { cursor: Some((time_ns, seq)), numbers },
            Order::Descending => Place { cursor: Some((time_ns, seq.plus(1))), ..Place::default() },
        }))
    }

    /// Fills the ranking, and gives the positions that it has read for that.
    async fn rank(
        &self,
        searcher: &Searcher,
        order: Order,
        limit: usize,
        memory: &mut Reservation,
    ) -> Result<Vec<Range<Seq>>> {
        {
            let sink = &mut self.scan.lock().sink;
            (sink.limit, sink.after) = (limit, self.place.cursor.map(|cursor| order.rank(cursor)));
            (sink.before, sink.hits, sink.bytes, sink.first_unreadable, sink.first_number) =
                Default::default();
            sink.below.iter_mut().for_each(BTreeMap::clear);
        }
        let (due, others) = self.scan.lock().sink.split_due(self.zones.as_deref().unwrap_or_default());
        let mut runs = self.scan.lock().sink.next_runs(&mut due.iter(), due.len());
        let (mut left, mut read) = (others.iter(), Vec::new());
        let (source, settings) = {
            let Scan { wants, sink, .. } = &*self.scan.lock();
            (wants.source.clone(), Arc::clone(sink.clock.settings()))
        };
        // More zones each time, so that a long search reads long ranges.
        for count in 1.. {
            // The filters rule out most zones for a rare word, and that costs less than their slices.
            let reads_much = {
                let Scan { wants, sink, .. } = &*self.scan.lock();
                wants.pieces.is_none() || sink.after.or(sink.hits.last()).is_some()
            };
            if reads_much {
                runs = searcher.sliced(runs, (&source, &settings), order).await?;
            }
            for zones in runs {
                let Some(positions) = self.scan.lock().sink.begin(zones) else { continue };
                searcher.tally(&self.scan, positions, memory).await?;
                let scan = &mut *self.scan.lock();
                scan.forget_lanes();
                read.extend(scan.sink.wanted_positions());
            }
            runs = self.scan.lock().sink.next_runs(&mut left, count * count);
            if runs.is_empty() {
                break;
            }
        }
        Ok(read)
    }
}
