//! The conversion to tables on simulated members: when it runs, and what it leaves after faults. `retention` and `same_answers`
//! convert beside erasures, power cuts and questions.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use scribe_ledger::{
    config::{Compression, Config},
    conversion::Wait,
    env::{Io, read_small},
    raft::Sabotage,
    segment::{BlockCache, Segment, file_name},
    sim::{self, Failure, Fault, Op, SimIo},
    state::{
        batch::EventDraft,
        settings::{FEATURE_LEVEL_FLOOR, LEVEL_RECORD_TABLES},
    },
    types::{SegmentId, Seq},
    verify::{Plan, Progress},
};
use tokio::time::sleep;

use super::{
    group::Group,
    retention::{NOTICE, World, values_in},
};

/// Several looks of the conversion.
const A_WHILE: Duration = Duration::from_secs(5);

fn json(n: u64) -> String {
    let id = blake3::hash(&n.to_le_bytes()).to_hex();
    format!(
        r#"{{"id":"{}","verb":"v{}","user":"u{}","code":{}}}"#,
        &id[..12],
        &id[12..13],
        &id[13..14],
        n % 7
    )
}

/// Of one of 60 services, each with keys of its own.
fn varied(n: u64) -> String {
    let own = String::from_iter((0..6).map(|key| format!(r#","s{}_{key}":{}"#, n % 60, n % (key + 2))));
    json(n).replace('}', &(own + "}"))
}

fn record(n: u64) -> String {
    let record = format!(r#"{{"body":{{"stringValue":{:?}}}}}"#, json(n));
    format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#)
}

fn text(n: u64) -> String {
    json(n).replace('"', " ")
}

async fn lone(level: u32, change: impl Fn(&mut Config)) -> Group {
    let large = |config: &mut Config| {
        (config.storage.segment_size, config.wal.file_bytes) = (16 << 20, 1 << 20);
        change(config);
    };
    Group::at_level(level, 0, 1, true, large).await
}

async fn send(group: &Group, count: u64, event: fn(u64) -> String) {
    let (mut draft, first) = (EventDraft::new(&"s".parse().unwrap()), group[0].info().applied().0);
    (first..first + count).for_each(|seq| draft.push(event(seq).as_bytes()).unwrap());
    group[0].ingest().permit(0).unwrap().submit(draft.finish()).await.unwrap();
}

/// A member of the level before wide tables, with a segment for each kind of events. It is stopped, and starts with the new level.
async fn upgraded(kinds: &[fn(u64) -> String], compression: Compression) -> Group {
    let mut group = lone(FEATURE_LEVEL_FLOOR - 1, |_| ()).await;
    group.stop(0).await.unwrap();
    group.machines[0].config.storage.compression = compression;
    group.tend_until_settled().await;
    for kind in kinds {
        send(&group, 600, *kind).await;
        group.settle().await;
    }
    sleep(A_WHILE).await;
    assert!(!with_tables(&group).contains(&true), "an older member could not fetch a table");
    let due = if compression == Compression::Off { 0 } else { kinds.len() };
    assert_eq!(waiting(&group), due, "a script that waits for 0 must not end before the level rises");
    assert_eq!(wait(&group), (due > 0).then_some(Wait::Upgrade));
    group.stop(0).await.unwrap();
    group.machines[0].feature_level = FEATURE_LEVEL_FLOOR;
    group
}

fn path_of(id: u64) -> PathBuf {
    Path::new("/ledger/segments").join(file_name(SegmentId(id)))
}

/// For each segment that has events and a file.
fn with_tables(group: &Group) -> Vec<bool> {
    let disk = &group.machines[0].disk;
    let files = (0..100).filter_map(|id| Segment::open(disk, &path_of(id), BlockCache::scratch()).ok());
    files.filter(|file| file.keyless_events() > 0).map(|file| file.has_tables()).collect()
}

fn waiting(group: &Group) -> usize {
    group[0].info().conversion.progress().backlog.segments
}

fn wait(group: &Group) -> Option<Wait> {
    group[0].info().conversion.progress().wait
}

async fn await_conversion(group: &mut Group) {
    let level = group.machines[0].feature_level;
    let is_done = |node: &scribe_ledger::node::Node| {
        node.info().settings().is_some_and(|it| it.feature_level == level)
            && node.info().conversion.progress().backlog.segments == 0
    };
    group.tend_until("all is converted", |cluster| cluster.running().any(is_done)).await;
}

fn verify(disk: &SimIo) {
    Plan::open(Arc::new(disk.clone()), Path::new("/ledger"))
        .unwrap()
        .verify(&[], 1, &Progress::default())
        .unwrap();
}

#[test]
fn json_is_converted_after_an_upgrade_and_no_start_reads_text_again() {
    sim::runtime(0).block_on(async {
        let mut group = upgraded(&[json, text, varied], Compression::Fast).await;
        await_conversion(&mut group).await;
        assert_eq!(with_tables(&group), [true, false, true]);
        assert_eq!(group[0].reader().record(Seq(7)).unwrap().unwrap().value, json(7));
        let done = group[0].info().conversion.progress();
        assert!((70..90).contains(&(100 * done.events.in_tables / done.events.all)), "{done:?}");
        group.stop(0).await.unwrap();
        group.start_missing().await;
        assert_eq!((waiting(&group), group[0].info().conversion.progress()), (0, done));
        verify(&group.machines[0].disk);

        let mut group = upgraded(&[json], Compression::Off).await;
        await_conversion(&mut group).await;
        assert_eq!(with_tables(&group), [false]);
    });
}

#[test]
fn tables_of_records_are_cut_again_once_the_level_allows_it_and_only_once() {
    sim::runtime(0).block_on(async {
        let mut group = upgraded(&[record, json], Compression::Fast).await;
        await_conversion(&mut group).await;
        let disk = group.machines[0].disk.clone();
        let files = || [0, 1].map(|id| read_small(&disk, &path_of(id), u64::MAX).unwrap());
        let before = files();
        group.stop(0).await.unwrap();
        group.machines[0].feature_level = LEVEL_RECORD_TABLES;
        await_conversion(&mut group).await;
        let after = files();
        assert!(after[0].len() < before[0].len() && after[1] == before[1]);
        assert_eq!(group[0].reader().record(Seq(7)).unwrap().unwrap().value, record(7));

        group.stop(0).await.unwrap();
        group.start_missing().await;
        assert_eq!(waiting(&group), 0);
        sleep(A_WHILE).await;
        assert_eq!(group[0].info().conversion.totals().written_bytes(), 0);
        assert!(files() == after);
        verify(&disk);
    });
}

#[test]
fn a_lost_object_is_uploaded_again_from_a_converted_file() {
    for compression in [Compression::Fast, Compression::Best] {
        sim::runtime(0).block_on(async {
            let mut group = upgraded(&[json], compression).await;
            await_conversion(&mut group).await;
            assert_eq!(with_tables(&group), [true]);
            let archive = group.disks[0].archive.clone();
            let object = archive
                .paths()
                .into_iter()
                .find(|path| path.extension().is_some_and(|it| it == "seg"))
                .unwrap();
            let bytes = read_small(&archive, &object, u64::MAX).unwrap();
            archive.remove(&object).unwrap();
            let is_back = |_: &_| read_small(&archive, &object, u64::MAX).is_ok_and(|now| now == bytes);
            group.tend_until("the object is back", is_back).await;
        });
    }
}

#[test]
fn whatever_operation_fails_the_segment_stays_whole_and_is_converted_later() {
    for failure in [Failure::NotDone, Failure::Done, Failure::NoSpace, Failure::Crash] {
        let is_reached = |nth: &u64| {
            sim::runtime(0).block_on(async {
                let mut group =
                    lone(FEATURE_LEVEL_FLOOR, |config| config.wal.idle_close = 100 * A_WHILE).await;
                // The fault may also meet the log.
                group.excuses = &["/wal/"];
                send(&group, 600, json).await;
                group.disks[0].route.is_cut.store(true, std::sync::atomic::Ordering::Relaxed);
                sleep(A_WHILE).await;
                assert_eq!((with_tables(&group), waiting(&group)), (vec![false], 1));
                assert_eq!(wait(&group), Some(Wait::Archive));
                group.disks[0].route.is_cut.store(false, std::sync::atomic::Ordering::Relaxed);
                while group[0].info().archived() < Seq(600) {
                    sleep(Duration::from_millis(1)).await;
                }
                let disk = group.machines[0].disk.clone();
                let before = disk.ops();
                disk.arm(Fault { op: Op::Any, nth: *nth, failure });
                // The conversion looks for work twice a second.
                sleep(Duration::from_millis(600)).await;
                let is_reached = disk.ops() > before + nth;
                disk.disarm();
                if nth.is_multiple_of(2) || disk.is_down() {
                    group.power_cut(0).await;
                }
                await_conversion(&mut group).await;
                assert_eq!(with_tables(&group), [true], "{failure:?} at {nth}");
                assert!(disk.paths().iter().all(|path| path.extension().is_none_or(|it| it != "part")));
                verify(&disk);
                is_reached
            })
        };
        let operations = (0..).take_while(is_reached).count();
        // At least: create, write, sync, rename, and sync the directory.
        assert!(operations >= 5, "{failure:?}: {operations}");
    }
}

#[test]
fn a_damaged_segment_and_a_full_disk_delay_nothing_for_good() {
    sim::runtime(0).block_on(async {
        let mut group = upgraded(&[json, json, json], Compression::Fast).await;
        let machine = &mut group.machines[0];
        (machine.config.storage.tiering.enable_auto_archival, machine.config.storage.scrub_secs) = (false, 0);
        let disk = machine.disk.clone();
        disk.flip_bit(&path_of(1), 1_000, 0).unwrap();
        disk.set_capacity(Some(1 << 40));
        disk.set_capacity(Some((1 << 40) - disk.free_bytes(Path::new("/ledger")).unwrap() + (8 << 20)));
        group.start_missing().await;
        sleep(4 * A_WHILE).await;
        assert_eq!((with_tables(&group), waiting(&group)), (vec![false; 3], 3), "the room is the log's");
        assert!(matches!(wait(&group), Some(Wait::DiskSpace(_))));

        disk.set_capacity(None);
        sleep(Duration::from_secs(100)).await;
        assert_eq!((with_tables(&group), waiting(&group)), (vec![true, false, true], 1));
        assert!(matches!(wait(&group), Some(Wait::Retry(_))));
        disk.flip_bit(&path_of(1), 1_000, 0).unwrap();
        await_conversion(&mut group).await;
        assert_eq!(with_tables(&group), [true; 3]);
    });
}

#[test]
fn a_steady_load_does_not_hold_the_conversion_off() {
    sim::runtime(0).block_on(async {
        let group = lone(FEATURE_LEVEL_FLOOR, |config| config.storage.segment_size = 40 << 10).await;
        group.disks[0].route.is_cut.store(true, std::sync::atomic::Ordering::Relaxed);
        send(&group, 600, json).await;
        for step in 0..16 {
            send(&group, 6_000, |_| "x".into()).await;
            group.disks[0].route.is_cut.store(step < 8, std::sync::atomic::Ordering::Relaxed);
            sleep(Duration::from_millis(250)).await;
        }
        assert!(with_tables(&group)[0]);
    });
}

#[test]
fn a_segment_that_is_about_to_be_evicted_is_not_converted() {
    sim::runtime(0).block_on(async {
        let mut group = lone(FEATURE_LEVEL_FLOOR, |config| config.storage.tiering.local_bytes_max = 1).await;
        for _ in 0..2 {
            send(&group, 600, json).await;
            group.settle().await;
        }
        sleep(A_WHILE).await;
        assert_eq!((waiting(&group), group[0].info().conversion.totals().written_bytes()), (0, 0));
    });
}

/// Whether a member's files have an erased value at any time after the erasure is done.
fn erased_value_comes_back(sabotage: Sabotage) -> bool {
    sim::runtime(0).block_on(async {
        let mut world = World::of(Group::start(0, 1, true).await, sabotage).await;
        for _ in 0..10 {
            world.append("audit").await;
        }
        let (retainer, (seq, event)) = (world.group[0].retainer(), world.events.first_key_value().unwrap());
        retainer.request_erasure([seq.0].into(), retainer.origin(None, "test".into())).await.unwrap();
        sleep(NOTICE).await;
        let mut has_left = false;
        for _ in 0..300 {
            let mut found = BTreeMap::new();
            values_in(&world.group.machines[0].disk, &mut found);
            let is_in_segment = found.get(event.mark.as_bytes()).is_some_and(|path| *path == path_of(0));
            if has_left && is_in_segment {
                return true;
            }
            has_left |= !found.contains_key(event.mark.as_bytes());
            sleep(Duration::from_millis(50)).await;
        }
        assert!(has_left && with_tables(&world.group)[0]);
        false
    })
}

#[test]
fn a_conversion_that_brings_an_erased_value_back_is_found() {
    assert!(!erased_value_comes_back(Sabotage::default()));
    assert!(erased_value_comes_back(Sabotage { convert_stale_file: true, ..Sabotage::default() }));
}
