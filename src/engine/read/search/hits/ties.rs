//! Gives each hit of a search by time its own nanosecond, because Loki's clients page by time and take equal entries for one.
//!
//! In the order of times and positions, a hit keeps its time, or gets the nanosecond after the hit before it if that is later. It
//! never leaves its millisecond. So its number follows from the matches of that millisecond, whatever the range and the page.

use std::ops::Range;

use search::query::{Clock, Matcher};
use types::{Seq, error::Result};

use super::filter::HitMaker;
use crate::read::search::{
    TimeCursor,
    count::Tally,
    scan::sink::{Candidate, Sink},
};

const NS_PER_MS: i64 = 1_000_000;

/// The start of a time's millisecond.
pub(in crate::read::search) const fn floor_ms(time_ns: i64) -> i64 {
    time_ns.saturating_sub(time_ns.rem_euclid(NS_PER_MS))
}

/// Numbers events in ascending order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::read::search) struct Numbers {
    next_ns: i64,
}

impl Numbers {
    /// The nanosecond of the first of `count` events that have this time.
    pub(in crate::read::search) fn take(&mut self, time_ns: i64, count: u64) -> i64 {
        let last_ns = floor_ms(time_ns).saturating_add(NS_PER_MS - 1);
        let first_ns = self.next_ns.clamp(time_ns, last_ns);
        self.next_ns = first_ns.saturating_add_unsigned(count).min(last_ns);
        first_ns
    }
}

/// Finds where a range begins or ends among the matches of one millisecond, if they are more than a page holds.
pub(in crate::read::search) struct Ties {
    maker: HitMaker,
    clock: Clock,
    /// From the start of the millisecond to that edge of the range.
    pub times: Range<i64>,
    /// Consecutive positions with one time.
    runs: Vec<(i64, Range<u64>)>,
}

impl Ties {
    pub(in crate::read::search) const fn new(maker: HitMaker, clock: Clock, edge_ns: i64) -> Self {
        Self { maker, clock, times: floor_ms(edge_ns)..edge_ns, runs: Vec::new() }
    }

    /// The last match whose number is before the edge, and the numbers that follow it.
    pub(in crate::read::search) fn last_before_edge(&mut self) -> Option<(TimeCursor, Numbers)> {
        last_before(&mut self.runs, self.times.end)
    }
}

fn sort(runs: &mut [(i64, Range<u64>)]) {
    runs.sort_unstable_by_key(|(time_ns, positions)| (*time_ns, positions.start));
}

/// Only `room` matches can have a number before the edge, so later runs are dropped from time to time.
fn keep_first(runs: &mut Vec<(i64, Range<u64>)>, room: usize) {
    if runs.len() > room + room / 4 {
        sort(runs);
        runs.truncate(room);
    }
}

fn last_before(runs: &mut [(i64, Range<u64>)], edge_ns: i64) -> Option<(TimeCursor, Numbers)> {
    sort(runs);
    let (mut numbers, mut last) = (Numbers::default(), None);
    for (time_ns, positions) in runs {
        let room = edge_ns - numbers.next_ns.max(*time_ns);
        let count = (positions.end - positions.start).min(room.try_into().unwrap_or(0));
        if count == 0 {
            break;
        }
        numbers.take(*time_ns, count);
        last = Some(((*time_ns, Seq(positions.start + count - 1)), numbers));
    }
    last
}

impl Sink for Ties {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let (time, seq) = (self.clock.time_ns(&candidate.event, candidate.time_ns), candidate.event.seq);
        let (Ok(time_ns) | Err(Some(time_ns))) = time else { return Ok(()) };
        if self.times.contains(&time_ns) && self.maker.hit(candidate)?.is_some() {
            match self.runs.last_mut() {
                Some((same, positions)) if *same == time_ns && positions.end == seq => positions.end += 1,
                _ => self.runs.push((time_ns, seq..seq + 1)),
            }
            keep_first(&mut self.runs, (self.times.end - self.times.start) as usize);
        }
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        Some(&mut self.maker.matcher)
    }
}

impl Tally for Ties {
    fn memory_bytes(&self) -> usize {
        self.runs.capacity() * size_of::<(i64, Range<u64>)>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn only_ties_move_and_none_leaves_its_millisecond() {
        let mut numbers = Numbers::default();
        let times = [5, 5, 5, 6, 9, 999_998, 999_998, 999_998, 1_000_000];
        assert_eq!(
            times.map(|time| numbers.take(time, 1)),
            [5, 6, 7, 8, 9, 999_998, 999_999, 999_999, 1_000_000]
        );
    }

    proptest! {
        #[test]
        fn runs_are_cut_where_single_events_would_be(drawn in vec((1..30_i64, 1..6_u64), 0..8), edge in 1..60_i64) {
            let run = |(at, (time, count)): (u64, &(i64, u64))| (*time, 10 * at..10 * at + count);
            let mut runs: Vec<_> = (0..).zip(&drawn).map(run).collect();
            let mut events: Vec<_> =
                runs.iter().flat_map(|(time, positions)| positions.clone().map(|seq| (*time, Seq(seq)))).collect();
            events.sort_unstable();
            let mut numbers = Numbers::default();
            let before = events.iter().map_while(|event| (numbers.take(event.0, 1) < edge).then_some((*event, numbers)));
            prop_assert_eq!(last_before(&mut runs, edge), before.last());
        }

        #[test]
        fn memory_follows_the_edge_and_not_the_matches(times in vec(0..20_i64, 0..200), edge in 1..20_i64) {
            let run = |(at, time): (u64, i64)| (time, 2 * at..2 * at + 1);
            let (mut all, mut kept) = (Vec::from_iter((0..).zip(times).map(run)), Vec::new());
            for run in &all {
                kept.push(run.clone());
                keep_first(&mut kept, edge as usize);
                prop_assert!(kept.len() <= 2 * edge as usize);
            }
            prop_assert_eq!(last_before(&mut kept, edge), last_before(&mut all, edge));
        }
    }
}
