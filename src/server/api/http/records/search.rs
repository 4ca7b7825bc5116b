//! The requests of `/api/v1/records` that are searches: by a query, by content, by the events' own time, or newest first.

use std::{ops::Range, sync::Arc, time::Duration};

use base::{
    access::{Act, Need, Purpose, Scope},
    memory::{Reservation, Share},
    sender::{Sender, SenderRuns},
};
use bytes::Bytes;
use engine::read::{
    Consistency, Record,
    search::{Hit, Hits, Order, Paging, Request, Span, TimeCursor, Timing, ms_to_ns},
};
use proof::stream_name::StreamName;
use search::query::{Clock, Columns, LogQuery, Parsed, Selector, TimeField, View};
use serde_json::json;
use tokio::time::Instant;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::rows;
use crate::api::{
    app::App,
    ops::{
        self,
        cursor::check_start,
        search::{Admission, admit, resume, while_admitted},
    },
    request::query::Query,
    response::problem::Problem,
};

/// With any of these, a request is a search.
pub const PARAMETERS: [&str; 12] = [
    "query",
    "strict",
    "view",
    "by",
    "cursor",
    "time_zone",
    "order",
    "time_field",
    "contains",
    "contains_b64",
    "columns",
    "fields",
];

/// How long a page is filled before the caller is told how far the search has come.
pub const PAGE_TIME_MAX: Duration = Duration::from_secs(5);

/// Up to this limit, a page of the newest events is answered although the archive that could place `since` is away. Its `end`
/// then lies too early, which misleads a released client that goes on without `since`; their pages are larger.
const FEW_EVENTS: u64 = 100;

/// A search whose range was fixed when it began.
pub struct Search {
    pub hits: Hits,
    pub order: Order,
    pub has_time_field: bool,
    pub is_by_time: bool,
    /// What cursors say of the time fields that they were made by.
    fingerprint: Option<u32>,
    pub request: Request<LogQuery>,
    /// A stage of a consumer's query that seems to shorten the events. It is part of the advice.
    trimming_stage: Option<&'static str>,
    app: Arc<App>,
    scope: Scope,
    /// Of the query, and of the columns.
    _memory: [Option<Reservation>; 2],
    /// None once an export has begun: it then takes a turn for each read, and none while its client reads.
    pub admission: Option<Admission>,
}

fn malformed(why: impl Into<String>) -> Error {
    Error::new(Code::Malformed, why.into())
}

pub fn text<'a>(query: &'a Query<'_>, name: &str) -> Result<Option<&'a str>> {
    let text = query.bytes(name).map(str::from_utf8).transpose();
    text.map_err(|_| malformed(format!("query parameter {name:?} is not UTF-8")))
}

/// The query that the parameters stand for, and the prefix of keys that takes the place of its streams. `log` is the parameter
/// `query`.
fn selection(query: &Query<'_>, log: Option<LogQuery>, scope: &Scope) -> Result<(LogQuery, Option<Bytes>)> {
    let prefix = query.text_or_b64("prefix")?.filter(|prefix| !prefix.is_empty());
    Ok(match (log, query.stream("stream")?, prefix) {
        (Some(log), None, None) => (log, None),
        (None, Some(stream), None) => {
            scope.allow_below(stream.prefix())?;
            (LogQuery::new(Selector::of_stream(stream.as_str())), None)
        }
        (None, None, prefix) => {
            let prefix = prefix.unwrap_or_default();
            scope.allow_below(&prefix)?;
            (LogQuery::new(Selector::all()), Some(prefix.into()))
        }
        (None, ..) => return Err(malformed("specify a stream or a prefix, not both")),
        (Some(_), ..) => {
            return Err(malformed(
                "query cannot be combined with stream or prefix: select the streams in the query",
            ));
        }
    })
}

