//! The archive, as retention uses it: fetches an object, replaces it by a later edition, and deletes the earlier ones.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use replication::transfer::install::Incoming;
use store::{
    archive::{
        Entry, Manifest, ObjectRef, Progress, Staged, Store, Trouble,
        fence::{self, Claim},
        fetched, layout,
        manifest::{DeletionCache, Fork},
        marker::StoreId,
        marks,
        object::unpack,
        running,
        store::{is_denied, is_locked},
    },
    sealed::{ListedSegment, Sealed, Segments},
    segment::{BlockCache, Packing, Segment, SegmentSummary},
};
use tokio::sync::Mutex;
use types::{
    SegmentId, TimestampMs,
    error::{Code, Error, Result},
};

pub(crate) use super::leftovers::is_rewritten;
use super::{
    executor::ArchiveExecutor,
    failed::check_mounted,
    ledger::Ledger,
    leftovers::{Search, folders},
    room::Room,
};

/// Every call runs on the archive's executor, and fails as the store does.
#[derive(Debug)]
pub struct ArchivedEditions {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) claim: Claim,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) progress: Arc<Progress>,
    pub(super) packing: Packing,
    pub(super) cache: Arc<DeletionCache>,
    pub(super) room: Room,
    /// Whether this member has tiered storage.
    pub(crate) evicts: bool,
    /// The uploaded editions whose entries the store has refused to replace, each with that entry.
    pub(super) refused_swaps: parking_lot::Mutex<BTreeMap<SegmentId, (Entry, ObjectRef)>>,
}

/// What [`ArchivedEditions::find_earlier`] has learned before a failure, so that the next call goes on from there.
#[derive(Debug, Default)]
pub(crate) struct KeptSearch(Arc<Mutex<Search>>);

/// Checks every byte of an edition, and that it is one of the `listed` segment. Blocks.
pub(crate) fn check_copy(copy: &Segment, listed: &Arc<ListedSegment>) -> Result<()> {
    let own = listed.open()?;
    if (SegmentSummary { file_bytes: own.summary().file_bytes, ..copy.summary().clone() }) != *own.summary() {
        return Err(Error::new(
            Code::Corrupt,
            format!("{} does not contain the expected segment", copy.path().display()),
        ));
    }
    copy.verify(|_| ())
}

/// Downloads an object, and checks it with [`check_copy`].
pub(super) async fn fetch_copy(
    store: Arc<dyn Store>,
    listed: Arc<ListedSegment>,
    object: ObjectRef,
) -> Result<Arc<Segment>> {
    let path = Path::new(store.place()).join(object.name().as_str());
    let copy = Segment::from_file(fetched::fetch(&*store, &object).await?, &path, BlockCache::scratch())?;
    check_copy(&copy, &listed).map(|()| Arc::new(copy))
}

/// Writes the file of a verified copy, so that it only lacks its name. Blocks.
pub(crate) fn unpack_copy(sealed: &Sealed, copy: &Segment) -> Result<Incoming> {
    let incoming = Incoming::create(sealed.io(), sealed.dir(), copy.summary().id())?;
    incoming
        .discard_on_error(unpack(copy, incoming.file.clone()).and_then(|()| incoming.verify(|_| Ok(()))))?;
    Ok(incoming)
}

/// See [`ArchivedEditions::check_no_fork`].
pub(super) async fn check_no_fork(manifest: &Manifest, segments: Segments) -> Result<()> {
    let own = move |id: SegmentId| {
        let segment = segments.get(usize::try_from(id.0).ok()?)?;
        Some((segment.original_digest().ok()?, segment.summary().end_seq))
    };
    let forks = manifest.forks(own).await?;
    let is_in_the_way =
        |(_, fork): &(_, Result<Fork>)| fork.as_ref().map_or(true, |fork| fork.leaves_records());
    let Some((epoch, fork)) = forks.into_iter().find(is_in_the_way) else { return Ok(()) };
    let fork = fork.map_err(|error| {
        let why = format!(
            "epoch {} of the archive may have records that this ledger lacks, so old objects are kept: {}. Restore that \
             entry from a copy, or abandon the epoch by deleting all objects in {}",
            epoch.0,
            error.message(),
            layout::entries(epoch)
        );
        Error::new(Code::Conflict, why)
    })?;
    let (epoch, first) = (fork.epoch.0, fork.segments);
    let why = format!(
        "epoch {epoch} of the archive {} has records that this ledger lacks, so old objects are kept. Save what you \
         need with scribe restore --epoch {epoch}, then delete the objects from segment {first} on, first in {} and \
         then in {}. In a versioned bucket delete each version by its id, because a plain delete only hides an object",
        manifest.store().place(),
        layout::segments(fork.epoch),
        layout::entries(fork.epoch)
    );
    Err(Error::new(Code::Conflict, why))
}

