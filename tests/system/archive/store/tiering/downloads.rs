//! Downloads of cold blocks from a store that lies, stands still or is away.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use scribe_ledger::{
    archive::{
        StoreError, Trouble, layout,
        name::Name,
        store::{Body, Object, Page, Put, Result as StoreResult, Swap, Version},
    },
    memory::Limit,
    quota::Holder,
};
use tokio::time::{Instant, timeout};

use super::{super::ledger::ledger_with, *};

impl Archived {
    /// A node that keeps no copies, whose first segment has left for a store that may fail.
    async fn without_cache(&self) -> (Arc<Sealed>, Arc<Spoiling>, RemoteBlocks) {
        let sealed = open(&self.node(1), 0).unwrap();
        self.evict(&sealed, 0).await.unwrap();
        let store = Spoiling::of(self);
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(store.clone()));
        (sealed, store, thaw)
    }
}

/// How long a store's client waits for an answer that never comes.
const HANGS: Duration = Duration::from_secs(30);

/// A store whose answers to reads of ranges are not what they were, some of the time.
#[derive(Debug)]
struct Spoiling {
    store: Arc<dyn Store>,
    /// So many answers are spoiled.
    spoils: AtomicU64,
    /// So many are not given.
    away: AtomicU64,
    /// So many find no object.
    misses: AtomicU64,
    /// So many come to nothing after [`HANGS`].
    hangs: AtomicU64,
    asked: AtomicU64,
}

impl Spoiling {
    fn of(archived: &Archived) -> Arc<Self> {
        let [spoils, away, misses, hangs, asked] = Default::default();
        Arc::new(Self { store: archived.store.clone(), spoils, away, misses, hangs, asked })
    }
}

impl Store for Spoiling {
    fn place(&self) -> &str {
        self.store.place()
    }

    fn put_once<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, StoreResult<Put>> {
        self.store.put_once(name, body)
    }

    fn put_again<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, StoreResult<()>> {
        self.store.put_again(name, body)
    }

    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, StoreResult<Object>> {
        self.store.get(name)
    }

    fn get_range<'a>(&'a self, name: &'a Name, offset: u64, bytes: u32) -> BoxFuture<'a, StoreResult<Bytes>> {
        let takes = |left: u64| left.checked_sub(1);
        Box::pin(async move {
            self.asked.fetch_add(1, Relaxed);
            tokio::task::yield_now().await;
            if self.away.fetch_update(Relaxed, Relaxed, takes).is_ok() {
                return Err(StoreError::new(Trouble::Away, "it does not answer"));
            }
            if self.misses.fetch_update(Relaxed, Relaxed, takes).is_ok() {
                return Err(StoreError::new(Trouble::NotFound, "nothing is mounted"));
            }
            if self.hangs.fetch_update(Relaxed, Relaxed, takes).is_ok() {
                tokio::time::sleep(HANGS).await;
                return Err(StoreError::new(Trouble::Away, "it stands still"));
            }
            let mut range = self.store.get_range(name, offset, bytes).await?.to_vec();
            if self.spoils.fetch_update(Relaxed, Relaxed, takes).is_ok() {
                range[bytes as usize / 2] ^= 1;
            }
            Ok(range.into())
        })
    }

    fn head<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, StoreResult<u64>> {
        self.store.head(name)
    }

    fn list<'a>(&'a self, dir: &'a str, after: Option<&'a str>) -> BoxFuture<'a, StoreResult<Page>> {
        self.store.list(dir, after)
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        expected: Option<&'a Version>,
        bytes: Bytes,
    ) -> BoxFuture<'a, StoreResult<Swap>> {
        self.store.compare_and_set(name, expected, bytes)
    }
}

#[test]
fn a_store_that_lies_or_is_away_is_an_error_that_says_so_and_nothing_else_is() {
    sim::runtime(3).block_on(async {
        let archived = archived(&[300, 300, 10], Packing::Lz4).await;
        let io = archived.node(1);
        let sealed = open(&io, 1 << 20).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        let store = Spoiling::of(&archived);
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(store.clone()));
        // Once: it is fetched again, and nobody notices.
        store.spoils.store(1, Relaxed);
        assert_eq!(read(&sealed, &thaw, 1).await.unwrap(), archived.record(1));
        assert_eq!(thaw.downloads().errors, 1);
        // Twice, or not there.
        let away = |error: Error, says: &str| {
            assert_eq!(error.code(), Code::Unavailable);
            assert!(error.message().contains(archived.objects[0].name().as_str()), "{error}");
            assert!(error.message().contains("/archive") && error.message().contains(says), "{error}");
            assert!(error.retry_delay().is_some());
        };
        store.spoils.store(2, Relaxed);
        away(read(&sealed, &thaw, 290).await.unwrap_err(), "a block");
        store.away.store(1, Relaxed);
        away(read(&sealed, &thaw, 290).await.unwrap_err(), "it does not answer");
        let object = Path::new("/archive").join(archived.objects[0].name().as_str());
        let bytes = bytes_of(&archived.disk, &object);
        archived.disk.remove(&object).unwrap();
        away(read(&sealed, &thaw, 290).await.unwrap_err(), "");
        // What is not cold, and what has been fetched, can be read all the time.
        for seq in [1, 300, 599, 605] {
            assert_eq!(read(&sealed, &thaw, seq).await.unwrap(), archived.record(seq));
        }
        let nowhere =
            RemoteBlocks::new(sealed.clone(), Err(StoreError::new(Trouble::Denied, "no archive here")));
        let error = read(&sealed, &nowhere, 290).await.unwrap_err();
        assert!(error.code() == Code::Unavailable && error.message().contains("no archive here"), "{error}");
        write(&archived.disk, &object, &bytes);
        archived.check(&sealed, &thaw).await;
    });
}

