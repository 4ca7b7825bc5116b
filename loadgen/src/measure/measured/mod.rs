//! What a run has measured: plain data between the engine, which fills it in, and the reports, which show it.
//!
//! Times are microseconds unless a name says otherwise. Nothing here knows HTTP, files or terminals.

mod cost;
mod stage_times;

use std::{collections::BTreeMap, time::Duration};

use hdrhistogram::Histogram;
use serde_json::{Map, Value as Json};

pub use self::{
    cost::{MemberSettings, ServerCost, Storage, Tenth, server_name},
    stage_times::{Bucket, StageTimes},
};
use super::drill::Drill;

/// The kind of failure under which [`Measured::not_sent`] is counted.
pub const NOT_SENT: &str = "not sent: more was offered than was taken";

/// How the kinds of [`Measured::not_connected`] begin.
pub const NOT_CONNECTED: &str = "connect: ";

/// The failed attempts to connect among these refusals.
pub fn not_connected(refused: &BTreeMap<String, u64>) -> u64 {
    refused.iter().filter(|(kind, _)| kind.starts_with(NOT_CONNECTED)).map(|(_, count)| count).sum()
}

/// A finished run.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// What was run, in the order in which it is shown: workload, targets, pacing, keys, sizes, seed.
    pub plan: Map<String, Json>,
    /// The command line.
    pub command: Vec<String>,
    /// When measuring began, milliseconds since the Unix epoch.
    pub began_unix_ms: u64,
    /// From the end of the warm-up to the last answer.
    pub elapsed: Duration,
    /// Operations that write; `None` when the workload has none.
    pub writes: Option<Operations>,
    /// Operations that read.
    pub reads: Option<Operations>,
    /// Failed requests by kind: refused for certain, so that none of their records is in the ledger.
    pub refused: BTreeMap<String, u64>,
    /// Failed requests by kind whose outcome nobody knows: lost answers, timeouts, 504.
    pub unknown: BTreeMap<String, u64>,
    /// Requests of an open loop that were due, and found no free connection before the end.
    pub not_sent: u64,
    /// What the server said to the first failure of a kind, if it said something.
    pub details: BTreeMap<String, String>,
    /// Writes were begun, whatever has become of them.
    pub writes_begun: bool,
    /// Conditional writes that were answered 412: neither success nor error.
    pub precondition_failed: u64,
    /// Reads among those answered that found no value.
    pub absent: u64,
    /// Bytes of requests answered with success and of their answers, heads included.
    pub bytes_sent: u64,
    pub bytes_received: u64,
    /// Processor cores that this program used on average.
    pub client_cpu_cores: Option<f64>,
    /// What happened in each interval, in order, without holes.
    pub timeline: Vec<Tick>,
    /// What the servers cost, those on this machine.
    pub servers: Vec<ServerCost>,
    /// How the node grew, by tenths of the load; empty where nobody watched that.
    pub growth: Vec<Tenth>,
    /// What reading every acknowledged write back has shown, or why that could not be done, if it was asked for.
    pub truth: Option<Result<Truth, String>>,
    /// The fault that `--fault` has injected, and the recovery.
    pub drill: Option<Drill>,
    /// The run of a fleet's quiet senders.
    pub quiet: Option<Box<Measured>>,
    /// Records a second until the node's buffers were empty, where the run was asked to wait for that.
    pub lasting_per_sec: Option<f64>,
    /// How each member was tuned.
    pub members: Vec<MemberSettings>,
    /// Known for an open loop with a success.
    pub queueing: Option<Queueing>,
    /// The searches beside the load.
    pub searches: Option<Searches>,
    /// The thresholds that the run has missed, in words.
    pub missed: Vec<String>,
}

/// Where the successful requests of an open loop spent their time.
#[derive(Clone, Copy, Debug)]
pub struct Queueing {
    /// From when they were due until a connection was free.
    pub queued_p99_us: u64,
    /// From then until the answer: the least, the median and the most.
    pub service_us: [u64; 3],
    /// The share of the connections that the rate needs at the median.
    pub slots_used: f64,
}

impl Queueing {
    /// Whether the connections were too few for a server that answered about as quickly as it can. One that slows down fills any number.
    pub fn lacks_connections(&self) -> bool {
        let [least, median, _] = self.service_us;
        self.slots_used > 0.8 && median <= 4 * least
    }
}

/// What became of `--query`.
#[derive(Clone, Debug)]
pub struct Searches {
    pub answered: Option<Operations>,
    pub failed: u64,
    /// Answers that found nothing.
    pub empty: u64,
    pub first_failure: Option<String>,
}

