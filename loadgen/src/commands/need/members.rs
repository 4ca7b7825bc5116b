//! The members of a running cluster, and what their metrics say about a stretch of time.

mod roll_call;

use std::{
    collections::BTreeSet,
    sync::{
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError::Timeout},
    },
    time::{Duration, Instant},
};

use serde::Serialize;

pub use self::roll_call::absence;
use super::backlog::Backlogs;
use crate::{
    engine::http::Target,
    measure::{
        measured::server_name,
        scrape::Scrape,
        server::{all_at_once, ask, status},
    },
    report::units,
};

/// An overloaded node is slow to answer, and its metrics matter most.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// How often the backlogs are read during a load.
const READINGS: u32 = 16;
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A worker that waits for a core counts as busy. One that is less busy than this loses nothing to a busy machine.
const CONTENDING: f64 = 0.4;

/// A member that is so many seconds behind does not keep up, and lives on its buffers.
const BEHIND_SECS: f64 = 2.0;

#[derive(Clone)]
struct Member {
    id: Option<u64>,
    url: String,
    is_learner: bool,
    takes_load: bool,
}

pub struct Members {
    all: Vec<Member>,
    /// The voters that serve no HTTP, such as those inside an application.
    without_address: BTreeSet<u64>,
    /// The least free disk space of any member, at the start.
    pub free_bytes: Option<u64>,
    /// Events over a rate limit wait and are not refused. The limit shows when a request for metrics gets 429.
    is_rate_limited: AtomicBool,
}

pub struct Reading(Instant, Scrape);

/// What the members' metrics have shown during a load.
#[derive(Default)]
pub struct Watched {
    /// The members that answered before the load and at its end.
    pub loads: Vec<NodeLoad>,
    /// See [`Members::absent`]: the voters that were so at any reading.
    pub absent: BTreeSet<String>,
}

/// What the cluster has sealed and archived: records, and their bytes.
#[derive(Clone, Copy, Debug)]
pub struct Stored {
    pub sealed: f64,
    pub member_bytes: f64,
    pub archived: f64,
    pub archive_bytes: f64,
}

/// What one node did during the load. Shares are 0 to 1, and times are means in seconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeLoad {
    pub url: String,
    pub node_id: Option<u64>,
    /// At the end, and at the beginning.
    pub is_leader: bool,
    pub was_leader: bool,
    pub is_learner: bool,
    /// Whether the generator sent to it.
    pub takes_load: bool,
    /// The highest of: its share of the cores that it may use, the busy share of its busiest worker, and that of its machine.
    pub cpu_busy: f64,
    pub cpu_cores: f64,
    /// How busy its machine was, whoever used it.
    pub machine_busy: f64,
    /// The share of the time in which the log was being written or synced.
    pub disk_busy: f64,
    pub sync_secs: f64,
    pub bytes_per_sync: f64,
    pub log_bytes_per_sec: f64,
    pub peer_bytes_per_sec: f64,
    /// Whether writes waited for sealing at the end.
    pub has_backpressure: bool,
    /// At the end: how long the oldest write had waited for the log, and how far the member was behind the cluster.
    pub log_behind_secs: f64,
    pub lag_secs: f64,
    /// The changes of leader that it has seen.
    pub leader_changes: f64,
    /// From a request's headers to its answer.
    pub request_secs: f64,
    pub ingest_secs: f64,
    pub batch_secs: f64,
    pub replicate_secs: f64,
    pub entries_in_flight: f64,
    pub backlogs: Backlogs,
}

