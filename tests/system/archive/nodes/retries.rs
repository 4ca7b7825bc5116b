//! Stubs and editions drop idempotency outcomes, and the table of retries is replicated state.
//!
//! A retry inside the window gets the first answer from whichever member leads, and all members hold the same ledger: across
//! erasure, expiry, eviction, restarts, lagging and new members, and a restore.

use std::{collections::BTreeSet, panic::catch_unwind, path::Path, sync::Arc, time::Duration};

use scribe_ledger::{
    archive::ObjectRef,
    config::Config,
    env::{Io, OpenMode, read_small},
    node::Node,
    pipeline::message::Written,
    raft::Sabotage,
    segment::{BlockCache, Segment, stub_name},
    sim,
    state::{batch::EventDraft, idempotency_window::LEVEL_DROPPED_IDEMPOTENCY, settings::FEATURE_LEVEL},
    transfer::log_reset::LogReset,
    types::{SegmentId, Seq},
};
use support::sim::for_each_seed;
use tokio::time::{Instant, sleep, timeout};

use super::{disks::ARCHIVE, group::Group, retention::World};

const WINDOW: Duration = Duration::from_secs(8);
const SEGMENTS: &str = "/ledger/segments";

fn configure(config: &mut Config) {
    config.limits.idempotency_window_secs = WINDOW.as_secs();
    config.storage.tiering.local_bytes_max = 1;
}

/// Sends request `number`, which is the same each time.
async fn send(node: &Node, stream: &str, number: usize) -> Option<Written> {
    let mut events = EventDraft::new(&stream.parse().unwrap());
    events.push(format!("request {number} {}", "x".repeat(200)).as_bytes()).unwrap();
    let mut draft = events.finish();
    draft.set_idempotency_key(format!("key-{number}"));
    timeout(Duration::from_secs(1), node.ingest().permit(0).ok()?.submit(draft)).await.ok()?.ok()
}

/// A request that was answered.
struct Request {
    number: usize,
    stream: &'static str,
    sent: Instant,
    seq: Seq,
}

#[derive(Default)]
struct Client {
    sent: usize,
    answered: Vec<Request>,
    replays: u64,
}

impl Client {
    /// Sends a new request, and retries one that may be about to leave the window.
    async fn step(&mut self, group: &Group) {
        let any = |count: usize| group.rng.below(count as u64) as usize;
        let Some(node) = &group.nodes[any(group.nodes.len())] else { return };
        let (number, stream, sent) = (self.sent, ["audit", "log-a"][any(2)], Instant::now());
        self.sent += 1;
        if let Some(written) = send(node, stream, number).await {
            self.answered.push(Request { number, stream, sent, seq: written.first_seq });
        }
        self.answered.retain(|request| request.sent.elapsed() < WINDOW);
        let Some(first) = self.answered.get(any(self.answered.len() + 1)) else { return };
        let written = send(node, first.stream, first.number).await;
        if let Some(written) = written.filter(|_| first.sent.elapsed() < WINDOW) {
            assert_eq!((written.first_seq, written.replayed), (first.seq, true), "a retry is stored again");
            self.replays += 1;
        }
    }

    async fn work(&mut self, group: &Group, steps: usize) {
        for _ in 0..steps {
            self.step(group).await;
            sleep(Duration::from_millis(group.rng.below(300))).await;
        }
    }
}

async fn check_members_agree(group: &mut Group) {
    group.settle().await;
    let state = |node: &Node| (node.info().tree_head().1.0, node.info().sizes().idempotency_answers);
    assert_eq!(group.running().map(state).collect::<BTreeSet<_>>().len(), 1, "the members have diverged");
}

fn dropped(node: &Node) -> usize {
    node.proofs().segments().iter().filter(|segment| segment.flags().has_dropped_idempotency).count()
}

fn play(seed: u64) {
    sim::runtime(seed).block_on(async {
        let group = Group::configured(seed, 3, true, |config| {
            configure(config);
            config.storage.tiering.local_bytes_max = u64::from(seed % 4 != 3);
            (config.wal.keep_bytes, config.wal.keep_bytes_for_followers) = (seed % 3 * (32 << 10), 0);
        });
        let (mut world, mut client) = (World::of(group.await, Sabotage::default()).await, Client::default());
        world.set_policy(false).await;
        for round in 0..24 {
            world.append("audit").await;
            client.work(&world.group, 10).await;
            let victim = world.any(world.group.nodes.len());
            match (round, world.any(5)) {
                (9 | 20, _) => drop(world.group.add_member().await),
                (16, _) => {
                    check_members_agree(&mut world.group).await;
                    client.work(&world.group, 5).await;
                    world.group.settle().await;
                    world.group.restore().await;
                }
                (_, 0) => world.erase().await,
                (_, 1 | 2) => world.group.power_cut(victim).await,
                (..16, 3) => {
                    world.group.power_cut(victim).await;
                    client.work(&world.group, 80).await;
                    // The power goes again, perhaps in the middle of the catch-up.
                    let patience = Duration::from_millis(world.group.rng.below(1_500));
                    if let Ok(Some(Ok(node))) = timeout(patience, world.group.boot(victim)).await {
                        world.group.nodes[victim] = Some(node);
                    }
                    world.group.power_cut(victim).await;
                }
                _ => {}
            }
            world.group.tend().await;
        }
        check_members_agree(&mut world.group).await;
        assert!(
            client.replays > 50 && world.group.running().all(|node| dropped(node) > 3),
            "{}",
            client.replays
        );
    });
}

