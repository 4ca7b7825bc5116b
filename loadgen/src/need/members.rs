//! The members of a running cluster, and what their metrics say about a stretch of time.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

use serde::Serialize;
use serde_json::Value as Json;

use crate::{
    http::Target,
    report::units,
    scrape::Scrape,
    server::{all_at_once, ask, get},
};

/// An overloaded node is slow to answer, and its metrics matter most.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// A worker that waits for a core counts as busy. One that is less busy than this loses nothing to a busy machine.
const CONTENDING: f64 = 0.4;

#[derive(Clone)]
struct Member {
    id: Option<u64>,
    url: String,
    is_learner: bool,
    takes_load: bool,
}

pub struct Members {
    all: Vec<Member>,
    /// Events over a rate limit wait and are not refused. The limit shows when a request for metrics gets 429.
    is_rate_limited: AtomicBool,
}

pub struct Reading(Instant, Scrape);

/// What one node did during the load. Shares are 0 to 1, and times are means in seconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeLoad {
    pub url: String,
    pub is_leader: bool,
    pub is_learner: bool,
    /// Whether the generator sent to it.
    pub takes_load: bool,
    /// The highest of: its share of the cores that it may use, the busy share of its busiest worker, and that of its machine.
    /// Unknown before version 0.1.3.
    pub cpu_busy: Option<f64>,
    pub cpu_cores: f64,
    /// The share of the time in which the log was being written or synced.
    pub disk_busy: f64,
    pub sync_secs: f64,
    pub bytes_per_sync: f64,
    pub log_bytes_per_sec: f64,
    pub peer_bytes_per_sec: f64,
    /// Whether writes waited for sealing at the end.
    pub has_backpressure: bool,
    /// From a request's headers to its answer.
    pub request_secs: f64,
    pub ingest_secs: f64,
    pub batch_secs: f64,
    pub replicate_secs: f64,
    pub entries_in_flight: f64,
}

impl Members {
    /// The given servers, and the other members that they name.
    pub fn find(targets: &[Target]) -> Self {
        let statuses = all_at_once(targets.iter().collect(), |target| {
            let status = get(&target.url(), "/api/v1/status", ANSWER_TIME_MAX);
            (target, status.and_then(|text| serde_json::from_str::<Json>(&text).ok()).unwrap_or_default())
        });
        let given = statuses.iter().map(|(target, status)| Member {
            id: status["node_id"].as_u64(),
            url: target.url(),
            is_learner: status["role"] == "learner",
            takes_load: true,
        });
        let named = statuses.iter().flat_map(|(target, status)| {
            status["members"].as_array().into_iter().flatten().filter_map(|member| {
                let address = member["http_addr"].as_str()?;
                let url = format!("{}://{}", target.scheme, address.replace(char::is_control, ""));
                let is_learner = member["role"] == "learner";
                Some(Member { id: Some(member["node_id"].as_u64()?), url, is_learner, takes_load: false })
            })
        });
        let mut members: Vec<Member> = Vec::new();
        for member in given.chain(named) {
            if member.id.is_none() || members.iter().all(|known| known.id != member.id) {
                members.push(member);
            }
        }
        Self { all: members, is_rate_limited: AtomicBool::new(false) }
    }

    pub fn is_rate_limited(&self) -> bool {
        self.is_rate_limited.load(Relaxed)
    }

    pub fn read(&self) -> Vec<Option<Reading>> {
        all_at_once(self.all.iter().collect(), |member| {
            let (status, text) = ask(&member.url, "/metrics/prometheus", ANSWER_TIME_MAX)?;
            self.is_rate_limited.fetch_or(status == 429, Relaxed);
            (status == 200).then(|| Reading(Instant::now(), Scrape::parse(&text)))
        })
    }

    /// Of the members that answered both times.
    pub fn loads_since(&self, before: Vec<Option<Reading>>) -> Vec<NodeLoad> {
        let readings = self.all.iter().zip(before).zip(self.read());
        readings
            .filter_map(|((member, before), after)| NodeLoad::between(member, &before?, &after?))
            .collect()
    }