impl Members {
    /// The given servers, and the other members that they name.
    pub fn find(targets: &[Target]) -> Self {
        let statuses = all_at_once(targets.iter().collect(), |target| {
            (target, status(&target.url(), ANSWER_TIME_MAX).unwrap_or_default())
        });
        let given = statuses.iter().map(|(target, status)| Member {
            id: status["node_id"].as_u64(),
            url: target.url(),
            is_learner: status["role"] == "learner",
            takes_load: true,
        });
        let named = statuses.iter().flat_map(|(target, status)| {
            status["members"].as_array().into_iter().flatten().filter_map(|member| {
                let address = member["http_addr"].as_str().filter(|address| !address.is_empty())?;
                let url = format!("{}://{}", target.scheme, address.replace(char::is_control, ""));
                let is_learner = member["role"] == "learner";
                Some(Member { id: Some(member["node_id"].as_u64()?), url, is_learner, takes_load: false })
            })
        });
        let mut members: Vec<Member> = Vec::new();
        for member in given.chain(named) {
            // A given server that does not answer is known by its address.
            if let Some(silent) =
                members.iter_mut().find(|known| known.id.is_none() && known.url == member.url)
            {
                (silent.id, silent.is_learner) = (member.id, member.is_learner);
            } else if member.id.is_none() || members.iter().all(|known| known.id != member.id) {
                members.push(member);
            }
        }
        let listed = statuses.iter().flat_map(|(_, status)| status["members"].as_array()).flatten();
        let voters = listed.clone().filter(|member| member["role"] != "learner");
        let without_address = voters
            .filter_map(|member| member["node_id"].as_u64())
            .filter(|id| members.iter().all(|known| known.id != Some(*id)))
            .collect();
        let free_bytes = listed.filter_map(|member| member["disk_free_bytes"].as_u64()).min();
        Self { all: members, without_address, free_bytes, is_rate_limited: AtomicBool::new(false) }
    }

    pub fn is_rate_limited(&self) -> bool {
        self.is_rate_limited.load(Relaxed)
    }

    pub fn read(&self) -> Vec<Option<Reading>> {
        self.read_within(ANSWER_TIME_MAX)
    }

    /// Only the member that archives counts the archive's bytes, so all members' are added.
    pub fn stored(&self) -> Option<Stored> {
        let readings: Vec<Scrape> =
            self.read().into_iter().flatten().map(|Reading(_, scrape)| scrape).collect();
        let each = |name| readings.iter().filter_map(move |scrape| scrape.value(name, None));
        let furthest = readings.iter().max_by_key(|scrape| scrape.counter("scribe_storage_sealed"))?;
        let own = |name| furthest.value(name, None);
        Some(Stored {
            sealed: own("scribe_storage_sealed")?,
            member_bytes: own("scribe_storage_segment_bytes")? + own("scribe_storage_index_bytes")?,
            archived: each("scribe_archive_archived").fold(0.0, f64::max),
            archive_bytes: each("scribe_archive_stored_bytes_total").sum(),
        })
    }

    /// Waits until no member lags, holds writes back or has a queue of them, for at most `time`.
    pub fn wait_for_backlog(&self, time: Duration) {
        let is_busy = |Reading(_, scrape): &Reading| {
            let is_queued =
                |stage| scrape.value("scribe_stages_oldest_ms", Some(("stage", stage))) > Some(200.0);
            let lag = |member: &Member| {
                scrape.value("scribe_members_lag_seconds", Some(("member", &member.id?.to_string())))
            };
            self.all.iter().any(|member| lag(member) > Some(BEHIND_SECS / 4.0))
                || scrape.counter("scribe_storage_backpressure") == Some(1)
                || ["batch", "replicate"].into_iter().any(is_queued)
        };
        let end = Instant::now() + time;
        while Instant::now() < end && self.read_within(INTERVAL_MIN).iter().flatten().any(is_busy) {
            std::thread::sleep(INTERVAL_MIN / 4);
        }
    }

    fn read_within(&self, timeout: Duration) -> Vec<Option<Reading>> {
        all_at_once(self.all.iter().collect(), |member| {
            let (status, text) = ask(&member.url, "/metrics/prometheus", timeout)?;
            self.is_rate_limited.fetch_or(status == 429, Relaxed);
            (status == 200).then(|| Reading(Instant::now(), Scrape::parse(&text)))
        })
    }