#[test]
fn a_request_that_stands_still_holds_nobody_up_and_a_store_that_does_is_said() {
    sim::runtime(6).block_on(async {
        let archived = archived(&[300, 10], Packing::Lz4).await;
        let (sealed, store, thaw) = archived.without_cache().await;
        let within = Duration::from_secs(5);
        store.hangs.store(1, Relaxed);
        let began = Instant::now();
        assert_eq!(read(&sealed, &thaw, 1).await.unwrap(), archived.record(1));
        assert!(began.elapsed() < within && store.asked.load(Relaxed) == 2, "{:?}", began.elapsed());
        // The second one fails at once: the first may still come, and nothing is asked for a third time.
        store.hangs.store(1, Relaxed);
        let last = store.clone();
        let spoil = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            last.away.store(1, Relaxed);
        };
        let (failed, ()) = futures_util::join!(read(&sealed, &thaw, 1), spoil);
        assert!(failed.unwrap_err().message().contains("timed out reading"));
        assert_eq!(store.asked.load(Relaxed), 4);
        tokio::time::sleep(HANGS).await;
        assert_eq!(read(&sealed, &thaw, 1).await.unwrap(), archived.record(1));
        // All of them: whoever asks is told in time, and what is under way is asked for by nobody else.
        let before = store.asked.load(Relaxed);
        store.hangs.store(u64::MAX, Relaxed);
        let began = Instant::now();
        for error in join_all((0..40).map(|_| read(&sealed, &thaw, 1))).await {
            let error = error.unwrap_err();
            assert!(error.code() == Code::Unavailable && error.retry_delay().is_some(), "{error}");
            assert!(error.message().contains("timed out reading"), "{error}");
        }
        assert!(began.elapsed() < 3 * within && store.asked.load(Relaxed) == before + 2);
        store.hangs.store(0, Relaxed);
        tokio::time::sleep(2 * HANGS).await;
        archived.check(&sealed, &thaw).await;
    });
}

#[test]
fn a_store_that_is_away_is_left_alone_and_asked_again_now_and_then() {
    sim::runtime(7).block_on(async {
        let archived = archived(&[2_000, 10], Packing::Lz4).await;
        let (sealed, store, thaw) = archived.without_cache().await;
        // A record of each of some blocks.
        let block_of = |seq: &u64| sealed.record(Seq(*seq)).unwrap_err().cold_blocks().to_vec();
        let mut numbers: Vec<u64> = (0..2_000).collect();
        numbers.dedup_by_key(|seq| block_of(seq));
        assert!(numbers.len() > 3, "{numbers:?}");
        // What each read found, and how long that took.
        let reads = || {
            join_all(numbers.iter().map(async |seq| {
                let began = Instant::now();
                (read(&sealed, &thaw, *seq).await, began.elapsed())
            }))
        };
        let waited = |reads: Vec<(Result<Record>, Duration)>| {
            let errors = reads.iter().map(|(read, _)| read.as_ref().unwrap_err());
            for error in errors {
                assert!(error.code() == Code::Unavailable && error.retry_delay().is_some(), "{error}");
            }
            reads.iter().filter(|(_, took)| *took > Duration::from_secs(1)).count()
        };
        store.hangs.store(u64::MAX, Relaxed);
        assert_eq!(waited(reads().await), numbers.len());
        // They are over when the store's client has given them up.
        tokio::time::sleep(2 * HANGS).await;
        for _ in 0..10 {
            let asked = store.asked.load(Relaxed);
            assert!(waited(reads().await) <= 1, "one finds out");
            // It is made once more where it stands still.
            assert!(store.asked.load(Relaxed) <= asked + 2);
            assert!(thaw.trouble().is_some());
        }
        store.hangs.store(0, Relaxed);
        tokio::time::sleep(2 * HANGS).await;
        // Whoever comes first finds that it is back.
        assert_eq!(read(&sealed, &thaw, 1_900).await.unwrap(), archived.record(1_900));
        assert!(thaw.trouble().is_none());
        for (seq, (record, _)) in numbers.iter().zip(reads().await) {
            assert_eq!(record.unwrap(), archived.record(*seq));
        }
    });
}

