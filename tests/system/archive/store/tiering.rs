//! Files of segments leave for stubs, and come back as blocks: whatever the disk and the store do meanwhile, everything
//! can be read, and nothing wrong is.

mod downloads;

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use scribe_ledger::{
    archive::{Epoch, ObjectRef, Staged, Store, fetched},
    env::{Io, OpenMode},
    error::{Code, Error, Result},
    index::IndexOptions,
    memory::Meter,
    sealed::{
        Sealed, SealedOptions,
        cold::{cache::ColdCacheOptions, fetch::RemoteBlocks, pins::PinnedBlocks},
    },
    segment::{BlockCache, Idempotency, Packing, Segment, StubObject, file_name, stub_name},
    sim::{self, Failure, Fault, Op, SimIo},
    types::{ColdBlock, Record, SegmentId, Seq},
};

use super::{
    ledger::{Ledger, bytes_of, ledger},
    simulated_directory,
};

const DATA: &str = "/data";

/// A ledger whose segments are in an archive, too.
struct Archived {
    ledger: Ledger,
    disk: SimIo,
    store: Arc<dyn Store>,
    objects: Vec<ObjectRef>,
}

/// Fetches blocks for a read that has pinned nothing yet.
async fn fetch_blocks(remote: &RemoteBlocks, blocks: &[ColdBlock]) -> Result<PinnedBlocks> {
    let mut pins = PinnedBlocks::default();
    remote.fetch_more(&mut pins, blocks).await.map(|()| pins)
}

async fn archived(records: &[u64], packing: Packing) -> Archived {
    archive(ledger(records), packing).await
}

async fn archive(ledger: Ledger, packing: Packing) -> Archived {
    let disk = SimIo::new(5);
    let store = simulated_directory(&disk);
    let mut objects = Vec::new();
    for segment in &ledger.segments {
        let io: Arc<dyn Io> = Arc::new(ledger.io.clone());
        let staged = Staged::pack(io, segment, packing, Epoch::FIRST, Path::new("/pack")).unwrap();
        staged.upload(&*store).await.unwrap();
        objects.push(*staged.object());
    }
    Archived { ledger, disk, store, objects }
}

fn write(io: &SimIo, path: &Path, bytes: &[u8]) {
    let file = io.open(path, OpenMode::Buffered).unwrap();
    file.write_at(bytes, 0).unwrap();
    file.sync().unwrap();
    io.sync_dir(path.parent().unwrap()).unwrap();
}

impl Archived {
    /// A node's disk with all segments.
    fn node(&self, seed: u64) -> SimIo {
        let io = SimIo::new(seed);
        let dir = Path::new(DATA).join("segments");
        io.create_dir_all(&dir).unwrap();
        io.sync_dir(Path::new(DATA)).unwrap();
        for id in 0..self.objects.len() as u64 {
            write(&io, &dir.join(file_name(SegmentId(id))), &self.ledger.file(id));
        }
        io
    }

    async fn packed(&self, id: u64) -> Result<Segment> {
        let object = &self.objects[id as usize];
        let file = fetched::fetch(&*self.store, object).await?;
        let name = object.name();
        Segment::from_file(file, Path::new(name.as_str()), Arc::new(BlockCache::new(1 << 20)))
    }

    async fn evict(&self, sealed: &Sealed, id: u64) -> Result<u64> {
        sealed.evict(
            SegmentId(id),
            &self.packed(id).await?,
            &stub_object(&self.objects[id as usize]),
            Idempotency::Keep,
        )
    }

    fn record(&self, seq: u64) -> Record {
        let of = |segment: &&Segment| segment.summary().end_seq > Seq(seq);
        self.ledger.segments.iter().find(of).unwrap().record(Seq(seq)).unwrap().record
    }

    fn records(&self) -> u64 {
        self.ledger.segments.last().unwrap().summary().end_seq.0
    }

    /// Every record is what it was.
    async fn check(&self, sealed: &Sealed, thaw: &RemoteBlocks) {
        for seq in 0..self.records() {
            assert_eq!(read(sealed, thaw, seq).await.unwrap(), self.record(seq));
        }
    }
}

fn stub_object(object: &ObjectRef) -> StubObject {
    StubObject { epoch: object.epoch.0, bytes: object.bytes, hash: object.hash }
}

fn open(io: &SimIo, bytes_max: u64) -> Result<Arc<Sealed>> {
    let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
    let cold = ColdCacheOptions { bytes_max, free_bytes_min: 0 };
    let options = SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold };
    Sealed::open(Arc::new(io.clone()), Path::new(DATA), options).map(Arc::new)
}

