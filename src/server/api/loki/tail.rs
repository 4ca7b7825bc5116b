//! `tail`: the newest events of a log query, and then each new one, over a WebSocket.
//!
//! A tail is pulled: it reads on when the socket has taken the last message, so it never skips.
//!
//! When its connection breaks, `logcli` calls again with the same `limit`, and the time of its last line as `start`. Loki would
//! send only the newest `limit` events of the gap. So a `start` at or just after a matching event's own nanosecond is taken as
//! a resume, and gets all of them. `start` stays inclusive, and `logcli` prints that one line twice.

use std::{sync::Arc, time::Duration};

use axum::{body::Body, extract::State};
use base::{
    access::{Need, Purpose, Scope},
    memory::{Reservation, Share, attach},
};
use bytes::Bytes;
use engine::read::{
    Consistency,
    search::{Filter, Hit, Hits, Order, Request, Searcher, Timing},
};
use futures_util::StreamExt;
use hyper::http::request::Parts;
use search::query::{LogQuery, Query};
use tokio::time::{sleep, timeout};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{
    entries::{Encoder, entry_filter},
    handshake,
    params::{Params, malformed, now_ns},
};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::{
        cut_off::CutOff,
        search::{admit, audit_named, named_streams, resume, while_admitted},
    },
};

/// Events that are read at a time.
const BATCH_EVENTS: usize = 1_000;
/// A message ends with the entry that passes this size. Some clients refuse messages above 1 MiB.
const MESSAGE_BYTES: usize = 256 << 10;
/// How often an idle tail checks that its key is still valid.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after catching up, so that a busy ledger is not searched once for each write.
const PAUSE: Duration = Duration::from_millis(10);

/// `GET /api/loki/api/v1/tail`
///
/// # Errors
/// 403 for a page of another origin; 400 without a handshake or a log query; the barrier's refusals.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    app.guard.admit_websocket(&parts.uri, &parts.headers)?;
    let mut response = handshake::accept(&parts)?;
    let params = Params::parse(parts.uri.query().unwrap_or_default(), &parts.headers)?;
    let admission = admit(&app, &scope).await?;
    let (query, _memory) = admission.parse(Share::Tails, params.query()?, Query::parse).await?;
    let Query::Log(query) = query else {
        return Err(malformed("tail requires a log query; send metric queries to query_range").into());
    };
    let (view, start_ns, limit) =
        (params.view()?, params.event_range(now_ns(&app)?)?.start, params.limit(0)?);
    let searcher = admission.open(Consistency::Linearizable, Purpose::Tail).await?;
    audit_named(&app, &scope, &searcher, named_streams([&query])).await?;
    let request = Request::of_events(searcher.clone(), query, view, Timing::Arrival).await?;
    let query = request.query().clone();
    let next =
        while_admitted(&app, scope.clone(), first_position(&searcher, &query, start_ns, limit)).await?;
    let (is_categorized, hits, unsent) = (params.is_categorized, None, Vec::new());
    let (filter, cut_off) =
        (entry_filter(&request, is_categorized), CutOff::new(&app, Consistency::Linearizable));
    let tail = Tail { app, scope, searcher, query, filter, is_categorized, next, hits, unsent, _memory };
    let messages = futures_util::stream::try_unfold(tail, |mut tail| async move {
        Ok::<_, Error>(tail.message().await?.map(|message| (message, tail)))
    });
    // An end without a close frame makes `logcli` call again, and the call is then refused with the reason.
    *response.body_mut() = Body::from_stream(messages.take_until(cut_off));
    Ok(response)
}

