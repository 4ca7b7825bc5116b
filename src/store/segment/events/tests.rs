//! Version 2 against a list of its records: as a file, as an object and as a stub.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::Path,
    sync::Arc,
};

use base::{
    env::{Io, OpenMode, read_small},
    sim::{SimIo, SimRng},
};
use bytes::Bytes;
use proof::{Hash, growth::Growth, leaf::Leaf, stream_name::StreamName};
use search::piece_filter::Builder;
use types::{LogId, LogIndex, Op, Record, SegmentId, Seq, error::Code};

use crate::segment::*;

pub const FIRST: u64 = 65_400;

pub fn sender_of(seq: Seq) -> &'static [u8] {
    [&b""[..], b"ann", b"bob#1"][(seq.0 / 7 % 3) as usize]
}

pub fn leaf_of(record: &Record) -> Hash {
    Leaf::of(record.op, record.seq, record.timestamp_ms, &record.key, &record.value).hash()
}

pub fn stream_of(record: &Record) -> Option<StreamName> {
    StreamName::of_key(&record.key)
        .filter(|stream| record.op == Op::Put && stream.has_event(&record.key, record.seq))
}

/// Events in runs, with keyed records, large events, and writes of events' keys before and after them.
pub fn draw(seed: u64, count: u64, streams: u64, value_bytes: u64) -> Vec<Record> {
    let (rng, mut stream, mut time) = (SimRng::new(seed), 0, 1_700_000_000_000);
    let record = |seq: u64| {
        stream = if rng.one_in(4) { rng.below(streams) } else { stream };
        time += rng.below(8) / 7;
        let (op, key) = match rng.below(24) {
            _ if seq == FIRST => (Op::Put, format!("s{stream}/{seq:016x}")),
            0 => (Op::Put, format!("key-{}", rng.below(9))),
            1 => (Op::Put, format!("no stream/{seq:016x}")),
            2 => (Op::Put, format!("s{stream}/{:016x}", seq - 3 + rng.below(7))),
            3 => (Op::Delete, format!("s{stream}/{:016x}", seq - 3 + rng.below(7))),
            _ => (Op::Put, format!("s{stream}/{seq:016x}")),
        };
        let bytes = match rng.below(200) {
            _ if op == Op::Delete => 0,
            0 => INLINE_VALUE_BYTES_MAX,
            1 => INLINE_VALUE_BYTES_MAX + 1,
            _ => rng.below(value_bytes) as usize,
        };
        let mut value = seq.to_string().repeat(bytes / 5 + 1);
        value.truncate(bytes);
        Record { seq: Seq(seq), op, timestamp_ms: time, key: key.into(), value: value.into() }
    };
    (FIRST..FIRST + count).map(record).collect()
}

pub fn write(records: &[Record], packing: Packing) -> Vec<u8> {
    write_with(records, packing, false, &[])
}

#[test]
fn runs_of_events_give_the_file_that_single_records_give() {
    // Two stripes.
    let records = draw(3, 3_000, 3, 4_000);
    assert!(write_with(&records, Packing::None, true, &[]) == write(&records, Packing::None));
}

pub fn write_with(records: &[Record], packing: Packing, in_runs: bool, idempotency: &[u8]) -> Vec<u8> {
    let (io, path) = (SimIo::new(1), Path::new("/d/segment"));
    io.create_dir_all(Path::new("/d")).unwrap();
    let head =
        SegmentHead { id: SegmentId(1), first_seq: Seq(FIRST), feature_level: 7, segment_bytes: 1 << 26 };
    let streams: BTreeSet<_> = records.iter().filter_map(stream_of).collect();
    let mut writer = SegmentWriter::create_with(Arc::new(io.clone()), path, head, &streams)
        .unwrap()
        .compressing(packing)
        .filtering();
    let mut tree = Growth::default();
    (0..FIRST / 256).for_each(|_| tree.append_tile(Hash::default(), |_, _| ()));
    (0..FIRST % 256).for_each(|_| tree.append(Hash::default(), |_, _| ()));
    let (frontier, mut closed) = (tree.frontier(), [Vec::new(), Vec::new()]);
    for record @ Record { seq, op, timestamp_ms, key, value } in records {
        let commitment = (value.len() >= COMMITMENT_BYTES_MIN).then(|| Hash::of(value).0);
        let view = RecordRef {
            seq: *seq,
            op: *op,
            timestamp_ms: *timestamp_ms,
            key,
            value,
            value_commitment: commitment.as_ref(),
        };
        let number = seq.0 - FIRST;
        if in_runs
            && writer.records() == number
            && let Some(stream) = stream_of(record)
        {
            let is_in_run =
                |next: &&Record| next.timestamp_ms == *timestamp_ms && stream_of(next) == stream_of(record);
            let run = Vec::from_iter(
                records[number as usize..].iter().take_while(is_in_run).map(|next| (next, leaf_of(next))),
            );
            let events = run.iter().map(|(next, leaf)| (&next.value[..], &leaf.0, sender_of(next.seq)));
            let pushed = writer.push_keyless(stream.prefix(), *seq, *timestamp_ms, events).unwrap();
            assert_eq!(pushed == 0, value.len() > INLINE_VALUE_BYTES_MAX);
        }
        if writer.records() == number {
            writer.push_sent(&view, &leaf_of(record).0, sender_of(*seq)).unwrap();
        }
        tree.append(leaf_of(record), |level, root| closed[usize::from(level) - 1].push(root.0));
    }
    let log = LogId { term: 1, index: LogIndex(1) };
    let info = FinishInfo {
        first_log: log,
        last_log: log,
        frontier_before: &frontier.encode(),
        root_after: tree.root().0,
        subtrees: &closed[0],
        high_subtrees: &closed[1],
        idempotency,
        boundary: b"boundary",
    };
    let (summary, filter) = writer.finish_unnamed(info).unwrap().rename().unwrap();
    let file = read_small(&io, path, u64::MAX).unwrap();
    assert!(
        filter == Some(filter_from_file(&file).finish(&summary.digest)),
        "the seal builds another filter"
    );
    file
}

