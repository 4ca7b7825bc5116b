//! Retention's three properties, under every pair of faults. Each has a planted bug that it must find.
//!
//! - Nothing kept is lost, and no removal is recorded within one notice of a restored node's first start.
//! - `done` is true: no file of a member, or of a present or former archive, has a removed value.
//! - It ends or alerts: what is due goes, or a gauge counts and `waiting_for` names what the operator must do.

use std::{
    collections::BTreeMap,
    panic::catch_unwind,
    path::{Path, PathBuf},
    sync::atomic::Ordering::Relaxed,
    time::Duration,
};

use scribe_ledger::{
    env::{Io, OpenMode, Rng, read_small},
    raft::Sabotage,
    sim::{self, SimIo},
    types::Seq,
};
use support::sim::for_each_seed;
use tokio::time::{Instant, sleep};

use super::{
    group::Group,
    restore::{Source, replace_with_restored},
    retention::{AGE, NOTICE, STREAMS, World, values_in},
};

const DATA: &str = "/ledger";
pub(super) const FIRST_ARCHIVE: &str = "/archive/first";
const SECOND_ARCHIVE: &str = "/archive/second";
const WATERMARK_BYTES: u64 = 10 << 20;
const DAY_MS: i64 = 86_400_000;
/// An event that is still there after this time is overdue, also if ledger time runs at half speed.
const LATE: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    OldArchive,
    OldBackup,
    ChangeOfArchive,
    WrongClock,
    FullDisk,
    Damage,
    AbsentArchive,
    ChangesOfLeader,
}

const FAULTS: [Fault; 8] = [
    Fault::OldArchive,
    Fault::OldBackup,
    Fault::ChangeOfArchive,
    Fault::WrongClock,
    Fault::FullDisk,
    Fault::Damage,
    Fault::AbsentArchive,
    Fault::ChangesOfLeader,
];

fn pairs() -> Vec<[Fault; 2]> {
    (0..FAULTS.len())
        .flat_map(|at| FAULTS[at + 1..].iter().map(move |second| [FAULTS[at], *second]))
        .collect()
}

/// Copies all files below a directory.
fn copy(from: &SimIo, dir: &Path, to: &SimIo, to_dir: &Path) {
    for path in from.paths() {
        let Ok(name) = path.strip_prefix(dir) else { continue };
        let target = to_dir.join(name);
        to.create_dir_all(target.parent().unwrap()).unwrap();
        let file = to.open(&target, OpenMode::Buffered).unwrap();
        file.write_at(&read_small(from, &path, u64::MAX).unwrap(), 0).and_then(|()| file.sync()).unwrap();
        target.ancestors().skip(1).for_each(|dir| drop(to.sync_dir(dir)));
    }
}

struct Scene {
    world: World,
    faults: [Fault; 2],
    /// The flipped bit of an object, until the operator puts a good copy in its place.
    flipped: Option<(PathBuf, u64)>,
    /// The end of the expired events when the archive went away.
    expired_end: Option<u64>,
    is_ledger_time_ahead: bool,
}

impl Scene {
    fn archive(&self) -> &SimIo {
        &self.world.group.disks[0].archive
    }

    async fn work(&mut self, steps: usize, changes_leader: bool) {
        let world = &mut self.world;
        for _ in 0..steps {
            world.append(STREAMS[world.any(STREAMS.len())]).await;
            match (world.any(25), world.group.leader()) {
                (0, _) if !world.has_faults => world.set_policy(!world.is_held).await,
                (1, _) => world.erase().await,
                (2..=4, Some(leader)) if changes_leader => world.group.power_cut(leader).await,
                _ => {}
            }
            world.group.tend().await;
            sleep(Duration::from_millis(world.group.rng.below(800))).await;
            if let Some(node) = world.any_node() {
                world.check(node, 20).await;
            }
        }
    }