#[test]
fn retries_get_the_first_answer_and_members_agree_whatever_drops_the_keys() {
    for_each_seed(40, play);
}

/// A member ends among stubs without outcomes, as after a catch-up that was interrupted, and the leader has the log from there on.
fn resume_catch_up(seed: u64, sabotage: Sabotage) {
    sim::runtime(seed).block_on(async {
        let (mut group, mut client) = (Group::configured(seed, 3, true, configure).await, Client::default());
        client.work(&group, 30).await;
        group.settle().await;
        let (leader, behind) = (group.leader().unwrap(), group.follower());
        let own = group[behind].proofs().segments().len();
        group.stop(behind).await.unwrap();
        client.work(&group, 400).await;

        let (from, to) = (group.machines[leader].disk.clone(), group.machines[behind].disk.clone());
        let segments = group[leader].proofs().segments();
        for segment in &segments[own..own + 3] {
            assert!(segment.flags().has_dropped_idempotency);
            let path = Path::new(SEGMENTS).join(stub_name(segment.summary().id()));
            let stub = read_small(&from, &path, u64::MAX).unwrap();
            to.open(&path, OpenMode::Buffered).unwrap().write_at(&stub, 0).unwrap();
            LogReset::new(Arc::new(to.clone()), Path::new("/ledger"))
                .announce(segment.summary().last_log)
                .unwrap();
        }
        group.machines[behind].sabotage = sabotage;
        // In every other run the member is needed for a quorum, and has to vote for another leader first.
        if seed % 2 == 1 {
            group.stop(leader).await.unwrap();
            group.nodes[behind] = Some(group.boot(behind).await.unwrap().unwrap());
        }
        group.tend_until_settled().await;
        client.work(&group, 20).await;
        check_members_agree(&mut group).await;
    });
}

#[test]
fn a_member_that_lacks_outcomes_applies_nothing_until_it_has_later_segments() {
    (0..4).for_each(|seed| resume_catch_up(seed, Sabotage::default()));
}

#[test]
fn dropped_outcomes_that_are_read_as_none_are_found() {
    let why =
        catch_unwind(|| resume_catch_up(0, Sabotage { ignore_dropped_answers: true, ..Sabotage::default() }));
    let why = why.unwrap_err().downcast::<String>().unwrap();
    assert!(why.contains("diverged"), "{why}");
}

/// The bytes of the first segment's stub and object, for each of its records.
fn bytes_a_key(group: &Group) -> (f64, f64) {
    let first = &group[0].proofs().segments()[0];
    let records = first.summary().records() as f64;
    assert!(records > 3_000.0, "{records}");
    (first.local_bytes() as f64 / records, first.stub().unwrap().bytes as f64 / records)
}

#[test]
fn stubs_of_an_older_level_lose_their_keys_after_the_upgrade_and_objects_at_expiry() {
    sim::runtime(1).block_on(async {
        let mut group = Group::at_level(LEVEL_DROPPED_IDEMPOTENCY - 1, 1, 1, true, |config| {
            configure(config);
            (config.storage.segment_size, config.storage.segment_age_max) =
                (1 << 20, Duration::from_secs(20));
        })
        .await;
        let mut client = Client { sent: 5_000, ..Client::default() };
        for number in 0..client.sent {
            send(&group[0], "log-a", number).await.unwrap();
        }
        client.work(&group, 400).await;
        let (stub, object) = bytes_a_key(&group);
        assert!(dropped(&group[0]) == 0 && stub > 25.0 && object > 25.0, "{stub} {object}");

        group.stop(0).await.unwrap();
        group.machines[0].feature_level = FEATURE_LEVEL;
        group.tend_until_settled().await;
        client.work(&group, 200).await;
        let (stub, _) = bytes_a_key(&group);
        assert!(stub <= 5.0, "{stub} bytes a key in a stub");

        let mut world = World::of(group, Sabotage::default()).await;
        world.set_policy(false).await;
        world.finish().await;
        let (stub, object) = bytes_a_key(&world.group);
        // What is left are the events' times, and a footer.
        assert!(stub < 2.0 && object < 2.0, "{stub} bytes an event in the stub, {object} in the object");
        let named = ObjectRef::of_stub(SegmentId(0), world.group[0].proofs().segments()[0].stub().unwrap());
        let path = Path::new(ARCHIVE).join(named.name().as_str());
        let edition = Segment::open(&world.group.disks[0].archive, &path, BlockCache::scratch()).unwrap();
        assert!(edition.has_dropped_idempotency() && edition.idempotency().unwrap().len() == 1);
    });
}
