//! Lets the news of a commit ride with the next entry.
//!
//! openraft follows each commit with an append that has no entries. For a client that writes one record after the other, that
//! doubles the messages, and they are in the way of its next write. So while entries come promptly, such an append waits a
//! moment, and is dropped if a newer one says the same and more.
//!
//! A client of etcd's API at a follower waits for that very news before it writes again. Each wait in vain makes the next one rarer.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use tokio::time::{Instant, timeout_at};

/// How soon after a commit the next entry counts as prompt, and how long the news waits for it.
const PROMPT: Duration = Duration::from_millis(1);
/// Prompt entries in a row after which the next is expected.
const STREAK_MIN: u32 = 8;
/// The same after many waits in vain.
const STREAK_MAX: u32 = 512;

struct Appends<S> {
    input: stream::Fuse<S>,
    /// When the last append went out, if it had no entries.
    news_sent: Option<Instant>,
    streak: u32,
    streak_needed: u32,
}

impl<S: Stream + Unpin> Appends<S> {
    async fn next(&mut self, has_entries: fn(&S::Item) -> bool) -> Option<S::Item> {
        let mut append = self.input.next().await?;
        let now = Instant::now();
        while !has_entries(&append) && self.streak >= self.streak_needed {
            match timeout_at(now + PROMPT, self.input.next()).await {
                Ok(Some(newer)) => (append, self.streak_needed) = (newer, STREAK_MIN),
                Ok(None) | Err(_) => {
                    (self.streak, self.streak_needed) = (0, (self.streak_needed * 2).min(STREAK_MAX))
                }
            }
        }
        if !has_entries(&append) {
            self.news_sent = Some(now);
        } else if let Some(sent) = self.news_sent.take() {
            self.streak = if now < sent + PROMPT { self.streak + 1 } else { 0 };
        }
        Some(append)
    }
}

/// The appends to one member, without those that the next one makes needless.
pub(super) fn coalesced<S: Stream + Unpin>(
    input: S,
    has_entries: fn(&S::Item) -> bool,
) -> impl Stream<Item = S::Item> {
    let appends = Appends { input: input.fuse(), news_sent: None, streak: 0, streak_needed: STREAK_MIN };
    stream::unfold(
        appends,
        move |mut appends| async move { Some((appends.next(has_entries).await?, appends)) },
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// `E` is an append with entries, `c` one without, `.` a pause.
    async fn sent(script: &str) -> String {
        let input = stream::iter(script.chars()).filter(|&step| async move {
            if step == '.' {
                sleep(PROMPT * 3).await;
            }
            step != '.'
        });
        coalesced(Box::pin(input), |step| *step == 'E').collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn news_is_dropped_only_for_an_entry_that_follows_at_once() {
        let streak = "cE".repeat(STREAK_MIN as usize);
        for (script, expected) in [("cEccE", "EE"), ("cEc", "Ec"), ("c.EcE", "cEcE")] {
            assert_eq!(sent(&format!("{streak}{script}")).await, format!("{streak}{expected}"));
        }
        assert_eq!(sent(&format!("{}cE", "c.E".repeat(20))).await, "cE".repeat(21), "a slow writer");
        assert_eq!(sent(&"c".repeat(20)).await, "c".repeat(20), "heartbeats");
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_who_needs_the_news_is_seldom_kept_waiting() {
        let (send, mut appends) = tokio::sync::mpsc::unbounded_channel();
        let mut sent = Box::pin(coalesced(stream::poll_fn(|cx| appends.poll_recv(cx)), |step| *step == 'E'));
        let began = Instant::now();
        for step in "Ec".repeat(1_000).chars() {
            send.send(step).unwrap();
            assert_eq!(sent.next().await, Some(step));
        }
        assert!(began.elapsed() < PROMPT * 20, "{:?}", began.elapsed());
    }
}
