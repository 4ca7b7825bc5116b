//! What a record has to be like, and the hit that is made of it.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use base::access::Scope;
use bytes::Bytes;
use memchr::memmem::Finder;
use proof::stream_name::{SEQ_DIGITS, seq_digits};
use search::{
    piece_filter::Plan,
    query::{
        Cells, Columns, Event, LogQuery, Matcher, Prefilter, SettingsTable, TimeField, Unreadable,
        UnreadableNumber,
    },
};
use types::{Op, Record, Seq, TimestampMs, error::Result};

use crate::read::search::{Order, Source, Stats, plan::Wants, scan::sink::Candidate, stream_name};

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
    fields: bool,
    columns: Option<Box<Columns>>,
    joins_rows: bool,
}

impl Filter {
    /// The events that a query matches.
    #[must_use]
    pub fn query(query: LogQuery) -> Self {
        let (skips, arrival_ns, prefix, exact, time_field, columns) = Default::default();
        Self {
            query,
            skips,
            arrival_ns,
            prefix,
            exact,
            time_field,
            columns,
            exact_times: false,
            senders: false,
            fields: false,
            joins_rows: false,
        }
    }

    /// See [`LogQuery::with_settings`]. They count for the columns that it has, too.
    #[must_use]
    pub fn with_settings(mut self, settings: &Arc<SettingsTable>) -> Self {
        let query = self.query.with_settings(settings);
        self.columns.iter_mut().for_each(|columns| columns.follow_settings(&query));
        Self { query, skips: Arc::default(), ..self }
    }

    /// Only records whose [`Hit::time_ns`] lies in a range: for positions from `Searcher::positions_towards`.
    #[must_use]
    pub fn with_arrival(self, times: Range<i64>) -> Self {
        Self { arrival_ns: Some(times), ..self }
    }

    /// Looks at all records whose keys have this prefix, in place of the query's streams. The caller checks the grant.
    #[must_use]
    pub fn with_prefix(self, prefix: Bytes) -> Self {
        Self { prefix: Some(prefix), ..self }
    }

    /// Only lines that have this text, as with `|= text`.
    #[must_use]
    pub fn with_text(self, text: &[u8]) -> Self {
        Self { query: self.query.containing(text), skips: Arc::default(), ..self }
    }

    /// Only values that have these bytes as they are stored.
    #[must_use]
    pub fn with_bytes(self, bytes: &[u8]) -> Self {
        let exact = Some(Finder::new(bytes).into_owned());
        Self { exact, ..self.with_text(bytes) }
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

    /// Gives each hit [`Hit::cells`] in place of its value.
    #[must_use]
    pub fn with_columns(self, columns: Columns) -> Self {
        Self { columns: Some(Box::new(columns)), senders: true, ..self }
    }

    /// Lets one hit have the [rows](Columns::into_rows) of many consecutive events, in a search by arrival that goes forwards. A
    /// limit then counts hits, and not rows.
    #[must_use]
    pub fn with_joined_rows(self) -> Self {
        Self { joins_rows: true, ..self }
    }

    /// Gives each hit its [parsed fields](Matcher::parsed_fields) as [`Hit::cells`], beside its value.
    #[must_use]
    pub fn with_fields(self) -> Self {
        Self { fields: true, ..self }
    }

    pub(in crate::read::search) const fn has_columns(&self) -> bool {
        self.columns.is_some()
    }

    pub(in crate::read::search) fn matcher(&self) -> Matcher {
        self.query.matcher()
    }

    pub(in crate::read::search) fn wants(
        &self,
        scope: &Scope,
        order: Order,
    ) -> (Wants, Option<Arc<Prefilter>>) {
        let (query, selector) = (&self.query, self.query.selector());
        let Skips { pieces, prefilter } = self.skips.get_or_init(|| Skips::of(query)).clone();
        let source = self.prefix.clone().map_or_else(|| Source::of(selector, scope), Source::Prefix);
        let (labels, senders) =
            (selector.has_labels().then(|| selector.clone()), self.senders || query.uses_sender());
        (
            Wants { order, pieces, labels, senders, exact_times: self.exact_times, ..Wants::of(source) },
            prefilter,
        )
    }
}

/// What lets a search of a query skip spans of segments, and events of blocks.
#[derive(Clone, Debug)]
pub(in crate::read::search) struct Skips {
    pub pieces: Option<Arc<Plan>>,
    pub prefilter: Option<Arc<Prefilter>>,
}

impl Skips {
    pub(in crate::read::search) fn of(query: &LogQuery) -> Self {
        Self { pieces: Plan::new(&query.needs()).map(Arc::new), prefilter: query.prefilter().map(Arc::new) }
    }
}

/// A record that matches.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Hit {
    /// The record.
    pub record: Record,
    /// The time that a search by time goes by; otherwise its time of arrival: see [`Filter::with_exact_times`].
    pub time_ns: i64,
    /// Who sent the event, if the query asks about that or [`Filter::with_senders`].
    pub sender: Bytes,
    /// With [`Filter::with_columns`] or [`Filter::with_fields`].
    pub cells: Cells,
    /// How many events behind the record have their rows in `cells`, too: see [`Filter::with_joined_rows`].
    pub(super) joined: u32,
    /// When the last of its events has arrived.
    pub(super) last_ms: TimestampMs,
}

