//! Deleting a segment's earlier editions: success means that the store holds none, whatever it answers on the way.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use hyper::Method;
use scribe_ledger::{
    Result,
    archive::{
        DirectoryStore, Entry, Epoch, LedgerId, Manifest, Staged, Store, Tip,
        fence::{self, Claim},
        fetched, layout,
        manifest::DeletionCache,
        name::Name,
        store::Put,
    },
    env::{File, Io, OpenMode},
    error::Code,
    segment::{BlockCache, Idempotency, Packing, Segment, ToRemove},
    sim::{self, SimIo},
    types::{SegmentId, Seq},
};

use super::{
    carrying::begin,
    ledger::{LEDGER, Ledger, ledger},
    objects::add_all,
    simulated_directory,
    verifying::archive,
};
use crate::s3_server::{Fault, Habit, Server, VersionList};

const FILTER: [u8; 32] = [1; 32];

/// An archive, and the leader that erases from it.
struct Leader {
    ledger: Ledger,
    manifest: Manifest,
    claim: Claim,
    cache: DeletionCache,
}

impl Leader {
    async fn of(store: Arc<dyn Store>, records: &[u64]) -> Self {
        let (ledger, claim) = (ledger(records), Claim { epoch: Epoch::FIRST, cluster: LEDGER });
        archive(store.clone(), &ledger).await;
        fence::claim(&*store, claim).await.unwrap();
        Self {
            ledger,
            manifest: Manifest::new(store, LEDGER, claim.epoch),
            claim,
            cache: DeletionCache::default(),
        }
    }

    /// The leader of a cluster that was restored into epoch 2.
    async fn restored(store: Arc<dyn Store>, records: &[u64]) -> Self {
        let (ledger, claim) = (ledger(records), Claim { epoch: Epoch(2), cluster: LedgerId([7; 16]) });
        begin(store.clone(), claim.epoch, &ledger).await.unwrap();
        let manifest = Manifest::new(store, LEDGER, claim.epoch);
        let mut tip = manifest.follow(Tip::default(), |_| Ok(())).await.unwrap();
        add_all(&manifest, &ledger, &mut tip).await.unwrap();
        Self { ledger, manifest, claim, cache: DeletionCache::default() }
    }

    async fn entry(&self, id: u64) -> Entry {
        self.manifest.entry(SegmentId(id)).await.unwrap().unwrap()
    }

    /// Uploads the edition that lacks a segment's first `count` values. Gives the name of the object before.
    async fn erase(&self, id: u64, count: u64) -> Name {
        let (old, segment) = (self.entry(id).await, &self.ledger.segments[id as usize]);
        let mut records = ToRemove::default();
        records.erased.extend((0..count).map(|at| (Seq(old.first_seq.0 + at), 99)));
        let file = fetched::spool(|mut out| {
            segment.write_edition(&records, &BTreeSet::new(), Idempotency::Keep, &mut out)
        })
        .unwrap();
        let edition = Segment::from_file(file, segment.path(), BlockCache::scratch()).unwrap();
        let staged = Staged::without_file(Arc::new(edition), Packing::None, self.claim.epoch).unwrap();
        self.manifest.upload_edition(self.claim, &staged).await.unwrap();
        self.manifest.swap_entry(self.claim, &old, *staged.object()).await.unwrap();
        old.object.name()
    }

    async fn delete_earlier(&self, id: u64, edition: u32) -> Result<()> {
        self.manifest.delete_earlier(self.claim, &self.entry(id).await, edition, &FILTER, &self.cache).await
    }

    /// The same leader after a restart, which has forgotten what the store answered.
    fn restart(&mut self, server: &Server) {
        self.manifest = Manifest::new(Arc::new(server.store()), LEDGER, self.claim.epoch);
        self.cache = DeletionCache::default();
    }
}

async fn bucket(keeps_versions: bool, list: VersionList) -> (Server, Leader) {
    let server = Server::start().await;
    server.lists_versions(list);
    if keeps_versions {
        server.keep_versions();
    }
    let leader = Leader::of(Arc::new(server.store()), &[3]).await;
    (server, leader)
}

