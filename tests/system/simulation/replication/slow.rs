//! A member whose segments are not written as fast as records come keeps its memory bounded, and the others go on.

use std::{
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use scribe_ledger::{
    env::{Io, OpenMode},
    node::Node,
    sim::{self, SimIo},
    state::batch::Draft,
    types::Seq,
};
use support::{
    sim::Cluster,
    way::{Behind, Call, Way},
};
use tokio::time::sleep;

const UNSEALED_BYTES_MAX: u64 = 64 << 10;

/// What apply may add while entries that were taken before are applied.
const SLACK_BYTES: u64 = 64 << 10;

/// Three members, and for each the switch that makes its disk refuse segments.
async fn start(seed: u64) -> (Cluster, Vec<Arc<AtomicBool>>) {
    let mut switches = Vec::new();
    let cluster = Cluster::new(seed, 3).with(|machine| {
        let full = Arc::<AtomicBool>::default();
        switches.push(full.clone());
        machine.io = Arc::new(Behind::new(Reluctant { disk: machine.disk.clone(), full }));
        machine.config.storage.unsealed_bytes_max = UNSEALED_BYTES_MAX;
        machine.config.wal.keep_bytes_for_followers = 64 << 20;
    });
    (cluster.start().await, switches)
}

/// A disk that takes no segments while `full`.
#[derive(Debug)]
struct Reluctant {
    disk: SimIo,
    full: Arc<AtomicBool>,
}

impl Way for Reluctant {
    fn disk(&self, _: &Path) -> &dyn Io {
        &self.disk
    }

    fn pass<T>(&self, call: Call, path: &Path, make: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let is_segment = path.parent().is_some_and(|dir| dir.ends_with("segments"));
        let writes = matches!(call, Call::Open(mode) if mode != OpenMode::Read);
        if is_segment && writes && self.full.load(Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        make()
    }
}

async fn put(node: &Node, value: String) -> Seq {
    let mut draft = Draft::new();
    draft.put(value.as_bytes(), value.as_bytes()).unwrap();
    draft.put(b"ballast", &[7; 1_000]).unwrap();
    node.ingest().permit(0).unwrap().submit(draft).await.expect("the others are a quorum").first_seq
}

#[test]
fn a_follower_that_cannot_write_segments_stops_taking_entries_and_nobody_waits_for_it() {
    sim::runtime(1).block_on(async {
        let (mut cluster, full) = start(7).await;
        let leads = cluster.leader().unwrap();
        let slow = (leads + 1) % 3;
        full[slow].store(true, Relaxed);
        let info = cluster[slow].info();
        let unsealed = || info.sizes().unsealed_bytes;
        for n in 0..400 {
            let value = format!("value {n}");
            let seq = put(&cluster[leads], value.clone()).await;
            cluster.answered.insert(value, seq);
            assert!(unsealed() < UNSEALED_BYTES_MAX + SLACK_BYTES, "{} bytes after {n} writes", unsealed());
        }
        let position = |n: usize| cluster[n].info().positions();
        assert!(unsealed() > UNSEALED_BYTES_MAX, "it was never full: {}", unsealed());
        assert!(position(slow).applied + 100 < position(leads).applied, "it stands where the others do");
        assert_eq!(
            position(slow).leader_id,
            position(leads).leader_id,
            "it heard of the leader all the time"
        );
        assert_eq!(cluster.leader(), Some(leads), "and elected nobody else");

        full[slow].store(false, Relaxed);
        cluster
            .wait_until("the follower catches up", |_| position(slow).applied >= position(leads).applied)
            .await;
        cluster.wait_settled().await;
        cluster.check();
    });
}

/// An append without entries that overtook those waiting for room looked to the leader like a log that had been taken back,
/// and ended it.
#[test]
fn a_follower_whose_room_comes_and_goes_takes_entries_in_order() {
    sim::runtime(1).block_on(async {
        let (mut cluster, full) = start(8).await;
        let leads = cluster.leader().unwrap();
        let slow = (leads + 1) % 3;
        for round in 0..40 {
            full[slow].store(round % 2 == 0, Relaxed);
            for n in 0..30 {
                let value = format!("value {round} {n}");
                let seq = put(&cluster[leads], value.clone()).await;
                cluster.answered.insert(value, seq);
                sleep(Duration::from_millis(cluster.rng.below(20))).await;
            }
        }
        full[slow].store(false, Relaxed);
        cluster.wait_settled().await;
        assert_eq!(cluster.leader(), Some(leads));
        cluster.check();
    });
}