    /// Copies the archive, or a member's segments, once they have all that is written.
    async fn save(&mut self, fault: Fault) -> SimIo {
        self.world.group.tend_until_settled().await;
        let applied = self.world.group[0].info().applied();
        self.world
            .group
            .tend_until("all is archived", |cluster| cluster[0].info().archived() >= applied)
            .await;
        let (saved, to) = (SimIo::new(self.world.group.rng.next_u64()), Path::new(FIRST_ARCHIVE));
        match fault {
            Fault::OldBackup => {
                copy(&self.world.group.machines[0].disk, &Path::new(DATA).join("segments"), &saved, to);
            }
            _ => copy(self.archive(), to, &saved, to),
        }
        saved
    }

    async fn stop_all(&mut self) {
        for at in 0..self.world.group.nodes.len() {
            self.world.group.power_cut(at).await;
        }
    }

    /// Loses the cluster, and goes on from what was saved. The operator sets the holds again, late in the notice.
    async fn restore(&mut self, fault: Fault, saved: SimIo) {
        self.stop_all().await;
        sleep(AGE).await;
        let group = &mut self.world.group;
        let size = Seq(replace_with_restored(
            group,
            saved,
            Source { dir: FIRST_ARCHIVE, is_backup: fault == Fault::OldBackup, local_bytes_max: 0 },
        )
        .link
        .size);
        sleep(2 * NOTICE).await;
        let started = Instant::now();
        group.start_missing().await;

        let retainer = group[0].retainer();
        if fault == Fault::OldArchive {
            let warnings = retainer.status().await.unwrap().warnings;
            assert!(
                !warnings.concat().contains("not archived yet"),
                "the policy is from the archive: {warnings:?}"
            );
        }
        self.world.events.retain(|seq, _| *seq < size);
        let requests = retainer.erasures().await.unwrap();
        self.world.erased.retain(|seq| requests.iter().any(|asked| asked.request.seqs.contains(&seq.0)));
        tokio::time::sleep_until(started + NOTICE * 2 / 3).await;
        let status = retainer.status().await.unwrap();
        assert!(status.state.last_removal < Some(size.0), "a kept event is removed right after a restore");
        assert!(status.waiting_for.iter().any(|why| why.contains("restored")), "{status:?}");
        self.world.set_policy(self.world.is_held).await;
    }

    async fn begin(&mut self, fault: Fault) {
        let victim = self.world.any(self.world.group.nodes.len());
        match fault {
            Fault::OldArchive | Fault::OldBackup | Fault::ChangesOfLeader => {}
            Fault::ChangeOfArchive => {
                self.stop_all().await;
                copy(self.archive(), Path::new(FIRST_ARCHIVE), self.archive(), Path::new(SECOND_ARCHIVE));
                for machine in &mut self.world.group.machines {
                    machine.config.storage.archive_dir = SECOND_ARCHIVE.into();
                }
            }
            // The other members outvote it.
            Fault::WrongClock if victim > 0 => {
                self.world.group.machines[victim].clock.set_ahead_ms(400 * DAY_MS)
            }
            Fault::WrongClock => {
                for ahead_ms in [400 * DAY_MS, 0] {
                    self.stop_all().await;
                    self.world.group.machines.iter().for_each(|machine| machine.clock.set_ahead_ms(ahead_ms));
                    self.world.group.tend_until_settled().await;
                    self.world.append("audit").await;
                }
                self.is_ledger_time_ahead = true;
            }
            Fault::FullDisk => {
                // Only clients are refused, or retention, too.
                let (disk, all) = (&self.world.group.machines[victim].disk, 1 << 40);
                let free_bytes = [WATERMARK_BYTES - (256 << 10), 4 << 20][self.world.any(2)];
                disk.set_capacity(Some(all));
                disk.set_capacity(Some(all - disk.free_bytes(Path::new(DATA)).unwrap() + free_bytes));
            }
            Fault::Damage => {
                let dir = &self.world.group.machines[0].config.storage.archive_dir;
                let mut objects = self.archive().paths();
                objects.retain(|path| path.starts_with(dir) && path.parent().unwrap().ends_with("segments"));
                self.flipped = objects.iter().rev().nth(2 + self.world.any(8)).map(|path| {
                    let bytes = read_small(self.archive(), path, u64::MAX).unwrap().len();
                    (path.clone(), self.world.any(bytes) as u64)
                });
                self.flipped.iter().for_each(|(path, at)| self.archive().flip_bit(path, *at, 0).unwrap());
            }
            Fault::AbsentArchive => {
                self.world.group.disks.iter().for_each(|disks| disks.route.is_cut.store(true, Relaxed));
                sleep(Duration::from_secs(1)).await;
                self.world.group.tend_until_settled().await;
                self.expired_end = self.expired_end().await;
            }
        }
        self.world.group.tend().await;
    }

