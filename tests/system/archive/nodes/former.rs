//! `done` is true also of the places to which a ledger has archived before, and of an old object that comes back.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use scribe_ledger::{
    config::Config,
    env::{Io, OpenMode, read_small},
    segment::{BlockCache, Segment},
    sim::{self, SimIo},
    state::batch::EventDraft,
};
use support::sim::for_each_seed;
use tokio::time::{Instant, sleep};

use super::{disks::ARCHIVE, group::Group};

const SECRET: &[u8] = b"<the secret>";
const DEFAULT: &str = "/ledger/archive";
const PLACES: &str = "/ledger/archive.places";

/// Members that have archived the secret in `dir`, and its position.
async fn with_secret(seed: u64, members: u64, dir: &str) -> (Group, u64) {
    let mut group =
        Group::configured(seed, members, true, |config| config.storage.archive_dir = dir.into()).await;
    let seq = loop {
        group.tend_until_settled().await;
        let mut draft = EventDraft::new(&"audit".parse().unwrap());
        draft.push(SECRET).unwrap();
        draft.push(b"kept").unwrap();
        let permit = group[group.leader().unwrap()].ingest().permit(0);
        if let Ok(permit) = permit {
            break permit.submit(draft.finish()).await.unwrap().first_seq.0;
        }
    };
    group.settle().await;
    (group, seq)
}

/// Starts all members again, with retention on.
async fn restart(group: &mut Group, change: impl Fn(&mut Config)) {
    for at in 0..group.machines.len() {
        group.stop(at).await.unwrap();
        let machine = &mut group.machines[at];
        (
            machine.config.ledger.retention,
            machine.config.ledger.retention_notice_secs,
            machine.config.ledger.retention_check_secs,
        ) = (true, 0, 2);
        change(&mut machine.config);
    }
    group.tend_until_settled().await;
}

async fn move_to_shared(group: &mut Group) {
    restart(group, |config| config.storage.archive_dir = ARCHIVE.into()).await;
}

