//! The requests of `/api/v1/records` that are searches: by a query, by content, by the events' own time, or newest first.

use std::{ops::Range, sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    access::{Act, Need, Scope},
    api::{
        app::App,
        ops::{self, cursor::check_start},
        request::query::Query,
        response::problem::Problem,
    },
    error::{Code, Error, Result},
    query::{LogQuery, Selector, TimeField, quote},
    read::{
        Record,
        search::{Filter, Hit, Hits, Order},
    },
    sender::{Sender, SenderRuns},
    types::Seq,
};

/// With any of these, a request is a search.
pub const PARAMETERS: [&str; 5] = ["query", "order", "time_field", "contains", "contains_b64"];

/// How long a page is filled before the caller is told how far the search has come.
pub const PAGE_TIME_MAX: Duration = Duration::from_secs(5);

/// A search whose range was fixed when it began.
pub struct Search {
    pub hits: Hits,
    pub order: Order,
    pub has_time_field: bool,
    app: Arc<App>,
    scope: Scope,
}

fn malformed(why: impl Into<String>) -> Error {
    Error::new(Code::Malformed, why.into())
}

fn text<'a>(query: &'a Query<'_>, name: &str) -> Result<Option<&'a str>> {
    let text = query.bytes(name).map(str::from_utf8).transpose();
    text.map_err(|_| malformed(format!("query parameter {name:?} is not UTF-8")))
}

/// Which records the parameters select, but for their positions and times.
fn filter(query: &Query<'_>, scope: &Scope) -> Result<Filter> {
    let prefix = query.text_or_b64("prefix")?.filter(|prefix| !prefix.is_empty());
    let (mut log, prefix) = match (text(query, "query")?, query.stream("stream")?, prefix) {
        (Some(text), None, None) => (LogQuery::parse(text)?, None),
        (None, Some(stream), None) => {
            scope.allow_below(stream.prefix())?;
            (LogQuery::new(Selector::parse(&format!("{{stream={}}}", quote(stream.as_str())))?), None)
        }
        (None, None, prefix) => {
            let prefix = prefix.unwrap_or_default();
            scope.allow_below(&prefix)?;
            (LogQuery::new(Selector::all()), Some(prefix))
        }
        (None, ..) => return Err(malformed("give a stream or a prefix, not both")),
        (Some(_), ..) => return Err(malformed("a query names its streams: leave out stream and prefix")),
    };
    let contains = query.text_or_b64("contains")?.filter(|bytes| !bytes.is_empty());
    let is_text = query.bytes("contains").is_some();
    if let Some(text) = contains.as_ref().filter(|_| is_text) {
        log = log.containing(text);
    }
    let mut filter = Filter::query(log).with_senders();
    if let Some(bytes) = contains.filter(|_| !is_text) {
        filter = filter.with_bytes(&bytes);
    }
    Ok(match prefix {
        Some(prefix) => filter.with_prefix(prefix.into()),
        None => filter,
    })
}

/// The records of hits, and their senders.
pub fn split(hits: Vec<Hit>) -> (Vec<Record>, SenderRuns) {
    let senders = hits.iter().map(|hit| (hit.record.seq, Sender::named(&hit.sender))).collect();
    (hits.into_iter().map(|hit| hit.record).collect(), senders)
}

impl Search {
    /// Checks the parameters and the caller's grants, passes the barrier, and turns times of arrival into positions.
    pub async fn open(app: &Arc<App>, scope: Scope, query: &Query<'_>) -> Result<Self, Problem> {
        let order = match query.bytes("order") {
            None | Some(b"asc") => Order::Ascending,
            Some(b"desc") => Order::Descending,
            Some(_) => return Err(malformed("order is asc or desc").into()),
        };
        let mut filter = filter(query, &scope)?;
        let (from, to) = (query.number("from")?.map(Seq), query.number("to")?.map(Seq));
        let time_field = text(query, "time_field")?.map(TimeField::parse).transpose()?;
        let has_time_field = time_field.is_some();
        let mut arrival = (None, None);
        if let Some(field) = time_field {
            let (since, until) = (query.time_ns("since")?, query.time_ns("until")?);
            filter = filter.with_time_field(field, since.unwrap_or(i128::MIN)..until.unwrap_or(i128::MAX));
        } else {
            arrival = (query.time("since")?, query.time("until")?);
        }

        let searcher = ops::search::open(app, scope.clone(), query.consistency()?).await?;
        let start = check_start(from.unwrap_or_default(), searcher.end())?;
        let mut positions = start..to.unwrap_or(searcher.end()).clamp(start, searcher.end());
        if arrival != (None, None) {
            let ns = |ms: u64| i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
            let Range { start, end } =
                searcher.positions(arrival.0.map_or(0, ns)..arrival.1.map_or(i64::MAX, ns)).await?;
            positions.start = start.clamp(positions.start, positions.end);
            positions.end = end.clamp(positions.start, positions.end);
        }
        let hits = searcher.hits(filter, positions, order);
        Ok(Self { hits, order, has_time_field, app: Arc::clone(app), scope })
    }

    /// The next records, at most `limit`; none while others are passed. A long search ends when its caller loses the grant.
    pub async fn read(&mut self, limit: usize) -> Result<Vec<Hit>> {
        let hits = self.hits.next(limit).await?;
        self.app.guard.renew(&mut self.scope);
        self.scope.admit(Need::Read)?;
        hits.iter().try_for_each(|hit| self.scope.allow(Act::Read, &hit.record.key))?;
        Ok(hits)
    }

    /// At most `limit` records; nothing more is read after `bytes_max` or [`PAGE_TIME_MAX`].
    pub async fn page(&mut self, limit: usize, bytes_max: usize) -> Result<Vec<Hit>> {
        let (began, mut records, mut bytes) = (Instant::now(), Vec::new(), 0);
        while !self.hits.is_done()
            && records.len() < limit
            && bytes < bytes_max
            && began.elapsed() < PAGE_TIME_MAX
        {
            let more = match self.read(limit - records.len()).await {
                // The page gives its memory back sooner if it ends here.
                Err(error) if error.code() == Code::Overloaded && !records.is_empty() => break,
                more => more?,
            };
            bytes += more.iter().map(|hit| hit.record.key.len() + hit.record.value.len()).sum::<usize>();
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
