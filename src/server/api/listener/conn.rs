//! One client connection, from its first byte to its end.
//!
//! Takes an accepted socket, runs hyper or `http2` on it (`opening` finds out whether with TLS, and which version of HTTP), and
//! ends it when the client is too slow, when it is idle for long, or when the node stops. This module does not answer
//! requests: [`Server`](crate::api::router::dispatch::Server) does.
//!
//! A stop cuts no request in two. From its beginning every answer of HTTP/1.1 says `Connection: close`; a connection
//! on which nothing has come has [`LAST_REQUEST_WITHIN`] for a request that is on its way, and is closed then unless
//! the first byte of one is there. HTTP/2 says GOAWAY, which names the last request that is answered.

use std::{
    io,
    net::IpAddr,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::response::IntoResponse;
use base::{
    backoff::LogThrottle,
    memory::{Slot, StreamAccount},
    tls::Stream,
};
use bytes::Bytes;
use hyper::{
    HeaderMap, Request, StatusCode, Version,
    header::{CONNECTION, HeaderValue},
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    sync::watch,
    time::{Instant, Interval, interval_at, timeout},
};
use types::error::Code;

use super::{
    channel::Channel,
    departure::Departure,
    handover::Handover,
    http2,
    listeners::Accepted,
    opening::{Opened, open},
    response_body::{NARROW_QUEUE_BYTES, ResponseBody},
    timed_out::TimedOut,
    websocket,
};
use crate::api::{
    etcd,
    extensions::{Endless, HangUp, Port},
    grpc::{Dialect, status::Failure},
    request::body::{Incoming, RequestBody},
    response::problem::Problem,
    router::{call, carrier::Carrier, newcomers::Newcomer, route},
    timing::watchdog::{Answering, Signs, TICKS, Verdict, Watchdog},
};

/// Longest head of a request: a key and three bounds of a scan, each percent-encoded throughout, and as much
/// again for headers.
pub(super) const HEAD_BYTES_MAX: usize = 32 << 10;
const HEADERS_MAX: usize = 100;
/// Most bytes that hyper reads ahead or gathers for one write.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// Most bytes of one read on a [narrow](Slot::is_narrow) connection. hyper doubles its buffer when a read gives 8 KiB.
const NARROW_READ_BYTES: usize = (8 << 10) - 1;

/// How far stopping has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Not at all.
    Run,
    /// Finish the requests under way, take no new ones.
    Drain,
    /// Close now.
    Cut,
}

/// What the requests of a connection share.
pub(crate) struct Shared {
    pub server: Arc<Handover>,
    pub newcomer: Newcomer,
}

impl Shared {
    pub(super) fn read_timeout(&self) -> Duration {
        // Never zero, because the watchdog divides by this.
        self.server.app.limits.read_timeout().max(Duration::from_millis(10))
    }
}

/// Runs a connection to its end.
pub(crate) async fn run(shared: Arc<Shared>, accepted: Accepted, mut stop: watch::Receiver<Stop>) {
    let port = accepted.port;
    let Some(opened) = open(accepted, &shared.server.app.tls, shared.read_timeout(), &mut stop).await else {
        return;
    };
    // Boxed so that the connections that never come this far stay small.
    if opened.is_http2 {
        Box::pin(http2::run(shared, opened, port, stop)).await;
    } else {
        Box::pin(run_http1(shared, opened, port, stop)).await;
    }
}

/// Waits until stopping has come further than this connection knows.
pub(super) async fn next_stop(stop: &mut watch::Receiver<Stop>, draining: bool) -> Stop {
    let further = |stop: &Stop| *stop == Stop::Cut || (*stop == Stop::Drain && !draining);
    // Without a sender there is no server left to serve for.
    stop.wait_for(further).await.map_or(Stop::Cut, |stop| *stop)
}

/// How long a client has, when the node stops, for the request that it may be sending on a connection that was kept.
/// The answer tells it that there is no other; one that has none to send sees the end before it has.
///
/// For as long clients may take the last events of a stream. Those that do not read would otherwise hold up the stop
/// for as long as it may take.
pub(crate) const LAST_REQUEST_WITHIN: Duration = Duration::from_millis(200);

