//! What a run has measured, shown: a table for people, one line of JSON for scripts, a page for a browser.
//!
//! Every form takes the same [`Measured`] and says the same. Nothing here
//! measures, and only [`write_page`] touches a file.

mod charts;
mod compared;
pub mod drill;
mod escape;
mod grid;
mod growth;
mod html;
mod json;
mod plot;
pub mod progress;
mod scale;
mod sections;
mod stages;
mod table;
pub mod units;

use std::{io::Write, path::Path, time::Duration};

use hdrhistogram::Histogram;
use scribe_verify::replace;
use types::plural::counted;

use crate::measure::measured::{Measured, Queueing, Searches, Storage};

pub use self::{
    charts::latency_by_rate,
    compared::Compared,
    grid::Grid,
    growth::tables as growth_tables,
    html::{Page, Verdict},
    json::json,
    table::table,
};

/// What is said of a server that has ended.
const ENDED: &str = "exited during the run; resource usage is unknown";

/// The percentiles that every form shows, by the names that they have in JSON and in tables.
const SHOWN: [(f64, &str, &str); 4] =
    [(0.5, "p50", "p50"), (0.9, "p90", "p90"), (0.99, "p99", "p99"), (0.999, "p99_9", "p99.9")];

/// The percentiles of [`SHOWN`] and the maximum; `None` when nothing was recorded.
fn percentiles(histogram: &Histogram<u64>) -> Option<[u64; 5]> {
    (!histogram.is_empty()).then(|| {
        let [a, b, c, d] = SHOWN.map(|(quantile, ..)| histogram.value_at_quantile(quantile));
        [a, b, c, d, histogram.max()]
    })
}

/// Why an open loop did not send all of its requests, and what lifts that limit.
pub fn why_not_sent(measured: &Measured) -> String {
    let number = |name: &str| measured.plan.get(name).and_then(serde_json::Value::as_u64).unwrap_or(1);
    // A merged run has the words of a generator that knew.
    if let Some(why) = measured.plan.get("why_not_sent").and_then(serde_json::Value::as_str) {
        return why.replace(char::is_control, " ");
    }
    if measured.drill.as_ref().is_some_and(|drill| drill.drain.is_none()) {
        return "the backlog of the fault had not drained by the end: raise --duration, or lower --rate"
            .to_owned();
    }
    if measured.not_connected() > 0 || measured.servers.iter().any(|server| server.ended) {
        return "a server exited or could not be reached during the run: see its log".to_owned();
    }
    if measured.refused.values().chain(measured.unknown.values()).sum::<u64>() > measured.requests() {
        return "the server refused most requests, or did not answer them in time".to_owned();
    }
    if measured.client_cpu_cores.is_some_and(|cores| cores > 0.85 * number("threads") as f64) {
        return "the generator was the limit, with its threads busy: raise --threads".to_owned();
    }
    // A server that has stopped answering leaves the last ticks without a success.
    let silent = measured.timeline.iter().rev().take_while(|tick| tick.requests == 0).map(|tick| tick.length);
    let silent = silent.sum::<Duration>().as_secs_f64();
    match measured.queueing {
        Some(of)
            if silent > 1.0 + 2.0 * of.service_us[2] as f64 / 1e6
                || !of.lacks_connections() && !measured.unknown.is_empty() && silent > 1.0 =>
        {
            format!("the server answered nothing in the last {}: see its log", units::seconds(silent))
        }
        Some(of) if of.lacks_connections() => format!(
            "the generator was the limit, with its {} waiting for responses: raise --connections. If that does not \
             help, the server cannot sustain this rate",
            counted(number("connections"), "connection")
        ),
        Some(Queueing { service_us: [least, median, most], .. }) => format!(
            "the server was the limit: its answers slowed from {} to {} at the median, and {} at most",
            units::micros(least),
            units::micros(median),
            units::micros(most)
        ),
        None => "the server answered nothing: see its log".to_owned(),
    }
}

/// Why the percentiles mislead: they hide a pause, or too few connections made the wait for one a large part of them.
fn caveat(measured: &Measured) -> Option<String> {
    if let Some(pause) = measured.hidden_pause() {
        let pause = units::seconds(pause.as_secs_f64());
        return Some(format!(
            "nothing succeeded for {pause}, which only a run with --rate shows in its percentiles"
        ));
    }
    let queued_us = measured.queueing.filter(Queueing::lacks_connections)?.queued_p99_us;
    (u128::from(queued_us) * 4 > measured.latency_at(0.99).as_micros()).then(|| {
        format!(
            "p99 includes {} that requests waited here for a free connection: raise --connections",
            units::micros(queued_us)
        )
    })
}

/// What became of the searches, in one line.
pub fn searches(searches: &Searches) -> String {
    let mut parts = Vec::new();
    if let Some(answered) = &searches.answered {
        let at_least = if answered.failed > 0 { "at least " } else { "" };
        let [p50, p99] =
            [0.5, 0.99].map(|quantile| units::micros(answered.latency_us.value_at_quantile(quantile)));
        parts.push(format!(
            "{} answered, p50 {at_least}{p50}, p99 {at_least}{p99}",
            units::count(answered.requests)
        ));
    }
    parts.extend((searches.empty > 0).then(|| format!("{} found nothing", units::count(searches.empty))));
    parts.extend(
        searches
            .first_failure
            .as_ref()
            .map(|why| format!("{} failed, the first: {why}", units::count(searches.failed))),
    );
    if parts.is_empty() { "none was due".to_owned() } else { parts.join("; ") }
}