    /// Reads the metrics now and then for the `duration` of a load, or until it `has_ended`, and then once more while it still lasts.
    /// Returns only after the load has ended.
    pub fn watch(
        &self,
        before: Vec<Option<Reading>>,
        duration: Duration,
        has_ended: &Receiver<()>,
    ) -> Watched {
        let mut absent = self.absent(&before);
        let (end, interval) = (Instant::now() + duration, (duration / READINGS).max(INTERVAL_MIN));
        let mut series = Vec::from_iter(self.all.iter().map(|_| Vec::new()));
        let left = || end.saturating_duration_since(Instant::now());
        while has_ended.recv_timeout(interval.min(left())) == Err(Timeout) && !left().is_zero() {
            let readings = self.read_within(left().min(ANSWER_TIME_MAX));
            // The last reading of a load may have too little time for an answer.
            if !left().is_zero() {
                absent.extend(self.absent(&readings));
            }
            for (series, reading) in series.iter_mut().zip(readings) {
                series.extend(reading.map(|Reading(_, scrape)| scrape));
            }
        }
        let after = self.read();
        absent.extend(self.absent(&after));
        // The load outlasts its `duration` by the time that it took to connect, and by its last answers.
        let _ = has_ended.recv();
        absent.extend(self.roll_call());
        let readings = self
            .all
            .iter()
            .zip(before)
            .zip(after.iter().zip(series.iter().map(|series| Backlogs::of(series))));
        let load =
            |((member, before), (own, backlogs)): ((&Member, Option<Reading>), (&Option<Reading>, _))| {
                let load = NodeLoad::between(member, &before?, own.as_ref()?)?;
                // The leader knows of a lag that the member has not heard of yet.
                let id = member.id.map(|id| id.to_string()).unwrap_or_default();
                let lags = after.iter().flatten().map(|Reading(_, scrape)| scrape);
                let lags = lags
                    .filter_map(|scrape| scrape.value("scribe_members_lag_seconds", Some(("member", &id))));
                Some(NodeLoad { lag_secs: lags.fold(0.0, f64::max), backlogs, ..load })
            };
        Watched { loads: readings.filter_map(load).collect(), absent }
    }

    /// A warning for each member that is not among the loads.
    pub fn unread(&self, loads: &[NodeLoad]) -> Vec<String> {
        let unread = self.all.iter().filter(|member| loads.iter().all(|load| load.url != member.url));
        let why = match self.is_rate_limited() {
            true => "a rate limit refused the request",
            false => {
                "the node must be reachable and must not restart, and an API key needs the grant monitor"
            }
        };
        unread.map(|member| format!("no metrics from {}: {why}", member.url)).collect()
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
        let leads =
            |scrape: &Scrape| member.id.is_some() && scrape.counter("scribe_current_leader") == member.id;
        let log_bytes = grown("scribe_wal_written_bytes_total", None)?;
        let log_behind_secs = after.value("scribe_wal_oldest_ms", None).unwrap_or(0.0) / 1e3;
        Some(Self {
            url: member.url.clone(),
            node_id: member.id,
            is_leader: leads(after),
            was_leader: leads(before),
            is_learner: member.is_learner,
            takes_load: member.takes_load,
            cpu_busy: shares.into_iter().flatten().reduce(f64::max)?.min(1.0),
            cpu_cores,
            machine_busy: per_sec("scribe_cpu_machine_idle_seconds_total")
                .map_or(0.0, |idle| (1.0 - idle).max(0.0)),
            // A sync is counted only when it has ended.
            disk_busy: (sum(SYNCS, None).max(log_behind_secs) / secs).min(1.0),
            sync_secs: mean(SYNCS, None),
            bytes_per_sync: log_bytes / grown("scribe_wal_syncs_total", None)?.max(1.0),
            log_bytes_per_sec: log_bytes / secs,
            peer_bytes_per_sec: per_sec("scribe_network_peer_sent_bytes_total").unwrap_or(0.0),
            has_backpressure: after.counter("scribe_storage_backpressure") == Some(1),
            log_behind_secs,
            lag_secs: 0.0,
            leader_changes: grown("scribe_raft_leader_changes_total", None).unwrap_or(0.0),
            request_secs: mean("scribe_request_duration_seconds", Some(("operation", "batch"))),
            ingest_secs: mean(STAGES, Some(("stage", "ingest"))),
            batch_secs: mean(STAGES, Some(("stage", "batch"))),
            replicate_secs: mean(STAGES, Some(("stage", "replicate"))),
            entries_in_flight: sum(STAGES, Some(("stage", "replicate"))) / secs,
            backlogs: Backlogs::default(),
        })
    }

