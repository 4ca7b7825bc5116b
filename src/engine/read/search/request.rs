//! A search as both HTTP APIs and the embedded ledger ask for it: query, view, clock, range and order in; hits or series, and
//! their warnings, out.
//!
//! A front end parses its parameters and encodes the answer. This module decides what the query sees, which time it goes by,
//! and what the caller is warned of.

use std::{ops::Range, sync::Arc};

use base::{access::Purpose, memory::Reservation};
use search::query::{Clock, LogQuery, MetricQuery, Query, Selector, Series, SettingsTable, Steps, View};
use types::{
    Seq, TimestampMs,
    error::{Code, Result},
};

use super::{Filter, Hits, Order, Searcher, Stats, TimeCursor, overlap, plan::zones::readable};

const ALL_TIMES: Range<i64> = 0..i64::MAX;

/// A time in nanoseconds since 1970.
#[must_use]
pub fn ms_to_ns(time: TimestampMs) -> i64 {
    i64::try_from(time.saturating_mul(1_000_000)).unwrap_or(i64::MAX)
}

/// The time by which a request selects, orders and counts events.
#[derive(Clone, Debug)]
pub enum Timing {
    /// Their arrival, which is the order of their positions.
    Arrival,
    /// As [`Timing::OwnTimes`] if a selected stream has a time field; else as [`Timing::Arrival`], which gives the same answer
    /// for less work.
    Streams,
    /// The time field of each stream, or its arrival if it has none.
    OwnTimes,
    /// One field of all streams: see [`Clock::of_field`].
    Field(Box<Clock>),
}

/// The events that a search looks at, and their order. The default is all of them, oldest first.
#[derive(Clone, Debug)]
pub struct Span {
    /// Their positions.
    pub positions: Range<Seq>,
    /// Their times by the request's [`Timing`], in nanoseconds since 1970.
    pub times: Range<i64>,
    /// Their order by those times.
    pub order: Order,
    /// How the caller asks for more.
    pub paging: Paging,
}

impl Default for Span {
    fn default() -> Self {
        Self {
            positions: Seq(0)..Seq(u64::MAX),
            times: ALL_TIMES,
            order: Order::Ascending,
            paging: Paging::Cursor { after: None, may_start_early: false },
        }
    }
}

/// How a caller goes on from one page to the next.
#[derive(Clone, Copy, Debug)]
pub enum Paging {
    /// By [`Hits::left`] and [`Hits::cursor`].
    Cursor {
        /// The last hit of the page before, in a search by time.
        after: Option<TimeCursor>,
        /// Whether the positions that are left may begin too early, if only the archive can place the start and it is away.
        may_start_early: bool,
    },
    /// By the time of its last hit, as Loki's clients do. Each hit then has its own nanosecond, and a page that ends before a
    /// cold segment needs no archive.
    Times,
}

/// The result of a metric query.
#[derive(Debug)]
pub struct Counts {
    /// The series that have samples.
    pub series: Vec<Series>,
    /// The memory of `series`.
    pub memory: Reservation,
    /// How much was read.
    pub stats: Stats,
    /// What [`Request::count_warnings`] needs once the series are gone.
    pub outcome: Outcome,
}

/// What a count has noticed about its events.
#[derive(Debug)]
pub struct Outcome {
    is_empty: bool,
    left_out: Vec<String>,
}

/// A [`LogQuery`] or a [`MetricQuery`] whose view and clock are decided, by one version of the streams' settings.
#[derive(Debug)]
pub struct Request<Q> {
    searcher: Searcher,
    query: Q,
    /// None if neither the view nor the clock has needed them.
    settings: Option<Arc<SettingsTable>>,
    /// None for arrival.
    clock: Option<Clock>,
    /// The positions that the search began with.
    searched: Range<Seq>,
    /// Whether the warnings include advice on the query. A later page does not repeat it.
    pub wants_advice: bool,
}

impl<Q> Request<Q> {
    /// Reads the settings if they matter, and chooses the clock. The caller then applies the settings to the query.
    async fn decide(
        searcher: Searcher,
        query: Q,
        selectors: Vec<Selector>,
        view: View,
        timing: Timing,
    ) -> Result<Self> {
        let (mut settings, mut has_times) = (None, false);
        if view == View::Line || matches!(timing, Timing::Streams | Timing::OwnTimes) {
            let (state, scope) = (Arc::clone(&searcher.reader.state), searcher.scope.clone());
            let selectors = if matches!(timing, Timing::Streams) { selectors } else { Vec::new() };
            // A selector's regular expressions run on the threads of searches.
            let read = searcher.read(move |_| {
                let settings = readable(state.stream_settings()?.0, &scope);
                let has_times = selectors.iter().any(|selector| settings.has_times_for(selector));
                selectors.iter().for_each(|selector| selector.end_step());
                Ok((Some(settings), has_times))
            });
            (settings, has_times) = read.await?;
        }
        let clock = match timing {
            Timing::Arrival => None,
            Timing::Streams if !has_times => None,
            Timing::Streams | Timing::OwnTimes => settings.clone().map(Clock::new),
            Timing::Field(clock) => Some(*clock),
        };
        Ok(Self { searcher, query, settings, clock, searched: Seq(0)..Seq(0), wants_advice: true })
    }