#[test]
fn an_archive_that_comes_back_during_a_read_has_lost_nothing() {
    sim::runtime(4).block_on(async {
        let archived = archived(&[300, 10], Packing::Lz4).await;
        let sealed = open(&archived.node(1), 1 << 20).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        write(&archived.disk, &Path::new("/archive").join(layout::marker().as_str()), b"{}");
        let store = Spoiling::of(&archived);
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(store.clone()));
        store.misses.store(1, Relaxed);
        assert_eq!(read(&sealed, &thaw, 1).await.unwrap(), archived.record(1));
        store.misses.store(2, Relaxed);
        assert!(read(&sealed, &thaw, 290).await.unwrap_err().damaged_segment().is_some());
    });
}

#[test]
fn readers_of_one_block_share_a_download_and_the_next_needs_none() {
    sim::runtime(4).block_on(async {
        let archived = archived(&[300, 10], Packing::Lz4).await;
        let io = archived.node(1);
        let sealed = open(&io, 1 << 20).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        let store = Spoiling::of(&archived);
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(store.clone()));
        let all = join_all((0..50).map(|_| read(&sealed, &thaw, 1))).await;
        assert!(all.into_iter().all(|record| record.unwrap() == archived.record(1)));
        assert_eq!(store.asked.load(Relaxed), 1);
        assert_eq!(read(&sealed, &thaw, 2).await.unwrap(), archived.record(2));
        assert_eq!((store.asked.load(Relaxed), thaw.downloads().downloads), (1, 1));
        assert!(sealed.cold().sizes().hits > 0 && sealed.cold().sizes().bytes > 0);
        // A copy that the disk has spoiled is fetched again.
        let cache = Path::new(DATA).join("cold.cache");
        io.flip_bit(&cache, 100, 3).unwrap();
        assert_eq!(read(&sealed, &thaw, 2).await.unwrap(), archived.record(2));
        assert_eq!(store.asked.load(Relaxed), 2);
    });
}

#[test]
fn a_lost_block_names_its_positions_and_costs_no_others() {
    sim::runtime(8).block_on(async {
        let archived = archived(&[2_000, 10], Packing::Lz4).await;
        let (sealed, _, thaw) = archived.without_cache().await;
        let block_of = |seq: u64| sealed.record(Seq(seq)).unwrap_err().cold_blocks()[0];
        let [before, lost, after] = [0, 1_000, 1_999].map(block_of);
        let positions: Vec<_> = (0..2_000).filter(|seq| block_of(*seq) == lost).collect();
        let place = sealed.segments()[0].open().unwrap().cold_place(lost.block).unwrap();
        let object = Path::new("/archive").join(archived.objects[0].name().as_str());
        archived.disk.flip_bit(&object, place.start.midpoint(place.end), 1).unwrap();
        for _ in 0..5 {
            let error = fetch_blocks(&thaw, &[lost, after]).await.unwrap_err();
            assert_eq!(error.damaged_segment(), Some(SegmentId(0)));
            let named = format!("positions {} to {}", positions[0], positions[positions.len() - 1]);
            assert!(error.message().contains(&named), "{named}: {error}");
        }
        let _pins = fetch_blocks(&thaw, &[before, lost, after]).await.unwrap();
        assert!([before, after].iter().all(|block| sealed.cold().held(*block).is_some()));
    });
}

/// Each reader pins more than half of the memory, a little at a time, and the first more than all of it.
#[test]
fn readers_that_need_more_memory_than_there_is_wait_neither_for_themselves_nor_for_each_other() {
    sim::runtime(9).block_on(async {
        let archived =
            archive(ledger_with(&[1_500, 10], |_, _| Some((b"key".into(), vec![7; 16 << 10]))), Packing::Lz4)
                .await;
        let sealed = open(&archived.node(1), 0).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        let thaw = RemoteBlocks::within(Limit(1), sealed.clone(), Ok(Spoiling::of(&archived)));
        let segment = sealed.segments()[0].open().unwrap();
        let blocks = (0..).take_while(|block| segment.block_bytes(*block).is_some());
        let blocks = blocks.filter(|block| segment.cold_place(*block).is_some());
        let blocks: Vec<_> = blocks.map(|block| ColdBlock { segment: SegmentId(0), block }).collect();
        let bytes: u32 = blocks.iter().filter_map(|block| segment.block_bytes(block.block)).sum();
        assert!(bytes > 20 << 20, "{bytes}");
        let (first, second) = blocks.split_at(blocks.len() / 2);
        let began = Instant::now();
        join_all([&blocks[..], first, second].map(async |wanted| {
            let mut pins = PinnedBlocks::default();
            let is_missing = |block: &&ColdBlock| sealed.cold().held(**block).is_none();
            while let next @ [_, ..] =
                &wanted.iter().filter(is_missing).take(64).copied().collect::<Vec<_>>()[..]
            {
                thaw.fetch_more(&mut pins, next).await.unwrap();
            }
        }))
        .await;
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    });
}