async fn erase(group: &Group, seq: u64) {
    let (retainer, began) = (group[0].retainer(), Instant::now());
    while let Err(error) = retainer.request_erasure([seq].into(), retainer.origin(None, "test".into())).await
    {
        assert!(began.elapsed() < group.patience, "{error}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Waits for `done`, or until `waiting_for` has this text.
async fn wait_for(group: &mut Group, text: Option<&str>) {
    let began = Instant::now();
    loop {
        group.tend_until_settled().await;
        let status = group[0].retainer().status().await.unwrap();
        let is_done = status.state.done.is_some() && status.state.requests.is_empty() && !status.is_pending;
        if text.map_or(is_done, |text| status.is_pending && status.waiting_for.concat().contains(text)) {
            return;
        }
        assert!(began.elapsed() < group.patience, "{text:?}: {status:?}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// The files of a disk that hold the secret, compressed or not.
fn holders(disk: &SimIo) -> Vec<PathBuf> {
    let holds = |path: &PathBuf| {
        let bytes = match Segment::open(disk, path, BlockCache::scratch()) {
            Ok(segment) if segment.stub().is_none() => {
                segment.file_part(0..segment.summary().file_bytes).unwrap().to_vec()
            }
            _ => read(disk, path),
        };
        bytes.windows(SECRET.len()).any(|window| window == SECRET)
    };
    disk.paths().into_iter().filter(holds).collect()
}

fn all_holders(group: &Group) -> Vec<PathBuf> {
    group.disks.iter().flat_map(|disks| [&disks.own, &disks.archive]).flat_map(holders).collect()
}

fn read(disk: &SimIo, path: &Path) -> Vec<u8> {
    read_small(disk, path, u64::MAX).unwrap()
}

fn write(disk: &SimIo, path: &Path, bytes: &[u8]) {
    let dir = path.parent().unwrap();
    let file = disk.create_dir_all(dir).and_then(|()| disk.open(path, OpenMode::Buffered)).unwrap();
    file.set_len(0).and_then(|()| file.write_at(bytes, 0)).and_then(|()| file.sync()).unwrap();
    disk.sync_dir(dir).unwrap();
}

/// The files below a directory, by their relative paths.
type Files = Vec<(PathBuf, Vec<u8>)>;

fn copy_of(disk: &SimIo, dir: &str) -> Files {
    let file = |path: PathBuf| Some((path.strip_prefix(dir).ok()?.to_owned(), read(disk, &path)));
    disk.paths().into_iter().filter_map(file).collect()
}

fn play_back(copy: &Files, disk: &SimIo, dir: &str) {
    for (path, bytes) in copy {
        write(disk, &Path::new(dir).join(path), bytes);
    }
}

fn remove_all(disk: &SimIo, dir: &str) {
    disk.paths().iter().filter(|path| path.starts_with(dir)).for_each(|path| disk.remove(path).unwrap());
}

#[test]
fn the_default_archive_is_cleared_after_a_move_to_a_shared_one() {
    for_each_seed(6, |seed| {
        sim::runtime(seed).block_on(async {
            let (mut group, seq) = with_secret(seed, 3, "").await;
            let has_archived = |disk: &&SimIo| holders(disk).iter().any(|path| path.starts_with(DEFAULT));
            let disk = group.disks.iter().map(|disks| &disks.own).find(has_archived).unwrap().clone();
            if seed.is_multiple_of(2) {
                // A copy has the same marker.
                play_back(&copy_of(&disk, DEFAULT), &group.disks[0].archive, ARCHIVE);
            }
            write(&disk, &Path::new(DEFAULT).join("epoch-0000000001/segments/.tmp-9-0"), SECRET);
            move_to_shared(&mut group).await;
            erase(&group, seq).await;
            for _ in 0..seed % 3 {
                sleep(Duration::from_millis(group.rng.below(4_000))).await;
                let victim = group.rng.below(3) as usize;
                group.power_cut(victim).await;
                group.tend_until_settled().await;
            }
            wait_for(&mut group, None).await;
            for at in 0..3 {
                group.power_cut(at).await;
            }
            assert_eq!(all_holders(&group), [] as [PathBuf; 0]);
        });
    });
}

#[test]
fn files_outside_the_data_directory_are_named_and_never_deleted() {
    for is_of_0_1_2 in [false, true] {
        sim::runtime(1).block_on(async {
            let (mut group, seq) = with_secret(1, 1, "/old").await;
            let disk = group.disks[0].own.clone();
            if is_of_0_1_2 {
                disk.remove(Path::new(PLACES)).unwrap();
            }
            let (copy, object) = (copy_of(&disk, "/old"), holders(&disk).pop().unwrap());
            assert!(object.starts_with("/old"), "{object:?}");
            move_to_shared(&mut group).await;
            erase(&group, seq).await;
            wait_for(&mut group, object.to_str()).await;
            sleep(Duration::from_secs(10)).await;
            assert!(copy.iter().all(|(path, _)| disk.paths().contains(&Path::new("/old").join(path))));

            // A place where nothing is mounted has not been looked at.
            remove_all(&disk, "/old");
            wait_for(&mut group, Some(&format!("/old\" from {PLACES}"))).await;
            let is_old =
                |path: &Path| ["search", "epoch-0000000001/segments"].iter().any(|dir| path.starts_with(dir));
            play_back(&copy.into_iter().filter(|(path, _)| !is_old(path)).collect(), &disk, "/old");
            wait_for(&mut group, None).await;
            assert_eq!(all_holders(&group), [] as [PathBuf; 0]);
        });
    }
}

#[test]
fn a_ledger_that_has_no_archive_any_more_names_the_remedy() {
    for (dir, is_known) in [(DEFAULT, true), (ARCHIVE, true), (ARCHIVE, false)] {
        sim::runtime(2).block_on(async {
            let (mut group, seq) = with_secret(2, 1, dir).await;
            let disks = group.disks[0].clone();
            if !is_known {
                [PLACES, "/ledger/archive.known"]
                    .iter()
                    .for_each(|path| disks.own.remove(Path::new(path)).unwrap());
            }
            restart(&mut group, |config| config.storage.tiering.enable_auto_archival = false).await;
            erase(&group, seq).await;
            let named =
                if is_known { format!("{dir}/epoch-0000000001/segments/") } else { "\"unknown\"".into() };
            wait_for(&mut group, Some(&named)).await;
            assert!(all_holders(&group).iter().any(|path| path.starts_with(dir)));

            [&disks.own, &disks.archive].iter().for_each(|disk| remove_all(disk, dir));
            if dir != DEFAULT {
                wait_for(&mut group, Some(PLACES)).await;
                write(&disks.own, Path::new(PLACES), b"");
            }
            wait_for(&mut group, None).await;
            assert_eq!(all_holders(&group), [] as [PathBuf; 0]);
        });
    }
}

/// 0.1.2 has said `done`, and left the old object in the default archive.
#[test]
fn a_leftover_from_before_done_goes_unless_it_is_the_last_copy_or_damaged() {
    sim::runtime(3).block_on(async {
        let (mut group, seq) = with_secret(3, 1, "").await;
        let disks = group.disks[0].clone();
        let (copy, object) = (copy_of(&disks.own, DEFAULT), holders(&disks.own).remove(0));
        assert!(object.starts_with(DEFAULT), "{object:?}");
        move_to_shared(&mut group).await;
        erase(&group, seq).await;
        wait_for(&mut group, None).await;
        restart(&mut group, |config| config.storage.tiering.local_bytes_max = 1).await;
        let id = &object.file_name().unwrap().to_str().unwrap()[..20];
        let is_evicted =
            |group: &Group| group[0].proofs().segments()[id.parse::<usize>().unwrap()].stub().is_some();
        while !is_evicted(&group) {
            group.write("later", 20).await;
            group.settle().await;
        }

        let start = format!("{ARCHIVE}/epoch-0000000001/segments/{id}");
        let replacement = disks
            .archive
            .paths()
            .into_iter()
            .find(|path| path.to_str().unwrap().starts_with(&start))
            .unwrap();
        let whole = read(&disks.archive, &replacement);
        group.stop(0).await.unwrap();
        play_back(&copy, &disks.own, DEFAULT);
        disks.archive.remove(&replacement).unwrap();
        wait_for(&mut group, Some("stays until the archive has its replacement")).await;
        assert_eq!(holders(&disks.own), std::slice::from_ref(&object));

        let last_byte = read(&disks.own, &object).len() as u64 - 1;
        disks.own.flip_bit(&object, last_byte, 0).unwrap();
        write(&disks.archive, &replacement, &whole);
        wait_for(&mut group, Some("that file is damaged")).await;
        disks.own.flip_bit(&object, last_byte, 0).unwrap();
        wait_for(&mut group, None).await;
        assert_eq!(all_holders(&group), [] as [PathBuf; 0]);
    });
}

#[test]
fn the_audit_finds_an_old_object_that_comes_back_after_done() {
    for_each_seed(4, |seed| {
        sim::runtime(seed).block_on(async {
            let (mut group, seq) = with_secret(seed, 3, ARCHIVE).await;
            let archive = group.disks[0].archive.clone();
            let mut copy = copy_of(&archive, ARCHIVE);
            if seed.is_multiple_of(2) {
                // Otherwise the manifest names the old object again.
                copy.retain(|(path, _)| path.extension().is_some_and(|extension| extension != "entry"));
            }
            restart(&mut group, |_| ()).await;
            erase(&group, seq).await;
            wait_for(&mut group, None).await;
            play_back(&copy, &archive, ARCHIVE);
            let old = holders(&archive).pop().unwrap();
            group.tend_until("the old object is deleted", |_| !archive.paths().contains(&old)).await;
            wait_for(&mut group, None).await;
            assert_eq!(all_holders(&group), [] as [PathBuf; 0]);
            group.check_archive(0, true).await;
        });
    });
}