impl Hit {
    /// The rows of an event that arrived at these times, and of so many behind it.
    pub(in crate::read::search) fn of_rows(
        (stream, seq): (&str, Seq),
        (timestamp_ms, time_ns): (TimestampMs, i64),
        rows: Vec<u8>,
        (joined, last_ms): (u32, TimestampMs),
    ) -> Self {
        let record = Record { seq, op: Op::Put, timestamp_ms, key: key_of(stream, seq), value: Bytes::new() };
        Self { record, time_ns, sender: Bytes::new(), cells: Cells::of_json(rows), joined, last_ms }
    }

    /// Takes its rows. The record then has the position and the arrival of the last of them, which a cursor behind the rows needs.
    pub fn take_rows(&mut self) -> Bytes {
        (self.record.seq, self.record.timestamp_ms, self.joined) = (self.last_seq(), self.last_ms, 0);
        std::mem::take(&mut self.cells).into_json()
    }

    /// The position of its last event.
    pub(in crate::read::search) fn last_seq(&self) -> Seq {
        self.record.seq.plus(self.joined.into())
    }

    /// The event, as a query sees it.
    #[must_use]
    pub fn event(&self) -> Event<'_> {
        let Record { seq, key, value, .. } = &self.record;
        let stream = stream_name(&key[..key.len().saturating_sub(SEQ_DIGITS)]);
        Event { stream, seq: seq.0, sender: &self.sender, line: value }
    }

    pub(in crate::read::search) fn memory_bytes(&self) -> usize {
        let Self { record, sender, cells, .. } = self;
        size_of::<Self>() + record.key.len() + record.value.len() + sender.len() + cells.memory_bytes()
    }
}

fn key_of(stream: &str, seq: Seq) -> Bytes {
    [stream.as_bytes(), b"/", &seq_digits(seq)].concat().into()
}

/// Makes hits of the candidates that pass a filter.
pub(in crate::read::search) struct HitMaker {
    filter: Filter,
    pub matcher: Matcher,
    /// Shared by the hits that follow each other.
    last_sender: Bytes,
    /// The events that match, but lack the time field.
    pub without_time: Vec<(Seq, Unreadable)>,
    /// Set if the last candidate was no hit only for a value that is no number.
    pub unreadable: Option<UnreadableNumber>,
    /// The events that the matcher has passed, or could not judge.
    pub matched: Stats,
}

impl HitMaker {
    pub fn new(filter: Filter) -> Self {
        let (last_sender, without_time, matched) = Default::default();
        Self { matcher: filter.query.matcher(), filter, last_sender, without_time, unreadable: None, matched }
    }

    pub fn columns(&mut self) -> Option<&mut Columns> {
        self.filter.columns.as_deref_mut()
    }

    /// See [`Sink::arrivals_of_runs`](crate::read::search::scan::sink::Sink::arrivals_of_runs).
    pub fn arrivals_of_runs(&self) -> Option<Range<i64>> {
        let Filter { joins_rows, arrival_ns, prefix, exact, time_field, .. } = &self.filter;
        let passes_all =
            prefix.is_none() && exact.is_none() && time_field.is_none() && self.matcher.passes_all();
        (*joins_rows && passes_all).then(|| arrival_ns.clone().unwrap_or(i64::MIN..i64::MAX))
    }

    pub fn hit(&mut self, candidate: &Candidate<'_>) -> Result<Option<Hit>> {
        let Candidate { ref event, timestamp_ms, time_ns, record } = *candidate;
        let Filter { arrival_ns, prefix, exact, time_field, columns, fields, .. } = &mut self.filter;
        if arrival_ns.as_ref().is_some_and(|times| !times.contains(&time_ns))
            || exact.as_ref().is_some_and(|exact| exact.find(event.line).is_none())
        {
            return Ok(None);
        }
        let (is_match, unreadable) = (self.matcher.matches(event)?, self.matcher.take_unreadable());
        if !is_match && unreadable.is_none() {
            return Ok(None);
        }
        self.matched.add(Stats { bytes: event.line.len() as u64, lines: 1 });
        let seq = Seq(event.seq);
        let key = match record {
            Some(record) => record.key.clone(),
            None => key_of(event.stream, seq),
        };
        if prefix.as_ref().is_some_and(|prefix| !key.starts_with(prefix)) {
            return Ok(None);
        }
        if let Some((field, times)) = time_field {
            let time = field.time_ns(event.line);
            if time.is_none() && is_match {
                self.without_time.push((seq, Unreadable::of(seq.0, event.stream, field)));
            }
            if !time.is_some_and(|time| times.contains(&time)) {
                return Ok(None);
            }
        }
        if !is_match {
            self.unreadable = unreadable;
            return Ok(None);
        }
        let cells = columns.as_mut().map(|columns| columns.cells(event, timestamp_ms)).transpose()?;
        let (op, value) = match record {
            _ if cells.is_some() => (Op::Put, Bytes::new()),
            Some(record) => (record.op, record.value.clone()),
            None => (Op::Put, Bytes::copy_from_slice(event.line)),
        };
        let record = Record { seq, op, timestamp_ms, key, value };
        // A record that is no event comes with the sender of its neighbours.
        let sender = if event.stream.is_empty() { &[] } else { event.sender };
        // Some C libraries take 200 ns to compare two empty slices.
        if !(sender.is_empty() && self.last_sender.is_empty()) && self.last_sender != sender {
            self.last_sender = Bytes::copy_from_slice(sender);
        }
        let cells = if *fields { self.matcher.parsed_fields(event)? } else { cells.unwrap_or_default() };
        Ok(Some(Hit {
            record,
            time_ns,
            sender: self.last_sender.clone(),
            cells,
            joined: 0,
            last_ms: timestamp_ms,
        }))
    }
}
