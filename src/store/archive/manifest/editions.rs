//! Replaces a segment's object by a later edition, and deletes the earlier ones.
//!
//! ```text
//! upload, read back ─► the entry names it ─► … every member has left the old object … ─► fence ─► delete
//! ```
//!
//! An entry only ever moves to a later edition, and only earlier editions are deleted. So a former leader that is late harms nothing.

use std::collections::BTreeSet;

use bytes::Bytes;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{DeletionCache, EPOCHS_MAX, Manifest};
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

    /// Uploads an edition, which no entry names yet.
    #[doc(hidden)]
    pub async fn upload_edition(&self, own: Claim, edition: &Staged) -> Result<()> {
        self.check_fence(own).await?;
        edition.upload(&*self.store).await
    }

    /// Makes a segment's entry name an uploaded edition, if that entry is still `old`.
    #[doc(hidden)]
    pub async fn swap_entry(&self, own: Claim, old: &Entry, object: ObjectRef) -> Result<()> {
        self.check_fence(own).await?;
        let name = layout::entry(self.epoch, old.object.segment);
        let new = Bytes::copy_from_slice(&Entry { object, ..old.clone() }.encode());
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

    /// Deletes the objects of a segment's editions before `edition`, in every epoch, all filters but that of `filter_digest`, and
    /// what interrupted uploads have left. Where something may remain, it deletes the rest and fails.
    #[doc(hidden)]
    pub async fn delete_earlier(
        &self,
        own: Claim,
        entry: &Entry,
        edition: u32,
        filter_digest: &[u8; 32],
        cache: &DeletionCache,
    ) -> Result<()> {
        let (names, mut remains) = self.names_of(own, &entry.object, cache).await?;
        let (mut earlier, mut unknown) = (Vec::new(), None);
        for epoch in self.epochs() {
            let dir = layout::segments(epoch);
            for name in names.iter().filter(|name| name.dir() == dir) {
                if self.edition_of(name).await? >= Some(edition) {
                    continue;
                }
                match self.is_copy(entry, epoch, name).await {
                    Ok(is_copy) => earlier.extend(is_copy.then_some(name)),
                    Err(error) => unknown = Some(self.cannot_tell(epoch, name, error)?),
                }
            }
        }
        // Nor is the operator told to delete an object before the kept one is known to be sound.
        if !earlier.is_empty() || unknown.is_some() {
            let kept = self.entry_with(entry.object.segment, &entry.digest).await?.object;
            self.check_kept(&kept, cache).await?;
            if earlier.contains(&&kept.name()) {
                return Err(Error::new(
                    Code::Conflict,
                    format!("the manifest still refers to {}", kept.name()),
                ));
            }
        }
        let is_earlier = |name: &&Name| {
            layout::parse_search_filter(name).is_some_and(|(_, digest)| digest != *filter_digest)
        };
        earlier.extend(names.iter().filter(is_earlier));
        for name in earlier {
            self.check_fence(own).await?;
            if let Err(error) = self.store.destroy(name).await {
                remains.get_or_insert(error.into());
            }
        }
        remains.or(unknown).map_or(Ok(()), Err)
    }

    /// This epoch and the earlier ones, the newest first.
    fn epochs(&self) -> impl Iterator<Item = Epoch> + use<> {
        (Epoch::FIRST.0..=self.epoch.0).rev().take(EPOCHS_MAX as usize).map(Epoch)
    }

    /// The names of a segment's objects and filters, and why the store may hold more.
    async fn names_of(
        &self,
        own: Claim,
        kept: &ObjectRef,
        cache: &DeletionCache,
    ) -> Result<(Vec<Name>, Option<Error>)> {
        let dirs = Vec::from_iter(self.epochs().map(layout::segments).chain([layout::SEARCH_FILTERS.into()]));
        if let Some(names) = cache.take_names(&dirs, kept) {
            return Ok((names, None));
        }
        self.check_fence(own).await?;
        let start = format!("{:020}-", kept.segment.0);
        let (mut names, mut doubt) = (BTreeSet::new(), None);
        let mut is_whole = true;
        for dir in &dirs {
            // Before the listing, which then has whatever an upload finished meanwhile.
            doubt = doubt.or(self.store.remove_all_unfinished(dir).err());
            if let Some(all) = self.store.list_whole(dir)? {
                names.extend(all);
                continue;
            }
            is_whole = false;
            match self.store.list_with_deleted(dir, &start).await {
                Err(error) if error.trouble() == Trouble::Denied => {
                    doubt.get_or_insert(error);
                    names.extend(self.store.list(dir, Some(&start)).await?.beginning_with(&start));
                }
                listed => names.extend(listed?),
            }
        }
        if is_whole && doubt.is_none() {
            return Ok((cache.keep_listing(names, &dirs, kept.segment), None));
        }
        Ok((
            names.into_iter().filter(|name| name.last().starts_with(&start)).collect(),
            doubt.map(Error::from),
        ))
    }

    /// Makes sure that the object which stays is sound. One that was verified a short while ago only has to be there.
    async fn check_kept(&self, kept: &ObjectRef, cache: &DeletionCache) -> Result<()> {
        if !cache.is_verified(kept) || self.store.head(&kept.name()).await? != kept.bytes {
            cache.forget_verified(kept.segment);
            object::check(&*self.store, kept).await?;
            cache.note_verified(*kept);
        }
        Ok(())
    }

    /// Whether an object holds the segment of `entry`. An earlier epoch may have other records under the same number.
    async fn is_copy(&self, entry: &Entry, epoch: Epoch, name: &Name) -> Result<bool> {
        let Some((segment, hash)) = layout::parse_segment_and_hash(name) else { return Ok(false) };
        if *name == entry.object.name() {
            return Ok(true);
        }
        if let Some(there) = (Self { epoch, ..self.clone() }).sound_entry(segment).await? {
            return Ok(there.digest == entry.digest);
        }
        let object = ObjectRef { epoch, segment, bytes: self.store.head(name).await?, hash };
        Ok(Cold::open_any(self.store.clone(), &object).await?.summary().digest == entry.digest)
    }

    /// The advice for an object that has no entry and cannot be read. Any other `error` is passed on.
    fn cannot_tell(&self, epoch: Epoch, name: &Name, error: Error) -> Result<Error> {
        let state = match error.code() {
            Code::NotFound => "was deleted, but the bucket keeps earlier versions of it",
            Code::Corrupt => "is damaged",
            _ => return Err(error),
        };
        let what = format!(
            "{name} in {} {state}. The object may still hold removed records, and this ledger does not need it. It \
             could also be the only copy of records from epoch {} that are not in this ledger. Unless you need those, \
             delete it (in a versioned bucket, delete each version by its id)",
            self.store.place(),
            epoch.0
        );
        Ok(Error::new(Code::Conflict, what))
    }
}