#[track_caller]
fn fails_with(result: Result<()>, text: &str) {
    let error = result.unwrap_err();
    assert!(error.message().contains(text), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_without_versions_is_cleared_however_it_lists_them() {
    for list in
        [VersionList::NotImplemented, VersionList::Empty, VersionList::Whole, VersionList::Generations]
    {
        let (server, leader) = bucket(false, list).await;
        let old = leader.erase(0, 1).await;
        leader.delete_earlier(0, 1).await.unwrap();
        assert!(!server.holds(old.as_str()), "{list:?}");
        assert!(server.holds(leader.entry(0).await.object.name().as_str()), "{list:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_version_of_old_objects_and_filters_is_deleted() {
    let (server, leader) = bucket(true, VersionList::Whole).await;
    let filters = [[2; 32], FILTER].map(|digest| layout::search_filter(SegmentId(0), &digest, 1));
    for filter in filters.iter().chain(&filters) {
        leader.manifest.store().put_again(filter, Bytes::from_static(b"filter").into()).await.unwrap();
    }
    let (hidden, live) = (leader.erase(0, 1).await, leader.erase(0, 2).await);
    server.delete_plainly(hidden.as_str());
    leader.delete_earlier(0, 2).await.unwrap();
    let [old_filter, filter] = filters;
    assert_eq!(
        [hidden, live, old_filter, filter].map(|name| server.holds(name.as_str())),
        [false, false, false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_does_not_list_its_versions_is_never_called_clear() {
    for list in [VersionList::NotImplemented, VersionList::Empty] {
        for is_older_than_versioning in [false, true] {
            let (server, mut leader) = bucket(!is_older_than_versioning, list).await;
            server.keep_versions();
            let (live, hidden) = (leader.erase(0, 1).await, leader.erase(0, 2).await);
            server.delete_plainly(hidden.as_str());
            for _ in 0..2 {
                fails_with(
                    leader.delete_earlier(0, 2).await,
                    "keeps versions of objects but does not list them",
                );
                assert_eq!((server.holds(live.as_str()), server.holds(hidden.as_str())), (false, true));
                leader.restart(&server);
            }
            server.lists_versions(VersionList::Whole);
            leader.delete_earlier(0, 2).await.unwrap();
            assert!(!server.holds(hidden.as_str()));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_404_to_a_delete_and_to_a_read_is_no_proof() {
    for habit in [None, Some(Habit::ListsNothingFirst)] {
        let (server, leader) = bucket(false, VersionList::NotImplemented).await;
        let (old, store) = (leader.erase(0, 1).await, leader.manifest.store());
        habit.into_iter().for_each(|habit| server.begins(habit));
        for methods in [&[Method::DELETE, Method::HEAD][..], &[Method::DELETE]] {
            server.revive();
            methods.iter().for_each(|method| server.arm(method.clone(), Fault::Error(404, "NoSuchKey"), 1));
            fails_with(store.destroy(&old).await.map_err(Into::into), "is still in");
        }
        leader.delete_earlier(0, 1).await.unwrap();
        assert!(!server.holds(old.as_str()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_delete_blames_object_lock_only_where_that_may_be_the_cause() {
    let (server, leader) = bucket(false, VersionList::NotImplemented).await;
    let (old, store) = (leader.erase(0, 1).await, leader.manifest.store());
    for (status, code, says) in [
        (403, "AccessDenied", "Object Lock"),
        (400, "ExpiredToken", "expired credentials"),
        (403, "InvalidAccessKeyId", "expired credentials"),
        (400, "AuthorizationHeaderMalformed", "wrong region"),
        (400, "InvalidRequest", "rejected the request"),
        (403, "RetentionPolicyNotMet", "write-once"),
        (409, "ObjectLockedByBucketPolicy", "write-once"),
    ] {
        server.arm(Method::DELETE, Fault::Error(status, code), u64::MAX);
        let error = store.destroy(&old).await.unwrap_err().to_string();
        assert!(error.contains(says) && error.contains("Object Lock") == (says == "Object Lock"), "{error}");
        server.revive();
    }
    server.begins(Habit::ProtectsAsMinio);
    fails_with(store.destroy(&old).await.map_err(Into::into), "under Object Lock");
}

#[tokio::test(flavor = "multi_thread")]
async fn noncurrent_generations_are_named_until_they_are_gone() {
    let (server, leader) = bucket(true, VersionList::Generations).await;
    let old = leader.erase(0, 1).await;
    for _ in 0..2 {
        fails_with(leader.delete_earlier(0, 1).await, "as Google Cloud Storage does");
    }
    server.delete_versions(old.as_str());
    leader.delete_earlier(0, 1).await.unwrap();
}

/// The operator has deleted what only epoch 1 had, but without the ids of the versions.
#[tokio::test(flavor = "multi_thread")]
async fn hidden_versions_of_a_forked_epoch_are_named_until_they_are_gone() {
    let server = Server::start().await;
    server.keep_versions();
    server.lists_versions(VersionList::Whole);
    let forked = Leader::of(Arc::new(server.store()), &[3, 3]).await.entry(1).await.object.name();
    let leader = Leader::restored(Arc::new(server.store()), &[3, 2]).await;
    server.delete_plainly(forked.as_str());
    server.delete_plainly(layout::entry(Epoch::FIRST, SegmentId(1)).as_str());
    let old = leader.erase(1, 1).await;

    let error = leader.delete_earlier(1, 1).await.unwrap_err();
    assert_eq!(error.code(), Code::Conflict, "{error}");
    assert!(
        error.message().contains(forked.as_str()) && error.message().ends_with("each version by its id)"),
        "{error}"
    );
    assert_eq!((server.holds(old.as_str()), server.holds(forked.as_str())), (false, true));
    server.delete_versions(forked.as_str());
    leader.delete_earlier(1, 1).await.unwrap();
}

fn path(name: &Name) -> PathBuf {
    Path::new("/archive").join(name.as_str())
}

#[tokio::test]
async fn unfinished_files_of_every_writer_and_epoch_go_for_good() {
    let disk = SimIo::new(1);
    Leader::of(simulated_directory(&disk), &[3]).await;
    let leader = Leader::restored(simulated_directory(&disk), &[3]).await;
    leader.erase(0, 1).await;
    let dirs = [layout::segments(Epoch::FIRST), layout::segments(Epoch(2)), layout::SEARCH_FILTERS.into()]
        .map(|dir| Path::new("/archive").join(dir));
    for dir in &dirs {
        for last in [".tmp-1-77", ".tmp-9-0", ".tmp-of-another-program"] {
            disk.open(&dir.join(last), OpenMode::Buffered).unwrap().sync().unwrap();
        }
        disk.sync_dir(dir).unwrap();
    }
    leader.delete_earlier(0, 1).await.unwrap();
    disk.crash();
    disk.restart();
    for dir in &dirs {
        let mut left = disk.list(dir).unwrap();
        left.retain(|last| last.starts_with('.'));
        assert_eq!(left, [".tmp-of-another-program"], "{}", dir.display());
    }
}

/// A disk that counts listings, and on which another node deletes unfinished files just before they get their names.
#[derive(Debug)]
struct SharedDisk {
    disk: SimIo,
    listings: AtomicU64,
    /// How many more files are deleted.
    sweeps: AtomicU64,
}

impl SharedDisk {
    fn with_store() -> (Arc<Self>, Arc<dyn Store>) {
        let disk = Arc::new(Self { disk: SimIo::new(1), listings: 0.into(), sweeps: 0.into() });
        (disk.clone(), Arc::new(DirectoryStore::new(disk, Path::new("/archive"), 2)))
    }

    fn sweep(&self) {
        if self.sweeps.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            simulated_directory(&self.disk).remove_all_unfinished("dir").unwrap();
        }
    }
}

impl Io for SharedDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.listings.fetch_add(1, Relaxed);
        self.disk.list(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.sweep();
        self.disk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.sweep();
        self.disk.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.disk.free_bytes(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(path)
    }
}

#[tokio::test]
async fn an_upload_whose_unfinished_file_is_deleted_succeeds() {
    let ((disk, store), name) = (SharedDisk::with_store(), Name::within("dir", "a.x"));
    disk.sweeps.store(2, Relaxed);
    assert_eq!(store.put_once(&name, Bytes::from_static(b"one").into()).await.unwrap(), Put::Created);
    assert_eq!(store.get(&name).await.unwrap().bytes, "one");
    disk.sweeps.store(2, Relaxed);
    store.put_again(&name, Bytes::from_static(b"two").into()).await.unwrap();
    assert_eq!(store.get(&name).await.unwrap().bytes, "two");
    assert_eq!(disk.list(Path::new("/archive/dir")).unwrap(), ["a.x"]);
}

#[tokio::test]
async fn a_directory_is_listed_as_often_for_many_segments_as_for_one() {
    let mut listings = Vec::new();
    for count in [1, 12] {
        let (disk, store) = SharedDisk::with_store();
        let leader = Leader::of(store, &vec![2; count as usize]).await;
        let mut old = Vec::new();
        for id in 0..count {
            old.push(leader.erase(id, 1).await);
        }
        disk.listings.store(0, Relaxed);
        for id in 0..count {
            leader.delete_earlier(id, 1).await.unwrap();
        }
        listings.push(disk.listings.load(Relaxed));
        assert!(old.iter().all(|name| !disk.disk.paths().contains(&path(name))));
    }
    assert_eq!(listings[0], listings[1]);
}

#[tokio::test]
async fn an_old_listing_hides_no_object() {
    let disk = SimIo::new(1);
    let leader = Leader::of(simulated_directory(&disk), &[3, 3]).await;
    let objects = || disk.list(&Path::new("/archive").join(layout::segments(Epoch::FIRST))).unwrap().len();
    let first = leader.erase(0, 1).await;
    leader.delete_earlier(0, 1).await.unwrap();
    // Two editions came after the listing.
    leader.erase(1, 1).await;
    leader.erase(1, 2).await;
    leader.delete_earlier(1, 2).await.unwrap();
    assert_eq!(objects(), 2);
    // A former leader's upload arrives late: before the next round, or before a second attempt.
    for is_new_round in [true, false] {
        disk.open(&path(&first), OpenMode::Buffered).unwrap();
        if is_new_round {
            leader.cache.forget_listing();
        }
        leader.delete_earlier(0, 1).await.unwrap();
        assert_eq!(objects(), 2);
    }
}

#[test]
fn the_kept_object_is_read_again_unless_it_was_just_verified() {
    // Seconds since the object was verified, whether it is cut short, and whether the deletion goes unchecked.
    for (age_secs, is_cut, goes) in
        [(None, false, false), (Some(3_601), false, false), (Some(5), true, false), (Some(5), false, true)]
    {
        sim::runtime(0).block_on(async {
            let disk = SimIo::new(1);
            let leader = Leader::of(simulated_directory(&disk), &[3]).await;
            let (old, kept) = (leader.erase(0, 1).await, leader.entry(0).await.object);
            if let Some(secs) = age_secs {
                leader.cache.note_verified(kept);
                tokio::time::sleep(Duration::from_secs(secs)).await;
            }
            // Only a download finds the flipped bit.
            disk.flip_bit(&path(&kept.name()), kept.bytes / 2, 0).unwrap();
            if is_cut {
                disk.open(&path(&kept.name()), OpenMode::Buffered).unwrap().set_len(kept.bytes - 1).unwrap();
            }
            let result = leader.delete_earlier(0, 1).await.map_err(|error| error.code());
            assert_eq!(result, if goes { Ok(()) } else { Err(Code::Corrupt) }, "{age_secs:?}");
            assert_eq!(disk.paths().contains(&path(&old)), !goes);
        });
    }
}