/// A segment of 24 MB that has left a node with the lowest memory limit: its store, its blocks, and the downloads of two keys.
async fn for_two_keys() -> (Arc<Spoiling>, Vec<ColdBlock>, [RemoteBlocks; 2]) {
    let ledger = ledger_with(&[1_500, 10], |_, _| Some((b"key".into(), vec![7; 16 << 10])));
    let archived = archive(ledger, Packing::Lz4).await;
    let sealed = open(&archived.node(1), 0).unwrap();
    archived.evict(&sealed, 0).await.unwrap();
    let mut blocks =
        Vec::from_iter((0..1_500).map(|seq| sealed.record(Seq(seq)).unwrap_err().cold_blocks()[0]));
    blocks.dedup();
    let store = Spoiling::of(&archived);
    let remote = RemoteBlocks::within(Limit(1), sealed, Ok(store.clone()));
    (store, blocks, ["flood", "other"].map(|name| remote.clone().held_by(Holder::named(name))))
}

#[test]
fn a_key_whose_downloads_stand_still_holds_up_no_other_even_for_the_same_block() {
    sim::runtime(12).block_on(async {
        let (store, blocks, [flood, other]) = for_two_keys().await;
        store.hangs.store(u64::MAX, Relaxed);
        let mut flooding =
            Box::pin(join_all(blocks[..32].chunks(1).map(|block| fetch_blocks(&flood, block))));
        assert!(timeout(Duration::from_secs(1), &mut flooding).await.is_err());
        assert_eq!(store.asked.load(Relaxed), 4, "half of the slots");
        store.hangs.store(0, Relaxed);
        for block in [blocks[40], blocks[31]] {
            timeout(Duration::from_millis(100), fetch_blocks(&other, &[block])).await.unwrap().unwrap();
        }
    });
}

#[test]
fn a_key_that_pins_all_it_can_leaves_memory_to_another() {
    sim::runtime(13).block_on(async {
        let (_store, blocks, [flood, other]) = for_two_keys().await;
        let (mut pinned, (first, last)) = (Vec::new(), blocks.split_at(blocks.len() - 8));
        let refusal = loop {
            match fetch_blocks(&flood, &first[pinned.len()..=pinned.len()]).await {
                Ok(pins) => pinned.push(pins),
                Err(error) => break error,
            }
        };
        assert_eq!(refusal.code(), Code::Overloaded);
        timeout(Duration::from_millis(100), fetch_blocks(&other, last)).await.unwrap().unwrap();
    });
}

#[test]
fn blocks_between_the_wanted_ones_are_not_downloaded_again() {
    sim::runtime(11).block_on(async {
        let archived =
            archive(ledger_with(&[300, 10], |_, _| Some((b"key".into(), vec![7; 900]))), Packing::Lz4).await;
        let sealed = open(&archived.node(1), 1 << 30).unwrap();
        archived.evict(&sealed, 0).await.unwrap();
        let thaw = RemoteBlocks::new(sealed.clone(), Ok(archived.store.clone()));
        let ends = [0, 299].map(|seq| sealed.record(Seq(seq)).unwrap_err().cold_blocks()[0]);
        fetch_blocks(&thaw, &ends).await.unwrap();
        assert_eq!(sealed.record(Seq(150)).unwrap(), Some(archived.record(150)));
    });
}

/// A stream of a version 1 segment that took turns with others was read with a request for each block.
#[test]
fn scattered_positions_of_a_walk_are_fetched_together() {
    sim::runtime(10).block_on(async {
        let archived =
            archive(ledger_with(&[2_000, 10], |_, _| Some((b"key".into(), vec![7; 900]))), Packing::Lz4)
                .await;
        let (sealed, store, thaw) = archived.without_cache().await;
        let positions = || (0..2_000).step_by(100).map(Seq);
        let error =
            sealed.segments()[0].open().unwrap().ahead_at(positions(), sealed.record(Seq(0)).unwrap_err());
        let _pins = fetch_blocks(&thaw, error.cold_blocks()).await.unwrap();
        assert!(error.cold_blocks().iter().all(|block| sealed.cold().held(*block).is_some()));
        assert!(error.cold_blocks().len() > 3 && store.asked.load(Relaxed) == 1);
    });
}
