//! Members compare what they have sealed: one whose copy has diverged notices and stops, the others go on. And members
//! of two versions: nothing new is in the log before all understand it. And they sign each other's checkpoints, if they
//! hold the same.
//!
//! Three real nodes in one process, on simulated disks, clocks and cables. A copy diverges on its way: one bit of a value
//! in what the leader sends to one member.
//!
//! `SIM_SEED=… ./dev.sh system --test faults simulation::attest` plays one seed again.

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::FutureExt;
use scribe_ledger::{
    error::{Error, Result},
    node::{Ended, Node},
    proof::{checkpoint::Checkpoint, note::Note},
    sim,
    state::settings::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR},
    types::{NodeId, SegmentId},
};
use support::{
    sim::{Cluster, MARK, for_each_seed},
    wait::{PATIENCE, STEP},
};
use tokio::time::{sleep, timeout};

const SEEDS: u64 = 30;

/// As members are configured.
const SEGMENT_BYTES: u64 = 4 << 10;

/// Three members of these feature levels.
fn three(seed: u64, levels: [u32; 3]) -> Cluster {
    Cluster::new(seed, 3).with(|machine| {
        machine.feature_level = levels[machine.id as usize - 1];
        // Otherwise the founder names the log after a cluster that the others have not heard of.
        machine.config.ledger.origin = "sim".into();
    })
}

/// A start that may be refused.
async fn try_start(cluster: &Cluster, at: usize) -> Result<Node> {
    timeout(PATIENCE, cluster.boot(at)).await.expect("the start comes to an end").expect("the power stays on")
}

fn id_of(node: &Node) -> NodeId {
    node.info().identity.node_id
}

/// Writes about so many segments' worth of records to the leader.
async fn write_segments(cluster: &mut Cluster, tag: &str, count: u64) {
    for n in 0..count * SEGMENT_BYTES / 256 {
        write(cluster, &format!("{tag}-{n}-{}", "x".repeat(256))).await;
    }
}

async fn write(cluster: &mut Cluster, value: &str) {
    match cluster.leader() {
        Some(leader) => cluster.put(leader, value).await,
        None => sleep(STEP).await,
    }
}

/// Waits until all that run have the same log, and every segment is attested everywhere.
async fn settle(cluster: &Cluster) {
    cluster.wait_settled().await;
    cluster
        .wait_until("all is attested", |cluster| {
            let newest = cluster.running().map(|node| node.proofs().segments().len()).max().unwrap();
            let attested = |node: &Node| node.proofs().attested_end() == SegmentId(newest as u64);
            cluster.running().all(attested)
        })
        .await;
}

/// Waits until every member's checkpoint of all there is has been signed by all that run; keys are the same.
async fn settle_signatures(cluster: &Cluster) {
    cluster
        .wait_until("all have signed", |cluster| {
            cluster.running().all(|node| {
                let others = cluster.running().map(id_of).filter(|other| *other != id_of(node));
                let signed = node.proofs().checkpoint();
                signed.is_some_and(|signed| {
                    signed.size == node.info().applied() && signed.cosigners == others.collect()
                })
            })
        })
        .await;
    let keys: Vec<_> = cluster.running().map(|node| node.proofs().keys()).collect();
    for node in cluster.running() {
        assert_eq!(node.proofs().keys(), keys[0], "members name different keys");
        let signed = node.proofs().checkpoint().unwrap();
        let note = Note::parse(signed.note.as_bytes()).unwrap();
        let (checkpoint, signers) = Checkpoint::open(&note, &keys[0]).unwrap();
        assert_eq!((checkpoint.size(), *checkpoint.root()), (signed.size.0, signed.root));
        assert_eq!(signers.len(), cluster.running().count(), "{note}");
    }
}

fn failed(node: &Node) -> Option<String> {
    match node.ended().now_or_never()? {
        Ended::Failed(why) => Some(why),
        Ended::Restart(why) => panic!("it wants to begin again: {why}"),
    }
}

fn expect_diverged(why: &str) {
    assert!(why.contains("this member's copy has diverged") && why.contains("--rejoin"), "{why}");
}

