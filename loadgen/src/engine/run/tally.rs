//! What has been seen since the collector last looked: counts by kind, and latencies.
//!
//! Each load thread and the journal's writer fill a tally of their own, behind a lock that nobody else wants
//! but the collector, once a second.

use std::{collections::BTreeMap, time::Instant};

use hdrhistogram::Histogram;

use crate::measure::measured::Operations;

/// The longest latency that is told apart: ten minutes.
const LATENCY_US_MAX: u64 = 600_000_000;

/// Of what a server says, so much is kept.
const DETAIL_CHARS_MAX: usize = 300;

/// An empty histogram of microseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("these bounds are valid")
}

/// The reads, or the writes.
#[derive(Clone, Debug)]
pub struct Answered {
    pub records: u64,
    /// Of the requests that were answered with success.
    pub latency_us: Histogram<u64>,
    /// How long the others had waited when they were refused or given up.
    pub failed_us: Histogram<u64>,
}

impl Answered {
    pub fn new() -> Self {
        Self { records: 0, latency_us: histogram(), failed_us: histogram() }
    }

    pub fn absorb(&mut self, other: &Self) {
        self.records += other.records;
        // All histograms have the same bounds, so that adding them cannot fail.
        let _ = (self.latency_us.add(&other.latency_us), self.failed_us.add(&other.failed_us));
    }

    fn clear(&mut self) {
        self.records = 0;
        self.latency_us.reset();
        self.failed_us.reset();
    }

    /// The latencies of all requests. A failed one would have taken at least its wait, so long waits raise the percentiles. Quick
    /// failures lower none: each percentile is the higher of that of all requests and that of the successes alone.
    pub fn all_latencies(&self) -> Histogram<u64> {
        let mut all = self.latency_us.clone();
        let _ = all.add(&self.failed_us);
        if self.failed_us.is_empty() || self.latency_us.is_empty() {
            return all;
        }
        let (mut raised, mut so_far, mut successes) = (histogram(), 0, 0);
        for bucket in all.iter_recorded() {
            let us = bucket.value_iterated_to();
            so_far += bucket.count_at_value();
            successes += self.latency_us.count_at(us);
            let by_successes =
                u128::from(successes) * u128::from(all.len()) / u128::from(self.latency_us.len());
            match so_far.min(by_successes as u64) - raised.len() {
                0 => {}
                count => raised.saturating_record_n(us, count),
            }
        }
        raised
    }

    /// As the report wants it; `None` without a success.
    pub fn operations(self) -> Option<Operations> {
        let (requests, failed) = (self.latency_us.len(), self.failed_us.len());
        (requests > 0).then(|| Operations {
            requests,
            records: self.records,
            failed,
            latency_us: self.all_latencies(),
        })
    }
}

/// A request answered with success.
#[derive(Clone, Copy, Debug)]
pub struct Success {
    pub read: bool,
    pub records: u64,
    pub latency_us: u64,
    pub bytes_sent: u64,
    pub bytes_received: u64,
    pub done: Instant,
}

/// Counts of an interval, or of a run.
#[derive(Clone, Debug)]
pub struct Tally {
    pub reads: Answered,
    pub writes: Answered,
    pub refused: BTreeMap<String, u64>,
    pub unknown: BTreeMap<String, u64>,
    pub not_sent: u64,
    /// What the server said to the first failure of a kind.
    pub details: BTreeMap<String, String>,
    pub precondition_failed: u64,
    /// Reads that found no value, among those answered.
    pub absent: u64,
    pub bytes_sent: u64,
    pub bytes_received: u64,
    /// Requests that failed in any way, and failed attempts to connect.
    pub failed: u64,
    pub last_done: Option<Instant>,
    /// In an open loop, how late requests were sent of which only this program was the cause.
    pub late_us: Histogram<u64>,
    /// In an open loop, the two parts of a request's time: until it was sent, and from then on.
    pub queued_us: Histogram<u64>,
    pub service_us: Histogram<u64>,
}

impl Tally {
    pub fn new() -> Self {
        Self {
            reads: Answered::new(),
            writes: Answered::new(),
            refused: BTreeMap::new(),
            unknown: BTreeMap::new(),
            not_sent: 0,
            details: BTreeMap::new(),
            precondition_failed: 0,
            absent: 0,
            bytes_sent: 0,
            bytes_received: 0,
            failed: 0,
            last_done: None,
            late_us: histogram(),
            queued_us: histogram(),
            service_us: histogram(),
        }
    }

    pub fn success(&mut self, success: &Success) {
        let answered = if success.read { &mut self.reads } else { &mut self.writes };
        answered.records += success.records;
        answered.latency_us.saturating_record(success.latency_us);
        self.bytes_sent += success.bytes_sent;
        self.bytes_received += success.bytes_received;
        self.last_done = self.last_done.max(Some(success.done));
    }

    /// A request has failed after this wait.
    pub fn waited(&mut self, read: bool, wait_us: u64) {
        if read { &mut self.reads } else { &mut self.writes }.failed_us.saturating_record(wait_us);
    }

    /// Requests that succeeded, failed or were never sent. A failed attempt to connect is no request.
    pub fn requests_due(&self) -> u64 {
        self.answered().0 + self.reads.failed_us.len() + self.writes.failed_us.len()
    }

    pub fn refused(&mut self, kind: String, count: u64) {
        *self.refused.entry(kind).or_default() += count;
        self.failed += count;
    }

