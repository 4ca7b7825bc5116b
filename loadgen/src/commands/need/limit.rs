//! Names what kept a cluster from taking a load. Pure.
//!
//! A part that is busy all the time is the limit. If none is, the limit is where a request spends most of its time.

use std::time::Duration;

use types::plural::counted;

use super::members::NodeLoad;
use crate::{
    engine::run::Plan,
    measure::{measured::Measured, server::WAL_SYNC},
    report::units::{bytes, seconds},
};

/// A processor that is busy for this share of the time has nothing left.
const CPU_FULL: f64 = 0.85;
/// A node that uses so many cores of a machine that is so busy competes for them, for example with other members.
const MACHINE_FULL: f64 = 0.9;
const COMPETING_CORES: f64 = 0.4;
/// As [`CPU_FULL`] for the log's disk, which sealing uses meanwhile.
const DISK_FULL: f64 = 0.7;
/// A commit that takes longer than so many syncs waits for something else.
const SYNCS_PER_COMMIT: f64 = 5.0;
const SLOW_SYNC_SECS: f64 = 0.03;
/// With syncs this quick and this small, the disk would take more bytes in each.
const QUICK_SYNC_SECS: f64 = 0.002;
const SMALL_SYNC_BYTES: f64 = 128e3;
/// Commits that take longer than this have made the node put fewer entries in flight.
const THROTTLED_COMMIT_SECS: f64 = 1.0;

const LARGER_SYNCS: &str = "syncs are slow. Use a faster disk, or write more per sync: keep wal.compression on, and set \
     pipeline.batch_bytes_max = \"8MiB\" and pipeline.batch_ops_max = 65536 on every member";
const MORE_CORES: &str = "give the node more cores of its own, or send larger requests; if it has idle cores, raise node.worker_threads";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Archive,
    Disk,
    Link,
    Cpu,
    Setting,
    Generator,
    Unknown,
}

impl Part {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Archive => "archive",
            Self::Disk => "disk",
            Self::Link => "link",
            Self::Cpu => "CPU",
            Self::Setting => "setting",
            Self::Generator => "generator",
            Self::Unknown => "unknown",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Limit {
    pub part: Part,
    pub evidence: String,
    pub advice: &'static str,
}

/// The load as the generator saw it. Times are in seconds.
#[derive(Clone, Debug, Default)]
pub struct Offer {
    p99_max: f64,
    /// The busy share of the generator's threads.
    cpu_busy: f64,
    /// p99 of how late requests were sent although a connection was free.
    late: f64,
    connections: usize,
    /// The mean time from when a request was due, and from when it was sent.
    latency: f64,
    median: f64,
    service: f64,
    bytes_per_sec: f64,
    /// p99 of the syncs of the nodes that took the load.
    slow_sync: f64,
    /// The most frequent refusal, such as `503 overloaded`.
    refusal: String,
    /// The most frequent failure of any kind.
    failure: String,
    is_rate_limited: bool,
    /// Searches failed or exceeded the bound, and the writes did neither.
    are_only_searches_slow: bool,
    /// Which voters were absent, and how many members gave no metrics.
    absence: Option<String>,
    unread: usize,
}

impl Offer {
    pub fn of(plan: &Plan, measured: &Measured, p99_max: Duration, is_rate_limited: bool) -> Self {
        let latency = measured.writes.as_ref().map_or(0.0, |writes| writes.latency_us.mean() / 1e6);
        let late_us = measured.plan.get("sent_late_us").and_then(|late| late["p99"].as_f64());
        let syncs =
            measured.servers.iter().flat_map(|server| &server.stages).filter(|stage| stage.name == WAL_SYNC);
        let refusal = measured.refused.iter().max_by_key(|(_, count)| **count);
        let are_searches_slow = measured.searches.as_ref().is_some_and(|searches| {
            let p99_us =
                searches.answered.as_ref().map_or(0, |answered| answered.latency_us.value_at_quantile(0.99));
            searches.failed > 0 || u128::from(p99_us) > p99_max.as_micros()
        });
        Self {
            are_only_searches_slow: are_searches_slow
                && measured.failed() == 0
                && measured.latency_at(0.99) <= p99_max,
            absence: None,
            unread: 0,
            p99_max: p99_max.as_secs_f64(),
            cpu_busy: measured.client_cpu_cores.unwrap_or(0.0) / plan.threads as f64,
            late: late_us.unwrap_or(0.0) / 1e6,
            connections: plan.connections,
            latency,
            median: measured.latency_at(0.5).as_secs_f64(),
            service: latency.min(plan.connections as f64 / measured.per_sec(measured.requests())),
            bytes_per_sec: measured.per_sec(measured.bytes_sent),
            is_rate_limited,
            slow_sync: syncs.filter_map(|syncs| syncs.quantile_seconds(0.99)).fold(0.0, f64::max),
            failure: measured.most_frequent_kind().unwrap_or_default().to_owned(),
            refusal: refusal.map(|(kind, _)| kind.clone()).unwrap_or_default(),
        }
    }

