//! An index that cannot be used: how often it is tried anew, and what is said of it.
//!
//! The first time it is built anew at once, since a flipped bit is gone with the file that it was in. A disk that goes
//! on to fail is asked more and more seldom.

use std::time::Duration;

use base::backoff::Backoff;
use parking_lot::Mutex;
use tokio::time::Instant;

/// After the second failure; twice as long after each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Between two tries at most.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// A failure so long after the one before is a new story.
const CALM: Duration = Duration::from_secs(1_800);

/// Whether the index has failed, and when to try it again.
#[derive(Debug, Default)]
pub(super) struct Outage(Mutex<Option<Failed>>);

#[derive(Debug)]
struct Failed {
    /// Why; nothing once the index works again.
    why: Option<String>,
    /// Until when another failure belongs to this outage.
    calm_at: Instant,
    backoff: Backoff,
}

impl Outage {
    /// Notes a failure. Whether it is the first of its story, and so news.
    pub fn note(&self, why: String) -> bool {
        let mut failed = self.0.lock();
        let now = Instant::now();
        let last = failed.take().filter(|failed| now < failed.calm_at);
        let is_news = last.is_none();
        let mut backoff = last.map_or(Backoff::new(PAUSE_MIN, PAUSE_MAX), |last| last.backoff);
        let pause = if is_news { Duration::ZERO } else { backoff.fail_at(now) };
        *failed = Some(Failed { why: Some(why), calm_at: now + pause + CALM, backoff });
        is_news
    }

    /// Notes that the index works. Whether that is news.
    pub fn end(&self) -> bool {
        self.0.lock().as_mut().and_then(|failed| failed.why.take()).is_some()
    }

    /// Why the index is not used; nothing while it is.
    pub fn why(&self) -> Option<String> {
        self.0.lock().as_ref()?.why.clone()
    }

    /// How long it is to be left alone from now on; nothing while it works, or once it is to be tried.
    pub fn rest(&self) -> Option<Duration> {
        self.0.lock().as_ref().filter(|failed| failed.why.is_some())?.backoff.left_at(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_goes_on_to_fail_is_tried_less_and_less_and_said_once() {
        let outage = Outage::default();
        assert_eq!((outage.why(), outage.rest(), outage.end()), (None, None, false));
        assert!(outage.note("a flipped bit".into()));
        assert_eq!(outage.rest(), None, "it is built anew at once");
        let mut tries = 0;
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(3_600) {
            assert!(!outage.note("EIO".into()), "it is known");
            tries += 1;
            tokio::time::advance(outage.rest().expect("a pause")).await;
        }
        assert!(tries < 25, "{tries} tries in an hour");
        assert_eq!(outage.why().as_deref(), Some("EIO"));
        assert!(outage.end() && !outage.end());
        assert_eq!((outage.why(), outage.rest()), (None, None));
        assert!(!outage.note("EIO".into()), "it comes and goes");
        tokio::time::advance(PAUSE_MAX + CALM).await;
        assert!(outage.note("EIO".into()));
    }
}
