//! What the archive stage does away from the tasks that serve clients: each is one piece of work with a store.

use std::{path::PathBuf, sync::Arc};

use base::env::{Io, Rng};
use bytes::Bytes;
use futures_util::future::join;
use store::{
    archive::{
        Epoch, LedgerId, Manifest, Marker, ObjectRef, Staged, Store, Tip,
        fence::{Claim, claim, holder},
        layout,
        manifest::{Source, Uploaded},
        marker::StoreId,
        probe::{Report, probe},
        store::Trouble,
    },
    sealed::ListedSegment,
    segment::{Packing, Segment},
};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{last_store::LastStore, places::Places, room::Room};

/// Where a segment is packed before it is uploaded.
#[derive(Debug)]
pub(super) struct Staging {
    pub(super) io: Arc<dyn Io>,
    pub(super) path: PathBuf,
    pub(super) packing: Packing,
    pub(super) room: Room,
    pub(super) archive_dir: Option<PathBuf>,
    /// Whether a removal waits for the segment: no file is rewritten before the record of the removal is archived.
    pub(super) retention_waits: bool,
}

/// The store that a leader writes to.
pub(super) struct Target {
    pub(super) store: Arc<dyn Store>,
    /// Which store the probe found in that place.
    pub(super) probed: Option<StoreId>,
    pub(super) claim: Claim,
}

impl Target {
    /// Claims the archive for this cluster. False, with nothing written, if another store has taken the probed one's place.
    pub(super) async fn claim(&self) -> Result<bool> {
        let there = marker(&*self.store).await?;
        if self.probed.is_some_and(|probed| probed != there) {
            return Ok(false);
        }
        claim(&*self.store, self.claim).await?;
        Ok(true)
    }

    /// Whether the store is the probed one and this cluster's. It writes nothing, so both are asked at once.
    async fn is_claimed(&self) -> bool {
        let (there, holder) = join(marker(&*self.store), holder(&*self.store)).await;
        there.is_ok_and(|there| self.probed == Some(there)) && holder == Ok(Some(self.claim))
    }
}

/// A segment that is to be archived.
pub(super) struct Upload {
    pub(super) segment: Arc<Segment>,
    pub(super) before: Option<Arc<ListedSegment>>,
    pub(super) checkpoints: Vec<Bytes>,
    pub(super) staging: Staging,
    /// Its object, if that was put a moment ago.
    pub(super) ahead: Option<Uploaded>,
    /// The segment behind it, if that waits already.
    pub(super) next: Option<(Arc<Segment>, Staging)>,
}

/// A segment that is in the archive.
#[derive(Debug)]
pub(super) struct Added {
    /// Where the manifest ends now.
    pub(super) tip: Tip,
    pub(super) object: ObjectRef,
    /// Whether this node has uploaded it; else it was there.
    pub(super) is_new: bool,
    /// The object of the next segment.
    pub(super) ahead: Option<Uploaded>,
}

/// Finds out what a store is. Where this node has archived before it begins no archive a second time; `has_left` is whether
/// files of segments have left this node for one.
pub(super) async fn probed(
    store: Arc<dyn Store>,
    ledger: LedgerId,
    rng: Arc<dyn Rng>,
    known: LastStore,
    has_left: bool,
) -> Result<Report> {
    let before = known.read(store.place())?;
    if before.is_some() {
        marker(&*store).await.map_err(|error| known.advise(error, has_left))?;
    }
    let mut report = probe(&*store, ledger, &*rng).await?;
    if before.is_some_and(|before| before != report.store) {
        report.warnings.push(format!(
            "{} is not the store that this node archived to before; uploading the missing segments again",
            store.place()
        ));
    }
    Ok(report)
}

/// Notes the store in the data directory. False where the disk is full: archiving is what frees it, and must not wait.
pub(super) fn remember(known: &LastStore, place: &str, store: StoreId) -> Result<bool> {
    // In this order, because the list of places begins with the last store.
    match Places(known.clone()).remember(place, store).and_then(|()| known.write(place, store)) {
        Err(error) if error.code() == Code::DiskFull => Ok(false),
        written => written.map(|()| true),
    }
}

/// Looks whether a store answers; whether it is still the one that was probed.
pub(super) async fn look(store: Arc<dyn Store>, known: Option<StoreId>) -> Result<bool> {
    match known {
        Some(known) => Ok(marker(&*store).await? == known),
        None => {
            store.list("", None).await?;
            Ok(true)
        }
    }
}

/// Puts the checkpoints of the manifest's end where the archive lacks them.
pub(super) async fn keep_checkpoint(
    manifest: Manifest,
    known: Option<StoreId>,
    end: Seq,
    checkpoints: Vec<Bytes>,
) -> Result<()> {
    is_same(&**manifest.store(), known).await?;
    if manifest.keep_checkpoint(end, &checkpoints).await? {
        let archive = manifest.store().place();
        base::info!(
            archive,
            records = end.0,
            "uploaded the missing checkpoint for the archive's last segment"
        );
    }
    Ok(())
}

