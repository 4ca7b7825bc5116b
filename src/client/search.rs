//! Searches events with a LogQL log query, page by page from `/api/v1/records`. Uses HTTP, also in a gRPC client.

pub(super) mod rows;
pub(super) mod typed_rows;
pub(super) mod usual_page;

use std::ops::Range;

use base::{
    options::Consistency,
    sender::{Sender, SenderRuns},
    wire::{SCRIBE_CLUSTER_ID, SCRIBE_END, SCRIBE_EXPIRED_BEFORE, SCRIBE_SEEN},
};
use search::query::{Columns, LogQuery, SettingsTable};
use serde::Deserialize;
use tokio::task::JoinSet;
use types::{
    Record, Seq, TimestampMs,
    time::{Iso, parse_time},
};

use super::{
    Answer, By, Client, ClientError, PathWithQuery, View,
    answers::{self, RawItem},
    error::{BAD_ANSWER, BROKEN},
    stream::RawPage,
};

/// The server's own maximum.
pub(super) const PAGE_EVENTS_MAX: usize = 10_000;

const BY_ARRIVAL: &str = "this query goes by arrival because it has positions, but scribe search uses the time field of its stream. \
     Set by to By::Time to match the search, or to By::Arrival to silence this warning";

/// The records of a page, and their senders.
type Events = (Vec<Record>, SenderRuns);

/// The events of a page that the JSON parser has read.
pub(super) fn take_events(records: &mut [RawItem]) -> Result<Events, ClientError> {
    let events = records.iter_mut().map(RawItem::take_sent_record);
    let (events, names): (Vec<_>, Vec<_>) = events.collect::<Result<_, _>>()?;
    let senders = names.iter().map(|name| Sender::named(name.as_deref().unwrap_or_default().as_bytes()));
    let senders = events.iter().map(|event| event.seq).zip(senders).collect();
    Ok((events, senders))
}

/// What a search looks for. `from` and `since_ms` are inclusive, `to` and `until_ms` exclusive.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SearchQuery {
    /// A LogQL log query, such as `{stream="audit"} | json | user="ann"`.
    pub query: String,
    /// The first position.
    pub from: Option<Seq>,
    /// The position behind the last.
    pub to: Option<Seq>,
    /// The start of the range: see `by` and `time_field`.
    pub since_ms: Option<TimestampMs>,
    /// The end of the range: see `by` and `time_field`.
    pub until_ms: Option<TimestampMs>,
    /// The path of the JSON field that holds an event's own time.
    pub time_field: Option<String>,
    /// Whether the newest event comes first.
    pub newest_first: bool,
    /// The zone of times in `time_field` that name none.
    pub time_zone: Option<String>,
    /// What the query sees of entries that came by Loki's push, and of streams with a line field. The events are returned as they
    /// are stored.
    pub view: View,
    /// The time that range and order go by. Unless it is set, that is each stream's own, as in `scribe search`; but a query with
    /// `from`, `to` or `time_field` keeps the order of arrival. With `time_field`, the range applies to that field in any order.
    pub by: Option<By>,
    /// Where a search by time goes on: see [`Search::cursor`].
    pub cursor: Option<String>,
    /// Whether a query that names a stream which the caller may not read fails with 403. By default such a stream is empty.
    pub strict: bool,
}

impl SearchQuery {
    /// All matches of `query`, oldest first, by each stream's own times and lines.
    #[must_use]
    pub fn new(query: impl Into<String>) -> Self {
        Self {
            query: query.into(),
            from: None,
            to: None,
            since_ms: None,
            until_ms: None,
            time_field: None,
            newest_first: false,
            time_zone: None,
            view: View::Line,
            by: None,
            cursor: None,
            strict: false,
        }
    }

    /// The matches among the stored events, in the order of their arrival. Use this to read on from a position, since events can come late.
    #[must_use]
    pub fn stored(query: impl Into<String>) -> Self {
        Self { view: View::Stored, by: Some(By::Arrival), ..Self::new(query) }
    }

