//! Checks objects that are suspected to be missing or damaged, and uploads them again where a good copy exists.
//!
//! ```text
//! suspected ─► read all of it ─► damaged ─► the segment's file: here, or from a member ─► packed as it was ─► put, read back
//!                  └─► whole                        └─► nobody has it: confirmed, and checked again later
//! ```
//!
//! Without a file, the stub still has the footer and the tables.
//!
//! Every member mends what it has found itself. An object's name is the hash of its bytes, so writing those bytes over
//! whatever has the name destroys nothing, whoever does it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use replication::transfer::repair::Repairs;
use store::{
    archive::{Manifest, ObjectRef, Staged, Store, damaged::DamagedObjects, fence, fetched, object},
    sealed::ListedSegment,
    segment::Packing,
};
use tokio::time::sleep;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{
    executor::ArchiveExecutor,
    failed::{self, check_mounted, is_of_one_segment},
    ledger::Ledger,
};

/// Between two looks at the list.
const PAUSE: Duration = Duration::from_millis(200);

/// The stage.
#[derive(Debug)]
pub struct Mend {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) damaged: DamagedObjects,
    pub(super) repairs: Repairs,
    pub(super) executor: Arc<ArchiveExecutor>,
    /// How objects are packed; none where this node is not to write to the archive.
    pub(super) packing: Option<Packing>,
    pub(super) retry_max: Duration,
}

/// What an attempt has found.
enum Found {
    Whole,
    Uploaded,
    /// The object is damaged, and stays so for this reason.
    Damaged(String),
}

impl Mend {
    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        let (mut retries, mut unchecked) = (failed::retries(self.retry_max), BTreeSet::new());
        loop {
            sleep(PAUSE).await;
            for id in self.damaged.all() {
                if !retries.is_due(&id) {
                    continue;
                }
                let found = self.mend(id).await;
                if let Err(error) = &found
                    && !unchecked.contains(&id)
                    && let Ok(Some(manifest)) = self.ledger.manifest(&self.store)
                    && is_of_one_segment(error, &manifest, &self.executor).await
                {
                    unchecked.insert(id);
                    let archive = self.store.place();
                    base::warn!(archive, segment = %id, %error, "cannot check an archive object that may be damaged; retrying");
                }
                if self.note(id, found) {
                    retries.forget(&id);
                    unchecked.remove(&id);
                } else {
                    retries.fail(id);
                }
            }
        }
    }

    /// Records and logs what was found. True if nothing is left to do.
    fn note(&self, id: SegmentId, found: Result<Found>) -> bool {
        let archive = self.store.place();
        match found {
            Ok(Found::Whole) => {
                if self.damaged.forget(id) {
                    base::info!(archive, segment = %id, "archive object is available again");
                    self.repairs.retry(id);
                }
                return true;
            }
            Ok(Found::Uploaded) => {
                self.damaged.forget(id);
                base::warn!(archive, segment = %id, "the archive had lost an object; uploaded it again");
                return true;
            }
            Ok(Found::Damaged(error)) => {
                if self.damaged.confirm(id, &error) {
                    base::error!(archive, %error, "the archive lacks an object; writes are not affected");
                }
            }
            // The archive stage reports a store that is away.
            Err(error) => base::debug!(archive, segment = %id, %error, "cannot check an archive object now"),
        }
        false
    }

    async fn mend(&mut self, id: SegmentId) -> Result<Found> {
        let Some(segment) = self.ledger.state.sealed().segment(id) else { return Ok(Found::Whole) };
        let manifest = self.ledger.manifest(&self.store)?;
        let manifest =
            manifest.ok_or_else(|| Error::new(Code::Unavailable, "the ledger's id is not known"))?;
        let checked = self.executor.run(check(manifest.clone(), segment.clone())).await?;
        let Some((object, what)) = checked else { return Ok(Found::Whole) };
        let stays = |why: &str| {
            let (name, place, summary) = (object.name(), self.store.place(), segment.summary());
            let (first, last) = (summary.head.first_seq, summary.end_seq.0.saturating_sub(1));
            Ok(Found::Damaged(format!(
                "{name} in {place} {what} and was not repaired automatically, because {why}. The object holds records \
                 {first} to {last}. Restore it from a copy of the archive. Or stop a member that writes to the archive, \
                 copy the segment's file to it from an earlier backup, and start it so that it can upload the object \
                 again. Do not remove anything"
            )))
        };
        let Some(packing) = self.packing else { return stays("this node does not write to the archive") };
        if segment.stub().is_some() && self.repairs.fetch_from_members(id).await.is_err() {
            return match self.executor.run(patch(manifest, segment.clone(), object)).await {
                Ok(true) => Ok(Found::Uploaded),
                _ => stays("no reachable member has its segment's file"),
            };
        }
        let sealed = self.ledger.state.sealed();
        let Some(file) = sealed.segment(id) else { return Ok(Found::Whole) };
        match self.executor.run(upload(manifest, file, object, packing)).await {
            Ok(true) => Ok(Found::Uploaded),
            Ok(false) => stays("this build packs its segment differently"),
            Err(error) => {
                let _ = sealed.start_repair(&error);
                stays(&format!("uploading it again failed: {error}"))
            }
        }
    }
}

