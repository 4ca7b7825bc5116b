//! Downloads an archived segment for the scrub, and hands what is damaged to those who mend it.

use std::{path::Path, sync::Arc};

use proof::{
    error::{Code, Error, Result},
    types::SegmentId,
};
use store::{
    archive::{Manifest, ObjectRef, Progress, Store, damaged::DamagedObjects, fetched, layout},
    sealed::ListedSegment,
    segment::{BlockCache, Segment},
};

use super::{executor::ArchiveExecutor, ledger::Ledger, mend::check_mounted};

/// The archive, as the scrub reads it.
#[derive(Debug)]
pub struct Reread {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) damaged: DamagedObjects,
    pub(super) progress: Arc<Progress>,
    pub(super) executor: Arc<ArchiveExecutor>,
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
            fetched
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
}

async fn fetch(manifest: &Manifest, listed: &ListedSegment, progress: &Progress) -> Result<Segment> {
    let (store, id, digest) = (&**manifest.store(), listed.summary().id(), listed.summary().digest);
    let name = || format!("{} in {}", layout::entry(manifest.epoch(), id), store.place());
    let mut entry = manifest.entry(id).await;
    if entry.as_ref().map_or_else(|error| error.code() == Code::Corrupt, Option::is_none) && progress.is_on()
    {
        // Where each member has an archive of its own, a new leader may still be filling it.
        if entry.is_ok() && listed.stub().is_none() && progress.objects().len() as u64 <= id.0 {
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
            format!("{} is of another segment than this node has sealed", name()),
        ));
    }
    Ok(segment)
}