    /// The query, in its view.
    pub const fn query(&self) -> &Q {
        &self.query
    }

    /// Whose search this is, and where it ends.
    pub const fn searcher(&self) -> &Searcher {
        &self.searcher
    }

    /// Whether the request goes by the events' own times.
    pub const fn is_by_time(&self) -> bool {
        self.clock.is_some()
    }
}

impl Request<LogQuery> {
    /// A request for events.
    ///
    /// # Errors
    /// As [`Searcher::settings`].
    pub async fn of_events(searcher: Searcher, query: LogQuery, view: View, timing: Timing) -> Result<Self> {
        let selectors = vec![query.selector().clone()];
        let mut request = Self::decide(searcher, query.with_view(view), selectors, view, timing).await?;
        if let Some(settings) = request.settings.as_ref().filter(|_| view == View::Line) {
            request.query = request.query.with_settings(settings);
        }
        Ok(request)
    }

    /// The filter of the query. A caller adds what else its hits need.
    #[must_use]
    pub fn filter(&self) -> Filter {
        Filter::query(self.query.clone())
    }

    /// A number that changes with the time fields and zones by which the hits are ordered; none for arrival.
    ///
    /// # Errors
    /// As [`Searcher::settings`].
    pub async fn fingerprint(&self) -> Result<Option<u32>> {
        let Some(clock) = &self.clock else { return Ok(None) };
        self.searcher.fingerprint(clock, self.query.selector()).await.map(Some)
    }

    /// Begins the search. `filter` was made from [`Request::filter`].
    ///
    /// # Errors
    /// As [`Hits::next`].
    pub async fn hits(&mut self, mut filter: Filter, span: Span) -> Result<Hits> {
        // Columns can name the line in either view.
        if filter.has_columns() {
            filter = filter.with_settings(&match self.settings.clone() {
                Some(settings) => settings,
                None => self.searcher.settings().await?.0,
            });
        }
        let Span { positions, times, order, paging } = span;
        let hits = match self.clock.clone() {
            Some(clock) => {
                let (clock, after) = match paging {
                    Paging::Cursor { after, .. } => (clock, after),
                    Paging::Times => (clock.numbered(), None),
                };
                self.searcher.hits_by_time(filter.with_exact_times(), positions, order, (clock, times), after)
            }
            None if times == ALL_TIMES => self.searcher.hits(filter, positions, order),
            None => {
                let mut arrived = overlap(&positions, &self.place(times.clone(), order, paging).await?);
                // An empty range still lies within the one that was asked for.
                arrived = arrived.start.min(positions.end)..arrived.end.min(positions.end);
                self.searcher.hits(filter.with_arrival(times), arrived, order)
            }
        };
        self.searched = hits.left();
        Ok(hits)
    }

    /// The positions of a range of arrivals.
    async fn place(&self, times: Range<i64>, order: Order, paging: Paging) -> Result<Range<Seq>> {
        if let Paging::Cursor { may_start_early, .. } = paging {
            match self.searcher.positions(times.clone()).await {
                Err(error) if may_start_early && error.code() == Code::Unavailable => {}
                positions => return positions,
            }
        }
        self.searcher.positions_towards(times, order).await
    }

    /// The warnings for the hits so far, given that the answer `is_empty` or not.
    pub async fn warnings(&self, hits: &Hits, is_empty: bool) -> Vec<String> {
        if !self.wants_advice {
            return hits.warnings();
        }
        let Self { searcher, query, searched, .. } = self;
        let mut warnings = searcher.advice(&Query::Log(query.clone()), is_empty).await;
        warnings.extend(hits.warnings());
        if searcher.purpose == Some(Purpose::Export) {
            warnings.extend(searcher.erasure_warning(query.selector(), searched.clone()).await);
        }
        warnings
    }
}

impl Request<MetricQuery> {
    /// A request for counts.
    ///
    /// # Errors
    /// As [`Searcher::settings`].
    pub async fn of_counts(
        searcher: Searcher,
        mut query: MetricQuery,
        view: View,
        timing: Timing,
    ) -> Result<Self> {
        query.set_view(view);
        let selectors = Vec::from_iter(query.logs().map(|log| log.selector().clone()));
        let mut request = Self::decide(searcher, query, selectors, view, timing).await?;
        if let Some(settings) = request.settings.as_ref().filter(|_| view == View::Line) {
            request.query = request.query.with_settings(settings);
        }
        Ok(request)
    }

    /// Evaluates the query at each step.
    ///
    /// # Errors
    /// As [`Searcher::count`].
    pub async fn count(&self, steps: Steps) -> Result<Counts> {
        let (counted, memory) = self.searcher.count(&self.query, steps, self.clock.as_ref()).await?;
        let outcome = Outcome { is_empty: counted.is_empty(), left_out: counted.warnings() };
        Ok(Counts { series: counted.series, memory, stats: counted.stats, outcome })
    }

    /// The warnings for a count. Advice is a search of its own, so drop [`Counts::memory`] first: a search never waits for a
    /// share of which it holds some.
    pub async fn count_warnings(&self, Outcome { is_empty, left_out }: Outcome) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.wants_advice {
            warnings = self.searcher.advice(&Query::Metric(self.query.clone()), is_empty).await;
        }
        warnings.extend(left_out);
        warnings
    }
}
