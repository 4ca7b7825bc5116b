//! `GET /api/v1/consume`: a stream's next events behind a cursor, as a page of a search. The server keeps nothing for a consumer.
//!
//! A request without events to give waits for a write to its stream. It holds no turn and no memory of a search meanwhile.

use std::{sync::Arc, time::Duration};

use axum::extract::State;
use base::{
    access::{Purpose, Scope},
    steps::waiting,
};
use bytes::Bytes;
use engine::read::Consistency;
use hyper::http::request::Parts;
use proof::stream_name::StreamName;
use tokio::time::{Instant, sleep, sleep_until};
use types::{Seq, error::Code};

use super::{
    Page, claimed_purpose,
    rows::{self, Rows},
    search::{self, Search},
};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{
        blocking::blocking,
        page::{PAGE_BYTES_MAX, PageSize, page_limit},
        seen::Seen,
        watch::PrefixWait,
    },
    request::query::Query,
    response::{document, problem::Problem},
    timing::{slow::CLIENT, watchdog::Signs},
};

const PARAMETERS: [&str; 9] =
    ["stream", "query", "view", "columns", "time_field", "time_zone", "cursor", "limit", "wait_ms"];

const WAIT_MS_MAX: u64 = 30_000;

/// The pause after new events of which none has matched, so that a busy stream is not searched once for each write.
const PAUSE: Duration = Duration::from_millis(200);

/// The most ranges of lost records that one request passes. Each takes two searches.
const LOST_RANGES_MAX: usize = 1_000;

/// `GET /api/v1/consume`
///
/// # Errors
/// 400 for a cursor that is invalid or of another stream, 409 for a lost history, and those of a search.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &PARAMETERS)?;
    let stream = query.stream("stream")?;
    let stream =
        stream.ok_or_else(|| Problem::new(Code::Malformed, "query parameter \"stream\" is required"))?;
    scope.allow_below(stream.prefix())?;
    let size = match query.bytes("columns") {
        Some(_) => rows::page_size(&query)?,
        None => PageSize { limit: page_limit(query.number("limit")?)?, bytes_max: PAGE_BYTES_MAX },
    };
    let purpose = claimed_purpose(&parts).unwrap_or(Purpose::Tail);
    let wait_ms = query.number("wait_ms")?.unwrap_or(0);
    if wait_ms > WAIT_MS_MAX {
        return Err(Problem::new(
            Code::Malformed,
            format!("wait_ms must be 0 to {WAIT_MS_MAX}, got {wait_ms}"),
        ));
    }
    let deadline = Instant::now() + Duration::from_millis(wait_ms);
    let seen = Seen::of_consumer(&app, &scope, &stream, query.bytes("cursor")).await?;
    let (from, wants_advice) = (seen.position(), query.bytes("cursor").is_none());
    let mut wait = PrefixWait::new(&app, &Bytes::copy_from_slice(stream.prefix()));
    let mut consumer =
        Consumer { app, scope, stream, query: &query, purpose, size, seen, warnings: String::new() };

    let mut found = consumer.search(Consistency::Linearizable, wants_advice).await?;
    let mut pause = Duration::ZERO;
    while found.is_idle && Instant::now() < deadline {
        let mut next = found.page.next;
        let written = async {
            sleep(pause).await;
            wait.until_due(&consumer.app, &mut next).await;
        };
        let woken = async {
            tokio::select! {
                biased;
                () = Signs::stopped_for(&parts) => false,
                () = sleep_until(deadline) => false,
                () = written => true,
            }
        };
        // The wait is the client's wish, and makes no request a slow one.
        let is_due = waiting(CLIENT, woken).await;
        wait.skip(&mut next);
        consumer.pass_others(next).await?;
        if !is_due {
            break;
        }
        // The first search has passed the barrier.
        (found, pause) = (consumer.search(Consistency::Stale, false).await?, PAUSE);
    }

    let Consumer { app, seen, warnings, .. } = consumer;
    let (next, cursor, exists) = (seen.position(), seen.issue(&app), found.stream_exists);
    let lag = app.backend.next_seq().0.saturating_sub(next.0);
    let last_members =
        format!(r#","from":{from},"cursor":"{cursor}","lag":{lag},"stream_exists":{exists}{warnings}"#);
    Ok(document::reply(Page { next, last_members, ..found.page }, 1 << 10))
}

