//! Tells a bulk load from steady traffic, by what a member has applied and sealed lately.

use std::{collections::VecDeque, time::Duration};

use store::state::State;
use tokio::time::Instant;

/// Long enough that one large request of a steady sender is no load.
const WINDOW: Duration = Duration::from_secs(2);

/// From either rate on, ingestion takes about a quarter of a core.
const RECORDS_PER_SEC: u64 = 20_000;
const BYTES_PER_SEC: u64 = 16 << 20;

/// How far a member had come at some time.
#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    records: u64,
    sealed_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Load {
    /// The oldest is the last one before the window.
    readings: VecDeque<Reading>,
    segments: usize,
}

impl Load {
    /// Takes a reading.
    pub fn is_bulk(&mut self, state: &State) -> bool {
        let segments = state.sealed().segments();
        let new = segments.iter().skip(std::mem::replace(&mut self.segments, segments.len()));
        let before = self.readings.back().map_or(0, |last| last.sealed_bytes);
        let sealed_bytes = before + new.map(|segment| segment.summary().raw_bytes).sum::<u64>();
        self.note(Reading { at: Instant::now(), records: state.applied().0, sealed_bytes })
    }

    fn note(&mut self, now: Reading) -> bool {
        self.readings.push_back(now);
        while self.readings.get(1).is_some_and(|next| now.at - next.at >= WINDOW) {
            self.readings.pop_front();
        }
        let then = self.readings[0];
        let secs = (now.at - then.at).max(WINDOW).as_secs();
        now.records - then.records > RECORDS_PER_SEC * secs
            || now.sealed_bytes - then.sealed_bytes > BYTES_PER_SEC * secs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At which half seconds there is a load, given the records and MiB that each brings.
    fn loaded(steps: impl IntoIterator<Item = (u64, u64)>) -> Vec<usize> {
        let (mut load, mut now) =
            (Load::default(), Reading { at: Instant::now(), records: 0, sealed_bytes: 0 });
        let is_bulk = |(_, (records, mib)): &(usize, (u64, u64))| {
            now.at += Duration::from_millis(500);
            (now.records, now.sealed_bytes) = (now.records + records, now.sealed_bytes + (mib << 20));
            load.note(now)
        };
        steps.into_iter().enumerate().filter(is_bulk).map(|(step, _)| step).collect()
    }

    #[test]
    fn a_load_ends_two_seconds_after_its_last_records_and_steady_traffic_is_none() {
        assert_eq!(loaded((0..12).map(|step| (if step < 3 { 60_000 } else { 0 }, 0))), [1, 2, 3, 4, 5]);
        assert_eq!(loaded((0..12).map(|step| (100, if step == 5 { 64 } else { 0 }))), [5, 6, 7, 8]);
        assert_eq!(loaded((0..40).map(|step| (if step % 10 == 1 { 10_000 } else { 0 }, 1))), [0; 0]);
    }
}
