//! The records that match, in order of position, a few megabytes at a time.

pub(super) mod by_time;
pub(super) mod filter;
mod ranked;
mod slices;
mod ties;

use std::{
    mem::take,
    ops::{ControlFlow, Range},
    sync::Arc,
    time::Duration,
};

use base::memory::{LARGE_VALUE_BYTES, Share, attach};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use search::query::{Clock, Columns, Matcher, Unreadable, UnreadableNumber};
use tokio::time::Instant;
use types::{Seq, error::Result};

use self::{
    by_time::{ByTime, Page},
    filter::HitMaker,
};
use super::{
    Filter, Hit, Order, Searcher, Stats, TimeCursor, overlap,
    scan::{
        Scan,
        driver::{Fetched, Shared},
        lanes::{LaneSink, work_for_matches},
        sink::{Candidate, Sink},
    },
};

/// The hits of one call take this much memory, and one hit more. A usual stripe fits.
pub(super) const HITS_BYTES_MAX: usize = 6 << 20;

/// The same for rows that are cut from tables. Larger pages would leave the processors' caches, and make both sides map fresh memory.
const ROWS_BYTES_MAX: usize = 768 << 10;

/// After a call with more hits than this, the next one reserves before it reads.
const MANY_HITS_BYTES: usize = 1 << 20;

/// A call ends after about this long, so that its memory goes to the search that has waited longest.
const TURN: Duration = Duration::from_millis(200);

/// Keeps the first hits of a search.
struct Collector {
    maker: HitMaker,
    order: Order,
    limit: usize,
    /// The hits of closed windows in order, then those of the current window.
    hits: Vec<Hit>,
    closed: usize,
    bytes: usize,
    without_time: u64,
    unreadable: Unreadable,
    /// The first event with an unreadable number: in the closed windows, and in the current one.
    number: Option<UnreadableNumber>,
    number_in_window: Option<UnreadableNumber>,
}

impl Collector {
    fn bytes_max(&self) -> usize {
        if self.hits.last().is_some_and(|hit| hit.last_seq() > hit.record.seq) {
            ROWS_BYTES_MAX
        } else {
            HITS_BYTES_MAX
        }
    }

    fn is_full(&self) -> bool {
        self.hits.len() >= self.limit || self.bytes >= self.bytes_max()
    }

    fn sort(&mut self) {
        match self.order {
            Order::Ascending => self.hits[self.closed..].sort_by_key(|hit| hit.record.seq),
            Order::Descending => {
                self.hits[self.closed..].sort_by_key(|hit| std::cmp::Reverse(hit.record.seq))
            }
        }
    }
}

impl Scan<Collector> {
    /// Forgets all hits, and begins with these positions.
    fn restart(&mut self, positions: Range<Seq>) {
        self.start(positions);
        let sink = &mut self.sink;
        (sink.hits, sink.closed, sink.bytes, sink.without_time, sink.number_in_window) = Default::default();
        sink.maker.without_time.clear();
    }
}

impl Sink for Collector {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let Some(hit) = self.maker.hit(candidate)? else {
            if let Some(number) = self.maker.unreadable.take() {
                let both = self.number_in_window.take().into_iter().chain([number]);
                self.number_in_window = if self.order == Order::Ascending { both.min() } else { both.max() };
            }
            return Ok(());
        };
        self.bytes += hit.memory_bytes();
        self.hits.push(hit);
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        Some(&mut self.maker.matcher)
    }

    fn columns(&mut self) -> Option<&mut Columns> {
        self.maker.columns()
    }

    fn expected_work(&self, work: u64) -> u64 {
        work_for_matches(self.limit.saturating_sub(self.hits.len()), self.maker.matched, work)
    }

    fn lane(&self, _memory_max: usize) -> Option<LaneSink> {
        Some(LaneSink::matches(&self.maker.matcher, self.limit.saturating_sub(self.hits.len())))
    }

    fn arrivals_of_runs(&self) -> Option<Range<i64>> {
        self.maker.arrivals_of_runs().filter(|_| self.order == Order::Ascending)
    }

    fn take_run(&mut self, hit: Hit, matched: Stats) {
        self.maker.matched.add(matched);
        self.bytes += hit.memory_bytes();
        self.hits.push(hit);
    }

    /// Cells can be far larger than the block that they are cut from.
    fn is_overfull(&self) -> bool {
        self.bytes >= 2 * HITS_BYTES_MAX
    }

    fn narrow(&mut self, window: &mut Range<Seq>) {
        if !self.is_full() || self.hits.len() == self.closed {
            return;
        }
        self.sort();
        while self.hits.len() > self.closed + 1
            && let Some(bytes) = self.hits.last().map(Hit::memory_bytes)
            && (self.hits.len() > self.limit || self.bytes - bytes >= HITS_BYTES_MAX)
        {
            self.hits.pop();
            self.bytes -= bytes;
        }
        if let Some(last) = self.hits.last() {
            *window = self.order.ending_at(window, last.last_seq());
        }
    }

    fn close(&mut self, window: &Range<Seq>) -> ControlFlow<()> {
        self.sort();
        self.closed = self.hits.len();
        for (_, unreadable) in self.maker.without_time.drain(..).filter(|(seq, _)| window.contains(seq)) {
            self.without_time += 1;
            self.unreadable.merge(unreadable);
        }
        let number = self.number_in_window.take().filter(|number| window.contains(&Seq(number.seq)));
        self.number = self.number.take().or(number);
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// A search that is under way.
pub struct Hits {
    searcher: Searcher,
    scan: Shared<Collector>,
    /// The positions whose hits the caller has not got yet.
    left: Range<Seq>,
    without_time: u64,
    /// Whether the scan is where `left` says. It is not after a call that failed or was dropped.
    is_in_step: bool,
    had_many: bool,
    /// The hits that the caller has got.
    found: Stats,
    /// Takes the place of `scan`. All positions are then left until the last hit.
    by_time: Option<Box<ByTime>>,
}

impl std::fmt::Debug for Hits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hits").field("left", &self.left).finish_non_exhaustive()
    }
}

