//! The connections on which no request was admitted yet. A full port closes the oldest of them to take a new one.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use tokio::sync::watch;

/// Why a connection is refused or closed.
pub(crate) const TOO_MANY_CONNECTIONS: &str = "too many connections are open";

/// The newcomers that share a limit of connections.
#[derive(Debug, Default)]
pub(crate) struct Newcomers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tickets: u64,
    /// What closes each connection, the oldest first.
    closers: BTreeMap<u64, watch::Sender<()>>,
}

/// A connection's place among the [`Newcomers`], until its first request is admitted.
#[derive(Debug)]
pub(crate) struct Newcomer {
    all: Arc<Newcomers>,
    ticket: u64,
    is_admitted: AtomicBool,
}

impl Newcomers {
    /// Adds a connection. When the receiver sees a change, the connection's task closes the socket and then drops the receiver.
    pub fn add(self: &Arc<Self>) -> (Newcomer, watch::Receiver<()>) {
        let ((closer, closing), mut state) = (watch::channel(()), self.0.lock());
        state.tickets += 1;
        let ticket = state.tickets;
        state.closers.insert(ticket, closer);
        (Newcomer { all: Arc::clone(self), ticket, is_admitted: false.into() }, closing)
    }

    /// Closes the oldest connection and waits until it is gone. Returns whether there was one.
    pub async fn close_oldest(&self) -> bool {
        loop {
            let Some((_, closer)) = self.0.lock().closers.pop_first() else { return false };
            if closer.send(()).is_ok() {
                closer.closed().await;
                return true;
            }
        }
    }
}

impl Newcomer {
    /// Keeps the connection from now on. Returns `false` if it is being closed already: the request must then not begin.
    pub fn admit(&self) -> bool {
        if !self.is_admitted.load(Relaxed) {
            let mut state = self.all.0.lock();
            // Set under the lock, because the streams of HTTP/2 come here at the same time.
            self.is_admitted.fetch_or(state.closers.remove(&self.ticket).is_some(), Relaxed);
        }
        self.is_admitted.load(Relaxed)
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.all.0.lock().closers.remove(&self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_connection_is_either_admitted_or_closed_and_the_oldest_goes_first() {
        let all = Arc::new(Newcomers::default());
        let [(first, _kept), (second, closing), (third, _spared)] = [(); 3].map(|()| all.add());
        assert!(first.admit());
        let mut close = Box::pin(all.close_oldest());
        assert!((&mut close).now_or_never().is_none() && closing.has_changed().unwrap());
        assert!(!second.admit() && third.admit() && first.admit());
        drop(closing);
        assert!(close.await && !all.close_oldest().await);
    }
}