/// Makes sure that nothing is written into another store than the one that was probed, nor where nothing is mounted any
/// more: an empty directory is there then.
pub(super) async fn is_same(store: &dyn Store, known: Option<StoreId>) -> Result<()> {
    let there = marker(store).await?;
    if known.is_some_and(|known| known != there) {
        let what = format!(
            "the storage at the archive location {} has changed (emptied, remounted or replaced)",
            store.place()
        );
        return Err(Error::new(Code::Io, what));
    }
    Ok(())
}

pub(super) fn other_ledger(id: SegmentId) -> Error {
    let what = format!(
        "segment {id} in the archive differs from this node's: one of the two has diverged. Archiving is blocked; \
         compare them with scribe verify"
    );
    Error::new(Code::Corrupt, what)
}

/// Archives a segment, which follows `before`. One whose file has left is in the store already: it has lost its
/// entry, and gets it again. None if the store is not the one that it was.
pub(super) async fn add(
    target: Target,
    manifest: Manifest,
    mut tip: Tip,
    upload: Upload,
) -> Result<Option<Added>> {
    let Upload { segment, before, checkpoints, staging, ahead, next } = upload;
    let id = segment.summary().id();
    // A cluster that claims the archive after this has an epoch of its own, which this upload does not touch.
    if ahead.is_none() && !target.claim().await? {
        return Ok(None);
    }
    // What a leader before has archived may have been sealed here since it was read.
    if !before.map_or(tip.digest == [0; 32], |before| before.is_known_as(&tip.digest)) {
        return Err(other_ledger(SegmentId(id.0.saturating_sub(1))));
    }
    let mut is_new = ahead.is_some();
    let stage = || {
        is_new = true;
        staging.pack(&segment, manifest.epoch())
    };
    let source = match (segment.stub(), ahead) {
        (Some(stub), _) => Source::There(ObjectRef::of_stub(id, stub)),
        (None, Some(uploaded)) => Source::Ahead(uploaded),
        (None, None) => Source::Pack(stage),
    };
    let pack_next = || next.and_then(|(next, staging)| staging.pack(&next, manifest.epoch()).ok());
    let (entry, ahead) = manifest
        .add_before(&mut tip, segment.summary(), &checkpoints, source, pack_next, target.is_claimed())
        .await?;
    Ok(Some(Added { tip, object: entry.object, is_new, ahead }))
}

/// Which store it is, by its marker.
async fn marker(store: &dyn Store) -> Result<StoreId> {
    let place = store.place();
    let gone = |what: &str| {
        let what = format!(
            "the archive's marker {} {what} {place}: is it mounted, and is it the right archive?",
            layout::marker()
        );
        Error::new(Code::Io, what)
    };
    match store.get(&layout::marker()).await {
        Ok(object) => {
            let marker = Marker::decode(&object.bytes).ok_or_else(|| gone("is damaged in"))?;
            Ok(marker.store)
        }
        Err(error) if error.trouble() == Trouble::NotFound => {
            let error = gone("is missing from");
            Err(Error::new(
                error.code(),
                format!("{error}{}", store::archive::marks::why_marker_is_lost(store, true)),
            ))
        }
        Err(error) => Err(error.into()),
    }
}

impl Staging {
    /// Packs a segment: into a file where the disk has room for that, and else as it is uploaded.
    fn pack(&self, segment: &Arc<Segment>, epoch: Epoch) -> Result<Staged> {
        let Self { io, path, packing, room, archive_dir, retention_waits } = self;
        let bytes = segment.summary().file_bytes;
        // Twice, because the archive may be on the same disk.
        if room.has(path.parent().unwrap_or(path), bytes.saturating_mul(2)) {
            match Staged::pack(io.clone(), segment, *packing, epoch, path) {
                Err(error) if error.code() == Code::DiskFull => {}
                staged => return staged,
            }
        }
        let staged = Staged::without_file(segment.clone(), *packing, epoch)?;
        match archive_dir {
            _ if *retention_waits => room.check_for_retention(staged.object().bytes).map(|()| staged),
            // If this is the node's own disk, the object would take the log's room and free none.
            Some(dir) if !room.has(dir, staged.object().bytes) => {
                let (dir, min) = (dir.display(), room.free_bytes_min);
                let what = format!(
                    "the disk of {dir} has no room for a segment in addition to the {min} bytes reserved by \
                     wal.disk_free_bytes_min: free some space"
                );
                Err(Error::new(Code::DiskFull, what))
            }
            _ => Ok(staged),
        }
    }
}