/// What is kept of a record, in words.
fn kept(storage: Storage) -> String {
    let Storage { segments, index, archive, data_dir, .. } = storage;
    format!(
        "{:.0} bytes a record: segments {segments:.0}, index {index:.0}, archive {archive:.0}; {data_dir:.0} with the log",
        storage.kept()
    )
}

/// Writes a page to a file.
///
/// # Errors
/// When the file cannot be written; the message names it.
pub fn write_page(path: &Path, page: &str) -> Result<(), String> {
    replace::write(path, replace::SHARED, |mut file| file.write_all(page.as_bytes()))
        .map_err(|error| format!("failed to write {}: {error}", path.display()))
}

/// Whether a page can be written there, before a run that would have been for nothing.
pub fn try_page(path: &Path) -> Result<(), String> {
    replace::check(path).map_err(|error| format!("--report {}: {error}", path.display()))
}

#[cfg(test)]
pub mod tests {
    use serde_json::{Map, json};

    use super::*;
    use crate::measure::measured::{Operations, ServerCost, StageTimes, Tenth, Tick, Truth};

    /// The `n`-th second of a run, in which so many records were written.
    pub fn tick(n: u64, records: u64) -> Tick {
        Tick {
            at: Duration::from_secs(n + 1),
            length: Duration::from_secs(1),
            requests: records,
            records,
            failed: 0,
            p50_us: 500,
            p99_us: 4_000 + n,
            max_us: 9_000,
        }
    }

    /// The `n`-th tenth of a load, from 1 on: a million records each, and each slower than the one before.
    pub fn tenth(n: u32) -> Tenth {
        Tenth {
            records: u64::from(n) * 1_000_000,
            seconds: 2.0 * f64::from(n),
            records_per_sec: 500_000.0 / f64::from(n),
            cpu_us: vec![("seal".to_owned(), 1.0), ("others".to_owned(), 0.25)],
            rss_bytes: u64::from(100 + n) << 20,
            peak_rss_bytes: u64::from(200 + n) << 20,
            archive_behind_records: 200_000,
            archive_behind_secs: f64::from(n),
            disk_bytes: u64::from(n) * 300_000_000,
            written_bytes_per_record: 400.0,
        }
    }

    /// A run with something in every field.
    pub fn measured() -> Measured {
        let histogram = |from: u64, to: u64| {
            let mut histogram = Histogram::new_with_bounds(1, 600_000_000, 3).unwrap();
            (from..to).for_each(|us| histogram.record(us).unwrap());
            histogram
        };
        let operations =
            |requests, records, latency_us| Operations { requests, records, failed: 0, latency_us };
        let plan =
            json!({"command": "mixed", "url": "http://127.0.0.1:8001", "connections": 64, "read_ratio": 0.5});
        Measured {
            plan: plan.as_object().cloned().unwrap_or_else(Map::new),
            command: ["scribe-loadgen", "mixed", "--note", "it's <here>"].map(str::to_owned).into(),
            began_unix_ms: 1_000_000_000_000,
            elapsed: Duration::from_secs(2),
            writes: Some(operations(1_000, 4_000, histogram(1, 1_001))),
            reads: Some(operations(2_000, 2_000, histogram(100, 2_100))),
            refused: [("503 overloaded".to_owned(), 3)].into(),
            unknown: [("connection-broken".to_owned(), 1)].into(),
            not_sent: 0,
            details: [].into(),
            writes_begun: true,
            precondition_failed: 12,
            absent: 0,
            bytes_sent: 4 << 20,
            bytes_received: 1 << 20,
            client_cpu_cores: Some(0.25),
            timeline: vec![tick(0, 3_000), tick(1, 3_000)],
            servers: vec![ServerCost {
                node_id: None,
                ended: false,
                storage: None,
                url: "http://127.0.0.1:8001".to_owned(),
                pid: Some(9),
                cpu_cores: Some(0.5),
                rss_bytes: Some(200 << 20),
                peak_rss_bytes: Some(288 << 20),
                run_peak_rss_bytes: Some(288 << 20),
                disk_bytes: Some(800_000),
                log_bytes: Some(600_000),
                syncs: Some(50),
                records: Some(4_000),
                version: Some("0.1.0".to_owned()),
                profile: Some("balanced".to_owned()),
                members: Vec::new(),
                file_system: Some("ext4 on /dev/vda".to_owned()),
                stages: vec![StageTimes {
                    name: "apply".to_owned(),
                    count: 10,
                    sum_seconds: 0.02,
                    cumulative: vec![(0.001, 5), (0.004, 10), (f64::INFINITY, 10)],
                }],
            }],
            growth: vec![tenth(1), tenth(2)],
            truth: Some(Ok(Truth { acknowledged: 4_000, ..Truth::default() })),
            ..Measured::default()
        }
    }
}