    fn is_by_time(&self) -> bool {
        self.by == Some(By::Time)
    }
}

/// A search, begun by [`Client::search`]. Its first page fixes where it ends.
///
/// ```no_run
/// # mod scribe_ledger { pub use scribe_ledger_client as client; }
/// # async fn example(client: scribe_ledger::client::Client) -> Result<(), scribe_ledger::client::ClientError> {
/// use scribe_ledger::client::SearchQuery;
///
/// let mut search = client.search(SearchQuery::new(r#"{stream="audit"} |= "/etc/shadow""#));
/// while let Some(events) = search.next(1_000).await? {
///     events.iter().for_each(|event| println!("{}", event.seq));
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Search {
    client: Client,
    query: SearchQuery,
    remaining: Option<Range<Seq>>,
    senders: SenderRuns,
    without_time: u64,
    times: Vec<TimestampMs>,
    warnings: Vec<String>,
    /// The warning that the first page adds to the server's.
    clock_warning: Option<&'static str>,
    cluster_id: Option<String>,
    may_lack_expired: bool,
    reads_ahead: bool,
    /// The path of a page that was requested early, and the task that fetches it.
    ahead: Option<(String, JoinSet<Result<Answer, ClientError>>)>,
}

#[derive(Deserialize)]
struct RawNames {
    data: Vec<String>,
}

impl Client {
    /// Begins a search; [`Search::next`] sends the requests.
    #[must_use]
    pub fn search(&self, query: SearchQuery) -> Search {
        Search {
            client: self.for_reader(),
            query,
            remaining: None,
            senders: SenderRuns::default(),
            without_time: 0,
            times: Vec::new(),
            warnings: Vec::new(),
            clock_warning: None,
            cluster_id: None,
            may_lack_expired: false,
            reads_ahead: false,
            ahead: None,
        }
    }

    /// The names of the labels of the events that a query's selector chooses.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    #[doc(hidden)]
    pub async fn label_names(&self, query: &str) -> Result<Vec<String>, ClientError> {
        let mut path = PathWithQuery::new("/api/loki/api/v1/labels");
        path.add("query", query.as_bytes());
        Ok(answers::parse::<RawNames>("a request for labels", &self.get_slow(&path.text).await?.body)?.data)
    }
}

impl Search {
    /// Up to `limit` (1 to 10,000) more matches, or `None` at the end. A page before the end may be empty.
    ///
    /// A page may take longer than the client's timeout, as long as its server is alive. If the server fails, the next
    /// one is asked. After an error, or a dropped call, the next call goes on without a gap or a repeat.
    ///
    /// # Errors
    /// 400 for a query that the server does not support; [`ClientError::history_lost`] if a restore has lost what earlier pages
    /// have shown or passed over; otherwise as [`ClientError`] says.
    pub async fn next(&mut self, limit: usize) -> Result<Option<Vec<Record>>, ClientError> {
        if self.is_done() {
            return Ok(None);
        }
        let limit = limit.clamp(1, PAGE_EVENTS_MAX);
        self.choose_clock().await?;
        let path = self.path(self.positions(), Some(limit), None);
        let answer = self.fetch(&path).await?;
        self.check_end(&answer)?;
        let positions = |events: &[Record]| Vec::from_iter(events.iter().map(|event| event.seq));
        let usual = usual_page::split::<RawPage<()>>(&answer.body);
        if let Some((_, page)) = usual.as_ref().filter(|_| !self.query.is_by_time()) {
            self.request_ahead(Seq(page.next)..Seq(page.end), limit);
        }
        let (events, senders) = match usual
            .and_then(|(records, page)| Some((usual_page::read(records)?, page)))
        {
            Some(((read, times), RawPage { next, end, without_time, cursor, warnings, .. })) => {
                let page = RawPage { records: times, next, end, without_time, cursor, warnings };
                self.advance(page, limit, |time| Some(*time), &positions(&read.0)).map(|()| read)?
            }
            None => {
                let mut page: RawPage<RawItem> = answers::parse("a search", &answer.body)?;
                let (events, senders) = take_events(&mut page.records)?;
                self.advance(page, limit, |record| parse_time(record.time.as_deref()?), &positions(&events))?;
                (events, senders)
            }
        };
        self.senders = senders;
        self.cluster_id = answer.header(&SCRIBE_CLUSTER_ID).map(str::to_owned);
        self.may_lack_expired = answer.header(&SCRIBE_EXPIRED_BEFORE).is_some();
        Ok(Some(events))
    }

