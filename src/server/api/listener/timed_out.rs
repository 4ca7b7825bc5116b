//! Notices that the HTTP/1.1 sender of a write has timed out. The pipeline only counts that, and the write goes on.
//!
//! TCP does not tell a sender that has left from one that has closed its sending half, or that never reads its answers. But those
//! two close at once, and one that times out has waited first. So the socket is polled while a write is being answered.

use std::{pin::Pin, task::Context};

use replication::pipeline::ingest::DEPARTURE_AFTER;
use tokio::time::{Instant, Sleep, sleep};

#[derive(Default)]
pub(super) struct TimedOut {
    /// Runs on from request to request, so that a busy connection sets one timer a second.
    timer: Option<Pin<Box<Sleep>>>,
    /// The request during which the connection was last seen open, by the bytes that were written before it.
    open_during: Option<u64>,
}

impl TimedOut {
    /// True once, when the sender has closed after waiting for the present answer. Wakes the task for the next poll.
    pub fn check(&mut self, cx: &mut Context<'_>, written_bytes: u64, has_closed: impl Fn() -> bool) -> bool {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(DEPARTURE_AFTER)));
        if timer.as_mut().poll(cx).is_pending() {
            return false;
        }
        timer.as_mut().reset(Instant::now() + DEPARTURE_AFTER);
        let _ = timer.as_mut().poll(cx);
        let has_closed = has_closed();
        let was_open_during =
            std::mem::replace(&mut self.open_during, (!has_closed).then_some(written_bytes));
        has_closed && was_open_during == Some(written_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, task::Poll};

    use tokio::time::advance;

    use super::*;

    /// How often a timeout is reported, where each second has the bytes written so far and whether the sender has closed.
    async fn reports(seconds: &[(u64, bool)]) -> usize {
        let (mut timed_out, mut count) = (TimedOut::default(), 0);
        for &(written, has_closed) in seconds {
            count +=
                usize::from(poll_fn(|cx| Poll::Ready(timed_out.check(cx, written, || has_closed))).await);
            advance(DEPARTURE_AFTER).await;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_sender_that_waits_and_then_closes_has_timed_out() {
        let (open, closed) = ((0, false), (0, true));
        assert_eq!(reports(&[open, open, open, closed, closed]).await, 1);
        assert_eq!(reports(&[open, closed, closed, closed]).await, 0, "it closed after sending");
        assert_eq!(
            reports(&[open, open, (99, true), (99, true)]).await,
            0,
            "it closed after its next request"
        );
        assert_eq!(reports(&[open; 9]).await, 0);
    }
}
