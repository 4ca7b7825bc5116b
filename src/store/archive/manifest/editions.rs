//! Replaces a segment's object by a later edition, and deletes the earlier ones.
//!
//! ```text
//! upload, read back ─► the entry names it ─► … every member has left the old object … ─► fence ─► delete
//! ```
//!
//! An entry only ever moves to a later edition, and only earlier editions are deleted. So a former leader that is late harms nothing.

use bytes::Bytes;
use proof::{
    error::{Code, Error, Result},
    types::SegmentId,
};

use super::{EPOCHS_MAX, Manifest};
use crate::{
    archive::{
        Cold, Entry, Epoch, ObjectRef, Staged, Trouble,
        fence::{self, Claim},
        layout,
        name::Name,
        object,
        store::Swap,
    },
    segment::{
        SegmentHead,
        format::{self, HEADER_BYTES},
    },
};

impl Manifest {
    /// The entry of an archived segment with this digest.
    #[doc(hidden)]
    pub async fn entry_with(&self, id: SegmentId, digest: &[u8; 32]) -> Result<Entry> {
        let missing =
            || Error::new(Code::Unavailable, format!("segment {id} is not in {} yet", self.store.place()));
        self.entry(id).await?.filter(|entry| entry.digest == *digest).ok_or_else(missing)
    }

    /// The edition that an object's header names; none if the object is gone or has no header.
    #[doc(hidden)]
    pub async fn edition_of(&self, object: &Name) -> Result<Option<u32>> {
        match self.store.get_range(object, 0, HEADER_BYTES as u32).await {
            Ok(header) => Ok(header
                .first_chunk()
                .filter(|header| SegmentHead::decode(header).is_ok())
                .map(format::edition)),
            Err(error) if matches!(error.trouble(), Trouble::NotFound | Trouble::Broken) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn check_fence(&self, own: Claim) -> Result<()> {
        let taken =
            || Error::new(Code::Conflict, format!("{} is not claimed by this cluster", self.store.place()));
        (fence::holder(&*self.store).await? == Some(own)).then_some(()).ok_or_else(taken)
    }

    /// Uploads an edition, and makes the segment's entry name it, if that entry is still `old`.
    #[doc(hidden)]
    pub async fn replace_object(&self, own: Claim, old: &Entry, edition: &Staged) -> Result<()> {
        self.check_fence(own).await?;
        edition.upload(&*self.store).await?;
        let name = layout::entry(self.epoch, old.object.segment);
        let new = Bytes::copy_from_slice(&Entry { object: *edition.object(), ..old.clone() }.encode());
        let there = self.store.get(&name).await?;
        if there.bytes == old.encode()[..]
            && let Swap::Done(_) = self.store.compare_and_set(&name, Some(&there.version), new).await?
        {
            return Ok(());
        }
        Err(Error::new(
            Code::Unavailable,
            format!("{name} in {} was changed by another member", self.store.place()),
        ))
    }

    /// Deletes the objects of a segment's editions before `edition`, in every epoch, and all filters but that of `filter_digest`.
    #[doc(hidden)]
    pub async fn delete_earlier(
        &self,
        own: Claim,
        entry: &Entry,
        edition: u32,
        filter_digest: &[u8; 32],
    ) -> Result<()> {
        let id = entry.object.segment;
        let (start, mut earlier) = (format!("{:020}-", id.0), Vec::new());
        for epoch in (Epoch::FIRST.0..=self.epoch.0).rev().take(EPOCHS_MAX as usize).map(Epoch) {
            for name in self.store.list_with_deleted(&layout::segments(epoch), &start).await? {
                if self.edition_of(&name).await? < Some(edition) && self.is_copy(entry, epoch, &name).await? {
                    earlier.push(name);
                }
            }
        }
        if !earlier.is_empty() {
            let kept = self.entry_with(id, &entry.digest).await?.object;
            object::check(&*self.store, &kept).await?;
            if earlier.contains(&kept.name()) {
                return Err(Error::new(Code::Conflict, format!("the manifest still names {}", kept.name())));
            }
        }
        let filters = self.store.list_with_deleted(layout::SEARCH_FILTERS, &start).await?;
        let is_earlier = |name: &Name| {
            layout::parse_search_filter(name).is_some_and(|(_, digest)| digest != *filter_digest)
        };
        for name in earlier.into_iter().chain(filters.into_iter().filter(is_earlier)) {
            self.check_fence(own).await?;
            self.store.destroy(&name).await?;
        }
        Ok(())
    }

    /// Whether an object holds the segment of `entry`. An earlier epoch may have other records under the same number.
    async fn is_copy(&self, entry: &Entry, epoch: Epoch, name: &Name) -> Result<bool> {
        let Some((segment, hash)) = layout::parse_segment_and_hash(name) else { return Ok(false) };
        if let Some(there) = (Self { epoch, ..self.clone() }).sound_entry(segment).await? {
            return Ok(there.digest == entry.digest);
        }
        let object = ObjectRef { epoch, segment, bytes: self.store.head(name).await?, hash };
        Ok(Cold::open_any(self.store.clone(), &object).await?.summary().digest == entry.digest)
    }
}
