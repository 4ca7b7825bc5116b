//! What background work does about failures: it tries again later and later, item by item, and warns once.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::{Instant, sleep};

/// A pause that doubles with each failure in a row.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
    retry_at: Option<Instant>,
}

impl Backoff {
    /// Pauses from `min` up to `max`. The smaller one counts if they contradict each other.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, failures: 0, retry_at: None }
    }

    /// The same backoff, with another bound for its next pauses.
    #[must_use]
    pub const fn up_to(self, max: Duration) -> Self {
        Self { max, ..self }
    }

    /// The failures in a row. The first one is worth a warning.
    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Counts a failure, and gives the pause that follows.
    pub fn fail(&mut self) -> Duration {
        self.fail_at(Instant::now())
    }

    /// As [`Backoff::fail`], for a decision that is given the time.
    pub fn fail_at(&mut self, now: Instant) -> Duration {
        let pause = self.min.saturating_mul(2_u32.saturating_pow(self.failures)).min(self.max);
        (self.failures, self.retry_at) = (self.failures.saturating_add(1), Some(now + pause));
        pause
    }

    /// Counts a failure, and sleeps for the pause.
    pub async fn wait(&mut self) {
        self.wait_unless(false).await;
    }

    /// As [`Backoff::wait`], but only for the shortest pause where `is_urgent`.
    pub async fn wait_unless(&mut self, is_urgent: bool) {
        let pause = self.fail();
        sleep(if is_urgent { pause.min(self.min) } else { pause }).await;
    }

    /// Whether no pause is running.
    #[must_use]
    pub fn is_due(&self) -> bool {
        self.left_at(Instant::now()).is_none()
    }

    /// What is left of the pause, if anything.
    #[must_use]
    pub fn left_at(&self, now: Instant) -> Option<Duration> {
        self.retry_at.filter(|at| now < *at).map(|at| at - now)
    }

    /// Forgets the failures.
    pub const fn reset(&mut self) {
        *self = Self::new(self.min, self.max);
    }

    /// Forgets the failures if the last pause ended at least `calm` ago: for work that succeeds briefly between its failures.
    pub fn reset_after(&mut self, calm: Duration) {
        if self.retry_at.is_some_and(|at| at.elapsed() >= calm) {
            self.reset();
        }
    }
}

/// The items of a loop that have failed, each with its own backoff, so that none delays another.
#[derive(Debug)]
pub struct Retries<K> {
    fresh: Backoff,
    failed: BTreeMap<K, Backoff>,
}

impl<K: Ord> Retries<K> {
    /// As [`Backoff::new`], for each item.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { fresh: Backoff::new(min, max), failed: BTreeMap::new() }
    }

    /// Counts a failure. True for the item's first in a row, which is worth a warning.
    pub fn fail(&mut self, item: K) -> bool {
        let backoff = self.failed.entry(item).or_insert(self.fresh);
        backoff.fail();
        backoff.failures == 1
    }

    /// Forgets an item's failures.
    pub fn forget(&mut self, item: &K) {
        self.failed.remove(item);
    }

    /// Whether the item's last attempt has failed.
    pub fn has_failed(&self, item: &K) -> bool {
        self.failed.contains_key(item)
    }

    /// Whether the item may be tried now.
    pub fn is_due(&self, item: &K) -> bool {
        self.failed.get(item).is_none_or(Backoff::is_due)
    }

    /// The items that have failed, and whose pause is over.
    pub fn due(&self) -> impl Iterator<Item = &K> {
        self.failed.iter().filter(|(_, backoff)| backoff.is_due()).map(|(item, _)| item)
    }
}

/// What has been logged, so that it is not logged at each attempt.
#[derive(Debug)]
pub struct LogThrottle {
    logged: BTreeMap<String, Instant>,
    count_max: usize,
    repeat_after: Duration,
}

impl LogThrottle {
    /// Lets each message through once within `repeat_after`, and at most `count_max` different ones: a stranger may choose them.
    #[must_use]
    pub const fn new(count_max: usize, repeat_after: Duration) -> Self {
        Self { logged: BTreeMap::new(), count_max, repeat_after }
    }

    /// Whether this is to be logged now.
    pub fn is_new(&mut self, what: &str) -> bool {
        let now = Instant::now();
        self.logged.retain(|_, at| now - *at < self.repeat_after);
        let is_new = self.logged.len() < self.count_max && !self.logged.contains_key(what);
        if is_new {
            self.logged.insert(what.to_owned(), now);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn pauses_double_up_to_the_bound_however_many_fail() {
        let mut backoff = Backoff::new(SECOND, 10 * SECOND);
        assert_eq!([(); 6].map(|()| backoff.fail().as_secs()), [1, 2, 4, 8, 10, 10]);
        assert!((0..100).all(|_| backoff.fail() == 10 * SECOND));
        backoff.reset();
        assert!(backoff.is_due());
        assert_eq!(backoff.fail(), SECOND);
        assert_eq!(Backoff::new(5 * SECOND, SECOND).fail(), SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn an_item_that_fails_for_good_is_tried_rarely_warned_of_once_and_delays_no_other() {
        let (mut retries, mut attempts, mut warnings) = (Retries::new(SECOND, 300 * SECOND), 0, 0);
        for _ in 0..3_600 {
            if retries.is_due(&"bad") {
                attempts += 1;
                warnings += u32::from(retries.fail("bad"));
            }
            assert!(retries.is_due(&"good"));
            advance(SECOND).await;
        }
        assert_eq!((attempts, warnings), (20, 1));
        retries.forget(&"bad");
        assert!(retries.is_due(&"bad") && retries.fail("bad"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_is_logged_once_in_a_while_and_only_so_many_are() {
        let mut log = LogThrottle::new(2, SECOND);
        assert_eq!(["a", "a", "b", "c"].map(|what| log.is_new(what)), [true, false, true, false]);
        advance(SECOND).await;
        assert_eq!(["a", "a", "c"].map(|what| log.is_new(what)), [true, false, true]);
    }
}
