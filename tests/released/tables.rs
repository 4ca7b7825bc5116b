//! A converted file gives back the objects that each release has archived, so a lost one can be uploaded again under its name.
//!
//! That compresses the blocks again. So this also fails if an update of zstd changes what it writes.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::AtomicBool,
};

use scribe_ledger::{
    env::real::RealIo,
    segment::{BlockCache, Conversion, Packing, Segment},
};
use support::{
    process::{Node, Spec},
    unpacked::unpack_of,
};

use crate::released::{
    V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5, V0_1_6, V0_2_0, names::count, removals::run, stored::text,
};

pub fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let within = |path: PathBuf| if path.is_dir() { segment_files(&path) } else { vec![path] };
    paths.flat_map(within).filter(|path| path.extension().is_some_and(|it| it == "seg")).collect()
}

pub fn open(path: &Path) -> Segment {
    Segment::open(&RealIo::new(), path, BlockCache::scratch()).unwrap()
}

fn written(path: &Path, write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes);
    fs::write(path, &bytes).unwrap();
    bytes
}

#[test]
fn the_objects_of_each_release_are_made_again_from_converted_files() {
    let conversion = Conversion {
        packing: Packing::Fast,
        cuts_records: true,
        is_eager: true,
        is_cancelled: &AtomicBool::new(false),
    };
    let mut without_tables = Vec::new();
    for (commit, name) in [
        (V0_1_1, "events"),
        (V0_1_2, "retention"),
        (V0_1_3, "columns"),
        (V0_1_4, "stubs"),
        ("14615525", "times"),
        (V0_1_5, "tables"),
        (V0_1_6, "wide"),
        (V0_2_0, "writers"),
    ] {
        let home = tempfile::tempdir().unwrap();
        let mut objects = segment_files(&unpack_of(commit, name, home.path()));
        objects.retain(|path| path.iter().any(|part| part == "archive"));
        let ([file, converted, again], mut count) =
            (["file", "converted", "again"].map(|it| home.path().join(it)), 0);
        for object in objects {
            written(&file, |out| open(&object).pack(Packing::AsSealed, out).unwrap());
            if written(&converted, |out| _ = open(&file).convert(conversion, out).unwrap()).is_empty() {
                continue;
            }
            count += 1;
            open(&converted).verify(|_| ()).unwrap();
            let bytes =
                written(&again, |out| open(&converted).pack_object(None, Packing::AsSealed, out).unwrap());
            assert!(bytes == fs::read(&object).unwrap(), "{}", object.display());
        }
        without_tables.extend((count == 0).then_some(commit));
    }
    assert_eq!(without_tables, [""; 0]);
}

/// Verifies the unpacked data, starts its node, and compares the events of streams with those that were sent.
pub fn start_whole(dir: &Path, streams: &[&str]) -> Node {
    run(dir, "verify node1", 0);
    let node = Spec::new(dir, 1).with(&[("STORAGE_ARCHIVE_DIR", text(&dir.join("archive")))]).start_ready();
    for stream in streams {
        let page = node.get(&format!("/api/v1/records?stream={stream}&limit=10000")).is(200).json();
        let events = page["records"].as_array().unwrap().iter().map(|it| it["value"].as_str().unwrap());
        assert!(
            events.eq(fs::read_to_string(dir.join(format!("{stream}.txt"))).unwrap().lines()),
            "{stream}"
        );
    }
    node
}

/// `make-wide` has the events.
#[test]
fn wide_tables_verify_and_give_the_events_that_were_sent() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_6, "wide", home.path());
    let files = segment_files(&dir.join("node1"));
    assert!(files.len() == 2 && files.iter().all(|file| open(file).has_tables()), "{files:?}");
    let node = start_whole(&dir, &["services", "shipped"]);
    let levels = count(&node, "level", "{stream=`services`} | json", "30y").0;
    assert_eq!(levels, "error=2000 info=2000 warn=2000");
    // The lines are of March 2020, and arrived in January 2027.
    let shipped = ["30y", "20y"].map(|range| count(&node, "stream", "{stream=`shipped`}", range).0);
    assert_eq!(shipped, ["shipped=6000", ""]);
}

/// `make-tables` has the events.
#[test]
fn the_tables_of_a_release_verify_and_give_the_events_that_were_sent() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_5, "tables", home.path());
    assert!(segment_files(&dir.join("node1")).iter().any(|file| open(file).has_tables()));
    let node = start_whole(&dir, &["audit", "windows", "syslog"]);
    for (by, log, range, expected) in [
        ("user_name", "{stream=`audit`} | json | __error__=``", "1h", "=270 u0=1200 u1=1500"),
        ("Level", "{stream=`windows`} | json", "1h", "Information=3000"),
        ("pod, status", "{app=`shop`} | json", "30y", "a,200=1500 a,201=1500"),
    ] {
        assert_eq!(count(&node, by, log, range).0, expected, "{log} by {by}");
    }
    // The events arrived in January 2027, so their March is that of 2026. The ranges end with 2044.
    let syslog = ["20y", "6600d"].map(|range| count(&node, "stream", "{stream=`syslog`}", range).0);
    assert_eq!(syslog, ["syslog=3000", ""]);
}
