//! The records that match, in order of position, a few megabytes at a time.

use std::{
    mem::take,
    ops::{ControlFlow, Range},
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use memchr::memmem::Finder;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    Order, Searcher, Source, Stats,
    driver::{Fetched, Shared},
    overlap,
    plan::Wants,
    scan::{Candidate, Scan, Sink},
    stream_name,
};
use crate::{
    error::Result,
    memory::{LARGE_VALUE_BYTES, Share, attach},
    piece_filter::Plan,
    query::{Event, LogQuery, Matcher, Prefilter, TimeField},
    stream_name::{SEQ_DIGITS, seq_digits},
    types::{Op, Record, Seq},
};

/// The hits of one call take this much memory, and one hit more. A usual stripe fits.
const HITS_BYTES_MAX: usize = 6 << 20;

/// After a call with more hits than this, the next one reserves before it reads.
const MANY_HITS_BYTES: usize = 1 << 20;

/// A call ends after about this long, so that its memory goes to the search that has waited longest.
const TURN: Duration = Duration::from_millis(200);

/// What a record has to be like.
#[derive(Clone, Debug)]
pub struct Filter {
    query: LogQuery,
    /// Made once for all clones: a tail begins many searches.
    skips: Arc<OnceLock<Skips>>,
    arrival_ns: Option<Range<i64>>,
    prefix: Option<Bytes>,
    exact: Option<Finder<'static>>,
    time_field: Option<(TimeField, Range<i128>)>,
    exact_times: bool,
    senders: bool,
}

impl Filter {
    /// The events that a query matches.
    #[must_use]
    pub fn query(query: LogQuery) -> Self {
        let (skips, arrival_ns, prefix, exact, time_field) = Default::default();
        Self { query, skips, arrival_ns, prefix, exact, time_field, exact_times: false, senders: false }
    }

    /// Only records whose [`Hit::time_ns`] lies in a range: for positions from [`Searcher::positions_towards`].
    #[must_use]
    pub fn with_arrival(self, times: Range<i64>) -> Self {
        Self { arrival_ns: Some(times), ..self }
    }

    /// Looks at all records whose keys have this prefix, in place of the query's streams. The caller checks the grant.
    #[must_use]
    pub fn with_prefix(self, prefix: Bytes) -> Self {
        Self { prefix: Some(prefix), ..self }
    }

    /// Only values that have these bytes as they are stored.
    #[must_use]
    pub fn with_bytes(self, bytes: &[u8]) -> Self {
        let exact = Some(Finder::new(bytes).into_owned());
        Self { query: self.query.containing(bytes), skips: Arc::default(), exact, ..self }
    }

    /// Only events whose own time lies in a range of nanoseconds since 1970.
    #[must_use]
    pub fn with_time_field(self, field: TimeField, times: Range<i128>) -> Self {
        Self { time_field: Some((field, times)), ..self }
    }

    /// Gives each hit its own nanosecond. Without this, [`Hit::time_ns`] is only exact to the millisecond.
    #[must_use]
    pub fn with_exact_times(self) -> Self {
        Self { exact_times: true, ..self }
    }

    /// Gives each hit its sender.
    #[must_use]
    pub fn with_senders(self) -> Self {
        Self { senders: true, ..self }
    }
}

/// What lets a search of a query skip spans of segments, and events of blocks.
#[derive(Clone, Debug)]
pub(super) struct Skips {
    pub pieces: Option<Arc<Plan>>,
    pub prefilter: Option<Arc<Prefilter>>,
}

impl Skips {
    pub(super) fn of(query: &LogQuery) -> Self {
        Self { pieces: Plan::new(&query.needs()).map(Arc::new), prefilter: query.prefilter().map(Arc::new) }
    }
}

/// A record that matches.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Hit {
    /// The record.
    pub record: Record,
    /// Its time of arrival: see [`Filter::with_exact_times`].
    pub time_ns: i64,
    /// Who sent the event, if the query asks about that or [`Filter::with_senders`].
    pub sender: Bytes,
}

impl Hit {
    /// The event, as a query sees it.
    #[must_use]
    pub fn event(&self) -> Event<'_> {
        let Record { seq, key, value, .. } = &self.record;
        let stream = stream_name(&key[..key.len().saturating_sub(SEQ_DIGITS)]);
        Event { stream, seq: seq.0, sender: &self.sender, line: value }
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.key.len() + self.record.value.len() + self.sender.len()
    }
}

/// Keeps the first hits of a search.
struct Collector {
    filter: Filter,
    matcher: Matcher,
    order: Order,
    limit: usize,
    /// The hits of closed windows in order, then those of the current window.
    hits: Vec<Hit>,
    closed: usize,
    /// Shared by the hits that follow each other.
    last_sender: Bytes,
    bytes: usize,
    /// The current window's events that match, but lack the time field.
    window_without_time: Vec<Seq>,
    without_time: u64,
}

impl Collector {
    fn is_full(&self) -> bool {
        self.hits.len() >= self.limit || self.bytes >= HITS_BYTES_MAX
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
        (sink.hits, sink.closed, sink.bytes, sink.without_time) = Default::default();
        sink.window_without_time.clear();
    }
}

