//! The log of slow requests: what was asked, and what it waited for. No key and no value is in it.

use std::time::Duration;

use base::steps::Steps;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The step in which the server waits for what the client is still sending; no part of how slow the server is.
pub(crate) const CLIENT: &str = "client";

/// Lines within a second; where everything is slow, the first ones say it.
const LINES_PER_SECOND: u32 = 10;

/// What a request asks for, without saying which key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asked {
    pub route: &'static str,
    pub method: &'static str,
    /// Of the key in its path, if there is one.
    pub key_bytes: Option<usize>,
}

/// Logs requests that take too long.
#[derive(Debug)]
pub(crate) struct SlowLog {
    /// `logging.slow_request`; zero: nothing is slow.
    threshold: Duration,
    second: Mutex<Second>,
}

#[derive(Debug)]
struct Second {
    since: Instant,
    lines: u32,
    unsaid: u64,
}

impl SlowLog {
    pub fn new(threshold: Duration) -> Self {
        Self { threshold, second: Mutex::new(Second { since: Instant::now(), lines: 0, unsaid: 0 }) }
    }

    /// Whether anything is ever slow.
    pub const fn is_on(&self) -> bool {
        !self.threshold.is_zero()
    }

    /// Tells of a request that took long.
    pub fn note(&self, asked: Asked, status: u16, took: Duration, steps: &Steps) {
        let steps = &steps.taken;
        let client = steps.iter().find(|step| step.name == CLIENT).map_or(Duration::ZERO, |step| step.took);
        if took.saturating_sub(client) < self.threshold {
            return;
        }
        let Some(unsaid) = self.second.lock().line() else { return };
        let Asked { route, method, key_bytes } = asked;
        let known = steps.iter().map(|step| step.took).sum();
        let steps =
            steps.iter().map(|step| (step.name, step.took)).chain([("rest", took.saturating_sub(known))]);
        let waited: Vec<String> = steps.map(|(name, time)| format!("{name} {time:.1?}")).collect();
        let (waited, unsaid) = (waited.join(", "), (unsaid > 0).then_some(unsaid));
        base::warn!(method, route, key_bytes, status, ?took, waited, unsaid, "slow request");
    }
}

impl Second {
    /// Room for one more line, and how many had none since the last one.
    fn line(&mut self) -> Option<u64> {
        if self.since.elapsed() >= Duration::from_secs(1) {
            (self.since, self.lines) = (Instant::now(), 0);
        }
        if self.lines == LINES_PER_SECOND {
            self.unsaid += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.unsaid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_storm_is_told_in_a_few_lines_and_none_is_forgotten() {
        let mut second = Second { since: Instant::now(), lines: 0, unsaid: 0 };
        let said = (0..25).filter_map(|_| second.line()).count();
        assert_eq!(said, LINES_PER_SECOND as usize);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!((second.line(), second.line()), (Some(15), Some(0)));
    }
}
