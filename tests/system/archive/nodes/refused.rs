//! The property of all background loops: an item that fails for good delays no other item, costs a bounded number of requests an
//! hour, and is named in the status or in one warning. Here the store refuses one object for ever, or one member.

use std::{
    io::ErrorKind::{self, PermissionDenied, TimedOut},
    path::{Path, PathBuf},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use scribe_ledger::{
    env::{Io, read_small},
    node::Node,
    proof::stream::Digest,
    query::{SETTINGS_KEY, SettingsTable},
    raft::Sabotage,
    sim::{self, SimIo},
    state::batch::Draft,
    types::{SegmentId, Seq},
};
use support::sim::Warnings;
use tokio::time::sleep;

use super::{group::Group, retention::World};

const MINUTE: Duration = Duration::from_secs(60);

/// What all loops together may ask for one refused object, with the default pauses.
const REFUSALS_PER_HOUR_MAX: u64 = 240;

/// A node without tiered storage, with archived segments of events.
struct Scene {
    world: World,
    warnings: Warnings,
}

impl Scene {
    async fn start(seed: u64) -> Self {
        let group = Group::configured(seed, 1, true, |config| {
            config.storage.max_cache_size = 0;
            config.storage.tiering.archival_check_interval_secs = 60;
            config.storage.tiering.audit_interval_secs = 86_400;
        });
        let mut scene =
            Self { world: World::of(group.await, Sabotage::default()).await, warnings: Warnings::collect() };
        let config = &mut scene.world.group.machines[0].config;
        (config.ledger.retention_check_secs, config.storage.scrub_secs) = (3_600, 0);
        scene.add_segments("audit", 8).await;
        scene
    }

    fn node(&self) -> &Node {
        &self.world.group[0]
    }

    fn archive(&self) -> &SimIo {
        &self.world.group.disks[0].archive
    }

    async fn add_segments(&mut self, stream: &'static str, count: usize) {
        for _ in 0..count {
            self.world.append(stream).await;
            self.world.group.settle().await;
        }
    }

    /// The first event of the nth segment with events, and that segment.
    fn event(&self, nth: usize) -> (Seq, SegmentId) {
        let segments = self.node().proofs().segments();
        let mut firsts = segments.iter().map(|segment| segment.summary()).filter_map(|summary| {
            Some((*self.world.events.range(summary.head.first_seq..summary.end_seq).next()?.0, summary.id()))
        });
        firsts.nth(nth).unwrap()
    }

    fn objects(&self, folder: &str, id: SegmentId) -> Vec<PathBuf> {
        let mut paths = self.archive().paths();
        paths.retain(|path| path.to_string_lossy().contains(&name(folder, id)));
        paths
    }

    fn delete(&self, folder: &str, id: SegmentId) {
        self.objects(folder, id).iter().for_each(|path| self.archive().remove(path).unwrap());
    }

    async fn restart(&mut self, local_bytes_max: u64) {
        let group = &mut self.world.group;
        group.stop(0).await.unwrap();
        group.machines[0].config.storage.tiering.local_bytes_max = local_bytes_max;
        group.tend_until_settled().await;
        sleep(MINUTE / 3).await;
    }

    fn refuse(&self, text: String, kind: ErrorKind) {
        *self.world.group.disks[0].route.refuses.lock() = Some((text, kind));
    }

    fn is_cold(&self, id: SegmentId) -> bool {
        self.node().proofs().segments()[id.0 as usize].stub().is_some()
    }

    /// Checks the cost and the warnings of the refused object, and then lets the store answer again.
    async fn check_is_cheap_and_named(&self, warning: &str) {
        let route = &self.world.group.disks[0].route;
        let (text, _) = route.refuses.lock().clone().unwrap();
        sleep(10 * MINUTE).await;
        let warnings = self.warnings.take();
        let named = warnings.iter().filter(|line| line.contains(warning) && line.contains(&text));
        assert_eq!(named.count(), 1, "{warning}: {warnings:#?}");
        route.refusals.store(0, Relaxed);
        sleep(15 * MINUTE).await;
        let per_hour = 4 * route.refusals.load(Relaxed);
        assert!(per_hour <= REFUSALS_PER_HOUR_MAX, "{per_hour} requests an hour for {text}");
        assert_eq!((self.warnings.take(), self.node().info().damaged_in_archive()), (vec![], vec![]));
        *route.refuses.lock() = None;
        sleep(6 * MINUTE).await;
        assert_eq!(self.node().info().archive_condition(), ("ok", None));
    }
}

fn name(folder: &str, id: SegmentId) -> String {
    format!("{folder}/{:020}", id.0)
}

/// Plays with a store that denies the object, and with one that fails for it as in an outage.
fn play(test: impl AsyncFn(Scene, ErrorKind)) {
    for (seed, kind) in [(1, PermissionDenied), (2, TimedOut)] {
        sim::runtime(seed).block_on(async { test(Scene::start(seed).await, kind).await });
    }
}

#[test]
fn eviction_audit_and_scrub_go_on_beside_a_refused_object_or_entry() {
    for folder in ["segments", "manifest"] {
        play(async |mut scene, kind| {
            let [refused, lost, other] = [1, 2, 5].map(|nth| scene.event(nth).1);
            scene.refuse(name(folder, refused), kind);
            scene.delete("segments", lost);
            scene.restart(0).await;
            assert_eq!(scene.objects("segments", lost).len(), 1, "the audit has found the lost object");
            scene.world.group.machines[0].config.storage.scrub_secs = 1_200;
            scene.restart(1).await;
            assert_eq!([refused, lost, other].map(|id| scene.is_cold(id)), [false, true, true]);
            sleep(22 * MINUTE).await;
            let scrub = scene.node().info().archive_scrub().unwrap();
            assert!(scrub.completed.is_some() && scrub.unreadable == 1, "{scrub:?}");
            scene.check_is_cheap_and_named("cannot evict a segment").await;
            assert!(scene.is_cold(refused));
        });
    }
}

#[test]
fn archiving_goes_on_beside_a_refused_checkpoint() {
    play(async |mut scene, kind| {
        scene.restart(0).await;
        let paths = scene.archive().paths();
        let newest =
            paths.iter().filter(|path| path.parent().unwrap().ends_with("checkpoints")).max().unwrap();
        scene.refuse(newest.file_name().unwrap().to_string_lossy().into(), kind);
        scene.restart(0).await;
        scene.add_segments("audit", 2).await;
        scene.check_is_cheap_and_named("newest checkpoint").await;
    });
}

#[test]
fn filters_are_archived_evicted_and_fetched_beside_a_refused_one() {
    play(async |mut scene, kind| {
        let [older, refused, newer] = [1, 3, 5].map(|nth| scene.event(nth).1);
        for id in [older, refused, newer] {
            scene.delete("search", id);
        }
        scene.refuse(name("search", refused), kind);
        scene.restart(0).await;
        assert_eq!([older, refused, newer].map(|id| scene.objects("search", id).len()), [1, 0, 1]);
        scene.check_is_cheap_and_named("cannot archive a search filter").await;

        let sizes = |scene: &Scene| {
            let disk = &scene.world.group.machines[0].disk;
            [older, refused, newer].map(|id| {
                let is_it = |path: &PathBuf| {
                    path.starts_with("/ledger/search")
                        && path.to_string_lossy().contains(&format!("{:020}", id.0))
                };
                let path = disk.paths().into_iter().find(is_it)?;
                Some(read_small(disk, &path, u64::MAX).unwrap().len())
            })
        };
        let whole = sizes(&scene);
        scene.refuse(name("search", refused), kind);
        scene.restart(1).await;
        assert_eq!([0, 1, 2].map(|at| sizes(&scene)[at] < whole[at]), [true, false, true]);
        scene.check_is_cheap_and_named("cannot evict a search filter").await;

        scene.world.group.stop(0).await.unwrap();
        let (disk, dir) = (&scene.world.group.machines[0].disk, Path::new("/ledger/search"));
        disk.list(dir).unwrap().iter().for_each(|name| disk.remove(&dir.join(name)).unwrap());
        scene.refuse(name("search", refused), kind);
        scene.restart(1).await;
        assert_eq!(sizes(&scene).map(|size| size.is_some()), [true, false, true]);
        scene.check_is_cheap_and_named("cannot fetch a search filter").await;
    });
}

#[test]
fn stale_filters_are_renewed_beside_a_refused_object() {
    play(async |mut scene, kind| {
        scene.restart(1).await;
        scene.refuse(name("segments", scene.event(4).1), kind);
        let settings: SettingsTable = serde_json::from_str(r#"{"*":{"time_field":"other"}}"#).unwrap();
        let mut draft = Draft::new();
        draft.put_reserved(SETTINGS_KEY, &settings.encode()).unwrap();
        scene.node().ingest().permit(0).unwrap().submit(draft).await.unwrap();
        sleep(MINUTE).await;
        let stale =
            || scene.node().repairs().sealed().search_filters().with_times(|times| times.stale().len());
        assert_eq!(stale(), 1);
        scene.check_is_cheap_and_named("cannot renew a search filter").await;
        assert_eq!(stale(), 0);
    });
}

#[test]
fn an_erasure_goes_on_beside_a_refused_entry_and_no_read_returns_its_value() {
    play(async |mut scene, kind| {
        scene.restart(1).await;
        let [(stuck, refused), (erased, other)] = [1, 3].map(|nth| scene.event(nth));
        let old = scene.objects("segments", other);
        scene.refuse(name("manifest", refused), kind);
        let retainer = scene.node().retainer();
        retainer
            .request_erasure([stuck.0, erased.0].into(), retainer.origin(None, "test".into()))
            .await
            .unwrap();
        sleep(MINUTE).await;
        scene.restart(1).await;
        assert!(!scene.objects("segments", other).contains(&old[0]));
        let status = scene.node().retainer().status().await.unwrap();
        assert!(status.waiting_for.concat().contains(&name("manifest", refused)), "{status:?}");

        scene.world.group.power_cut(0).await;
        scene.warnings.take();
        scene.world.group.start_missing().await;
        assert!(scene.node().reader().record(stuck).is_err_and(|error| error.is_removed()));
        scene.check_is_cheap_and_named("cannot confirm an entry").await;
        assert!(!scene.node().retainer().status().await.unwrap().is_pending);
    });
}

#[test]
fn other_streams_get_digests_beside_one_whose_last_digest_is_refused() {
    play(async |mut scene, kind| {
        let newest = |scene: &Scene, stream: &str| {
            let key = |size| Digest::key_at(stream, size);
            let (repairs, applied) = (scene.node().repairs(), scene.node().info().applied());
            (0..applied.0).rev().find_map(|size| repairs.sealed().newest(&key(size)).unwrap()).unwrap().0
        };
        sleep(MINUTE).await;
        scene.add_segments("log-kept", 3).await;
        scene.restart(1).await;
        let before = ["audit", "log-kept"].map(|stream| newest(&scene, stream));
        let refused = scene.node().repairs().sealed().segment_of(before[0]).unwrap().summary().id();
        scene.refuse(name("segments", refused), kind);
        scene.restart(1).await;
        scene.world.append("audit").await;
        scene.add_segments("log-kept", 2).await;
        sleep(MINUTE).await;
        scene.add_segments("log-kept", 1).await;
        assert!(newest(&scene, "audit") == before[0] && newest(&scene, "log-kept") > before[1]);
        assert!(scene.node().info().digests_fail());
        scene.world.group.machines[0].config.ledger.digest_secs = Some(300);
        scene.warnings.take();
        scene.restart(1).await;
        let warning =
            if kind == TimedOut { "digest round delayed" } else { "the stream audit gets no digest" };
        scene.check_is_cheap_and_named(warning).await;
        assert!(newest(&scene, "audit") > before[0] && !scene.node().info().digests_fail());
        scene.world.verify(0).unwrap();
    });
}

#[test]
fn a_hold_needs_no_archive_after_a_restart_also_on_a_joiner() {
    sim::runtime(4).block_on(async {
        let group = Group::configured(4, 1, true, |config| {
            (config.storage.tiering.local_bytes_max, config.wal.keep_bytes) = (1, 0)
        });
        let mut world = World::of(group.await, Sabotage::default()).await;
        world.set_policy(false).await;
        world.group.write("later", 600).await;
        world.group.settle().await;
        world.group.add_member().await;
        world.group.settle().await;
        sleep(MINUTE).await;
        for at in 0..2 {
            world.group.disks[at].route.is_cut.store(true, Relaxed);
            world.group.power_cut(at).await;
        }
        world.group.tend_until_settled().await;
        for node in world.group.running() {
            assert!(node.proofs().segments().iter().filter(|segment| segment.stub().is_none()).count() <= 3);
            assert!(node.retainer().state().await.unwrap().policy().is_some());
        }
        world.set_policy(true).await;
    });
}

#[test]
fn a_leader_that_alone_has_lost_the_archive_hands_over_and_an_outage_moves_nothing() {
    sim::runtime(5).block_on(async {
        let mut group = Group::start(5, 3, true).await;
        group.network.lose_one_in(0);
        group.write("first", 60).await;
        group.settle().await;
        let cut = |group: &Group, members: &[usize]| {
            (0..3).for_each(|at| group.disks[at].route.is_cut.store(members.contains(&at), Relaxed));
        };
        let (first, term) = (group.leader().unwrap(), group[0].info().positions().term);
        for secs in [3, 9, 14, 61] {
            cut(&group, &[0, 1, 2]);
            sleep(Duration::from_secs(secs)).await;
            cut(&group, &[]);
            sleep(MINUTE / 4).await;
        }
        assert_eq!(group[0].info().positions().term, term);

        let [also_cut, reaches] = [1, 2].map(|step| (first + step) % 3);
        cut(&group, &[first, also_cut]);
        group.write("second", 60).await;
        group.settle().await;
        assert_eq!(group.leader(), Some(reaches));

        cut(&group, &[reaches]);
        sleep(14 * MINUTE).await;
        assert_eq!(group.leader(), Some(reaches), "a successor keeps the lead for 15 minutes");
        group
            .wait_until("another member leads", |cluster| cluster.leader().is_some_and(|at| at != reaches))
            .await;
    });
}
