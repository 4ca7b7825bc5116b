//! The audit: asks for the size of every object that the manifest names, and for none of their bytes.
//!
//! An object that is gone or has another size is handed to [`mend`](super::mend). One that has other bytes is found by a read,
//! an eviction or `scribe verify --archive`. At its end the audit lists the archive, and hands retention the segments of which an
//! earlier edition is there.

use std::{collections::VecDeque, mem, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use proof::error::{Error, Result};
use store::{
    archive::{Manifest, ObjectRef, Store, Trouble, marker::StoreId},
    sealed::Sealed,
};
use tokio::time::Instant;

use super::{leftovers::Search, work::is_same};

/// Objects that are looked for at once.
const REQUESTS: usize = 16;

/// The objects still to be checked, and the findings so far.
#[derive(Debug, Default)]
pub(super) struct Audit {
    waiting: VecDeque<ObjectRef>,
    /// Whether earlier editions are still to be looked for, after the objects.
    wants_leftovers: bool,
    /// When the next ones may be looked for; none for at once.
    not_before: Option<Instant>,
    wrong_checkpoint: Option<Error>,
    /// Why objects could not be looked for, until all have been.
    failed: Option<Error>,
}

impl Audit {
    /// Begins anew with these.
    pub(super) fn begin(&mut self, objects: Vec<ObjectRef>, has_editions: bool) {
        self.waiting = objects.into();
        self.wants_leftovers = has_editions;
        self.not_before = None;
    }

    /// Whether some are to be looked for now.
    pub(super) fn is_due(&self) -> bool {
        (!self.waiting.is_empty() || self.wants_leftovers)
            && self.not_before.is_none_or(|at| at <= Instant::now())
    }

    pub(super) const fn note_leftovers_rechecked(&mut self) {
        self.wants_leftovers = false;
    }

    /// The next few objects to check.
    pub(super) fn next(&mut self) -> Vec<ObjectRef> {
        let count = self.waiting.len().min(REQUESTS);
        let next = self.waiting.drain(..count).collect();
        if self.waiting.is_empty() {
            self.waiting.shrink_to_fit();
        }
        next
    }

    /// These could not be looked for: they are after `retry`.
    pub(super) fn postpone(&mut self, objects: Vec<ObjectRef>, retry: Duration) {
        self.waiting.extend(objects);
        self.not_before = Some(Instant::now() + retry);
    }

    /// Records why objects cannot be looked for although the store answers; none after a look that worked.
    pub(super) fn note_look(&mut self, failed: Option<Error>, archive: &str) {
        match failed {
            None if self.waiting.is_empty() => self.failed = None,
            None => {}
            Some(error) => {
                if self.failed.is_none() {
                    base::warn!(archive, %error, "cannot check the archive's objects; retrying");
                }
                self.failed = Some(error);
            }
        }
    }

    /// What is wrong with the newest checkpoint; nothing where it is there.
    pub(super) fn note_checkpoint(&mut self, wrong: Option<Error>, archive: &str) {
        let before = mem::replace(&mut self.wrong_checkpoint, wrong);
        let message = |error: &Error| error.message().to_owned();
        match &self.wrong_checkpoint {
            Some(error) if before.as_ref().map(message) != Some(message(error)) => {
                base::error!(archive, %error, "the archive's newest checkpoint is damaged; writes are not affected");
            }
            None if before.is_some() => base::info!(archive, "the archive's newest checkpoint is intact"),
            _ => {}
        }
    }

    /// What an operator has to put right, before what may pass.
    pub(super) fn wrong(&self) -> Option<&Error> {
        self.wrong_checkpoint.as_ref().or(self.failed.as_ref())
    }
}

/// Those of the objects that are gone, or have another size.
///
/// # Errors
/// Where the archive does not answer, or its place is another store's than the `known` one, or empty: nothing is known of
/// any object then.
pub(super) async fn find_lost(
    store: Arc<dyn Store>,
    known: Option<StoreId>,
    objects: Vec<ObjectRef>,
) -> Result<Vec<ObjectRef>> {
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
    let mut lost = Vec::new();
    for (object, size) in looked {
        match size {
            Ok(bytes) if bytes == object.bytes => {}
            Err(error) if !matches!(error.trouble(), Trouble::NotFound | Trouble::Broken) => {
                return Err(error.into());
            }
            _ => lost.push(object),
        }
    }
    Ok(lost)
}

/// Has retention look again at the segments of which an earlier edition is in the archive, as after a copy of it was played back.
pub(super) async fn recheck_leftovers(
    manifest: Manifest,
    known: Option<StoreId>,
    sealed: Arc<Sealed>,
) -> Result<()> {
    is_same(&**manifest.store(), known).await?;
    Search::default().find(&manifest, &sealed).await?.into_keys().for_each(|id| sealed.recheck_edition(id));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::sim::{Failure, Fault, Op, SimIo, SimRng, runtime};
    use bytes::Bytes;
    use proof::types::SegmentId;
    use store::archive::{DirectoryStore, Epoch, LedgerId, probe::probe};

    use super::*;

    fn object(id: u64) -> ObjectRef {
        ObjectRef { epoch: Epoch::FIRST, segment: SegmentId(id), bytes: 3, hash: [id as u8; 32] }
    }

    #[tokio::test(start_paused = true)]
    async fn objects_that_could_not_be_looked_for_are_asked_for_again_later() {
        let mut audit = Audit::default();
        assert!(!audit.is_due());
        audit.begin((0..20).map(object).collect(), false);
        let first = audit.next();
        assert_eq!((first.len(), first[0]), (REQUESTS, object(0)));
        audit.postpone(vec![object(1)], Duration::from_secs(5));
        assert!(!audit.is_due(), "the store is left alone for a while");
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(audit.is_due());
        assert_eq!(audit.next(), [16, 17, 18, 19, 1].map(object), "nothing is forgotten");
        assert!(!audit.is_due(), "until all are looked for anew");
        assert_eq!(audit.waiting.capacity(), 0, "a finished audit holds no memory");
    }

    #[test]
    fn nothing_is_looked_for_where_the_archive_is_not() {
        let io = Arc::new(SimIo::new(1));
        let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io, Path::new("/archive"), 1));
        let look = async |known| find_lost(store.clone(), Some(known), vec![object(0)]).await;
        runtime(1).block_on(async {
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("is it mounted"), "{error}");
            let there = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("emptied, remounted or replaced"), "{error}");
            assert_eq!(look(there).await.unwrap(), [object(0)]);
        });
    }

    /// Wherever its disk goes away, what was there is not taken for lost.
    #[test]
    fn an_archive_that_goes_away_has_lost_nothing() {
        for nth in 0..20 {
            let io = Arc::new(SimIo::new(nth));
            let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io.clone(), Path::new("/archive"), 1));
            runtime(nth).block_on(async {
                let known = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
                let objects: Vec<_> = (0..4).map(object).collect();
                for object in &objects {
                    store.put_once(&object.name(), Bytes::from_static(b"abc").into()).await.unwrap();
                }
                io.arm(Fault { op: Op::Any, nth, failure: Failure::Crash });
                let lost = find_lost(store.clone(), Some(known), objects).await;
                assert_eq!(lost.ok(), (!io.is_down()).then(Vec::new), "{nth}");
            });
        }
    }
}
