//! Whole members: cut off while the log goes on without them, and back.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use scribe_ledger::{
    env::Rng,
    sim::{self, Failure, Fault, Op, SimRng},
    state::batch::Draft,
};
use support::{
    sim::{Cluster, for_each_seed},
    wait::{STEP, holds_within},
};
use tokio::time::sleep;

use super::sealed;

const SEEDS: u64 = 30;

/// Three members whose leader keeps so many bytes of log for followers.
fn three(seed: u64, keep_bytes: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, 3).with(|machine| machine.keep_log_for_followers(keep_bytes));
    (cluster.excuses, cluster.patience) = (&["injected"], Duration::from_secs(120));
    cluster
}

async fn await_leader(cluster: &mut Cluster) -> usize {
    cluster.tend_until("a member leads", |cluster| cluster.leader().is_some()).await;
    cluster.leader().unwrap()
}

/// Begins writes, each an entry of its own, that nobody waits for.
fn begin_writes(cluster: &Cluster, at: usize, tag: &str, count: u64) -> Vec<tokio::task::JoinHandle<()>> {
    let node = &cluster[at];
    let begin = |n: u64| {
        let (ingest, value) = (node.ingest(), format!("{tag}-{n}"));
        let pause = Duration::from_micros(n * 500);
        tokio::spawn(async move {
            sleep(pause).await;
            let mut draft = Draft::new();
            draft.put(b"key", value.as_bytes()).unwrap();
            if let Ok(permit) = ingest.permit(0) {
                let _ = permit.submit(draft).await;
            }
        })
    };
    (0..count).map(begin).collect()
}

/// The first entry in a member's log.
fn log_begin(cluster: &Cluster, at: usize) -> u64 {
    let info = cluster[at].info();
    info.positions().proposed - info.wal().1.entries
}

/// Everything answered is everywhere, and all members hold the same ledger, in memory and in files.
fn check(cluster: &Cluster) {
    cluster.check();
    let sealed: Vec<_> = cluster.machines.iter().map(|machine| sealed(&machine.disk).unwrap()).collect();
    for other in &sealed[1..] {
        let both = sealed[0].len().min(other.len());
        assert_eq!(sealed[0][..both], other[..both], "members have different segments");
    }
}

/// Cuts off a follower until the leader has given up the log that it would need; gives both.
async fn leave_behind(cluster: &mut Cluster, tag: &str) -> (usize, usize) {
    await_leader(cluster).await;
    let follower = cluster.follower();
    let end = cluster[follower].info().positions().proposed;
    cluster.cut_off(follower);
    for round in 0..40 {
        cluster.write(&format!("{tag}-{round}"), 40).await;
        if let Some(leader) = cluster.leader().filter(|leader| *leader != follower)
            && log_begin(cluster, leader) > end + 200
        {
            return (leader, follower);
        }
    }
    panic!("the leader does not give up its log");
}

#[test]
fn a_member_that_is_too_far_behind_gets_segments() {
    for seed in 0..4 {
        sim::runtime(seed).block_on(async {
            let mut cluster = three(seed, 0).start().await;
            cluster.write("before", 10).await;
            let (leader, follower) = leave_behind(&mut cluster, "without").await;
            cluster.network.heal();
            cluster.tend_until_settled().await;
            cluster.write("after", 50).await;
            cluster.tend_until_settled().await;
            check(&cluster);
            assert_eq!(cluster.restarts[follower], 1, "once is enough");
            assert_eq!(cluster.restarts.iter().sum::<u64>(), 1, "and the others need none");
            assert_eq!(cluster.leader(), Some(leader), "nobody was held up");
            assert!(cluster.answered.len() > 60);
        });
    }
}

/// What a leader keeps for others: as long as they have answered lately, and no more than its bound.
#[test]
fn a_leader_keeps_the_log_for_who_is_a_little_behind() {
    for (keep_bytes, away, needs_segments) in [
        (1 << 20, Duration::from_secs(5), false),
        (4 << 10, Duration::from_secs(5), true),
        (1 << 20, Duration::from_secs(60), true),
    ] {
        sim::runtime(1).block_on(async {
            let mut cluster = three(1, keep_bytes).start().await;
            await_leader(&mut cluster).await;
            let follower = cluster.follower();
            cluster.tend_until_settled().await;
            cluster.cut_off(follower);
            cluster.write("one", 300).await;
            sleep(away).await;
            cluster.write("two", 100).await;
            cluster.network.heal();
            cluster.tend_until_settled().await;
            check(&cluster);
            let restarts = cluster.restarts[follower];
            assert_eq!(restarts > 0, needs_segments, "{keep_bytes} bytes, away for {away:?}");
            // When nobody needs it any more it is given up.
            cluster.write("three", 100).await;
            cluster.tend_until_settled().await;
            let kept = || cluster.leader().map(|at| cluster[at].info().wal().1.entries);
            let is_short =
                holds_within(Duration::from_secs(10), STEP, || kept().is_some_and(|kept| kept < 100));
            assert!(is_short.await, "{:?} entries are kept for nobody", kept());
        });
    }
}

