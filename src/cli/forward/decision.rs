//! What to send next, and when to give an event up. Pure: no I/O and no clock.
//!
//! ```text
//! batch ── refused ─► half of it … ─► the event alone, 20 times ─► its notice ── accepted ─► the event, 20 times ─► given up
//!                                            ▲                          │ 20 failures
//!                                            └────────── pause ─────────┘
//! ```
//!
//! One URL may be several receivers, of which some refuse everything. So no single response says anything about an event, and neither
//! does a refused event beside an accepted notice: a balancer may have sent them to different receivers. Only a run of attempts
//! reaches them all. The notice, an envelope without content, shows that the feed works just before the second run.

/// Attempts in a run. If half of the receivers refuse everything, two runs miss the others once in 10^12 events.
const RUN: u32 = 20;

/// Successes before a request grows again after a timeout. They double with each growth that times out.
const SUCCESSES_MIN: u32 = 4;
const SUCCESSES_MAX: u32 = 256;

/// Timeouts in a row that show a size to be too large although it has worked before.
const TIMEOUTS_MAX: u32 = 3;

/// The status of a request that the receiver has hung up on.
pub(super) const HUNG_UP: u16 = 0;

/// What a request has carried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    /// So many envelopes: several, or a gap alone.
    Batch(usize),
    /// The event at this position, alone.
    Event(u64),
    Notice,
}

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    Accepted,
    /// The body may be the cause. With the status, or [`HUNG_UP`].
    Refused(u16),
    /// By the forwarder or at a gateway. A smaller request may be in time, but no event is given up for that.
    TimedOut,
    Unavailable,
}

impl Response {
    pub const fn of_status(status: u16) -> Self {
        match status {
            200..=299 => Self::Accepted,
            400 | 403 | 406 | 413 | 422 | 500 => Self::Refused(status),
            // A gateway answers 502 when the receiver hangs up, and 524 is Cloudflare's timeout.
            408 | 502 | 504 | 524 => Self::TimedOut,
            _ => Self::Unavailable,
        }
    }
}

/// What follows a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// So many envelopes are delivered.
    Advance(usize),
    /// The receiver has the event's notice, and will not get the event.
    GiveUp,
    RetryNow,
    /// Within a run.
    RetrySoon,
    /// Nothing tells an event from an outage: wait, longer each time.
    Pause,
}

/// An event that has been refused alone.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    seq: u64,
    /// That of the refusal which has ended the first run, so that all notices are equal.
    status: u16,
    refusals: u32,
    /// While a notice is due: how often it has failed.
    notice_failures: Option<u32>,
    /// Whether a notice was accepted, with no outage since. Otherwise the healthy receivers may be the ones that are away.
    feed_works: bool,
}

/// How many envelopes the receiver takes in time. It may store a request that times out, so each attempt at more can cost repeats.
#[derive(Clone, Copy, Debug)]
struct InTime {
    count_max: usize,
    /// The most envelopes that have been in time.
    proven: usize,
    /// Timeouts since the last success.
    timeouts: u32,
    /// Requests of `count_max` envelopes that were in time, and how many it takes to double that.
    successes: u32,
    successes_needed: u32,
}

impl InTime {
    const UNKNOWN: Self =
        Self { count_max: usize::MAX, proven: 0, timeouts: 0, successes: 0, successes_needed: SUCCESSES_MIN };

    fn note_success(&mut self, count: usize) {
        (self.proven, self.timeouts) = (self.proven.max(count), 0);
        self.successes += u32::from(count >= self.count_max);
        if self.successes >= self.successes_needed {
            (self.count_max, self.successes) = (self.count_max.saturating_mul(2), 0);
        }
    }

    fn note_timeout(&mut self, count: usize) {
        self.timeouts += 1;
        if count <= self.proven {
            // One sick receiver behind a balancer fails requests of any size. Halving for it would end at single events.
            self.successes_needed = SUCCESSES_MIN;
            if self.timeouts < TIMEOUTS_MAX {
                return;
            }
            self.proven = count / 2;
        } else if self.timeouts == 1 && self.proven >= count / 2 {
            self.successes_needed = (self.successes_needed * 2).min(SUCCESSES_MAX);
        }
        (self.count_max, self.successes) = (count.div_ceil(2), 0);
    }
}

/// What earlier responses have shown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempts {
    /// A bound on the envelopes of a request. A refusal halves it, and a success doubles it.
    count_max: usize,
    in_time: InTime,
    suspect: Option<Suspect>,
}

impl Attempts {
    pub const NONE: Self = Self { count_max: usize::MAX, in_time: InTime::UNKNOWN, suspect: None };

    /// The most envelopes of the next request.
    pub fn count_max(&self) -> usize {
        self.count_max.min(self.in_time.count_max)
    }

    /// The status for the notice, if that is the next request for the event at this position.
    pub fn notice_due(&self, seq: u64) -> Option<u16> {
        self.suspect
            .filter(|suspect| suspect.seq == seq && suspect.notice_failures.is_some())
            .map(|suspect| suspect.status)
    }

    pub fn decide(&mut self, sent: Sent, response: Response) -> Step {
        let count = if let Sent::Batch(count) = sent { count } else { 1 };
        match response {
            Response::Refused(_) => self.count_max = count.div_ceil(2),
            Response::TimedOut => self.in_time.note_timeout(count),
            Response::Accepted => self.in_time.note_success(count),
            Response::Unavailable => {}
        }
        match (sent, response) {
            (Sent::Notice, _) => self.after_notice(response),
            (_, Response::Accepted) => {
                self.count_max = self.count_max.saturating_mul(2);
                Step::Advance(count)
            }
            (Sent::Event(seq), Response::Refused(status)) => self.after_refusal(seq, status),
            (Sent::Batch(2..), Response::Refused(_)) => Step::RetryNow,
            _ => {
                self.suspect.iter_mut().for_each(|suspect| suspect.feed_works = false);
                Step::Pause
            }
        }
    }

    fn after_refusal(&mut self, seq: u64, status: u16) -> Step {
        self.suspect.take_if(|suspect| suspect.seq != seq);
        let suspect = self.suspect.get_or_insert(Suspect {
            seq,
            status,
            refusals: 0,
            notice_failures: None,
            feed_works: false,
        });
        suspect.refusals += 1;
        if suspect.refusals == RUN {
            suspect.status = status;
        }
        if suspect.refusals >= RUN && !suspect.feed_works {
            suspect.notice_failures = Some(0);
        } else if suspect.refusals >= 2 * RUN {
            self.suspect = None;
            return Step::GiveUp;
        }
        Step::RetrySoon
    }

    fn after_notice(&mut self, response: Response) -> Step {
        let Some(mut suspect) = self.suspect.take() else { return Step::Pause };
        suspect.feed_works = response == Response::Accepted;
        suspect.notice_failures =
            suspect.notice_failures.filter(|_| !suspect.feed_works).map(|failures| failures + 1);
        let step = match response {
            // Short outages have broken up the second run, and an accepted notice has followed each.
            Response::Accepted if suspect.refusals >= 3 * RUN => return Step::GiveUp,
            _ if suspect.notice_failures == Some(RUN) => return Step::Pause,
            Response::Accepted | Response::Refused(_) => Step::RetrySoon,
            Response::TimedOut | Response::Unavailable => Step::Pause,
        };
        self.suspect = Some(suspect);
        step
    }
}

#[cfg(test)]
mod tests;
