//! The pause between two attempts at a store that fails.

use std::time::Duration;

/// A pause that doubles with each failure in a row.
pub(super) struct Backoff {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl Backoff {
    pub fn new(min: Duration, max: Duration) -> Self {
        let min = min.min(max);
        Self { min, max, next: min }
    }

    pub fn reset(&mut self) {
        self.next = self.min;
    }

    pub async fn wait(&mut self) {
        self.wait_unless(false).await;
    }

    /// Waits only the shortest pause where `is_urgent`.
    pub async fn wait_unless(&mut self, is_urgent: bool) {
        tokio::time::sleep(if is_urgent { self.min } else { self.next }).await;
        self.next = self.next.saturating_mul(2).min(self.max);
    }
}