/// Where the replay begins. A `limit` of 0 is none, as `logcli` documents it.
async fn first_position(searcher: &Searcher, query: &LogQuery, start_ns: i64, limit: usize) -> Result<Seq> {
    let oldest_of_newest = async |positions, mut left: usize| {
        let mut hits = searcher.hits(Filter::query(query.clone()), positions, Order::Descending);
        let mut oldest = None;
        while left > 0 && !hits.is_done() {
            let found = hits.next(left).await?;
            left = left.saturating_sub(found.len());
            oldest = found.last().map(|hit| hit.record.seq).or(oldest);
        }
        Ok::<_, Error>(oldest)
    };
    let since_start = searcher.positions(start_ns..i64::MAX).await?;
    let at_start = searcher.positions(start_ns.saturating_sub(1)..start_ns.saturating_add(1)).await?;
    if limit == 0 || oldest_of_newest(at_start, 1).await?.is_some() {
        return Ok(since_start.start);
    }
    Ok(oldest_of_newest(since_start, limit).await?.unwrap_or(searcher.end()))
}

struct Tail {
    app: Arc<App>,
    scope: Scope,
    searcher: Searcher,
    query: LogQuery,
    filter: Filter,
    is_categorized: bool,
    /// Every match before this position was sent.
    next: Seq,
    /// The search under way.
    hits: Option<Hits>,
    /// What that search has found and no message has had yet.
    unsent: Vec<Hit>,
    _memory: Reservation,
}

impl Tail {
    /// The next message. `None` if the client only has to call again.
    async fn message(&mut self) -> Result<Option<Bytes>> {
        loop {
            self.renew();
            if matches!(self.scope, Scope::Unverified(_)) {
                return Ok(None);
            }
            self.scope.admit(Need::Read)?;
            match self.step().await {
                Ok(None) => {}
                Ok(message) => return Ok(message),
                // A tail outlasts a full memory budget and an archive that is away.
                Err(error) if matches!(error.code(), Code::Overloaded | Code::Unavailable) => {
                    self.rewind();
                    sleep(RENEW_INTERVAL).await;
                }
                Err(error) => {
                    base::warn!(next = self.next.0, reason = error.message(), "tail request failed");
                    return Err(error);
                }
            }
        }
    }

    /// Drops what was read under grants that have changed since.
    fn renew(&mut self) {
        let before = self.scope.clone();
        self.app.guard.renew(&mut self.scope);
        if let (Scope::Of(before), Scope::Of(now)) = (&before, &self.scope)
            && before.grants != now.grants
        {
            self.rewind();
        }
    }

    fn rewind(&mut self) {
        (self.hits, self.unsent) = (None, Vec::new());
    }

    async fn step(&mut self) -> Result<Option<Bytes>> {
        if !self.unsent.is_empty() {
            return self.encode_unsent().await.map(Some);
        }
        match &mut self.hits {
            Some(hits) if hits.is_done() => {
                (self.next, self.hits) = (self.searcher.end(), None);
                sleep(PAUSE).await;
            }
            Some(hits) => {
                self.unsent = resume(&self.app, self.scope.clone(), hits.next(BATCH_EVENTS)).await?
            }
            None => {
                self.searcher.advance(self.scope.clone());
                let positions = self.next..self.searcher.end();
                if positions.is_empty() {
                    let _ = timeout(RENEW_INTERVAL, self.searcher.written_beyond(self.next)).await;
                } else {
                    self.hits = Some(self.searcher.hits(self.filter.clone(), positions, Order::Ascending));
                }
            }
        }
        Ok(None)
    }

    async fn encode_unsent(&mut self) -> Result<Bytes> {
        let (hits, encoder) =
            (std::mem::take(&mut self.unsent), Encoder::new(&self.query, self.is_categorized));
        let mut reservation = self.app.memory().reservation(self.scope.holder(), Share::Exports);
        let turn = encoder.turn(self.searcher.caller(), hits, move |encoder, hits| {
            let (mut message, count) = encoder.message(hits, MESSAGE_BYTES)?;
            message.shrink_to_fit();
            if !reservation.try_cover(message.len()) {
                return Err(reservation.refuse());
            }
            let last = hits.drain(..count).next_back().map(|hit| hit.record.seq);
            Ok((attach(message.into(), reservation), last))
        });
        let (_, rest, (message, last)) = turn.await?;
        (self.next, self.unsent) = (last.map_or(self.next, |last| last.plus(1)), rest);
        Ok(message)
    }
}
