//! The last hour in 360 samples: what whoever looks only now wants to know of before.
//!
//! ```text
//! Metrics ─ every 10 s: what came since the last sample ─► Hour ─► GET /api/v1/metrics/hour
//! ```
//!
//! About 13 KB, and as much again for each of two histograms: those of the last sample, because only a difference tells
//! how long requests take now.

use std::{collections::VecDeque, time::Duration};

use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::time::Instant;

use super::{Metrics, Operation, Summary, new_timing};

/// Between two samples.
const EVERY: Duration = Duration::from_secs(10);

/// How many are kept.
const SAMPLES_MAX: usize = 360;

/// Requests of one kind since the sample before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Requests {
    count: u32,
    /// Time that half of them, and 99 of 100, took at most; 0 where there were none.
    us_p50: u32,
    us_p99: u32,
}

/// Ten seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sample {
    records: u32,
    reads: Requests,
    writes: Requests,
    errors: u32,
}

/// Throughput and latency of the last hour.
pub(super) struct Hour {
    samples: VecDeque<Sample>,
    /// When the newest sample ended.
    at: Option<Instant>,
    /// As of then.
    records: u64,
    errors: u64,
    reads: Histogram<u64>,
    writes: Histogram<u64>,
}

impl Default for Hour {
    fn default() -> Self {
        let [reads, writes] = [new_timing().histogram, new_timing().histogram];
        Self { samples: VecDeque::new(), at: None, records: 0, errors: 0, reads, writes }
    }
}

/// The samples as columns, oldest first.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct LastHour {
    /// What each sample covers.
    every_ms: u64,
    /// How long ago the newest one ended.
    age_ms: u64,
    /// Records that were added to the ledger, on whichever member.
    records: Vec<u32>,
    /// Requests that this node has answered, and how long they took.
    reads: Columns,
    writes: Columns,
    /// Requests that failed.
    errors: Vec<u32>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Columns {
    count: Vec<u32>,
    /// Microseconds; 0 where there were none.
    us_p50: Vec<u32>,
    us_p99: Vec<u32>,
}

impl Metrics {
    /// Takes a sample every ten seconds. `records` says how many the ledger has.
    pub async fn keep_hour(&self, records: impl Fn() -> u64) {
        let look = || {
            let (summaries, (_, errors)) = (self.summaries(), self.errors_by_slug());
            self.hour.lock().pass(&summaries, errors, records())
        };
        // What was there before belongs to no sample.
        look();
        loop {
            tokio::time::sleep(EVERY).await;
            let sample = look();
            self.hour.lock().keep(sample);
        }
    }

    /// What happened in the last hour, up to a few seconds ago.
    #[must_use]
    pub fn last_hour(&self) -> LastHour {
        self.hour.lock().show()
    }
}

impl Hour {
    /// What has come since the last time.
    fn pass(&mut self, summaries: &[Summary], errors: u64, records: u64) -> Sample {
        let (mut reads, mut writes) = (new_timing().histogram, new_timing().histogram);
        for Summary { operation, timing } in summaries {
            let kind = match operation {
                Operation::Put | Operation::Delete | Operation::Batch => &mut writes,
                Operation::Get | Operation::Scan | Operation::History | Operation::Record => &mut reads,
                Operation::Proof => continue,
            };
            // All have the same bounds, so that adding cannot fail.
            let _ = kind.add(&timing.histogram);
        }
        let sample = Sample {
            records: narrow(records.saturating_sub(self.records)),
            reads: since(&reads, &self.reads),
            writes: since(&writes, &self.writes),
            errors: narrow(errors.saturating_sub(self.errors)),
        };
        (self.reads, self.writes, self.errors, self.records) = (reads, writes, errors, records);
        self.at = Some(Instant::now());
        sample
    }

    fn keep(&mut self, sample: Sample) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    fn show(&self) -> LastHour {
        let column = |of: fn(&Sample) -> u32| self.samples.iter().map(of).collect();
        LastHour {
            every_ms: millis(EVERY),
            age_ms: self.at.map_or(0, |at| millis(at.elapsed())),
            records: column(|sample| sample.records),
            reads: Columns {
                count: column(|sample| sample.reads.count),
                us_p50: column(|sample| sample.reads.us_p50),
                us_p99: column(|sample| sample.reads.us_p99),
            },
            writes: Columns {
                count: column(|sample| sample.writes.count),
                us_p50: column(|sample| sample.writes.us_p50),
                us_p99: column(|sample| sample.writes.us_p99),
            },
            errors: column(|sample| sample.errors),
        }
    }
}

/// What has come to a histogram since it was as it was `before`.
fn since(now: &Histogram<u64>, before: &Histogram<u64>) -> Requests {
    let mut fresh = now.clone();
    // The newer histogram has all that was there before, so that this cannot fail.
    let _ = fresh.subtract(before);
    Requests {
        count: narrow(fresh.len()),
        us_p50: narrow(fresh.value_at_quantile(0.5)),
        us_p99: narrow(fresh.value_at_quantile(0.99)),
    }
}

fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_sample_has_what_came_in_its_time() {
        let metrics = Arc::new(Metrics::new());
        let records = Arc::new(AtomicU64::new(1_000));
        metrics.observe(Operation::Get, Duration::from_secs(9));
        let (sampled, counted) = (Arc::clone(&metrics), Arc::clone(&records));
        let keeping = tokio::spawn(async move { sampled.keep_hour(|| counted.load(Relaxed)).await });
        tokio::time::sleep(EVERY / 2).await;
        assert_eq!(metrics.last_hour().records, [0; 0]);
        for _ in 0..100 {
            metrics.observe(Operation::Put, Duration::from_millis(2));
        }
        metrics.observe(Operation::Proof, Duration::from_millis(2));
        metrics.error("overloaded");
        metrics.error("not-found");
        records.fetch_add(70, Relaxed);
        tokio::time::sleep(EVERY).await;
        metrics.observe(Operation::Scan, Duration::from_millis(500));
        tokio::time::sleep(EVERY).await;
        let hour = metrics.last_hour();
        assert_eq!((&hour.records[..], &hour.errors[..]), (&[70, 0][..], &[1, 0][..]));
        assert_eq!((&hour.writes.count[..], &hour.reads.count[..]), (&[100, 0][..], &[0, 1][..]));
        assert!((1_980..2_040).contains(&hour.writes.us_p99[0]), "{hour:?}");
        assert!(hour.writes.us_p99[1] == 0 && (495_000..510_000).contains(&hour.reads.us_p50[1]), "{hour:?}");
        assert_eq!((hour.every_ms, hour.age_ms), (10_000, 5_000));
        tokio::time::sleep(EVERY * 400).await;
        assert_eq!(metrics.last_hour().records.len(), SAMPLES_MAX);
        keeping.abort();
    }
}
