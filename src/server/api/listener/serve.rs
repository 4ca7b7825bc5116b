//! The accept loop: sockets in, one task for each, an end that waits for what is under way.
//!
//! This module owns how many connections there are; what happens on one is `conn`'s.

use std::{
    future::Future,
    io,
    os::fd::AsRawFd,
    pin::pin,
    sync::{
        Arc, Once,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    env::real::{descriptors_max, reserved_descriptors},
    tls::Stream,
};
use futures_util::future::BoxFuture;
use tokio::{
    net::TcpStream,
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use types::error::Code;

use super::{
    conn::{self, Shared, Stop},
    handover::Handover,
    listeners::{Accepted, Listeners},
    opening::{Protocol, protocol_of},
};
use crate::{
    api::{
        app::App,
        extensions::Port,
        response::problem::Problem,
        router::newcomers::{Newcomers, TOO_MANY_CONNECTIONS},
    },
    metrics::Metrics,
};

/// Pause after an accept that failed for want of descriptors or memory: others have to close first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections over the limit that are told so at one time; more are just closed.
const REFUSALS_MAX: usize = 256;
/// Connections of the monitor port. They do not count towards `limits.max_connections`.
const MONITOR_CONNECTIONS_MAX: usize = 256;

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

/// The same connection under the lowest descriptor that is free.
fn with_lowest_descriptor(stream: TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(stream.into_std()?.try_clone()?)
}

/// The connections that share a limit.
#[derive(Default)]
struct Group {
    open: Arc<AtomicUsize>,
    newcomers: Arc<Newcomers>,
}

/// One open connection in the counts of the node and of its group.
struct Counted(Arc<Metrics>, Arc<AtomicUsize>);

impl Counted {
    fn new(metrics: &Arc<Metrics>, group: &Group) -> Self {
        metrics.connections.open.fetch_add(1, Relaxed);
        group.open.fetch_add(1, Relaxed);
        Self(Arc::clone(metrics), Arc::clone(&group.open))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.open.fetch_sub(1, Relaxed);
        self.1.fetch_sub(1, Relaxed);
    }
}

/// Decides which connections are served.
struct Intake {
    server: Arc<Handover>,
    /// The one that answered first. Its limits, guard and metrics outlast a handover.
    app: Arc<App>,
    stopping: watch::Receiver<Stop>,
    clients: Group,
    monitors: Group,
    refusals: Arc<Semaphore>,
    descriptors_max: u64,
    descriptors_warning: Once,
}

impl Intake {
    async fn take_in(&self, mut accepted: Accepted) {
        let App { metrics, guard, .. } = &*self.app;
        metrics.connections.accepted.fetch_add(1, Relaxed);
        // Answers are small and are waited for.
        let _ = accepted.socket.set_nodelay(true);
        let permit = match guard.connect(accepted.peer.ip()) {
            Ok(permit) => permit,
            Err(error) => return self.refuse(accepted.socket, error.into()),
        };
        let group = if accepted.port == Port::Monitor { &self.monitors } else { &self.clients };
        if let Some(why) = self.lack(&accepted, group) {
            if !group.newcomers.close_oldest().await {
                return self.refuse(accepted.socket, Problem::new(Code::Overloaded, why));
            }
            metrics.connections.refused.fetch_add(1, Relaxed);
            if self.descriptors_left(&accepted.socket) != Descriptors::Enough {
                let Ok(socket) = with_lowest_descriptor(accepted.socket) else { return };
                accepted.socket = socket;
            }
        }
        let (counted, (newcomer, mut closing)) = (Counted::new(metrics, group), group.newcomers.add());
        let (shared, stopping) =
            (Arc::new(Shared { server: Arc::clone(&self.server), newcomer }), self.stopping.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                Ok(()) = closing.changed() => {}
                () = conn::run(shared, accepted, stopping) => {}
            }
            drop((counted, permit));
            drop(closing);
        });
    }

    fn descriptors_left(&self, stream: &TcpStream) -> Descriptors {
        descriptors_left(stream, self.descriptors_max)
    }

    /// Why there is no room for one more connection. Probes may use some of the descriptors that are kept from clients.
    fn lack(&self, accepted: &Accepted, group: &Group) -> Option<&'static str> {
        let is_monitor = accepted.port == Port::Monitor;
        let open_max = if is_monitor { MONITOR_CONNECTIONS_MAX } else { self.app.limits.max_connections() };
        match self.descriptors_left(&accepted.socket) {
            _ if group.open.load(Relaxed) >= open_max => Some(TOO_MANY_CONNECTIONS),
            Descriptors::Enough => None,
            Descriptors::Few if is_monitor => None,
            Descriptors::Few | Descriptors::Short => {
                self.descriptors_warning.call_once(|| {
                    base::warn!(
                        "{OUT_OF_DESCRIPTORS}; rejecting new connections until files or connections close"
                    );
                });
                Some(OUT_OF_DESCRIPTORS)
            }
        }
    }

    fn refuse(&self, stream: TcpStream, problem: Problem) {
        self.app.metrics.connections.refused.fetch_add(1, Relaxed);
        // To say why takes a while, and a descriptor for as long.
        if self.descriptors_left(&stream) != Descriptors::Short {
            turn_away(stream, self.app.tls.server().is_some(), problem, &self.refusals);
        }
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
    let metrics = Arc::clone(&app.metrics);
    let (stopper, stopping) = watch::channel(Stop::Run);
    let intake = Intake {
        server,
        app,
        stopping,
        clients: Group::default(),
        monitors: Group::default(),
        refusals: Arc::new(Semaphore::new(REFUSALS_MAX)),
        descriptors_max: descriptors_max(),
        descriptors_warning: Once::new(),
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
        intake.take_in(accepted).await;
    }
    // Who is connected, as far as the system is concerned, may be sending a request already. From here on new
    // connections are refused by the system, unless there is another handle of the socket.
    for accepted in listeners.waiting() {
        intake.take_in(accepted).await;
    }
    drop(intake);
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

fn turn_away(stream: TcpStream, has_tls: bool, problem: Problem, refusals: &Arc<Semaphore>) {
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
