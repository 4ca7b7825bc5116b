//! Searches that count: metric queries, and the estimate of what a query would read.

mod columns;
mod stretches;
pub(super) mod unsealed;

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use base::{
    memory::{Reservation, Share},
    planted::is_planted,
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use search::{
    piece_filter::{ColumnCount, Plan, Zone},
    query::{
        Clock, Counter, Counts, LabelSet, Matcher, MetricQuery, Seen, Selector, Series, Steps,
        UnreadableNumber,
    },
    table::RowTimes,
};
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

use self::{
    columns::{ColumnPass, Unread},
    stretches::Stretch,
};
use super::{
    Searcher, Source, Stats,
    hits::filter::{Filter, Skips},
    plan::{Planner, Wants, zones::joined},
    scan::{
        Scan,
        driver::{Fetched, Shared},
        lanes::LaneSink,
        sink::{Candidate, Sink},
    },
    unreadable::FirstUnreadable,
};

/// What a count reserves for its plan and the block that it reads, and for the result to begin with.
pub(super) const SCAN_BYTES: usize = 1 << 20;

/// What a plan takes for each step: its window, and their edges as times and as positions.
const STEP_BYTES: usize = 256;

/// The reservation for a result of this size. Only the first one waits for room, so a usual result must not outgrow it.
pub(super) fn reserved_bytes(result_bytes: usize) -> usize {
    SCAN_BYTES.max(SCAN_BYTES / 2 + result_bytes)
}

/// How much a query would have to read without filters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Estimate {
    /// The streams that have events in the range.
    pub streams: u64,
    /// The segments, stripes or parts of memtables that those events lie in. The streams again, for a caller who may not read
    /// everything.
    pub chunks: u64,
    /// The events.
    pub entries: u64,
    /// Their size, from the mean size of each segment's records; for such a caller, from that of the newest events.
    pub bytes: u64,
}

/// The result of a metric query.
#[derive(Debug, Default)]
pub struct Counted {
    /// The series that have samples.
    pub series: Vec<Series>,
    /// How much was read.
    pub stats: Stats,
    /// See [`Clock::warning`].
    pub warning: Option<String>,
    /// See [`Counter::unreadable`].
    pub unreadable: Option<UnreadableNumber>,
}

impl Counted {
    /// Whether the query found nothing. `or vector(0)` hides that behind a zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.series.iter().flat_map(|series| &series.samples).all(|(_, value)| *value == 0.0)
    }

    /// Warnings about the events that the result has left out.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warning.iter().cloned().chain(self.unreadable.as_ref().map(UnreadableNumber::warning)).collect()
    }
}

/// A sink whose memory grows with its result.
pub(super) trait Tally: Sink {
    fn memory_bytes(&self) -> usize;
}

pub(super) struct Samples {
    /// None once the result is taken.
    pub counter: Option<Counter>,
    /// See [`Counter::seen`].
    seen: Option<Arc<Seen>>,
    /// The time of all events of the stretch, if they need not be read.
    time_ns: Option<i64>,
    clock: Option<Clock>,
    /// Positions whose events need not be asked for their own times, in ascending order, each with a time that they count at.
    known_times: Arc<[(Range<Seq>, i64)]>,
    /// The one of those that the last event was in or before.
    last_known: usize,
    unreadable: FirstUnreadable,
    /// The results of the earlier parts of the query.
    held_bytes: usize,
}

/// What a lane has counted.
#[derive(Debug)]
pub(super) struct LaneCounts(Counts, FirstUnreadable);

impl Samples {
    /// Ends a lane.
    pub fn take_counts(&mut self) -> LaneCounts {
        LaneCounts(self.counter.take().map(Counter::into_counts).unwrap_or_default(), self.unreadable.clone())
    }

    /// The time at which the event at a position counts, if its own time need not be read.
    fn known_time(&mut self, seq: Seq) -> Option<i64> {
        let all = &self.known_times;
        if !all.get(self.last_known).is_some_and(|(positions, _)| positions.contains(&seq)) {
            self.last_known = all.partition_point(|(positions, _)| positions.end <= seq);
        }
        let (positions, time_ns) = all.get(self.last_known)?;
        (positions.start <= seq).then_some(*time_ns)
    }

