//! The accept loop: sockets in, one task for each, an end that waits for what is under way.
//!
//! This module owns how many connections there are; what happens on one is `conn`'s.

use std::{
    future::Future,
    io,
    os::fd::AsRawFd,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use base::{
    env::real::{descriptors_max, reserved_descriptors},
    tls::Stream,
};
use futures_util::future::BoxFuture;
use proof::error::Code;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    conn::{self, Shared, Stop},
    handover::Handover,
    listeners::{Accepted, Listeners},
    opening::{Protocol, protocol_of},
};
use crate::{
    api::{app::App, response::problem::Problem},
    metrics::Metrics,
};

/// Pause after an accept that failed for want of descriptors or memory: others have to close first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections over the limit that are told so at one time; more are just closed.
const REFUSALS_MAX: usize = 256;

const OUT_OF_DESCRIPTORS: &str =
    "too many open files: raise the server's limit (ulimit -n, or LimitNOFILE= in systemd)";

/// Whether clients have taken all descriptors that are theirs, or even half of the others. The system gives the lowest
/// number that is free, so a connection with this number stands behind as many that are open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Descriptors {
    Enough,
    Few,
    Short,
}

fn descriptors_left(stream: &TcpStream, max: u64) -> Descriptors {
    let (taken, reserved) = (u64::try_from(stream.as_raw_fd()).unwrap_or(0), reserved_descriptors(max));
    match max.saturating_sub(taken) {
        left if left > reserved => Descriptors::Enough,
        left if left > reserved / 2 => Descriptors::Few,
        _ => Descriptors::Short,
    }
}

/// One open connection in the count.
struct Counted(Arc<Metrics>);

impl Counted {
    fn new(metrics: &Arc<Metrics>) -> Self {
        metrics.connections.open.fetch_add(1, Relaxed);
        Self(Arc::clone(metrics))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.open.fetch_sub(1, Relaxed);
    }
}

/// Serves until `stop` resolves, then finishes the requests under way, for at most
/// `limits.shutdown_timeout`. Returns whether all of them were finished in time.
pub async fn serve(app: App, listeners: impl Into<Listeners>, stop: impl Future<Output = ()> + Send) -> bool {
    serve_boxed(app, listeners.into(), Box::pin(stop)).await
}

/// Boxed, so that the server is compiled here and not again in each crate that awaits it.
fn serve_boxed(app: App, listeners: Listeners, stop: BoxFuture<'_, ()>) -> BoxFuture<'_, bool> {
    Box::pin(serve_with_handover(Arc::new(Handover::new(app)), listeners, stop))
}

/// As [`serve`], for a node that is still starting.
pub(crate) async fn serve_with_handover(
    server: Arc<Handover>,
    listeners: Listeners,
    stop: impl Future<Output = ()>,
) -> bool {
    let app = Arc::clone(&server.app);
    let limits = app.limits.clone();
    let has_tls = app.tls.server().is_some();
    let metrics = Arc::clone(&app.metrics);
    let guard = app.guard.clone();
    let shared = Arc::new(Shared { server });
    let (stopper, stopping) = watch::channel(Stop::Run);
    let refusals = Arc::new(tokio::sync::Semaphore::new(REFUSALS_MAX));
    let descriptors_max = descriptors_max();
    let short_of_descriptors = std::sync::Once::new();
    let take_in = |accepted: Accepted| {
        metrics.connections.accepted.fetch_add(1, Relaxed);
        // Answers are small and are waited for.
        let _ = accepted.socket.set_nodelay(true);
        let descriptors = descriptors_left(&accepted.socket, descriptors_max);
        let is_full = metrics.connections.open.load(Relaxed) >= limits.max_connections();
        if is_full || descriptors != Descriptors::Enough {
            metrics.connections.refused.fetch_add(1, Relaxed);
            let why = match is_full {
                true => "too many connections are open",
                false => {
                    short_of_descriptors.call_once(|| {
                        base::warn!(
                            "{OUT_OF_DESCRIPTORS}; rejecting new connections until files or connections close"
                        );
                    });
                    OUT_OF_DESCRIPTORS
                }
            };
            // To say why takes a while, and a descriptor for as long.
            if descriptors != Descriptors::Short {
                turn_away(accepted.socket, has_tls, Problem::new(Code::Overloaded, why), &refusals);
            }
            return;
        }
        let permit = match guard.connect(accepted.peer.ip()) {
            Ok(permit) => permit,
            Err(error) => {
                metrics.connections.refused.fetch_add(1, Relaxed);
                return turn_away(accepted.socket, has_tls, error.into(), &refusals);
            }
        };
        let counted = Counted::new(&metrics);
        let (shared, stopping) = (Arc::clone(&shared), stopping.clone());
        tokio::spawn(async move {
            conn::run(shared, accepted, stopping).await;
            drop((counted, permit));
        });
    };
    let mut stop = pin!(stop);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = listeners.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    after_failed_accept(&error).await;
                    continue;
                }
            },
        };
        take_in(accepted);
    }
    // Who is connected, as far as the system is concerned, may be sending a request already. From here on new
    // connections are refused by the system, unless there is another handle of the socket.
    for accepted in listeners.waiting() {
        take_in(accepted);
    }
    drop(stopping);
    let _ = stopper.send(Stop::Drain);
    // Each connection holds a receiver; none is left when all are done.
    let finished = timeout(limits.shutdown_timeout(), stopper.closed()).await.is_ok();
    if !finished {
        base::warn!(
            connections = metrics.connections.open.load(Relaxed),
            "shutdown timed out; closing connections with requests in flight"
        );
        let _ = stopper.send(Stop::Cut);
    }
    finished
}

async fn after_failed_accept(error: &io::Error) {
    match error.kind() {
        // The client gave up between its connect and our accept.
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted => {}
        _ => {
            base::warn!(%error, "failed to accept a connection; retrying");
            sleep(ACCEPT_PAUSE).await;
        }
    }
}

fn turn_away(stream: TcpStream, has_tls: bool, problem: Problem, refusals: &Arc<tokio::sync::Semaphore>) {
    let Ok(permit) = Arc::clone(refusals).try_acquire_owned() else { return };
    tokio::spawn(async move {
        // A TLS client is just closed: telling it would cost an overloaded node a handshake.
        let protocol = || timeout(conn::REFUSAL_TIME_MAX, protocol_of(&stream, conn::REFUSAL_TIME_MAX));
        if has_tls && !matches!(protocol().await, Ok(Ok(Protocol::Http1))) {
            return;
        }
        conn::say_and_close(Stream::Plain(stream), &problem).await;
        drop(permit);
    });
}
