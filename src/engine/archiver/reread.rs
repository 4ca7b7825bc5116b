//! Downloads an archived segment or its search filter for the scrub, and has mended what is damaged.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use search::piece_filter::Head;
use store::{
    archive::{Manifest, ObjectRef, Progress, Store, damaged::DamagedObjects, fetched, layout, object::read},
    sealed::ListedSegment,
    segment::{BlockCache, Segment},
};
use tokio::time::timeout;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{
    editions::fetch_copy, executor::ArchiveExecutor, failed::check_mounted, filter_objects, ledger::Ledger,
    room::Room,
};

/// How long the pass over a member's own files waits for the head of a filter.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The archive, as the scrub reads it.
#[derive(Clone, Debug)]
pub struct Reread {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) damaged: DamagedObjects,
    pub(super) progress: Arc<Progress>,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) room: Room,
}

impl Reread {
    /// Whether a segment's object is known to be damaged, or is being checked.
    #[must_use]
    pub fn is_being_mended(&self, id: SegmentId) -> bool {
        self.damaged.all().contains(&id)
    }

    /// The segment's object, whose bytes are those that its entry names.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for damage; [`Code::Unavailable`] if the whole archive cannot be read now; else as the store's.
    pub async fn object(&mut self, listed: Arc<ListedSegment>) -> Result<Segment> {
        let away = |error: Error| Error::new(Code::Unavailable, error.message());
        let manifest = self.ledger.manifest(&self.store).map_err(away)?;
        let manifest =
            manifest.ok_or_else(|| Error::new(Code::Unavailable, "the ledger's id is not known"))?;
        let (id, edition, progress) = (listed.summary().id(), listed.edition(), self.progress.clone());
        let fetched = self.executor.run(async move {
            let fetched = fetch(&manifest, &listed, &progress).await;
            if fetched.is_err() {
                check_mounted(&manifest).await.map_err(away)?;
            }
            // The store answers, so the pass need not wait for this object.
            fetched.map_err(|error| match error.code() {
                Code::Unavailable if error.store_cause().is_none() => Error::new(Code::Io, error.message()),
                _ => error,
            })
        });
        let fetched = fetched.await;
        if fetched.as_ref().is_ok_and(|object| object.edition() != edition) {
            self.ledger.state.sealed().recheck_edition(id);
        }
        fetched.inspect_err(|error| {
            if error.code() == Code::Corrupt {
                self.damaged.suspect(id);
            }
        })
    }

    /// The object that a stub names, verified.
    pub(crate) async fn object_of_stub(&self, listed: Arc<ListedSegment>) -> Result<Arc<Segment>> {
        let (store, id) = (self.store.clone(), listed.summary().id());
        let is_local = || Error::new(Code::Unavailable, format!("segment {id} is not in the cold tier"));
        let object = ObjectRef::of_stub(id, listed.stub().ok_or_else(is_local)?);
        self.executor.run(fetch_copy(store, listed, object)).await
    }

    /// Whether the archive should have the filter that starts with `own`, and has none or one with another head.
    pub(crate) async fn has_other_filter(&self, listed: &ListedSegment, own: &Bytes) -> Result<bool> {
        let head = Head::decode(own, &listed.filter_digest());
        let Some(head) = head.filter(|_| self.ledger.state.has_reached_floor()) else {
            return Ok(false);
        };
        let (store, name, own) =
            (self.store.clone(), filter_objects::name_of(listed, head.version()), own.clone());
        let compare = async move {
            match timeout(HEAD_TIMEOUT, read(&*store, &name, 0..head.head_bytes())).await {
                Ok(Ok(theirs)) => Ok(!own.starts_with(&theirs)),
                Ok(Err(error)) if is_lost(&error) => Ok(true),
                Ok(Err(error)) => Err(error),
                Err(_) => Err(Error::new(Code::Unavailable, format!("{} does not answer", store.place()))),
            }
        };
        self.executor.run(compare).await
    }

    /// The archive's filter of a segment, if it has one with columns. Only the head is checked.
    pub(crate) async fn filter_with_columns(&self, listed: Arc<ListedSegment>) -> Result<Option<Bytes>> {
        let store = self.store.clone();
        let fetch = async move {
            let head = filter_objects::fetch(&*store, &listed, Head::bytes_of).await?;
            match Head::decode(&head, &listed.filter_digest()) {
                Some(head) if head.has_columns() => {
                    filter_objects::fetch(&*store, &listed, Head::file_bytes_of).await.map(Some)
                }
                _ => Ok(None),
            }
        };
        self.executor.run(fetch).await.or_else(|error| if is_lost(&error) { Ok(None) } else { Err(error) })
    }

    /// Puts a file in the place of a segment's filter: on this disk, and in the archive if this member writes there.
    pub(crate) async fn replace_filter(&self, listed: Arc<ListedSegment>, file: Bytes) -> Result<()> {
        let (state, room) = (self.ledger.state.clone(), self.room.clone());
        let manifest = self.ledger.clone().manifest(&self.store)?.filter(|_| self.progress.is_on());
        let replace = async move {
            state.sealed().search_filters().replace(&listed, &file, room.short_below_bytes());
            let Some(manifest) = manifest else { return Ok(()) };
            filter_objects::put(state, manifest, room, listed, file).await.map(drop)
        };
        self.executor.run(replace).await
    }
}

/// Whether an object is missing, or too short.
fn is_lost(error: &Error) -> bool {
    matches!(error.code(), Code::NotFound | Code::Corrupt)
}

async fn fetch(manifest: &Manifest, listed: &ListedSegment, progress: &Progress) -> Result<Segment> {
    let (store, id, digest) = (&**manifest.store(), listed.summary().id(), listed.summary().digest);
    let name = || format!("{} in {}", layout::entry(manifest.epoch(), id), store.place());
    let mut entry = manifest.entry(id).await;
    if entry.as_ref().map_or_else(|error| error.code() == Code::Corrupt, Option::is_none) && progress.is_on()
    {
        // Where each member has an archive of its own, a new leader may still be filling it.
        if entry.is_ok() && listed.stub().is_none() && progress.manifest_end() <= id {
            return Err(Error::new(Code::NotFound, format!("{} is not written yet", name())));
        }
        check_mounted(manifest).await?;
        match manifest.mend_entry(id, &digest).await? {
            None => progress.request_audit(),
            mended => entry = Ok(mended),
        }
    }
    let entry = entry?.ok_or_else(|| Error::new(Code::Corrupt, format!("{} is missing", name())))?;
    // Reads go by the stub, and a restore by the entry.
    let of_stub = listed.stub().map(|stub| ObjectRef::of_stub(id, stub));
    if let Some(other) = of_stub.filter(|object| *object != entry.object) {
        fetched::fetch(store, &other).await?;
    }
    let path = Path::new(store.place()).join(entry.object.name().as_str());
    let segment =
        Segment::from_file(fetched::fetch(store, &entry.object).await?, &path, BlockCache::scratch())?;
    let summary = segment.summary();
    if (entry.digest, summary.digest, entry.end_seq, entry.root_after)
        != (digest, digest, summary.end_seq, summary.root_after)
    {
        return Err(Error::new(
            Code::Corrupt,
            format!("{} does not match the segment that this node sealed", name()),
        ));
    }
    Ok(segment)
}
