//! One HTTP/2 stream: charged to its connection's account, answered, and reset if its client does not read.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering::Relaxed},
    task::Poll,
    time::{Duration, SystemTime},
};

use axum::response::IntoResponse;
use base::memory::{StreamAccount, attach};
use bytes::Bytes;
use h2::{Error, Reason, RecvStream, SendStream, server::SendResponse};
use hyper::{
    HeaderMap, Method, Request, Response,
    body::Body,
    header::{CONNECTION, CONTENT_LENGTH, DATE, HeaderValue},
};
use tokio::time::{Instant, timeout};

use super::{
    Connection, SEND_BYTES_MAX,
    inbox::{Inbox, InboxBody},
};
use crate::api::{
    grpc::{Dialect, status::Failure},
    listener::conn::answer,
    request::query::parse_digits,
    response::problem::Problem,
    timing::pace::least,
};

/// What an open stream takes beside its head and bodies: its task, its handler, h2's state.
const STREAM_BYTES: usize = 12 << 10;
/// What a header, or a frame in h2's queue, takes beside its bytes.
const ENTRY_BYTES: usize = 128;
/// The most that is charged for a chunk of an answer. Larger ones have a reservation of their own.
const CHUNK_CHARGE_MAX: usize = 64 << 10;

pub(super) async fn run(
    connection: Arc<Connection>,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) {
    let account = &StreamAccount::open(&connection.account);
    let (parts, body) = request.into_parts();
    let headers = parts.headers.iter().map(|(name, value)| ENTRY_BYTES + name.as_str().len() + value.len());
    let target_bytes = parts.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let own_bytes = STREAM_BYTES + target_bytes + headers.sum::<usize>();
    let mut charge = account.charge(own_bytes);
    if account.is_overdrawn() {
        return respond.send_reset(Reason::REFUSED_STREAM);
    }
    let length = parts.headers.get(CONTENT_LENGTH).and_then(|length| parse_digits(length.as_bytes()));
    let (inbox, body) = Inbox::open(body, length);
    let outcome = {
        let mut exchange =
            pin!(exchange(&connection, account, &inbox, Request::from_parts(parts, body), &mut respond));
        poll_fn(|cx| {
            inbox.fill(cx);
            let had_key = account.has_key();
            let outcome = exchange.as_mut().poll(cx);
            let (before, now) = (charge.bytes(), own_bytes + inbox.held_bytes());
            // The key pays from when the request has shown it.
            let shows_key = account.has_key() && !had_key;
            if outcome.is_pending() && (now != before || shows_key) {
                charge = account.charge(now);
                if (now > before || shows_key) && account.is_overdrawn() {
                    return Poll::Ready(Err(Reason::ENHANCE_YOUR_CALM.into()));
                }
            }
            outcome
        })
        .await
    };
    if let Err(error) = outcome {
        respond.send_reset(error.reason().unwrap_or(Reason::INTERNAL_ERROR));
    }
}

async fn exchange(
    connection: &Connection,
    own: &StreamAccount,
    inbox: &Inbox,
    mut request: Request<InboxBody>,
    respond: &mut SendResponse<Bytes>,
) -> Result<(), Error> {
    let Connection { shared, signs, peer, port, channel, account, slot } = connection;
    let is_head = request.method() == Method::HEAD;
    if let Err(problem) = account.admit().map_err(Problem::from) {
        shared.server.app.metrics.error(problem.slug());
        let refusal = match Dialect::of(&request) {
            Some(dialect) => Failure::from(problem).into_response(dialect, HeaderMap::new()),
            None => problem.into_response(),
        };
        return send(connection, own, inbox, refusal, is_head, respond).await;
    }
    if !account.is_authenticated() {
        request.extensions_mut().insert(Arc::clone(account));
    }
    let response = tokio::select! {
        biased;
        // Boxed, so that refused streams and long answers do not carry the handler's future.
        response = Box::pin(answer(shared, signs, *peer, *port, channel, (slot, Some(own)), request)) => response,
        _ = poll_fn(|cx| respond.poll_reset(cx)) => return Ok(()),
    };
    send(connection, own, inbox, response.map_err(|_| Reason::INTERNAL_ERROR)?, is_head, respond).await
}

