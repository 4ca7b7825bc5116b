use std::{path::PathBuf, sync::LazyLock};

use base::{env::OpenMode, sim::SimIo};
use proof::key_map::{HeadAt, KeyProof, KeyQuery, model::Model};
use proptest::prelude::*;

use super::*;

/// Two files, three small runs and a short one.
const SIZE: u64 = (2 << 18) + 3 * SMALL_RUN + 9_216;

fn key_hash(key: u64) -> Hash {
    Hash::of(&key.to_be_bytes())
}

/// Every eighth record is of key 0, which so fills whole tiles; the other keys have a few records each.
static KEYS: LazyLock<Vec<Hash>> = LazyLock::new(|| {
    (0..SIZE + 200).map(|at| key_hash(if at % 8 == 0 { 0 } else { at % 100_003 })).collect()
});

static MODEL: LazyLock<Model> = LazyLock::new(|| Model::of(&KEYS[..SIZE as usize]));

fn dir() -> PathBuf {
    "/keymap".into()
}

fn open(io: &SimIo, head_size: u64) -> KeyMap {
    KeyMap::open(Arc::new(io.clone()), &dir(), head_size, 0).unwrap()
}

fn feed(map: &mut KeyMap, size: u64) -> Result<Snapshot> {
    for keys in KEYS[map.size() as usize..size as usize].chunks(10_000) {
        map.extend(keys);
        while map.merge()? {}
    }
    map.snapshot(size)
}

#[test]
fn every_merge_is_done_before_the_cover_or_the_next_tier_needs_it() {
    for length in MERGED_RUNS {
        let tier = Tier { next: length..2 * length, merge: None };
        assert_eq!(tier.rows_due(2 * length + length / MERGE_INPUTS / 4), 0);
        assert!(tier.rows_due(2 * length + length / 4) >= length);
    }
}

#[test]
fn a_map_that_is_ahead_gives_the_heads_of_earlier_sizes() {
    let mut map = open(&SimIo::new(1), 0);
    assert_eq!(feed(&mut map, SIZE).unwrap().head(), MODEL.head());
    for size in [0, 256, 32_768, 33_024, 327_424, 327_680, SIZE - 256] {
        map.release(size);
        assert_eq!(map.snapshot(size).unwrap().head(), Model::of(&KEYS[..size as usize]).head(), "{size}");
    }
    for size in [256, SIZE - 1, SIZE + 256] {
        assert_eq!(map.snapshot(size).unwrap_err().code(), Code::Internal);
    }
}

#[test]
fn opening_keeps_only_the_files_that_the_head_vouches_for() {
    let io = SimIo::new(1);
    feed(&mut open(&io, 0), SIZE).unwrap();
    io.crash();
    io.restart();
    for (head_size, files) in [(SIZE, 2), (589_568, 1), (0, 0)] {
        let mut map = open(&io, head_size);
        assert_eq!((map.size(), io.list(&dir()).unwrap().len()), (files << 18, files as usize));
        assert_eq!(feed(&mut map, SIZE).unwrap().head(), MODEL.head());
    }
}

#[test]
fn a_damaged_file_is_never_used_and_is_rebuilt() {
    let io = SimIo::new(1);
    feed(&mut open(&io, 0), SIZE).unwrap();
    let path = dir().join(&io.list(&dir()).unwrap()[1]);
    let length = io.open(&path, OpenMode::Read).unwrap().len().unwrap();
    // A row, a table, the summaries and the last checksum.
    for offset in [77, tile::TILE_BYTES as u64 - 5, length - 100, length - 1] {
        io.flip_bit(&path, offset, 3).unwrap();
        let mut map = open(&io, SIZE);
        if let Ok(run) = map.run(1 << 18..2 << 18) {
            assert_eq!(run.prove(0..1).unwrap_err().code(), Code::Corrupt);
            assert_eq!(run.rows().is_err(), offset == 77, "a merge reads the rows, and no table");
            map = open(&io, SIZE);
        }
        assert_eq!(map.size(), 1 << 18, "byte {offset}");
        assert_eq!(feed(&mut map, SIZE).unwrap().head(), MODEL.head());
    }
}

#[test]
fn a_merge_leaves_the_ledger_its_free_space() {
    let io = SimIo::new(1);
    io.set_capacity(Some(10 << 20));
    let mut map = KeyMap::open(Arc::new(io.clone()), &dir(), 0, 4 << 20).unwrap();
    assert_eq!(feed(&mut map, SIZE).unwrap_err().code(), Code::DiskFull);
    assert_eq!(io.list(&dir()).unwrap().len(), 1, "the first run, and nothing of the second");
}

#[test]
fn proofs_are_those_of_the_model_and_hold_the_newest_records() {
    let snapshot = feed(&mut open(&SimIo::new(1), 0), SIZE).unwrap();
    let (end, limit) = (SIZE + 200, prop_oneof![1..8usize, 1..=1_000usize]);
    let cases =
        (prop_oneof![Just(0), 0..110_000u64], prop_oneof![Just(0), 0..end], prop_oneof![SIZE..=end, 0..end]);
    proptest!(|((key, from, to) in cases, limit in limit)| {
        let (key, from) = (key_hash(key), from.min(to));
        let all: Vec<u64> = (from..to).filter(|at| KEYS[*at as usize] == key).collect();
        let tail = &all[all.partition_point(|at| *at < SIZE)..];
        let (start, runs) = snapshot.prove(&key, from..to, tail, limit).unwrap();
        prop_assert_eq!(start, if all.len() > limit { all[all.len() - limit] } else { from });
        prop_assert_eq!(&runs, &MODEL.prove(&key, &(start..to)));
        let proof = KeyProof::new(start..to, Some(HeadAt::new(end, SIZE)), runs);
        prop_assert!(proof.check(&KeyQuery::before(key, to).from(from)).is_ok());
    });
}