impl Sink for Collector {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let Candidate { ref event, timestamp_ms, time_ns, record } = *candidate;
        let Filter { arrival_ns, prefix, exact, time_field, .. } = &mut self.filter;
        if arrival_ns.as_ref().is_some_and(|times| !times.contains(&time_ns))
            || exact.as_ref().is_some_and(|exact| exact.find(event.line).is_none())
            || !self.matcher.matches(event)?
        {
            return Ok(());
        }
        let seq = Seq(event.seq);
        let key = match record {
            Some(record) => record.key.clone(),
            None => [event.stream.as_bytes(), b"/", &seq_digits(seq)].concat().into(),
        };
        if prefix.as_ref().is_some_and(|prefix| !key.starts_with(prefix)) {
            return Ok(());
        }
        if let Some((field, times)) = time_field {
            let time = field.time_ns(event.line);
            self.window_without_time.extend(time.is_none().then_some(seq));
            if !time.is_some_and(|time| times.contains(&time)) {
                return Ok(());
            }
        }
        let (op, value) = match record {
            Some(record) => (record.op, record.value.clone()),
            None => (Op::Put, Bytes::copy_from_slice(event.line)),
        };
        let record = Record { seq, op, timestamp_ms, key, value };
        // A record that is no event comes with the sender of its neighbours.
        let sender = if event.stream.is_empty() { &[] } else { event.sender };
        if self.last_sender != sender {
            self.last_sender = Bytes::copy_from_slice(sender);
        }
        let hit = Hit { record, time_ns, sender: self.last_sender.clone() };
        self.bytes += hit.memory_bytes();
        self.hits.push(hit);
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        Some(&mut self.matcher)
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
            *window = self.order.ending_at(window, last.record.seq);
        }
    }

    fn close(&mut self, window: &Range<Seq>) -> ControlFlow<()> {
        self.sort();
        self.closed = self.hits.len();
        self.without_time +=
            self.window_without_time.drain(..).filter(|seq| window.contains(seq)).count() as u64;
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
        let query = &filter.query;
        let Skips { pieces, prefilter } = filter.skips.get_or_init(|| Skips::of(query)).clone();
        let wants = Wants {
            source: filter
                .prefix
                .clone()
                .map_or_else(|| Source::of(query.selector(), &self.scope), Source::Prefix),
            order,
            pieces,
            counts_only: false,
            senders: filter.senders || query.uses_sender(),
            exact_times: filter.exact_times,
        };
        let matcher = query.matcher();
        let collector = Collector {
            filter,
            matcher,
            order,
            limit: 0,
            hits: Vec::new(),
            closed: 0,
            last_sender: Bytes::new(),
            bytes: 0,
            window_without_time: Vec::new(),
            without_time: 0,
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
        }
    }
}

impl Hits {
    /// The next hits, at most `limit`; none while other records are passed. Their memory is reserved until the last of them
    /// is dropped. After an error, or a call that was dropped, the search is where it was.
    ///
    /// # Errors
    /// [`Unavailable`](crate::error::Code::Unavailable) while the archive or a repair is needed and fails;
    /// [`Malformed`](crate::error::Code::Malformed) for an event that costs the query too much;
    /// [`Corrupt`](crate::error::Code::Corrupt) for lost records; [`Overloaded`](crate::error::Code::Overloaded).
    pub async fn next(&mut self, limit: usize) -> Result<Vec<Hit>> {
        if self.is_done() || limit == 0 {
            return Ok(Vec::new());
        }
        let Self { searcher, scan, .. } = self;
        // A search with few hits reserves only those, so any number of searches can wait for the archive.
        let mut memory =
            searcher.caller.reserve(Share::Searches, if self.had_many { HITS_BYTES_MAX } else { 0 }).await?;
        {
            let mut scan = scan.lock();
            if !std::mem::replace(&mut self.is_in_step, false) {
                scan.restart(self.left.clone());
            }
            (scan.sink.limit, scan.sink.without_time) = (limit, 0);
        }
        let (mut began, mut fetched) = (Instant::now(), Fetched::default());
        loop {
            let stepped = searcher.step(scan).await;
            let (is_between_windows, has_hits, bytes) = {
                let sink = &scan.lock().sink;
                (sink.hits.len() == sink.closed, sink.closed > 0, sink.bytes)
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
            (scan.sink.closed, scan.sink.bytes) = (0, 0);
            (take(&mut scan.sink.hits), scan.left(), scan.sink.without_time)
        };
        // A large value has a reservation of its own, or is shared with a memtable.
        let large = |hit: &Hit| Some(hit.record.value.len()).filter(|bytes| *bytes >= LARGE_VALUE_BYTES);
        let bytes = hits.iter().map(|hit| hit.memory_bytes() - large(hit).unwrap_or(0)).sum();
        let held = searcher.caller.budget.reserve(Share::Records, bytes).await?;
        if let Some(Hit { record, .. }) = hits.last_mut() {
            let held = Arc::new(held);
            record.key = attach(take(&mut record.key), Arc::clone(&held));
            record.value = attach(take(&mut record.value), held);
        }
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
        self.scan.lock().stats
    }

    /// How many events were left out so far only because they lack the time field.
    #[must_use]
    pub const fn without_time(&self) -> u64 {
        self.without_time
    }
}
