//! Whether the store has stopped answering, by how its requests end.
//!
//! Requests overlap, so one from the time of an outage may time out when the store is back. A timeout counts only if the store
//! has answered nothing while that request waited.

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Silence {
    answered_at: Option<Instant>,
    /// The error of the last timeout that counts, until a request ends in time.
    why: Option<String>,
}

impl Silence {
    pub(super) fn why(&self) -> Option<&str> {
        self.why.as_deref()
    }

    /// A request has ended in time: with a response of any status, or else with a failed connection.
    pub(super) fn note_in_time(&mut self, has_response: bool) {
        self.why = None;
        if has_response {
            self.answered_at = Some(Instant::now());
        }
    }

    pub(super) fn note_timeout(&mut self, waiting_since: Instant, why: String) {
        if self.answered_at.is_none_or(|at| at <= waiting_since) {
            self.why = Some(why);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_response_during_the_wait_cancels_a_timeout() {
        let (mut silence, old) = (Silence::default(), Instant::now());
        tokio::time::advance(Duration::from_secs(1)).await;
        silence.note_in_time(false);
        silence.note_timeout(old, "old".into());
        assert_eq!(silence.why(), Some("old"));

        silence.note_in_time(true);
        silence.note_timeout(old, "old".into());
        assert_eq!(silence.why(), None);

        // A body that stalls waits since its own response began.
        silence.note_timeout(Instant::now(), "new".into());
        silence.note_timeout(old, "old".into());
        assert_eq!(silence.why(), Some("new"));
    }
}
