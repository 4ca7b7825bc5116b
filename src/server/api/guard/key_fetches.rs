//! Lets a request whose token has an unknown key wait for a fetch of the identity provider's keys.
//!
//! Anybody can send such a token, so requests cause at most one fetch in [`ASK_INTERVAL`].

use std::time::Duration;

use client::oidc::FETCH_TIMEOUT;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

const ASK_INTERVAL: Duration = Duration::from_secs(10);

/// A fetch, and the time to put its keys in force.
const WAIT_MAX: Duration = FETCH_TIMEOUT.saturating_add(Duration::from_secs(1));

#[derive(Debug, Default)]
struct State {
    /// When a request last caused a fetch.
    asked_at: Option<Instant>,
    /// Whether a fetch is wanted or running.
    is_pending: bool,
    has_failed: bool,
}

/// What requests and the task that fetches tell each other.
#[derive(Debug, Default)]
pub(crate) struct KeyFetches(watch::Sender<State>);

impl KeyFetches {
    /// Waits for a fetch if one is running or may begin. Returns whether the keys in force are the provider's current ones.
    pub(super) async fn refresh(&self) -> bool {
        self.0.send_if_modified(|state| {
            let may_ask = !state.is_pending && state.asked_at.is_none_or(|at| at.elapsed() >= ASK_INTERVAL);
            if may_ask {
                (state.asked_at, state.is_pending) = (Some(Instant::now()), true);
            }
            may_ask
        });
        let mut states = self.0.subscribe();
        let ended = timeout(WAIT_MAX, states.wait_for(|state| !state.is_pending)).await;
        matches!(ended, Ok(Ok(state)) if !state.has_failed)
    }

    /// Returns when the next fetch begins: after `pause`, or as soon as a request asks for one.
    pub(crate) async fn begin_after(&self, pause: Duration) {
        let _ = timeout(pause, self.0.subscribe().wait_for(|state| state.is_pending)).await;
        self.0.send_modify(|state| state.is_pending = true);
    }

    /// Ends the wait of requests. Call it after the fetched keys are in force.
    pub(crate) fn end(&self, has_failed: bool) {
        self.0.send_modify(|state| (state.is_pending, state.has_failed) = (false, has_failed));
    }

    /// Whether the last fetch has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.0.borrow().has_failed
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn any_number_of_requests_cause_one_fetch_in_an_interval() {
        let (fetches, count) = (KeyFetches::default(), Cell::new(0));
        let fetch = async {
            loop {
                fetches.begin_after(Duration::from_secs(600)).await;
                sleep(Duration::from_secs(1)).await;
                count.set(count.get() + 1);
                fetches.end(count.get() == 2);
            }
        };
        let ask = async {
            for (fetched, is_current) in [(1, true), (2, false), (3, true)] {
                for _ in 0..50 {
                    assert_eq!((fetches.refresh().await, count.get()), (is_current, fetched));
                    sleep(ASK_INTERVAL / 100).await;
                }
                sleep(ASK_INTERVAL / 2).await;
            }
        };
        tokio::select! {
            () = fetch => {}
            () = ask => {}
        }
    }
}