    /// What the count reads of the events at these positions of their streams. None if it needs whole events.
    pub fn seen<'a>(&mut self, runs: impl Iterator<Item = (&'a str, Range<Seq>)>) -> Option<Arc<Seen>> {
        let (mut seen, mut last) = (self.seen.clone()?, None);
        for (stream, positions) in runs {
            if self.clock.is_some() && last != Some(stream) && !self.has_known_times(positions) {
                seen = Arc::new(Arc::unwrap_or_clone(seen).with_time_of(self.clock.as_ref()?, stream)?);
                last = Some(stream);
            }
        }
        Some(seen)
    }

    fn has_known_times(&mut self, mut positions: Range<Seq>) -> bool {
        while !positions.is_empty() && self.known_time(positions.start).is_some() {
            positions.start = self.known_times[self.last_known].0.end;
        }
        positions.is_empty()
    }

    /// The counter, how many events of a stream it can take together from the first of these positions on, and their times. The
    /// events have arrived within a millisecond, from `arrival` on.
    pub fn counter_for_rows(
        &mut self,
        stream: &str,
        positions: Range<Seq>,
        (arrival_ms, arrival_ns): (TimestampMs, i64),
    ) -> Option<(&mut Counter, u64, RowTimes<'_>)> {
        let mut common_ns = self.known_time(positions.start);
        let known_end = common_ns.map_or(positions.end, |_| self.known_times[self.last_known].0.end);
        let events = positions.end.min(known_end).0 - positions.start.0;
        let counter = self.counter.as_mut().filter(|counter| !counter.is_by_row())?;
        if common_ns.is_none() && self.clock.as_mut().is_none_or(|clock| !clock.has_field(stream)) {
            // Consecutive ranks are a nanosecond apart, at most.
            let is_one = counter.is_one_interval(&(arrival_ns..arrival_ns.saturating_add_unsigned(events)));
            common_ns = Some(self.time_ns.or(is_one.then_some(arrival_ns))?);
        }
        Some((counter, events, RowTimes { common_ns, clock: self.clock.as_mut(), arrival_ms }))
    }
}

impl Sink for Samples {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let known_ns = self.known_time(Seq(candidate.event.seq));
        let (Some(counter), event) = (&mut self.counter, &candidate.event) else { return Ok(()) };
        let arrival_ns = self.time_ns.unwrap_or(candidate.time_ns);
        let (Some(clock), None) = (&mut self.clock, known_ns) else {
            return counter.add(known_ns.unwrap_or(arrival_ns), event);
        };
        let time = clock.time_ns(event, arrival_ns);
        if time.is_err()
            && let Some(matcher) = counter.matcher()
        {
            self.unreadable.note(candidate, clock, matcher);
        }
        time.map_or_else(|instead| instead, Some).map_or(Ok(()), |time_ns| counter.add(time_ns, event))
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        self.counter.as_mut()?.matcher()
    }

    fn samples(&mut self) -> Option<&mut Self> {
        Some(self)
    }

    fn count(&mut self, stream: &str, events: u64, _bytes: u64) -> Result<()> {
        self.counter
            .as_mut()
            .map_or(Ok(()), |counter| counter.add_count(self.time_ns.unwrap_or_default(), stream, events))
    }

    fn expected_work(&self, _work: u64) -> u64 {
        if self.counter.as_ref().is_none_or(Counter::unwraps) { 0 } else { u64::MAX }
    }

    fn lane(&self, memory_max: usize) -> Option<LaneSink> {
        Some(LaneSink::Counts(Box::new(Self {
            counter: Some(self.counter.as_ref()?.fork(memory_max)?),
            seen: self.seen.clone(),
            clock: self.clock.clone(),
            known_times: Arc::clone(&self.known_times),
            unreadable: self.unreadable.clone(),
            held_bytes: 0,
            ..*self
        })))
    }

    fn merge(&mut self, LaneCounts(counts, unreadable): &LaneCounts) -> bool {
        self.unreadable.merge(unreadable);
        self.counter.as_mut().is_some_and(|counter| counter.merge(counts))
    }
}

