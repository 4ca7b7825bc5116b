//! Whose clock is right: what the members' clocks say of each other.
//!
//! ```text
//!  cluster::vitals ── each one's time, once a second ─► Clocks ─► the time this member goes by: its own clock's, or,
//!                                                          │      where that is far off, the majority's
//!                                                          └────► who leads rather than others, what operators are told
//! ```
//!
//! More than half of the voters whose clocks are near each other are right, whatever the others say. Where there is no
//! such majority every member goes by its own clock. Between two answers a clock is taken to go on like this machine's
//! monotonic one, so that a clock that jumps is noticed at once. Nothing here stops anybody: time in the ledger goes on
//! whatever clocks do (`pipeline::replicate::entry_clock`).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base::env::Clock;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use types::{
    NodeId, TimestampMs,
    time::{ahead_ms, apart_in_words},
};

/// The most that a reading of another's clock may be wrong by: half of the longest round trip.
const ERROR_MS_MAX: u64 = 500;

/// The longest jump ahead that ledger time follows at once. A clock that was wrong by more is taken to be wrong now.
pub const STEP_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// Between two looks whether enough clocks are known.
const PAUSE: Duration = Duration::from_millis(5);

/// A clock as it was read.
#[derive(Clone, Copy, Debug)]
struct Reading {
    ms: TimestampMs,
    at: Instant,
}

