//! Whether the archive is away, by what downloads have come to.
//!
//! ```text
//!  closed ── FAILURES in a row found it away, or ──► open ── REST later, one download at a time ──► tried
//!    ▲       one was not answered in time              ▲                                              │
//!    └──────────────── it gave something ──────────────┼──────────────────────────────────────────────┤
//!                                                      └──────────────── it is still away ────────────┘
//! ```
//!
//! A circuit breaker: each download of a store that does not answer takes seconds to say so, and readers who wait for
//! that learn no more than from the last one. Pure but for its arguments.

use std::time::Duration;

use tokio::time::Instant;

use crate::archive::progress::Failure;

/// Downloads in a row after which the archive is taken to be away: a single one may fail by itself. One that was not
/// answered in time counts for all of them, as the next one would wait as long.
const FAILURES: u32 = 3;

/// How long it is left alone after each failure, and when a reader may ask again.
pub(super) const REST: Duration = Duration::from_secs(1);

/// How long a download that tries it is waited for before the next one does: stores give up long before.
const TRY: Duration = Duration::from_secs(60);

/// A download that came to nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failed {
    pub(super) at: Instant,
    pub(super) failure: Failure,
    /// The store's own words.
    pub(super) why: String,
    /// What readers were told.
    pub(super) describe: String,
    /// Whether the store had all the time that it is given, and said nothing.
    pub(super) is_silence: bool,
}

/// A circuit breaker for downloads from the archive.
#[derive(Debug, Default)]
pub(super) struct Breaker {
    last: Option<Failed>,
    /// How many in a row found the store away.
    away: u32,
    /// When the download began that finds out whether it is back.
    tried_at: Option<Instant>,
}

impl Breaker {
    /// The last download, if it came to nothing.
    pub(super) const fn last(&self) -> Option<&Failed> {
        self.last.as_ref()
    }

    /// Why the archive is taken to be away; none where it is not.
    pub(super) fn why(&self) -> Option<&str> {
        self.last.as_ref().filter(|_| self.away >= FAILURES).map(|last| &*last.why)
    }

    /// Why no download may begin now; none where one may, and then it does.
    pub(super) fn refuse(&mut self, now: Instant) -> Option<String> {
        let last = self.last.as_ref().filter(|_| self.away >= FAILURES)?;
        let rests = now < last.at + REST;
        let is_tried = self.tried_at.is_some_and(|at| now < at + TRY);
        if rests || is_tried {
            return Some(last.why.clone());
        }
        self.tried_at = Some(now);
        None
    }

    /// The store has said nothing to another than a download. The next one finds out whether it still does.
    pub(super) fn open(&mut self, now: Instant, why: String) {
        let at = now.checked_sub(REST).unwrap_or(now);
        let describe = why.clone();
        self.last = Some(Failed { at, failure: Failure::Away, why, describe, is_silence: true });
        self.away = FAILURES;
        self.tried_at = None;
    }

    /// A download came to nothing. Whether it is the first since one did not.
    pub(super) fn note_failure(&mut self, failed: Failed) -> bool {
        self.away = match failed.failure {
            Failure::Away if failed.is_silence => FAILURES,
            Failure::Away => self.away.saturating_add(1),
            // The store answers.
            Failure::Refused | Failure::Full | Failure::Broken => 0,
        };
        self.tried_at = None;
        self.last.replace(failed).is_none()
    }

    /// The archive has answered for another object than the one that failed.
    pub(super) const fn close(&mut self) {
        (self.away, self.tried_at) = (0, None);
    }

    /// The archive gave what was asked for.
    pub(super) fn note_success(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(at: Instant, failure: Failure) -> Failed {
        Failed { at, failure, why: "why".into(), describe: "told".into(), is_silence: false }
    }

    #[test]
    fn silence_opens_it_at_once() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        breaker.note_failure(Failed { is_silence: true, ..failed(now, Failure::Away) });
        assert_eq!(breaker.why(), Some("why"));
        assert_eq!(breaker.refuse(now).as_deref(), Some("why"));
        breaker.note_success();
        assert_eq!(breaker.why(), None);
        // Found out by another: one download tries, others do not.
        breaker.open(now, "silent".into());
        assert_eq!(breaker.why(), Some("silent"));
        assert_eq!(breaker.refuse(now), None);
        assert_eq!(breaker.refuse(now).as_deref(), Some("silent"));
    }

    #[test]
    fn the_breaker_opens_by_failures_in_a_row_and_closes_by_one_success() {
        let (mut breaker, now) = (Breaker::default(), Instant::now());
        for _ in 0..2 {
            assert!(breaker.note_failure(failed(now, Failure::Away)), "it is told once");
            assert!(!breaker.note_failure(failed(now, Failure::Away)));
            assert_eq!(breaker.refuse(now), None);
            breaker.note_success();
            assert_eq!(breaker.last(), None);
        }
        for failure in [Failure::Away, Failure::Away, Failure::Broken, Failure::Away, Failure::Away] {
            breaker.note_failure(failed(now, failure));
            assert_eq!(breaker.refuse(now), None, "a store that answers is there");
        }
        breaker.note_failure(failed(now, Failure::Away));
        assert_eq!(breaker.refuse(now).as_deref(), Some("why"));
        breaker.note_success();
        assert_eq!(breaker.refuse(now), None);
    }

    #[test]
    fn one_read_at_a_time_tries_whether_the_store_is_back() {
        let (mut breaker, began) = (Breaker::default(), Instant::now());
        for _ in 0..3 {
            breaker.note_failure(failed(began, Failure::Away));
        }
        let later = began + REST;
        assert!(breaker.refuse(later - Duration::from_millis(1)).is_some());
        assert_eq!(breaker.refuse(later), None);
        assert!(breaker.refuse(later).is_some(), "one does");
        // It never ended.
        assert_eq!(breaker.refuse(later + TRY), None);
        breaker.note_failure(failed(later + TRY, Failure::Away));
        assert!(breaker.refuse(later + TRY).is_some());
        assert_eq!(breaker.refuse(later + TRY + REST), None);
    }
}