impl ArchivedEditions {
    fn manifest(&self) -> Result<Manifest> {
        let unknown = || Error::new(Code::Unavailable, "the ledger's id is not known yet");
        self.ledger.clone().manifest(&self.store)?.ok_or_else(unknown)
    }

    /// What tells this store from that of another member; none until the archive has begun.
    pub(crate) async fn id(&self) -> Result<Option<String>> {
        Ok(self.store_id().await?.map(|id| format!("{:032x}", u128::from_be_bytes(id.0))))
    }

    pub(super) async fn store_id(&self) -> Result<Option<StoreId>> {
        let manifest = self.manifest()?;
        self.executor.run(async move { marks::store_id(&**manifest.store(), manifest.ledger()).await }).await
    }

    /// A segment's entry, and the edition of its object unless that is lost.
    pub(crate) async fn entry(&self, listed: &ListedSegment) -> Result<(Entry, Option<u32>)> {
        let (manifest, id, digest) = (self.manifest()?, listed.summary().id(), listed.summary().digest);
        let read = async move {
            let entry = manifest.entry_with(id, &digest).await?;
            manifest.edition_of(&entry.object.name()).await.map(|edition| (entry, edition))
        };
        self.executor.run(read).await
    }

    /// Downloads and verifies an object of a segment.
    pub(crate) async fn fetch(&self, listed: &Arc<ListedSegment>, object: ObjectRef) -> Result<Arc<Segment>> {
        let (store, listed) = (self.store.clone(), listed.clone());
        let fetch = fetch_copy(store, listed, object);
        self.executor.run(fetch).await.inspect(|_| self.cache.note_verified(object)).inspect_err(|error| {
            if error.code() == Code::Corrupt {
                self.progress.suspect(object.segment);
            }
        })
    }

    /// Puts a verified edition in the place of the object that `old` names. Gives the new object, also opened.
    pub(crate) async fn replace(
        &self,
        old: Entry,
        edition: Arc<Segment>,
    ) -> Result<(ObjectRef, Arc<Segment>)> {
        let (manifest, claim, packing, room) =
            (self.manifest()?, self.claim, self.packing, self.room.clone());
        let upload = async move {
            let staged = Staged::without_file(edition, packing, manifest.epoch())?;
            room.check_for_retention(staged.object().bytes)?;
            manifest.upload_edition(claim, &staged).await?;
            Ok((*staged.object(), Arc::new(staged.open()?)))
        };
        let (object, copy) = self.executor.run(upload).await?;
        self.swap(old, object).await?;
        self.cache.note_verified(object);
        Ok((object, copy))
    }

    /// Repeats only the last step of a [`Self::replace`] that the store has refused. True if there was one, and it is done now.
    pub(crate) async fn finish_replace(&self, id: SegmentId) -> Result<bool> {
        let Some((old, object)) = self.refused_swaps.lock().get(&id).cloned() else { return Ok(false) };
        let (manifest, expected) = (self.manifest()?, old.clone());
        let is_as_left = async move {
            match manifest.store().head(&object.name()).await {
                Err(error) if error.trouble() == Trouble::NotFound => Ok(false),
                bytes => Ok(bytes? == object.bytes && manifest.entry(id).await? == Some(expected)),
            }
        };
        let is_as_left = self.executor.run(is_as_left).await?;
        if is_as_left {
            self.swap(old, object).await?;
        }
        self.refused_swaps.lock().remove(&id);
        Ok(is_as_left)
    }

