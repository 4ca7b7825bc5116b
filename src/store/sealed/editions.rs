//! Putting another [edition](Segment::edition) in the place of a segment, and forgetting what the earlier one held.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use proof::retention::{Horizons, Retention};
use tokio::sync::{Mutex, OwnedMutexGuard};
use types::{
    SegmentId, Seq,
    error::{Error, Result},
};

use super::{ListedSegment, Sealed};
use crate::segment::{Segment, Withheld, file_name, remove, stub_name};

#[derive(Debug, Default)]
pub(super) struct Editions {
    locks: BTreeMap<SegmentId, Weak<Mutex<()>>>,
    /// The segments whose file or stub is about to be written anew, or has been since the start.
    rewritten: BTreeSet<SegmentId>,
    /// Those that retention has not looked at since.
    unchecked: BTreeSet<SegmentId>,
    unlawful: BTreeSet<(SegmentId, u32)>,
    /// The position of the newest record of a removal.
    last_removal: Option<Seq>,
    /// How far events have expired by that record.
    horizons: Arc<Horizons>,
}

impl Sealed {
    /// Held by whoever replaces a segment's file or stub: a repair, an eviction, a rewrite or a conversion.
    pub async fn lock_file(&self, id: SegmentId) -> OwnedMutexGuard<()> {
        let lock = {
            let locks = &mut self.editions.lock().locks;
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(&id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(id, Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    /// Call this before another edition gets the name of a segment's file or stub. Blocks.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn expect_edition(&self, listed: &ListedSegment) -> Result<()> {
        self.expect_rewrite(listed.summary().id());
        self.catalog.forget(&listed.row).map_err(|error| Error::io("writing the catalog of segments", &error))
    }

    pub(super) fn expect_rewrite(&self, id: SegmentId) {
        self.editions.lock().rewritten.insert(id);
    }

    /// Whether a read of this segment may have failed only because another file has taken its name.
    #[must_use]
    pub fn is_rewritten(&self, id: SegmentId) -> bool {
        self.editions.lock().rewritten.contains(&id)
    }

    /// As [`Sealed::replace`], for a stub.
    ///
    /// # Errors
    /// As [`Sealed::replace`].
    pub fn replace_stub(&self, id: SegmentId) -> Result<()> {
        self.swap(
            Segment::open_in(&*self.io, &self.dir, id, Arc::clone(&self.cache))?,
            &self.dir.join(stub_name(id)),
        )
    }

    pub(super) fn note_edition(&self, listed: &ListedSegment) {
        self.recheck_edition(listed.summary().id());
        self.search_filters.note_edition(listed);
        self.hot.clear();
    }

    /// Has retention look at a segment's file and object again.
    pub fn recheck_edition(&self, id: SegmentId) {
        self.editions.lock().unchecked.insert(id);
    }

    /// The segments whose edition has changed, or was doubted, since the last call.
    #[must_use]
    pub fn take_new_editions(&self) -> BTreeSet<SegmentId> {
        std::mem::take(&mut self.editions.lock().unchecked)
    }

    /// Notes what the newest state of retention has removed.
    pub fn note_removal(&self, state: &Retention) {
        let mut editions = self.editions.lock();
        (editions.last_removal, editions.horizons) =
            (state.last_removal.map(Seq), Arc::new(state.expired.clone()));
    }

    /// The erased values that the segments still hold.
    #[must_use]
    pub fn withheld(&self) -> &Withheld {
        &self.opener.withheld
    }

    /// How far events have expired. Files may still have them.
    #[must_use]
    pub fn horizons(&self) -> Arc<Horizons> {
        Arc::clone(&self.editions.lock().horizons)
    }

    /// Whether records were removed at or after a position, so that the ledger as it was there cannot be read whole.
    #[must_use]
    pub fn has_removal_from(&self, position: Seq) -> bool {
        self.editions.lock().last_removal >= Some(position)
    }

    /// Deletes the damaged file of a segment that a start has set aside.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn remove_set_aside(&self, id: SegmentId) -> Result<()> {
        remove(&*self.io, &self.dir.join(file_name(id)).with_added_extension("damaged"))
    }

    /// Makes the scrub and repairs treat this edition as damaged, because it lacks too much.
    pub fn note_unlawful(&self, id: SegmentId, edition: u32) {
        self.editions.lock().unlawful.insert((id, edition));
    }

    pub(super) fn is_unlawful(&self, listed: &ListedSegment) -> bool {
        self.editions.lock().unlawful.contains(&(listed.summary().id(), listed.edition()))
    }

    /// Drops hot records and the copies of cold blocks, and makes the removal of filters durable. Blocks.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn drop_copies(&self) -> Result<()> {
        self.hot.clear();
        self.cold
            .empty()
            .map_err(|error| Error::io("emptying the cache of blocks from the archive", &error))?;
        self.io
            .sync_dir(&self.dir)
            .map_err(|error| Error::io(format!("syncing {}", self.dir.display()), &error))?;
        self.search_filters.sync_removals()
    }
}
