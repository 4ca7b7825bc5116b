//! Filters with columns hold values, so they enter the archive only where retention will find them.

mod stale;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use scribe_ledger::{
    env::{Io, OpenMode, read_small},
    raft::Sabotage,
    sim::{self, SimIo},
    state::settings::FEATURE_LEVEL,
};
use support::sim::Cluster;
use tokio::time::sleep;

use super::{group::Group, retention::World};

/// The filters of a disk that have the mark of an event.
fn dictionaries(disk: &SimIo) -> Vec<PathBuf> {
    let has_mark = |path: &PathBuf| {
        let is_filter = path.parent().is_some_and(|dir| dir.ends_with("search"));
        is_filter && read_small(disk, path, u64::MAX).unwrap().windows(4).any(|bytes| bytes == b"<v00")
    };
    disk.paths().into_iter().filter(has_mark).collect()
}

fn write(disk: &SimIo, path: &Path, bytes: &[u8]) {
    disk.create_dir_all(path.parent().unwrap()).unwrap();
    let file = disk.open(path, OpenMode::Buffered).unwrap();
    file.set_len(0).and_then(|()| file.write_at(bytes, 0)).and_then(|()| file.sync()).unwrap();
    path.ancestors().skip(1).for_each(|dir| drop(disk.sync_dir(dir)));
}

fn files(disk: &SimIo) -> Vec<(PathBuf, Vec<u8>)> {
    let read = |path: PathBuf| Some((path.clone(), read_small(disk, &path, u64::MAX).ok()?));
    disk.paths().into_iter().filter_map(read).collect()
}

/// Appends events, and waits until their segment is archived and another one follows.
async fn archive_events(world: &mut World) {
    while world.events.is_empty() {
        world.append("log-a").await;
    }
    world.group.settle().await;
    world.group.write("later", 1).await;
    world.group.settle().await;
    sleep(Duration::from_secs(20)).await;
}

#[test]
fn no_dictionary_is_archived_below_the_floor() {
    sim::runtime(0).block_on(async {
        let group = Group::at_level(9, 0, 3, true, |config| config.storage.tiering.local_bytes_max = 1);
        let mut world = World::of(group.await, Sabotage::default()).await;
        let archive = world.group.disks[0].archive.clone();
        archive_events(&mut world).await;
        assert_eq!(dictionaries(&archive), [] as [PathBuf; 0], "a leader of 0.1.2 would not delete it");
        assert!(world.group.machines.iter().all(|machine| !dictionaries(&machine.disk).is_empty()));
        for at in 0..3 {
            world.group.stop(at).await.unwrap();
            world.group.machines[at].feature_level = FEATURE_LEVEL;
        }
        let has_moved =
            |cluster: &Cluster| cluster.machines.iter().all(|machine| dictionaries(&machine.disk).is_empty());
        world.group.tend_until("the members keep only heads", has_moved).await;
        assert!(!dictionaries(&archive).is_empty());
    });
}

#[test]
fn an_upload_that_lands_after_done_is_deleted_again() {
    sim::runtime(0).block_on(async {
        let mut world = World::start(0, 1, 0).await;
        let archive = world.group.disks[0].archive.clone();
        archive_events(&mut world).await;
        let path = dictionaries(&archive).pop().unwrap();
        let filter = read_small(&archive, &path, u64::MAX).unwrap();
        world.set_policy(false).await;
        world.finish().await;
        // The second is of a version that a later release writes.
        for path in [path.clone(), path.with_extension("v99")] {
            write(&archive, &path, &filter);
            world.group.tend_until("the audit has it deleted", |_| dictionaries(&archive).is_empty()).await;
        }
    });
}

/// Such as a member that was removed while it was away.
#[test]
fn a_member_that_has_missed_a_removal_does_not_upload_its_dictionary_again() {
    sim::runtime(0).block_on(async {
        let mut world = World::start(0, 1, 0).await;
        let (archive, disk) = (world.group.disks[0].archive.clone(), world.group.machines[0].disk.clone());
        archive_events(&mut world).await;
        world.group.stop(0).await.unwrap();
        let before = files(&disk);
        world.group.tend_until_settled().await;
        world.set_policy(false).await;
        world.finish().await;

        world.group.stop(0).await.unwrap();
        disk.paths().iter().for_each(|path| disk.remove(path).unwrap());
        before.iter().for_each(|(path, bytes)| write(&disk, path, bytes));
        world.group.tend_until_settled().await;
        assert!(!dictionaries(&disk).is_empty());
        for _ in 0..60 {
            sleep(Duration::from_secs(1)).await;
            assert_eq!(dictionaries(&archive), [] as [PathBuf; 0]);
        }
    });
}