impl Reading {
    /// What the clock shows now.
    fn now_ms(&self) -> TimestampMs {
        self.ms.saturating_add(u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

/// The clocks of all members, as this one knows them. As a [`Clock`] it is the time that the member goes by.
#[derive(Debug)]
pub struct Clocks {
    own: Arc<dyn Clock>,
    /// Clocks that are no further apart are near each other.
    near_ms: u64,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    others: BTreeMap<NodeId, Reading>,
    /// How many vote, and which of them are others.
    voters: usize,
    other_voters: Vec<NodeId>,
    /// Whether it was said that this member's clock is off.
    told: bool,
}

/// The median of the clocks that are known, if it is near those of more than half of all `voters`.
fn majority(mut known: Vec<TimestampMs>, voters: usize, near_ms: u64) -> Option<TimestampMs> {
    known.sort_unstable();
    // More than half of all voters lie on both sides of it, so that it is one of theirs.
    let median = *known.get(known.len() / 2)?;
    let near = known.iter().filter(|ms| ms.abs_diff(median) <= near_ms).count();
    (near * 2 > voters).then_some(median)
}

impl Clocks {
    /// None is known yet but this member's own; those that differ by less than `skew_ms_max` are as good as each other.
    #[must_use]
    pub fn new(own: Arc<dyn Clock>, skew_ms_max: u64) -> Self {
        Self { own, near_ms: skew_ms_max.max(2 * ERROR_MS_MAX), known: Mutex::default() }
    }

    /// What this member's own clock shows, right or wrong.
    #[must_use]
    pub fn own_ms(&self) -> TimestampMs {
        self.own.now_ms()
    }

    /// Takes a member's time out of an answer that has taken `round_trip` from the question on.
    pub fn note(&self, id: NodeId, ms: TimestampMs, round_trip: Duration) {
        let half = u64::try_from(round_trip.as_millis() / 2).unwrap_or(u64::MAX);
        if half <= ERROR_MS_MAX {
            let reading = Reading { ms: ms.saturating_add(half), at: Instant::now() };
            self.known.lock().others.insert(id, reading);
        }
    }

    /// From now on these vote, this member `me` among them or not; whoever is no member is forgotten.
    pub fn follow(&self, me: NodeId, voters: &[NodeId], is_member: impl Fn(NodeId) -> bool) {
        let mut known = self.known.lock();
        known.others.retain(|id, _| is_member(*id));
        known.voters = voters.len();
        known.other_voters = voters.iter().copied().filter(|id| *id != me).collect();
    }

    /// Says so once when this member's clock is found to be far off, and once when it is right again.
    pub fn log_changes(&self) {
        let wrong = self.own_trouble();
        let told = std::mem::replace(&mut self.known.lock().told, wrong.is_some());
        match (told, wrong) {
            (false, Some(why)) => base::warn!("{why}"),
            (true, None) => base::info!("clock skew is back within the limit"),
            _ => {}
        }
    }

    /// Waits until a majority is known, for so long at most. Without one the member goes by its own clock.
    pub async fn compared(&self, patience: Duration) {
        let known = async {
            while self.majority_ms().is_none() {
                sleep(PAUSE).await;
            }
        };
        let _ = timeout(patience, known).await;
    }

    fn majority_ms(&self) -> Option<TimestampMs> {
        let known = self.known.lock();
        let Known { others, voters, other_voters, .. } = &*known;
        // Nobody vouches for a sole voter's clock.
        if other_voters.is_empty() {
            return None;
        }
        let own = (*voters > other_voters.len()).then(|| self.own_ms());
        let of_others = other_voters.iter().filter_map(|id| others.get(id)).map(Reading::now_ms);
        majority(own.into_iter().chain(of_others).collect(), *voters, self.near_ms)
    }

    /// The time that this member goes by, and whether most voters agree on it, as a sole voter does.
    #[must_use]
    pub fn now_and_agreed(&self) -> (TimestampMs, bool) {
        let own = self.own_ms();
        match self.majority_ms() {
            Some(majority) if own.abs_diff(majority) > self.near_ms => (majority, true),
            Some(_) => (own, true),
            None => (own, self.known.lock().voters == 1),
        }
    }

    /// Whether two times that are so far apart differ by more than clocks may.
    #[must_use]
    pub const fn is_far(&self, apart_ms: i64) -> bool {
        apart_ms.unsigned_abs() > self.near_ms
    }

    /// How far this member's clock is ahead of the majority's; none while there is no majority.
    #[must_use]
    pub fn ahead_of_majority_ms(&self) -> Option<i64> {
        Some(ahead_ms(self.own_ms(), self.majority_ms()?))
    }

    /// Whether this member's clock is far from the majority's.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.ahead_of_majority_ms().is_some_and(|ahead| ahead.unsigned_abs() > self.near_ms)
    }

    /// Whether another member's clock is known to be so near the majority's that the member will find so itself.
    #[must_use]
    pub fn vouches_for(&self, id: NodeId) -> bool {
        let reading = self.known.lock().others.get(&id).map(Reading::now_ms);
        let apart = reading.zip(self.majority_ms()).map(|(ms, majority_ms)| ms.abs_diff(majority_ms));
        apart.is_some_and(|apart| apart <= self.near_ms / 2)
    }

    /// How far another member's clock is ahead of this one's own, as far as that is known.
    #[must_use]
    pub fn ahead_of_own_ms(&self, id: NodeId) -> Option<i64> {
        let reading = *self.known.lock().others.get(&id)?;
        Some(ahead_ms(reading.now_ms(), self.own_ms()))
    }

    fn own_trouble(&self) -> Option<String> {
        let ahead = self.ahead_of_majority_ms().filter(|ahead| ahead.unsigned_abs() > self.near_ms)?;
        Some(format!(
            "this node's clock is {} the clocks of the majority: set it, preferably with NTP. Until then the node uses \
             the other members' time, and becomes leader only if no other member can",
            apart_in_words(ahead)
        ))
    }

    /// What it means that ledger time is `offset_ms` ahead of the clock, and what to do.
    #[must_use]
    pub fn offset_trouble(&self, offset_ms: i64) -> String {
        let advice = match offset_ms {
            0.. => {
                "If the clock is behind, set it, preferably with NTP. If it is right, a clock was ahead earlier: ledger \
                 time never goes back, and runs at half speed until the clock has caught up. Until then, select records \
                 by position"
            }
            _ if self.now_and_agreed().1 => {
                "The clock has jumped by more than 7 days, so ledger time catches up gradually, at double speed. If the \
                 clock is wrong, set it, preferably with NTP, before any restart. If it is right, restart the node to \
                 accept its time; in a cluster, restart each member in turn"
            }
            _ => {
                "This node's clock has jumped, and no majority of members confirms the new time. In case the clock is \
                 wrong, ledger time does not jump with it, but catches up gradually, at double speed. Check every \
                 member's clock and correct the wrong ones, preferably with NTP"
            }
        };
        format!(
            "ledger time is {} this node's clock. Writes continue, but records are stamped with ledger time, so reads \
             by time may miss them. {advice}",
            apart_in_words(offset_ms)
        )
    }

    /// What is wrong with the clocks, for whoever can set them; ledger time is `offset_ms` ahead of the clock.
    #[must_use]
    pub fn trouble(&self, offset_ms: i64) -> Option<String> {
        if let Some(wrong) = self.own_trouble() {
            return Some(wrong);
        }
        if self.is_far(offset_ms) {
            return Some(self.offset_trouble(offset_ms));
        }
        if self.majority_ms().is_some() {
            return None;
        }
        let others: Vec<NodeId> = self.known.lock().others.keys().copied().collect();
        let apart = others.into_iter().filter_map(|id| Some((id, self.ahead_of_own_ms(id)?)));
        let (id, ahead) = apart.max_by_key(|(_, ahead)| ahead.unsigned_abs())?;
        (ahead.unsigned_abs() > self.near_ms).then(|| {
            format!(
                "the clock of member {id} is {} this node's, and there is no majority to decide which is right: correct \
                 the wrong one, preferably with NTP",
                apart_in_words(ahead)
            )
        })
    }
}

impl Clock for Clocks {
    fn now_ms(&self) -> TimestampMs {
        self.now_and_agreed().0
    }

    fn asleep(&self) -> Duration {
        self.own.asleep()
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimClock;
    use proptest::prelude::*;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const BASE_MS: u64 = 1_700_000_000_000;

    proptest! {
        /// However the others' clocks stand, and whichever of all are not known.
        #[test]
        fn more_than_half_near_each_other_are_found_and_nobody_else(
            right in prop::collection::vec(0u64..1_000, 1..5), wrong in prop::collection::vec(any::<u64>(), 0..8), unknown in 0usize..4,
        ) {
            let voters = right.len() + wrong.len() + unknown;
            let known: Vec<u64> = right.iter().map(|ms| BASE_MS + ms).chain(wrong.iter().copied()).collect();
            let found = majority(known.clone(), voters, 1_000);
            if right.len() * 2 > voters {
                let found = found.expect("a majority is near each other");
                prop_assert!((BASE_MS..BASE_MS + 1_000).contains(&found));
            }
            if let Some(found) = found {
                prop_assert!(known.iter().filter(|ms| ms.abs_diff(found) <= 1_000).count() * 2 > voters);
            }
        }
    }

    /// Member 1 of three; how far the others' clocks are ahead of the right time, as they were last heard.
    fn of_three(own_ahead_ms: i64, others: [Option<i64>; 2]) -> (Arc<SimClock>, Clocks) {
        let at = |ahead: i64| BASE_MS.saturating_add_signed(ahead);
        let own = Arc::new(SimClock::new(at(own_ahead_ms)));
        let clocks = Clocks::new(own.clone(), 5_000);
        for (id, ahead) in [2, 3].into_iter().zip(others) {
            if let Some(ahead) = ahead {
                clocks.note(id, at(ahead) - 10, Duration::from_millis(20));
            }
        }
        clocks.follow(1, &[1, 2, 3], |_| true);
        (own, clocks)
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_far_off_is_known_and_not_gone_by() {
        let hour = HOUR_MS as i64;
        for wrong in [2 * hour, -hour] {
            let (_, clocks) = of_three(wrong, [Some(0), Some(100)]);
            assert!(clocks.is_off() && clocks.now_ms().abs_diff(BASE_MS) <= 100, "{clocks:?}");
            assert!(clocks.vouches_for(2) && clocks.vouches_for(3) && !clocks.vouches_for(4));
            assert_eq!(clocks.ahead_of_own_ms(2), Some(-wrong));
            let says = clocks.trouble(0).unwrap();
            let how = if wrong > 0 { "2 h 0 min ahead of the clocks" } else { "1 h 0 min behind the clocks" };
            assert!(says.contains(how), "{says}");
            // The others see it as well.
            let (_, clocks) = of_three(0, [Some(wrong), Some(100)]);
            assert!(!clocks.is_off() && !clocks.vouches_for(2) && clocks.vouches_for(3));
            assert_eq!((clocks.now_ms(), clocks.trouble(0)), (BASE_MS, None));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_majority_everybody_goes_by_the_own_clock() {
        let ahead = 2 * HOUR_MS as i64;
        for others in [[None, None], [Some(0), None], [Some(0), Some(-ahead)]] {
            let (_, clocks) = of_three(ahead, others);
            assert_eq!((clocks.now_ms(), clocks.is_off()), (BASE_MS + 2 * HOUR_MS, false));
            assert_eq!(clocks.ahead_of_majority_ms(), None);
            assert_eq!(clocks.trouble(0).is_some(), others != [None, None], "{:?}", clocks.trouble(0));
        }
        let (_, clocks) = of_three(0, [Some(0), None]);
        clocks.follow(1, &[1], |id| id == 1);
        assert_eq!(clocks.ahead_of_majority_ms(), None, "nobody vouches for a sole voter");
        assert_eq!(clocks.ahead_of_own_ms(2), None, "whoever has left is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_noticed_before_anybody_is_asked_again() {
        let (own, clocks) = of_three(0, [Some(0), Some(0)]);
        tokio::time::advance(Duration::from_secs(60)).await;
        own.advance(60_000);
        assert_eq!(clocks.ahead_of_majority_ms(), Some(0));
        own.advance(8 * HOUR_MS);
        assert_eq!((clocks.now_ms(), clocks.is_off()), (BASE_MS + 60_000, true));
        own.set(BASE_MS + 61_000);
        assert_eq!((clocks.now_ms(), clocks.is_off()), (BASE_MS + 61_000, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_ledger_from_the_future_is_told_of_with_both_causes() {
        let alone = Clocks::new(Arc::new(SimClock::new(BASE_MS)), 5_000);
        assert_eq!(alone.trouble(5_000), None);
        let says = alone.trouble(8 * HOUR_MS as i64).unwrap();
        for part in [
            "8 h 0 min ahead of this node's clock",
            "the clock is behind",
            "a clock was ahead",
            "Writes continue",
        ] {
            assert!(says.contains(part), "{part}: {says}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_ledger_that_is_behind_says_how_the_jump_is_accepted() {
        let (_, clocks) = of_three(0, [Some(0), Some(0)]);
        let says = clocks.trouble(-240 * HOUR_MS as i64).unwrap();
        assert!(says.contains("10 days 0 h behind") && says.contains("restart the node"), "{says}");
        let (_, clocks) = of_three(0, [None, None]);
        assert!(clocks.trouble(-60_000).unwrap().contains("no majority"));
    }

    #[tokio::test(start_paused = true)]
    async fn answers_that_took_long_tell_no_time() {
        let clocks = Clocks::new(Arc::new(SimClock::new(BASE_MS)), 5_000);
        clocks.note(2, BASE_MS, Duration::from_millis(2 * ERROR_MS_MAX + 2));
        assert_eq!(clocks.ahead_of_own_ms(2), None);
        clocks.note(2, BASE_MS, Duration::from_millis(600));
        assert_eq!(clocks.ahead_of_own_ms(2), Some(300));
    }
}