/// Reads `columns`, and reserves their memory. `log` is the parameter `query`.
fn columns(
    app: &App,
    scope: &Scope,
    query: &Query<'_>,
    log: Option<&LogQuery>,
) -> Result<Option<(Columns, Reservation)>> {
    let Some(names) = text(query, "columns")? else { return Ok(None) };
    if log.is_none() && query.bytes("stream").is_none() {
        return Err(malformed("the columns parameter needs a query or a stream"));
    }
    if query.flag("keys_only")? || query.bytes("format") == Some(b"ndjson") {
        return Err(malformed("columns cannot be combined with keys_only or format=ndjson"));
    }
    let columns =
        Columns::new(&Vec::from_iter(names.split(',')), log.unwrap_or(&LogQuery::new(Selector::all())))?;
    // The columns have a copy of the query's stages.
    let bytes = columns.memory_bytes(names) + columns.memory_bytes(text(query, "query")?.unwrap_or_default());
    let mut memory = app.memory().reservation(scope.holder(), Share::Queries);
    if memory.try_cover(bytes) { Ok(Some((columns, memory))) } else { Err(memory.refuse()) }
}

/// Reads `fields`.
fn wants_fields(query: &Query<'_>) -> Result<bool> {
    let is_possible = query.bytes("query").is_some()
        && query.bytes("columns").is_none()
        && query.bytes("format") != Some(b"ndjson");
    match query.flag("fields")? {
        true if !is_possible => {
            Err(malformed("fields needs a query, and cannot be combined with columns or format=ndjson"))
        }
        wants => Ok(wants),
    }
}

/// Reads `by`, and checks the parameters that depend on others.
fn is_by_time(query: &Query<'_>) -> Result<bool> {
    let has = |name| query.bytes(name).is_some();
    match query.bytes("by") {
        _ if has("time_zone") && !has("time_field") => Err(malformed("time_zone needs time_field")),
        Some(b"time") if has("query") || has("stream") => Ok(true),
        Some(b"time") => Err(malformed("by=time needs a query or a stream")),
        None | Some(b"arrival") if has("cursor") => Err(malformed("cursor needs by=time")),
        None | Some(b"arrival") => Ok(false),
        Some(_) => Err(malformed("query parameter \"by\" must be arrival or time")),
    }
}

/// Reads `since` and `until`. Arrivals are whole milliseconds.
fn times(query: &Query<'_>, is_by_time: bool) -> Result<Range<i64>> {
    let time_ns = |name| -> Result<Option<i64>> {
        Ok(match is_by_time {
            true => query.time_ns(name)?.map(|ns| ns.clamp(0, i64::MAX.into()) as i64),
            false => query.time(name)?.map(ms_to_ns),
        })
    };
    Ok(time_ns("since")?.unwrap_or(0)..time_ns("until")?.unwrap_or(i64::MAX))
}

/// Where a search by time goes on.
#[derive(Clone, Copy)]
struct Cursor {
    /// The last hit of the page before.
    after: TimeCursor,
    /// The position at which the search ends.
    end: Seq,
    fingerprint: Option<i64>,
}

impl Cursor {
    fn parse(text: &str) -> Result<Self> {
        match text.split('-').map(str::parse).collect::<Result<Vec<i64>, _>>().as_deref() {
            Ok(&[time_ns, seq, end, ref rest @ ..]) if rest.len() <= 1 => Ok(Self {
                after: (time_ns, Seq(seq as u64)),
                end: Seq(end as u64),
                fingerprint: rest.first().copied(),
            }),
            _ => Err(malformed("invalid cursor: use the cursor from the previous page")),
        }
    }

    /// A member that lags would end the search early, and its next cursor would keep that end.
    fn check_end(self, ledger_end: Seq) -> Result<()> {
        if self.end > ledger_end {
            let why = format!(
                "this member is behind (its ledger size is {ledger_end}, the cursor needs {}): retry, or use another member",
                self.end
            );
            return Err(Error::new(Code::Unavailable, why));
        }
        Ok(())
    }

    /// By other time fields, the cursor's time would cut the results anywhere.
    fn check(self, fingerprint: u32) -> Result<TimeCursor> {
        if self.fingerprint.is_some_and(|own| own != i64::from(fingerprint)) {
            return Err(malformed(
                "invalid cursor: the time field or time zone has changed since the previous page; restart the search",
            ));
        }
        Ok(self.after)
    }
}

