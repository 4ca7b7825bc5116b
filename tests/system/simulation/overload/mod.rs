//! After any burst, outage or full disk, a node that is offered less than its capacity returns to acknowledging all of it.
//!
//! Senders have a request due at fixed times, and repeat each until it is acknowledged. Once the trouble and its backlog have had
//! their time, every request has to be acknowledged at the first try, and the node may no longer shed.

mod requests;
mod scene;
mod site;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use scribe_ledger::{
    api::{InProcess, NodeView},
    pipeline::ingest::Ingest,
    raft::Sabotage,
    sim,
};
use support::sim::for_all_seeds;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::{
    requests::Template,
    scene::{Scene, Trouble, VISIT},
    site::{Site, TENANTS, VISITOR},
};

/// For so long the recovered node is watched.
const WATCHED: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const VISITORS: u32 = 10;
const VISITOR_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A small request waits for the entries in flight, but not for the eight seconds of the line.
const SMALL_WAIT_MAX: Duration = Duration::from_secs(7);

/// In so many seeds every planted bug has to be found.
const SEEDS_MAX: u64 = 20;

/// What the senders and an operator have seen.
#[derive(Debug, Default)]
struct Seen {
    /// Requests that were due while the node was watched, and those of them that were acknowledged at the first try.
    offered: usize,
    acknowledged: usize,
    slowest_small: Duration,
    refused_small: usize,
    /// Whether the status has ever shown shedding.
    has_shed: bool,
    was_full: bool,
    /// Whether the node still shed, or refused all writes, while it was watched.
    is_unwell: bool,
}

#[derive(Clone)]
struct Sender {
    server: Arc<InProcess>,
    ingest: Ingest,
    request: Template,
    timeout: Duration,
    cancels: bool,
    seen: Arc<Mutex<Seen>>,
}

impl Sender {
    /// Whether one try is acknowledged in time.
    async fn attempt(&self) -> bool {
        let (server, request) = (self.server.clone(), self.request.clone());
        let mut sending = tokio::spawn(async move { request.send(&server).await });
        let answer = timeout(self.timeout, &mut sending).await;
        match answer {
            Ok(is_acknowledged) => return is_acknowledged.unwrap(),
            Err(_) if self.cancels => sending.abort(),
            // The listener does this when an HTTP/1.1 sender closes its connection.
            Err(_) => self.ingest.note_departure(),
        }
        false
    }

