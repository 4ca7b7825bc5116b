//! When the cause is gone, a cluster with tiered storage recovers by itself: from every pair of faults, in the simulation.
//!
//! Disks hold a few segments only, so an outage of the archive fills them.

use std::{future::ready, path::Path, sync::atomic::Ordering::Relaxed, time::Duration};

use scribe_ledger::{
    archive::ObjectRef,
    env::{Io, OpenMode},
    node::Node,
    read::retry_after_repair,
    segment::file_name,
    sim::{self, SimIo},
    state::batch::{Draft, EventDraft},
    types::SegmentId,
};
use support::sim::for_each_seed;
use tokio::time::{sleep, timeout};

use super::{disks::ARCHIVE, group::Group};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    ArchiveAway,
    /// Somebody else takes all free room of a disk.
    DiskFull,
    /// A bit flips in a segment's file or object, of which a good copy exists.
    DamagedFile,
    LostMember,
    WrongClock,
}

const FAULTS: [Fault; 5] =
    [Fault::ArchiveAway, Fault::DiskFull, Fault::DamagedFile, Fault::LostMember, Fault::WrongClock];

const SEGMENT_BYTES: u64 = 32 << 10;
const LOCAL_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
const DISK_BYTES: u64 = 34 * SEGMENT_BYTES;
const VALUE_BYTES: usize = 4 << 10;
const DAY_MS: i64 = 24 * 3_600 * 1_000;

/// Tries to write so many values that do not compress; how many were answered.
async fn write(group: &mut Group, count: usize) -> usize {
    let mut answered = 0;
    for _ in 0..count {
        let letter = |_| char::from(b'!' + group.rng.below(90) as u8);
        let value: String = (0..VALUE_BYTES).map(letter).collect();
        let draft = if group.rng.one_in(4) {
            let mut draft = Draft::new();
            draft.put(format!("key-{}", group.rng.below(16)).as_bytes(), value.as_bytes()).unwrap();
            draft
        } else {
            let mut events = EventDraft::new(&"audit".parse().unwrap());
            events.push(value.as_bytes()).unwrap();
            events.finish()
        };
        let permit = group.leader().and_then(|at| group[at].ingest().permit(0).ok());
        if let Some(permit) = permit
            && let Ok(Ok(written)) = timeout(Duration::from_secs(1), permit.submit(draft)).await
        {
            group.answered.insert(value, written.first_seq);
            answered += 1;
        }
        sleep(Duration::from_millis(40)).await;
    }
    answered
}

fn flip(disk: &SimIo, path: &Path) {
    let bytes = disk.open(path, OpenMode::Read).unwrap().len().unwrap();
    disk.flip_bit(path, bytes / 3, 1).unwrap();
}

/// Damages the member's oldest file of a segment, or the object of that segment.
fn damage(group: &Group, at: usize) {
    let Some(node) = &group.nodes[at] else { return };
    let segments = node.proofs().segments();
    let id: SegmentId = segments.iter().find(|segment| segment.stub().is_none()).unwrap().summary().id();
    let object: Option<ObjectRef> = group.running().find_map(|node| node.info().archive().object(id));
    match object {
        Some(object) if group.rng.one_in(2) => {
            flip(&group.disks[0].archive, &Path::new(ARCHIVE).join(object.name().as_str()));
        }
        None if group.nodes.len() == 1 => {}
        _ => flip(&group.machines[at].disk, &Path::new("/ledger/segments").join(file_name(id))),
    }
}

async fn cause(group: &mut Group, fault: Fault) {
    let at = group.rng.below(group.nodes.len() as u64) as usize;
    match fault {
        Fault::ArchiveAway => group.disks.iter().for_each(|disks| disks.route.is_cut.store(true, Relaxed)),
        Fault::DiskFull => {
            let disk = &group.machines[at].disk;
            disk.set_capacity(Some(DISK_BYTES - disk.free_bytes(Path::new("/ledger")).unwrap()));
        }
        Fault::DamagedFile => damage(group, at),
        Fault::LostMember => group.power_cut(at).await,
        Fault::WrongClock => {
            let days = [-400, -2, 2, 400][group.rng.below(4) as usize];
            group.machines[at].clock.set_ahead_ms(days * DAY_MS);
        }
    }
}