async fn read(sealed: &Sealed, thaw: &RemoteBlocks, seq: u64) -> Result<Record> {
    let mut held = Vec::new();
    loop {
        match sealed.record(Seq(seq)) {
            // The record's block, and that of its value.
            Err(error) if !error.cold_blocks().is_empty() && held.len() < 2 => {
                held.push(fetch_blocks(thaw, error.cold_blocks()).await?);
            }
            found => return found.map(Option::unwrap),
        }
    }
}

/// Under a load with tiering on, every run of the index broke off at a file that had been closed and removed.
#[test]
fn the_index_is_fed_from_segments_whose_files_leave_meanwhile() {
    sim::runtime(1).block_on(async {
        // More segments than files are kept open.
        let archived = archived(&[20; 40], Packing::None).await;
        let sealed = open(&archived.node(1), 1 << 20).unwrap();
        let mut leaving = Vec::new();
        for (object, id) in archived.objects.iter().zip(0..) {
            leaving.push((SegmentId(id), archived.packed(id).await.unwrap(), stub_object(object)));
        }
        // It is told when a run has chosen its segments.
        let told = |_| {
            leaving.drain(..).for_each(|(id, packed, object)| {
                _ = sealed.evict(id, &packed, &object, Idempotency::Keep).unwrap()
            })
        };
        sealed.reindex(told).unwrap();
        assert_eq!((sealed.unindexed(), sealed.index_trouble()), (0, None));
        for seq in 0..archived.records() {
            let (newest, _) = sealed.newest(&archived.record(seq).key).unwrap().unwrap();
            assert!(newest >= Seq(seq));
        }
    });
}

#[test]
fn what_has_left_reads_back_however_it_was_packed() {
    sim::runtime(1).block_on(async {
        for packing in [Packing::None, Packing::Lz4, Packing::Zstd(3)] {
            let archived = archived(&[300, 1, 400, 20], packing).await;
            let io = archived.node(1);
            let sealed = open(&io, 1 << 20).unwrap();
            let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
            let before: Vec<_> = sealed.segments().iter().map(|segment| segment.summary().clone()).collect();
            for id in 0..3 {
                let freed = archived.evict(&sealed, id).await.unwrap();
                assert!(id == 1 || freed > 1_000, "{freed}");
                assert_eq!(
                    archived.evict(&sealed, id).await.unwrap_err().code(),
                    Code::NotFound,
                    "it has left"
                );
            }
            for reopened in [false, true] {
                let sealed = if reopened { open(&io, 1 << 20).unwrap() } else { sealed.clone() };
                let thaw = if reopened {
                    RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()))
                } else {
                    thaw.clone()
                };
                assert_eq!((sealed.sizes().cold_segments, sealed.sizes().segments), (3, 4));
                for (original, segment) in archived.ledger.segments.iter().zip(sealed.segments().iter()) {
                    let range = original.summary().head.first_seq..original.summary().end_seq;
                    let segment = segment.open().unwrap();
                    // What stays needs no archive.
                    assert_eq!(
                        segment.leaf_hashes(range.clone()).unwrap(),
                        original.leaf_hashes(range).unwrap()
                    );
                    assert_eq!(segment.subtrees().unwrap(), original.subtrees().unwrap());
                    assert!(segment.keys().map(Result::unwrap).eq(original.keys().map(Result::unwrap)));
                    segment.verify(|_| ()).unwrap();
                }
                archived.check(&sealed, &thaw).await;
                let summaries: Vec<_> =
                    sealed.segments().iter().map(|segment| segment.summary().clone()).collect();
                assert_eq!(summaries, before);
            }
            assert_eq!(thaw.downloads().errors, 0);
            // A repair brings a file back, and takes the stub away.
            let dir = Path::new(DATA).join("segments");
            write(&io, &dir.join(file_name(SegmentId(0))), &archived.ledger.file(0));
            sealed.replace(SegmentId(0)).unwrap();
            assert_eq!(sealed.sizes().cold_segments, 2);
            assert!(!io.list(&dir).unwrap().contains(&stub_name(SegmentId(0))));
            assert!(sealed.record(Seq(3)).is_ok());
        }
    });
}

