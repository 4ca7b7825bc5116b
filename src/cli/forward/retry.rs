//! The pauses between the attempts to reach one side, and the messages about them.

use std::time::Duration;

use base::backoff::Backoff;

use crate::bar;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

pub(super) struct Retry {
    /// "the ledger" or "the receiver".
    side: &'static str,
    /// Why the last attempt failed.
    failing: Option<String>,
    backoff: Backoff,
}

impl Retry {
    pub const fn new(side: &'static str) -> Self {
        Self { side, failing: None, backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX) }
    }

    /// Reports a failure unless it is the same as the last one. Returns how long to wait; `asked` is from `Retry-After`.
    pub fn failed(&mut self, why: String, asked: Option<Duration>) -> Duration {
        if self.failing.as_ref() != Some(&why) {
            bar::say(&format!("warning: retrying {}: {why}", self.side));
        }
        self.failing = Some(why);
        let pause = self.backoff.fail();
        asked.map_or(pause, |asked| asked.max(PAUSE_MIN))
    }

    pub fn succeeded(&mut self) {
        self.backoff.reset();
        if self.failing.take().is_some() {
            bar::say(&format!("{} is available again", self.side));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_bound_unless_the_server_names_one() {
        let mut retry = Retry::new("the receiver");
        let asked = [None, None, Some(90), Some(0), None, None, None];
        let pauses = asked.map(|secs| retry.failed(String::new(), secs.map(Duration::from_secs)).as_secs());
        assert_eq!(pauses, [1, 2, 90, 1, 16, 30, 30]);
        retry.succeeded();
        assert_eq!(retry.failed(String::new(), None), PAUSE_MIN);
    }
}
