//! A ledger of an old release reaches the floor of feature levels, also with a member away and through a power cut.
//!
//! No write enters below the floor, the level never falls, and all members end with the same ledger.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::future::join_all;
use scribe_ledger::{
    node::Node,
    raft::Sabotage,
    sim::{self, SimRng},
    state::{
        batch::Draft,
        settings::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR},
    },
};
use support::{
    sim::{Cluster, Machine, Tuning, for_each_seed},
    wait::{PATIENCE, holds_within},
};
use tokio::time::{sleep, timeout};

const SEEDS: u64 = 60;

const WRITTEN_BELOW: &str = "a write has entered below the floor";
const LOWERED: &str = "the level has fallen";

/// How an upgrade goes. Member 1 is always upgraded.
#[derive(Clone, Copy)]
struct Scene {
    /// The writes that member 3 has missed.
    behind: u64,
    /// The places of the other upgraded members.
    others: &'static [usize],
    /// From the raise to the power cut.
    crash_after_ms: u64,
    /// What a sync of member 1 takes afterwards. A slow disk keeps a new leader at its old footer for a while.
    sync_ms: u64,
}

impl Scene {
    /// The raise passes the floor, no log knows that it is committed, and member 1 takes long to apply it again.
    const FORGOTTEN_RAISE: Self = Self { behind: 0, others: &[1, 2], crash_after_ms: 0, sync_ms: 120 };

    fn drawn(seed: u64) -> Self {
        let rng = SimRng::new(seed);
        let pick = |among: &[u64]| among[rng.below(among.len() as u64) as usize];
        Self {
            behind: pick(&[0, 400]),
            others: [&[1, 2][..], &[1], &[2]][pick(&[0, 0, 1, 2]) as usize],
            crash_after_ms: pick(&[0, 0, 5, 1_500]),
            sync_ms: pick(&[0, 60, 120]),
        }
    }
}

fn level(node: &Node) -> u32 {
    node.info().feature_level().unwrap()
}

/// Starts one member, whatever the others do.
async fn start(cluster: &mut Cluster, at: usize) {
    let node = timeout(PATIENCE, cluster.boot(at)).await.expect("the start comes to an end");
    cluster.nodes[at] = Some(node.expect("the power stays on").unwrap());
}

/// Three stopped members of an old release. The last may lack more than the others' logs hold.
async fn old_ledger(seed: u64, behind: u64) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    let old = [3, 5, 6, 9, 11, 13][cluster.rng.below(6) as usize];
    let cluster = cluster.with(|machine| {
        machine.feature_level = old;
        machine.keep_log_for_followers(16 << 10);
    });
    let mut cluster = cluster.start().await;
    for n in 0..100 + behind {
        if n == 100 {
            cluster.wait_settled().await;
            cluster.stop(2).await.unwrap();
        }
        cluster.put(0, &format!("old-{n}-{}", "x".repeat(80))).await;
    }
    cluster.wait_settled().await;
    for at in 0..3 {
        cluster.power_cut(at).await;
    }
    cluster
}