#[test]
fn a_range_asks_for_what_comes_next_and_a_history_for_all_of_it() {
    sim::runtime(1).block_on(async {
        let archived = archived(&[2_000, 2_000, 1], Packing::Lz4).await;
        let io = archived.node(1);
        let sealed = open(&io, 1 << 20).unwrap();
        for id in 0..2 {
            archived.evict(&sealed, id).await.unwrap();
        }
        let segment = sealed.segments()[0].open().unwrap();
        let error = segment.records(Seq(0)..Seq(2_000)).next().unwrap().unwrap_err();
        assert!(
            error.code() == Code::Unavailable && error.cold_blocks().len() > 3,
            "{:?}",
            error.cold_blocks()
        );
        let one = segment.records(Seq(5)..Seq(6)).next().unwrap().unwrap_err();
        assert_eq!(one.cold_blocks().len(), 1);
        let mut versions = scribe_ledger::types::Versions::at_most(50, usize::MAX);
        let error = sealed.versions_below(b"key-3", Seq(4_000), &mut versions, Meter::NONE).unwrap_err();
        let blocks = error.cold_blocks();
        assert!(blocks.iter().any(|block| block.segment == SegmentId(0)), "{blocks:?}");
        assert!(blocks.iter().any(|block| block.segment == SegmentId(1)), "{blocks:?}");
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
        let (mut held, mut missing) = (Vec::new(), blocks.to_vec());
        let versions = loop {
            assert!(held.len() < 3, "records first, and then their values");
            held.push(fetch_blocks(&thaw, &missing).await.unwrap());
            let mut versions = scribe_ledger::types::Versions::at_most(50, usize::MAX);
            match sealed.versions_below(b"key-3", Seq(4_000), &mut versions, Meter::NONE) {
                Err(error) => missing = error.cold_blocks().to_vec(),
                Ok(()) => break versions,
            }
        };
        assert_eq!(versions.into_records().len(), 50);
    });
}

#[test]
fn the_disk_fails_at_every_step_of_leaving() {
    sim::runtime(2).block_on(async {
        let archived = archived(&[60, 60, 5], Packing::Lz4).await;
        let whole = archived.node(0);
        let before = whole.ops();
        let sealed = open(&whole, 0).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        let ops = whole.ops() - before;
        assert!(ops > 6, "{ops}");
        let (mut left, mut stayed) = (0, 0);
        for nth in 0..ops {
            for failure in [Failure::NotDone, Failure::Done, Failure::NoSpace, Failure::Crash] {
                for seed in 0..4 {
                    let io = archived.node(seed);
                    io.arm(Fault { op: Op::Any, nth, failure });
                    let sealed = open(&io, 0);
                    if let Ok(sealed) = &sealed {
                        let _ = archived.evict(sealed, 0).await;
                        if !io.is_down() {
                            // Whatever has failed: it goes on as it is.
                            let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
                            archived.check(sealed, &thaw).await;
                        }
                    }
                    if seed != 0 && !io.is_down() {
                        io.crash();
                    }
                    if io.is_down() {
                        io.restart()
                    } else {
                        io.kill()
                    }
                    io.disarm();
                    let sealed = open(&io, 0).unwrap();
                    let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
                    match sealed.sizes().cold_segments {
                        0 => stayed += 1,
                        _ => left += 1,
                    }
                    archived.check(&sealed, &thaw).await;
                    for id in 0..2 {
                        let again = archived.evict(&sealed, id).await;
                        assert!(again.is_ok() || again.unwrap_err().code() == Code::NotFound);
                    }
                    archived.check(&sealed, &thaw).await;
                    let names = io.list(&Path::new(DATA).join("segments")).unwrap();
                    assert_eq!(
                        names,
                        [
                            "catalog".into(),
                            stub_name(SegmentId(0)),
                            stub_name(SegmentId(1)),
                            file_name(SegmentId(2))
                        ]
                    );
                }
            }
        }
        assert!(left > 0 && stayed > left, "{left} {stayed}");
    });
}

/// A stub of twenty records, as bytes.
async fn small_stub() -> Vec<u8> {
    let archived = archived(&[20, 1], Packing::Lz4).await;
    let io = archived.node(1);
    archived.evict(&open(&io, 0).unwrap(), 0).await.unwrap();
    bytes_of(&io, &Path::new(DATA).join("segments").join(stub_name(SegmentId(0))))
}

fn open_stub(bytes: &[u8]) -> Result<Segment> {
    let (io, path) = (SimIo::new(1), Path::new("/s").join(stub_name(SegmentId(0))));
    io.create_dir_all(Path::new("/s")).unwrap();
    write(&io, &path, bytes);
    Segment::open_in(&io, Path::new("/s"), SegmentId(0), Arc::new(BlockCache::new(1 << 16)))
}

