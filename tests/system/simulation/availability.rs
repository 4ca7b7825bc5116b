//! Slow is a failure, too: hanging disks, an absent archive and distant members, with the default timeouts.
//!
//! While a healthy majority exists, writes resume within a bound; a member that cannot serve does not say that it can.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use scribe_ledger::{
    api::NodeView,
    config::Config,
    env::Io,
    error::{Code, Result},
    node::{Node, Reason},
    raft::Consistency,
    sim::{self, SimIo},
    state::batch::Draft,
    types::Seq,
};
use support::{
    sim::{Cluster, for_each_seed},
    way::{Behind, Call, Way},
};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// From a fault to writes that flow again, under a healthy leader.
const BOUND: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct ArchiveAway(SimIo);

impl Way for ArchiveAway {
    fn disk(&self, _: &Path) -> &dyn Io {
        &self.0
    }

    fn pass<T>(&self, call: Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        // A new ledger has to see that the archive is empty.
        if call.changes() && path.starts_with("/ledger/archive") {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            make()
        }
    }
}

async fn start(seed: u64, count: u64, round_trip_ms: u64) -> Cluster {
    let cluster = Cluster::new(seed, count);
    let is_archive_away = cluster.rng.one_in(2);
    // A purge holds consensus up until it is on disk, which is another way to hang.
    let keep_bytes = [0, 64 << 20][cluster.rng.below(2) as usize];
    cluster.network.set_round_trip(Duration::from_millis(round_trip_ms));
    let cluster = cluster.with(|machine| {
        machine.config.consensus = Config::default().consensus;
        machine.keep_log_for_followers(keep_bytes);
        machine.config.wal.keep_bytes = keep_bytes.max(8 << 10);
        machine.config.storage.tiering.enable_auto_archival = is_archive_away;
        machine.io = Arc::new(Behind::new(ArchiveAway(machine.disk.clone())));
    });
    let mut cluster = cluster.start().await;
    cluster.tend_until_settled().await;
    cluster
}

async fn put(node: &Node, value: &str) -> Result<Seq> {
    let mut draft = Draft::new();
    draft.put(b"key", value.as_bytes())?;
    let answer = timeout(BOUND, node.ingest().permit(0)?.submit(draft)).await;
    Ok(answer.expect("every write gets an answer")?.first_seq)
}

async fn write(cluster: &mut Cluster, at: usize) -> Result<()> {
    let value = format!("{:0400}", cluster.rng.below(u64::MAX));
    let seq = put(&cluster[at], &value).await?;
    cluster.answered.insert(value, seq);
    Ok(())
}

async fn assert_serves(cluster: &mut Cluster, at: usize) {
    write(cluster, at).await.unwrap();
    cluster[at].reader().barrier(Consistency::Linearizable).await.unwrap();
    cluster[at].info().healthy().unwrap();
}

async fn assert_stalled(node: &Node) {
    assert!(node.info().healthy().is_err());
    assert_eq!(node.info().writes().unwrap_err().reason, Reason::Stalled);
    assert_eq!(put(node, "refused").await.unwrap_err().code(), Code::Unavailable);
    assert!(node.reader().newest(b"key").unwrap().is_some(), "stale reads are served");
}

