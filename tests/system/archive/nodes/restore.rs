//! What `scribe restore` does, for a simulated group.

use std::{path::Path, sync::Arc};

use scribe_ledger::{
    archive::{DirectoryStore, LedgerId},
    config::{Config, LedgerConfig},
    env::{Env, Rng},
    error::Result,
    node::{Origin, Restore, Restored},
    sim::{self, SimClock, SimIo, SimNetwork},
    verify::{Archived, Plan, Progress},
    wal::{Driver, WalOptions},
};
use support::sim::Cluster;

use super::group::Group;

/// Where on a disk an archive or a backup is, and how much of an archive becomes files; 0 = all.
#[derive(Clone, Copy)]
pub struct Source {
    pub dir: &'static str,
    pub is_backup: bool,
    pub local_bytes_max: u64,
}

pub fn restore(env: &Env, config: &Config, saved: &SimIo, source: Source, cluster: &str) -> Result<Restored> {
    let (runtime, progress, dir) = (sim::runtime(0), Progress::default(), Path::new(source.dir));
    let begin = |origin| Restore::begin(env, &config.node.data_dir, config.node.id, origin);
    let (report, restore) = if source.is_backup {
        let backup = Plan::open(Arc::new(saved.clone()), dir)?;
        let restore = begin(Origin::of_copy(&backup, LedgerId::parse(cluster), &[])?)?;
        restore.copy(&backup)?;
        (Plan::open(env.io.clone(), &restore.segments())?.verify(&[], 1, &progress)?, restore)
    } else {
        let store = Arc::new(DirectoryStore::new(Arc::new(saved.clone()), dir, 99));
        let archived = runtime.block_on(Archived::open(store, None))?;
        let restore = begin(Origin::of_archive(&archived)?)?;
        restore.within(archived.entries(), Default::default(), source.local_bytes_max);
        (archived.verify(runtime.handle(), &[], 1, &progress, &restore)?, restore)
    };
    let wal = WalOptions::new(config.wal.clone(), Driver::Task);
    runtime.block_on(restore.finish(&report, wal, &LedgerConfig::default()))
}

/// Puts one restored machine, not yet started, in the place of a stopped group. From a backup it gets an empty archive.
pub(super) fn replace_with_restored(group: &mut Group, saved: SimIo, source: Source) -> Restored {
    let rng = group.rng.fork();
    let (old, cluster, disk) = (&group.machines[0], &group.cluster_id, SimIo::new(rng.next_u64()));
    let (clock, config) = (Arc::new(SimClock::new(old.clock.right_ms())), &old.config);
    let env = Env { clock, ..sim::sim_env(&disk, rng.next_u64()) };
    let restore = || restore(&env, config, &saved, source, cluster);
    let restored = std::thread::scope(|scope| scope.spawn(restore).join().unwrap()).unwrap();

    let archive = if source.is_backup { SimIo::new(rng.next_u64()) } else { saved };
    let (machine, disks) = group.machine_like_first(1, disk, archive);
    let (network, patience) = (SimNetwork::new(rng.next_u64(), 0), group.patience);
    **group = Cluster::of(vec![machine], network, rng);
    group.patience = patience;
    group.disks = vec![disks];
    restored
}
