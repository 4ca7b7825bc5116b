//! Which blocks are lost, for reads that can do without them.
//!
//! A read does not wait, so it cannot tell a cold block from a lost one. Whoever has waited for the download or the repair in
//! vain notes the loss here, and reads again. The note lasts as long as that read, because an object may come back.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use types::{
    ColdBlock, SegmentId, Seq,
    error::{Error, Lost, Result},
};

use super::Sealed;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Block(ColdBlock),
    Object(SegmentId),
    /// The damaged parts of a local file.
    File(SegmentId),
}

/// The places whose loss would explain a failed read, the smallest first.
fn places_of(failed: &Error) -> Vec<Place> {
    match failed.cold_blocks().first() {
        Some(block) => vec![Place::Block(*block), Place::Object(block.segment)],
        None => failed.damaged_segment().map(Place::File).into_iter().collect(),
    }
}

#[derive(Debug, Default)]
pub(super) struct Losses(Mutex<BTreeMap<Place, Weak<Place>>>);

/// A loss that reads know of until this is dropped.
#[derive(Debug)]
pub struct KnownLoss(Arc<Place>);

impl KnownLoss {
    /// Whether a read has failed for this loss.
    #[must_use]
    pub fn explains(&self, failed: &Error) -> bool {
        places_of(failed).contains(&self.0)
    }
}

/// What a restore has left out of salvaged segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LostRecords {
    /// How many records.
    pub count: u64,
    /// One past the last of them that may have changed a key; 0 if all were events of known streams.
    pub keyed_end: Seq,
}

impl Sealed {
    /// Notes that there is no good copy of what a read has `failed` for.
    #[must_use]
    pub fn note_loss(&self, failed: &Error, lost: Lost) -> Option<KnownLoss> {
        let places = places_of(failed);
        let place = *if lost == Lost::Object { places.last() } else { places.first() }?;
        let mut known = self.losses.0.lock();
        known.retain(|_, note| note.strong_count() > 0);
        let note = known.get(&place).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(place));
        known.insert(place, Arc::downgrade(&note));
        Some(KnownLoss(note))
    }

    /// What a read has given; none where that is known to be lost.
    ///
    /// # Errors
    /// Any other error of the read.
    pub fn unless_lost<T>(&self, read: Result<T>) -> Result<Option<T>> {
        let is_known =
            |place: &Place| self.losses.0.lock().get(place).is_some_and(|note| note.strong_count() > 0);
        match read {
            Err(error) if error.loss().is_some() || places_of(&error).iter().any(is_known) => Ok(None),
            read => read.map(Some),
        }
    }

    /// What a restore has left out. It stays the same while the node runs.
    #[must_use]
    pub fn lost_records(&self) -> LostRecords {
        let mut lost = LostRecords::default();
        for segment in self.segments().iter().filter(|segment| segment.flags().is_salvaged) {
            let (count, keyed_end) = match segment.open().and_then(|segment| segment.loss()) {
                Ok(Some(loss)) => (loss.count(), loss.keyed.last().map(|last| last.end)),
                _ => (segment.summary().records(), Some(segment.summary().end_seq)),
            };
            lost = LostRecords { count: lost.count + count, keyed_end: keyed_end.unwrap_or(lost.keyed_end) };
        }
        lost
    }
}