/// A member that gets segments with bits flipped on the way refuses them, and gets them in the end.
#[test]
fn spoiled_parts_are_fetched_again() {
    let mut spoiled = 0;
    for seed in 0..8 {
        sim::runtime(seed).block_on(async {
            let mut cluster = three(seed, 0).start().await;
            cluster.spoiling.one_in.store(3, Relaxed);
            let (_, follower) = leave_behind(&mut cluster, "without").await;
            cluster.network.heal();
            cluster.tend_until_settled().await;
            check(&cluster);
            assert!(cluster.restarts[follower] > 0);
            spoiled += cluster.spoiling.spoiled.load(Relaxed);
        });
    }
    assert!(spoiled > 8, "{spoiled} parts were spoiled");
}

/// A leader sends what it has not synced yet. One that lost it to a power cut once led on in its term after a restart
/// and wrote other entries in their place, and members that had the first ones held another ledger for ever.
#[test]
fn a_leader_that_lost_what_it_had_sent_does_not_write_others_in_its_place() {
    let mut cuts = 0;
    for seed in 0..40 {
        let rng = SimRng::new(seed);
        sim::runtime(rng.next_u64()).block_on(async {
            let mut cluster = three(rng.next_u64(), 0).start().await;
            for round in 0..4 {
                let leader = await_leader(&mut cluster).await;
                // One of the others hears nothing, so that there is no quorum without the other.
                cluster.cut_off(cluster.follower());
                cluster.write(&format!("{round}-before"), 3).await;
                let writes = begin_writes(&cluster, leader, &format!("{round}-lost"), 6);
                sleep(Duration::from_micros(rng.below(6_000))).await;
                cluster.power_cut(leader).await;
                drop(writes);
                cuts += 1;
                cluster.tend().await;
                cluster.write(&format!("{round}-after"), 6).await;
                cluster.network.heal();
                cluster.tend_until_settled().await;
                check(&cluster);
            }
        });
    }
    assert_eq!(cuts, 160);
}

/// All kinds of accidents to who fetches and to who gives.
async fn accident(cluster: &mut Cluster, rng: &SimRng, follower: usize, leader: usize) {
    sleep(Duration::from_micros(rng.below(400_000))).await;
    match rng.below(5) {
        0 => {
            let fault = Fault { op: Op::Any, nth: rng.below(60), failure: Failure::Crash };
            cluster.machines[follower].disk.arm(fault);
        }
        1 => {
            let op = [Op::Write, Op::Sync, Op::SyncDir, Op::Any][rng.below(4) as usize];
            let failure = if rng.one_in(2) { Failure::NotDone } else { Failure::Done };
            cluster.machines[follower].disk.arm(Fault { op, nth: rng.below(30), failure });
        }
        2 => cluster.cut_off(leader),
        3 => cluster.power_cut(leader).await,
        _ => cluster.power_cut(follower).await,
    }
}

/// How many writes were answered, how many answers about segments came, and what the disks did.
fn play(seed: u64) -> (usize, u64, Vec<u64>) {
    let rng = SimRng::new(seed);
    sim::runtime(rng.next_u64()).block_on(async {
        let loses_one_in = [0, 60, 200][rng.below(3) as usize];
        let mut cluster = three(rng.next_u64(), 0).losing_one_in(loses_one_in).start().await;
        cluster.spoiling.one_in.store([0, 0, 20][rng.below(3) as usize], Relaxed);
        for round in 0..2 {
            let (leader, follower) = leave_behind(&mut cluster, &format!("{round}")).await;
            cluster.network.heal();
            for part in 0..2 {
                accident(&mut cluster, &rng, follower, leader).await;
                cluster.write(&format!("{round}-{part}"), 20).await;
            }
            cluster.network.heal();
            cluster.tend_until_settled().await;
            cluster.machines.iter().for_each(|machine| machine.disk.disarm());
            check(&cluster);
        }
        (cluster.answered.len(), cluster.spoiling.fetched.load(Relaxed), cluster.traces())
    })
}

#[test]
fn accidents_while_segments_are_fetched_lose_nothing() {
    for_each_seed(SEEDS, |seed| {
        let (answered, fetched, _) = play(seed);
        assert!(answered > 100, "seed {seed}: {answered} writes were answered");
        assert!(fetched > 3, "seed {seed}: nobody got segments");
    });
}

#[test]
fn a_seed_is_the_same_history_every_time() {
    assert_eq!(play(7), play(7));
}
