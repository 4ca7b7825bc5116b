//! Recognises lasting overload from which senders leave, so that a queue sheds its oldest requests.
//!
//! After an outage all senders begin at once. A queue of seconds then stores each request after its sender has timed out, the
//! sender retries, and the queue never drains. A short queue answers in time whatever it stores.
//!
//! Shedding refuses writes that a longer queue would have stored, and some senders never retry. So after a late answer, senders
//! have to leave in two periods in a row. A period ends only with an answer, so a stall or an election lies within one.
//!
//! Shedding ends when senders no longer leave, however many requests it still refuses: patient senders fill a short queue, too. But
//! a herd also stops leaving because the queue is short. So for a while after the end, a few departures bring the shedding back.

use std::time::Duration;

use base::planted::{Planted, is_planted};
use tokio::time::Instant;

/// A request that is answered after this time is late.
const LATE_AFTER: Duration = Duration::from_secs(2);

const PERIOD: Duration = Duration::from_secs(5);

/// A period counts if so many senders left, and at least one for so many answers.
const DEPARTURES_MIN: usize = 8;
const ANSWERS_PER_DEPARTURE_MAX: usize = 10;

/// So many are enough to prolong the shedding, or to bring it back. A slow disk would take seconds to waste eight writes.
const DEPARTURES_AGAIN_MIN: usize = 3;

/// Shedding ends when senders have not left for so long. After a relapse it takes twice that, because each try wastes writes.
const CALM_AFTER: Duration = Duration::from_secs(10);

/// For so long after its end, shedding returns without a new proof that the overload lasts.
const RELAPSE_WITHIN: Duration = Duration::from_secs(45);

/// The answers and the departures since some time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    since: Instant,
    answers: usize,
    departures: usize,
}

impl Period {
    const fn from(since: Instant) -> Self {
        Self { since, answers: 0, departures: 0 }
    }

    fn is_overloaded(&self, departures_min: usize) -> bool {
        self.departures >= departures_min.max(self.answers / ANSWERS_PER_DEPARTURE_MAX)
    }

    fn is_over(&self, now: Instant) -> bool {
        now - self.since >= PERIOD
    }
}

#[derive(Debug, Default)]
pub(super) enum Overload {
    #[default]
    None,
    /// Answers in time do not end a period: senders that cancel their writes come and go in waves.
    Late {
        period: Period,
        follows_overload: bool,
    },
    Shedding {
        period: Period,
        until: Instant,
        calm_after: Duration,
    },
    /// Shedding has ended of late.
    Recovering {
        period: Period,
        until: Instant,
    },
}

impl Overload {
    pub const fn is_shedding(&self) -> bool {
        matches!(self, Self::Shedding { .. })
    }

    /// Whether senders have left of late, or would if their writes were beyond recall for long.
    pub const fn is_recent(&self) -> bool {
        matches!(self, Self::Shedding { .. } | Self::Recovering { .. })
    }

    /// When [`Overload::expire`] has something to do.
    pub const fn expires_at(&self) -> Option<Instant> {
        match self {
            Self::Shedding { until, .. } | Self::Recovering { until, .. } => Some(*until),
            _ => None,
        }
    }

    fn shedding(calm_after: Duration, now: Instant) -> Self {
        Self::Shedding { period: Period::from(now), until: now + calm_after, calm_after }
    }

    /// A sender has stopped waiting for its answer.
    pub fn note_departure(&mut self, now: Instant) {
        let (period, calm_after) = match self {
            Self::None => return,
            Self::Late { period, .. } => {
                period.departures += 1;
                return;
            }
            Self::Shedding { period, calm_after, .. } => (period, *calm_after),
            Self::Recovering { period, .. } => (period, 2 * CALM_AFTER),
        };
        period.departures += 1;
        if period.is_overloaded(DEPARTURES_AGAIN_MIN) {
            *self = Self::shedding(calm_after, now);
        }
    }

    /// A request was refused for its wait, which changes nothing unless the bug is planted.
    pub fn note_refusal(&mut self, renews_shedding: Planted, now: Instant) {
        if is_planted(renews_shedding) && self.is_shedding() {
            *self = Self::shedding(CALM_AFTER, now);
        }
    }

    /// So many requests were answered, the oldest after `took`.
    pub fn note_answers(&mut self, count: usize, took: Duration, now: Instant) {
        let late = |follows_overload| Self::Late { period: Period::from(now), follows_overload };
        match self {
            Self::None if took < LATE_AFTER => {}
            Self::None => *self = late(false),
            Self::Late { period, follows_overload } => {
                period.answers += count;
                if period.is_over(now) {
                    *self = match (period.is_overloaded(DEPARTURES_MIN), *follows_overload) {
                        (true, true) => Self::shedding(CALM_AFTER, now),
                        (true, false) => late(true),
                        (false, _) => Self::None,
                    };
                }
            }
            Self::Shedding { period, .. } | Self::Recovering { period, .. } => {
                if period.is_over(now) {
                    *period = Period::from(now);
                }
                period.answers += count;
            }
        }
    }

    /// Ends the shedding once the overload is over.
    pub fn expire(&mut self, now: Instant) {
        if self.expires_at().is_some_and(|at| at <= now) {
            *self = match self {
                Self::Shedding { .. } => {
                    Self::Recovering { period: Period::from(now), until: now + RELAPSE_WITHIN }
                }
                _ => Self::None,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each wave of HTTP/2 senders finds an empty queue, and its first answers are quick.
    #[test]
    fn waves_of_senders_are_lasting_overload() {
        let (mut overload, start) = (Overload::None, Instant::now());
        for second in 2..=12 {
            let took = Duration::from_secs(second % 6);
            overload.note_answers(100, took, start + Duration::from_secs(second));
            (0..400)
                .filter(|_| took.as_secs() == 5)
                .for_each(|_| overload.note_departure(start + Duration::from_secs(second)));
            assert_eq!(overload.is_shedding(), second == 12);
        }
    }

    /// The seconds in which requests are shed, where so many senders leave in each second and 50 are answered.
    fn shed_secs(departures: impl Fn(u64) -> usize) -> Vec<u64> {
        let start = Instant::now();
        let mut overload = Overload::shedding(CALM_AFTER, start);
        let sheds = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            overload.expire(now);
            overload.note_answers(50, LATE_AFTER, now);
            (0..departures(*second)).for_each(|_| overload.note_departure(now));
            overload.is_shedding()
        };
        (0..90).filter(sheds).collect()
    }

    #[test]
    fn shedding_lasts_while_senders_leave_and_returns_at_once_with_them() {
        assert_eq!(shed_secs(|_| 0), Vec::from_iter(0..10));
        assert_eq!(shed_secs(|_| 1), Vec::from_iter(0..10), "one sender's short timeout is no overload");
        assert_eq!(shed_secs(|second| usize::from(second <= 30) * 20), Vec::from_iter(0..40));
        assert_eq!(shed_secs(|second| usize::from(second == 13) * 50), Vec::from_iter((0..10).chain(13..33)));
        assert_eq!(shed_secs(|second| usize::from(second == 60) * 50), Vec::from_iter(0..10));
    }
}
