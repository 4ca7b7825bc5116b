//! Segments that were compressed at the seal, their objects and their stubs.

use scribe_ledger::{
    proof,
    segment::{Idempotency, StubObject, format::LEVEL_COMPRESSED},
};

use super::*;

fn sealed(model: &Model, packing: Packing) -> Vec<u8> {
    let io = SimIo::new(1);
    let summary = write_as(&io, model, SegmentHead { feature_level: LEVEL_COMPRESSED, ..head() }, packing);
    assert_eq!(&summary.unwrap(), open(&io).unwrap().summary());
    bytes_of(&io)
}

fn object_of(file: &[u8], packing: Packing) -> Vec<u8> {
    let mut object = Vec::new();
    open_bytes(file.to_vec()).unwrap().pack_object(None, packing, &mut object).unwrap();
    object
}

fn copy_of(file: &[u8], packing: Packing) -> Vec<u8> {
    let mut copy = Vec::new();
    open_bytes(file.to_vec()).unwrap().pack(packing, &mut copy).unwrap();
    copy
}

fn stub_of(file: &[u8]) -> Vec<u8> {
    let object = open_bytes(object_of(file, Packing::AsSealed)).unwrap();
    let (name, mut stub) = (StubObject { epoch: 1, bytes: 2, hash: [3; 32] }, Vec::new());
    open_bytes(file.to_vec()).unwrap().write_stub(&object, &name, Idempotency::Keep, &mut stub).unwrap();
    stub
}

fn open_stub(bytes: Vec<u8>) -> Result<Segment> {
    Segment::from_stub(Arc::new(Memory(bytes)), Path::new("memory.stub"), BlockCache::scratch())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn every_form_is_the_same_segment_and_gives_every_other(model in any_model()) {
        let plain = sealed(&model, Packing::None);
        let summary = open_bytes(plain.clone()).unwrap().summary().clone();
        prop_assert_eq!(summary.file_bytes, plain.len() as u64);
        for packing in [Packing::Fast, Packing::Best] {
            let file = sealed(&model, packing);
            let object = object_of(&file, Packing::AsSealed);
            // A member with another setting can put a lost object back under its name.
            prop_assert!(object == object_of(&plain, packing));
            prop_assert!(copy_of(&object, Packing::None) == plain);
            prop_assert!(object_of(&copy_of(&object, Packing::AsSealed), Packing::AsSealed) == object);
            for form in [file, object] {
                let segment = open_bytes(form).unwrap();
                prop_assert_eq!(segment.summary(), &summary);
                prop_assert_eq!(read_all(&segment, &model), 0);
                prop_assert!(segment.file_part(0..summary.file_bytes).unwrap() == plain);
                verify(&segment, &model).unwrap();
            }
        }
    }
}

#[test]
fn a_stub_without_its_tables_reads_the_same() {
    let model = paged_model();
    for packing in [Packing::None, Packing::Fast] {
        let stub = stub_of(&sealed(&model, packing));
        let (held, released) = (open_stub(stub.clone()).unwrap(), open_stub(stub).unwrap());
        released.release_tables();
        let all = Seq(FIRST_SEQ)..held.summary().end_seq;
        assert!(released.leaf_hashes(all.clone()).unwrap() == held.leaf_hashes(all).unwrap());
        assert!(released.keys().map(Result::unwrap).eq(held.keys().map(Result::unwrap)));
        assert!((0..200).all(|block| released.cold_place(block) == held.cold_place(block)));
        assert!(model.iter().all(|(_, _, key, _)| released.ask_filter(KeyHash::of(key)).unwrap()));
    }
}

#[test]
fn a_stub_has_the_key_hash_of_every_record() {
    let model = large_model();
    let expected = model.iter().zip(FIRST_SEQ..).map(|((_, _, key, _), seq)| (seq, proof::Hash::of(key)));
    let expected: Vec<_> = expected.skip(1).collect();
    for packing in [Packing::None, Packing::Fast] {
        let (stub, mut found) = (open_stub(stub_of(&sealed(&model, packing))).unwrap(), Vec::new());
        let all_but_first = Seq(FIRST_SEQ + 1)..Seq(u64::MAX);
        stub.visit_key_hashes(all_but_first, |seq, hash| found.push((seq.0, *hash))).unwrap();
        found.sort_by_key(|(seq, _)| *seq);
        assert!(found == expected);
    }
}

