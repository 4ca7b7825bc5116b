//! The procedures of docs/recovery-reference.md and docs/cluster.md. Any of the nodes stop at any step, and start again in any order,
//! each time with other Raft and batch settings.
//!
//! - One epoch never has two histories.
//! - Every write that the source held or the new epoch acknowledged is in the ledger.
//! - The procedure can be finished as the manual says, and no node exits meanwhile.

mod commands;
mod host;
mod operator;

use std::{collections::BTreeSet, panic::catch_unwind, sync::atomic::Ordering::Relaxed};

use scribe_ledger::{
    config::Config,
    data_dir::files::RECOVERING_FILE,
    env::{Env, Io, OpenMode, read_small},
    error::Result,
    node::{Recovery, backup},
    raft::Sabotage,
    sim::{self, SimIo},
    types::Seq,
    wal::{Driver, WalOptions},
};
use support::sim::for_each_seed;

use self::{
    host::{HOSTS, Interruption, Site, address},
    operator::Operator,
};
use crate::archive::nodes::{
    disks::ARCHIVE,
    restore::{Source, restore},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Procedure {
    RestoreArchive,
    RestoreBackup,
    Recover,
    Join,
    Rejoin,
    Replace,
}

/// A ledger that begins on node 1 alone, and grows to the nodes 1 to 3 on the first three hosts. Node 4 has come and gone in some.
async fn grown_cluster(seed: u64, procedure: Procedure, sabotage: Sabotage) -> Operator {
    let site = Site::new(seed, sabotage);
    let has_archive = match procedure {
        Procedure::RestoreArchive => true,
        Procedure::RestoreBackup => false,
        _ => site.rng.one_in(2),
    };
    let mut operator = Operator::new(site.clone(), has_archive);
    operator.start(0, operator.config(1, &[]));
    operator.wait_for_writes([1, 50][site.rng.below(2) as usize]).await;
    let hosts = 3 + usize::from(site.rng.one_in(3));
    for at in 1..hosts {
        operator.start(at, operator.config(at as u64 + 1, &[0]));
    }
    operator.wait_for_voters().await;
    if hosts == 4 {
        remove(&mut operator, 3).await;
    }
    operator.wait_for_writes(50).await;
    operator.settle().await;
    operator
}

/// `scribe member remove`, for one of the first nodes.
async fn remove(operator: &mut Operator, at: usize) {
    operator.abandon(at);
    operator
        .request((at + 1) % 3, |node| tokio::spawn(async move { node.admin.remove(at as u64 + 1).await }))
        .await;
    operator.lose(at);
}

/// Starts a node on an empty directory, with `--peers` or followed by `scribe member add`.
async fn add(operator: &mut Operator, (at, id): (usize, u64), member_at: usize) {
    operator.interrupt(at);
    if operator.site.rng.one_in(3) {
        operator.start(at, operator.config(id, &[]));
        operator
            .request(member_at, |node| {
                tokio::spawn(async move { node.admin.add(id, &address(at), false).await })
            })
            .await;
    } else {
        operator.start(at, operator.config(id, &[member_at]));
    }
}

async fn recover(env: &Env, config: &Config) -> Result<()> {
    Recovery::open(env, config)?.run(None, WalOptions::new(config.wal.clone(), Driver::Task)).await.map(drop)
}

/// `scribe seal`, and then `scribe backup` of a member's directory to the disk that has no archive.
async fn back_up(operator: &mut Operator, at: usize, config: &Config) {
    let node = operator.site.serving(at).unwrap();
    let end = node.info.applied();
    node.ingest.end_segment().await.unwrap();
    operator.has_clients = false;
    operator
        .wait_until("all is sealed", |_| node.repairs.sealed().segment_of(Seq(end.0 - 1)).is_some())
        .await;
    operator.has_clients = true;
    operator.stop(at);
    operator.interrupt(at);
    let copy = async |env: &Env| backup(&env.io, &config.node.data_dir, ARCHIVE.as_ref(), None).map(drop);
    operator.run(at, config, copy).await;
}

/// Loses the cluster, and starts the first node of the next epoch on a host.
async fn begin_epoch(operator: &mut Operator, at: usize, procedure: Procedure) {
    let (config, archive) = (operator.config(at as u64 + 1, &[0, 1, 2]), operator.site.archive.clone());
    let (cluster, is_backup) =
        (operator.serving()[0].info.identity.cluster_id.clone(), procedure == Procedure::RestoreBackup);
    if is_backup {
        back_up(operator, at, &config).await;
    }
    operator.stop(at);
    (0..HOSTS)
        .filter(|other| *other != at || procedure != Procedure::Recover)
        .for_each(|at| operator.lose(at));
    operator.interrupt(at);
    let source = Source { dir: ARCHIVE, is_backup, local_bytes_max: config.storage.tiering.local_bytes_max };
    let command = async |env: &Env| match procedure {
        Procedure::Recover => recover(env, &config).await,
        // A restore has a runtime of its own.
        _ => std::thread::scope(|scope| {
            scope.spawn(|| restore(env, &config, &archive, source, &cluster)).join().unwrap()
        })
        .map(drop),
    };
    operator.run(at, &config, command).await;
    operator.start(at, config);
    operator.wait_for_writes(3).await;
}

/// Gives the number of interruptions.
fn play(seed: u64, procedure: Procedure, sabotage: Sabotage) -> u64 {
    sim::runtime(seed).block_on(async {
        let operator = &mut grown_cluster(seed, procedure, sabotage).await;
        let rng = operator.site.rng.fork();
        let at = rng.below(3) as usize;
        let others = [(at + 1) % 3, (at + 2) % 3];
        match procedure {
            Procedure::RestoreArchive | Procedure::RestoreBackup | Procedure::Recover => {
                begin_epoch(operator, at, procedure).await;
                // The old ids are used again, also one that the old cluster may have removed.
                for other in others.into_iter().chain(rng.one_in(3).then_some(3)) {
                    add(operator, (other, other as u64 + 1), at).await;
                    if !rng.one_in(4) {
                        operator.wait_for_voters().await;
                    }
                }
            }
            Procedure::Join => add(operator, (3, 5), at).await,
            Procedure::Rejoin => {
                if rng.one_in(2) {
                    operator.lose(at)
                } else {
                    operator.stop(at)
                }
                let mut config = operator.config(5, &others);
                config.node.rejoin = true;
                operator.interrupt(at);
                operator.start(at, config);
            }
            Procedure::Replace => {
                if rng.one_in(2) {
                    operator.lose(at);
                }
                add(operator, (3, 5), others[0]).await;
                let votes = |this: &Operator| {
                    this.serving().iter().any(|node| node.info.positions().is_committed_voter(5))
                };
                operator.wait_until("the new node votes", votes).await;
                operator.interrupt(others[0]);
                remove(operator, at).await;
            }
        }
        operator.wait_for_voters().await;
        operator.settle().await;
        operator.site.interruptions.load(Relaxed)
    })
}

fn survives_interruptions(procedure: Procedure) {
    let (mut seeds, mut interruptions) = (0, 0);
    for_each_seed(100, |seed| {
        seeds += 1;
        interruptions += play(seed, procedure, Sabotage::default());
    });
    assert!(seeds < 5 || interruptions > seeds / 4, "only {interruptions} interruptions in {seeds} seeds");
}

#[test]
fn a_restore_survives_interruptions() {
    survives_interruptions(Procedure::RestoreArchive);
}

#[test]
fn a_backup_and_its_restore_survive_interruptions() {
    survives_interruptions(Procedure::RestoreBackup);
}

#[test]
fn a_recovery_survives_interruptions() {
    survives_interruptions(Procedure::Recover);
}

/// The second run acted on a plan that the killed run had not synced, and the power cut brought the older plan back.
#[test]
fn a_recovery_survives_a_power_cut_after_it_was_killed() {
    sim::runtime(1).block_on(async {
        let operator = &mut grown_cluster(1, Procedure::Recover, Sabotage::default()).await;
        (0..HOSTS).for_each(|at| operator.stop(at));
        let (site, config) = (&operator.site, operator.config(1, &[]));
        let ends_within = async |disk: &SimIo, steps, cuts_power| {
            *site.planned.lock() = Some(Interruption { host: 0, steps, victims: vec![0], cuts_power });
            let result = recover(&site.launch(0, 1, disk), &config).await;
            site.process(0).map(|_| result)
        };
        let draft = config.node.data_dir.join(format!("{RECOVERING_FILE}.tmp"));
        let (mut has_draft, mut plans) = (false, 0);
        for kill in 1.. {
            let disk = copy_of(&operator.disks[0], kill);
            assert!(ends_within(&disk, kill, false).await.is_none());
            // Only the step between the draft's rename and the directory's sync matters.
            let had_draft = std::mem::replace(&mut has_draft, disk.paths().contains(&draft));
            if !had_draft || has_draft {
                continue;
            }
            for cut in 1.. {
                let disk = copy_of(&operator.disks[0], cut);
                ends_within(&disk, kill, false).await;
                if let Some(result) = ends_within(&disk, cut, true).await {
                    result.unwrap();
                    break;
                }
                match ends_within(&disk, u64::MAX, true).await.unwrap() {
                    Err(error) if !error.message().contains("needs no other member") => panic!("{error}"),
                    _ => {}
                }
            }
            // The plan is written twice: at the beginning, and when all is sealed.
            plans += 1;
            if plans == 2 {
                break;
            }
        }
    });
}

/// Another disk with the same files, all of them durable.
fn copy_of(disk: &SimIo, seed: u64) -> SimIo {
    let copy = SimIo::new(seed);
    for path in disk.paths() {
        let file = copy.open(&path, OpenMode::Buffered).unwrap();
        file.write_at(&read_small(disk, &path, 1 << 24).unwrap(), 0).unwrap();
        file.sync().unwrap();
        copy.sync_dir(path.parent().unwrap()).unwrap();
    }
    copy
}

#[test]
fn a_join_survives_interruptions() {
    survives_interruptions(Procedure::Join);
}

#[test]
fn a_rejoin_survives_interruptions() {
    survives_interruptions(Procedure::Rejoin);
}

#[test]
fn a_replacement_survives_interruptions() {
    survives_interruptions(Procedure::Replace);
}

/// In 0.1.4 such a joiner elected itself, or refused the only node that had the whole ledger.
#[test]
fn a_joiner_that_inherits_the_old_membership_is_found() {
    let sabotage = Sabotage { inherit_membership: true, ..Sabotage::default() };
    let mut unseen = BTreeSet::from(["an epoch has two histories", "the cluster refuses this node"]);
    for seed in 0..300 {
        if let Err(why) = catch_unwind(|| {
            play(seed, [Procedure::Recover, Procedure::RestoreArchive][seed as usize % 2], sabotage)
        }) {
            unseen.retain(|finding| !why.downcast_ref::<String>().is_some_and(|why| why.contains(finding)));
        }
        if unseen.is_empty() {
            return;
        }
    }
    panic!("not found: {unseen:?}");
}

#[test]
fn a_half_copied_joiner_serves_nothing_and_cannot_be_recovered() {
    sim::runtime(1).block_on(async {
        let operator = &mut grown_cluster(1, Procedure::Recover, Sabotage::default()).await;
        begin_epoch(operator, 1, Procedure::Recover).await;
        operator.settle().await;
        let config = operator.config(1, &[1]);
        let segments = |operator: &Operator| {
            let paths = operator.disks[0].paths();
            paths
                .iter()
                .filter(|path| path.extension().is_some_and(|kind| kind == "seg" || kind == "stub"))
                .count()
        };
        for steps in (40..).step_by(10) {
            *operator.site.planned.lock() =
                Some(Interruption { host: 0, steps, victims: vec![0], cuts_power: true });
            operator.start(0, config.clone());
            operator.wait_until("the joiner stops", |this| this.site.process(0).is_none()).await;
            if segments(operator) > 0 {
                break;
            }
        }
        operator.stop(1);
        let error = recover(&operator.site.launch(0, 1, &operator.disks[0]), &config).await.unwrap_err();
        assert!(error.message().contains("had not finished joining"), "{error}");
        operator.start(0, config);
        for _ in 0..600 {
            operator.tick().await;
            assert!(operator.serving().is_empty());
        }
        operator.start(1, operator.config(2, &[]));
        operator.settle().await;
    });
}

#[test]
fn a_seed_leaves_no_node_in_memory() {
    let of_every_node = sim::runtime(1).block_on(async {
        let operator = grown_cluster(1, Procedure::Join, Sabotage::default()).await;
        operator.site.stop(1, true);
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        std::sync::Arc::downgrade(&operator.site)
    });
    assert_eq!(of_every_node.strong_count(), 0);
}

/// It removed the files of its log one by one, and at the next start took the rest for damage.
#[test]
fn a_new_node_that_stops_while_it_empties_its_directory_starts_again() {
    for steps in 1..60 {
        sim::runtime(steps).block_on(async {
            let operator = &mut Operator::new(Site::new(steps, Sabotage::default()), false);
            operator.start(0, operator.config(1, &[]));
            operator.wait_for_writes(1).await;
            operator.start(1, operator.config(2, &[]));
            operator.wait_until("the new node serves", |this| this.serving().len() == 2).await;
            *operator.site.planned.lock() =
                Some(Interruption { host: 1, steps, victims: vec![1], cuts_power: false });
            operator
                .request(0, |node| tokio::spawn(async move { node.admin.add(2, &address(1), false).await }))
                .await;
            operator.settle().await;
        });
    }
}

/// The old id of a directory from before a recovery may be that of a new member, which `--rejoin` removed.
#[test]
fn a_rejoin_with_a_directory_of_the_old_cluster_removes_no_member() {
    sim::runtime(2).block_on(async {
        let operator = &mut grown_cluster(2, Procedure::Recover, Sabotage::default()).await;
        let old_disk = operator.disks[0].clone();
        begin_epoch(operator, 1, Procedure::Recover).await;
        add(operator, (0, 1), 1).await;
        operator.settle().await;
        let mut config = operator.config(5, &[1]);
        (config.node.rejoin, operator.disks[3]) = (true, old_disk);
        operator.start(3, config);
        operator.settle().await;
    });
}
