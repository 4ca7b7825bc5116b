//! Members on simulated disks with one archive, through storms: whoever leads archives, and whatever happens to it, its
//! successor goes on.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, DerefMut},
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use scribe_ledger::{
    archive::Entry,
    config::Config,
    env::{Io, Rng},
    node::{Bootstrap, Node, claim},
    raft::Change,
    sim::{self, Failure, Fault, Op, SimIo},
    state::settings::FEATURE_LEVEL,
    types::Seq,
};
use support::{
    sim::{Cluster, Machine, address, for_each_seed},
    wait::STEP,
    way::Behind,
};
use tokio::time::{Instant, sleep};

use super::{
    bucket,
    disks::{ARCHIVE, Disks, ReadOnly},
    restore::{Source, replace_with_restored},
};

/// Simulated time within which what can work again has to.
const PATIENCE: Duration = Duration::from_secs(180);

/// A cluster whose members have an archive.
pub struct Group {
    cluster: Cluster,
    pub disks: Vec<Disks>,
    pub cluster_id: String,
    /// How much of the ledger was seen to be archived, by member and life: it never shrinks while the member runs.
    seen: BTreeMap<(usize, u64), Seq>,
}

impl Deref for Group {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Group {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

fn configure(config: &mut Config, change: impl Fn(&mut Config)) {
    config.wal.file_bytes = 16 << 10;
    config.wal.tail_bytes_max = 4 << 10;
    config.storage.segment_age_max = Duration::from_secs(2);
    config.storage.archive_dir = ARCHIVE.into();
    config.storage.tiering.archival_check_interval_secs = 4;
    config.storage.tiering.audit_interval_secs = 30;
    config.storage.tiering.enable_auto_archival = true;
    config.storage.tiering.age_threshold_secs = 0;
    change(config);
    if config.storage.tiering.local_bytes_max > 0 {
        // What was just sealed is not kept in memory.
        config.storage.max_cache_size = 0;
    }
}

impl Group {
    /// So many members; they share an archive, or each has its own.
    pub async fn start(seed: u64, count: u64, shared: bool) -> Self {
        Self::tiered(seed, count, shared, 0).await
    }

    /// The same, with a bound for segments on each member's disk.
    pub async fn tiered(seed: u64, count: u64, shared: bool, local_bytes_max: u64) -> Self {
        Self::configured(seed, count, shared, |config| {
            config.storage.tiering.local_bytes_max = local_bytes_max
        })
        .await
    }

    /// The same, with this change to each member's configuration.
    pub async fn configured(seed: u64, count: u64, shared: bool, change: impl Fn(&mut Config)) -> Self {
        Self::at_level(FEATURE_LEVEL, seed, count, shared, change).await
    }

    /// The same, of members that support this feature level.
    pub async fn at_level(
        level: u32,
        seed: u64,
        count: u64,
        shared: bool,
        change: impl Fn(&mut Config),
    ) -> Self {
        let mut first = None;
        let archive = |new: SimIo| if shared { first.get_or_insert(new).clone() } else { new };
        let mut group = Self::planned(seed, count, archive, change);
        group.machines.iter_mut().for_each(|machine| machine.feature_level = level);
        group.start_missing().await;
        group
    }

    /// Members that do not run yet. `archive` gets a new disk for each, and says which one holds that member's archive.
    pub fn planned(
        seed: u64,
        count: u64,
        mut archive: impl FnMut(SimIo) -> SimIo,
        change: impl Fn(&mut Config),
    ) -> Self {
        let mut cluster = Cluster::new(seed, count);
        cluster.patience = PATIENCE;
        let (rng, mut disks, mut cluster_id) = (cluster.rng.fork(), Vec::new(), String::new());
        let mut first = Some(SimIo::new(rng.next_u64()));
        let cluster = cluster.losing_one_in([0, 200][rng.below(2) as usize]).with(|machine| {
            let new = first.take().unwrap_or_else(|| SimIo::new(seed ^ machine.id));
            let both = Disks::new(machine.disk.clone(), archive(new));
            machine.io = Arc::new(Behind::new(both.clone()));
            disks.push(both);
            configure(&mut machine.config, &change);
            // The archive is named after the cluster, so all members need the id that the founder draws.
            if machine.id == 1 {
                let env = sim::sim_env(&machine.disk, rng.next_u64());
                cluster_id = claim(&env, &machine.config, &machine.bootstrap).unwrap().cluster_id;
            } else {
                machine.bootstrap = Bootstrap::Join { cluster_id: cluster_id.clone(), incarnation: None };
            }
        });
        Self { cluster, disks, cluster_id, seen: BTreeMap::new() }
    }

