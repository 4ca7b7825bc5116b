//! Names what kept a cluster from taking a load. Pure.
//!
//! A part that is busy all the time is the limit. If none is, the limit is where a request spends most of its time.

use std::time::Duration;

use super::members::NodeLoad;
use crate::{
    measured::Measured,
    report::units::{bytes, seconds},
    run::Plan,
};

/// A processor that is busy for this share of the time has nothing left.
const CPU_FULL: f64 = 0.85;
/// The same for the log's disk, which sealing uses meanwhile.
const DISK_FULL: f64 = 0.7;
/// With syncs this quick and this small, the disk would take more bytes in each.
const QUICK_SYNC_SECS: f64 = 0.002;
const SMALL_SYNC_BYTES: f64 = 128e3;
/// Commits that take longer than this have made the node put fewer entries in flight.
const THROTTLED_COMMIT_SECS: f64 = 1.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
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
    service: f64,
    bytes_per_sec: f64,
    /// The most frequent refusal, such as `429 rate-limited`.
    refusal: String,
}

impl Offer {
    pub fn of(plan: &Plan, measured: &Measured, p99_max: Duration) -> Self {
        let latency = measured.writes.as_ref().map_or(0.0, |writes| writes.latency_us.mean() / 1e6);
        let late_us = measured.plan.get("sent_late_us").and_then(|late| late["p99"].as_f64());
        let refusal = measured.refused.iter().max_by_key(|(_, count)| **count);
        Self {
            p99_max: p99_max.as_secs_f64(),
            cpu_busy: measured.client_cpu_cores.unwrap_or(0.0) / plan.threads as f64,
            late: late_us.unwrap_or(0.0) / 1e6,
            connections: plan.connections,
            latency,
            service: latency.min(plan.connections as f64 / measured.per_sec(measured.requests())),
            bytes_per_sec: measured.per_sec(measured.bytes_sent),
            refusal: refusal.map(|(kind, _)| kind.clone()).unwrap_or_default(),
        }
    }
}

fn limit(part: Part, evidence: String, advice: &'static str) -> Option<Limit> {
    Some(Limit { part, evidence, advice })
}

pub fn name(offer: &Offer, nodes: &[NodeLoad]) -> Limit {
    let found = by_refusal(offer).or_else(|| by_busy_part(offer, nodes)).or_else(|| by_time(offer, nodes));
    found.unwrap_or_else(|| Limit {
        part: Part::Unknown,
        evidence: "the metrics show no part that is busy or slow".to_owned(),
        advice: "run `scribe health`, and give --url the addresses of the members instead of a load balancer's",
    })
}

fn by_refusal(offer: &Offer) -> Option<Limit> {
    let evidence = format!("requests were refused with {}", offer.refusal);
    match offer.refusal.split_once(' ')? {
        ("429", _) => limit(
            Part::Setting,
            evidence,
            "raise security.rate_limit or limits.max_requests_per_client_per_sec",
        ),
        ("413", _) => {
            limit(Part::Setting, evidence, "raise limits.max_batch_request_bytes, or lower --batch")
        }
        ("401" | "403", _) => limit(
            Part::Setting,
            evidence,
            "give --api-key-file or SCRIBE_API_KEY a key that may write the stream and has the grant monitor",
        ),
        (_, "disk-full") => limit(Part::Disk, evidence, "free space on the members' disks"),
        _ => None,
    }
}

/// The node with the highest figure among those that a write has to wait for: the leader, those that take the load, and
/// the quickest followers that make a quorum.
fn worst(nodes: &[NodeLoad], figure: impl Fn(&NodeLoad) -> f64) -> Option<&NodeLoad> {
    let mut followers: Vec<&NodeLoad> = nodes.iter().filter(|node| !node.is_leader).collect();
    followers.sort_by(|a, b| figure(a).total_cmp(&figure(b)));
    followers.truncate(nodes.len() / 2);
    let needed = nodes.iter().filter(|node| node.is_leader || node.takes_load).chain(followers);
    needed.max_by(|a, b| figure(a).total_cmp(&figure(b)))
}

