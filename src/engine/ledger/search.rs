//! Searches in an embedded ledger.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
    sync::Arc,
    vec,
};

use base::access::Scope;
use search::query::{By, LogQuery, Query, Steps, StreamSettings, View};
use store::state::batch::Draft;
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use super::{Ledger, wait::wait};
use crate::read::{
    Record,
    search::{Hit, Hits, Order, Request, Searcher, Span, TimeCursor, Timing, ms_to_ns},
};

/// Events that are asked for at a time: at first, and at most. Who takes only the first few spares the rest of the search.
const PAGE_EVENTS: (usize, usize) = (16, 16_384);

/// A LogQL query with its options. A reference to a string converts into one that gives the answer of `scribe search`: it goes by
/// each stream's own times and lines.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventQuery {
    /// The query's text.
    pub query: String,
    /// What the query sees of entries that came by Loki's push, and of streams with a line field.
    pub view: View,
    /// The time that ranges, order and counts go by.
    pub by: By,
}

impl EventQuery {
    /// A query that sees events in this view.
    #[must_use]
    pub fn in_view(view: View, query: impl Into<String>) -> Self {
        Self { query: query.into(), view, by: By::Time }
    }

    /// The same query by this time. Use [`By::Arrival`] to read on from an earlier search, since events can come late.
    #[must_use]
    pub fn by(self, by: By) -> Self {
        Self { by, ..self }
    }

    fn timing(&self) -> Timing {
        if self.by == By::Arrival { Timing::Arrival } else { Timing::Streams }
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for EventQuery {
    fn from(query: &T) -> Self {
        Self::in_view(View::Line, query.as_ref())
    }
}

impl Ledger {
    /// The events that a LogQL query matches, within a range of times in milliseconds since 1970. Oldest first, as of now.
    /// Range and order go by [`EventQuery::by`]. [`Matches::warnings`] explains an empty or partial answer.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let ledger = scribe_ledger::Ledger::temp()?;
    /// ledger.append_events("audit", [r#"{"status":200}"#, r#"{"status":403}"#, r#"{"status":404}"#])?;
    /// let refused = r#"{stream="audit"} | json | status >= 400"#;
    /// assert_eq!(ledger.search(refused, ..)?.count(), 2);
    /// let last = ledger.search(refused, ..)?.newest_first().next().transpose()?;
    /// assert_eq!(last.unwrap().value, r#"{"status":404}"#);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Code::Malformed`] names what the query cannot have; else, and of each item, as [`Ledger::get`].
    pub fn search(
        &self,
        query: impl Into<EventQuery>,
        times: impl RangeBounds<TimestampMs>,
    ) -> Result<Matches<'_>> {
        let asked: EventQuery = query.into();
        let (query, searcher) = (LogQuery::parse(&asked.query)?, self.searcher()?);
        let mut request =
            self.wait_for_search(Request::of_events(searcher, query, asked.view, asked.timing()))?;
        let start = match times.start_bound() {
            Bound::Included(time) => *time,
            Bound::Excluded(time) => time.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match times.end_bound() {
            Bound::Included(time) => time.saturating_add(1),
            Bound::Excluded(time) => *time,
            Bound::Unbounded => TimestampMs::MAX,
        };
        let (filter, span) =
            (request.filter(), Span { times: ms_to_ns(start)..ms_to_ns(end), ..Span::default() });
        let hits = self.wait_for_search(request.hits(filter, span.clone()))?;
        Ok(Matches {
            ledger: self,
            request,
            span,
            hits,
            last: None,
            floor: None,
            failure: None,
            is_over: false,
            page: Vec::new().into_iter(),
            limit: PAGE_EVENTS.0,
        })
    }

    /// The result of a LogQL metric query at a time, in milliseconds since 1970. The window excludes that time, as in
    /// `scribe search`; with [`By::Arrival`] it includes the events of that millisecond.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let ledger = scribe_ledger::Ledger::temp()?;
    /// ledger.append_events("audit", [r#"{"verb":"get"}"#, r#"{"verb":"get"}"#, r#"{"verb":"list"}"#])?;
    /// let time = ledger.streams()?[0].last_timestamp_ms + 1;
    /// let counts = ledger.count_events(r#"sum by (verb) (count_over_time({stream="audit"} | json [1h]))"#, time)?;
    /// assert_eq!((counts.samples[0].labels["verb"].as_str(), counts.samples[0].value), ("get", 2.0));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Ledger::search`].
    pub fn count_events(&self, query: impl Into<EventQuery>, time: TimestampMs) -> Result<Counts> {
        let asked: EventQuery = query.into();
        let Query::Metric(query) = Query::parse(&asked.query)? else {
            let why = "this is a log query: wrap it in count_over_time(… [1h]), or call Ledger::search";
            return Err(Error::new(Code::Malformed, why));
        };
        let time_ns = ms_to_ns(time.saturating_add(u64::from(asked.by == By::Arrival))).max(1) - 1;
        let steps = Steps { start_ns: time_ns, end_ns: time_ns, step_ns: 1 };
        let request =
            self.wait_for_search(Request::of_counts(self.searcher()?, query, asked.view, asked.timing()))?;
        let counted = self.wait_for_search(request.count(steps))?;
        drop(counted.memory);
        let warnings = self.wait_for_search(request.count_warnings(counted.outcome));
        let samples = counted.series.into_iter().filter_map(|series| {
            Some(Sample { value: series.samples.first()?.1, labels: series.labels.into_iter().collect() })
        });
        Ok(Counts { samples: samples.collect(), warnings })
    }

    /// Replaces the settings of a stream, or of a prefix and `*`. They tell searches where its events have their time and their
    /// line, and also apply to the events that it has already.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// # use scribe_ledger::ledger::StreamSettings;
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let ledger = scribe_ledger::Ledger::temp()?;
    /// let mut settings = StreamSettings::default();
    /// settings.time_field = Some("at".into());
    /// ledger.set_stream_settings("audit", &settings)?;
    /// ledger.append_events("audit", [r#"{"at":"2020-03-01T12:00:00Z"}"#])?;
    /// assert_eq!(ledger.search(r#"{stream="audit"}"#, ..1_600_000_000_000)?.count(), 1);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Code::Malformed`] for an invalid pattern, path or zone; else as [`Ledger::put`].
    pub fn set_stream_settings(&self, pattern: &str, settings: &StreamSettings) -> Result<()> {
        loop {
            let (table, before) = self.wait_for_search(self.searcher()?.settings())?;
            let table = Arc::unwrap_or_clone(table).with(pattern, settings.clone())?;
            match self.submit(Draft::of_stream_settings(&table, before)?) {
                // Another thread's change came first.
                Err(error) if error.code() == Code::PreconditionFailed => {}
                written => return written.map(drop),
            }
        }
    }

    fn searcher(&self) -> Result<Searcher> {
        let running =
            self.running.as_ref().ok_or_else(|| Error::new(Code::Unavailable, "the ledger is closed"))?;
        Ok(Searcher::new(self.reader.clone(), Scope::Open, running.node.repairs(), Arc::default()))
    }

    fn wait_for_search<T>(&self, search: impl Future<Output = T>) -> T {
        let _timers = self.running.as_ref().map(|running| running.runtime.enter());
        wait(search)
    }
}

/// The result of a metric query: see [`Ledger::count_events`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Counts {
    /// One value for each group.
    pub samples: Vec<Sample>,
    /// Why the values may not be what the query meant, such as a misspelt field or an unreadable number.
    pub warnings: Vec<String>,
}

/// One value of a metric query: see [`Ledger::count_events`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Sample {
    /// What the events of this value have in common.
    pub labels: BTreeMap<String, String>,
    /// The count, rate or sum.
    pub value: f64,
}

