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
use support::unpacked::unpack_of;

use crate::released::{V0_1_1, V0_1_2, V0_1_3, V0_1_4};

fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let within = |path: PathBuf| if path.is_dir() { segment_files(&path) } else { vec![path] };
    paths.flat_map(within).filter(|path| path.extension().is_some_and(|it| it == "seg")).collect()
}

fn open(path: &Path) -> Segment {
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
    let conversion =
        Conversion { packing: Packing::Fast, is_eager: true, is_cancelled: &AtomicBool::new(false) };
    let mut without_tables = Vec::new();
    for (commit, name) in [
        (V0_1_1, "events"),
        (V0_1_2, "retention"),
        (V0_1_3, "columns"),
        (V0_1_4, "stubs"),
        ("14615525", "times"),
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