/// One request.
struct Consumer<'a> {
    app: Arc<App>,
    scope: Scope,
    stream: StreamName,
    query: &'a Query<'a>,
    purpose: Purpose,
    size: PageSize,
    seen: Seen,
    /// The first search's that has had any, as a member of the answer.
    warnings: String,
}

/// What one search has found.
struct Found {
    page: Page,
    /// It has reached the ledger's end without a match.
    is_idle: bool,
    stream_exists: bool,
}

impl Consumer<'_> {
    /// Searches a page from the cursor on, and moves the cursor behind it.
    async fn search(&mut self, consistency: Consistency, wants_advice: bool) -> Result<Found, Problem> {
        match self.search_before(None, consistency, wants_advice).await {
            // Boxed, so that the future of an ordinary request stays small.
            Err(failed) if failed.is_loss() => Box::pin(self.search_around_losses(failed)).await,
            found => found,
        }
    }

    /// After a search has `failed` for a loss: gives the events before the records that a salvage has lost, or else refuses with
    /// a cursor behind those records. No cursor passes any other loss, because an object may come back.
    async fn search_around_losses(&mut self, failed: Problem) -> Result<Found, Problem> {
        let (reader, from) = (self.app.backend.live()?.reader(&self.scope), self.seen.position());
        let ranges =
            blocking(&self.app, self.scope.holder(), move |_| reader.lost_ranges(from, LOST_RANGES_MAX))
                .await?;
        let (mut first_lost, mut found) = (None, Err(failed));
        for lost in ranges {
            let before = self.seen.clone();
            let kept = self.search_before(Some(lost.start), Consistency::Stale, false).await?;
            if !kept.page.records.is_empty() || self.seen.position() < lost.start {
                if first_lost.is_none() {
                    return Ok(kept);
                }
                self.seen = before;
                break;
            }
            match self.search_before(Some(lost.end), Consistency::Stale, false).await {
                Err(problem) if problem.is_loss() => {
                    first_lost = first_lost.or(Some(self.seen.position()));
                    self.seen.advance(&self.app, &self.scope, lost.end).await?;
                }
                of_others => found = Ok(of_others?),
            }
        }
        match first_lost {
            Some(start) => Err(self.seen.refusal_of_salvage(&self.app, &self.stream, start)),
            None => found,
        }
    }

    /// One search, up to `end` or the ledger's end.
    async fn search_before(
        &mut self,
        end: Option<Seq>,
        consistency: Consistency,
        wants_advice: bool,
    ) -> Result<Found, Problem> {
        let Self { app, scope, stream, query, purpose, size, seen, warnings } = self;
        let positions = seen.position()..end.unwrap_or(Seq(u64::MAX));
        let mut search =
            Search::of_consumer(app, scope.clone(), stream, (*query, *purpose), positions, consistency)
                .await?;
        if !wants_advice {
            search.request.wants_advice = false;
        }
        let mut hits = search.page(size.limit, size.bytes_max).await?;
        if warnings.is_empty() {
            *warnings = search.page_end(hits.is_empty()).await;
        }
        let stream_exists = !hits.is_empty() || search.request.searcher().stream_exists(stream).await?;
        let (next, is_idle) =
            (search.hits.left().start, end.is_none() && hits.is_empty() && search.hits.is_done());
        drop(search);
        seen.check_expiry(app, scope, stream).await?;
        let rows = query.bytes("columns").map(|_| Rows::take(&mut hits));
        let (records, senders) = search::split(hits);
        seen.pass_page(app, scope, &records, next).await?;
        Ok(Found { page: Page { records, senders, rows, next, ..Page::default() }, is_idle, stream_exists })
    }

    /// After a wait, moves the cursor past records of other streams. The key may have been revoked meanwhile.
    async fn pass_others(&mut self, next: Seq) -> Result<(), Problem> {
        self.app.guard.renew(&mut self.scope);
        self.scope.allow_below(self.stream.prefix())?;
        Ok(self.seen.advance(&self.app, &self.scope, next).await?)
    }
}