    async fn swap(&self, old: Entry, object: ObjectRef) -> Result<()> {
        let (manifest, claim, entry) = (self.manifest()?, self.claim, old.clone());
        let swapped =
            self.executor.run(async move { manifest.swap_entry(claim, &entry, object).await }).await;
        match &swapped {
            Ok(()) => self.progress.replace_object(object),
            Err(error) if is_denied(error) => {
                self.refused_swaps.lock().insert(object.segment, (old, object));
                // The bucket may have got its lock after the probe.
                if is_locked(error) {
                    self.progress.note_write_once(true);
                }
            }
            Err(_) => {}
        }
        swapped
    }

    /// Fails while an earlier epoch has records that this ledger lacks: restoring that epoch needs the objects as they are.
    /// Call it once before each round of [`Self::delete_earlier`], whose calls then share one listing of a directory.
    pub(crate) async fn check_no_fork(&self) -> Result<()> {
        self.cache.forget_listing();
        let (manifest, segments) = (self.manifest()?, self.ledger.state.sealed().segments());
        self.executor.run(async move { check_no_fork(&manifest, segments).await }).await
    }

    /// Fails while a fenced cluster has said within `notice` that it still runs: its stubs name the old objects.
    pub(crate) async fn check_no_earlier_cluster_runs(
        &self,
        notice: Duration,
        now_ms: TimestampMs,
    ) -> Result<()> {
        let (store, claim) = (self.store.clone(), self.claim);
        self.executor.run(async move { running::check_none_runs(&*store, claim, notice, now_ms).await }).await
    }

    /// The segments of which the archive has an earlier edition or its filter, in any epoch or version. Also deletes what any
    /// member's interrupted uploads have left.
    pub(crate) async fn find_earlier(&self, kept: &KeptSearch) -> Result<Vec<SegmentId>> {
        let (manifest, claim, sealed) = (self.manifest()?, self.claim, self.ledger.state.sealed().clone());
        let search = kept.0.clone();
        let find = async move {
            let store = manifest.store();
            if fence::holder(&**store).await? != Some(claim) {
                return Err(Error::new(
                    Code::Conflict,
                    format!("{} is not claimed by this cluster", store.place()),
                ));
            }
            // Before the listing, which then has whatever an upload finished meanwhile.
            for dir in folders(manifest.epoch()) {
                store.remove_all_unfinished(&dir)?;
            }
            let mut search = search.lock().await;
            search.lists_denied = true;
            let found = search.find_with_versions(&manifest, &sealed).await?;
            *search = Search::default();
            Ok(found.into_keys().collect())
        };
        self.executor.run(find).await
    }

    /// Deletes what the archive has of a segment's editions before `edition`, and all its filters but those with the digest
    /// `kept_filter`. No member may still need them.
    pub(crate) async fn delete_earlier(
        &self,
        listed: Arc<ListedSegment>,
        edition: u32,
        kept_filter: [u8; 32],
    ) -> Result<()> {
        let (manifest, claim, cache) = (self.manifest()?, self.claim, self.cache.clone());
        if self.progress.is_suspect(listed.summary().id()) {
            cache.forget_verified(listed.summary().id());
        }
        let delete = async move {
            let entry = manifest.entry_with(listed.summary().id(), &listed.summary().digest).await?;
            manifest.delete_earlier(claim, &entry, edition, &kept_filter, &cache).await
        };
        self.executor.run(delete).await
    }

    /// Deletes what this member's interrupted uploads have left.
    pub(crate) async fn remove_unfinished(&self) -> Result<()> {
        let manifest = self.manifest()?;
        let remove = async move {
            check_mounted(&manifest).await?;
            manifest.store().remove_unfinished(&layout::segments(manifest.epoch()))?;
            Ok(manifest.store().remove_unfinished(layout::SEARCH_FILTERS)?)
        };
        self.executor.run(remove).await
    }
}