/// How long a connection that was ended by a stop is kept for its client to see the end, and not a reset: what
/// it sends meanwhile is read and not looked at.
pub(crate) const SEES_THE_END_WITHIN: Duration = Duration::from_millis(200);

pub(super) fn looks_while_draining() -> Interval {
    interval_at(Instant::now() + LAST_REQUEST_WITHIN, LAST_REQUEST_WITHIN)
}

/// Answers a request that its channel does not allow.
async fn refuse(
    shared: &Shared,
    request: Request<impl Incoming>,
    problem: Problem,
) -> axum::response::Response {
    shared.server.app.metrics.error(problem.slug());
    let (parts, body) = request.into_parts();
    RequestBody::new(body, &parts.headers, shared.read_timeout()).refuse(problem).await.into_response()
}

pub(super) async fn answer(
    shared: &Shared,
    signs: &Arc<Signs>,
    peer: IpAddr,
    port: Port,
    channel: &Channel,
    (slot, stream): (&Arc<Slot>, Option<&StreamAccount>),
    mut request: Request<impl Incoming>,
) -> io::Result<hyper::Response<ResponseBody>> {
    let answering = Answering::begin(signs);
    let is_http2 = request.version() == Version::HTTP_2;
    if port == Port::Grpc {
        etcd::paths::rewrite(request.uri_mut());
        request.extensions_mut().insert(port);
    }
    if request.uri().path() == route::CONSUME {
        request.extensions_mut().insert(Arc::clone(signs));
    }
    let admitted = channel.admit(&shared.server.app.tls, peer, &mut request);
    // The rarer ways are boxed: plain requests do not carry them.
    if admitted.is_ok() && shared.server.app.backend.is_stand_in() {
        Box::pin(shared.server.hold(&mut request, signs)).await;
    }
    let carrier = Carrier { slot, stream, newcomer: Some(&shared.newcomer) };
    let mut response = match (admitted, Dialect::of(&request)) {
        (Ok(()), None) => shared.server.answer(peer, carrier, request).await,
        (Ok(()), Some(dialect)) => {
            Box::pin(call::answer(&shared.server, signs, peer, carrier, dialect, request)).await
        }
        (Err(problem), Some(dialect)) if is_http2 => {
            shared.server.app.metrics.error(problem.slug());
            Failure::from(problem).into_response(dialect, HeaderMap::new())
        }
        (Err(problem), _) => Box::pin(refuse(shared, request, problem)).await,
    };
    if response.extensions().get::<HangUp>().is_some() {
        return Err(io::ErrorKind::ConnectionAborted.into());
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        *signs.upgrade.lock() = Some(std::mem::take(response.body_mut()));
    } else if (shared.server.app.backend.is_stand_in() || signs.is_stopping()) && !is_http2 {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    let endless = response.extensions().get::<Endless>().is_some();
    let stop_trailers = response.extensions_mut().remove();
    // HTTP/2 counts what it queues.
    let narrow = Some(slot).filter(|slot| !is_http2 && slot.is_narrow());
    Ok(response.map(|body| ResponseBody::new(body, answering.sending(endless), stop_trailers, narrow)))
}

async fn run_http1(
    shared: Arc<Shared>,
    Opened { stream, unread, peer, channel, .. }: Opened,
    port: Port,
    mut stop: watch::Receiver<Stop>,
) {
    let signs = Arc::new(Signs::default());
    let tick = shared.read_timeout() / TICKS;
    let slot = Slot::open(shared.server.app.memory(), shared.server.app.guard.asks());
    let context = (Arc::clone(&shared), Arc::clone(&signs), channel, Arc::clone(&slot));
    let context = Arc::new(context);
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let context = Arc::clone(&context);
        async move {
            let (shared, signs, channel, slot) = &*context;
            signs.is_search.store(route::is_search(request.uri().path()), Relaxed);
            signs.is_write.store(!request.method().is_safe(), Relaxed);
            answer(shared, signs, peer, port, channel, (slot, None), request).await
        }
    });
    let mut builder = hyper::server::conn::http1::Builder::new();
    // A client may close its sending half and wait for the answer. hyper's `pipeline_flush` is off for good: with
    // it, hyper's buffer has no bound, and what stands behind a request keeps its answer back, for ever if that
    // is no HTTP.
    builder
        .half_close(true)
        .keep_alive(true)
        // The watchdog has that deadline.
        .header_read_timeout(None)
        .max_header_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .max_buf_size(BUFFER_BYTES_MAX);
    let watched = |stream, unread| {
        TokioIo::new(Watched {
            slot: Some(Arc::clone(&slot)),
            writes: Some((Arc::clone(&shared), TimedOut::default())),
            ..Watched::new(stream, unread, &signs, usize::MAX)
        })
    };
    let mut conn = builder.serve_connection(watched(stream, unread), service.clone());
    let mut ticks = interval_at(Instant::now() + tick, tick);
    let mut watchdog = Watchdog::new(shared.read_timeout());
    let mut draining = false;
    let mut looks = looks_while_draining();
    let slow_head = loop {
        tokio::select! {
            biased;
            // Errors here are the client's: it went away or sent no HTTP, which hyper has answered.
            ended = &mut conn => {
                let upgrade = signs.upgrade.lock().take();
                if let (Some(messages), Ok(())) = (upgrade, &ended) {
                    let parts = conn.into_parts();
                    let stream = parts.io.into_inner().after(&parts.read_buf);
                    Box::pin(websocket::run(&shared, stream, &signs, messages, stop)).await;
                } else if draining && ended.is_ok() {
                    conn.into_parts().io.into_inner().stream.close(SEES_THE_END_WITHIN).await;
                } else if ended.is_err_and(|error| error.is_parse_too_large()) {
                    warn_of_large_head(peer);
                }
                return;
            }
            stop = next_stop(&mut stop, draining) => {
                if stop == Stop::Cut {
                    return;
                }
                draining = true;
                looks.reset();
                // Not hyper's graceful shutdown, which closes a kept connection although a request is on its way there.
                signs.stop();
            }
            _ = looks.tick(), if draining => {
                if signs.only_streams() {
                    return;
                }
                if signs.is_idle() {
                    let parts = conn.into_parts();
                    let Watched { stream, unread, .. } = parts.io.into_inner().after(&parts.read_buf);
                    if unread.is_empty() && !stream.has_unread() {
                        return stream.close(SEES_THE_END_WITHIN).await;
                    }
                    conn = builder.serve_connection(watched(stream, unread), service.clone());
                }
            }
            _ = ticks.tick() => match watchdog.tick(&signs) {
                Verdict::KeepGoing => {}
                Verdict::SlowHead => break true,
                Verdict::SlowReader => break false,
                Verdict::Idle => return conn.into_parts().io.into_inner().stream.close(Duration::ZERO).await,
            },
        }
    };
    shared.server.app.metrics.connections.timed_out.fetch_add(1, Relaxed);
    if slow_head {
        let problem = Problem::new(Code::Timeout, "timed out waiting for the request headers");
        shared.server.app.metrics.error(problem.slug());
        say_and_close(conn.into_parts().io.into_inner().stream, &problem).await;
    }
}