impl Searches {
    pub fn failed_share(&self) -> f64 {
        ratio(self.failed, self.failed + self.answered.as_ref().map_or(0, |answered| answered.requests))
            .unwrap_or(0.0)
    }
}

/// One kind of operation.
#[derive(Clone, Debug)]
pub struct Operations {
    /// Requests answered with success.
    pub requests: u64,
    /// Records written, or keys read.
    pub records: u64,
    /// Failed requests, whose waits are among the latencies. Those are then lower bounds.
    pub failed: u64,
    /// Time to the answer: from sending it in a closed loop, from when it should have been sent in an
    /// open one.
    pub latency_us: Histogram<u64>,
}

/// Latencies of requests outside a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(crate::engine::run::tally::histogram())
    }
}

impl Latencies {
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    /// The median, p99 and the maximum, in microseconds.
    pub fn percentiles(&self) -> [u64; 3] {
        [0.5, 0.99, 1.0].map(|quantile| self.0.value_at_quantile(quantile))
    }

    pub fn json(&self) -> serde_json::Value {
        let [p50, p99, max] = self.percentiles();
        serde_json::json!({"p50": p50, "p99": p99, "max": max})
    }
}

/// One interval of a run.
#[derive(Clone, Debug, Default)]
pub struct Tick {
    /// Its end, since measuring began.
    pub at: Duration,
    /// Its length.
    pub length: Duration,
    /// Requests answered with success in it.
    pub requests: u64,
    /// Records written and keys read in it.
    pub records: u64,
    /// Requests that failed in it, refused or unknown.
    pub failed: u64,
    /// Percentiles of the requests answered in it; zero when there are none.
    pub p50_us: u64,
    pub p99_us: u64,
    pub max_us: u64,
}

/// What reading everything back has shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Truth {
    /// Records the server has acknowledged.
    pub acknowledged: u64,
    /// Acknowledged records that are not there.
    pub lost: u64,
    /// Acknowledged records that are there with other bytes.
    pub wrong: u64,
    /// Records whose outcome nobody knew, and how many of them are there.
    pub unknown: u64,
    pub unknown_present: u64,
    /// Records were only counted, none was read.
    pub counted: bool,
    /// The first few differences, a line each.
    pub shown: Vec<String>,
}

impl Truth {
    /// Adds what another run has shown.
    pub fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.lost += other.lost;
        self.wrong += other.wrong;
        self.unknown += other.unknown;
        self.unknown_present += other.unknown_present;
        self.shown.extend_from_slice(&other.shown);
    }

    /// Whether nothing acknowledged is lost or wrong.
    #[must_use]
    pub const fn holds(&self) -> bool {
        self.lost == 0 && self.wrong == 0
    }

    /// Whether that says anything: where nothing was acknowledged, nothing can be lost.
    #[must_use]
    pub const fn is_good(&self) -> bool {
        self.holds() && self.acknowledged > 0
    }
}