fn by_busy_part(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    const THREADS: &str = "raise --threads or --batch, or run the generator on a machine of its own";
    if offer.cpu_busy >= CPU_FULL {
        let evidence = format!("this program's threads were {:.0}% busy", offer.cpu_busy * 100.0);
        return limit(Part::Generator, evidence, THREADS);
    }
    // Of an older node only the cores in use are known, and one of them may be its only worker.
    let cpu_busy = |node: &NodeLoad| {
        node.cpu_busy.unwrap_or(if node.disk_busy < DISK_FULL { node.cpu_cores } else { 0.0 })
    };
    if let Some(node) = worst(nodes, cpu_busy).filter(|node| cpu_busy(node) >= CPU_FULL) {
        let (url, percent, cores) = (&node.url, cpu_busy(node).min(1.0) * 100.0, node.cpu_cores);
        let evidence = format!("{url} had its CPU {percent:.0}% busy, and used {cores:.1} cores itself");
        let advice = "give the node more cores of its own, or send larger requests; if it has idle cores, raise node.worker_threads";
        return limit(Part::Cpu, evidence, advice);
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
    (node.disk_busy >= DISK_FULL || node.has_backpressure).then(|| disk(node))?
}

fn disk(node: &NodeLoad) -> Option<Limit> {
    let evidence = format!(
        "the log of {} was being written {:.0}% of the time, at {}/s; a sync took {} for {}{}",
        node.url,
        node.disk_busy * 100.0,
        bytes(node.log_bytes_per_sec as u64),
        seconds(node.sync_secs),
        bytes(node.bytes_per_sync as u64),
        if node.has_backpressure { "; writes waited for sealing" } else { "" }
    );
    let advice = "use a faster disk, or run `scribe-loadgen tune` on this one: larger batches and wal.compression make a sync carry more";
    limit(Part::Disk, evidence, advice)
}

fn by_time(offer: &Offer, nodes: &[NodeLoad]) -> Option<Limit> {
    if offer.latency > 1.5 * offer.service && 1.5 * offer.service < offer.p99_max {
        let (connections, service) = (offer.connections, seconds(offer.service));
        let evidence =
            format!("requests waited for this program's {connections} connections; an answer took {service}");
        return limit(Part::Generator, evidence, "raise --connections or --batch");
    }
    let loaded = nodes.iter().filter(|node| node.takes_load && node.request_secs > 0.0);
    let node = loaded.max_by(|a, b| a.request_secs.total_cmp(&b.request_secs))?;
    let NodeLoad { url, batch_secs, replicate_secs, ingest_secs, entries_in_flight, .. } = node;
    let in_pipeline = batch_secs + replicate_secs;
    let before_admission = node.request_secs - ingest_secs - in_pipeline;
    // A body that arrives slowly stays in `ingest`.
    let on_the_way = (offer.service - node.request_secs).max(0.0) + ingest_secs;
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
        let evidence = format!("a request waited {} for room in {url}", seconds(before_admission));
        return limit(Part::Setting, evidence, "raise pipeline.ingest_bytes_max");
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
    let is_disk_bound = 4.0 * slowest_disk.sync_secs >= *replicate_secs;
    let is_one_at_a_time = *entries_in_flight < 1.2 && *replicate_secs < THROTTLED_COMMIT_SECS;
    if *batch_secs > 4.0 * replicate_secs && (is_one_at_a_time || is_disk_bound || nodes.len() == 1) {
        let evidence = format!("{waited}, with {entries_in_flight:.1} entries in flight");
        let advice =
            "raise pipeline.inflight_entries_max, pipeline.batch_bytes_max or pipeline.batch_ops_max";
        return limit(Part::Setting, evidence, advice);
    }
    if is_disk_bound {
        return disk(slowest_disk);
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
        let idle = NodeLoad { cpu_busy: Some(0.2), disk_busy: 0.1, sync_secs: 0.001, ..NodeLoad::default() };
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
        assert_eq!(part(|_, nodes| (nodes[0].disk_busy, nodes[0].cpu_busy) = (0.9, Some(0.95))), Part::Cpu);
        assert_eq!(part(|offer, _| offer.cpu_busy = 0.97), Part::Generator);
        assert_eq!(part(|offer, _| offer.latency = 3.0), Part::Generator);
        assert_eq!(part(|offer, _| (offer.latency, offer.service) = (0.2, 0.2)), Part::Link);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [6.0, 3.0, 4.0])), Part::Link);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [2.0, 0.03, 1.0])), Part::Setting);
        assert_eq!(part(|offer, nodes| take(offer, &mut nodes[0], [0.3, 0.003, 0.01])), Part::Setting);
        assert_eq!(part(|offer, _| offer.refusal = "429 rate-limited".to_owned()), Part::Setting);
        assert_eq!(name(&Offer::default(), &[]).part, Part::Unknown);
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
}