impl Tally for Samples {
    fn memory_bytes(&self) -> usize {
        self.held_bytes + self.counter.as_ref().map_or(0, Counter::memory_bytes)
    }
}

#[derive(Default)]
struct Sizes {
    estimate: Estimate,
    streams: BTreeSet<String>,
    names_bytes: usize,
    /// The entries before the current window.
    closed: u64,
}

impl Sink for Sizes {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        self.count(candidate.event.stream, 1, candidate.event.line.len() as u64)
    }

    fn count(&mut self, stream: &str, events: u64, bytes: u64) -> Result<()> {
        if !self.streams.contains(stream) {
            self.streams.insert(stream.into());
            self.names_bytes += stream.len() + 2 * size_of::<String>();
        }
        self.estimate.entries += events;
        self.estimate.bytes += bytes;
        Ok(())
    }

    fn close(&mut self, _window: &Range<Seq>) -> std::ops::ControlFlow<()> {
        self.estimate.chunks += u64::from(self.estimate.entries > self.closed);
        self.closed = self.estimate.entries;
        std::ops::ControlFlow::Continue(())
    }
}

impl Tally for Sizes {
    fn memory_bytes(&self) -> usize {
        self.names_bytes
    }
}

/// The ranges of time that a counter needs. Events that are not read have no time, so each interval is then a range.
fn wanted_times(counter: &Counter) -> Vec<Range<i64>> {
    let mut times: Vec<Range<i64>> = Vec::new();
    for (_, edges) in counter.edges().windows(2).enumerate().filter(|(at, _)| counter.is_wanted(*at)) {
        match times.last_mut() {
            Some(last) if last.end == edges[0] && counter.needs_lines() => last.end = edges[1],
            _ => times.push(edges[0]..edges[1]),
        }
    }
    times
}

