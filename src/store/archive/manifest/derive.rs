//! Derives an entry that is damaged or missing from its object and its neighbours.
//!
//! An entry repeats its object's name and footer, and the digest of the segment before. The next entry has the segment's own
//! digest, which tells the right object from those that earlier epochs have left under the same number.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use types::{
    SegmentId,
    error::{Code, Result},
};

use super::{EPOCHS_MAX, Manifest};
use crate::{
    archive::{Cold, Entry, Epoch, ObjectRef, Trouble, layout, name::Name},
    segment::SegmentSummary,
};

/// The names of the entries that were derived.
pub(super) type Derived = Arc<Mutex<BTreeSet<Name>>>;

impl Manifest {
    /// The same manifest, where reads derive lost entries. Nothing is written.
    #[must_use]
    pub fn deriving(&self) -> Self {
        Self { derived: Some(Derived::default()), ..self.clone() }
    }

    /// The entries that reads have derived so far.
    #[must_use]
    pub fn derived(&self) -> Vec<Name> {
        self.derived.iter().flat_map(|names| names.lock().clone()).collect()
    }

    /// Writes a lost entry again, if an object has the segment with this digest. Only for the cluster of this epoch.
    ///
    /// # Errors
    /// As the store's.
    pub async fn mend_entry(&self, id: SegmentId, digest: &[u8; 32]) -> Result<Option<Entry>> {
        let Some(entry) = self.derive(id).await?.filter(|entry| entry.digest == *digest) else {
            return Ok(None);
        };
        let name = layout::entry(self.epoch, id);
        self.store.put_again(&name, Bytes::copy_from_slice(&entry.encode()).into()).await?;
        base::warn!(archive = self.store.place(), entry = %name, "rewrote a missing manifest entry");
        self.entry(id).await
    }

    /// The entry behind the manifest's last one, if this epoch has uploaded that segment's object.
    #[doc(hidden)]
    pub async fn derive_behind_end(&self, id: SegmentId) -> Result<Option<Entry>> {
        if self.object_names(self.epoch, id).await?.is_empty() {
            return Ok(None);
        }
        Ok(self.derive_if_allowed(id).await?.filter(|entry| entry.object.epoch == self.epoch))
    }

    /// Whether a restored cluster has carried all entries over. Entry 0 is the last of them, and objects come later.
    #[doc(hidden)]
    pub async fn has_begun(&self) -> Result<bool> {
        if self.derived.is_none() {
            return Ok(self.entry(SegmentId(0)).await?.is_some());
        }
        let entries = self.store.list(&layout::entries(self.epoch), None).await?.names;
        match entries.iter().find_map(layout::parse_entry) {
            None => Ok(false),
            Some(SegmentId(0)) => Ok(true),
            Some(_) => Ok(!self.store.list(&layout::segments(self.epoch), None).await?.names.is_empty()),
        }
    }

    /// As [`Manifest::entry`], for a segment that is known to have been archived.
    pub(super) async fn known_entry(&self, id: SegmentId) -> Result<Option<Entry>> {
        match self.entry(id).await {
            Ok(None) => self.derive_if_allowed(id).await,
            Err(error) if error.code() == Code::Corrupt => {
                self.derive_if_allowed(id).await?.map(Some).ok_or(error)
            }
            entry => entry,
        }
    }

    pub(super) async fn derive_if_allowed(&self, id: SegmentId) -> Result<Option<Entry>> {
        let Some(derived) = &self.derived else { return Ok(None) };
        let entry = Box::pin(self.derive(id)).await?;
        derived.lock().extend(entry.as_ref().map(|_| layout::entry(self.epoch, id)));
        Ok(entry)
    }

    /// None if the entry is not lost, or if no object stands in for it.
    async fn derive(&self, id: SegmentId) -> Result<Option<Entry>> {
        match self.store.get(&layout::entry(self.epoch, id)).await {
            Ok(object) if !Entry::fails_checksum(&object.bytes) => return Ok(None),
            Err(error) if !matches!(error.trouble(), Trouble::NotFound | Trouble::Broken) => {
                return Err(error.into());
            }
            _ => {}
        }
        let next = self.sound_entry(SegmentId(id.0.saturating_add(1))).await?;
        let is_before_next =
            |segment: &SegmentSummary| next.as_ref().is_none_or(|next| next.digest_before == segment.digest);
        let Some((object, segment)) = self.find_object(id, is_before_next).await? else { return Ok(None) };
        let Some(before) = id.0.checked_sub(1).map(SegmentId) else {
            return Ok(Some(self.entry_of(&segment, object, [0; 32])));
        };
        let digest_before = match self.sound_entry(before).await? {
            Some(entry) => Some(entry.digest),
            None => {
                let found =
                    self.find_object(before, |before| before.end_seq == segment.head.first_seq).await?;
                found.map(|(_, before)| before.digest)
            }
        };
        Ok(digest_before.map(|digest| self.entry_of(&segment, object, digest)))
    }

    pub(super) async fn sound_entry(&self, id: SegmentId) -> Result<Option<Entry>> {
        self.entry(id)
            .await
            .or_else(|error| if error.code() == Code::Corrupt { Ok(None) } else { Err(error) })
    }

    /// The object of a segment that `fits`, from the newest epoch that has one, in its latest edition.
    async fn find_object(
        &self,
        segment: SegmentId,
        fits: impl Fn(&SegmentSummary) -> bool,
    ) -> Result<Option<(ObjectRef, SegmentSummary)>> {
        for epoch in (Epoch::FIRST.0..=self.epoch.0).rev().take(EPOCHS_MAX as usize).map(Epoch) {
            let mut newest: Option<(ObjectRef, Cold)> = None;
            for (name, hash) in self.object_names(epoch, segment).await? {
                let object = ObjectRef { epoch, segment, bytes: self.store.head(&name).await?, hash };
                match Cold::open_any(self.store.clone(), &object).await {
                    Ok(cold)
                        if fits(cold.summary())
                            && newest.as_ref().is_none_or(|(_, other)| other.edition < cold.edition) =>
                    {
                        newest = Some((object, cold))
                    }
                    Err(error) if error.code() != Code::Corrupt => return Err(error),
                    _ => {}
                }
            }
            if let Some((object, cold)) = newest {
                return Ok(Some((object, cold.summary().clone())));
            }
        }
        Ok(None)
    }

    /// The objects that an epoch has uploaded of a segment, with their hashes. Two leaders may have packed it differently.
    async fn object_names(&self, epoch: Epoch, id: SegmentId) -> Result<Vec<(Name, [u8; 32])>> {
        let page = self.store.list(&layout::segments(epoch), Some(&format!("{:020}", id.0))).await?;
        let with_hash = |name| {
            let (of, hash) = layout::parse_segment_and_hash(&name)?;
            (of == id).then_some((name, hash))
        };
        Ok(page.names.into_iter().filter_map(with_hash).collect())
    }
}