    async fn expired_end(&self) -> Option<u64> {
        Some(self.world.any_node()?.retainer().state().await.ok()?.expired.end())
    }

    /// While `done` is recorded, no file has a value that reads as removed.
    async fn check_done(&self) {
        let Some(node) = self.world.any_node() else { return };
        let gone = self.world.check(node, 1).await;
        if node.retainer().state().await.is_ok_and(|state| state.pending_since_ms.is_none()) {
            let mut left = BTreeMap::new();
            self.world.group.machines.iter().for_each(|machine| values_in(&machine.disk, &mut left));
            values_in(self.archive(), &mut left);
            left.retain(|value, _| gone.contains(value));
            assert!(left.is_empty(), "`done` is not true: {:?}", left.values().next());
        }
    }

    /// While an event is still there long after its age, a gauge counts and `waiting_for` says why.
    async fn check_alert(&self) {
        let group = &self.world.group;
        let Some(leader) = group.leader().map(|at| &group[at]) else { return };
        let sealed = self.world.events.range(..leader.info().sealed());
        let mut late = sealed.filter(|(_, event)| event.stream == "log-a" && event.sent.elapsed() > LATE);
        let Some((seq, _)) = late.next_back() else { return };
        let status = leader.retainer().status().await;
        if status.as_ref().is_ok_and(|status| {
            seq.0 < status.state.expired.of("log-a").before && status.state.pending_since_ms.is_none()
        }) {
            return;
        }
        let times = leader.info().retention_times().unwrap();
        let is_counted = !times.overdue.is_zero()
            || status.as_ref().is_ok_and(|status| status.state.pending_since_ms.is_some());
        let is_explained = status.as_ref().map_or(true, |status| !status.waiting_for.is_empty());
        assert!(is_counted && is_explained, "it neither ends nor alerts: {times:?} {status:?}");
    }