/// Takes all causes away. Nobody frees the room that the node's own files have taken.
fn end_causes(group: &Group) {
    group.disks.iter().for_each(|disks| disks.route.is_cut.store(false, Relaxed));
    for machine in &group.machines {
        machine.disk.set_capacity(Some(DISK_BYTES));
        machine.clock.set_ahead_ms(0);
    }
}

async fn check_answered(group: &Group) {
    for node in group.running() {
        for (value, seq) in &group.answered {
            let read = retry_after_repair(Some(&node.repairs()), || ready(node.reader().record(*seq))).await;
            assert!(read.unwrap().unwrap().value == value.as_bytes(), "record {seq} has changed");
        }
    }
}

fn needs_nobody(node: &Node) -> bool {
    let info = node.info();
    info.writes().is_ok()
        && info.archive_condition().0 == "ok"
        && info.archive().damaged_segments().is_empty()
        && info.archive().eviction_stalled_for().is_zero()
}

/// Says what fills the disks when a seed fails.
struct DiskReport(Vec<SimIo>);

impl Drop for DiskReport {
    fn drop(&mut self) {
        for disk in self.0.iter().filter(|_| std::thread::panicking()) {
            let bytes = |dir: &Path| -> u64 {
                let size = |name| disk.open(&dir.join(name), OpenMode::Read).and_then(|file| file.len());
                disk.list(dir).into_iter().flatten().filter_map(|name: String| size(name).ok()).sum()
            };
            eprintln!(
                "{:?}",
                ["/ledger", "/ledger/wal", "/ledger/segments"].map(|dir| (dir, bytes(dir.as_ref())))
            );
        }
    }
}

/// Plays one pair of faults. True if writes were refused for a full disk meanwhile.
async fn play(seed: u64) -> bool {
    let mut pairs = (0..FAULTS.len()).flat_map(|a| (0..a).map(move |b| [FAULTS[a], FAULTS[b]])).cycle();
    let mut pair = pairs.nth(seed as usize % 10).unwrap();
    let members = if (seed / 10).is_multiple_of(2) { 3 } else { 1 };
    let mut group = Group::configured(seed, members, true, |config| {
        config.storage.segment_size = SEGMENT_BYTES;
        config.storage.segment_age_max = Duration::from_secs(20);
        config.storage.unsealed_bytes_max = 4 * SEGMENT_BYTES;
        config.storage.tiering.local_bytes_max = LOCAL_BYTES_MAX;
        config.storage.tiering.age_threshold_secs = 1;
        config.storage.tiering.cache_disk_size = 0;
        config.wal.disk_free_bytes_min = 6 * SEGMENT_BYTES;
        config.wal.file_bytes = SEGMENT_BYTES;
        config.wal.keep_bytes = 0;
        config.wal.keep_bytes_for_followers = 2 * SEGMENT_BYTES;
    })
    .await;
    let _report = DiskReport(group.machines.iter().map(|machine| machine.disk.clone()).collect());
    group.excuses = &["is full and the node cannot start"];
    end_causes(&group);
    write(&mut group, 60).await;
    group.settle().await;

    pair.rotate_left(group.rng.below(2) as usize);
    let mut was_full = false;
    for fault in pair {
        cause(&mut group, fault).await;
        write(&mut group, 130).await;
        was_full |=
            group.running().any(|node| node.ingest().check_disk().is_err() || node.info().writes().is_err());
    }
    if group.rng.one_in(2) {
        let at = group.rng.below(members) as usize;
        group.power_cut(at).await;
    }
    end_causes(&group);

    let what = format!("it recovers from {pair:?}");
    group
        .tend_until(&what, |cluster| cluster.leader().is_some() && cluster.running().all(needs_nobody))
        .await;
    let mut answered = 0;
    for _ in 0..20 {
        group.tend().await;
        answered += write(&mut group, 3).await;
    }
    assert!(answered >= 30, "{pair:?}: {answered} of 60 writes were answered");
    group.tend_until_settled().await;
    check_answered(&group).await;
    group.tend_until(&what, |cluster| cluster.running().all(needs_nobody)).await;
    was_full
}

#[test]
fn a_cluster_recovers_by_itself_from_every_pair_of_faults() {
    let (mut played, mut refused) = (0, 0);
    for_each_seed(20, |seed| {
        played += 1;
        refused += u32::from(sim::runtime(seed).block_on(play(seed)));
    });
    assert!(played < 10 || refused * 4 > played, "writes were refused in {refused} of {played} incidents");
}