impl Searcher {
    /// Begins a search of some positions. Nothing is read yet.
    #[must_use]
    pub fn hits(&self, filter: Filter, positions: Range<Seq>, order: Order) -> Hits {
        let (wants, prefilter) = filter.wants(&self.scope, order);
        let collector = Collector {
            maker: HitMaker::new(filter),
            order,
            limit: 0,
            hits: Vec::new(),
            closed: 0,
            bytes: 0,
            without_time: 0,
            unreadable: Unreadable::default(),
            number: None,
            number_in_window: None,
        };
        let scan = Arc::new(Mutex::new(Scan::new(self, wants, prefilter, collector)));
        let end = positions.end.min(self.end);
        Hits {
            searcher: self.clone(),
            scan,
            left: positions.start.min(end)..end,
            without_time: 0,
            is_in_step: false,
            had_many: false,
            found: Stats::default(),
            by_time: None,
        }
    }

    /// As [`Searcher::hits`], for the events whose times by a clock are within `times`, in the order of those and `after` a cursor.
    #[must_use]
    pub fn hits_by_time(
        &self,
        filter: Filter,
        positions: Range<Seq>,
        order: Order,
        (clock, times): (Clock, Range<i64>),
        after: Option<TimeCursor>,
    ) -> Hits {
        let by_time = Some(Box::new(ByTime::new(self, filter.clone(), order, clock, times, after)));
        Hits { by_time, ..self.hits(filter, positions, order) }
    }

    /// Reserves the memory of hits until the last of them is dropped.
    async fn hold(&self, hits: &mut [Hit]) -> Result<()> {
        // A large value has a reservation of its own, or is shared with a memtable.
        let large = |hit: &Hit| Some(hit.record.value.len()).filter(|bytes| *bytes >= LARGE_VALUE_BYTES);
        let bytes = hits.iter().map(|hit| hit.memory_bytes() - large(hit).unwrap_or(0)).sum();
        let held = self.caller.reserve(Share::Records, bytes).await?;
        if let Some(Hit { record, .. }) = hits.last_mut() {
            let held = Arc::new(held);
            record.key = attach(take(&mut record.key), Arc::clone(&held));
            record.value = attach(take(&mut record.value), held);
        }
        Ok(())
    }
}