#[test]
fn a_stub_is_the_golden_one() {
    let stub = sim::runtime(1).block_on(small_stub());
    let golden = format!("{}/tests/golden/segment-stub-v1.stub", support::checkout().display());
    if std::env::var_os("GOLDEN_WRITE").is_some() {
        std::fs::write(&golden, &stub).unwrap();
    }
    let golden = std::fs::read(golden).unwrap();
    assert!(golden == stub, "the format of stubs has changed");
    let segment = open_stub(&golden).unwrap();
    segment.verify(|_| ()).unwrap();
    assert_eq!((segment.summary().records(), segment.local_bytes()), (20, golden.len() as u64));
}

#[test]
fn a_flip_of_any_byte_of_a_stub_is_found() {
    let stub = sim::runtime(1).block_on(small_stub());
    open_stub(&stub).unwrap().verify(|_| ()).unwrap();
    for at in 0..stub.len() {
        let mut bytes = stub.clone();
        bytes[at] ^= 1 << (at % 8);
        let found = open_stub(&bytes).and_then(|segment| segment.verify(|_| ()));
        assert_eq!(found.unwrap_err().damaged_segment(), Some(SegmentId(0)), "byte {at} of {}", stub.len());
    }
    for bytes in (0..stub.len()).step_by(7) {
        assert!(open_stub(&stub[..bytes]).is_err(), "{bytes} bytes");
    }
}

#[test]
fn the_disk_fails_at_every_step_of_keeping_a_copy() {
    sim::runtime(5).block_on(async {
        let archived = archived(&[300, 10], Packing::Lz4).await;
        let node = |seed| {
            let io = archived.node(seed);
            (io.clone(), open(&io, 64 << 10).unwrap())
        };
        let (io, sealed) = node(0);
        archived.evict(&sealed, 0).await.unwrap();
        let before = io.ops();
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
        archived.check(&sealed, &thaw).await;
        let ops = io.ops() - before;
        assert!(ops > 3, "{ops}");
        for nth in 0..ops {
            for failure in [Failure::NotDone, Failure::Done, Failure::NoSpace, Failure::Crash] {
                let (io, sealed) = node(nth);
                archived.evict(&sealed, 0).await.unwrap();
                io.arm(Fault { op: Op::Any, nth, failure });
                let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
                for seq in 0..300 {
                    match read(&sealed, &thaw, seq).await {
                        Ok(record) => assert_eq!(record, archived.record(seq)),
                        Err(error) => assert!(io.is_down(), "{error}"),
                    }
                }
                io.crash();
                io.restart();
                let sealed = open(&io, 64 << 10).unwrap();
                let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
                archived.check(&sealed, &thaw).await;
            }
        }
    });
}

/// A copy of the ledger is made of whole files, also where the node has no more than stubs.
#[test]
fn the_file_that_has_left_can_be_had_in_any_parts() {
    sim::runtime(3).block_on(async {
        let archived = archived(&[300, 1], Packing::Zstd(3)).await;
        let sealed = open(&archived.node(1), 0).unwrap();
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
        for is_cold in [false, true] {
            if is_cold {
                for id in 0..2 {
                    archived.evict(&sealed, id).await.unwrap();
                }
            }
            for id in 0..2 {
                let whole = archived.ledger.file(id);
                let segment = sealed.segments()[id as usize].clone();
                let end = whole.len() as u64;
                let steps = [1_000, 4_096, 16_384, 70_001, end];
                for step in steps {
                    let (mut at, mut file) = (0, Vec::new());
                    while at < end {
                        let range = at..end.min(at + step);
                        let mut held = Vec::new();
                        file.extend_from_slice(&loop {
                            match segment.open().unwrap().file_part(range.clone()) {
                                Err(error) if held.is_empty() && is_cold => {
                                    held.push(fetch_blocks(&thaw, error.cold_blocks()).await.unwrap());
                                }
                                part => break part.unwrap(),
                            }
                        });
                        at = range.end;
                    }
                    assert!(file == whole, "segment {id} in parts of {step}");
                }
                assert_eq!(segment.open().unwrap().file_part(3..3).unwrap(), "");
                let reversed = std::ops::Range { start: 5, end: 4 };
                for outside in [0..end + 1, end + 1..end + 1, u64::MAX..u64::MAX, reversed] {
                    assert_eq!(
                        segment.open().unwrap().file_part(outside).unwrap_err().code(),
                        Code::NotFound
                    );
                }
            }
        }
    });
}