/// The records of hits, and their senders.
pub fn split(hits: Vec<Hit>) -> (Vec<Record>, SenderRuns) {
    let senders = hits.iter().map(|hit| (hit.record.seq, Sender::named(&hit.sender))).collect();
    (hits.into_iter().map(|hit| hit.record).collect(), senders)
}

/// Parses the stages of a query for one stream.
async fn parse_pipeline(
    admission: &Admission,
    stream: &StreamName,
    pipeline: &str,
) -> Result<(LogQuery, Reservation)> {
    if !pipeline.trim_start().starts_with(['|', '!']) {
        return Err(malformed(
            r#"a consumer's query is a pipeline without a selector, such as |= "text" or | json | action="refund""#,
        ));
    }
    let selector = Selector::text_of_stream(stream.as_str());
    let parsed = admission.parse(Share::Queries, &format!("{selector} {pipeline}"), LogQuery::parse).await;
    parsed.map_err(|error| without_columns(&error, selector.chars().count() + 1).unwrap_or(error))
}

/// The parser's error as if the query lacked its first `columns`. `None` if the error names no column of the first line.
fn without_columns(error: &Error, columns: usize) -> Option<Error> {
    const START: &str = "invalid query at column ";
    let (column, why) = error.message().strip_prefix(START)?.split_once(':')?;
    Some(malformed(format!("{START}{}:{why}", column.parse::<usize>().ok()?.checked_sub(columns)?)))
}

impl Search {
    /// Checks the parameters and the caller's grants, passes the barrier, and turns times of arrival into positions.
    pub async fn open(
        app: &Arc<App>,
        scope: Scope,
        query: &Query<'_>,
        purpose: Purpose,
    ) -> Result<Self, Problem> {
        let order = match query.bytes("order") {
            None | Some(b"asc") => Order::Ascending,
            Some(b"desc") => Order::Descending,
            Some(_) => return Err(malformed("order must be asc or desc").into()),
        };
        let admission = admit(app, &scope).await?;
        let (log, query_memory) = match text(query, "query")? {
            Some(text) => Some(admission.parse(Share::Queries, text, LogQuery::parse).await?).unzip(),
            None => (None, None),
        };
        let view = text(query, "view")?.map_or(Ok(View::Stored), str::parse)?;
        let is_first_page = match query.number("from")? {
            None => query.bytes("cursor").is_none(),
            Some(from) => from == 0 && query.bytes("to").is_none(),
        };
        let wants_advice = is_first_page && log.is_some();
        let is_by_time = is_by_time(query)?;
        let named = ops::search::named_streams(&log);
        let (columns, columns_memory) = columns(app, &scope, query, log.as_ref())?.unzip();
        let (log, prefix) = selection(query, log, &scope)?;
        let contains = query.text_or_b64("contains")?.filter(|bytes| !bytes.is_empty());
        let wants_fields = wants_fields(query)?;
        let (from, to) = (query.number("from")?.map(Seq), query.number("to")?.map(Seq));
        let cursor = text(query, "cursor")?.map(Cursor::parse).transpose()?;
        let to = cursor.map(|cursor| cursor.end).or(to);
        let (mut span, mut timing, mut time_field) =
            (Span { order, ..Span::default() }, Timing::Arrival, None);
        match (text(query, "time_field")?, text(query, "time_zone")?) {
            // The field only filters the events, which keep the order of their arrival.
            (Some(path), zone) if !is_by_time => {
                let (since, until) = (query.time_ns("since")?, query.time_ns("until")?);
                let times = since.unwrap_or(i128::MIN)..until.unwrap_or(i128::MAX);
                time_field = Some((TimeField::parse(path)?.in_zone(zone)?, times));
            }
            (Some(path), zone) => timing = Timing::Field(Clock::of_field(path, zone)?.into()),
            (None, _) if is_by_time => timing = Timing::OwnTimes,
            (None, _) => {}
        }
        let has_time_field = time_field.is_some();
        if !has_time_field {
            span.times = times(query, is_by_time)?;
        }

        let searcher = admission.open(query.consistency()?, purpose).await?;
        ops::search::check_named(app, &scope, &searcher, named, query.flag("strict")?).await?;
        let end = searcher.end();
        cursor.map(|cursor| cursor.check_end(end)).transpose()?;
        let start = check_start(from.unwrap_or_default(), end)?;
        span.positions = start..to.unwrap_or(end).clamp(start, end);
        let mut request = Request::of_events(searcher, log, view, timing).await?;
        request.wants_advice = wants_advice;
        let fingerprint = request.fingerprint().await?;
        let is_ndjson = query.bytes("format") == Some(b"ndjson");
        let wants_few = is_ndjson || query.number("limit")?.is_some_and(|limit| limit <= FEW_EVENTS);
        span.paging = Paging::Cursor {
            after: cursor.zip(fingerprint).map(|(cursor, current)| cursor.check(current)).transpose()?,
            may_start_early: order == Order::Descending && wants_few,
        };

        let mut filter = request.filter().with_senders();
        if let Some(bytes) = contains {
            let is_text = query.bytes("contains").is_some();
            filter = if is_text { filter.with_text(&bytes) } else { filter.with_bytes(&bytes) };
        }
        if let Some(prefix) = prefix {
            filter = filter.with_prefix(prefix);
        }
        if let Some(columns) = columns {
            filter = match query.bytes("format") {
                Some(b"rows") => rows::add_to(filter, columns, None, query),
                _ => filter.with_columns(columns),
            };
        }
        if wants_fields {
            filter = filter.with_fields();
        }
        if let Some((field, times)) = time_field {
            filter = filter.with_time_field(field, times);
        }
        let hits = request.hits(filter, span).await?;
        Ok(Self {
            hits,
            order,
            has_time_field,
            is_by_time,
            fingerprint,
            request,
            trimming_stage: None,
            app: Arc::clone(app),
            scope,
            _memory: [query_memory, columns_memory],
            admission: Some(admission),
        })
    }

