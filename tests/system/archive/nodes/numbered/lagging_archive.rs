//! A restore from an archive that lacks the newest segments finds the rows of all writers that it has records of.

use std::{io::ErrorKind, time::Duration};

use futures_util::future::join_all;
use scribe_ledger::{
    node::Node, pipeline::message::Written, raft::Sabotage, sim, state::batch::EventDraft, types::SegmentId,
};
use support::wait::wait_until_async;
use tokio::time::sleep;

use super::{
    super::{
        group::Group,
        retention::{AGE, World},
    },
    model::WINDOW_MS,
    writers::key,
};

/// Far more than the few segments carry that are archived with the removal.
const WRITERS: usize = 100;

async fn send_all(node: &Node) -> Vec<Written> {
    let send = async |writer| {
        let mut events = EventDraft::new(&"log-a".parse().unwrap());
        events.push(b"event").unwrap();
        let mut draft = events.finish();
        draft.set_idempotency_key(key(writer, 1, true));
        node.ingest().permit(0).unwrap().submit(draft).await.unwrap()
    };
    join_all((0..WRITERS).map(send)).await
}

/// From now on the archive refuses only the objects of this segment, or those of all segments.
fn refuse(world: &World, segment: Option<SegmentId>) {
    let name = segment.map(|id| format!("{:020}-", id.0)).unwrap_or_default();
    *world.group.disks[0].route.refuses.lock() = Some((format!("/segments/{name}"), ErrorKind::TimedOut));
}

/// An edition once dropped rows that only segments outside the archive had carried on, and their requests were stored again.
#[test]
fn an_edition_keeps_its_writers_until_the_archive_has_them_in_a_later_segment() {
    sim::runtime(0).block_on(async {
        let group = Group::configured(0, 1, true, |config| {
            config.limits.idempotency_window_secs = WINDOW_MS / 1_000;
            (config.storage.segment_size, config.storage.tiering.local_bytes_max) = (1 << 20, 1);
        });
        let mut world = World::of(group.await, Sabotage::default()).await;
        world.group.settle().await;
        let seq = send_all(&world.group[0]).await[0].first_seq;
        sleep(2 * AGE).await;
        world.append("audit").await;
        let segment = |node: &Node| {
            node.proofs().segments().iter().find(|it| seq < it.summary().end_seq).cloned().unwrap()
        };
        wait_until_async("the segment is evicted", || segment(&world.group[0]).stub().is_some()).await;

        // The removal is archived at once, but its edition has to wait.
        refuse(&world, Some(segment(&world.group[0]).summary().id()));
        world.set_policy(false).await;
        sleep(2 * AGE).await;
        // Segments that do not reach the archive carry all rows on.
        refuse(&world, None);
        for _ in 0..WRITERS / 2 {
            world.append("audit").await;
            world.group[0].ingest().end_segment().await.unwrap();
            sleep(Duration::from_millis(10)).await;
        }
        let node = &world.group[0];
        refuse(&world, Some(node.proofs().archived_end()));
        wait_until_async("the events have expired", || segment(node).edition() > 0).await;
        assert!(node.info().archived() < node.info().sealed(), "the archive does not lag");

        world.group.power_cut(0).await;
        world.group.restore().await;
        world.group.tend_until_settled().await;
        assert!(
            send_all(&world.group[0]).await.iter().all(|written| written.replayed),
            "a retry is stored again"
        );
    });
}