    /// The same, where members were absent or gave no metrics.
    pub fn lacking(self, absence: Option<String>, unread: usize) -> Self {
        Self { absence, unread, ..self }
    }
}

fn limit(part: Part, evidence: String, advice: &'static str) -> Option<Limit> {
    Some(Limit { part, evidence, advice })
}

pub fn name(offer: &Offer, nodes: &[NodeLoad]) -> Limit {
    let found = by_absence(offer)
        .or_else(|| by_archive(nodes))
        .or_else(|| by_refusal(offer))
        .or_else(|| by_leaders_log(nodes))
        .or_else(|| by_searches(offer, nodes))
        .or_else(|| by_busy_part(offer, nodes))
        .or_else(|| by_incident(offer, nodes))
        .or_else(|| {
            by_time(offer, nodes).map(|found| instead_of_link(&found, offer, nodes).unwrap_or(found))
        });
    found.unwrap_or_else(|| Limit {
        part: Part::Unknown,
        evidence: if nodes.is_empty() {
            "no metrics could be read"
        } else {
            "the metrics show no bottleneck"
        }
        .to_owned(),
        advice: "run `scribe health`, and set --url to the members' addresses instead of a load balancer",
    })
}

/// Whatever else the metrics show may follow from an absence.
fn by_absence(offer: &Offer) -> Option<Limit> {
    limit(
        Part::Unknown,
        offer.absence.clone()?,
        "run `scribe health`, bring every member back, and check again",
    )
}

/// The members' metrics time only writes, so they cannot explain a search.
fn by_searches(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    let evidence = "the writes kept their bounds, but the searches did not".to_owned();
    limit(Part::Unknown, evidence, "narrow --query, lower --query-rate, or give the node more cores")
        .filter(|_| offer.are_only_searches_slow && nodes.iter().all(|node| node.backlog().is_none()))
}

/// No metric measures a link: it is blamed for the time that nothing else explains. A node that waits for a core loses such time,
/// too, and so may a member without metrics.
fn instead_of_link(found: &Limit, offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    let time = Some(&found.evidence).filter(|_| found.part == Part::Link)?;
    if let Some(node) = nodes.iter().find(|node| !node.is_learner && node.machine_busy >= MACHINE_FULL) {
        let (name, percent, cores) = (node.name(), node.machine_busy * 100.0, node.cpu_cores);
        let evidence = format!(
            "the machine of {name} was {percent:.0}% busy, and the node got {cores:.1} cores of it; {time}"
        );
        return limit(Part::Cpu, evidence, "keep other work off the members' machines, and check again");
    }
    let evidence = format!("{time}; but {} gave no metrics", counted(offer.unread, "member"));
    limit(Part::Unknown, evidence, "run the check where every member's metrics can be read")
        .filter(|_| offer.unread > 0)
}

/// An archive that falls behind takes less than the node has acknowledged, so no other limit is lower.
pub fn by_archive(nodes: &[NodeLoad]) -> Option<Limit> {
    let evidence = nodes.iter().filter(|node| node.backlogs.is_tiered).find_map(NodeLoad::archive_backlog)?;
    let advice = "see `scribe status` for errors of the archive. Without any, raise storage.segment_size on every member, or use a \
         nearer or faster store";
    limit(Part::Archive, evidence, advice)
}

fn by_refusal(offer: &Offer) -> Option<Limit> {
    if offer.is_rate_limited || offer.refusal.contains("rate-limited") || offer.refusal.starts_with("429") {
        let advice = "raise security.rate_limit or limits.max_requests_per_client_per_sec";
        return limit(Part::Setting, "a node's rate limit throttled this client".to_owned(), advice);
    }
    let evidence = format!("requests were refused with {}", offer.refusal);
    match offer.refusal.split_once(' ')? {
        ("413", _) => {
            limit(Part::Setting, evidence, "raise limits.max_batch_request_bytes, or lower --batch")
        }
        ("401" | "403", _) => limit(
            Part::Setting,
            evidence,
            "use an API key (--api-key-file or SCRIBE_API_KEY) that may write the stream and has the grant monitor",
        ),
        (status, _) if status.starts_with('4') => {
            limit(Part::Unknown, evidence, "fix the error that the server reported")
        }
        (_, "disk-full") => limit(Part::Disk, evidence, "free space on the members' disks"),
        _ => None,
    }
}

/// Commits do not wait for a leader's slow disk, so no time of a request points to it. The leader may have handed over since.
fn by_leaders_log(nodes: &[NodeLoad]) -> Option<Limit> {
    let is_behind = |node: &&NodeLoad| {
        node.is_log_behind() || !node.is_leader && node.backlog().is_some() && node.disk_busy >= DISK_FULL
    };
    disk(nodes.iter().filter(|node| node.is_leader || node.was_leader).find(is_behind)?, nodes)
}

/// The node with the highest figure among those that a write has to wait for: the leader, those that take the load, and
/// the quickest followers that make a quorum.
fn worst(nodes: &[NodeLoad], figure: impl Fn(&NodeLoad) -> f64) -> Option<&NodeLoad> {
    let voters = nodes.iter().filter(|node| !node.is_learner);
    let mut followers: Vec<&NodeLoad> = voters.clone().filter(|node| !node.is_leader).collect();
    followers.sort_by(|a, b| figure(a).total_cmp(&figure(b)));
    followers.truncate(voters.count() / 2);
    let needed = nodes.iter().filter(|node| node.is_leader || node.takes_load).chain(followers);
    needed.max_by(|a, b| figure(a).total_cmp(&figure(b)))
}

fn by_busy_part(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    const THREADS: &str = "raise --threads or --batch, or run the generator on a machine of its own";
    if offer.cpu_busy >= CPU_FULL {
        let evidence = format!("this program's threads were {:.0}% busy", offer.cpu_busy * 100.0);
        return limit(Part::Generator, evidence, THREADS);
    }
    // A busy machine delays a sync by a few milliseconds, and does not explain these.
    let slow_disk = worst(nodes, |node| node.sync_secs)
        .filter(|node| node.sync_secs >= SLOW_SYNC_SECS && node.cpu_cores < CPU_FULL);
    if let Some(node) = slow_disk.filter(|node| waits_for_disk(node, nodes)) {
        return disk(node, nodes);
    }
    if let Some(node) = worst(nodes, |node| node.cpu_busy).filter(|node| node.cpu_busy >= CPU_FULL) {
        let (url, percent, cores) = (&node.url, node.cpu_busy * 100.0, node.cpu_cores);
        let evidence = format!("{url} had its CPU {percent:.0}% busy, and used {cores:.1} cores itself");
        return limit(Part::Cpu, evidence, MORE_CORES);
    }
    let competes = |node: &&NodeLoad| node.machine_busy >= MACHINE_FULL && node.cpu_cores >= COMPETING_CORES;
    if let Some(node) = nodes.iter().filter(|node| !node.is_learner).find(competes) {
        let (name, percent, cores) = (node.name(), node.machine_busy * 100.0, node.cpu_cores);
        let evidence =
            format!("the machine of {name} was {percent:.0}% busy, and the node used {cores:.1} cores of it");
        return limit(Part::Cpu, evidence, MORE_CORES);
    }
    if offer.late > offer.p99_max / 2.0 && offer.late > offer.service {
        return limit(
            Part::Generator,
            format!("this program sent up to {} late", seconds(offer.late)),
            THREADS,
        );
    }
    let node = worst(nodes, |node| node.disk_busy + f64::from(u8::from(node.has_backpressure)))?;
    let is_queued = nodes.iter().any(|node| node.batch_secs > 4.0 * node.replicate_secs);
    if is_queued && node.sync_secs < QUICK_SYNC_SECS && node.bytes_per_sync < SMALL_SYNC_BYTES {
        return None;
    }
    if node.has_backpressure || waits_for_disk(node, nodes) { disk(node, nodes) } else { None }
}

/// With group commit, slow syncs keep the log busy at any rate. They are the limit only if commits wait for them.
fn waits_for_disk(node: &NodeLoad, nodes: &[NodeLoad]) -> bool {
    let commit_secs = nodes.iter().map(|node| node.replicate_secs).fold(0.0, f64::max);
    node.disk_busy >= DISK_FULL && SYNCS_PER_COMMIT * node.sync_secs >= commit_secs
}

/// A failure or a pause has spoiled a run that was otherwise quick.
fn by_incident(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    const LOOK: &str = "run `scribe health`, and look into the members' logs for elections and slow requests";
    if ["connect", "no-quorum", "unavailable"].iter().any(|word| offer.failure.contains(word)) {
        return limit(
            Part::Unknown,
            format!("no bottleneck found, but requests failed with {}", offer.failure),
            LOOK,
        );
    }
    // A long pause raises the mean, but not the median.
    let is_uneven = offer.median > 0.0 && 10.0 * offer.median < offer.latency.min(offer.p99_max);
    if !offer.failure.is_empty() || 4.0 * offer.latency > offer.p99_max && !is_uneven || nodes.is_empty() {
        return None;
    }
    if 2.0 * offer.slow_sync > offer.p99_max {
        let evidence =
            format!("most requests were quick, but p99 of the log's syncs is {}", seconds(offer.slow_sync));
        return limit(Part::Disk, evidence, "use a disk with steadier latency, and keep other work off it");
    }
    limit(Part::Unknown, "most requests were quick, but a few were delayed by a pause".to_owned(), LOOK)
}

fn disk(node: &NodeLoad, nodes: &[NodeLoad]) -> Option<Limit> {
    let others = nodes.iter().filter(|other| other.url != node.url);
    let (alike, better): (Vec<_>, Vec<_>) =
        others.partition(|other| 2.0 * other.sync_secs >= node.sync_secs || other.is_log_behind());
    let mut evidence = format!(
        "the log of {} was being written {:.0}% of the time, at {}/s; a sync took {} for {}{}",
        node.name(),
        node.disk_busy * 100.0,
        bytes(node.log_bytes_per_sec as u64),
        seconds(node.sync_secs),
        bytes(node.bytes_per_sync as u64),
        if node.has_backpressure { "; writes waited for sealing" } else { "" }
    );
    if !alike.is_empty() {
        let names: Vec<String> = alike.into_iter().map(NodeLoad::name).collect();
        evidence += &format!("; also slow: {}", names.join(", "));
    }
    // A disk whose bandwidth is used up leaves a backlog, or makes commits so slow that the node sends it less.
    let is_queued = |node: &NodeLoad| {
        node.batch_secs > node.replicate_secs && node.replicate_secs < THROTTLED_COMMIT_SECS
    };
    let advice = match node.sync_secs >= SLOW_SYNC_SECS
        && node.backlog().is_none()
        && nodes.iter().any(is_queued)
    {
        true => LARGER_SYNCS,
        false if node.is_leader && !better.is_empty() => {
            "give this member a disk like the others'; until then, make another member the leader with `scribe member transfer`"
        }
        false => {
            "use a faster disk. To see whether a setting helps, run `scribe-loadgen tune --connections 24` on that disk; add --spawn 3 for a cluster"
        }
    };
    limit(Part::Disk, evidence, advice)
}

fn by_time(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    if offer.latency > 1.5 * offer.service && 1.5 * offer.service < offer.p99_max {
        let (connections, service) = (offer.connections, seconds(offer.service));
        let evidence = format!(
            "requests waited for this program's {}; an answer took {service}",
            counted(connections, "connection")
        );
        return limit(Part::Generator, evidence, "raise --connections or --batch");
    }
    let loaded = nodes.iter().filter(|node| node.takes_load && node.request_secs > 0.0);
    let node = loaded.max_by(|a, b| a.request_secs.total_cmp(&b.request_secs))?;
    let NodeLoad { url, batch_secs, replicate_secs, ingest_secs, entries_in_flight, .. } = node;
    let in_pipeline = batch_secs + replicate_secs;
    let before_admission = node.request_secs - ingest_secs - in_pipeline;
    // A body that arrives slowly stays in `ingest`.
    // Quick refusals lower the node's mean, which then says nothing about the time outside it.
    let outside = if offer.refusal.is_empty() { (offer.service - node.request_secs).max(0.0) } else { 0.0 };
    let on_the_way = outside + ingest_secs;
    if on_the_way > in_pipeline.max(before_admission) {
        let (time, sent) = (seconds(on_the_way), bytes(offer.bytes_per_sec as u64));
        let evidence = format!("a request spent {time} between this program and {url}, at {sent}/s");
        return limit(
            Part::Link,
            evidence,
            "run the generator where your senders are, and let them compress their requests",
        );
    }
    if before_admission > in_pipeline && *entries_in_flight < 1.5 {
        let evidence = format!("a request waited {} for admission to {url}", seconds(before_admission));
        return limit(
            Part::Setting,
            evidence,
            "raise the rate limit in security.rate_limit or limits.max_requests_per_client_per_sec, or else pipeline.ingest_bytes_max",
        );
    }
    let waited = format!("a request waited {} in {url} for its batch", seconds(*batch_secs));
    if batch_secs > replicate_secs && *entries_in_flight < 0.5 {
        return limit(
            Part::Setting,
            format!("{waited}, mostly with nothing in flight"),
            "lower pipeline.batch_linger",
        );
    }
    let slowest_disk = worst(nodes, |node| node.sync_secs)?;
    let is_disk_bound = SYNCS_PER_COMMIT * slowest_disk.sync_secs >= *replicate_secs;
    let is_one_at_a_time = *entries_in_flight < 1.2 && *replicate_secs < THROTTLED_COMMIT_SECS;
    if *batch_secs > 4.0 * replicate_secs && (is_one_at_a_time || is_disk_bound || nodes.len() == 1) {
        let evidence = format!("{waited}, with {entries_in_flight:.1} entries in flight");
        let advice =
            "raise pipeline.inflight_entries_max, pipeline.batch_bytes_max or pipeline.batch_ops_max";
        return limit(Part::Setting, evidence, advice);
    }
    if is_disk_bound {
        return disk(slowest_disk, nodes);
    }
    let sent = nodes.iter().map(|node| node.peer_bytes_per_sec).fold(0.0, f64::max);
    let evidence = format!(
        "a commit took {} between the members, of which a sync is {}; a member sent {}/s",
        seconds(*replicate_secs),
        seconds(slowest_disk.sync_secs),
        bytes(sent as u64)
    );
    let advice = "use faster or shorter links between the members, and keep wal.compression on";
    limit(Part::Link, evidence, advice).filter(|_| nodes.len() > 1 || sent > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit of an idle cluster of three, whose first node leads and takes the load, after a change.
    fn part(change: impl FnOnce(&mut Offer, &mut [NodeLoad])) -> Part {
        let idle = NodeLoad { cpu_busy: 0.2, disk_busy: 0.1, sync_secs: 0.001, ..NodeLoad::default() };
        let leader = NodeLoad {
            is_leader: true,
            takes_load: true,
            request_secs: 0.004,
            batch_secs: 0.001,
            replicate_secs: 0.003,
            entries_in_flight: 0.2,
            ..idle.clone()
        };
        let mut nodes = [leader, idle.clone(), idle];
        let mut offer = Offer { p99_max: 0.1, latency: 0.005, service: 0.005, ..Offer::default() };
        change(&mut offer, &mut nodes);
        name(&offer, &nodes).part
    }

    fn take(offer: &mut Offer, node: &mut NodeLoad, [batch, replicate, in_flight]: [f64; 3]) {
        (node.batch_secs, node.replicate_secs, node.entries_in_flight) = (batch, replicate, in_flight);
        node.request_secs = batch + replicate;
        (offer.latency, offer.service) = (node.request_secs, node.request_secs);
    }

    #[test]
    fn each_cause_is_named() {
        assert_eq!(part(|_, nodes| (nodes[0].disk_busy, nodes[0].sync_secs) = (0.99, 0.1)), Part::Disk);
        assert_eq!(part(|_, nodes| (nodes[0].disk_busy, nodes[0].cpu_busy) = (0.9, 0.95)), Part::Cpu);
        assert_eq!(part(|offer, _| offer.cpu_busy = 0.97), Part::Generator);
        assert_eq!(part(|offer, _| offer.latency = 3.0), Part::Generator);
        assert_eq!(part(|offer, _| (offer.latency, offer.service) = (0.2, 0.2)), Part::Link);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [6.0, 3.0, 4.0])), Part::Link);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [2.0, 0.03, 1.0])), Part::Setting);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [0.3, 0.003, 0.01])), Part::Setting);
        assert_eq!(part(|offer, _| offer.refusal = "503 rate-limited".to_owned()), Part::Setting);
        assert_eq!(part(|offer, _| offer.failure = "503 no-quorum".to_owned()), Part::Unknown);
        assert_eq!((part(|_, _| {}), part(|offer, _| offer.slow_sync = 0.2)), (Part::Unknown, Part::Disk));
        let far_with_slow_syncs = part(|offer, nodes| {
            (nodes[0].disk_busy, nodes[0].sync_secs) = (0.9, 0.014);
            take(offer, &mut nodes[0], [0.01, 0.12, 6.0]);
        });
        assert_eq!(far_with_slow_syncs, Part::Link);
        assert_eq!(name(&Offer::default(), &[]).part, Part::Unknown);
    }

    #[test]
    fn no_link_is_blamed_for_what_was_not_seen_or_has_another_cause() {
        type Change = fn(&mut Offer, &mut [NodeLoad]);
        let slow: [Change; 2] = [
            |offer, _| (offer.latency, offer.service) = (0.2, 0.2),
            |offer, nodes| take(offer, &mut nodes[0], [6.0, 3.0, 4.0]),
        ];
        let causes: [(Change, Part); 5] = [
            (|_, _| {}, Part::Link),
            (|offer, _| offer.absence = Some("member 2 was absent".to_owned()), Part::Unknown),
            (|offer, _| offer.unread = 1, Part::Unknown),
            (|offer, _| offer.are_only_searches_slow = true, Part::Unknown),
            (|_, nodes| nodes[1].machine_busy = 1.0, Part::Cpu),
        ];
        for slow in slow {
            for (cause, expected) in causes {
                assert_eq!(
                    part(|offer, nodes| [slow, cause].iter().for_each(|change| change(offer, nodes))),
                    expected
                );
            }
        }
    }

    #[test]
    fn a_follower_counts_only_if_the_quorum_needs_it() {
        for (busy, expected) in [(1..2, Part::Link), (1..3, Part::Disk)] {
            let found = part(|offer, nodes| {
                take(offer, &mut nodes[0], [0.1, 0.2, 4.0]);
                nodes[busy].iter_mut().for_each(|node| (node.disk_busy, node.sync_secs) = (1.0, 0.1));
            });
            assert_eq!(found, expected);
        }
    }

    /// Such a cluster was called good, and after a longer run a setting was blamed.
    #[test]
    fn a_leaders_slow_disk_is_the_limit_also_after_it_has_handed_over() {
        for has_handed_over in [false, true] {
            let found = part(|offer, nodes| {
                (nodes[0].disk_busy, nodes[0].log_behind_secs, nodes[0].was_leader) = (1.0, 9.0, true);
                (nodes[0].is_leader, nodes[1].is_leader) = (!has_handed_over, has_handed_over);
                (nodes[0].request_secs, offer.latency, offer.service) = (3.0, 3.0, 3.0);
            });
            assert_eq!(found, Part::Disk);
        }
    }

    #[test]
    fn every_slow_disk_is_named_and_a_slow_leader_is_told_to_hand_over() {
        let node = |id, sync_secs| NodeLoad {
            url: format!("db{id}"),
            is_leader: id == 1,
            sync_secs,
            ..NodeLoad::default()
        };
        let nodes = [node(1, 0.001), node(2, 0.6), node(3, 0.5)];
        assert!(disk(&nodes[1], &nodes).unwrap().evidence.ends_with("also slow: db3"));
        let nodes = [NodeLoad { log_behind_secs: 4.0, ..node(1, 0.6) }, node(2, 0.001), node(3, 0.001)];
        assert!(name(&Offer::default(), &nodes).advice.contains("member transfer"));
    }

    #[test]
    fn larger_syncs_are_advised_only_where_requests_queue_for_slow_ones() {
        let advice = |[batch_secs, replicate_secs, log_behind_secs]: [f64; 3]| {
            let node = NodeLoad {
                sync_secs: 0.1,
                batch_secs,
                replicate_secs,
                log_behind_secs,
                ..NodeLoad::default()
            };
            disk(&node, std::slice::from_ref(&node)).unwrap().advice == LARGER_SYNCS
        };
        let cases = [[2.0, 0.2, 0.1], [0.0, 0.1, 0.0], [6.0, 4.0, 1.0], [2.0, 0.2, 9.0]];
        assert_eq!(cases.map(advice), [true, false, false, false]);
    }
}