    /// As [`Search::open`], for a stream's events within `positions` and the parameters of a consumer. The caller has checked
    /// the grant.
    pub async fn of_consumer(
        app: &Arc<App>,
        scope: Scope,
        stream: &StreamName,
        (query, purpose): (&Query<'_>, Purpose),
        positions: Range<Seq>,
        consistency: Consistency,
    ) -> Result<Self, Problem> {
        let admission = admit(app, &scope).await?;
        let (log, memory) = match text(query, "query")?.filter(|pipeline| !pipeline.trim().is_empty()) {
            Some(pipeline) => Some(parse_pipeline(&admission, stream, pipeline).await?).unzip(),
            None => (None, None),
        };
        let view = text(query, "view")?.map_or(Ok(View::Stored), str::parse)?;
        let (columns, columns_memory) = columns(app, &scope, query, log.as_ref())?.unzip();
        let clock = match (text(query, "time_field")?, text(query, "time_zone")?) {
            (None, None) => None,
            (Some(path), zone) if columns.is_some() => Some(Clock::of_field(path, zone)?),
            _ => return Err(malformed("time_field needs columns, and time_zone needs time_field").into()),
        };
        let searcher = admission.open(consistency, purpose).await?;
        ops::search::audit_named(app, &scope, &searcher, [stream.clone()].into()).await?;
        check_start(positions.start, searcher.end())?;
        let (has_query, trimming_stage) = (log.is_some(), log.as_ref().and_then(LogQuery::trimming_stage));
        let log = log.unwrap_or_else(|| LogQuery::new(Selector::of_stream(stream.as_str())));
        // A consumer must not miss a late event.
        let mut request = Request::of_events(searcher, log, view, Timing::Arrival).await?;
        request.wants_advice = has_query || purpose == Purpose::Export;
        let mut filter = request.filter().with_senders();
        if let Some(columns) = columns {
            let clock = match clock {
                Some(clock) => clock,
                None => Clock::new(request.searcher().settings().await?.0),
            };
            filter = rows::add_to(filter, columns, Some(clock), query);
        }
        let hits = request.hits(filter, Span { positions, ..Span::default() }).await?;
        Ok(Self {
            hits,
            order: Order::Ascending,
            has_time_field: false,
            is_by_time: false,
            fingerprint: None,
            request,
            trimming_stage: trimming_stage.filter(|_| columns_memory.is_none()),
            app: Arc::clone(app),
            scope,
            _memory: [memory, columns_memory],
            admission: Some(admission),
        })
    }

    /// The last members of a page that `is_empty` or not: `cursor` and `warnings`, each with a comma before it.
    pub async fn page_end(&self, is_empty: bool) -> String {
        let mut warnings = self.request.warnings(&self.hits, is_empty).await;
        if let Some(stage) = self.trimming_stage.filter(|_| self.request.wants_advice) {
            warnings.push(format!(
                "a consumer gets whole events as they are stored: {stage} changes only what later stages of the query see"
            ));
        }
        let (end, fingerprint) =
            (self.hits.left().end, self.fingerprint.map(|own| format!("-{own}")).unwrap_or_default());
        let cursor = self.hits.cursor().map(|(time_ns, seq)| format!("{time_ns}-{seq}-{end}{fingerprint}"));
        let cursor = self.is_by_time.then(|| format!(r#","cursor":{}"#, json!(cursor)));
        cursor
            .into_iter()
            .chain((!warnings.is_empty()).then(|| format!(r#","warnings":{}"#, json!(warnings))))
            .collect()
    }

    /// The times that a search by time has gone by.
    pub fn times(&self, hits: &[Hit]) -> Vec<i64> {
        hits.iter().take_while(|_| self.is_by_time).map(|hit| hit.time_ns).collect()
    }

    /// The next records, at most `limit`; none while others are passed. A long search ends when its caller loses the grant.
    pub async fn read(&mut self, limit: usize) -> Result<Vec<Hit>> {
        let (scope, next) = (self.scope.clone(), self.hits.next(limit));
        let hits = match self.admission {
            Some(_) => while_admitted(&self.app, scope, next).await?,
            None => resume(&self.app, scope, next).await?,
        };
        self.app.guard.renew(&mut self.scope);
        self.scope.admit(Need::Read)?;
        hits.iter().try_for_each(|hit| self.scope.allow(Act::Read, &hit.record.key))?;
        Ok(hits)
    }

    /// At most `limit` records; nothing more is read after `bytes_max`, or after [`PAGE_TIME_MAX`] once the search has advanced.
    pub async fn page(&mut self, limit: usize, bytes_max: usize) -> Result<Vec<Hit>> {
        let (began, mut records, mut bytes) = (Instant::now(), Vec::new(), 0);
        let at_first = self.hits.left();
        while !self.hits.is_done() && records.len() < limit && bytes < bytes_max {
            // The next page is a new search: it would repeat all that has not moved the position.
            let time_max = if self.hits.has_fetched_ahead() { 2 * PAGE_TIME_MAX } else { PAGE_TIME_MAX };
            if began.elapsed() >= time_max && self.hits.left() != at_first {
                break;
            }
            let more = match self.read(limit - records.len()).await {
                // The page gives its memory back sooner if it ends here.
                Err(error) if error.code() == Code::Overloaded && !records.is_empty() => break,
                more => more?,
            };
            bytes += more
                .iter()
                .map(|hit| hit.record.key.len() + hit.record.value.len() + hit.cells.memory_bytes())
                .sum::<usize>();
            records.extend(more);
        }
        Ok(records)
    }

    /// Where the next page begins, and where the last one ends.
    pub fn next_and_end(&self) -> (Seq, Seq) {
        let Range { start, end } = self.hits.left();
        if self.order == Order::Ascending { (start, end) } else { (end, start) }
    }
}