/// hyper refuses such a request with an empty response, so only the log can say why.
fn warn_of_large_head(peer: IpAddr) {
    static LOGGED: Mutex<LogThrottle> = Mutex::new(LogThrottle::new(8, Duration::from_secs(60)));
    if LOGGED.lock().is_new(&peer.to_string()) {
        base::warn!(
            %peer,
            "refused a request with 431: its headers exceed {} KiB or {HEADERS_MAX} fields. If a person in many groups signs in, start \
             oauth2-proxy with --oidc-groups-claim none, or have the identity provider send fewer groups",
            HEAD_BYTES_MAX >> 10
        );
    }
}

/// How long a client that is being turned away may take to hear it.
pub(crate) const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);

/// Writes a problem without hyper and closes.
pub(crate) async fn say_and_close(mut stream: Stream, problem: &Problem) {
    let document = problem.document();
    let status = problem.status();
    let retry = if matches!(status.as_u16(), 429 | 503) { "Retry-After: 1\r\n" } else { "" };
    let text = format!(
        "HTTP/1.1 {} {}\r\nContent-Type: application/problem+json\r\n{retry}Content-Length: {}\r\nConnection: close\r\n\r\n{document}",
        status.as_str(),
        status.canonical_reason().unwrap_or_default(),
        document.len(),
    );
    let _ = timeout(REFUSAL_TIME_MAX, async {
        stream.write_all(text.as_bytes()).await?;
        stream.close(REFUSAL_TIME_MAX).await;
        io::Result::Ok(())
    })
    .await;
}