impl Measured {
    /// Requests answered with success.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.kinds().map(|(_, operations)| operations.requests).sum()
    }

    /// Records written and keys read, answered with success.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.kinds().map(|(_, operations)| operations.records).sum()
    }

    /// Requests that failed: refused, unknown or not sent.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.refused.values().chain(self.unknown.values()).sum::<u64>() + self.not_sent
    }

    /// Attempts to connect that have failed. They are no requests: another connection may have sent those.
    #[must_use]
    pub fn not_connected(&self) -> u64 {
        not_connected(&self.refused)
    }

    /// As [`Measured::failed`], without the attempts to connect.
    #[must_use]
    pub fn failed_requests(&self) -> u64 {
        self.failed() - self.not_connected()
    }

    /// The share of the requests that failed. A failed condition or an absent key is an answer.
    #[must_use]
    pub fn failed_share(&self) -> f64 {
        let failed = self.failed_requests();
        ratio(failed, failed + self.requests() + self.precondition_failed).unwrap_or(0.0)
    }

    /// The share of the time in stretches that have failures and no success. A closed loop sends few requests in those.
    #[must_use]
    pub fn failed_time_share(&self) -> f64 {
        let stretches = self
            .timeline
            .split(|tick| tick.requests > 0)
            .filter(|ticks| ticks.iter().any(|tick| tick.failed > 0));
        let within =
            |tick: &Tick| tick.at.min(self.elapsed).saturating_sub(tick.at.saturating_sub(tick.length));
        stretches.flatten().map(within).sum::<Duration>().as_secs_f64() / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// The longest stretch without a success in a closed loop, whose percentiles hardly show it. Known to a tick.
    #[must_use]
    pub fn hidden_pause(&self) -> Option<Duration> {
        let stretches = self
            .timeline
            .split(|tick| tick.requests > 0)
            .map(|ticks| ticks.iter().map(|tick| tick.length).sum());
        let is_closed =
            self.plan.get("loop").is_none_or(|kind| kind == "closed") && self.precondition_failed == 0;
        stretches
            .max()
            .filter(|pause| is_closed && *pause >= Duration::from_secs(1) && *pause > self.latency_at(0.99))
    }

    /// Whether a run at a fixed rate has sent under half of its requests.
    #[must_use]
    pub fn misses_its_rate(&self) -> bool {
        let failed = self.failed_requests() - self.not_sent;
        self.not_sent > self.requests() + self.precondition_failed + failed
    }

    /// The latency that this share of the reads and of the writes did not exceed, whichever is longer.
    #[must_use]
    pub fn latency_at(&self, quantile: f64) -> Duration {
        let each = self.kinds().map(|(_, operations)| operations.latency_us.value_at_quantile(quantile));
        Duration::from_micros(each.max().unwrap_or(0))
    }

    /// Whether a queue grew while requests were offered for so long: every median latency in the last third of the time
    /// exceeds every one in the first third by half, and by 3 % of the time between the two.
    #[must_use]
    pub fn falls_behind(&self, offered: Duration) -> bool {
        let ticks: Vec<&Tick> =
            self.timeline.iter().filter(|tick| tick.at <= offered && tick.requests > 0).collect();
        let third = ticks.len() / 3;
        let (early, late) = (&ticks[..third], &ticks[ticks.len() - third..]);
        let (Some(first), Some(last)) =
            (early.iter().max_by_key(|tick| tick.p50_us), late.iter().min_by_key(|tick| tick.p50_us))
        else {
            return false;
        };
        let (grown, between) = (last.p50_us.saturating_sub(first.p50_us), late[0].at - early[third - 1].at);
        grown > first.p50_us / 2 && grown as f64 / 1e6 > 0.03 * between.as_secs_f64()
    }

    /// The kind of failure that most requests had.
    #[must_use]
    pub fn most_frequent_kind(&self) -> Option<&str> {
        let kinds = self.refused.iter().chain(&self.unknown).map(|(kind, count)| (kind.as_str(), *count));
        let (kind, count) = kinds.chain([(NOT_SENT, self.not_sent)]).max_by_key(|(_, count)| *count)?;
        (count > 0).then_some(kind)
    }

    /// Whether writes were begun, and none was acknowledged.
    #[must_use]
    pub const fn nothing_written(&self) -> bool {
        self.writes_begun && self.writes.is_none()
    }

    /// The most frequent failure in words; `None` when nothing failed.
    #[must_use]
    pub fn most_frequent_failure(&self) -> Option<String> {
        let kind = self.most_frequent_kind()?;
        Some(self.details.get(kind).map_or_else(|| kind.to_owned(), |detail| format!("{kind}: {detail}")))
    }

    /// What the run did, by name, in the order in which it is shown.
    pub fn kinds(&self) -> impl Iterator<Item = (&'static str, &Operations)> {
        [("writes", &self.writes), ("reads", &self.reads)]
            .into_iter()
            .filter_map(|(name, operations)| Some((name, operations.as_ref()?)))
    }

    /// So many a second, over the measured time; 0 when nothing was measured.
    #[must_use]
    pub fn per_sec(&self, count: u64) -> f64 {
        let seconds = self.elapsed.as_secs_f64();
        if seconds > 0.0 { count as f64 / seconds } else { 0.0 }
    }
}

fn ratio(of: u64, by: u64) -> Option<f64> {
    (by > 0).then(|| of as f64 / by as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_queue_is_told_from_a_far_server_and_from_a_pause() {
        use crate::report::tests::{measured, tick};
        let falls_behind = |p50_ms: fn(u64) -> u64| {
            let timeline = (0..30).map(|n| Tick { p50_us: p50_ms(n) * 1_000, ..tick(n, 1) }).collect();
            Measured { timeline, ..measured() }.falls_behind(Duration::from_secs(30))
        };
        assert!(falls_behind(|second| 10 + 50 * second));
        assert!(!falls_behind(|_| 2_000) && !falls_behind(|second| if second > 27 { 3_000 } else { 10 }));
    }

    #[test]
    fn a_server_that_dies_early_fails_a_run_at_a_fixed_rate_and_is_named() {
        let mut run = crate::report::tests::measured();
        run.refused.insert(format!("{NOT_CONNECTED}connection refused"), 1_000_000);
        assert!(!run.misses_its_rate());
        run.not_sent = 2 * run.requests();
        assert!(run.misses_its_rate() && !crate::report::why_not_sent(&run).contains("generator"));
    }
}
