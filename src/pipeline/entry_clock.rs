//! The time that entries get: the wall clock, as long as it makes sense.
//!
//! This module does not own what time is for (idempotency answers expire by it, segments end by it), nor whose clock is
//! right (`raft::clocks`).
//!
//! A wall clock is set by people and daemons, sometimes wrongly, and no such moment may stop writes or make windows of
//! time end at once. So the time of entries never goes back, and one run of a leader moves it at no less than half and no
//! more than double the speed at which it passes, the machine's sleep counted, as NTP slews rather than steps (RFC 5905, section 11.3):
//!
//! ```text
//!  the clock jumps ahead     ─► double speed, until entries have caught up with it
//!  the clock is set back, or the ledger's last record lies ahead of it
//!                            ─► half speed, until it has caught up with them
//! ```
//!
//! What lies between two runs is taken at the clock's word: nobody else knows how long it was.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{env::Clock, types::TimestampMs};

/// One run's source of entry times.
#[derive(Debug)]
pub struct EntryClock {
    wall: Arc<dyn Clock>,
    skew_ms_max: u64,
    last: Mutex<Option<Stamp>>,
}

#[derive(Clone, Copy, Debug)]
struct Stamp {
    at: Instant,
    /// How long the machine had slept then.
    asleep: Duration,
    /// Microseconds, so that thousands of stamps a millisecond add up.
    time_us: u64,
    follows_wall: bool,
}

/// The time at which entries are, `elapsed` after they were at `last_us`.
fn next(last_us: u64, elapsed: Duration, wall_us: u64, skew_us: u64) -> u64 {
    let elapsed_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
    let has_jumped = wall_us > last_us.saturating_add(elapsed_us).saturating_add(skew_us);
    match has_jumped {
        true => last_us.saturating_add(elapsed_us.saturating_mul(2)).min(wall_us),
        false => last_us.saturating_add(elapsed_us / 2).max(wall_us),
    }
}

impl EntryClock {
    /// Follows `wall`, whose jumps of less than `skew_ms_max` are none.
    pub fn new(wall: Arc<dyn Clock>, skew_ms_max: u64) -> Self {
        Self { wall, skew_ms_max, last: Mutex::new(None) }
    }

    /// The time of an entry that is proposed now, `applied_ms` being the ledger's last.
    pub fn stamp(&self, applied_ms: TimestampMs) -> TimestampMs {
        let mut last = self.last.lock();
        let stamp = self.read(*last, applied_ms);
        self.go_on(&mut last, stamp)
    }

    /// The time that an entry would get now.
    pub fn now_ms(&self, applied_ms: TimestampMs) -> TimestampMs {
        let mut last = self.last.lock();
        let stamp = self.read(*last, applied_ms);
        match last.is_none() && !stamp.follows_wall {
            // A ledger from the future grows older while nobody writes to it, too.
            true => self.go_on(&mut last, stamp),
            false => stamp.time_us / 1_000,
        }
    }

    fn go_on(&self, last: &mut Option<Stamp>, stamp: Stamp) -> TimestampMs {
        let entry_ms = stamp.time_us / 1_000;
        match (last.is_none_or(|last| last.follows_wall), stamp.follows_wall) {
            (true, false) => tracing::warn!(
                clock_ms = self.wall.now_ms(),
                entry_ms,
                "the clock and the times of entries are more than limits.clock_skew_max_ms apart: either the clock was set \
                 just now, or it was wrong when the last records were written, or it is wrong now. Entries' times \
                 approach it slowly, and writes go on"
            ),
            (false, true) => tracing::info!("entries' times follow the clock again"),
            _ => {}
        }
        *last = Some(stamp);
        entry_ms
    }