    /// Sets [`SearchQuery::by`] before the first page. Streams without a time field give the same answer by arrival, whose pages
    /// cost less and show their progress.
    async fn choose_clock(&mut self) -> Result<(), ClientError> {
        let query = &self.query;
        if query.by.is_some() {
            return Ok(());
        }
        let (has_positions, has_period) =
            (query.from.or(query.to).is_some(), query.since_ms.or(query.until_ms).is_some());
        let by = if query.cursor.is_some() {
            By::Time
        } else if query.time_field.is_some() || has_positions && !has_period || !self.has_time_field().await?
        {
            By::Arrival
        } else if has_positions {
            self.clock_warning = Some(BY_ARRIVAL);
            By::Arrival
        } else {
            By::Time
        };
        self.query.by = Some(by);
        Ok(())
    }

    /// Whether a selected stream may have a time field. The server judges a query that this client cannot parse.
    async fn has_time_field(&self) -> Result<bool, ClientError> {
        let settings = SettingsTable(self.client.stream_settings().await?);
        let selects_one = || {
            LogQuery::parse(&self.query.query).ok().is_none_or(|log| settings.has_times_for(log.selector()))
        };
        Ok(settings.has_times() && selects_one())
    }

    /// Has the server make the next page while this client reads one. For callers that want all pages, oldest first, with one
    /// limit, on a runtime with several threads.
    #[doc(hidden)]
    pub const fn read_ahead(&mut self) {
        self.reads_ahead = true;
    }

    fn request_ahead(&mut self, rest: Range<Seq>, limit: usize) {
        if self.reads_ahead && !rest.is_empty() {
            let path = self.path((Some(rest.start), Some(rest.end)), Some(limit), None);
            let (client, own, mut task) = (self.client.clone(), path.clone(), JoinSet::new());
            task.spawn(async move { client.get_slow(&own).await });
            self.ahead = Some((path, task));
        }
    }

    /// The page that was requested early, if it is this one; or else a new request.
    async fn fetch(&mut self, path: &str) -> Result<Answer, ClientError> {
        if let Some((_, mut task)) = self.ahead.take().filter(|(early, _)| early == path)
            && let Some(Ok(answer)) = task.join_next().await
        {
            return answer;
        }
        self.client.get_slow(path).await
    }

    fn is_done(&self) -> bool {
        self.remaining.as_ref().is_some_and(Range::is_empty)
    }

    /// Checks a page whose records have these positions, and goes on behind it.
    fn advance<R>(
        &mut self,
        page: RawPage<R>,
        limit: usize,
        time_of: impl Fn(&R) -> Option<TimestampMs>,
        positions: &[Seq],
    ) -> Result<(), ClientError> {
        let (next, end) = (Seq(page.next), Seq(page.end));
        let remaining = if self.query.newest_first { end..next } else { next..end };
        self.times =
            page.records.iter().take_while(|_| self.query.is_by_time()).filter_map(time_of).collect();
        let is_in_order = match self.query.is_by_time() {
            true => {
                self.times.len() == positions.len()
                    && (remaining.is_empty() || page.cursor.is_some() && page.cursor != self.query.cursor)
            }
            false => self.is_in_order(positions, &remaining),
        };
        if positions.len() > limit || !is_in_order {
            return Err(ClientError::local(
                BAD_ANSWER,
                "invalid response: a page of the search is repeated or out of order",
            ));
        }
        self.remaining = Some(remaining);
        (self.query.cursor, self.warnings) = (page.cursor, page.warnings);
        self.warnings.extend(self.clock_warning.take().map(str::to_owned));
        self.without_time = self.without_time.saturating_add(page.without_time);
        Ok(())
    }

