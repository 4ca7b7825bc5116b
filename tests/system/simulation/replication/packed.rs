//! Packed entries change what the log stores and the links carry, and nothing else.

use std::time::Duration;

use scribe_ledger::{
    config::WalCompression::{self, Auto, Off, On},
    node::Node,
    sim,
    state::batch::Draft,
};
use support::sim::Cluster;
use tokio::time::sleep;

async fn put(node: &Node, number: u64, bytes: usize) -> bool {
    let mut draft = Draft::new();
    draft.put(format!("key-{number}").as_bytes(), &b"the same line again\n".repeat(bytes / 20)).unwrap();
    draft.set_idempotency_key(format!("request-{number}"));
    node.ingest().permit(0).unwrap().submit(draft).await.unwrap().replayed
}

/// Whether a write through this node shrinks on its way into the log.
async fn packs(cluster: &Cluster, at: usize, number: u64) -> bool {
    packs_bytes(cluster, at, number, 10_000).await
}

async fn packs_bytes(cluster: &Cluster, at: usize, number: u64, bytes: usize) -> bool {
    cluster.wait_settled().await;
    let stored = || cluster[at].info().consensus().entry_bytes().1;
    let before = stored();
    put(&cluster[at], number, bytes).await;
    cluster.wait_settled().await;
    stored() - before < 5_000
}

fn members(settings: &[WalCompression]) -> Cluster {
    let cluster = Cluster::new(1, settings.len() as u64);
    cluster.with(|machine| machine.config.wal.compression = settings[machine.id as usize - 1])
}

#[test]
fn the_setting_of_the_member_that_was_asked_decides() {
    let cases: [(&[_], _, &[_]); 5] = [
        (&[Auto], 3, &[false]),
        (&[Auto], 4, &[true]),
        (&[Off], 4, &[false]),
        (&[On], 2, &[true]),
        (&[Off, Auto, On], 2, &[false, true, true]),
    ];
    for (settings, processors, expected) in cases {
        sim::runtime(1).block_on(async {
            let cluster = members(settings).with(|machine| machine.processors = processors).start().await;
            for (at, expected) in expected.iter().enumerate() {
                assert_eq!(packs(&cluster, at, at as u64).await, *expected, "{settings:?}, member {at}");
            }
            cluster.check();
        });
    }
}

#[test]
fn a_small_single_node_packs_bulk() {
    sim::runtime(1).block_on(async {
        let cluster = members(&[Auto]).with(|machine| machine.processors = 2).start().await;
        assert!(packs_bytes(&cluster, 0, 0, 70_000).await);
        cluster.check();
    });
}

/// Replayed requests fill the log without adding records, so the entries' bytes end these segments. The leader applies its
/// own plain bytes, the followers unpack, and a restart replays from files.
#[test]
fn segments_end_at_the_same_entries_with_and_without_packing() {
    let play = |setting| {
        sim::runtime(1).block_on(async {
            let cluster =
                members(&[setting; 3]).with(|machine| machine.config.storage.segment_size = 256 << 10);
            let mut cluster = cluster.start().await;
            cluster.wait_settled().await;
            let leader = cluster.leader().unwrap();
            for round in 0..60 {
                // The larger ones are packed in a task of their own.
                let (number, bytes) = [(0, 30_000), (1, 100_000)][round % 2];
                assert_eq!(put(&cluster[(leader + round % 3) % 3], number, bytes).await, round >= 2);
            }
            cluster.power_cut(leader).await;
            cluster.tend_until_settled().await;
            sleep(Duration::from_secs(3)).await;
            cluster.check();
            Vec::from_iter(
                cluster.running().map(|node| (node.info().sealed_sizes().segments, node.info().disputes())),
            )
        })
    };
    let plain = play(Off);
    assert!(plain[0].0 >= 3, "{plain:?}");
    assert_eq!(play(On), plain);
}

#[test]
fn a_member_that_catches_up_on_packed_entries_is_not_flooded() {
    const UNSEALED_BYTES_MAX: u64 = 4 << 20;
    sim::runtime(1).block_on(async {
        let cluster = members(&[On; 3]).with(|machine| {
            machine.config.storage.segment_size = 1 << 20;
            machine.config.storage.unsealed_bytes_max = UNSEALED_BYTES_MAX;
        });
        let cluster = cluster.start().await;
        cluster.wait_settled().await;
        let (leader, away) = (cluster.leader().unwrap(), cluster.follower());
        cluster.cut_off(away);
        for number in 0..64 {
            put(&cluster[leader], number, 1 << 20).await;
        }
        cluster.network.heal();
        let (end, mut most) = (cluster[leader].info().applied(), 0);
        while cluster[away].info().applied() < end {
            most = most.max(cluster[away].info().sizes().unsealed_bytes);
            sleep(Duration::from_millis(1)).await;
        }
        // All 64 MiB would fit into one append. Eight appends of 4 MiB may pass before the first is applied.
        assert!(
            (UNSEALED_BYTES_MAX..UNSEALED_BYTES_MAX + (36 << 20)).contains(&most),
            "{most} bytes were unsealed"
        );
    });
}