fn filter_from_file(file: &[u8]) -> Builder {
    let (mut lines, mut builder) =
        (super::EventLines::new(open(file).unwrap().into()).unwrap(), Builder::new(Seq(FIRST)));
    while lines.next_block(|first, lines| builder.add_block(first, lines)).unwrap() {}
    while !lines.is_done() {
        lines.next_keyed(|seq, line| builder.add_keyed(seq, line)).unwrap();
    }
    builder
}

pub fn open(bytes: &[u8]) -> types::Result<Segment> {
    let (io, path) = (SimIo::new(1), Path::new("/d/segment"));
    io.create_dir_all(Path::new("/d")).unwrap();
    let file = io.open(path, OpenMode::Buffered).unwrap();
    file.write_at(bytes, 0).unwrap();
    let open = if bytes.last_chunk::<192>().is_some_and(|tail| tail.starts_with(b"SCRIBSTB")) {
        Segment::from_stub
    } else {
        Segment::from_file
    };
    open(file, path, Arc::new(BlockCache::new(32 << 20)))
}

/// The segment's object and stub.
fn archive(segment: &Segment) -> (Vec<u8>, Vec<u8>) {
    let (mut object, mut stub) = (Vec::new(), Vec::new());
    segment.pack_object(None, Packing::AsSealed, &mut object).unwrap();
    let name = StubObject { epoch: 1, bytes: object.len() as u64, hash: [0; 32] };
    segment.write_stub(&open(&object).unwrap(), &name, Idempotency::Keep, &mut stub).unwrap();
    (object, stub)
}

/// What a stub answers, too.
fn has_keys(segment: &Segment, records: &[Record]) {
    let mut versions: BTreeMap<Bytes, Vec<Version>> = BTreeMap::new();
    for Record { seq, op, key, .. } in records {
        versions.entry(key.clone()).or_default().insert(0, Version { seq: *seq, op: *op });
    }
    let all = versions.iter().map(|(key, versions)| KeyEntry { key: key.clone(), newest: versions[0] });
    assert!(segment.keys().map(Result::unwrap).eq(all));
    assert!(versions.keys().all(|key| segment.may_contain(KeyHash::of(key))));
    for (key, expected) in &versions {
        assert_eq!(segment.versions(key, Seq(u64::MAX)).map(Result::unwrap).collect::<Vec<_>>(), *expected);
        for start in [&key[..], &key[..key.len() - 1], &[key, &[0][..]].concat()] {
            let next = segment.keys_from(start).unwrap().next().map(|entry| entry.unwrap().key);
            assert_eq!(
                next.as_ref(),
                versions.range(Bytes::copy_from_slice(start)..).next().map(|(key, _)| key)
            );
        }
    }
    let mut hashes = BTreeMap::new();
    segment
        .visit_key_hashes(Seq(0)..Seq(u64::MAX), |seq, hash| assert!(hashes.insert(seq, *hash).is_none()))
        .unwrap();
    assert!(hashes.into_values().eq(records.iter().map(|record| Hash::of(&record.key))));
    segment.verify(|_| ()).unwrap();
}