    /// Who sent the events of the last page.
    #[must_use]
    pub const fn senders(&self) -> &SenderRuns {
        &self.senders
    }

    /// The id of the cluster that gave the last page.
    #[doc(hidden)]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Whether the last page began before the end of any readable stream's expired events.
    #[doc(hidden)]
    pub const fn may_lack_expired(&self) -> bool {
        self.may_lack_expired
    }

    /// The own times of the last page's events, in a search [by time](SearchQuery::by). Empty in one by arrival.
    #[must_use]
    pub fn times(&self) -> &[TimestampMs] {
        &self.times
    }

    /// The server's advice with the last page, as on a field that no sampled event has.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Where an unfinished search by time goes on.
    #[must_use]
    pub fn cursor(&self) -> Option<&str> {
        self.query.cursor.as_deref()
    }

    /// The positions that have not been searched yet; `None` before the first page.
    #[must_use]
    pub fn remaining(&self) -> Option<Range<Seq>> {
        self.remaining.clone()
    }

    /// How many matches were left out so far because they have no time in [`SearchQuery::time_field`].
    #[must_use]
    pub const fn without_time(&self) -> u64 {
        self.without_time
    }

    fn positions(&self) -> (Option<Seq>, Option<Seq>) {
        match &self.remaining {
            Some(remaining) => (Some(remaining.start), Some(remaining.end)),
            None => (self.query.from, self.query.to),
        }
    }

    fn path(
        &self,
        (from, to): (Option<Seq>, Option<Seq>),
        limit: Option<usize>,
        columns: Option<&Columns>,
    ) -> String {
        let query = &self.query;
        let mut path = self.client.read_of("/api/v1/records");
        path.add("query", query.query.as_bytes());
        for (name, value) in [
            ("limit", limit.map(|limit| limit.to_string())),
            ("from", from.map(|seq| seq.to_string())),
            ("to", to.map(|seq| seq.to_string())),
            ("since", query.since_ms.map(|time| Iso(time).to_string())),
            ("until", query.until_ms.map(|time| Iso(time).to_string())),
            ("time_field", query.time_field.clone()),
            ("time_zone", query.time_zone.clone()),
            ("view", (query.view != View::Stored).then(|| query.view.name().to_owned())),
            ("by", query.is_by_time().then(|| "time".to_owned())),
            ("cursor", query.cursor.clone()),
            ("strict", query.strict.then(|| "true".to_owned())),
            ("order", query.newest_first.then(|| "desc".to_owned())),
            ("columns", columns.map(|columns| columns.names().join(","))),
        ] {
            if let Some(value) = value {
                path.add(name, value.as_bytes());
            }
        }
        path.text
    }

    /// A member that lags, which a stale read allows, would shorten the range.
    fn check_end(&self, answer: &Answer) -> Result<(), ClientError> {
        let Some(Range { end, .. }) = self.remaining else { return Ok(()) };
        // So does a restore. It has kept all that the search has seen, or the server would have refused.
        let is_checked =
            answer.header(&SCRIBE_SEEN).is_some() && self.client.consistency != Some(Consistency::Stale);
        if is_checked || answer.header(&SCRIBE_END) == Some(&end.to_string()) {
            return Ok(());
        }
        let why = format!("{} has fewer than {end} records", self.client.authority());
        if let Some(servers) = &self.client.failover {
            servers.pass_over(servers.first().0);
        }
        Err(ClientError::local(BROKEN, why))
    }

    /// Whether `positions` lie in order between what was searched before and what remains.
    fn is_in_order(&self, positions: &[Seq], remaining: &Range<Seq>) -> bool {
        let (from, to) = self.positions();
        let asked = from.unwrap_or(Seq(0))..to.unwrap_or(Seq(u64::MAX));
        positions.iter().all(|seq| asked.contains(seq) && !remaining.contains(seq))
            && positions.is_sorted_by(|a, b| if self.query.newest_first { a > b } else { a < b })
    }
}
