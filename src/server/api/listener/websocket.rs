//! A connection after a 101: each chunk of the answer's body is one text message (RFC 6455).
//!
//! A body that fails gets a close frame with the reason. Every other end, such as a stop of the node or a client that reads too
//! slowly, has none, because `logcli` calls again only after an end without one.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use axum::body::Body;
use futures_sink::Sink;
use futures_util::StreamExt;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval_at},
};
use tokio_websockets::{CloseCode, Limits, Message, ServerBuilder, WebSocketStream};
use types::error::{Code, Error};

use super::{
    conn::{SEES_THE_END_WITHIN, Shared, Stop, Watched},
    opening::after_stop,
};
use crate::api::timing::watchdog::{Answering, Signs, TICKS, Verdict, Watchdog};

/// Pings keep proxies from closing a quiet connection, and make TCP notice a client that has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(15);
/// Clients have nothing to say but control frames.
const RECEIVED_BYTES_MAX: usize = 1 << 10;
/// RFC 6455, section 5.5.
const REASON_BYTES_MAX: usize = 123;

type Socket = WebSocketStream<Watched>;

/// Runs the connection to its end.
pub(super) async fn run(
    shared: &Shared,
    stream: Watched,
    signs: &Arc<Signs>,
    messages: Body,
    mut stop: watch::Receiver<Stop>,
) {
    signs.is_search.store(false, Relaxed);
    // To the watchdog this is one long answer, so the connection is never idle.
    let _answering = Answering::begin(signs);
    let limits = Limits::default().max_payload_len(Some(RECEIVED_BYTES_MAX));
    let mut socket = ServerBuilder::new().limits(limits).serve(stream);
    tokio::select! {
        biased;
        () = after_stop(&mut stop, Duration::ZERO) => {}
        () = too_slow(signs, shared.read_timeout()) => {
            shared.server.app.metrics.connections.timed_out.fetch_add(1, Relaxed);
        }
        // Errors here are the client's: it went away or sent no WebSocket frames.
        _ = exchange(&mut socket, messages) => {}
    }
    socket.into_inner().into_stream().close(SEES_THE_END_WITHIN).await;
}

async fn too_slow(signs: &Signs, read_timeout: Duration) {
    let mut ticks = interval_at(Instant::now() + read_timeout / TICKS, read_timeout / TICKS);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watchdog = Watchdog::new(read_timeout);
    while !matches!(watchdog.tick(signs), Verdict::SlowReader) {
        ticks.tick().await;
    }
}

async fn exchange(socket: &mut Socket, messages: Body) -> Result<(), tokio_websockets::Error> {
    let mut messages = messages.into_data_stream();
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let message = tokio::select! {
            biased;
            received = socket.next() => {
                // The socket queues its own replies. Unflushed, the pongs for a client that does not read would pile up.
                flush(socket).await?;
                if received.transpose()?.is_none_or(|message| message.is_close()) {
                    return Ok(());
                }
                tokio::task::consume_budget().await;
                continue;
            }
            _ = pings.tick() => Message::ping(""),
            next = messages.next() => match next {
                Some(Ok(text)) => Message::text(text),
                Some(Err(error)) => close_frame(&error),
                None => return Ok(()),
            },
        };
        let is_last = message.is_close();
        // The queue is empty after each flush, so the sink is ready.
        Pin::new(&mut *socket).start_send(message)?;
        flush(socket).await?;
        if is_last {
            return Ok(());
        }
    }
}

async fn flush(socket: &mut Socket) -> Result<(), tokio_websockets::Error> {
    poll_fn(|cx| Pin::new(&mut *socket).poll_flush(cx)).await
}

fn close_frame(error: &(dyn std::error::Error + 'static)) -> Message {
    let cause = std::iter::successors(Some(error), |error| error.source())
        .find_map(|error| error.downcast_ref::<Error>());
    let code = match cause.map(Error::code) {
        Some(Code::Unauthorized | Code::Forbidden) => CloseCode::POLICY_VIOLATION,
        _ => CloseCode::INTERNAL_SERVER_ERROR,
    };
    let reason = cause.map_or("", Error::message);
    Message::close(Some(code), &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)])
}
