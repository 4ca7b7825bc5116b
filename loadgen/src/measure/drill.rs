//! How a load recovers from a fault: the time without writes, and the time to drain. Pure.
//!
//! All times count from the end of the warm-up.
//!
//! ```text
//! acknowledged  |||||||||||:|                   ||||||||||||||||||||||| | | | | |
//!                     fault └─ without writes ─┘└────── draining ─────┘
//! ```

use std::{ops::Range, time::Duration};

use super::measured::Latencies;

/// A request is as quick as before the fault if it takes at most so many times the median of that time.
const NORMAL_MEDIANS_MAX: u32 = 2;

/// What a drill has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    /// What happened to the leader: `killed` or `paused`.
    pub fault: &'static str,
    pub at: Duration,
    pub leader_id: u64,
    /// `None` if the others elected nobody before the run ended.
    pub new_leader_id: Option<u64>,
    /// `writes`, or `reads` for a workload without any.
    pub watched: &'static str,
    /// The longest time without a success. `None` if it lasted until the run ended.
    pub outage: Option<Range<Duration>>,
    /// How long after the outage the backlog was gone. `None` if it outlasted the run.
    pub drain: Option<Duration>,
}

/// A request that has succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Ack {
    pub due: Duration,
    pub sent: Duration,
    pub done: Duration,
}

/// Follows a run's successes in constant memory.
#[derive(Debug, Default)]
pub struct Recovery {
    before: Latencies,
    fault_at: Option<Duration>,
    normal_max: Duration,
    elected_at: Option<Duration>,
    last_done: Duration,
    /// The longest gap since the fault. Answers that were on their way may precede it.
    gap: Range<Duration>,
    /// A request that was sent after the election has succeeded, so later gaps have other causes.
    has_resumed: bool,
    /// When the last request that was due before the gap's end succeeded, and the first later one of normal latency.
    backlog_done: Duration,
    normal_done: Option<Duration>,
}

impl Recovery {
    pub fn fault(&mut self, at: Duration) {
        self.normal_max = Duration::from_micros(self.before.percentiles()[0]) * NORMAL_MEDIANS_MAX;
        (self.fault_at, self.last_done, self.gap) = (Some(at), at, at..at);
    }

    pub const fn elected(&mut self, at: Duration) {
        self.elected_at = Some(at);
    }

    pub fn acknowledged(&mut self, Ack { due, sent, done }: Ack) {
        let latency = done.saturating_sub(due);
        if self.fault_at.is_none() {
            return self.before.record(latency);
        }
        if !self.has_resumed && done.saturating_sub(self.last_done) > self.gap.end - self.gap.start {
            (self.gap, self.normal_done) = (self.last_done..done, None);
        }
        self.last_done = self.last_done.max(done);
        self.has_resumed |= self.elected_at.is_some_and(|elected| sent >= elected);
        if due < self.gap.end {
            self.backlog_done = self.backlog_done.max(done);
        } else if latency <= self.normal_max {
            self.normal_done.get_or_insert(done);
        }
    }

    pub fn outage(&self) -> Option<Range<Duration>> {
        self.has_resumed.then(|| self.gap.clone())
    }

    pub fn drain(&self) -> Option<Duration> {
        Some(self.normal_done?.max(self.backlog_done).saturating_sub(self.outage()?.end))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// A server that takes a request every 10 ms, needs `service_ms` for each in turn, and does nothing from 1 s on for
    /// `outage_ms`. One answer that was on its way arrives just after the fault.
    fn drill(service_ms: u64, outage_ms: u64, run_ms: u64) -> Recovery {
        let (mut recovery, mut free_at) = (Recovery::default(), 0);
        for due in (0..run_ms).step_by(10) {
            if due == 1_000 {
                recovery.fault(ms(due));
                recovery.acknowledged(Ack { due: ms(due), sent: ms(due), done: ms(due + 1) });
                free_at = due + outage_ms;
                recovery.elected(ms(free_at));
            }
            let sent = due.max(free_at);
            free_at = sent + service_ms;
            if free_at <= run_ms {
                recovery.acknowledged(Ack { due: ms(due), sent: ms(sent), done: ms(free_at) });
            }
        }
        recovery
    }

    proptest! {
        #[test]
        fn the_outage_and_the_drain_are_those_of_a_queue(service_ms in 1..8u64, outage_ms in 50..3_000u64) {
            let recovery = drill(service_ms, outage_ms, 20_000);
            prop_assert_eq!(recovery.outage(), Some(ms(1_001)..ms(1_000 + outage_ms + service_ms)));
            // The queue shrinks by the server's spare time.
            let emptied = ms(outage_ms * service_ms / (10 - service_ms));
            prop_assert!(recovery.drain().unwrap().abs_diff(emptied) <= ms(25), "{recovery:?}");
        }
    }

    #[test]
    fn what_outlasts_the_run_has_no_figure() {
        let (down, saturated) = (drill(1, 5_000, 3_000), drill(10, 500, 3_000));
        assert_eq!((down.outage(), down.drain()), (None, None));
        assert_eq!((saturated.outage().is_some(), saturated.drain()), (true, None));
    }

    #[test]
    fn a_later_stall_is_not_blamed_on_the_fault() {
        let mut recovery = drill(1, 500, 3_000);
        let before = (recovery.outage(), recovery.drain());
        recovery.acknowledged(Ack { due: ms(3_000), sent: ms(3_000), done: ms(9_000) });
        assert_eq!((recovery.outage(), recovery.drain()), before);
    }
}