    /// A warning for each member that is not among the loads.
    pub fn unread(&self, loads: &[NodeLoad]) -> Vec<String> {
        let unread = self.all.iter().filter(|member| loads.iter().all(|load| load.url != member.url));
        let why = match self.is_rate_limited() {
            true => "a rate limit refused the request",
            false => "it has to be reachable and must not restart, and an API key needs the grant monitor",
        };
        unread.map(|member| format!("warning: no metrics from {}: {why}", member.url)).collect()
    }
}

impl NodeLoad {
    pub const HEAD: [&str; 7] =
        ["node", "CPU busy", "disk busy", "a sync", "log/s", "to members/s", "a commit"];

    fn between(
        member: &Member,
        Reading(then, before): &Reading,
        Reading(now, after): &Reading,
    ) -> Option<Self> {
        let started = |scrape: &Scrape| scrape.value("process_start_time_seconds", None).map(f64::round);
        if started(before) != started(after) {
            return None;
        }
        let secs = (*now - *then).as_secs_f64().max(1e-3);
        let grown =
            |name: &str, label| Some((after.value(name, label)? - before.value(name, label)?).max(0.0));
        let per_sec = |name: &str| Some(grown(name, None)? / secs);
        let sum = |name: &str, label| grown(&format!("{name}_sum"), label).unwrap_or(0.0);
        let mean = |name: &str, label| {
            sum(name, label) / grown(&format!("{name}_count"), label).unwrap_or(0.0).max(1.0)
        };
        const STAGES: &str = "scribe_stage_duration_seconds";
        const SYNCS: &str = "scribe_wal_sync_duration_seconds";
        let cpu_cores = per_sec("process_cpu_seconds_total").unwrap_or(0.0);
        let worker_busy = per_sec("scribe_cpu_worker_busy_seconds_total");
        let shares = [
            after.value("scribe_cpu_cores", None).map(|cores| cpu_cores / cores),
            per_sec("scribe_cpu_machine_idle_seconds_total")
                .filter(|_| worker_busy >= Some(CONTENDING))
                .map(|idle| 1.0 - idle),
            worker_busy,
        ];
        let log_bytes = grown("scribe_wal_written_bytes_total", None)?;
        Some(Self {
            url: member.url.clone(),
            is_leader: member.id.is_some() && after.counter("scribe_current_leader") == member.id,
            is_learner: member.is_learner,
            takes_load: member.takes_load,
            cpu_busy: shares.into_iter().flatten().reduce(f64::max).map(|share| share.min(1.0)),
            cpu_cores,
            disk_busy: (sum(SYNCS, None) / secs).min(1.0),
            sync_secs: mean(SYNCS, None),
            bytes_per_sync: log_bytes / grown("scribe_wal_syncs_total", None)?.max(1.0),
            log_bytes_per_sec: log_bytes / secs,
            peer_bytes_per_sec: per_sec("scribe_network_peer_sent_bytes_total").unwrap_or(0.0),
            has_backpressure: after.counter("scribe_storage_backpressure") == Some(1),
            request_secs: mean("scribe_request_duration_seconds", Some(("operation", "batch"))),
            ingest_secs: mean(STAGES, Some(("stage", "ingest"))),
            batch_secs: mean(STAGES, Some(("stage", "batch"))),
            replicate_secs: mean(STAGES, Some(("stage", "replicate"))),
            entries_in_flight: sum(STAGES, Some(("stage", "replicate"))) / secs,
        })
    }

    /// The figures under [`NodeLoad::HEAD`].
    pub fn row(&self) -> Vec<String> {
        let percent = |share: f64| format!("{:.0}%", share * 100.0);
        vec![
            format!("{}{}", self.url, if self.is_leader { " (leader)" } else { "" }),
            self.cpu_busy.map_or_else(|| format!("{:.1} cores", self.cpu_cores), percent),
            percent(self.disk_busy),
            units::seconds(self.sync_secs),
            units::bytes(self.log_bytes_per_sec as u64),
            units::bytes(self.peer_bytes_per_sec as u64),
            if self.takes_load { units::seconds(self.replicate_secs) } else { String::new() },
        ]
    }
}