    /// A machine with the first one's settings and clock.
    pub fn machine_like_first(&self, id: u64, disk: SimIo, archive: SimIo) -> (Machine, Disks) {
        let (first, disks) = (&self.machines[0], Disks::new(disk.clone(), archive));
        let mut machine = Machine::new(id, 1, disk);
        (machine.io, machine.clock) = (Arc::new(Behind::new(disks.clone())), first.clock.clone());
        machine.config = first.config.clone();
        (machine.config.node.id, machine.sabotage) = (id, first.sabotage);
        (machine, disks)
    }

    /// Adds a learner with an empty disk. [`Cluster::tend`] starts it.
    pub async fn add_member(&mut self) -> usize {
        let (at, id) = (self.machines.len(), self.machines.iter().map(|it| it.id).max().unwrap() + 1);
        let give_up = Instant::now() + PATIENCE;
        loop {
            self.tend_until_settled().await;
            let consensus = self[self.leader().unwrap()].info().consensus().clone();
            if consensus.member(id).is_some() || consensus.change(Change::Add(id, address(id))).await.is_ok()
            {
                break;
            }
            assert!(Instant::now() < give_up, "member {id} is not added");
        }
        let (mut machine, disks) =
            self.machine_like_first(id, SimIo::new(self.rng.next_u64()), self.disks[0].archive.clone());
        machine.bootstrap = Bootstrap::Join { cluster_id: self.cluster_id.clone(), incarnation: None };
        self.disks.push(disks);
        self.machines.push(machine);
        self.nodes.push(None);
        self.restarts.push(0);
        at
    }

    /// Makes the members that run the voters, and takes all others out.
    pub async fn make_all_voters(&mut self) {
        let change = Change::Replace(self.machines.iter().map(|machine| machine.id).collect());
        let give_up = Instant::now() + PATIENCE;
        loop {
            self.tend_until_settled().await;
            let consensus = self[self.leader().unwrap()].info().consensus().clone();
            let Err(refusal) = consensus.change(change.clone()).await else { return };
            assert!(Instant::now() < give_up, "the voters do not change: {refusal:?}");
            sleep(STEP).await;
        }
    }

    /// Loses a member for good. A new voter takes its place, under another id.
    pub async fn replace_member(&mut self, at: usize) {
        self.add_member().await;
        self.power_cut(at).await;
        self.disks.swap_remove(at);
        self.machines.swap_remove(at);
        self.nodes.swap_remove(at);
        self.restarts.swap_remove(at);
        self.seen.clear();
        self.make_all_voters().await;
    }

    /// Loses all members, and restores one from the shared archive as `scribe restore` does. [`Cluster::tend`] starts it. Gives
    /// the number of restored records.
    pub async fn restore(&mut self) -> Seq {
        for at in 0..self.nodes.len() {
            self.stop(at).await.unwrap();
        }
        let local_bytes_max = self.machines[0].config.storage.tiering.local_bytes_max;
        let (archive, source) =
            (self.disks[0].archive.clone(), Source { dir: ARCHIVE, is_backup: false, local_bytes_max });
        let restored = replace_with_restored(self, archive, source);
        self.cluster_id = restored.identity.cluster_id;
        self.seen.clear();
        Seq(restored.link.size)
    }

    /// What is in the archive that this member has: a ledger, whose segments are those of every member, and no member
    /// says that more is there.
    pub async fn check_archive(&mut self, at: usize, claims: bool) -> Vec<Entry> {
        // Its power may have gone meanwhile.
        if self.disks[at].archive.is_down() {
            self.disks[at].archive.restart();
        }
        let archive: Arc<dyn Io> = Arc::new(Behind::new(ReadOnly(self.disks[at].archive.clone())));
        let claimed: Vec<_> = self
            .nodes
            .iter()
            .map(|node| {
                node.as_ref()
                    .map(|node| (node.proofs().archived_end(), node.info().archived(), node.info().sealed()))
            })
            .collect();
        // What is read after what was claimed has it all.
        let entries = bucket::readable(archive, Path::new(ARCHIVE), &self.cluster_id).await;
        for (member, claimed) in claimed.into_iter().enumerate() {
            let Some((end, archived, sealed)) = claimed else { continue };
            assert!(archived <= sealed, "{archived} are archived and {sealed} sealed");
            let before = self.seen.insert((member, self.cluster.machines[member].life_number()), archived);
            assert!(Some(archived) >= before, "the archive of member {} has shrunk", member + 1);
            assert!(
                !claims || end.0 <= entries.len() as u64,
                "{end} are said to be there of {}",
                entries.len()
            );
        }
        for node in self.running() {
            for (entry, segment) in entries.iter().zip(node.proofs().segments().iter()) {
                assert_eq!(entry.digest, segment.summary().digest, "segment {}", entry.object.segment);
            }
        }
        entries
    }