/// Starts the others beside member 1, at which a write waits, and cuts all power just after that member has applied the raise.
/// Gives the level that it had then.
async fn raise_and_crash(cluster: &mut Cluster, scene: Scene) -> Result<u32, &'static str> {
    let others = scene.others;
    let (first, has_gate) = (&cluster[0], !cluster.machines[0].sabotage.write_below_floor);
    let write = async {
        loop {
            let mut draft = Draft::new();
            draft.put(b"early", b"").unwrap();
            let permit = first.ingest().permit(0).unwrap();
            if permit.submit(draft).await.is_ok() && level(first) < FEATURE_LEVEL_FLOOR {
                return Err(WRITTEN_BELOW);
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    let raise = async {
        let is_raised = || {
            let is_raised = level(first) >= FEATURE_LEVEL_FLOOR;
            assert!(
                is_raised || !has_gate || first.info().healthy().is_err(),
                "a member is ready below the floor"
            );
            is_raised
        };
        assert!(
            holds_within(PATIENCE, Duration::from_millis(1), is_raised).await,
            "the floor is not reached"
        );
        sleep(Duration::from_millis(scene.crash_after_ms)).await;
        Ok(level(first))
    };
    let crash = async {
        let seen = tokio::select! {
            biased;
            seen = raise => seen,
            wrong = write => wrong,
        };
        cluster.machines.iter().for_each(Machine::power_off);
        seen
    };
    let (started, seen) = tokio::join!(join_all(others.iter().map(|at| cluster.boot(*at))), crash);
    for (at, node) in others.iter().zip(started) {
        cluster.nodes[*at] = node.and_then(Result::ok);
    }
    for at in 0..3 {
        cluster.power_cut(at).await;
    }
    seen
}

async fn play(seed: u64, scene: Scene, sabotage: Sabotage) -> Result<(), &'static str> {
    let mut cluster = old_ledger(seed, scene.behind).await;
    let others = scene.others;
    for at in [0].iter().chain(others) {
        let machine = &mut cluster.machines[*at];
        (machine.feature_level, machine.sabotage) = (FEATURE_LEVEL, sabotage);
    }
    start(&mut cluster, 0).await;
    let seen = raise_and_crash(&mut cluster, scene).await?;

    let (second, away) = (others[0], 3 - others[0]);
    cluster.machines[0].log_sync_ms.store(scene.sync_ms, Relaxed);
    // Member 1 leads if its log allows that.
    *cluster.machines[second].tuning.lock() = Tuning::ElectionTimeoutMs(1_000);
    start(&mut cluster, 0).await;
    start(&mut cluster, second).await;
    cluster.wait_settled().await;
    cluster.machines[0].log_sync_ms.store(0, Relaxed);
    let is_old = cluster.machines[away].feature_level < FEATURE_LEVEL_FLOOR;
    if is_old {
        // It comes back with its old program, which the handshake refuses.
        cluster.cut_off(away);
        start(&mut cluster, away).await;
    }
    for (n, at) in [0, second].repeat(20).into_iter().enumerate() {
        cluster.put(at, &format!("two-{n}-{}", "x".repeat(200))).await;
    }
    assert!(cluster.answered.keys().any(|value| value.starts_with("two-")), "two members take no writes");
    if level(&cluster[0]) < seen {
        return Err(LOWERED);
    }
    assert!(!is_old || level(&cluster[0]) == FEATURE_LEVEL_FLOOR, "the level has passed an absent member");

    cluster.stop(away).await.unwrap();
    cluster.machines[away].feature_level = FEATURE_LEVEL;
    cluster.network.heal();
    let is_upgraded = |cluster: &Cluster| cluster.running().all(|node| level(node) == FEATURE_LEVEL);
    cluster.tend_until("the level rises", is_upgraded).await;
    cluster.write("new", 64).await;
    cluster.tend_until_settled().await;
    cluster.check();
    let is_attested = |node: &Node| node.proofs().attested_end().0 == node.proofs().segments().len() as u64;
    cluster.wait_until("all have sealed the same", |cluster| cluster.running().all(is_attested)).await;
    Ok(())
}

fn outcome(seed: u64, scene: Scene, sabotage: Sabotage) -> Result<(), &'static str> {
    sim::runtime(seed).block_on(Box::pin(play(seed, scene, sabotage)))
}

#[test]
fn an_old_ledger_reaches_the_floor_and_never_leaves_it() {
    for_each_seed(SEEDS, |seed| outcome(seed, Scene::drawn(seed), Sabotage::default()).unwrap());
}

#[test]
fn a_raise_before_the_barrier_is_found() {
    let sabotage = Sabotage { raise_before_barrier: true, ..Sabotage::default() };
    let seed = (0..SEEDS).find(|seed| outcome(*seed, Scene::FORGOTTEN_RAISE, sabotage) == Err(LOWERED));
    outcome(seed.expect("the bug is found"), Scene::FORGOTTEN_RAISE, Sabotage::default()).unwrap();
}

#[test]
fn a_write_below_the_floor_is_found() {
    let sabotage = Sabotage { write_below_floor: true, ..Sabotage::default() };
    assert!((0..SEEDS).any(|seed| outcome(seed, Scene::drawn(seed), sabotage) == Err(WRITTEN_BELOW)));
}