/// Reads a segment's object. Gives the object and what is wrong with it, unless it is whole or was never archived.
async fn check(manifest: Manifest, segment: Arc<ListedSegment>) -> Result<Option<(ObjectRef, &'static str)>> {
    let (id, digest) = (segment.summary().id(), segment.summary().digest);
    let object = match segment.stub() {
        Some(stub) => Some(ObjectRef::of_stub(id, stub)),
        None => manifest.entry(id).await?.filter(|entry| entry.digest == digest).map(|entry| entry.object),
    };
    let Some(object) = object else { return check_mounted(&manifest).await.map(|()| None) };
    let what = match object::check(&**manifest.store(), &object).await {
        Ok(()) => return Ok(None),
        Err(error) if error.code() == Code::NotFound => "is missing",
        Err(error) if error.code() == Code::Corrupt => "is damaged",
        Err(error) => return Err(error),
    };
    check_mounted(&manifest).await.map(|()| Some((object, what)))
}

/// The retention of a later epoch may have deleted the object on purpose.
async fn check_not_taken_over(manifest: &Manifest) -> Result<()> {
    match fence::holder(&**manifest.store()).await {
        Ok(Some(holder)) if holder.epoch > manifest.epoch() => {
            Err(Error::new(Code::Conflict, "a restored cluster has taken the archive over"))
        }
        _ => Ok(()),
    }
}

/// Uploads the object again with the parts that its stub has. False where records are damaged, too.
async fn patch(manifest: Manifest, stub: Arc<ListedSegment>, object: ObjectRef) -> Result<bool> {
    let store = &**manifest.store();
    let Some(damaged) = fetched::fetch_remains(store, &object).await? else { return Ok(false) };
    let Some(staged) = Staged::patched(&*stub.open()?, &*damaged, object)? else { return Ok(false) };
    staged.upload_again(store).await.map(|()| true)
}

/// Packs the segment as `object` and uploads that. False where no packing gives the same bytes.
async fn upload(
    manifest: Manifest,
    file: Arc<ListedSegment>,
    object: ObjectRef,
    usual: Packing,
) -> Result<bool> {
    let segment = file.open()?;
    // The object may have been packed by another configuration or release, or from another member's file.
    let others = [Packing::AsSealed, Packing::Fast, Packing::FormerFast, Packing::Best, Packing::None]
        .into_iter()
        .chain((1..=9).map(Packing::Zstd));
    for packing in [usual].into_iter().chain(others.filter(|other| *other != usual)) {
        let staged = Staged::without_file(segment.clone(), packing, object.epoch)?;
        if *staged.object() == object {
            check_mounted(&manifest).await?;
            check_not_taken_over(&manifest).await?;
            return staged.upload_again(&**manifest.store()).await.map(|()| true);
        }
    }
    Ok(false)
}