/// The events that match a query, searched a page at a time: see [`Ledger::search`].
#[derive(Debug)]
pub struct Matches<'a> {
    ledger: &'a Ledger,
    request: Request<LogQuery>,
    span: Span,
    hits: Hits,
    /// The last event that was taken.
    last: Option<TimeCursor>,
    /// Where a search by time ends that has turned round: the last event that was taken oldest first.
    floor: Option<TimeCursor>,
    /// The error that has ended the search, until it is taken.
    failure: Option<Error>,
    /// Set after an error, and at `floor`.
    is_over: bool,
    page: vec::IntoIter<Hit>,
    limit: usize,
}

impl Matches<'_> {
    /// The warnings that a server would give for the events so far, such as of a misspelt field. Ask after the last event.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let is_empty = self.last.is_none() && self.hits.is_done();
        self.ledger.wait_for_search(self.request.warnings(&self.hits, is_empty))
    }

    /// The events that were not taken yet, newest first.
    #[must_use]
    pub fn newest_first(mut self) -> Self {
        if self.is_over || self.span.order == Order::Descending {
            return self;
        }
        self.span.order = Order::Descending;
        match self.last {
            Some((time_ns, _)) if self.request.is_by_time() => {
                (self.span.times.start, self.floor) = (time_ns, self.last)
            }
            Some((_, seq)) => self.span.positions.start = seq.plus(1),
            None => {}
        }
        self.page = Vec::new().into_iter();
        let filter = self.request.filter();
        match self.ledger.wait_for_search(self.request.hits(filter, self.span.clone())) {
            Ok(hits) => self.hits = hits,
            Err(error) => (self.failure, self.is_over) = (Some(error), true),
        }
        self
    }
}

impl Iterator for Matches<'_> {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.page.as_slice().is_empty() {
            if self.is_over || self.hits.is_done() {
                return self.failure.take().map(Err);
            }
            match self.ledger.wait_for_search(self.hits.next(self.limit)) {
                Ok(page) => self.page = page.into_iter(),
                Err(error) => (self.failure, self.is_over) = (Some(error), true),
            }
            self.limit = (4 * self.limit).min(PAGE_EVENTS.1);
        }
        let hit = self.page.next()?;
        let place = Some((hit.time_ns, hit.record.seq));
        if place <= self.floor {
            (self.page, self.is_over) = (Vec::new().into_iter(), true);
            return None;
        }
        self.last = place;
        // The caller may keep any number of events, so none of them holds on to the search's memory budget.
        let Record { seq, op, timestamp_ms, key, value } = hit.record;
        Some(Ok(Record { seq, op, timestamp_ms, key: key.to_vec().into(), value: value.to_vec().into() }))
    }
}
