//! What deleting earlier editions need not read twice: a directory's listing, and an object that was just verified.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use types::SegmentId;

use crate::archive::{ObjectRef, name::Name};

/// How long a verified object counts as sound. A deletion can wait for weeks, for a member or a lock.
const VERIFIED_AGE_MAX: Duration = Duration::from_secs(3_600);

/// What one node remembers between calls of [`Manifest::delete_earlier`](super::Manifest::delete_earlier).
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct DeletionCache {
    listing: Mutex<Listing>,
    verified: Mutex<BTreeMap<SegmentId, (ObjectRef, Instant)>>,
}

#[derive(Debug, Default)]
struct Listing {
    names: BTreeSet<Name>,
    /// The segments that the listing has been used for.
    used: BTreeSet<SegmentId>,
}

impl DeletionCache {
    /// Begins a round of deletions. A member may have uploaded an earlier edition since the last one.
    pub fn forget_listing(&self) {
        *self.listing.lock() = Listing::default();
    }

    /// Notes that every byte of an object has just been read and compared with its name.
    pub fn note_verified(&self, object: ObjectRef) {
        self.verified.lock().insert(object.segment, (object, Instant::now()));
    }

    /// Has a segment's object read again before anything is deleted.
    pub fn forget_verified(&self, id: SegmentId) {
        self.verified.lock().remove(&id);
    }

    pub(super) fn is_verified(&self, object: &ObjectRef) -> bool {
        let verified = self.verified.lock();
        verified
            .get(&object.segment)
            .is_some_and(|(known, at)| known == object && at.elapsed() < VERIFIED_AGE_MAX)
    }

    /// The listed names of a segment in `dirs`. None if the listing is older than the `kept` object, or than the last attempt.
    pub(super) fn take_names(&self, dirs: &[String], kept: &ObjectRef) -> Option<Vec<Name>> {
        let mut listing = self.listing.lock();
        (listing.names.contains(&kept.name()) && listing.used.insert(kept.segment))
            .then(|| names_of(&listing.names, dirs, kept.segment))
    }

    /// Keeps a new listing, and takes a segment's names from it.
    pub(super) fn keep_listing(&self, names: BTreeSet<Name>, dirs: &[String], id: SegmentId) -> Vec<Name> {
        let own = names_of(&names, dirs, id);
        *self.listing.lock() = Listing { names, used: [id].into() };
        own
    }
}

fn names_of(names: &BTreeSet<Name>, dirs: &[String], id: SegmentId) -> Vec<Name> {
    // A dot sorts behind a dash and before any digit, so these two names enclose those of the segment.
    let range =
        |dir| Name::within(dir, &format!("{:020}-.", id.0))..Name::within(dir, &format!("{:020}.", id.0));
    dirs.iter().flat_map(|dir| names.range(range(dir))).cloned().collect()
}
