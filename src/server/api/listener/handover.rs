//! Hands a port and its open connections over from the stand-in of a starting node to the node itself.
//!
//! gRPC clients use a member as soon as it accepts connections and repeat no writes, and most senders of events drop what is
//! refused. So their requests wait for the handover; the stand-in refuses those whose time is over first.

use std::{ops::Deref, sync::OnceLock, time::Duration};

use hyper::{Method, Request};
use replication::pipeline::{ingest::waiting_room::Patience, message::WAIT_MAX};
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, timeout},
};

use crate::api::{
    app::App,
    events::refusal::Sender,
    grpc::{Dialect, deadline},
    router::dispatch::Server,
    timing::watchdog::Signs,
};

/// Requests that wait at one time; more are refused at once. Their credentials cannot be checked yet.
const WAITING_MAX: usize = 2_048;
/// A call is refused this long before its deadline, so that its client still learns that nothing was written.
const REFUSAL_MARGIN: Duration = Duration::from_millis(50);
/// The largest number in `grpc-timeout`.
const TIMEOUT_COUNT_MAX: u128 = 99_999_999;

/// The servers of one start of a node.
pub(crate) struct Handover {
    first: Server,
    second: OnceLock<Server>,
    done: Notify,
    waiting: Semaphore,
}

impl Handover {
    /// `app` answers until [`Handover::complete`].
    pub(crate) fn new(app: App) -> Self {
        Self {
            first: Server::new(app),
            second: OnceLock::new(),
            done: Notify::new(),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }

    /// From now on `app` answers, also the requests that wait.
    pub(crate) fn complete(&self, app: App) {
        self.second.get_or_init(|| Server::new(app));
        self.done.notify_waiters();
    }

    /// Holds a request that may wait for the start, and takes the wait from the time that it has.
    pub(super) async fn hold<B>(&self, request: &mut Request<B>, signs: &Signs) {
        // Made before the look, so that a handover in between is not missed.
        let done = self.done.notified();
        let deadline = deadline(request.headers());
        let wait_max = match Dialect::of(request) {
            // Health checks and reflection.
            Some(_) if request.uri().path().starts_with("/grpc.") => return,
            Some(_) => deadline.unwrap_or(self.app.limits.read_timeout()).saturating_sub(REFUSAL_MARGIN),
            None if matches!(*request.method(), Method::POST | Method::PUT)
                && Sender::of(request).is_some() =>
            {
                WAIT_MAX
            }
            None => return,
        };
        let (None, Ok(_place)) = (self.second.get(), self.waiting.try_acquire()) else { return };
        let began = Instant::now();
        tokio::select! {
            biased;
            _ = timeout(wait_max, done) => {}
            () = signs.stopped() => {}
        }
        request.extensions_mut().insert(Patience::after(began.elapsed()));
        if let Some(left_ms @ ..=TIMEOUT_COUNT_MAX) =
            deadline.map(|time| time.saturating_sub(began.elapsed()).as_millis())
            && let Ok(left) = format!("{left_ms}m").parse()
        {
            request.headers_mut().insert("grpc-timeout", left);
        }
    }
}

/// The server that answers now.
impl Deref for Handover {
    type Target = Server;

    fn deref(&self) -> &Server {
        self.second.get().unwrap_or(&self.first)
    }
}