impl Searcher {
    /// The result of a metric query, by a clock or else by arrival, and its memory. Nothing is planned before there is room.
    ///
    /// # Errors
    /// [`Code::Malformed`] past a limit of steps, series, work or memory; else as [`Hits::next`](super::Hits::next).
    pub fn count<'a>(
        &'a self,
        query: &'a MetricQuery,
        steps: Steps,
        clock: Option<&'a Clock>,
    ) -> BoxFuture<'a, Result<(Counted, Reservation)>> {
        Box::pin(async move {
            let mut memory =
                self.caller.reserve(Share::Searches, SCAN_BYTES + STEP_BYTES * steps.count()?).await?;
            let counted = match self.count_within(query, steps, clock, &mut memory).await {
                // Nothing is held during the wait, and it is all counted again.
                Err(error) if error.code() == Code::Overloaded => {
                    memory.wait_for(self.count_bytes_max()).await?;
                    self.count_within(query, steps, clock, &mut memory).await?
                }
                counted => counted?,
            };
            let memory = memory.split(counted.series.iter().map(Series::memory_bytes).sum());
            Ok((counted, memory))
        })
    }

    fn count_bytes_max(&self) -> usize {
        self.caller.budget.size(Share::Searches) / 2
    }

    async fn count_within(
        &self,
        query: &MetricQuery,
        steps: Steps,
        clock: Option<&Clock>,
        memory: &mut Reservation,
    ) -> Result<Counted> {
        let (mut counted, mut parts, mut held_bytes) = (Counted::default(), Vec::new(), 0);
        for part in query.parts() {
            let Counted { series, stats, warning, unreadable } =
                self.count_part(part, steps, clock, held_bytes, memory).await?;
            held_bytes += series.iter().map(Series::memory_bytes).sum::<usize>();
            memory.cover(held_bytes).await?;
            counted.stats.add(stats);
            counted.warning = counted.warning.or(warning);
            counted.unreadable = counted.unreadable.or(unreadable);
            parts.push(series);
        }
        counted.series = if let [only] = &mut parts[..] {
            std::mem::take(only)
        } else {
            let (query, memory_max) = (query.clone(), self.count_bytes_max());
            memory.cover(2 * held_bytes).await?;
            self.caller.run(move || query.combine(&mut parts.into_iter(), steps, memory_max)).await??
        };
        Ok(counted)
    }

    /// Counts one part of a query, beside `held_bytes` of earlier results.
    async fn count_part(
        &self,
        query: &MetricQuery,
        steps: Steps,
        clock: Option<&Clock>,
        held_bytes: usize,
        memory: &mut Reservation,
    ) -> Result<Counted> {
        let (part, memory_max) = (query.clone(), self.count_bytes_max().saturating_sub(held_bytes));
        let (own_clock, end) = (clock.cloned(), self.end);
        let plan = move || {
            Counter::new(&part, steps, memory_max).map(|counter| {
                let by_columns = ColumnCount::new(&counter, own_clock.as_ref(), end);
                (wanted_times(&counter), part.log().map(Skips::of), by_columns, counter)
            })
        };
        let (times, skips, by_columns, counter) = self.caller.run(plan).await??;
        let Some((log, Skips { pieces, prefilter })) = query.log().zip(skips) else {
            return Ok(Counted {
                series: self.caller.run(|| counter.finish()).await??,
                ..Counted::default()
            });
        };
        let source = Source::of(log.selector(), &self.scope);
        let unreadable = FirstUnreadable::since(counter.edges().first().copied().unwrap_or(i64::MAX));
        let mut known_times = Vec::new();
        let stretches = match (clock, counter.edges()) {
            (Some(clock), [first, .., last]) => {
                let zones = self.zones(&source, clock, Seq(0)..self.end, *first..*last).await?;
                let trusts_all = is_planted(self.reader.sabotage.trust_cut_zones);
                let is_known =
                    |zone: &&Zone| (zone.is_certain || trusts_all) && counter.is_one_interval(&zone.times);
                let known = zones.iter().rev().filter(is_known);
                known_times.extend(known.map(|zone| (zone.positions.clone(), zone.times.start)));
                let ranges = joined(zones.into_iter().map(|zone| zone.positions).collect());
                ranges.into_iter().map(|positions| Stretch { positions, time_ns: None }).collect()
            }
            _ => self.stretches(&source, times, counter.needs_lines()).await?,
        };
        let (senders, reads_labelled) = (counter.uses_sender(), counter.needs_labels());
        let of_labelled = Plan::new(&LabelSet::needs()).filter(|_| reads_labelled).map(Arc::new);
        let labels = log.selector().has_labels().then(|| log.selector().clone());
        let seen = counter.seen().map(Arc::new);
        let knows_sizes = by_columns.is_none() && seen.is_none();
        let mut pass = ColumnPass::new(self, source.clone(), stretches, by_columns, reads_labelled).await?;
        let reads_otlp_labels = counter.needs_otlp_labels();
        let wants = Wants { senders, reads_labelled, reads_otlp_labels, labels, ..Wants::of(source) };
        let sink = Samples {
            counter: Some(counter),
            seen,
            time_ns: None,
            clock: clock.cloned(),
            known_times: known_times.into(),
            last_known: 0,
            unreadable,
            held_bytes,
        };
        let scan = Arc::new(Mutex::new(Scan::new(self, wants, prefilter, sink)));
        let mut read = Vec::new();
        while let Some(unread) = pass.advance(&scan, memory).await? {
            for Unread { stretch: Stretch { positions, time_ns }, counted } in unread {
                read.extend(counted.is_none().then(|| positions.clone()));
                {
                    let scan = &mut *scan.lock();
                    scan.wants.counted = counted;
                    (scan.wants.counts_only, scan.wants.exact_times) = (time_ns.is_some(), time_ns.is_none());
                    scan.sink.time_ns = time_ns;
                    let pieces = if time_ns.is_some() { &of_labelled } else { &pieces };
                    if scan.wants.pieces != *pieces {
                        (scan.wants.pieces, scan.planner) = (pieces.clone(), Planner::default());
                    }
                }
                self.tally(&scan, positions, memory).await?;
            }
        }
        let (counter, stats, unreadable) = {
            let mut scan = scan.lock();
            (scan.sink.counter.take(), scan.stats, scan.sink.unreadable.clone())
        };
        let mut warning = None;
        if let Some(mut clock) = clock.cloned() {
            let (filter, all) = (Filter::query(log.clone()), Seq(0)..self.end);
            let first = self.first_unreadable((&filter, &clock), &all, (unreadable, read), memory).await?;
            clock.note_unreadable(self.with_date_order(first).await);
            warning = clock.warning();
        }
        let counter = counter
            .ok_or_else(|| Error::new(Code::Internal, "internal error: the result of a count is missing"))?;
        let (reads_all, unreadable) = (self.scope.reads_all(), counter.unreadable().cloned());
        let ((lines, bytes), series) = self.caller.run(move || (counter.totals(), counter.finish())).await?;
        // Columns and tables have no sizes, and other streams can decide which events have them.
        let bytes = if knows_sizes { bytes } else { 0 };
        let stats = if reads_all { stats } else { Stats { bytes, lines } };
        Ok(Counted { series: series?, stats, warning, unreadable })
    }

    /// Counts the events of some streams without reading those that are sealed.
    ///
    /// # Errors
    /// As [`Hits::next`](super::Hits::next).
    pub async fn estimate(&self, selector: &Selector, positions: Range<Seq>) -> Result<Estimate> {
        let wants = Wants { counts_only: true, ..Wants::of(Source::of(selector, &self.scope)) };
        let scan = Arc::new(Mutex::new(Scan::new(self, wants, None, Sizes::default())));
        let mut memory = self.caller.reserve(Share::Searches, SCAN_BYTES).await?;
        self.tally(&scan, positions.start..positions.end.min(self.end), &mut memory).await?;
        let Sizes { mut estimate, streams, .. } = std::mem::take(&mut scan.lock().sink);
        estimate.streams = streams.len() as u64;
        drop((streams, memory));
        // A segment's stripes and its mean size tell of other streams' events.
        if !self.scope.reads_all() && estimate.entries > 0 {
            let Stats { bytes, lines } = self.newest_sizes(selector, positions).await?;
            estimate.chunks = estimate.streams;
            estimate.bytes = bytes.saturating_mul(estimate.entries).checked_div(lines).unwrap_or(0);
        }
        Ok(estimate)
    }

    /// Has a scan read these positions.
    pub(super) async fn tally<S: Tally>(
        &self,
        scan: &Shared<S>,
        positions: Range<Seq>,
        memory: &mut Reservation,
    ) -> Result<()> {
        let (mut is_done, mut fetched) = (positions.is_empty(), Fetched::default());
        scan.lock().start(positions);
        let read = async {
            while !is_done {
                match self.step(scan, &mut fetched).await {
                    Ok(done) => is_done = done,
                    Err(error) => self.recover(scan, &mut fetched, error).await?,
                }
                let (bytes, has_lane_windows) = {
                    let scan = scan.lock();
                    (scan.sink.memory_bytes(), scan.has_lane_windows())
                };
                // The memory of lanes has room for what the sink takes from them, and is free again soon.
                if !has_lane_windows {
                    memory.cover(reserved_bytes(bytes)).await?;
                }
            }
            Ok(())
        };
        // After an error the caller may wait for memory, so the windows of lanes have to go.
        read.await.inspect_err(|_| scan.lock().forget_lanes())
    }
}

#[cfg(test)]
mod tests {
    use base::{memory::Budget, quota::Holder};

    use super::*;

    /// Beside many other searches, a count was refused as soon as it had its first series.
    #[tokio::test]
    async fn a_small_count_goes_on_while_others_have_the_rest_of_the_memory() {
        let budget = Arc::new(Budget::default());
        let mut own = budget.reserve(Holder::UNLIMITED, Share::Searches, SCAN_BYTES).await.unwrap();
        let _others = budget
            .reserve(Holder::UNLIMITED, Share::Searches, budget.size(Share::Searches) - SCAN_BYTES)
            .await
            .unwrap();
        own.cover(reserved_bytes(100_000)).await.unwrap();
        assert!(own.cover(reserved_bytes(SCAN_BYTES)).await.is_err());
    }
}
