//! Tells a bulk load from light traffic, by what a member has applied and sealed lately.

use std::{collections::VecDeque, time::Duration};

use store::state::State;
use tokio::time::Instant;

/// Long enough that one large request of a steady sender is no load.
const WINDOW: Duration = Duration::from_secs(2);

/// From either rate on, ingestion takes about a quarter of a core.
const RECORDS_PER_SEC: u64 = 20_000;
const BYTES_PER_SEC: u64 = 16 << 20;

/// Light traffic has at least so many writes a second.
const LIGHT_WRITES_PER_SEC_MIN: u64 = 10;
/// A conversion that rests still keeps up with so many records a second.
const LIGHT_RECORDS_PER_SEC_MAX: u64 = 5_000;

/// What clients write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    Bulk,
    /// Frequent small writes, whose latency a conversion would raise.
    Light,
    /// Few writes, or so many that the conversion has no time to rest.
    Other,
}

/// How far a member had come at some time.
#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Instant,
    entries: u64,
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
    /// Takes a reading. The member has applied so many log `entries`.
    pub fn read(&mut self, state: &State, entries: u64) -> Traffic {
        let segments = state.sealed().segments();
        let new = segments.iter().skip(std::mem::replace(&mut self.segments, segments.len()));
        let before = self.readings.back().map_or(0, |last| last.sealed_bytes);
        let sealed_bytes = before + new.map(|segment| segment.summary().raw_bytes).sum::<u64>();
        self.note(Reading { at: Instant::now(), entries, records: state.applied().0, sealed_bytes })
    }

    fn note(&mut self, now: Reading) -> Traffic {
        self.readings.push_back(now);
        while self.readings.get(1).is_some_and(|next| now.at - next.at >= WINDOW) {
            self.readings.pop_front();
        }
        let then = self.readings[0];
        let secs = (now.at - then.at).max(WINDOW).as_secs();
        let records = now.records - then.records;
        let writes = now.entries.saturating_sub(then.entries).min(records);
        if records > RECORDS_PER_SEC * secs || now.sealed_bytes - then.sealed_bytes > BYTES_PER_SEC * secs {
            Traffic::Bulk
        } else if writes >= LIGHT_WRITES_PER_SEC_MIN * secs && records <= LIGHT_RECORDS_PER_SEC_MAX * secs {
            Traffic::Light
        } else {
            Traffic::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At which half seconds the traffic is of this kind, given the log entries, records and MiB that each brings.
    fn times(kind: Traffic, steps: impl IntoIterator<Item = (u64, u64, u64)>) -> Vec<usize> {
        let (mut load, mut now) =
            (Load::default(), Reading { at: Instant::now(), entries: 0, records: 0, sealed_bytes: 0 });
        let is_of_kind = |(_, (entries, records, mib)): &(usize, (u64, u64, u64))| {
            now.at += Duration::from_millis(500);
            (now.entries, now.records) = (now.entries + entries, now.records + records);
            now.sealed_bytes += mib << 20;
            load.note(now) == kind
        };
        steps.into_iter().enumerate().filter(is_of_kind).map(|(step, _)| step).collect()
    }

    #[test]
    fn a_load_ends_two_seconds_after_its_last_records_and_steady_traffic_is_none() {
        let loaded = |steps: &dyn Fn(u64) -> (u64, u64, u64)| times(Traffic::Bulk, (0..40).map(steps));
        assert_eq!(loaded(&|step| (1, if step < 3 { 60_000 } else { 0 }, 0)), [1, 2, 3, 4, 5]);
        assert_eq!(loaded(&|step| (1, 100, if step == 5 { 64 } else { 0 })), [5, 6, 7, 8]);
        assert_eq!(loaded(&|step| (1, if step % 10 == 1 { 10_000 } else { 0 }, 1)), [0; 0]);
    }

    #[test]
    fn only_frequent_writes_that_the_conversion_can_keep_up_with_are_light() {
        let light = |steps: &dyn Fn(u64) -> (u64, u64, u64)| times(Traffic::Light, (0..9).map(steps));
        assert_eq!(light(&|step| if step < 3 { (250, 250, 0) } else { (0, 0, 0) }), [1, 2, 3, 4, 5]);
        assert_eq!(light(&|step| (250, 1_250, if step == 3 { 64 } else { 0 })), [1, 2, 7, 8], "a seal");
        assert_eq!(light(&|_| (1, 1_000, 0)), [0; 0], "few requests");
        assert_eq!(light(&|_| (50, 0, 0)), [0; 0], "the ledger's own entries");
        assert_eq!(light(&|_| (50, 6_000, 0)), [1], "too many records");
    }
}
