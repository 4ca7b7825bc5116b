//! Disks that are full: the leader's alone, and everyone's.

use std::{path::Path, time::Duration};

use scribe_ledger::{
    env::Io,
    error::Code,
    node::Node,
    raft::Consistency,
    sim::{self, SimIo},
    state::batch::Draft,
    types::Seq,
};
use support::{sim::Cluster, wait::PATIENCE};
use tokio::time::{Instant, sleep, timeout};

/// What is left of a full disk: more than is written here after writes are refused.
const FREE_BYTES: u64 = 3 << 20;

/// A watermark that a disk with [`FREE_BYTES`] left is below.
const WATERMARK: u64 = FREE_BYTES + (1 << 20);

async fn start(watermark: u64) -> Cluster {
    Cluster::new(1, 3).with(|machine| machine.config.wal.disk_free_bytes_min = watermark).start().await
}

/// Leaves a member's disk with so many free bytes.
fn leave_free(disk: &SimIo, bytes: u64) {
    let all = 1 << 40;
    disk.set_capacity(Some(all));
    let used = all - disk.free_bytes(Path::new("/ledger")).unwrap();
    disk.set_capacity(Some(used + bytes));
}

/// Answered or refused within simulated seconds, where the write timeout is longer.
async fn put_soon(node: &Node, key: &str) -> Result<Seq, Code> {
    let mut draft = Draft::new();
    draft.put(key.as_bytes(), &[7; 2_000]).unwrap();
    let submit = async { node.ingest().permit(0)?.submit(draft).await };
    let answer = timeout(Duration::from_secs(4), submit).await.expect("it is answered soon");
    answer.map(|written| written.first_seq).map_err(|error| error.code())
}

async fn wait_written(node: &Node, key: &str) -> Seq {
    let give_up = Instant::now() + PATIENCE;
    loop {
        match put_soon(node, key).await {
            Ok(seq) => return seq,
            Err(code) => assert!(Instant::now() < give_up, "{key} is not written: {code:?}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// A full leader once refused writes for as long as its disk was full, and the others' clients with them.
#[test]
fn a_leader_without_room_hands_over() {
    // Below the watermark, with room for what is on its way; and without a byte left.
    for (watermark, free) in [(WATERMARK, FREE_BYTES), (0, 0)] {
        let runtime = sim::runtime(1);
        runtime.block_on(async {
            let cluster = start(watermark).await;
            cluster.wait_settled().await;
            let old = cluster.leader().unwrap();
            let followers = [(old + 1) % 3, (old + 2) % 3];
            for (n, node) in cluster.running().enumerate() {
                put_soon(node, &format!("before-{n}")).await.unwrap();
            }
            leave_free(&cluster.machines[old].disk, free);
            let began = Instant::now();
            let mut n = 0;
            while cluster.leader() == Some(old) {
                let answer = put_soon(&cluster[followers[n % 2]], &format!("during-{n}")).await;
                assert!(
                    matches!(answer, Ok(_) | Err(Code::DiskFull | Code::OutcomeUnknown | Code::NoQuorum)),
                    "{answer:?}"
                );
                n += 1;
                assert!(began.elapsed() < PATIENCE, "it leads on");
                sleep(Duration::from_millis(20)).await;
            }
            for (n, at) in followers.into_iter().enumerate() {
                wait_written(&cluster[at], &format!("after-{n}")).await;
            }
            if free > 0 {
                wait_written(&cluster[old], "by the full one").await;
                assert_eq!(
                    cluster[old].reader().barrier(Consistency::Linearizable).await.map_err(|e| e.code()),
                    Ok(())
                );
            }
            cluster.machines[old].disk.set_capacity(None);
            wait_written(&cluster[old], "freed").await;
            cluster.wait_settled().await;
            cluster.check();
        });
    }
}

#[test]
fn where_nobody_has_room_leadership_stays_and_writes_go_on_when_there_is() {
    let runtime = sim::runtime(1);
    runtime.block_on(async {
        let cluster = start(WATERMARK).await;
        cluster.wait_settled().await;
        cluster.machines.iter().for_each(|machine| leave_free(&machine.disk, FREE_BYTES));
        // It is noticed once a second.
        sleep(Duration::from_secs(2)).await;
        let position = |node: &Node| (node.info().positions().leader_id, node.info().positions().term);
        let before = position(&cluster[0]);
        for n in 0..60 {
            for node in cluster.running() {
                assert_eq!(put_soon(node, &format!("refused-{n}")).await, Err(Code::DiskFull));
            }
            sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(position(&cluster[0]), before, "nobody can do better, so nobody else is asked to");
        cluster.machines.iter().for_each(|machine| machine.disk.set_capacity(None));
        for (n, node) in cluster.running().enumerate() {
            wait_written(node, &format!("freed-{n}")).await;
        }
        cluster.wait_settled().await;
        cluster.check();
    });
}