    pub fn unknown(&mut self, kind: String) {
        *self.unknown.entry(kind).or_default() += 1;
        self.failed += 1;
    }

    /// What the server said to a failure of this kind: the first one stays.
    pub fn explain(&mut self, kind: &str, detail: &str) {
        if !self.details.contains_key(kind) {
            let plain = detail.chars().filter(|c| !c.is_control()).take(DETAIL_CHARS_MAX).collect();
            self.details.insert(kind.to_owned(), plain);
        }
    }

    /// A kind without any success has no latencies of its own, so its waits count for the other kind.
    pub fn keep_failed_waits(&mut self) {
        if self.reads.latency_us.is_empty() {
            self.writes.absorb(&self.reads);
        } else if self.writes.latency_us.is_empty() {
            self.reads.absorb(&self.writes);
        }
    }

    pub fn absorb(&mut self, other: &Self) {
        self.reads.absorb(&other.reads);
        self.writes.absorb(&other.writes);
        for (total, kinds) in [(&mut self.refused, &other.refused), (&mut self.unknown, &other.unknown)] {
            for (kind, count) in kinds {
                *total.entry(kind.clone()).or_default() += count;
            }
        }
        for (kind, detail) in &other.details {
            self.explain(kind, detail);
        }
        self.precondition_failed += other.precondition_failed;
        self.not_sent += other.not_sent;
        self.absent += other.absent;
        self.bytes_sent += other.bytes_sent;
        self.bytes_received += other.bytes_received;
        self.failed += other.failed;
        self.last_done = self.last_done.max(other.last_done);
        let _ = self.late_us.add(&other.late_us);
        let _ = (self.queued_us.add(&other.queued_us), self.service_us.add(&other.service_us));
    }

    /// Empties it without giving its memory back.
    pub fn clear(&mut self) {
        self.reads.clear();
        self.writes.clear();
        self.refused.clear();
        self.unknown.clear();
        self.details.clear();
        self.precondition_failed = 0;
        self.not_sent = 0;
        self.absent = 0;
        self.bytes_sent = 0;
        self.bytes_received = 0;
        self.failed = 0;
        self.last_done = None;
        self.late_us.reset();
        self.queued_us.reset();
        self.service_us.reset();
    }

    /// Requests answered with success, and their records.
    pub fn answered(&self) -> (u64, u64) {
        (self.reads.latency_us.len() + self.writes.latency_us.len(), self.reads.records + self.writes.records)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_percentile_is_better_than_that_of_the_successes_or_of_all(
            successes in prop::collection::vec(1..100_000u64, 1..300),
            failures in prop::collection::vec(prop_oneof![1..50u64, 1..10_000_000u64], 0..300),
        ) {
            let (mut answered, mut all) = (Answered::new(), histogram());
            successes.iter().for_each(|us| answered.latency_us.saturating_record(*us));
            failures.iter().for_each(|us| answered.failed_us.saturating_record(*us));
            successes.iter().chain(&failures).for_each(|us| all.saturating_record(*us));
            let shown = answered.all_latencies();
            prop_assert_eq!((shown.len(), shown.max()), (all.len(), all.max()));
            for quantile in [0.5, 0.9, 0.99, 0.999] {
                let least = all.value_at_quantile(quantile).max(answered.latency_us.value_at_quantile(quantile));
                prop_assert!(shown.value_at_quantile(quantile) >= least, "{quantile}");
            }
        }
    }

    #[test]
    fn the_waits_of_a_kind_that_only_fails_raise_the_percentiles() {
        for fails_reads in [true, false] {
            let mut tally = Tally::new();
            let (failing, other) = match fails_reads {
                true => (&mut tally.reads, &mut tally.writes),
                false => (&mut tally.writes, &mut tally.reads),
            };
            failing.failed_us.saturating_record_n(1_000_000, 10);
            other.latency_us.saturating_record_n(100, 90);
            tally.keep_failed_waits();
            let reported = tally.reads.operations().or(tally.writes.operations()).unwrap();
            assert!(reported.latency_us.value_at_quantile(0.99) >= 1_000_000, "{fails_reads}");
        }
    }

    #[test]
    fn what_is_absorbed_is_there_and_what_is_cleared_is_gone() {
        let success = |read, records, latency_us| Success {
            read,
            records,
            latency_us,
            bytes_sent: 10,
            bytes_received: 3,
            done: Instant::now(),
        };
        let mut interval = Tally::new();
        interval.success(&success(true, 1, 50));
        interval.success(&success(false, 7, 1_000_000_000_000));
        interval.refused("503 overloaded".to_owned(), 2);
        interval.unknown("timeout".to_owned());
        interval.explain("503 overloaded", "the first\x1b[2J");
        interval.explain("503 overloaded", "the second");
        let mut total = Tally::new();
        total.absorb(&interval);
        total.absorb(&interval);
        assert_eq!((total.answered(), total.failed, total.bytes_sent), ((4, 16), 6, 40));
        assert_eq!((total.refused["503 overloaded"], total.unknown["timeout"]), (4, 2));
        assert_eq!(total.details["503 overloaded"], "the first[2J");
        assert!(total.writes.latency_us.max() >= LATENCY_US_MAX, "what is off the scale is kept at its end");
        total.clear();
        assert_eq!(
            (total.answered(), total.failed, total.refused.len(), total.last_done),
            ((0, 0), 0, 0, None)
        );
        assert!(total.reads.operations().is_none());
    }
}
