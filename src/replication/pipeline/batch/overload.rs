//! Recognises lasting overload from which senders leave, so that a queue sheds its oldest requests.
//!
//! After an outage all senders begin at once. A queue of seconds then stores each request after its sender has timed out, the
//! sender retries, and the queue never drains. A short queue answers in time whatever it stores.
//!
//! Shedding refuses writes that a longer queue would have stored, and some senders never retry. So after a late answer, senders
//! have to leave in two periods in a row. A period ends only with an answer, so a stall or an election lies within one.

use std::time::Duration;

use tokio::time::Instant;

/// A request that is answered after this time is late.
const LATE_AFTER: Duration = Duration::from_secs(2);

const PERIOD: Duration = Duration::from_secs(5);

/// A period counts if so many senders left, and at least one for so many answers.
const DEPARTURES_MIN: usize = 8;
const ANSWERS_PER_DEPARTURE_MAX: usize = 10;

/// Shedding ends when nothing was shed for so long.
const CALM_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) enum Overload {
    #[default]
    None,
    /// Answers in time do not end a period: senders that cancel their writes come and go in waves.
    Late {
        since: Instant,
        answers: usize,
        departures: usize,
        follows_overload: bool,
    },
    Shedding {
        last_shed: Instant,
    },
}

impl Overload {
    pub const fn is_shedding(&self) -> bool {
        matches!(self, Self::Shedding { .. })
    }

    /// A sender has stopped waiting for its answer.
    pub const fn note_departure(&mut self) {
        if let Self::Late { departures, .. } = self {
            *departures += 1;
        }
    }

    /// A request was refused for its wait.
    pub const fn note_refusal(&mut self, now: Instant) {
        if let Self::Shedding { last_shed } = self {
            *last_shed = now;
        }
    }

    /// So many requests were answered, the oldest after `took`.
    pub fn note_answers(&mut self, count: usize, took: Duration, now: Instant) {
        let period =
            |follows_overload| Self::Late { since: now, answers: 0, departures: 0, follows_overload };
        match self {
            Self::Shedding { .. } => {}
            Self::None if took < LATE_AFTER => {}
            Self::None => *self = period(false),
            Self::Late { since, answers, departures, follows_overload } => {
                *answers += count;
                let is_overloaded = *departures >= DEPARTURES_MIN.max(*answers / ANSWERS_PER_DEPARTURE_MAX);
                if now - *since >= PERIOD {
                    *self = match (is_overloaded, *follows_overload) {
                        (true, true) => Self::Shedding { last_shed: now },
                        (true, false) => period(true),
                        (false, _) => Self::None,
                    };
                }
            }
        }
    }

    /// Ends the shedding once the overload is over.
    pub fn expire(&mut self, now: Instant) {
        if matches!(self, Self::Shedding { last_shed } if now - *last_shed >= CALM_AFTER) {
            *self = Self::None;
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
            (0..400).filter(|_| took.as_secs() == 5).for_each(|_| overload.note_departure());
            assert_eq!(overload.is_shedding(), second == 12);
        }
    }
}