impl Hits {
    /// The next hits, at most `limit`; none while other records are passed. Their memory is reserved until the last of them
    /// is dropped. After an error, or a call that was dropped, the search is where it was.
    ///
    /// # Errors
    /// [`Unavailable`](types::error::Code::Unavailable) while the archive or a repair is needed and fails;
    /// [`Malformed`](types::error::Code::Malformed) for an event that costs the query too much;
    /// [`Corrupt`](types::error::Code::Corrupt) for lost records; [`Overloaded`](types::error::Code::Overloaded).
    pub fn next(&mut self, limit: usize) -> BoxFuture<'_, Result<Vec<Hit>>> {
        Box::pin(async move {
            let hits = self.find(limit).await?;
            self.found.lines += hits.len() as u64;
            self.found.bytes += hits.iter().map(|hit| hit.record.value.len() as u64).sum::<u64>();
            Ok(hits)
        })
    }

    async fn find(&mut self, limit: usize) -> Result<Vec<Hit>> {
        if self.is_done() || limit == 0 {
            return Ok(Vec::new());
        }
        let Self { searcher, scan, .. } = self;
        if let Some(by_time) = &mut self.by_time {
            let Page { mut hits, is_last, next } = by_time.page(searcher, &self.left, limit).await?;
            searcher.hold(&mut hits).await?;
            by_time.place = next;
            if is_last {
                self.left.start = self.left.end;
            }
            return Ok(hits);
        }

        {
            let mut scan = scan.lock();
            if !std::mem::replace(&mut self.is_in_step, false) {
                scan.restart(self.left.clone());
            }
            (scan.sink.limit, scan.sink.without_time) = (limit, 0);
        }
        // A search with few hits reserves only those, so any number of searches can wait for the archive.
        let mut memory =
            searcher.caller.reserve(Share::Searches, if self.had_many { HITS_BYTES_MAX } else { 0 }).await?;
        let (mut began, mut fetched) = (Instant::now(), Fetched::default());
        loop {
            let stepped = searcher.step(scan, &mut fetched).await;
            let (is_between_windows, has_hits, bytes) = {
                let scan = scan.lock();
                let sink = &scan.sink;
                (sink.hits.len() == sink.closed && !scan.has_lane_windows(), sink.closed > 0, sink.bytes)
            };
            self.had_many = bytes > MANY_HITS_BYTES;
            if !memory.try_cover(bytes.min(HITS_BYTES_MAX)) {
                // Nothing is held during the wait, and it is all read again.
                fetched = Fetched::default();
                scan.lock().restart(self.left.clone());
                memory.wait_for(HITS_BYTES_MAX).await?;
                began = Instant::now();
                continue;
            }
            let is_over = is_between_windows && began.elapsed() >= TURN;
            match stepped {
                Ok(true) => break,
                // Blocks that were fetched ahead are read before the turn ends.
                Ok(false) if is_over && fetched.is_empty() => break,
                Ok(false) => {}
                Err(_) if is_over && (has_hits || !fetched.is_empty()) && scan.lock().left() != self.left => {
                    break;
                }
                Err(error) => searcher.recover(scan, &mut fetched, error).await?,
            }
        }
        drop(fetched);
        let (mut hits, left, without_time) = {
            let mut scan = scan.lock();
            let left = match scan.sink.hits.last().map(Hit::last_seq) {
                // The plan may be further on, past segments whose filters lack a word in all streams. That
                // would tell a tenant of other streams.
                Some(last) if scan.sink.is_full() => scan.sink.order.after(&self.left, &(last..last.plus(1))),
                _ => scan.left(),
            };
            // The caller may wait for its client, and lanes end with the page.
            scan.forget_lanes();
            (scan.sink.closed, scan.sink.bytes) = (0, 0);
            (take(&mut scan.sink.hits), left, scan.sink.without_time)
        };
        searcher.hold(&mut hits).await?;
        (self.left, self.is_in_step) = (left, true);
        self.without_time += without_time;
        Ok(hits)
    }

    /// Whether the caller has got all hits.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// The positions whose hits are still to come.
    #[must_use]
    pub fn left(&self) -> Range<Seq> {
        self.left.clone()
    }

    /// Whether filters were fetched from the archive for positions that are still to come. A new search would fetch them again.
    #[must_use]
    pub fn has_fetched_ahead(&self) -> bool {
        !overlap(&self.scan.lock().planner.fetched_positions, &self.left).is_empty()
    }

    /// How much was read so far.
    #[must_use]
    pub fn stats(&self) -> Stats {
        match &self.by_time {
            _ if !self.searcher.scope.reads_all() => self.found,
            Some(by_time) => by_time.stats(),
            None => self.scan.lock().stats,
        }
    }

    /// Where a search by time goes on.
    #[must_use]
    pub fn cursor(&self) -> Option<TimeCursor> {
        self.by_time.as_ref()?.place.cursor.filter(|_| !self.is_done())
    }

    /// Warnings about the unreadable times and numbers so far. For the times of a search by time, `unreadable.rs` has the rule.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        if let Some(by_time) = &self.by_time {
            return by_time.warnings();
        }
        let Collector { unreadable, number, .. } = &self.scan.lock().sink;
        let of_times = unreadable.warning(true).filter(|_| self.without_time > 0);
        of_times.into_iter().chain(number.as_ref().map(UnreadableNumber::warning)).collect()
    }

    /// How many events were left out so far only because they lack the time field.
    #[must_use]
    pub const fn without_time(&self) -> u64 {
        self.without_time
    }
}