async fn send(
    connection: &Connection,
    own: &StreamAccount,
    inbox: &Inbox,
    response: Response<impl Body<Data = Bytes, Error = axum::Error> + Unpin>,
    is_head: bool,
    respond: &mut SendResponse<Bytes>,
) -> Result<(), Error> {
    let (mut parts, mut body) = response.into_parts();
    parts.headers.remove(CONNECTION);
    #[expect(clippy::disallowed_methods, reason = "only shown; simulations have no sockets")]
    let date = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now().max(SystemTime::UNIX_EPOCH)));
    parts.headers.extend(date.ok().map(|date| (DATE, date)));
    if let Some(length) = body.size_hint().exact().filter(|_| !body.is_end_stream()) {
        parts.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    let mut is_over = is_head || body.is_end_stream();
    let stream = respond.send_response(Response::from_parts(parts, ()), is_over)?;
    let mut outbox = Outbox { connection, account: own, stream, waited: Duration::ZERO, sent_bytes: 0 };
    while !is_over {
        let frame = poll_fn(|cx| match outbox.stream.poll_reset(cx) {
            Poll::Ready(_) => Poll::Ready(Some(Err(Reason::CANCEL))),
            Poll::Pending => Pin::new(&mut body).poll_frame(cx).map_err(|_| Reason::INTERNAL_ERROR),
        });
        let Some(frame) = frame.await.transpose()? else {
            return outbox.stream.send_data(Bytes::new(), true);
        };
        inbox.answered();
        is_over = body.is_end_stream();
        match frame.into_data() {
            Ok(chunk) => outbox.send(chunk, is_over).await?,
            Err(frame) => return outbox.stream.send_trailers(frame.into_trailers().unwrap_or_default()),
        }
    }
    Ok(())
}

/// Gives h2 only what the client's window has room for, so that nothing stays queued for a client that does not read.
struct Outbox<'a> {
    connection: &'a Connection,
    account: &'a StreamAccount,
    stream: SendStream<Bytes>,
    /// How long the client was waited for while it took `sent_bytes`.
    waited: Duration,
    sent_bytes: u64,
}

impl Outbox<'_> {
    async fn send(&mut self, chunk: Bytes, is_last: bool) -> Result<(), Error> {
        if chunk.is_empty() {
            return if is_last { self.stream.send_data(chunk, true) } else { Ok(()) };
        }
        let account = self.account;
        let charge = account.charge(ENTRY_BYTES + chunk.len().min(CHUNK_CHARGE_MAX));
        // A short answer, such as that of a write, is never dropped.
        if self.sent_bytes + chunk.len() as u64 > STREAM_BYTES as u64 && account.is_overdrawn() {
            return Err(Reason::ENHANCE_YOUR_CALM.into());
        }
        let mut chunk = attach(chunk, charge);
        while !chunk.is_empty() {
            self.stream.reserve_capacity(chunk.len().min(SEND_BYTES_MAX));
            match self.stream.capacity().min(chunk.len()) {
                0 => Box::pin(self.wait_for_window()).await?,
                bytes => {
                    self.sent_bytes += bytes as u64;
                    self.stream.send_data(chunk.split_to(bytes), is_last && chunk.is_empty())?;
                }
            }
        }
        Ok(())
    }

    async fn wait_for_window(&mut self) -> Result<(), Error> {
        let (shared, began) = (&self.connection.shared, Instant::now());
        if self.sent_bytes >= least(shared.read_timeout(), 0) {
            (self.waited, self.sent_bytes) = (Duration::ZERO, 0);
        }
        let patience = shared.read_timeout().saturating_sub(self.waited);
        let Ok(capacity) = timeout(patience, poll_fn(|cx| self.stream.poll_capacity(cx))).await else {
            shared.server.app.metrics.connections.timed_out.fetch_add(1, Relaxed);
            // gRPC clients take CANCEL for their own wish, and would not resume a watch.
            return Err(Reason::INTERNAL_ERROR.into());
        };
        self.waited += began.elapsed();
        capacity.ok_or(Reason::CANCEL)?.map(drop)
    }
}
