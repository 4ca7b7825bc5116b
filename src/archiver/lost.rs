//! Objects that the manifest names and that the archive has lost: put back where this node has the segment's file.
//!
//! ```text
//! the manifest's objects ─► there, of their size? ─► packed again, as they were ─► put, read back
//! ```
//!
//! Takes some of the objects that a leader has read of the manifest, and asks for the size of each, a request for each
//! and none of their bytes: one that has other bytes is for `scribe verify --archive` to find, and for an operator to
//! remove. Gives what was found of each.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use super::work::{Staging, is_same};
use crate::{
    archive::{ObjectRef, Staged, Store, Trouble, marker::StoreId},
    error::{Error, Result},
    sealed::Segments,
    segment::Packing,
};

/// Objects that are looked for at once.
pub(super) const REQUESTS: usize = 16;

/// What was found of an object.
#[derive(Debug)]
pub(super) enum AuditResult {
    /// The object is there.
    There,
    /// The object was missing and has been uploaded again.
    PutBack,
    /// The object is lost or damaged and this node cannot replace it; the text says what an operator can do.
    Lost(String),
    /// This could not be told, or done, now.
    Failed(Error),
}

/// Looks for each object, and puts back what is lost.
///
/// # Errors
/// Where the archive does not answer, or its place is another store's than the `known` one, or empty: nothing is known of
/// any object then.
pub(super) async fn look_for(
    store: Arc<dyn Store>,
    known: Option<StoreId>,
    objects: Vec<ObjectRef>,
    segments: Segments,
    staging: Staging,
) -> Result<Vec<(ObjectRef, AuditResult)>> {
    let look = |object: ObjectRef| {
        let store = &store;
        async move { (object, store.head(&object.name()).await) }
    };
    is_same(&*store, known).await?;
    let looked: Vec<_> = stream::iter(objects).map(look).buffered(REQUESTS).collect().await;
    if looked.iter().any(|(_, size)| size.is_err()) {
        // An archive that has gone away meanwhile says nothing of its objects, or that none is there.
        is_same(&*store, known).await?;
    }
    let mut found = Vec::with_capacity(looked.len());
    for (object, size) in looked {
        let is = match size {
            Ok(bytes) if bytes == object.bytes => AuditResult::There,
            Ok(bytes) => AuditResult::Lost(format!(
                "{} in {} is damaged, it has {bytes} bytes instead of {}: remove it; a leader that has its segment's file \
                 puts it back at the next audit, or when it is started again",
                object.name(),
                store.place(),
                object.bytes
            )),
            Err(error) if error.trouble() == Trouble::NotFound => {
                put_back(&*store, known, &object, &segments, &staging).await
            }
            Err(error) => AuditResult::Failed(error.into()),
        };
        found.push((object, is));
    }
    Ok(found)
}

async fn put_back(
    store: &dyn Store,
    known: Option<StoreId>,
    object: &ObjectRef,
    segments: &Segments,
    staging: &Staging,
) -> AuditResult {
    let lost = |why: &str| {
        let what = format!(
            "{} is gone from {}, and {why}: bring it back from a copy of the archive, or let a member lead that still has \
             its segment's file; until then its records cannot be read where that has left",
            object.name(),
            store.place()
        );
        AuditResult::Lost(what)
    };
    let done = match pack(object, segments, staging) {
        // Packing took its time.
        Ok(Again::Packed(staged)) => match is_same(store, known).await {
            Ok(()) => staged.upload(store).await,
            Err(error) => Err(error),
        },
        Ok(Again::Cannot(why)) => return lost(why),
        Err(error) => Err(error),
    };
    match done {
        Ok(()) => AuditResult::PutBack,
        // The segment is being repaired, and is packed on a later attempt.
        Err(error) if error.damaged_segment().is_some() => AuditResult::Failed(error),
        Err(error) => {
            let what = format!(
                "{} is gone from {}, and cannot be put back now: {error}",
                object.name(),
                store.place()
            );
            AuditResult::Failed(Error::new(error.code(), what))
        }
    }
}

/// An object that is to be written a second time.
enum Again {
    Packed(Staged),
    /// Trying again will not help.
    Cannot(&'static str),
}

fn pack(object: &ObjectRef, segments: &Segments, staging: &Staging) -> Result<Again> {
    let segment = usize::try_from(object.segment.0).ok().and_then(|at| segments.get(at));
    let Some(segment) = segment.filter(|segment| segment.stub().is_none()) else {
        return Ok(Again::Cannot("this node does not have its segment's file"));
    };
    let segment = &*segment.open()?;
    staging.check_room(segment.summary().file_bytes)?;
    // The object may have been packed by another configuration, or from another member's file.
    let others = [Packing::AsSealed, Packing::Fast, Packing::Best, Packing::None]
        .into_iter()
        .chain((1..=9).map(Packing::Zstd));
    let others = others.filter(|other| *other != staging.packing);
    for packing in [staging.packing].into_iter().chain(others) {
        let Staging { io, path, .. } = staging;
        let staged = Staged::pack(io.clone(), segment, packing, object.epoch, path)?;
        if staged.object() == object {
            return Ok(Again::Packed(staged));
        }
    }
    Ok(Again::Cannot("its segment cannot be packed as it was, which another build has done"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;

    use super::*;
    use crate::{
        archive::{DirectoryStore, Epoch, LedgerId, probe::probe},
        sim::{Failure, Fault, Op, SimIo, SimRng, runtime},
        types::SegmentId,
    };

    #[test]
    fn nothing_is_looked_for_where_the_archive_is_not() {
        let io = Arc::new(SimIo::new(1));
        let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io.clone(), Path::new("/archive"), 1));
        let object = ObjectRef { epoch: Epoch::FIRST, segment: SegmentId(0), bytes: 9, hash: [1; 32] };
        let look = async |known| {
            let staging = Staging {
                io: io.clone(),
                path: "/staging".into(),
                packing: Packing::None,
                free_bytes_min: 0,
            };
            look_for(store.clone(), Some(known), vec![object], Segments::default(), staging).await
        };
        runtime(1).block_on(async {
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("is it mounted"), "{error}");
            let there = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("another store"), "{error}");
            let found = look(there).await.unwrap();
            assert!(matches!(&found[..], [(_, AuditResult::Lost(_))]), "{found:?}");
        });
    }

    /// Wherever its disk goes away, what was there is not taken for lost.
    #[test]
    fn an_archive_that_goes_away_has_lost_nothing() {
        for nth in 0..20 {
            let io = Arc::new(SimIo::new(nth));
            let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io.clone(), Path::new("/archive"), 1));
            let object =
                |id| ObjectRef { epoch: Epoch::FIRST, segment: SegmentId(id), bytes: 3, hash: [1; 32] };
            runtime(nth).block_on(async {
                let known = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
                let objects: Vec<_> = (0..4).map(object).collect();
                for object in &objects {
                    store.put_once(&object.name(), Bytes::from_static(b"abc").into()).await.unwrap();
                }
                let staging = Staging {
                    io: io.clone(),
                    path: "/staging".into(),
                    packing: Packing::None,
                    free_bytes_min: 0,
                };
                io.arm(Fault { op: Op::Any, nth, failure: Failure::Crash });
                let looked =
                    look_for(store.clone(), Some(known), objects, Segments::default(), staging).await;
                let all_are_there =
                    |found: Vec<_>| found.iter().all(|(_, found)| matches!(found, AuditResult::There));
                assert_eq!(looked.map(all_are_there).ok(), (!io.is_down()).then_some(true), "{nth}");
            });
        }
    }
}
