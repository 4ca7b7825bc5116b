//! What a consumer does after a failed request: whether it asks again, how soon, how patiently, and whether it warns.

use std::time::Duration;

use base::backoff::Backoff;
use tokio::time::Instant;

use crate::{ClientError, error::TIMED_OUT};

/// The pause after all servers have failed.
const PAUSE: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// However long a server asks for.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How long a probe may take. That doubles while no server is in time, because the link may be slow.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
const PATIENCE_MAX: Duration = Duration::from_secs(16);

const WARN_AFTER: Duration = Duration::from_secs(10);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// How the next request is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub pause: Duration,
    pub patience: Duration,
}

/// The failures since the last answer.
#[derive(Debug)]
pub(super) struct Retries {
    servers: usize,
    next: Attempt,
    backoff: Backoff,
    /// How many servers have failed since the last pause, and whether one of them was too slow.
    round: (usize, bool),
    /// When the first failure was, and when the next warning is due.
    failing: Option<(Instant, Instant)>,
    has_met_old_server: bool,
}

impl Retries {
    pub const fn new(servers: usize) -> Self {
        Self {
            servers,
            next: Attempt { pause: Duration::ZERO, patience: PATIENCE_MIN },
            backoff: PAUSE,
            round: (0, false),
            failing: None,
            has_met_old_server: false,
        }
    }

    pub const fn attempt(&self) -> Attempt {
        self.next
    }

    /// A server has answered.
    pub const fn reset(&mut self) {
        *self = Self { has_met_old_server: self.has_met_old_server, ..Self::new(self.servers) };
    }

    /// Plans the next attempt. Gives a warning if one is due, to follow "the consumer", or the failure if no retry can help.
    pub fn after(&mut self, failure: ClientError, now: Instant) -> Result<Option<String>, ClientError> {
        let is_old_server = failure.status() == Some(404);
        if !(is_old_server || failure.is_retryable() || failure.status() >= Some(500)) {
            self.reset();
            return Err(failure);
        }
        self.round = (self.round.0 + 1, self.round.1 || failure.slug() == TIMED_OUT);
        self.next.pause = Duration::ZERO;
        // A rate limit is one of this client's, wherever it asks.
        if self.round.0 >= self.servers || failure.status() == Some(429) {
            let pause = self.backoff.fail_at(now);
            self.next.pause = pause.max(failure.retry_after().unwrap_or_default()).min(PAUSE_MAX);
            if std::mem::take(&mut self.round).1 {
                self.next.patience = (self.next.patience * 2).min(PATIENCE_MAX);
            }
        }
        let (since, warn_at) = self.failing.get_or_insert((now, now + WARN_AFTER));
        if is_old_server && !std::mem::replace(&mut self.has_met_old_server, true) {
            return Ok(Some(
                "has met a server without /api/v1/consume, and keeps trying: upgrade the server".to_owned(),
            ));
        }
        Ok((now >= *warn_at).then(|| {
            *warn_at = now + WARN_EVERY;
            format!("has had no batch for {} s, and keeps trying: {failure}", (now - *since).as_secs())
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(status: u16) -> ClientError {
        ClientError::from_answer(status, None, b"{}")
    }

    #[test]
    fn only_what_no_retry_changes_is_raised() {
        let is_raised = |status| Retries::new(1).after(answered(status), Instant::now()).is_err();
        assert!([400, 401, 403, 409].into_iter().all(is_raised));
        assert!(![404, 408, 429, 500, 502, 503, 504].into_iter().any(is_raised));
    }

    #[test]
    fn each_server_is_tried_before_a_pause_and_patience_grows_only_if_none_is_in_time() {
        let (mut retries, now) = (Retries::new(2), Instant::now());
        let slow = || ClientError::local(TIMED_OUT, "slow");
        let limited = ClientError::from_answer(429, Some("7"), b"{}");
        let attempts = [answered(503), answered(503), slow(), answered(503), limited].map(|failure| {
            retries.after(failure, now).unwrap();
            (retries.attempt().pause.as_millis(), retries.attempt().patience.as_secs())
        });
        assert_eq!(attempts, [(0, 2), (100, 2), (0, 2), (200, 4), (7_000, 4)]);
        retries.reset();
        assert_eq!(retries.attempt(), Retries::new(2).attempt());
    }

    #[test]
    fn a_failure_is_reported_once_it_lasts_and_an_old_server_once() {
        let (mut retries, start) = (Retries::new(1), Instant::now());
        let mut warns = |status, secs| {
            retries.after(answered(status), start + Duration::from_secs(secs)).unwrap().is_some()
        };
        assert_eq!(Vec::from_iter((0..140).filter(|secs| warns(503, *secs))), [10, 70, 130]);
        assert_eq!([warns(404, 141), warns(404, 142)], [true, false]);
    }
}