    fn read(&self, last: Option<Stamp>, applied_ms: TimestampMs) -> Stamp {
        let (wall_us, skew_us) =
            (self.wall.now_ms().saturating_mul(1_000), self.skew_ms_max.saturating_mul(1_000));
        let (at, asleep) = (Instant::now(), self.wall.asleep());
        let own_us = last.map_or(wall_us, |last| {
            let elapsed = (at - last.at) + asleep.saturating_sub(last.asleep);
            next(last.time_us, elapsed, wall_us, skew_us)
        });
        // Another leader may have been further.
        let time_us = own_us.max(applied_ms.saturating_mul(1_000));
        Stamp { at, asleep, time_us, follows_wall: wall_us.abs_diff(time_us) <= skew_us }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::sim::SimClock;

    const HOUR_MS: u64 = 3_600_000;
    const YEAR_MS: u64 = 365 * 24 * HOUR_MS;

    proptest! {
        #[test]
        fn time_passes_at_half_speed_at_least_and_at_double_speed_at_most_beyond_the_bound(
            steps in prop::collection::vec((0u64..10_000_000, 0u64..u64::MAX / 2), 1..50), skew in 0u64..10_000_000,
        ) {
            let mut last = steps[0].1;
            for (elapsed_us, wall_us) in steps {
                let time = next(last, Duration::from_micros(elapsed_us), wall_us, skew);
                prop_assert!(time >= last + elapsed_us / 2);
                prop_assert!(time <= last.saturating_add(2 * elapsed_us).saturating_add(skew));
                last = time;
            }
        }
    }

    /// A clock and a ledger that is written to once a minute.
    struct Written {
        wall: Arc<SimClock>,
        clock: EntryClock,
        last_ms: u64,
    }

    impl Written {
        fn new(wall_ms: u64, last_ms: u64) -> Self {
            let wall = Arc::new(SimClock::new(wall_ms));
            Self { clock: EntryClock::new(wall.clone(), 5_000), wall, last_ms }
        }

        /// How far the ledger is ahead of the clock afterwards.
        async fn run(&mut self, minutes: u64) -> u64 {
            for _ in 0..minutes {
                tokio::time::advance(Duration::from_secs(60)).await;
                self.wall.advance(60_000);
                let time = self.clock.now_ms(self.last_ms);
                let before = self.last_ms;
                self.last_ms = self.clock.stamp(before);
                assert_eq!(self.last_ms, time, "looking changes nothing");
                assert!(self.last_ms >= before);
            }
            self.last_ms - self.wall.now_ms().min(self.last_ms)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_a_year_off_for_an_hour_moves_entries_by_an_hour() {
        let mut ledger = Written::new(YEAR_MS, 0);
        assert_eq!(ledger.run(10).await, 0);
        ledger.wall.set(ledger.wall.now_ms() + YEAR_MS);
        ledger.run(60).await;
        ledger.wall.set(ledger.wall.now_ms() - YEAR_MS);
        assert_eq!(ledger.run(1).await, HOUR_MS - 30_000, "one hour ahead, half a minute caught up");
        assert_eq!(ledger.run(120).await, 0, "the clock is followed again");
        ledger.wall.set(ledger.wall.now_ms() - HOUR_MS);
        assert_eq!(ledger.run(60).await, HOUR_MS / 2, "set back: time goes on at half speed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_has_slept_is_no_clock_that_jumps() {
        let mut ledger = Written::new(YEAR_MS, 0);
        ledger.run(1).await;
        ledger.wall.sleep(8 * HOUR_MS);
        ledger.run(1).await;
        assert_eq!(ledger.last_ms, ledger.wall.now_ms());
    }

    /// Such a ledger once took no write until the clock had caught up: eight hours.
    #[tokio::test(start_paused = true)]
    async fn a_ledger_from_the_future_is_written_to_and_waited_for() {
        let mut ledger = Written::new(YEAR_MS, YEAR_MS + 8 * HOUR_MS);
        let begin = ledger.last_ms;
        assert_eq!(ledger.run(1).await, 8 * HOUR_MS - 60_000, "the first entry has the last one's time");
        ledger.run(60).await;
        assert_eq!(ledger.last_ms, begin + HOUR_MS / 2, "windows of time end");
        // The node is started again in the middle.
        ledger.clock = EntryClock::new(ledger.wall.clone(), 5_000);
        ledger.run(61).await;
        assert_eq!(ledger.last_ms, begin + HOUR_MS);
        assert_eq!(ledger.run(15 * 60).await, 0, "the clock has caught up");
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_leader_goes_on_from_the_time_of_the_ledger() {
        let mut ledger = Written::new(YEAR_MS, 0);
        ledger.run(10).await;
        // Meanwhile another one led, two hours ahead.
        ledger.last_ms += 2 * HOUR_MS;
        let begin = ledger.last_ms;
        ledger.run(1).await;
        assert_eq!(ledger.last_ms, begin);
        ledger.run(10).await;
        assert_eq!(ledger.last_ms, begin + 5 * 60_000);
    }
}