#[test]
fn an_object_has_no_leaf_hashes_and_no_key_table() {
    let model = large_model();
    let (plain, file) = (sealed(&model, Packing::None), sealed(&model, Packing::Fast));
    let object = object_of(&file, Packing::AsSealed);
    assert!(file.len() < plain.len() / 2, "{} of {}", file.len(), plain.len());
    assert!(object.len() + 32 * model.len() + 4_001 < file.len(), "{} of {}", object.len(), file.len());
    assert!(copy_of(&object, Packing::AsSealed) == file);
    // Blocks without a checksum are not fit for a node's disk.
    assert!(copy_of(&object_of(&file, Packing::Zstd(3)), Packing::AsSealed) == file);
}

/// Members of `a0b798a` compare the sizes of files, and read no object that leaves blocks out.
#[test]
fn segments_of_older_feature_levels_are_stored_as_their_release_stores_them() {
    let (model, io) = (large_model(), SimIo::new(1));
    write_as(&io, &model, head(), Packing::Fast).unwrap();
    let file = bytes_of(&io);
    assert!(file == file_of(&model));
    let object = object_of(&file, Packing::AsSealed);
    assert!(object == copy_of(&file, Packing::Lz4) && copy_of(&object, Packing::AsSealed) == file);
}

/// Eviction decodes only the blocks that differ from the local file's.
#[test]
fn an_original_hides_no_damage_of_its_copy_and_adds_none() {
    let model: Model = (0..40).map(|n| put(&format!("stream/{n:016x}"), &[b'a'; 50])).collect();
    let file = sealed(&model, Packing::Fast);
    let (whole, mut found) = (open_bytes(file.clone()).unwrap(), 0);
    for at in 0..file.len() {
        let mut bytes = file.clone();
        bytes[at] ^= 1;
        let Ok(damaged) = open_bytes(bytes) else { continue };
        whole.check_blocks_beside(Some(&damaged)).unwrap();
        for original in [&whole, &damaged] {
            assert_eq!(damaged.check_blocks_beside(Some(original)), damaged.check_blocks(), "byte {at}");
        }
        found += u32::from(damaged.check_blocks().is_err());
    }
    assert!(found > 100, "{found}");
}

#[test]
fn a_flip_of_any_bit_of_a_compressed_file_or_its_stub_is_named() {
    let model: Model = (0..40).map(|n| put(&format!("stream/{n:016x}"), &[b'a'; 50])).collect();
    let file = sealed(&model, Packing::Fast);
    let flips = |whole: Vec<u8>| {
        (0..whole.len() * 8).map(move |bit| {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            (format!("bit {bit}"), bytes)
        })
    };
    for (what, bytes) in flips(stub_of(&file)) {
        let error = open_stub(bytes).and_then(|stub| stub.verify(|_| ())).expect_err(&what);
        assert!(error.message().contains("damaged at offset"), "{what}: {error}");
    }
    for (what, bytes) in flips(file) {
        expect_damage(bytes, &model, &what);
    }
}

/// Files, objects and stubs are kept for ever. A compressor's output may change; what it has written stays readable.
#[test]
fn the_golden_forms_are_readable() {
    let model: Model = small_model()
        .into_iter()
        .chain((0..40).map(|n| (Op::Put, 1 << 42, format!("key/{n:016}").into(), vec![])))
        .collect();
    let file = sealed(&model, Packing::Fast);
    let golden = |name: &str, bytes: &[u8]| {
        let path = format!("{}/tests/golden/{name}", support::checkout().display());
        if std::env::var_os("GOLDEN_WRITE").is_some() {
            std::fs::write(&path, bytes).unwrap();
        }
        std::fs::read(&path).unwrap()
    };
    let object = object_of(&file, Packing::AsSealed);
    for bytes in [golden("segment-compressed.seg", &file), golden("archive-object-derived.seg", &object)] {
        assert_eq!(read_all(&open_bytes(bytes).unwrap(), &model), 0);
    }
    let stub = golden("stub-v2.stub", &stub_of(&file));
    assert!(stub.len() < stub_of(&sealed(&model, Packing::None)).len());
    let (stub, segment) = (open_stub(stub).unwrap(), open_bytes(file).unwrap());
    assert_eq!(stub.summary(), segment.summary());
    assert!(stub.keys().map(Result::unwrap).eq(segment.keys().map(Result::unwrap)));
    verify(&stub, &model).unwrap();
}