#[test]
fn a_minority_of_hanging_disks_is_reported_and_stops_nobody_else() {
    for_each_seed(24, |seed| {
        sim::runtime(seed).block_on(async {
            let count = if seed % 4 == 3 { 5 } else { 3 };
            let mut cluster = start(seed, count, [0, 110, 250][seed as usize % 3]).await;
            for _ in 0..3 + cluster.rng.below(30) {
                write(&mut cluster, 0).await.unwrap();
            }
            let first = if cluster.rng.one_in(4) { cluster.follower() } else { cluster.leader().unwrap() };
            let members: Vec<_> = (0..count as usize).map(|n| (first + n) % count as usize).collect();
            let (hanging, healthy) = members.split_at(members.len() / 2);
            hanging.iter().for_each(|at| cluster.machines[*at].log_hangs.store(true, Relaxed));
            let began = Instant::now();
            while began.elapsed() < BOUND {
                let _ = write(&mut cluster, healthy[0]).await;
                sleep(SECOND / 5).await;
            }
            assert!(began.elapsed() < BOUND + SECOND, "a write still waited");
            assert!(healthy.contains(&cluster.leader().unwrap()));
            for at in healthy {
                assert_serves(&mut cluster, *at).await;
            }
            for at in hanging {
                assert_stalled(&cluster[*at]).await;
                assert_ne!(cluster[*at].info().status().role, "leader");
                for consistency in [Consistency::Lease, Consistency::Linearizable] {
                    timeout(SECOND, cluster[*at].reader().barrier(consistency)).await.unwrap().unwrap_err();
                }
                let seen = cluster[healthy[0]].info().members().swap_remove(*at);
                assert_eq!(seen.healthy, Some(false));
                assert!(seen.last_contact_ms.unwrap() < 2_000);
                cluster.machines[*at].log_hangs.store(false, Relaxed);
            }
            cluster.tend_until_settled().await;
            for at in hanging {
                assert_serves(&mut cluster, *at).await;
            }
            cluster.tend_until_settled().await;
            cluster.check();
        });
    });
}

#[test]
fn when_all_disks_hang_no_write_is_acknowledged_and_all_recover() {
    for count in [1, 3] {
        sim::runtime(count).block_on(async {
            let mut cluster = start(count, count, 0).await;
            let leader = cluster.leader().unwrap();
            assert_serves(&mut cluster, leader).await;
            cluster.wait_settled().await;
            cluster.machines.iter().for_each(|machine| machine.log_hangs.store(true, Relaxed));
            assert_eq!(write(&mut cluster, leader).await.unwrap_err().code(), Code::OutcomeUnknown);
            join_all(cluster.running().map(assert_stalled)).await;
            cluster.machines.iter().for_each(|machine| machine.log_hangs.store(false, Relaxed));
            sleep(BOUND).await;
            assert_serves(&mut cluster, leader).await;
            cluster.wait_settled().await;
            cluster.check();
        });
    }
}

#[test]
fn a_slow_disk_that_always_has_work_is_not_stalled() {
    sim::runtime(1).block_on(async {
        let cluster = start(1, 1, 0).await;
        let hangs = &cluster.machines[0].log_hangs;
        let load = async {
            loop {
                put(&cluster[0], "load").await.unwrap();
            }
        };
        let crawl = async {
            for _ in 0..5 {
                hangs.store(true, Relaxed);
                sleep(SECOND * 4).await;
                cluster[0].info().healthy().unwrap();
                hangs.store(false, Relaxed);
                sleep(SECOND / 20).await;
            }
        };
        tokio::select! {
            biased;
            () = crawl => {}
            () = load => {}
        }
    });
}

/// At 110 ms no heartbeat was answered in time, and at 150 ms the founder gave up.
#[test]
fn distant_members_found_a_cluster_keep_their_leader_and_replace_a_lost_one() {
    for_each_seed(18, |seed| {
        sim::runtime(seed).block_on(async {
            let mut cluster = start(seed, 3, [110, 150, 250][seed as usize % 3]).await;
            assert!(cluster.running().all(|node| node.info().settings().is_some()));
            let term = cluster[0].info().positions().term;
            for at in 0..3 {
                sleep(SECOND * 4).await;
                cluster[at].reader().barrier(Consistency::Linearizable).await.unwrap();
                assert_serves(&mut cluster, at).await;
            }
            assert_eq!(cluster[0].info().positions().term, term);

            let (leader, other) = (cluster.leader().unwrap(), cluster.follower());
            match cluster.rng.one_in(2) {
                true => cluster.cut_off(leader),
                false => cluster.network.pause(leader as u64 + 1, BOUND),
            }
            let began = Instant::now();
            write(&mut cluster, other).await.unwrap();
            assert!(began.elapsed() < BOUND / 2, "{:?}", began.elapsed());
            assert!(cluster[leader].info().healthy().is_err());
            assert!(cluster[other].info().members()[leader].last_contact_ms.unwrap() > 500);
            cluster.network.heal();
            cluster.tend_until_settled().await;
            cluster.check();
        });
    });
}