    /// Has one of seven accidents happen; false if it needs a leader and there is none. Only the last loses what the archive's disk
    /// has not synced.
    pub async fn suffer(&mut self, accident: u64) -> bool {
        let at = self.rng.below(self.nodes.len() as u64) as usize;
        match (accident, self.leader()) {
            (0, Some(leader)) => self.cut_off(leader),
            (1, Some(leader)) => self.power_cut(leader).await,
            // Somewhere between the first write of an object and the entry that names it.
            (2 | 3, Some(leader)) => {
                self.disks[leader].route.dies_after.store(1 + self.rng.below(60), Relaxed)
            }
            (4, _) => self.disks[at].route.is_cut.store(true, Relaxed),
            (5, _) => {
                let failure = [Failure::NotDone, Failure::Done, Failure::NoSpace][self.rng.below(3) as usize];
                self.disks[0].archive.arm(Fault { op: Op::Any, nth: self.rng.below(60), failure });
            }
            (6, _) => {
                let failure = Failure::Crash;
                self.disks[0].archive.arm(Fault { op: Op::Any, nth: self.rng.below(60), failure });
            }
            _ => return false,
        }
        true
    }

    /// Mends the network, and every member's route to the archive.
    pub fn heal(&self) {
        self.network.heal();
        self.disks.iter().for_each(|disks| disks.route.is_cut.store(false, Relaxed));
    }

    /// Waits until all members have sealed the same and know that it is archived.
    pub async fn settle(&mut self) {
        self.tend_until("all is sealed and archived", |cluster| {
            let infos = cluster.running().map(Node::info);
            let ends: BTreeSet<Seq> =
                infos.flat_map(|info| [info.applied(), info.sealed(), info.archived()]).collect();
            ends.len() == 1 && cluster.leader().is_some()
        })
        .await;
    }
}

/// Three members with one archive, through whatever happens.
fn play(seed: u64) -> (u64, u64) {
    sim::runtime(seed).block_on(async {
        let mut group = Group::start(seed, 3, true).await;
        let (mut accidents, mut leaders) = (0, BTreeSet::new());
        for round in 0..8 {
            leaders.extend(group.leader());
            let accident = group.rng.below(7);
            accidents += u64::from(group.suffer(accident).await);
            group.write(&format!("{round}"), 60).await;
            sleep(Duration::from_millis(group.rng.below(3_000))).await;
            if group.disks[0].archive.is_down() {
                group.disks[0].archive.restart();
            }
            group.tend().await;
            group.check_archive(0, true).await;
            if group.rng.one_in(2) {
                group.heal();
            }
        }
        group.disks[0].archive.disarm();
        group.heal();
        group.settle().await;
        let entries = group.check_archive(0, true).await;
        let node = &group[0];
        assert_eq!(entries.last().unwrap().end_seq, node.info().sealed());
        assert_eq!(entries.len(), node.proofs().segments().len());
        let (keys, archive) =
            (node.proofs().keys(), Arc::new(Behind::new(ReadOnly(group.disks[0].archive.clone()))));
        bucket::is_signed(archive, Path::new(ARCHIVE), &group.cluster_id, &entries, &keys).await;
        (accidents, leaders.len() as u64)
    })
}

#[test]
fn three_members_fill_one_archive_whatever_happens() {
    let (mut count, mut accidents, mut leaders) = (0, 0, 0);
    for_each_seed(12, |seed| {
        let played = play(seed);
        count += 1;
        accidents += played.0;
        leaders += played.1;
    });
    assert!(
        count < 2 || (accidents > 3 * count && leaders > count),
        "{accidents} accidents, {leaders} leaders"
    );
}

#[test]
fn members_with_private_archives_each_complete_their_own() {
    sim::runtime(9).block_on(async {
        let mut group = Group::start(9, 3, false).await;
        let mut filled = BTreeMap::new();
        for round in 0..6 {
            group.write(&format!("{round}"), 80).await;
            group.settle().await;
            let leader = group.leader().unwrap();
            // A leader completes its own, although what it lacks has been archived elsewhere.
            let deadline = Instant::now() + PATIENCE;
            let sealed = group[leader].proofs().segments().len();
            while group.check_archive(leader, false).await.len() < sealed {
                assert!(Instant::now() < deadline, "the archive of member {} stays behind", leader + 1);
                assert_eq!(group.leader(), Some(leader), "nothing has happened to it");
                sleep(Duration::from_millis(100)).await;
            }
            filled.insert(leader, sealed);
            group.power_cut(leader).await;
            sleep(Duration::from_secs(3)).await;
        }
        assert!(filled.len() > 1, "another one has led: {filled:?}");
    });
}