    /// Sends the requests that are due at these times, one after the other. Those from `watched_from` on get one try.
    async fn run(self, due: Vec<Instant>, watched_from: Instant) {
        for due in due {
            sleep_until(due).await;
            if due >= watched_from {
                let is_acknowledged = self.attempt().await;
                self.seen.lock().acknowledged += usize::from(is_acknowledged);
                continue;
            }
            while !self.attempt().await {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn visit(self, from: Instant) {
        sleep_until(from).await;
        while from.elapsed() < VISIT {
            self.attempt().await;
            sleep(RETRY_AFTER / 10).await;
        }
    }

    async fn send_small_requests(self) {
        loop {
            sleep(RETRY_AFTER / 2).await;
            let began = Instant::now();
            let is_acknowledged = self.attempt().await;
            let seen = &mut *self.seen.lock();
            seen.refused_small += usize::from(!is_acknowledged);
            seen.slowest_small = seen.slowest_small.max(began.elapsed());
        }
    }
}

async fn play(scene: &Scene, seed: u64, sabotage: Sabotage) -> Seen {
    let site = Site::start(scene, seed, sabotage).await;
    let (node, rng, seen) = (&site.cluster[site.at], &site.cluster.rng, Arc::<Mutex<Seen>>::default());
    let sender_of = |tenant, bytes| Sender {
        server: site.server.clone(),
        ingest: node.ingest(),
        request: Template::new(tenant, scene.format, bytes, rng),
        timeout: scene.timeout,
        cancels: scene.cancels,
        seen: seen.clone(),
    };
    // The ledger has a record, and its archive is known, before the trouble begins.
    assert!(sender_of(TENANTS[0], 100).attempt().await);
    sleep(Duration::from_secs(5)).await;

    let (began, period) = (Instant::now(), scene.period());
    let watched = began + scene.recovered_after()..began + scene.recovered_after() + WATCHED;
    // Segments of a tiered node would pack equal requests into one.
    let kinds = if scene.trouble == Trouble::FullDisk { scene.senders } else { scene.tenants };
    let kinds =
        Vec::from_iter((0..kinds).map(|at| sender_of(TENANTS[at % scene.tenants], scene.request_bytes)));
    let mut senders = Vec::new();
    for (at, sender) in kinds.iter().cycle().take(scene.senders).enumerate() {
        let part = if scene.has_waves { 1.0 } else { (at + 1) as f64 / scene.senders as f64 };
        let later = (0..).map(|round| began + period.mul_f64(part) + period * round);
        let due = Vec::from_iter([began].into_iter().chain(later).take_while(|due| *due < watched.end));
        seen.lock().offered += due.iter().filter(|due| watched.contains(due)).count();
        senders.push(tokio::spawn(sender.clone().run(due, watched.start)));
    }
    match scene.trouble {
        Trouble::Burst => drop(tokio::spawn(sender_of(TENANTS[0], 500).send_small_requests())),
        Trouble::Visitors => {
            let visitor = Sender { timeout: VISITOR_TIMEOUT, ..sender_of(VISITOR, 20_000) };
            (0..VISITORS).for_each(|_| drop(tokio::spawn(visitor.clone().visit(began + period))));
        }
        Trouble::Herd | Trouble::FullDisk => {}
    }
    while Instant::now() < watched.end {
        site.set_outage(scene, began.elapsed() < scene.outage);
        sleep(Duration::from_secs(1)).await;
        let (writes, seen) = (node.info().status().writes, &mut *seen.lock());
        seen.has_shed |= writes.shedding;
        seen.was_full |= writes.reason == Some("disk-full");
        seen.is_unwell |= watched.contains(&Instant::now()) && (writes.shedding || !writes.accepted);
    }
    // The last requests have their usual time for an answer.
    let _ = timeout(Duration::from_secs(15), futures_util::future::join_all(senders)).await;
    std::mem::take(&mut *seen.lock())
}

/// Plays a seed. The error says how the property is broken.
fn check(trouble: Trouble, seed: u64, sabotage: Sabotage) -> Result<(), String> {
    let scene = Scene::draw(trouble, seed);
    let seen = sim::runtime(seed).block_on(play(&scene, seed, sabotage));
    assert!(seen.offered > 0 && seen.was_full == (trouble == Trouble::FullDisk), "{scene:?} {seen:?}");
    let broken = if seen.acknowledged < seen.offered || seen.is_unwell {
        "the node has not recovered"
    } else if seen.refused_small > 0 || seen.slowest_small > SMALL_WAIT_MAX {
        "small requests have waited behind large ones"
    } else if seen.has_shed && trouble == Trouble::Burst {
        "the node has shed although nobody timed out"
    } else {
        return Ok(());
    };
    Err(format!("{broken}: {scene:?} {seen:?}"))
}

fn recovers(trouble: Trouble, seeds: u64) {
    for_all_seeds(seeds, |seed| check(trouble, seed, Sabotage::default()).unwrap());
}

#[test]
fn a_node_recovers_from_a_burst() {
    recovers(Trouble::Burst, 2);
}

#[test]
fn a_node_recovers_from_a_herd_of_impatient_senders() {
    recovers(Trouble::Herd, 2);
}

#[test]
fn a_node_recovers_from_another_tenants_timeouts() {
    recovers(Trouble::Visitors, 2);
}

/// The window had shrunk to one request for each sync of a second, and never grew by enough for a second one.
#[test]
fn a_window_of_one_request_grows_again() {
    check(Trouble::Visitors, 123_482, Sabotage::default()).unwrap();
}

#[test]
fn a_node_recovers_from_a_full_disk() {
    recovers(Trouble::FullDisk, 1);
}

macro_rules! found {
    ($($name:ident by $trouble:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            let (trouble, sabotage) = (Trouble::$trouble, Sabotage { $name: true, ..Sabotage::default() });
            assert!((0..SEEDS_MAX).any(|seed| check(trouble, seed, sabotage).is_err()));
        })*
    };
}

found!(
    first_bytes_without_share by Burst,
    shed_while_refusing by Visitors,
    window_ignores_sync by Visitors,
    upload_singly_when_full by FullDisk,
    evict_singly_when_full by FullDisk,
);
