//! Editions against the records that they were made of.

use std::collections::BTreeSet;

use base::sim::SimRng;
use proof::{Hash, frontier::Frontier};
use types::{Op, Record, error::Code};

use super::ToRemove;
use crate::segment::{
    Idempotency, Packing, Segment, StubObject,
    events::tests::{FIRST, draw, leaf_of, open, sender_of, stream_of, write},
};

fn rewritten(file: &[u8], records: &ToRemove, pins: &BTreeSet<u64>) -> Vec<u8> {
    let mut out = Vec::new();
    open(file).unwrap().write_edition(records, pins, Idempotency::Keep, &mut out).unwrap();
    open(&out).unwrap().verify(|_| ()).unwrap();
    out
}

fn packed(pack: impl FnOnce(&mut Vec<u8>) -> types::Result<()>) -> Segment {
    let mut out = Vec::new();
    pack(&mut out).unwrap();
    open(&out).unwrap()
}

fn expiry(streams: &[&str]) -> ToRemove {
    ToRemove { expired: streams.iter().map(|name| name.parse().unwrap()).collect(), ..ToRemove::default() }
}

fn fate(record: &Record, removed: &ToRemove) -> Option<Code> {
    let has_expired = stream_of(record).is_some_and(|stream| removed.expired.contains(&stream));
    has_expired.then_some(Code::Expired).or(removed.erased.get(&record.seq).map(|_| Code::Erased))
}

/// Mixed records, with a run of `s0` that has whole tiles.
fn ledger(seed: u64) -> Vec<Record> {
    let mut records = draw(seed, 1_500 + seed * 37, 3, if seed == 0 { 8_000 } else { 100 });
    for record in &mut records[300..1_100] {
        (record.op, record.key) = (Op::Put, format!("s0/{:016x}", record.seq.0).into());
        record.value.truncate(8_000);
    }
    records
}

#[test]
fn an_edition_keeps_all_other_records_and_their_roots_whatever_the_order_of_removals() {
    for seed in 0..4 {
        let (records, rng) = (ledger(seed), SimRng::new(seed));
        let erased = records.iter().filter(|record| {
            record.op == Op::Put && rng.one_in(if record.value.len() > 9_000 { 2 } else { 20 })
        });
        let erasure =
            ToRemove { erased: erased.map(|record| (record.seq, 1 << 20)).collect(), ..ToRemove::default() };
        let all = ToRemove { erased: erasure.erased.clone(), ..expiry(&["s0", "s1"]) };
        let (original, pins) =
            (write(&records, Packing::Fast), (0..3).map(|_| FIRST + rng.below(1_500)).collect());
        let file = rewritten(&original, &all, &pins);
        for steps in
            [[&erasure, &expiry(&["s0"]), &expiry(&["s1"])], [&expiry(&["s1"]), &expiry(&["s0"]), &erasure]]
        {
            assert!(
                steps.into_iter().fold(original.clone(), |file, step| rewritten(&file, step, &pins)) == file
            );
        }

        let object = packed(|out| open(&file).unwrap().pack_object(None, Packing::AsSealed, out));
        let stub = packed(|out| {
            object.write_stub_of_object(
                &StubObject { epoch: 1, bytes: 1, hash: [0; 32] },
                Idempotency::Keep,
                out,
            )
        });
        let salvaged = packed(|out| object.salvage(None, out).map(drop));
        stub.verify(|_| ()).unwrap();
        assert_eq!(stub.summary().digest, open(&original).unwrap().summary().digest);
        assert!(!stub.holds_any(&all).unwrap() && stub.holds_any(&expiry(&["s2"])).unwrap());

        let mut tree = Frontier::decode(&object.summary().frontier_before).unwrap();
        for record in &records {
            let (seq, fate) = (record.seq, fate(record, &all));
            for segment in [&object, &salvaged] {
                let read =
                    segment.record(seq).map(|stored| stored.record).map_err(|error| Some(error.code()));
                assert_eq!(read, fate.map_or(Ok(record.clone()), |gone| Err(Some(gone))));
            }
            if fate == Some(Code::Erased) {
                assert_eq!(
                    stub.removed(seq).unwrap().unwrap().mark().unwrap().value_sha256,
                    Hash::of(&record.value)
                );
            }
            if fate != Some(Code::Expired) && stream_of(record).is_some() {
                assert_eq!(object.sender(seq).unwrap(), sender_of(seq));
            }
            match object.root_at(seq.0) {
                Ok(root) => assert_eq!(root, tree.root()),
                Err(error) => assert!(
                    Some(error.code()) == fate && fate == Some(Code::Expired) && !pins.contains(&seq.0),
                    "{error}"
                ),
            }
            tree.append(leaf_of(record));
        }
    }
}

#[test]
fn a_pin_within_an_earlier_gap_blocks_no_rewrite() {
    let first = rewritten(&write(&ledger(1), Packing::Fast), &expiry(&["s0"]), &BTreeSet::new());
    let second = open(&rewritten(&first, &expiry(&["s1"]), &[FIRST + 331, FIRST + 701].into())).unwrap();
    assert_eq!(second.root_at(FIRST + 701).unwrap_err().code(), Code::Expired);
}

#[test]
fn no_value_or_sender_of_an_expired_event_is_left() {
    let mut records = ledger(2);
    for record in records.iter_mut().filter(|record| record.value.len() > 20) {
        record.value = [format!("<{}>", record.seq).as_bytes(), &record.value].concat().into();
    }
    let edition =
        open(&rewritten(&write(&records, Packing::Fast), &expiry(&["s0", "s1", "s2"]), &BTreeSet::new()))
            .unwrap();
    let plain = edition.file_part(0..edition.summary().file_bytes).unwrap();
    let has = |text: &[u8]| memchr::memmem::find(&plain, text).is_some();
    for record in records.iter().filter(|record| record.value.len() > 20) {
        assert_eq!(has(&record.value), stream_of(record).is_none(), "{}", record.seq);
    }
    assert!(!has(b"bob#1"));
}

#[test]
fn the_golden_edition_is_readable_and_is_what_this_build_writes() {
    let records = draw(8, 400, 3, 40);
    let erased = records.iter().filter(|record| record.op == Op::Put).step_by(9);
    let removed =
        ToRemove { erased: erased.map(|record| (record.seq, 1 << 20)).collect(), ..expiry(&["s0"]) };
    let file = rewritten(&write(&records, Packing::Fast), &removed, &[FIRST + 77].into());
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/segment-v3.seg");
    if std::env::var_os("GOLDEN_WRITE").is_some() {
        std::fs::write(path, &file).unwrap();
    }
    let golden = open(&std::fs::read(path).unwrap()).unwrap();
    golden.verify(|_| ()).unwrap();
    assert_eq!(golden.checksum, open(&file).unwrap().checksum, "the format of editions has changed");
    for record in &records {
        let read = golden.record(record.seq).map(|stored| stored.record).map_err(|error| Some(error.code()));
        assert_eq!(read, fate(record, &removed).map_or(Ok(record.clone()), |gone| Err(Some(gone))));
    }
}

#[test]
fn every_changed_byte_of_an_edition_is_found() {
    let mut file = rewritten(&write(&draw(3, 200, 2, 9), Packing::Fast), &expiry(&["s0"]), &BTreeSet::new());
    for at in (0..64).chain((64..file.len()).step_by(7)) {
        file[at] ^= 1;
        assert!(open(&file).and_then(|edition| edition.verify(|_| ())).is_err(), "{at}");
        file[at] ^= 1;
    }
}
