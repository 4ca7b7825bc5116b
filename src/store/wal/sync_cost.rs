//! What a slow sync costs however few bytes it has.
//!
//! A sync may be slow because of its bytes, and then smaller groups are answered sooner. Where it is slow by itself, smaller groups
//! only lower the rate. The times of groups of different sizes tell the two apart. In doubt the cost is taken to be low.

use std::{collections::VecDeque, time::Duration};

/// A quicker sync shows that the cost is too low to matter.
const SLOW_FROM: Duration = Duration::from_millis(250);

const GROUPS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct SyncCost {
    /// The bytes and times of the last groups, while all of them are slow.
    groups: VecDeque<(u64, Duration)>,
    cost: Duration,
}

impl SyncCost {
    /// Counts a group that was written, and returns the cost.
    pub fn note(&mut self, bytes: u64, took: Duration) -> Duration {
        if took < SLOW_FROM {
            self.groups.clear();
            self.cost = Duration::ZERO;
            return self.cost;
        }
        self.groups.truncate(GROUPS - 1);
        self.groups.push_front((bytes, took));
        let pairs = self.groups.iter().flat_map(|small| self.groups.iter().map(move |large| (small, large)));
        let measured = pairs.filter_map(|(small, large)| time_without_bytes(*small, *large)).min();
        let quickest = self.groups.iter().map(|(_, took)| *took).fold(took, Duration::min);
        // Groups of about one size tell nothing new.
        let cost = measured.filter(|cost| *cost < self.cost || self.are_small_groups_slow(quickest));
        self.cost = cost.unwrap_or(self.cost).min(quickest);
        self.cost
    }

    /// Whether two of the `quickest` groups are too small to explain their time, at the rate of all. One slow group may have stalled,
    /// and a disk with a cache may charge a group for the bytes before it.
    fn are_small_groups_slow(&self, quickest: Duration) -> bool {
        let bytes: u64 = self.groups.iter().map(|(bytes, _)| *bytes).sum();
        let time: Duration = self.groups.iter().map(|(_, took)| *took).sum();
        let small_below = bytes as f64 * quickest.div_duration_f64(time) * 0.75;
        let is_evidence =
            |(bytes, took): &&(u64, Duration)| (*bytes as f64) < small_below && *took <= quickest * 5 / 4;
        self.groups.iter().filter(is_evidence).count() >= 2
    }
}

/// Extends the line through two groups to an empty one, if the second is larger than the first by over a half.
fn time_without_bytes(small: (u64, Duration), large: (u64, Duration)) -> Option<Duration> {
    let more_bytes = large.0.checked_sub(small.0).filter(|more| *more > small.0 / 2)?;
    let for_bytes = large.1.saturating_sub(small.1).mul_f64(small.0 as f64 / more_bytes as f64);
    Some(small.1.saturating_sub(for_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cost in milliseconds after these groups, on a disk that writes a byte in a microsecond.
    fn cost_ms(cost: &mut SyncCost, sync_ms: u64, groups: &[u64]) -> u128 {
        let costs =
            groups.iter().map(|&bytes| cost.note(bytes, Duration::from_micros(sync_ms * 1_000 + bytes)));
        Vec::from_iter(costs).last().unwrap().as_millis()
    }

    #[test]
    fn the_time_of_the_bytes_is_no_cost_of_the_sync() {
        let (sizes, mut cost) = ([1_000_000, 3_000_000, 500_000], SyncCost::default());
        assert_eq!(cost_ms(&mut cost, 0, &sizes), 0);
        assert_eq!(cost_ms(&mut cost, 0, &[4_000_000; 20]), 0);
        assert_eq!(cost_ms(&mut cost, 20_000, &[100]), 0, "one sync has stalled");
        assert_eq!(cost_ms(&mut cost, 2_500, &sizes.repeat(3)), 2_500);
        assert_eq!(cost_ms(&mut cost, 2_500, &[500_000; 20]), 2_500);
        assert_eq!(cost_ms(&mut cost, 1, &[100]), 0);
        assert_eq!(cost_ms(&mut cost, 2_500, &[400_000, 400_000, 400_000, 200_000, 200_000]), 2_500);
    }

    #[test]
    fn a_disk_that_charges_each_group_for_the_one_before_has_no_cost() {
        for pattern in 0..3_u64.pow(8) {
            let (mut cost, mut before) = (SyncCost::default(), 0);
            for digit in (0..8).cycle().take(20) {
                let bytes = 2 + pattern / 3_u64.pow(digit) % 3;
                assert_eq!(cost.note(bytes, Duration::from_secs(before)), Duration::ZERO, "{pattern}");
                before = bytes;
            }
        }
    }
}
