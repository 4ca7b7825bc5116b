//! One HTTP/2 connection: its settings, a task for each stream, pings, and its end.
//!
//! This runs on `h2` itself. hyper's server can neither take a frame without opening the sender's window (`inbox`) nor reset
//! one stream whose client does not read (`stream`).

mod inbox;
mod stream;

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Waker},
    time::Duration,
};

use base::memory::{Account, Slot};
use bytes::Bytes;
use h2::{Ping, PingPong, server::Builder};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval_at, sleep_until, timeout},
};

use super::{
    channel::Channel,
    conn::{
        HEAD_BYTES_MAX, LAST_REQUEST_WITHIN, REFUSAL_TIME_MAX, Shared, Stop, Watched, looks_while_draining,
        next_stop,
    },
    opening::{Opened, after_stop},
};
use crate::api::{
    extensions::Port,
    timing::watchdog::{Signs, TICKS, Verdict, Watchdog},
};

/// Streams of one connection at a time. A gRPC client has all its calls and watches on one.
const STREAMS_MAX: u32 = 1_024;
/// Streams that a client has reset and that we have not seen yet; more end the connection (rapid reset).
/// A gRPC client that cancels a context resets all its streams at once.
const RESETS_MAX: usize = STREAMS_MAX as usize;
/// How long frames are ignored that were under way when we reset their stream, as we do after refusing its body.
const RESET_REMEMBERED_FOR: Duration = Duration::from_secs(5);
/// Streams that we reset for a client's violation of the protocol; more end the connection.
const STREAM_ERRORS_MAX: usize = 1_024;
/// Bytes of an answer that one stream queues for the socket.
const SEND_BYTES_MAX: usize = 128 << 10;
/// Bytes of a request that a client may send before its handler takes them.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Large, so that streams that wait for room do not stop the one that has it. The connection's account bounds the memory.
const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// h2 counts up to 256 bytes for each small frame that is not in its inbox yet. This is a window of the smallest gRPC messages.
const FRAME_OVERHEAD_BYTES_MAX: usize = 64 << 20;
/// Bytes that are read from the socket before the streams get a turn to take their frames.
const TURN_BYTES: usize = 64 << 10;

/// What the streams of a connection share.
struct Connection {
    shared: Arc<Shared>,
    signs: Arc<Signs>,
    peer: IpAddr,
    port: Port,
    channel: Channel,
    account: Arc<Account>,
    slot: Arc<Slot>,
}

pub(super) async fn run(
    shared: Arc<Shared>,
    Opened { stream, unread, peer, channel, .. }: Opened,
    port: Port,
    mut stop: watch::Receiver<Stop>,
) {
    let (app, read_timeout) = (Arc::clone(&shared.server.app), shared.read_timeout());
    let signs = Arc::new(Signs::default());
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(RESETS_MAX)
        .max_concurrent_reset_streams(STREAMS_MAX as usize)
        .reset_stream_duration(RESET_REMEMBERED_FOR)
        .max_local_error_reset_streams(Some(STREAM_ERRORS_MAX))
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .max_send_buffer_size(SEND_BYTES_MAX)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(FRAME_OVERHEAD_BYTES_MAX)
        .handshake::<_, Bytes>(Watched::new(stream, unread, &signs, TURN_BYTES));
    let handshake = tokio::select! {
        biased;
        handshake = timeout(read_timeout, handshake) => handshake,
        () = after_stop(&mut stop, LAST_REQUEST_WITHIN) => return,
    };
    let Ok(Ok(mut conn)) = handshake else { return };
    let account = Account::open(app.memory(), !app.guard.asks());
    let slot = Slot::open(app.memory(), app.guard.asks());
    let connection =
        Arc::new(Connection { shared, signs: Arc::clone(&signs), peer, port, channel, account, slot });
    let (slot, mut refused_at) = (&connection.slot, None::<Instant>);
    let mut keep_alive = KeepAlive { pings: conn.ping_pong(), silent_ticks: 0 };
    let mut ticks = interval_at(Instant::now() + read_timeout / TICKS, read_timeout / TICKS);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watchdog = Watchdog::new(read_timeout);
    let (mut draining, mut said_goaway) = (false, false);
    let mut looks = looks_while_draining();
    loop {
        let has_heard_refusal = async move {
            match refused_at {
                Some(at) if slot.is_unclaimed() => sleep_until(at + REFUSAL_TIME_MAX).await,
                _ => std::future::pending().await,
            }
        };
        let serve = async {
            while let Some(Ok((request, respond))) = conn.accept().await {
                tokio::spawn(stream::run(Arc::clone(&connection), request, respond));
                // Lets the new streams be admitted or refused before a burst adds more.
                tokio::task::consume_budget().await;
            }
        };
        tokio::select! {
            biased;
            stop = next_stop(&mut stop, draining) => {
                if stop == Stop::Cut {
                    return;
                }
                draining = true;
                looks.reset();
                signs.stop();
                conn.graceful_shutdown();
            }
            _ = looks.tick(), if draining => if signs.only_streams() {
                return;
            },
            // A connection that another key has, as a proxy's may, stays open for that key.
            () = slot.refused(), if refused_at.is_none() => {
                refused_at = Some(Instant::now());
                if slot.is_unclaimed() {
                    conn.graceful_shutdown();
                }
            }
            () = has_heard_refusal => if slot.is_unclaimed() {
                return;
            },
            _ = ticks.tick() => {
                // Frames are not heads: only the silence of the whole connection counts here.
                signs.head_begun.store(false, Relaxed);
                match watchdog.tick(&signs) {
                    _ if !keep_alive.tick(&signs) => break,
                    Verdict::SlowReader if signs.write_blocked.load(Relaxed) => break,
                    // While the socket takes bytes, a stream that is not read ends alone.
                    Verdict::KeepGoing | Verdict::SlowHead | Verdict::SlowReader => {}
                    Verdict::Idle if said_goaway => return,
                    // GOAWAY first: a call that is on its way is then answered, or known not to have begun.
                    Verdict::Idle => {
                        said_goaway = true;
                        conn.graceful_shutdown();
                    }
                }
            }
            () = serve => return,
        }
    }
    app.metrics.connections.timed_out.fetch_add(1, Relaxed);
}

/// Pings a client that was silent for one `read_timeout`, and gives it up after another.
struct KeepAlive {
    pings: Option<PingPong>,
    silent_ticks: u32,
}

impl KeepAlive {
    /// Whether the client still counts as alive.
    fn tick(&mut self, signs: &Signs) -> bool {
        self.silent_ticks = if signs.has_received.swap(false, Relaxed) { 0 } else { self.silent_ticks + 1 };
        if let Some(pings) = self.pings.as_mut().filter(|_| self.silent_ticks == TICKS) {
            // h2 sends a ping only once the last pong is collected. If none came, that ping is still waited for.
            let _ = pings.poll_pong(&mut Context::from_waker(Waker::noop()));
            let _ = pings.send_ping(Ping::opaque());
        }
        self.silent_ticks <= 2 * TICKS
    }
}