#[test]
fn a_member_that_has_diverged_stops_and_the_others_go_on() {
    for_each_seed(SEEDS, |seed| {
        sim::runtime(seed).block_on(async {
            let mut cluster =
                three(seed, [FEATURE_LEVEL; 3]).losing_one_in([0, 200][seed as usize % 2]).start().await;
            write_segments(&mut cluster, "before", 2).await;
            cluster.wait_until("there is a leader", |cluster| cluster.leader().is_some()).await;
            let leader = cluster.leader().unwrap();
            let victim = cluster.follower();
            let victim_id = cluster.machines[victim].id;
            cluster.spoiling.victim.store(victim_id, Relaxed);
            while !cluster.answered.contains_key(MARK) {
                write(&mut cluster, MARK).await;
            }
            let spoiled_in = cluster[leader].proofs().segments().len();
            // Or the quorum would be those who have it from the one that is wrong.
            let spoiled = cluster.answered[MARK];
            let has_it = |node: &Node| node.info().applied() > spoiled;
            cluster.wait_until("all have it", |cluster| cluster.running().all(has_it)).await;
            if cluster.rng.one_in(3) {
                // The one that is wrong leads: it is asked what it has like any other.
                let _ = cluster[leader].info().consensus().transfer_leadership(victim_id, PATIENCE).await;
            }
            cluster
                .wait_until("somebody sees that trees differ", |cluster| {
                    cluster.running().any(|node| id_of(node) != victim_id && node.info().disputes() > 0)
                        || failed(&cluster[victim]).is_some()
                })
                .await;
            for node in cluster.running().filter(|node| id_of(node) != victim_id) {
                let signed = node.proofs().checkpoint().unwrap();
                let by_victim = signed.cosigners.contains(&victim_id);
                assert!(
                    signed.size <= spoiled || !by_victim,
                    "the other history is signed for {}",
                    id_of(node)
                );
            }
            write_segments(&mut cluster, "after", 2).await;
            cluster.wait_until("it stops", |cluster| failed(&cluster[victim]).is_some()).await;
            let why = failed(&cluster[victim]).unwrap();
            expect_diverged(&why);
            let segment = why.split("segment ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
            let segment: usize = segment.parse().unwrap();
            assert!(
                segment <= spoiled_in + 1,
                "noticed late, at segment {segment}, and spoiled in {spoiled_in}"
            );
            // What it was sent is on its disk: it does not come back.
            let _ = cluster.stop(victim).await;
            match try_start(&cluster, victim).await {
                Err(error) => expect_diverged(error.message()),
                // It had not known that as much was committed, and hears it from the leader.
                Ok(node) => {
                    cluster.nodes[victim] = Some(node);
                    cluster.wait_until("it stops again", |cluster| failed(&cluster[victim]).is_some()).await;
                    expect_diverged(&failed(&cluster[victim]).unwrap());
                    let _ = cluster.stop(victim).await;
                }
            }
            write_segments(&mut cluster, "without it", 1).await;
            settle(&cluster).await;
            settle_signatures(&cluster).await;
            cluster.check();
            assert!(cluster.answered.len() > 30, "the others did not go on");
        });
    });
}

#[test]
fn whole_copies_are_attested_whatever_happens_to_members() {
    for_each_seed(SEEDS, |seed| {
        sim::runtime(seed).block_on(async {
            let mut cluster =
                three(seed, [FEATURE_LEVEL; 3]).losing_one_in([0, 50, 200][seed as usize % 3]).start().await;
            for round in 0..4 {
                let at = cluster.rng.below(3) as usize;
                match cluster.rng.below(3) {
                    0 => cluster.power_cut(at).await,
                    1 => cluster.stop(at).await.unwrap(),
                    _ => (1..=3).for_each(|other| cluster.network.cut(cluster.machines[at].id, other)),
                }
                let count = 1 + cluster.rng.below(3);
                write_segments(&mut cluster, &format!("{round}"), count).await;
                cluster.network.heal();
                cluster.start_missing().await;
                let why = cluster.running().find_map(failed);
                assert_eq!(why, None, "a member that holds the same has stopped");
            }
            write_segments(&mut cluster, "last", 2).await;
            settle(&cluster).await;
            cluster.check();
            // What is attested is known again after everything has been started again.
            let attested = cluster[0].proofs().attested_end();
            assert!(attested > SegmentId(2), "{attested}");
            for at in 0..3 {
                cluster.power_cut(at).await;
                cluster.start_missing().await;
            }
            settle(&cluster).await;
            assert!(cluster.running().all(|node| node.proofs().attested_end() >= attested));
            settle_signatures(&cluster).await;
            let disputes: u64 = cluster.running().map(|node| node.info().disputes()).sum();
            assert_eq!(disputes, 0, "members that hold the same have different trees");
        });
    });
}

#[test]
fn the_level_stays_at_the_floor_until_all_members_are_upgraded() {
    for_each_seed(SEEDS, |seed| {
        sim::runtime(seed).block_on(async {
            let cluster = three(seed, [FEATURE_LEVEL_FLOOR; 3]);
            let mut cluster = cluster.losing_one_in([0, 200][seed as usize % 2]).start().await;
            let levels = |cluster: &Cluster| -> BTreeSet<u32> {
                let settings = cluster.running().map(|node| node.info().settings().unwrap());
                settings.map(|settings| settings.feature_level).collect()
            };
            write_segments(&mut cluster, "old", 2).await;
            let first = cluster.rng.below(3);
            for turn in 0..3 {
                assert_eq!(
                    levels(&cluster),
                    BTreeSet::from([FEATURE_LEVEL_FLOOR]),
                    "a member is not upgraded yet"
                );
                let at = ((first + turn) % 3) as usize;
                cluster.stop(at).await.unwrap();
                write_segments(&mut cluster, &format!("one away {turn}"), 1).await;
                // One that is away may come back as it was.
                sleep(Duration::from_secs(3)).await;
                assert_eq!(levels(&cluster), BTreeSet::from([FEATURE_LEVEL_FLOOR]), "a member is away");
                cluster.machines[at].feature_level = FEATURE_LEVEL;
                cluster.start_missing().await;
                write_segments(&mut cluster, &format!("one new {turn}"), 1).await;
                if turn < 2 {
                    sleep(Duration::from_secs(3)).await;
                }
            }
            cluster
                .wait_until("the level rises", |cluster| levels(cluster) == BTreeSet::from([FEATURE_LEVEL]))
                .await;
            write_segments(&mut cluster, "new", 1).await;
            settle(&cluster).await;
            settle_signatures(&cluster).await;
            cluster.check();
            // There is no way back.
            let at = cluster.rng.below(3) as usize;
            cluster.stop(at).await.unwrap();
            cluster.machines[at].feature_level = FEATURE_LEVEL_FLOOR;
            let why = match try_start(&cluster, at).await {
                Err(error) => error,
                Ok(_) => panic!("an old build runs a ledger of level {FEATURE_LEVEL}"),
            };
            assert!(Error::message(&why).contains("run a newer scribe-node"), "{why}");
        });
    });
}

#[test]
fn an_old_build_does_not_take_part_in_a_newer_ledger() {
    sim::runtime(1).block_on(async {
        let mut cluster = three(1, [FEATURE_LEVEL, FEATURE_LEVEL, FEATURE_LEVEL_FLOOR]);
        let (one, two, old) =
            tokio::join!(try_start(&cluster, 0), try_start(&cluster, 1), try_start(&cluster, 2));
        let why = match old {
            Err(error) => error.to_string(),
            // The old build has heard of the settings after it began.
            Ok(node) => format!("{:?}", timeout(PATIENCE, node.ended()).await.expect("it stops")),
        };
        assert!(why.contains("run a newer scribe-node"), "{why}");
        cluster.network.unplug(3);
        cluster.nodes = vec![Some(one.unwrap()), Some(two.unwrap()), None];
        write_segments(&mut cluster, "without it", 2).await;
        settle(&cluster).await;
        cluster.check();
    });
}
