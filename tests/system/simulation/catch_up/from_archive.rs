//! Fetching where there is an archive, too: what that has is not asked of the leader, and whatever is wrong with it
//! holds nobody up.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use scribe_ledger::{
    archive::{
        DirectoryStore, Epoch, LedgerId, Manifest, Staged, Store, Tip, marks, object::packing, probe::probe,
    },
    cluster::{
        answer::{self, VitalsSource},
        vitals::Vitals,
    },
    env::{Io, OpenMode},
    error::{Code, Result},
    raft::Ahead,
    sim::{self, Failure, Fault, Op, SimClock, SimIo, SimNetwork, SimRng},
    transfer::{
        fetch::{Fetcher, Tiering},
        from_archive::FromArchive,
        log_reset::LogReset,
    },
    types::{LogId, LogIndex},
};
use support::sim::{Cable, Spoiling};

use super::{
    DATA,
    fetching::{SMALL_PARTS, leaders_disk, open},
    sealed,
};

const LEDGER: LedgerId = LedgerId([3; 16]);

fn store(disk: &SimIo) -> Arc<dyn Store> {
    Arc::new(DirectoryStore::new(Arc::new(disk.clone()), Path::new("/archive"), 1))
}

/// The first so many of a leader's segments, archived.
fn archive(leader: &SimIo, count: usize) -> SimIo {
    let disk = SimIo::new(5);
    sim::runtime(1).block_on(async {
        probe(&*store(&disk), LEDGER, &SimRng::new(1)).await.unwrap();
        let (manifest, mut tip) = (Manifest::new(store(&disk), LEDGER, Epoch::FIRST), Tip::default());
        for segment in open(leader).unwrap().segments().iter().take(count) {
            let pack = || {
                let path = Path::new("/staged.pack");
                Staged::pack(
                    Arc::new(SimIo::new(6)),
                    &segment.open().unwrap(),
                    packing(true, 0),
                    Epoch::FIRST,
                    path,
                )
            };
            manifest.add(&mut tip, segment.summary(), &[], pack).await.unwrap();
        }
    });
    disk
}

/// Fetches everything onto a disk; how often the leader was asked.
fn fetch(leader: &SimIo, archive: &SimIo, to: &SimIo) -> (Result<()>, u64) {
    fetch_with(leader, archive, to, None)
}

fn fetch_with(leader: &SimIo, archive: &SimIo, to: &SimIo, tiering: Option<Tiering>) -> (Result<()>, u64) {
    sim::runtime(1).block_on(async {
        let cables = SimNetwork::new(1, 0);
        let leaders = open(leader).unwrap();
        let vitals: Arc<VitalsSource> = Arc::new(Vitals::default);
        answer::serve(
            &cables.link(1),
            &leaders,
            &vitals,
            Weak::new(),
            Default::default(),
            Default::default(),
        );
        let counted = Arc::<Spoiling>::default();
        let network = Cable::new(cables.link(2), SimRng::new(1), &counted);
        let log_reset = LogReset::new(Arc::new(to.clone()), Path::new(DATA));
        let here = match open(to) {
            Ok(here) => here,
            Err(error) => return (Err(error), 0),
        };
        let fetcher = Fetcher::new(Arc::new(network), here, log_reset, SMALL_PARTS)
            .with_archive(Some(FromArchive::new(store(archive), Epoch::FIRST)))
            .with_tiering(tiering);
        let boundary = LogId { term: 1, index: LogIndex(1) };
        let ahead = Ahead { leader: 1, address: String::new(), boundary };
        let fetched = fetcher.fetch_all(&ahead, &mut 0).await;
        (fetched, counted.fetched.load(Relaxed))
    })
}

/// What is there when everything has been fetched is what the leader has; how often he was asked.
#[track_caller]
fn brings_all(leader: &SimIo, archive: &SimIo, what: &str) -> u64 {
    let disk = SimIo::new(9);
    let (fetched, asked) = fetch(leader, archive, &disk);
    fetched.unwrap_or_else(|error| panic!("{what}: {error}"));
    disk.crash();
    disk.restart();
    assert_eq!(sealed(&disk).unwrap(), sealed(leader).unwrap(), "{what}");
    asked
}

/// What there is, and that there is no more.
const LISTS: u64 = 2;

#[test]
fn what_is_archived_is_not_asked_of_the_leader() {
    let leader = leaders_disk();
    let count = sealed(&leader).unwrap().len();
    assert_eq!(brings_all(&leader, &archive(&leader, count), "all of it"), LISTS);
    let all = brings_all(&leader, &SimIo::new(1), "no archive");
    let half = brings_all(&leader, &archive(&leader, 2), "half of it");
    assert!(LISTS < half && half < all, "{half} of {all}");
    // The archive of another epoch, or ledger, has nothing to give either.
    let others = SimIo::new(2);
    sim::runtime(1).block_on(probe(&*store(&others), LedgerId([4; 16]), &SimRng::new(1))).unwrap();
    assert_eq!(brings_all(&leader, &others, "another ledger's"), all);
}

fn files(disk: &SimIo, dir: &str) -> Vec<PathBuf> {
    let dir = Path::new("/archive/epoch-0000000001").join(dir);
    disk.list(&dir).unwrap().iter().map(|name| dir.join(name)).collect()
}

#[test]
fn a_damaged_archive_is_passed_over() {
    let leader = leaders_disk();
    let count = sealed(&leader).unwrap().len();
    let mut passed_over = 0;
    for seed in 0..60 {
        let (disk, rng) = (archive(&leader, count), SimRng::new(seed));
        let dir = if seed % 3 == 0 { "manifest" } else { "segments" };
        let paths = files(&disk, dir);
        let path = &paths[rng.below(paths.len() as u64) as usize];
        let bytes = disk.open(path, OpenMode::Read).unwrap().len().unwrap();
        disk.flip_bit(path, rng.below(bytes), (seed % 8) as u8).unwrap();
        passed_over += u64::from(brings_all(&leader, &disk, &format!("seed {seed}")) > LISTS);
    }
    assert!(passed_over > 40, "{passed_over}");
}

