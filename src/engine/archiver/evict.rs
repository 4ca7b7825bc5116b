//! Exchanges one segment's file for a stub, or back. [`tier`](super::tier) says which, and when.

use std::{path::Path, sync::Arc};

use store::{
    archive::{Manifest, ObjectRef, Store, fetched, marker::StoreId, marks},
    sealed::Sealed,
    segment::{BlockCache, Segment},
    state::{State, idempotency_window::IdempotencyWindow},
};
use tokio::sync::Semaphore;
use types::{
    NodeId, SegmentId,
    error::{Code, Error, Result},
};

use super::{
    editions::{check_copy, fetch_copy, unpack_copy},
    room::Room,
    search_filters,
};

/// What has come of an eviction without an error.
pub(super) enum Eviction {
    /// So many bytes were freed.
    Done(u64),
    /// The archive has not come to the segment yet, nor to any later one.
    NotArchived(Error),
}

/// Bounds the bytes that evictions download at once. A larger object is downloaded alone.
#[derive(Clone)]
pub(super) struct Memory {
    free: Arc<Semaphore>,
    bytes: u32,
}

impl Memory {
    /// Half a segment, since a single object may take a whole one.
    pub(super) fn of(state: &State) -> Self {
        let bytes =
            state.settings().map_or(0, |settings| settings.segment_bytes / 2).clamp(10 << 20, 64 << 20)
                as u32;
        Self { free: Arc::new(Semaphore::new(bytes as usize)), bytes }
    }
}

/// The store, if it is this ledger's and all `others` have marked it. No file leaves otherwise.
pub(super) async fn shared_store(manifest: Manifest, others: Vec<NodeId>) -> Result<StoreId> {
    let (store, ledger) = (&**manifest.store(), manifest.ledger());
    let unmarked =
        || Error::new(Code::NotFound, format!("{} is not an archive, or is still empty", store.place()));
    let there = marks::store_id(store, ledger).await?.ok_or_else(unmarked)?;
    for other in others {
        marks::check(store, ledger, there, other).await?;
    }
    Ok(there)
}

/// Reads a segment back from the store `there`, and puts a stub in its place.
pub(super) async fn evict(
    state: Arc<State>,
    room: Room,
    manifest: Manifest,
    there: StoreId,
    id: SegmentId,
    memory: Memory,
) -> Result<Eviction> {
    let sealed = state.sealed();
    let _alone = sealed.lock_file(id).await;
    // Not the list of all segments: that would keep the files of other evictions open, and their room taken.
    let (store, segment) = (manifest.store(), sealed.segment(id));
    let segment = segment.ok_or_else(|| Error::new(Code::NotFound, format!("segment {id} not found")))?;
    let (place, ledger) = (store.place(), manifest.ledger());
    let entry = manifest.entry(id).await?;
    if entry.is_none() && id.0 >= state.archived().end {
        let what = format!("the archive is behind: segment {id} has not been uploaded to {place} yet");
        return Ok(Eviction::NotArchived(Error::new(Code::NotFound, what)));
    }
    let Some(entry) = entry.filter(|entry| entry.digest == segment.summary().digest) else {
        let what = format!(
            "segment {id} is missing from {place}, or differs there; a segment that another node archived elsewhere is \
             not evicted"
        );
        let error = Error::new(Code::NotFound, what);
        return if id.0 < state.archived().end { Err(error) } else { Ok(Eviction::NotArchived(error)) };
    };
    let name = entry.object.name();
    let other_edition = || {
        let what = format!(
            "segment {id} cannot be evicted until retention has rewritten both its file and its object"
        );
        Err(Error::new(Code::Unavailable, what))
    };
    // Most ledgers have no editions, and are spared the request.
    if (segment.edition() > 0 || sealed.has_removal_from(segment.summary().head.first_seq))
        && manifest.edition_of(&name).await?.is_some_and(|edition| edition != segment.edition())
    {
        return other_edition();
    }
    let _reserved = memory.free.acquire_many(entry.object.bytes.min(memory.bytes.into()) as u32).await;
    let file = fetched::fetch(&**store, &entry.object).await?;
    let packed = Segment::from_file(file, Path::new(name.as_str()), BlockCache::scratch())?;
    if packed.summary().digest != segment.summary().digest {
        return Err(Error::new(
            Code::Corrupt,
            format!("{name} in {place} does not contain the expected segment"),
        ));
    }
    if packed.edition() != segment.edition() {
        return other_edition();
    }
    packed.check_blocks_beside(segment.open().ok().as_deref())?;
    // An edition's hashes are not under its digest.
    if packed.edition() > 0 {
        check_copy(&packed, &segment)?;
    }
    search_filters::build_before_eviction(&state, &room, &segment);
    if marks::store_id(&**store, ledger).await? != Some(there) {
        return Err(Error::new(
            Code::NotFound,
            format!(
                "the storage at {place} changed (emptied, remounted or replaced) while local files were being evicted"
            ),
        ));
    }
    let idempotency = IdempotencyWindow::behind(&sealed.segments())?.of(packed.summary())?;
    let evict = || sealed.evict(id, &packed, &entry.object.for_stub(), idempotency);
    drop(segment);
    // Nothing is awaited from here on, and all evictions share a thread. So each finds the reserve, and puts it back for the next.
    let freed = match evict() {
        Err(error) if error.code() == Code::DiskFull && room.release_reserve() => evict().inspect(|_| {
            room.keep_reserve();
        }),
        freed => freed,
    };
    freed.map(Eviction::Done)
}

/// Puts the file of a cold segment in the place of its stub.
pub(super) async fn bring_back(sealed: Arc<Sealed>, store: Arc<dyn Store>, id: SegmentId) -> Result<()> {
    let _alone = sealed.lock_file(id).await;
    let Some(listed) = sealed.segment(id) else { return Ok(()) };
    let Some(object) = listed.stub().map(|stub| ObjectRef::of_stub(id, stub)) else { return Ok(()) };
    unpack_copy(&sealed, &*fetch_copy(store, listed, object).await?)?.install()?;
    sealed.replace(id)
}
