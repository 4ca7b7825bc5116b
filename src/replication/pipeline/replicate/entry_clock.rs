//! The time that entries get: the wall clock, as long as it makes sense.
//!
//! This module does not own what time is for (idempotency answers expire by it, segments end by it), nor whose clock is
//! right (`raft::clocks`).
//!
//! A wall clock is set by people and daemons, sometimes wrongly, and no such moment may stop writes. The time of entries
//! never goes back, so a step ahead cannot be undone. One run of a leader therefore takes only steps that look like a
//! correction, and otherwise slews, as NTP does (RFC 5905, section 11.3). The machine's sleep counts as time that passes.
//!
//! ```text
//!  the clock jumps ahead by 7 days at most, on a sole voter or on most voters
//!                            ─► entries follow at once
//!  it jumps further, or no majority of clocks agrees
//!                            ─► double speed, until the rest is such a step
//!  the clock is set back, or the ledger's last record lies ahead of it
//!                            ─► half speed, until it has caught up with them
//! ```
//!
//! What lies between two runs is taken at the clock's word: nobody else knows how long it was. So a restart is how an
//! operator accepts a longer jump.

use std::{sync::Arc, time::Duration};

use base::env::Clock;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::{TimestampMs, time::ahead_ms};

use crate::raft::clocks::{Clocks, STEP_MS_MAX};

/// One run's source of entry times.
#[derive(Debug)]
pub struct EntryClock {
    wall: Arc<Clocks>,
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
    /// How far the clock was behind that time; negative where it was ahead.
    offset_ms: i64,
    /// The part of a jump that was followed at once.
    step_ms: u64,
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
    pub fn new(wall: Arc<Clocks>, skew_ms_max: u64) -> Self {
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

    /// How far the time that an entry would get now is ahead of the clock; negative where it is behind.
    pub fn offset_ms(&self, applied_ms: TimestampMs) -> i64 {
        let last = self.last.lock();
        self.read(*last, applied_ms).offset_ms
    }

    fn go_on(&self, last: &mut Option<Stamp>, stamp: Stamp) -> TimestampMs {
        let entry_ms = stamp.time_us / 1_000;
        if stamp.step_ms > self.skew_ms_max {
            base::warn!(
                step_ms = stamp.step_ms,
                entry_ms,
                "the clock has jumped ahead, and new record timestamps follow it"
            );
        }
        match (last.is_none_or(|last| last.follows_wall), stamp.follows_wall) {
            (true, false) => base::warn!(
                clock_ms = self.wall.now_ms(),
                entry_ms,
                "{}",
                self.wall.offset_trouble(stamp.offset_ms)
            ),
            (false, true) => base::info!("new record timestamps match the clock again"),
            _ => {}
        }
        *last = Some(stamp);
        entry_ms
    }

    fn read(&self, last: Option<Stamp>, applied_ms: TimestampMs) -> Stamp {
        let (wall_ms, is_agreed) = self.wall.now_and_agreed();
        let (wall_us, skew_us) = (wall_ms.saturating_mul(1_000), self.skew_ms_max.saturating_mul(1_000));
        let (at, asleep) = (Instant::now(), self.wall.asleep());
        let own_us = last.map_or(wall_us, |last| {
            let elapsed = (at - last.at) + asleep.saturating_sub(last.asleep);
            next(last.time_us, elapsed, wall_us, skew_us)
        });
        // Another leader may have been further.
        let slewed_us = own_us.max(applied_ms.saturating_mul(1_000));
        let behind_us = wall_us.saturating_sub(slewed_us);
        let step_us = if is_agreed && behind_us <= STEP_MS_MAX * 1_000 { behind_us } else { 0 };
        let time_us = slewed_us + step_us;
        Stamp {
            at,
            asleep,
            time_us,
            offset_ms: ahead_ms(time_us / 1_000, wall_ms),
            step_ms: step_us / 1_000,
            follows_wall: wall_us.abs_diff(time_us) <= skew_us,
        }
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimClock;
    use proptest::prelude::*;

    use super::*;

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

    /// The entry clock of a sole voter.
    fn alone(wall: &Arc<SimClock>) -> EntryClock {
        let clocks = Clocks::new(wall.clone(), 5_000);
        clocks.follow(1, &[1], |_| true);
        EntryClock::new(Arc::new(clocks), 5_000)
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
            Self { clock: alone(&wall), wall, last_ms }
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

    /// After NTP had corrected a clock by two days, records once had wrong times for two more.
    #[tokio::test(start_paused = true)]
    async fn a_jump_of_seven_days_is_followed_at_once_and_a_longer_one_after_a_restart() {
        let mut ledger = Written::new(YEAR_MS, 0);
        ledger.run(1).await;
        ledger.wall.advance(STEP_MS_MAX);
        assert_eq!(ledger.clock.offset_ms(ledger.last_ms), 0);
        ledger.run(1).await;
        assert_eq!(ledger.last_ms, ledger.wall.now_ms());

        let jump_ms = STEP_MS_MAX + HOUR_MS;
        ledger.wall.advance(jump_ms);
        assert_eq!(ledger.clock.offset_ms(ledger.last_ms), -(jump_ms as i64), "known before any write");
        ledger.run(10).await;
        assert_eq!(ledger.wall.now_ms() - ledger.last_ms, jump_ms - 10 * 60_000);
        ledger.clock = alone(&ledger.wall);
        ledger.run(1).await;
        assert_eq!(ledger.last_ms, ledger.wall.now_ms());
    }

    #[tokio::test(start_paused = true)]
    async fn in_a_cluster_a_jump_is_followed_once_most_clocks_have_made_it() {
        for (voters, offset_ms) in [(&[1, 2][..], -(HOUR_MS as i64)), (&[1, 2, 3], 0)] {
            let wall = Arc::new(SimClock::new(YEAR_MS));
            let clocks = Arc::new(Clocks::new(wall.clone(), 5_000));
            clocks.follow(1, voters, |_| true);
            voters[1..].iter().for_each(|id| clocks.note(*id, YEAR_MS, Duration::ZERO));
            let clock = EntryClock::new(clocks.clone(), 5_000);
            assert_eq!(clock.stamp(0), YEAR_MS);
            wall.advance(HOUR_MS);
            assert_eq!((clock.stamp(YEAR_MS), clock.offset_ms(YEAR_MS)), (YEAR_MS, offset_ms));
            clocks.note(2, YEAR_MS + HOUR_MS, Duration::ZERO);
            assert_eq!(clock.stamp(YEAR_MS), YEAR_MS + HOUR_MS);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_has_slept_is_no_clock_that_jumps() {
        let mut ledger = Written::new(YEAR_MS, 0);
        ledger.run(1).await;
        ledger.wall.sleep(2 * STEP_MS_MAX);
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
        ledger.clock = alone(&ledger.wall);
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