#[test]
fn nothing_half_is_in_place_when_the_own_disk_fails() {
    let leader = leaders_disk();
    let count = sealed(&leader).unwrap().len();
    let disk = archive(&leader, count);
    let right = sealed(&leader).unwrap();
    let mut broken_off = 0;
    for nth in 0..60 {
        for failure in [Failure::NotDone, Failure::Done, Failure::Crash] {
            let own = SimIo::new(nth);
            own.arm(Fault { op: Op::Any, nth, failure });
            broken_off += u64::from(fetch(&leader, &disk, &own).0.is_err());
            own.disarm();
            own.crash();
            own.restart();
            let here = sealed(&own).unwrap();
            assert_eq!(here, right[..here.len()], "{failure:?} at {nth}");
            fetch(&leader, &disk, &own).0.unwrap();
            assert_eq!(sealed(&own).unwrap(), right, "{failure:?} at {nth}");
        }
    }
    assert!(broken_off > 40, "{broken_off}");
}

/// Node 2 keeps as little as it can of what is older than `age_min`.
fn tiering(age_min: Duration) -> Option<Tiering> {
    Tiering { node: 2, local_bytes_max: 1, age_min, clock: Arc::new(SimClock::new(0)) }.into()
}

/// A leader's disk, and the first so many of its segments in an archive that it has marked.
fn marked(count: usize) -> (SimIo, SimIo) {
    let leader = leaders_disk();
    let archive = archive(&leader, count);
    assert!(sim::runtime(1).block_on(marks::mark(&*store(&archive), LEDGER, 1)).unwrap());
    (leader, archive)
}

/// The digest of each segment on a disk, verified, and whether it is a stub.
fn kept(disk: &SimIo) -> Vec<([u8; 32], bool)> {
    let segments = open(disk).unwrap().segments();
    segments.iter().for_each(|segment| segment.open().unwrap().verify(|_| ()).unwrap());
    segments.iter().map(|segment| (segment.summary().digest, segment.stub().is_some())).collect()
}

/// The leader's segments, of which the first so many are stubs.
fn with_stubs(leader: &SimIo, stubs: usize) -> Vec<([u8; 32], bool)> {
    sealed(leader).unwrap().into_iter().enumerate().map(|(at, digest)| (digest, at < stubs)).collect()
}

#[test]
fn only_old_segments_of_a_shared_archive_arrive_as_stubs() {
    let (leader, two) = marked(2);
    let count = sealed(&leader).unwrap().len();
    let (all, private) = (marked(count).1, archive(&leader, count));
    for (archive, age_min, stubs) in [
        (&all, Duration::ZERO, count - 1),
        (&two, Duration::ZERO, 2),
        (&all, Duration::MAX, 0),
        (&private, Duration::ZERO, 0),
    ] {
        let own = SimIo::new(9);
        fetch_with(&leader, archive, &own, tiering(age_min)).0.unwrap();
        assert_eq!(kept(&own), with_stubs(&leader, stubs));
    }
    sim::runtime(1).block_on(async {
        let id = marks::store_id(&*store(&all), LEDGER).await.unwrap().unwrap();
        marks::check(&*store(&all), LEDGER, id, 2).await.unwrap();
    });
}

#[test]
fn a_disk_that_is_too_small_for_files_is_refused_at_once_and_takes_stubs() {
    let (leader, archive) = marked(usize::MAX);
    let own = SimIo::new(9);
    own.set_capacity(Some(open(&leader).unwrap().sizes().local_bytes - 1));
    let (refused, asked) = fetch(&leader, &archive, &own);
    let error = refused.unwrap_err();
    assert!(error.code() == Code::DiskFull && error.message().contains("local_bytes_max"), "{error}");
    assert_eq!((asked, kept(&own).len()), (1, 0));
    fetch_with(&leader, &archive, &own, tiering(Duration::ZERO)).0.unwrap();
    assert_eq!(kept(&own), with_stubs(&leader, sealed(&leader).unwrap().len() - 1));
}

#[test]
fn no_stub_stands_for_a_damaged_object() {
    let (leader, archive) = marked(usize::MAX);
    archive.flip_bit(&files(&archive, "segments")[0], 200, 1).unwrap();
    let own = SimIo::new(9);
    fetch_with(&leader, &archive, &own, tiering(Duration::ZERO)).0.unwrap();
    let mut right = with_stubs(&leader, sealed(&leader).unwrap().len() - 1);
    right[0].1 = false;
    assert_eq!(kept(&own), right);
}

#[test]
fn a_power_cut_leaves_whole_stubs_and_fetching_goes_on_behind_them() {
    let (leader, archive) = marked(usize::MAX);
    let right = with_stubs(&leader, sealed(&leader).unwrap().len() - 1);
    let whole = SimIo::new(0);
    fetch_with(&leader, &archive, &whole, tiering(Duration::ZERO)).0.unwrap();
    for nth in 0..whole.ops() {
        let own = SimIo::new(nth);
        own.arm(Fault { op: Op::Any, nth, failure: Failure::Crash });
        let _ = fetch_with(&leader, &archive, &own, tiering(Duration::ZERO));
        own.disarm();
        own.crash();
        own.restart();
        let here = kept(&own);
        assert_eq!(here, right[..here.len()], "at {nth}");
        fetch_with(&leader, &archive, &own, tiering(Duration::ZERO)).0.unwrap();
        assert_eq!(kept(&own), right, "at {nth}");
    }
}