    /// Ends the faults that end by themselves, and does only what `waiting_for` asks. False if the operator can only wait.
    async fn operate(&mut self) -> bool {
        for machine in &self.world.group.machines {
            machine.disk.set_capacity(None);
            machine.clock.set_ahead_ms(0);
        }
        self.world.group.disks.iter().for_each(|disks| disks.route.is_cut.store(false, Relaxed));
        sleep(4 * AGE).await;
        let began = Instant::now();
        loop {
            self.world.group.tend_until_settled().await;
            let leader = &self.world.group[self.world.group.leader().unwrap_or(0)];
            let status = leader.retainer().status().await;
            let said =
                status.as_ref().map_or_else(ToString::to_string, |status| status.waiting_for.join("\n"));
            if let Ok(status) = &status
                && status.state.pending_since_ms.is_none()
                && status.state.requests.is_empty()
            {
                if status.next.is_empty() {
                    return true;
                }
                if self.is_ledger_time_ahead && said.contains("leader's clock") && !status.overdue.is_zero() {
                    return false;
                }
            }
            let is_named =
                |path: &PathBuf| path.starts_with(FIRST_ARCHIVE) && said.contains(path.to_str().unwrap());
            if self.faults.contains(&Fault::ChangeOfArchive) {
                self.archive()
                    .paths()
                    .into_iter()
                    .filter(is_named)
                    .for_each(|path| self.archive().remove(&path).unwrap());
            }
            if self
                .flipped
                .as_ref()
                .is_some_and(|(path, _)| said.contains(path.file_name().unwrap().to_str().unwrap()))
            {
                self.repair();
            }
            assert!(began.elapsed() < self.world.group.patience, "it neither ends nor alerts: {status:?}");
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Puts the bit back, unless the object is mended or deleted.
    fn repair(&mut self) {
        let Some((path, at)) = self.flipped.take() else { return };
        let Ok(bytes) = read_small(self.archive(), &path, u64::MAX) else { return };
        let hash = blake3::hash(&bytes).to_hex();
        if !path.to_str().unwrap().contains(&hash[..16]) {
            self.archive().flip_bit(&path, at, 0).unwrap();
        }
    }
}

fn play(seed: u64, faults: [Fault; 2], sabotage: Sabotage) {
    sim::runtime(seed).block_on(async {
        let rng = sim::SimRng::new(seed);
        // A backup is made of whole files.
        let is_tiered = !rng.one_in(3) && !faults.contains(&Fault::OldBackup);
        let group = Group::configured(seed, if rng.one_in(4) { 1 } else { 3 }, true, |config| {
            config.storage.archive_dir = FIRST_ARCHIVE.into();
            config.storage.tiering.local_bytes_max = is_tiered.into();
            config.wal.disk_free_bytes_min = WATERMARK_BYTES;
        });
        let world = World::of(group.await, sabotage).await;
        let mut scene =
            Scene { world, faults, flipped: None, expired_end: None, is_ledger_time_ahead: false };
        scene.world.set_policy(false).await;
        scene.work(40, false).await;

        let mut saved = Vec::new();
        for fault in faults.into_iter().filter(|fault| matches!(fault, Fault::OldArchive | Fault::OldBackup))
        {
            // The older copy is restored last.
            saved.insert(0, (fault, scene.save(fault).await));
            scene.work(10, false).await;
        }
        for (fault, saved) in saved {
            scene.restore(fault, saved).await;
            scene.work(15, false).await;
        }
        scene.world.has_faults = true;
        for fault in faults {
            scene.begin(fault).await;
            scene.work(20, faults.contains(&Fault::ChangesOfLeader)).await;
            scene.check_done().await;
        }
        sleep(LATE).await;
        scene.world.group.tend().await;
        scene.check_alert().await;
        scene.check_done().await;
        if let Some((before, now)) = scene.expired_end.zip(scene.expired_end().await) {
            assert_eq!(before, now, "events have expired while the archive was away");
        }

        let has_ended = scene.operate().await;
        scene.check_done().await;
        if has_ended {
            scene.repair();
            // The nodes find out by themselves.
            scene
                .world
                .group
                .tend_until("no object is damaged", |cluster| {
                    cluster.running().all(|node| node.info().damaged_in_archive().is_empty())
                })
                .await;
            scene.world.has_faults = false;
            scene.world.finish().await;
        }
    });
}

#[test]
fn nothing_kept_is_lost_done_is_true_and_it_ends_or_alerts() {
    let pairs = pairs();
    for_each_seed(2 * pairs.len() as u64, |seed| {
        // Neighbouring seeds have different first faults.
        let faults = pairs[(seed * 11) as usize % pairs.len()];
        play(seed, faults, Sabotage::default());
    });
}

#[test]
fn each_property_finds_its_planted_bug() {
    let sound = Sabotage::default();
    for (sabotage, fault, says) in [
        (Sabotage { remove_after_restore: true, ..sound }, Fault::OldArchive, "a kept event"),
        (Sabotage { done_before_deletion: true, ..sound }, Fault::FullDisk, "`done` is not true"),
        (Sabotage { never_retry: true, ..sound }, Fault::AbsentArchive, "neither ends nor alerts"),
    ] {
        let is_found = |seed| {
            catch_unwind(|| play(seed, [fault, Fault::ChangesOfLeader], sabotage)).is_err_and(|why| {
                let why =
                    why.downcast_ref::<String>().map(String::as_str).or(why.downcast_ref::<&str>().copied());
                why.is_some_and(|why| why.contains(says))
            })
        };
        assert!((0..10).any(is_found), "{says}");
    }
}
