//! Three real nodes in one process, on simulated disks, clocks and cables: what one voter promises, three
//! keep. Leaders are cut off, messages are lost, the power goes everywhere at once, and afterwards all three
//! hold the same ledger with everything in it that was answered.
//!
//! `SIM_SEED=… ./dev.sh system --test faults simulation::replication` plays one seed again.

mod clocks;
mod full;
mod joining;
mod packed;
mod slow;
mod slow_leader;
mod slow_parts;

use std::{collections::BTreeMap, time::Duration};

use scribe_ledger::{
    env::Rng,
    error::Code,
    node::Node,
    raft::Consistency,
    sim::{self, SimIo, SimNetwork, SimRng},
    state::batch::{Condition, Draft},
};
use support::{
    sim::{Cluster, Machine, for_each_seed},
    wait::PATIENCE,
};
use tokio::time::{sleep, timeout};

const SEEDS: u64 = 100;

/// Three rounds of writes through any member while cables are cut, and the checks after them.
async fn live(cluster: &mut Cluster, rng: &SimRng, life: u64) {
    for round in 0..3 {
        match (rng.below(3), cluster.leader()) {
            (0, Some(old)) => cluster.cut_off(old),
            // One direction of one cable.
            (1, _) => {
                let from = 1 + rng.below(3);
                cluster.network.cut(from, from % 3 + 1);
            }
            _ => {}
        }
        for n in 0..12 {
            sleep(Duration::from_micros(rng.below(30_000))).await;
            cluster.put(rng.below(3) as usize, &format!("{life}-{round}-{n}")).await;
        }
        cluster.network.heal();
    }
    cluster.wait_settled().await;
    cluster.check();
    let reader = cluster[cluster.leader().unwrap()].reader();
    reader.barrier(Consistency::Linearizable).await.expect("the leader confirms that it leads");
    if rng.one_in(2) {
        for at in 0..3 {
            cluster.stop(at).await.unwrap();
        }
    }
}

/// How many writes were answered, and what the disks did.
fn play(seed: u64) -> (usize, Vec<u64>) {
    let rng = SimRng::new(seed);
    let disks: Vec<SimIo> = (0..3).map(|_| SimIo::new(rng.next_u64())).collect();
    let mut answered = BTreeMap::new();
    for life in 0..2 + rng.below(2) {
        answered = sim::runtime(rng.next_u64()).block_on(async {
            let machines = (1..).zip(&disks).map(|(id, disk)| Machine::new(id, 3, disk.clone())).collect();
            let network = SimNetwork::new(rng.next_u64(), [0, 50, 200][rng.below(3) as usize]);
            let mut cluster = Cluster::of(machines, network, rng.fork());
            cluster.answered = answered;
            let mut cluster =
                cluster.with(|machine| machine.clock.set_ahead_ms(life as i64 * 1_000_000)).start().await;
            live(&mut cluster, &rng, life).await;
            std::mem::take(&mut cluster.answered)
        });
        for disk in &disks {
            disk.crash();
            disk.restart();
        }
    }
    (answered.len(), disks.iter().map(SimIo::trace).collect())
}

#[test]
fn three_members_keep_what_was_answered() {
    for_each_seed(SEEDS, |seed| assert!(play(seed).0 > 0, "not one write was answered"));
}

#[test]
fn a_seed_is_the_same_history_every_time() {
    assert_eq!(play(5), play(5));
}

/// A run of all seeds once took more than 24 GiB.
#[test]
fn a_seed_leaves_no_node_in_memory() {
    let of_every_node = sim::runtime(1).block_on(async {
        let mut cluster = Cluster::new(1, 3).start().await;
        cluster.write("before", 100).await;
        cluster.power_cut(0).await;
        cluster.write("after", 100).await;
        std::sync::Arc::downgrade(&cluster.spoiling)
    });
    assert_eq!(of_every_node.strong_count(), 0);
}

#[test]
fn every_member_takes_writes_and_answers_linearizable_reads() {
    let runtime = sim::runtime(1);
    runtime.block_on(async {
        let cluster = Cluster::new(1, 3).start().await;
        for (n, node) in cluster.running().enumerate() {
            let value = format!("value-{n}");
            let mut draft = Draft::new();
            draft.put(b"key", value.as_bytes()).unwrap();
            let written = node.ingest().permit(0).unwrap().submit(draft).await.unwrap();
            for reader in cluster.running().map(Node::reader) {
                reader.barrier(Consistency::Linearizable).await.unwrap();
                let newest = reader.newest(b"key").unwrap().unwrap();
                assert_eq!((&newest.value[..], newest.seq), (value.as_bytes(), written.first_seq));
            }
        }
    });
}

#[test]
fn a_write_refused_by_condition_is_told_so_through_a_follower() {
    let runtime = sim::runtime(1);
    runtime.block_on(async {
        let cluster = Cluster::new(1, 3).start().await;
        cluster.wait_settled().await;
        let follower = &cluster[(cluster.leader().unwrap() + 1) % 3];
        let put = |condition| async move {
            let mut draft = Draft::new();
            draft.put(b"key", b"value").unwrap();
            draft.set_condition(condition);
            follower.ingest().permit(0).unwrap().submit(draft).await
        };
        let written = put(Condition::Absent).await.unwrap();
        let refused = put(Condition::Absent).await.unwrap_err();
        assert_eq!(refused.code(), Code::PreconditionFailed);
        put(Condition::At(written.first_seq.0)).await.unwrap();
    });
}

#[test]
fn members_that_are_cut_off_refuse_reads_and_writes() {
    let runtime = sim::runtime(1);
    runtime.block_on(async {
        let cluster = Cluster::new(1, 3).start().await;
        cluster.wait_settled().await;
        for at in 0..3 {
            cluster.cut_off(at);
            let read = timeout(PATIENCE, cluster[at].reader().barrier(Consistency::Linearizable)).await;
            let refused = read.expect("it gives up within its patience").unwrap_err();
            assert_eq!(refused.code(), Code::NoQuorum, "{refused}");
            let mut draft = Draft::new();
            draft.put(b"key", b"value").unwrap();
            let write = timeout(PATIENCE, cluster[at].ingest().permit(0).unwrap().submit(draft)).await;
            if let Ok(written) = write {
                let refused = written.unwrap_err().code();
                assert!(matches!(refused, Code::NoQuorum | Code::OutcomeUnknown), "{refused:?}");
            }
            cluster.network.heal();
            cluster.wait_settled().await;
        }
    });
}