    /// The member's id and address.
    pub fn name(&self) -> String {
        server_name(self.node_id, &self.url)
    }

    /// Whether its log has a backlog.
    pub fn is_log_behind(&self) -> bool {
        self.log_behind_secs >= BEHIND_SECS
    }

    /// How the member had fallen behind at the end, if it had.
    pub fn backlog(&self) -> Option<String> {
        let name = self.name();
        if self.is_log_behind() {
            Some(format!("the log of {name} was {} behind its writes", units::seconds(self.log_behind_secs)))
        } else if self.lag_secs >= BEHIND_SECS {
            Some(format!("{name} was {} behind the cluster", units::seconds(self.lag_secs)))
        } else if self.backlogs.sealing.is_some() && !self.has_backpressure {
            Some(format!("sealing on {name} was further and further behind"))
        } else {
            self.has_backpressure.then(|| format!("sealing on {name} was behind, and its memory nearly full"))
        }
    }

    /// How the member's archive fell behind, if it did.
    pub fn archive_backlog(&self) -> Option<String> {
        let [first, last] = self.backlogs.archive?;
        Some(format!("the archive's backlog on {} grew from {first} to {last} segments", self.name()))
    }

    /// The figures under [`NodeLoad::HEAD`].
    pub fn row(&self) -> Vec<String> {
        let percent = |share: f64| format!("{:.0}%", share * 100.0);
        let id = self.node_id.map_or_else(String::new, |id| format!("{id} "));
        vec![
            format!("{id}{}{}", self.url, if self.is_leader { " (leader)" } else { "" }),
            percent(self.cpu_busy),
            percent(self.disk_busy),
            units::seconds(self.sync_secs),
            units::bytes(self.log_bytes_per_sec as u64),
            units::bytes(self.peer_bytes_per_sec as u64),
            if self.takes_load { units::seconds(self.replicate_secs) } else { String::new() },
        ]
    }
}

/// What a rate and a latency do not show: each member that fell behind, and a change of leader.
pub fn warnings(loads: &[NodeLoad]) -> Vec<String> {
    let behind = loads.iter().filter_map(NodeLoad::backlog);
    let mut warnings: Vec<String> =
        behind.map(|backlog| format!("{backlog} at the end: it does not keep up")).collect();
    let untiered = loads.iter().filter(|load| !load.backlogs.is_tiered).find_map(NodeLoad::archive_backlog);
    warnings.extend(
        untiered
            .map(|backlog| format!("{backlog}: at this rate, a restore would lack more and more records")),
    );
    let name = |leads: fn(&NodeLoad) -> bool| {
        loads
            .iter()
            .find(|load| leads(load))
            .map_or_else(|| "a member without metrics".to_owned(), NodeLoad::name)
    };
    if loads.iter().any(|load| load.leader_changes > 0.0 || load.was_leader != load.is_leader) {
        let (before, after) = (name(|load| load.was_leader), name(|load| load.is_leader));
        warnings
            .push(format!("the leader changed during the run, from {before} to {after}; their logs say why"));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_that_falls_behind_is_named_and_so_is_a_change_of_leader() {
        let member = |id| NodeLoad {
            node_id: Some(id),
            url: format!("http://db{id}"),
            lag_secs: 0.3,
            ..NodeLoad::default()
        };
        let leader = NodeLoad { is_leader: true, was_leader: true, ..member(1) };
        assert!(warnings(&[leader, member(2)]).is_empty());
        let loads = [
            NodeLoad { was_leader: true, log_behind_secs: 9.0, ..member(1) },
            NodeLoad { is_leader: true, ..member(2) },
            NodeLoad { lag_secs: 12.0, ..member(3) },
        ];
        let [log, lag, change] = &warnings(&loads)[..] else { panic!("{:?}", warnings(&loads)) };
        assert!(
            log.contains("member 1 (http://db1)") && lag.contains("member 3 (http://db3) was 12.0 s behind")
        );
        assert!(change.contains("from member 1 (http://db1) to member 2"), "{change}");
    }
}
