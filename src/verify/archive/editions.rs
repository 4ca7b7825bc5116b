//! Verifying an archive while retention replaces its objects by later editions.
//!
//! ```text
//! an object is gone ─► its entry names another ─► that one is verified ─► after the walk: open again, verify what is new
//! ```
//!
//! The record that allows a removal is archived before any object changes, but perhaps after the entries were read. So a walk
//! that has met a later edition goes on to the archive's new end. A restore cannot do that, because its end is fixed.

use std::sync::Arc;

use store::{
    archive::{Entry, Epoch, Manifest, Store, Trouble},
    segment::Segment,
};
use tokio::runtime::Handle;
use types::error::{Code, Error, Result};

use super::{Archived, Walked, walk};
use crate::{
    Note,
    digests::DigestCheck,
    directory::{Progress, Report, whole},
};

/// The epochs that are searched for the edition of an object that is gone.
const LATER_EPOCHS_MAX: usize = 1_024;

impl Archived {
    /// As [`Archived::verify`], from where `walked` has come to, and with later editions in the place of objects that are gone. None
    /// if there were any: then call this on the archive that [`Archived::reopen`] gives.
    #[doc(hidden)]
    pub fn verify_live(
        &self,
        walked: &mut Walked,
        runtime: &Handle,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        digests: &DigestCheck,
    ) -> Result<Option<Report>> {
        let replaced_before = walked.replaced.len();
        walked.follows_editions = true;
        let report = whole(self.verify_behind(walked, runtime, notes, threads, progress, digests)?)?;
        Ok((walked.replaced.len() == replaced_before).then_some(report))
    }

    /// The same epoch as it is now. It has to begin with the same entries, which keep their objects here.
    #[doc(hidden)]
    pub async fn reopen(&self) -> Result<Self> {
        let mut now = Self::open(self.store.clone(), Some(self.epoch)).await?;
        for (number, old) in self.entries.iter().enumerate() {
            let Some(new) = now.entries.get_mut(number).filter(|new| is_of_same_segment(old, new)) else {
                let place = self.store.place();
                let what =
                    format!("manifest entry {number} in {place} was changed or deleted during verification");
                return Err(Error::new(Code::Corrupt, what));
            };
            new.object = old.object;
        }
        Ok(now)
    }

    /// Fetches a segment that `walked` has passed. An object that the walk may not have seen is verified.
    #[doc(hidden)]
    pub fn verified_segment(&self, walked: &Walked, runtime: &Handle, number: u64) -> Result<Segment> {
        let listed = self.entry(number)?;
        let (entry, segment) = self.fetch_newest(runtime, listed)?;
        if entry.object != listed.object || walked.replaced.contains(&number) {
            walk::verify(self, &entry, &segment, &[], &Progress::default())?;
        }
        Ok(segment)
    }

    /// Fetches an entry's segment, or the edition that has replaced it; gives it with its entry.
    pub(super) fn fetch_newest(&self, runtime: &Handle, entry: &Entry) -> Result<(Entry, Segment)> {
        let mut entry = entry.clone();
        loop {
            match self.fetch(runtime, &entry) {
                Ok(segment) => return Ok((entry, segment)),
                Err(error) => {
                    let explained = || runtime.block_on(explain(&self.store, &entry, self.newest, error));
                    entry = runtime.block_on(self.replacement(&entry)).ok_or_else(explained)?;
                }
            }
        }
    }

    /// The entry as it is now, if it names another object.
    pub(super) async fn replacement(&self, entry: &Entry) -> Option<Entry> {
        let manifest = Manifest::new(self.store.clone(), entry.ledger, entry.epoch);
        let now = manifest.entry(entry.object.segment).await.ok()??;
        (now.object != entry.object && is_of_same_segment(entry, &now)).then_some(now)
    }
}

/// The `error` of reading an entry's object, unless that object is gone because retention in a later epoch has replaced it. The
/// record of that removal is in the later epoch, so the earlier one cannot be judged by itself.
pub(super) async fn explain(store: &Arc<dyn Store>, entry: &Entry, newest: Epoch, error: Error) -> Error {
    let (id, own) = (entry.object.segment, entry.epoch.0);
    if newest.0 <= own
        || !store.head(&entry.object.name()).await.is_err_and(|error| error.trouble() == Trouble::NotFound)
    {
        return error;
    }
    for later in (own + 1..=newest.0).rev().take(LATER_EPOCHS_MAX) {
        let manifest = Manifest::new(store.clone(), entry.ledger, Epoch(later));
        if let Ok(now) = manifest.entry_with(id, &entry.digest).await
            && manifest.edition_of(&now.object.name()).await.is_ok_and(|edition| edition > Some(0))
        {
            let what = format!(
                "cannot tell whether epoch {own} was intact: retention in epoch {later} has removed records from its \
                 segment {id}. The removal is recorded in the later epoch, so verify with --epoch {later}"
            );
            return Error::new(Code::Unavailable, what);
        }
    }
    error
}

/// A rewrite changes nothing of an entry but its object.
fn is_of_same_segment(old: &Entry, new: &Entry) -> bool {
    *old == Entry { object: old.object, ..new.clone() }
}