/// A stream that leaves signs of what happens on it. It lies above TLS, so that only bytes of HTTP count as a head.
pub(super) struct Watched {
    stream: Stream,
    /// What was read from it before and comes first.
    unread: Bytes,
    signs: Arc<Signs>,
    /// After reading this many bytes the connection lets other tasks run.
    turn_bytes: usize,
    read_bytes: usize,
    departure: Departure,
    /// Of HTTP/1.1, whose buffers grow with its reads.
    slot: Option<Arc<Slot>>,
    /// Of HTTP/1.1, which does not cancel the write of a sender that has left.
    writes: Option<(Arc<Shared>, TimedOut)>,
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let bytes_max = self.read_bytes_max();
        if !self.unread.is_empty() {
            let now = self.unread.len().min(buf.remaining()).min(bytes_max);
            buf.put_slice(&self.unread.split_to(now));
            self.signs.head_begun.store(true, Relaxed);
            return Poll::Ready(Ok(()));
        }
        if self.read_bytes >= self.turn_bytes {
            self.read_bytes = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut (&mut self.stream).take(bytes_max as u64)).poll_read(cx, buf))?;
        if let Some(slot) = self.slot.as_ref().filter(|_| buf.filled().len() - before == bytes_max) {
            slot.widen();
        }
        if buf.filled().len() > before {
            self.read_bytes += buf.filled().len() - before;
            self.signs.has_received.store(true, Relaxed);
            self.signs.head_begun.store(true, Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl Watched {
    pub fn new(stream: Stream, unread: Bytes, signs: &Arc<Signs>, turn_bytes: usize) -> Self {
        Self {
            stream,
            unread,
            signs: Arc::clone(signs),
            turn_bytes,
            read_bytes: 0,
            departure: Departure::default(),
            slot: None,
            writes: None,
        }
    }

    fn read_bytes_max(&self) -> usize {
        if self.slot.as_ref().is_some_and(|slot| slot.is_narrow()) { NARROW_READ_BYTES } else { usize::MAX }
    }

    /// Puts back what hyper has read and not used.
    fn after(mut self, unused: &[u8]) -> Self {
        self.unread = [unused, &self.unread].concat().into();
        self
    }

    pub fn into_stream(self) -> Stream {
        self.stream
    }

    fn note(&self, poll: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.signs.write_blocked.store(poll.is_pending(), Relaxed);
        if let Poll::Ready(Ok(written)) = &poll {
            self.signs.written_bytes.fetch_add(*written as u64, Relaxed);
        }
        poll
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.note(poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.note(poll)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        // TLS accepts bytes before the socket does.
        if matches!(self.stream, Stream::Tls(_)) {
            self.signs.write_blocked.store(poll.is_pending(), Relaxed);
        }
        if poll.is_ready() && self.signs.queued_bytes.swap(0, Relaxed) >= NARROW_QUEUE_BYTES {
            // The answer's body may have waited for this.
            cx.waker().wake_by_ref();
        }
        // hyper flushes whenever it is polled and has nothing to write, also while a handler works.
        if poll.is_ready() && self.signs.is_searching() && self.unread.len() < self.read_bytes_max() {
            let Self { departure, stream, unread, signs, .. } = &mut *self;
            departure.check(cx, stream, unread, signs.written_bytes.load(Relaxed))?;
        }
        if let Self { writes: Some((shared, timed_out)), stream, signs, .. } = &mut *self
            && signs.is_writing()
            && timed_out.check(cx, signs.written_bytes.load(Relaxed), || stream.has_peer_closed())
            && let Ok(live) = shared.server.app.backend.live()
        {
            live.ingest.note_departure();
        }
        poll
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