fn has_records(segment: &Segment, records: &[Record]) {
    let all = Seq(FIRST)..segment.summary().end_seq;
    assert!(segment.records(all.clone()).map(|stored| stored.unwrap().record).eq(records.iter().cloned()));
    let leaves: Vec<u8> = records.iter().flat_map(|record| leaf_of(record).0).collect();
    assert_eq!(segment.leaf_hashes(all.clone()).unwrap(), leaves);
    for record in records.iter().step_by(13) {
        assert_eq!(segment.record(record.seq).unwrap().record, *record);
        assert_eq!(segment.leaf_hash(record.seq).unwrap(), leaf_of(record).0);
        let Some(stream) = stream_of(record) else { continue };
        assert_eq!(segment.sender(record.seq).unwrap(), sender_of(record.seq));
        let (part, mut found) = (segment.stream(stream.prefix()).unwrap().unwrap(), Vec::new());
        let note = |event: &LentRecord<'_>| {
            found.push(event.seq);
            ControlFlow::Continue(())
        };
        RecordWalk::new(segment, Caching::Fill)
            .visit_stream(&part, record.seq..record.seq.plus(300), note)
            .unwrap();
        let following = records[(record.seq.0 - FIRST) as usize..].iter().take(300);
        let keyless = following.filter(|next| {
            next.op == Op::Put
                && stream.has_event(&next.key, next.seq)
                && next.value.len() <= INLINE_VALUE_BYTES_MAX
        });
        assert_eq!(found, keyless.map(|next| next.seq).collect::<Vec<_>>());
    }
}

#[test]
fn a_file_an_object_and_a_stub_have_what_was_written() {
    // One record; within a tile; up to a tile's end; several blocks of streams; several stripes.
    for (seed, count, streams, value_bytes) in
        [(1, 1, 1, 9), (2, 50, 3, 9), (3, 392, 1, 50), (4, 3_000, 1_000, 50), (5, 3_000, 4, 7_000)]
    {
        let records = draw(seed, count, streams, value_bytes);
        let file = open(&write(&records, Packing::Fast)).unwrap();
        let (object, stub) = archive(&file);
        let (object, stub) = (open(&object).unwrap(), open(&stub).unwrap());
        assert!(file.has_streams());
        assert_eq!(open(&write(&records, Packing::None)).unwrap().summary(), file.summary());
        [&file, &object, &stub].into_iter().for_each(|segment| has_keys(segment, &records));
        [&file, &object].into_iter().for_each(|segment| has_records(segment, &records));
        let end = stub.summary().end_seq;
        let tail = Seq((end.0 - end.0 % 256).max(FIRST))..end;
        assert_eq!(stub.leaf_hashes(tail.clone()).unwrap(), file.leaf_hashes(tail).unwrap());
        assert!(!stub.record(Seq(FIRST)).unwrap_err().cold_blocks().is_empty());
    }
}

#[test]
fn every_flipped_byte_is_found() {
    let records: Vec<_> = draw(6, 140, 3, 9);
    let file = write(&records, Packing::Fast);
    let (_, stub) = archive(&open(&file).unwrap());
    for whole in [file, stub] {
        for at in (0..whole.len()).step_by(3) {
            let mut bytes = whole.clone();
            bytes[at] ^= 1 << (at % 8);
            let error = open(&bytes).and_then(|segment| segment.verify(|_| ())).unwrap_err();
            assert_eq!(error.code(), Code::Corrupt, "offset {at}: {error}");
        }
    }
}

/// The forger makes all hashes anew. Only the sender of an event is in no leaf: its piece gives the change away.
#[test]
fn a_forged_block_is_refused_and_read_without_a_panic() {
    let records = draw(7, 140, 3, 9);
    let whole = write(&records, Packing::None);
    let blocks = open(&whole).unwrap().entries().unwrap();
    for block in blocks.iter().filter(|block| block.kind.is_of_streams()) {
        for at in (block.offset as usize..).take(block.bytes.min(150) as usize) {
            let segment =
                open(&super::super::tests::forge(whole.clone(), at, 1 << (at % 8)).unwrap()).unwrap();
            assert!(segment.verify(|_| ()).is_err(), "{:?} at {at}", block.kind);
            let all = Seq(FIRST)..segment.summary().end_seq;
            let _ = (segment.records(all.clone()).count(), segment.leaf_hashes(all));
            assert!(segment.keys_from(b"").map_or(0, |keys| keys.take(1_000).count()) < 1_000);
        }
    }
}

#[test]
fn the_golden_files_have_their_records_and_today_s_digest() {
    let records = draw(8, 400, 3, 40);
    let file = write(&records, Packing::Fast);
    let (object, stub) = archive(&open(&file).unwrap());
    for (name, bytes) in
        [("segment-v2.seg", &file), ("archive-object-v2.seg", &object), ("segment-v2.stub", &stub)]
    {
        let path = format!("{}/../../tests/golden/{name}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("GOLDEN_WRITE").is_some() {
            std::fs::write(&path, bytes).unwrap();
        }
        let golden = open(&std::fs::read(path).unwrap()).unwrap();
        assert_eq!(golden.summary(), open(bytes).unwrap().summary(), "{name}: the format has changed");
        has_keys(&golden, &records);
        if golden.stub().is_none() {
            has_records(&golden, &records);
        }
    }
}
