//! Searches in an embedded ledger.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
    sync::Arc,
    vec,
};

use base::access::Scope;
use search::query::{LogQuery, Query, Steps, View};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use super::{Ledger, wait::wait};
use crate::read::{
    Record,
    search::{Filter, Hit, Hits, Order, Searcher},
};

/// Events that are asked for at a time: at first, and at most. Who takes only the first few spares the rest of the search.
const PAGE_EVENTS: (usize, usize) = (16, 16_384);

fn ns(time: TimestampMs) -> i64 {
    i64::try_from(time.saturating_mul(1_000_000)).unwrap_or(i64::MAX)
}

/// A LogQL query with its options. A reference to a string converts into one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EventQuery {
    /// The query's text.
    pub query: String,
    /// What the query sees of entries that came by Loki's push, and of streams with a line field.
    pub view: View,
}

impl EventQuery {
    /// A query that sees events in this view.
    #[must_use]
    pub fn in_view(view: View, query: impl Into<String>) -> Self {
        Self { query: query.into(), view }
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for EventQuery {
    fn from(query: &T) -> Self {
        Self::in_view(View::Stored, query.as_ref())
    }
}

impl Ledger {
    /// The events that a LogQL query matches, of those that arrived within a range of times, in milliseconds since 1970.
    /// Oldest first, as of now. [`Matches::warnings`] explains an empty or partial answer.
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
        let EventQuery { query, view } = query.into();
        let (query, searcher) = (LogQuery::parse(&query)?.with_view(view), self.searcher()?);
        let query = query.with_settings(&self.wait_for_search(searcher.settings_in(view))?);
        let filter = Filter::query(query.clone());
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
        let positions = self.wait_for_search(searcher.positions(ns(start)..ns(end)))?;
        let hits = Some(searcher.hits(filter.clone(), positions, Order::Ascending));
        Ok(Matches {
            ledger: self,
            searcher,
            query: Query::Log(query),
            has_found: false,
            filter,
            hits,
            page: Vec::new().into_iter(),
            limit: PAGE_EVENTS.0,
        })
    }

    /// The result of a LogQL metric query at a time, in milliseconds since 1970; events of that millisecond are included.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let ledger = scribe_ledger::Ledger::temp()?;
    /// ledger.append_events("audit", [r#"{"verb":"get"}"#, r#"{"verb":"get"}"#, r#"{"verb":"list"}"#])?;
    /// let time = ledger.streams()?[0].last_timestamp_ms;
    /// let counts = ledger.count_events(r#"sum by (verb) (count_over_time({stream="audit"} | json [1h]))"#, time)?;
    /// assert_eq!((counts.samples[0].labels["verb"].as_str(), counts.samples[0].value), ("get", 2.0));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Ledger::search`].
    pub fn count_events(&self, query: impl Into<EventQuery>, time: TimestampMs) -> Result<Counts> {
        let EventQuery { query, view } = query.into();
        let Query::Metric(query) = Query::parse(&query)?.with_view(view) else {
            let why = "this is a log query: wrap it in count_over_time(… [1h]), or call Ledger::search";
            return Err(Error::new(Code::Malformed, why));
        };
        let time_ns = ns(time.saturating_add(1)) - 1;
        let steps = Steps { start_ns: time_ns, end_ns: time_ns, step_ns: 1 };
        let searcher = self.searcher()?;
        let query = query.with_settings(&self.wait_for_search(searcher.settings_in(view))?);
        let (counted, _) = self.wait_for_search(searcher.count(&query, steps, None))?;
        let mut warnings = self.wait_for_search(searcher.advice(&Query::Metric(query), counted.is_empty()));
        warnings.extend(counted.warnings());
        let samples = counted.series.into_iter().filter_map(|series| {
            Some(Sample { value: series.samples.first()?.1, labels: series.labels.into_iter().collect() })
        });
        Ok(Counts { samples: samples.collect(), warnings })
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
    searcher: Searcher,
    query: Query,
    has_found: bool,
    filter: Filter,
    /// None after an error.
    hits: Option<Hits>,
    page: vec::IntoIter<Hit>,
    limit: usize,
}

impl Matches<'_> {
    /// The warnings that a server would give for the events so far, such as of a misspelt field. Ask after the last event.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let is_empty = !self.has_found && self.hits.as_ref().is_some_and(Hits::is_done);
        let mut warnings = self.ledger.wait_for_search(self.searcher.advice(&self.query, is_empty));
        warnings.extend(self.hits.iter().flat_map(Hits::warnings));
        warnings
    }

    /// The events that were not taken yet, newest first.
    #[must_use]
    pub fn newest_first(self) -> Self {
        let hits = self.hits.as_ref().map(|hits| {
            let mut left = hits.left();
            for hit in self.page.as_slice() {
                left = left.start.min(hit.record.seq)..left.end.max(hit.record.seq.plus(1));
            }
            self.searcher.hits(self.filter.clone(), left, Order::Descending)
        });
        Self { hits, page: Vec::new().into_iter(), ..self }
    }
}

impl Iterator for Matches<'_> {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.page.as_slice().is_empty() {
            let hits = self.hits.as_mut().filter(|hits| !hits.is_done())?;
            match self.ledger.wait_for_search(hits.next(self.limit)) {
                Ok(page) => self.page = page.into_iter(),
                Err(error) => {
                    self.hits = None;
                    return Some(Err(error));
                }
            }
            self.has_found |= !self.page.as_slice().is_empty();
            self.limit = (4 * self.limit).min(PAGE_EVENTS.1);
        }
        // The caller may keep any number of events, so none of them holds on to the search's memory budget.
        let Record { seq, op, timestamp_ms, key, value } = self.page.next()?.record;
        Some(Ok(Record { seq, op, timestamp_ms, key: key.to_vec().into(), value: value.to_vec().into() }))
    }
}
