//! Adds a segment to the manifest. While segments wait, each takes three round trips:
//!
//! ```text
//!  this segment   put object ─► read it back, put checkpoint ─► put entry ─► read it back
//!  the next one                                        pack ─► look for entry and object ─► put object ─► …
//! ```
//!
//! **No object is uploaded before the previous entry is written.** Verifiers take two objects behind the manifest's end for lost
//! entries, and a restore refuses such an archive.

use std::future::ready;

use bytes::Bytes;
use futures_util::future::{OptionFuture, join, join3};
use types::error::{Code, Error, Result};

use super::{Manifest, Tip, checkpoint_size};
use crate::{
    archive::{
        entry::Entry,
        layout,
        object::{self, Cold, ObjectRef, Staged},
        store::{Put, Trouble},
    },
    segment::SegmentSummary,
};

/// Where a segment's object comes from.
#[derive(Debug)]
pub enum Source<F> {
    /// This packs the segment, unless the manifest has it already.
    Pack(F),
    /// The segment's file has left this node, so the object has to be there. So entries come again that were lost.
    There(ObjectRef),
    /// It was uploaded beside the end of the previous segment.
    Ahead(Uploaded),
}

/// An object that was put and not read back yet, and that had no entry.
#[derive(Debug)]
pub struct Uploaded {
    object: ObjectRef,
    digest: [u8; 32],
}

impl Manifest {
    /// Archives the segment behind `tip`: uploads it unless it has an entry already, reads it back, puts the signed
    /// checkpoints and at last the entry. Everything is in the store when this returns; it can be called again
    /// after any failure.
    ///
    /// `stage` packs the segment; it is called when there is something to upload. A checkpoint covers records up to
    /// the segment's end, not beyond.
    ///
    /// # Errors
    /// As the store's and those of `stage`; [`Code::Corrupt`] when the store has another segment in its place, or
    /// keeps other bytes than it was given; [`Code::Internal`] for a segment or a checkpoint that does not belong.
    pub async fn add(
        &self,
        tip: &mut Tip,
        segment: &SegmentSummary,
        checkpoints: &[Bytes],
        stage: impl FnOnce() -> Result<Staged>,
    ) -> Result<Entry> {
        Ok(self.add_before(tip, segment, checkpoints, Source::Pack(stage), || None, ready(false)).await?.0)
    }

    /// As [`Manifest::add`], and uploads the object of the next segment, if `pack_next` gives one and the archive `is_still_ours`.
    /// This segment's staging file is gone before that call. A failure of the next segment is left to its own turn.
    ///
    /// # Errors
    /// As [`Manifest::add`]; [`Code::Corrupt`] when an object that has to be there is not, or is another.
    pub async fn add_before(
        &self,
        tip: &mut Tip,
        segment: &SegmentSummary,
        checkpoints: &[Bytes],
        source: Source<impl FnOnce() -> Result<Staged>>,
        pack_next: impl FnOnce() -> Option<Staged>,
        is_still_ours: impl Future<Output = bool>,
    ) -> Result<(Entry, Option<Uploaded>)> {
        if !matches!(source, Source::Ahead(_))
            && let Some(entry) = self.entry(segment.id()).await?
        {
            return Ok((self.adopt(tip, segment, entry).await?, None));
        }
        let entry = self.put_object_and_notes(*tip, segment, checkpoints, source).await?;
        // From here on the object is there, and nothing names it.
        let name = layout::entry(self.epoch, segment.id());
        let next = pack_next().filter(|next| next.object().segment == Tip::behind(&entry).next);
        let look =
            OptionFuture::from(next.as_ref().map(|next| self.may_upload(next.object(), is_still_ours)));
        let (put, may_upload) =
            join(self.store.put_once(&name, Bytes::copy_from_slice(&entry.encode()).into()), look).await;
        let put = put?;
        // From here on the ledger in the store ends with this segment, or with what another leader has made of it.
        let upload = async {
            let next = next.filter(|_| put == Put::Created && may_upload == Some(true))?;
            next.put(&*self.store, true).await.ok()?;
            Some(Uploaded { object: *next.object(), digest: *next.digest() })
        };
        let (there, uploaded) = join(self.entry(segment.id()), upload).await;
        let there =
            there?.ok_or_else(|| self.damaged(&name, "the file was not found right after it was written"))?;
        if put != Put::Conflict && there == entry {
            *tip = Tip::behind(&entry);
            return Ok((entry, uploaded));
        }
        Ok((self.adopt(tip, segment, there).await?, None))
    }

    /// Gives the entry that may be written then.
    async fn put_object_and_notes(
        &self,
        tip: Tip,
        segment: &SegmentSummary,
        checkpoints: &[Bytes],
        source: Source<impl FnOnce() -> Result<Staged>>,
    ) -> Result<Entry> {
        let name = layout::entry(self.epoch, segment.id());
        let wrong = |what: String| Error::new(Code::Internal, format!("{name} cannot be added: {what}"));
        let sizes = checkpoints.iter().map(|note| checkpoint_size(note));
        let sizes = sizes.collect::<Result<Vec<_>, _>>().map_err(wrong)?;
        if let Some(size) = sizes.iter().find(|size| **size > segment.end_seq.0) {
            return Err(wrong(format!("checkpoint size {size} is past the end of the segment")));
        }
        let entry_of = |object: ObjectRef, digest: &[u8; 32]| {
            let (entry, mut after) = (self.entry_of(segment, object, tip.digest), tip);
            after.follow(&entry).map_err(|what| wrong(what.into()))?;
            match object.segment == segment.id() && *digest == segment.digest {
                true => Ok(entry),
                false => Err(wrong("the packed object contains a different segment".into())),
            }
        };
        let entry = match source {
            Source::There(object) => {
                let entry = entry_of(object, &segment.digest)?;
                self.is_there(segment, &object).await.map_err(|error| self.cannot_enter(&object, error))?;
                return self.put_notes(checkpoints).await.map(|()| entry);
            }
            Source::Pack(stage) => {
                let staged = stage()?;
                let entry = entry_of(*staged.object(), staged.digest())?;
                staged.put(&*self.store, false).await?;
                entry
            }
            Source::Ahead(Uploaded { object, digest }) => entry_of(object, &digest)?,
        };
        let (checked, noted) =
            join(object::check_new(&*self.store, &entry.object), self.put_notes(checkpoints)).await;
        checked.and(noted).map(|()| entry)
    }

    /// Whether the archive is still ours, and has neither this object nor an entry for its segment.
    async fn may_upload(&self, object: &ObjectRef, is_still_ours: impl Future<Output = bool>) -> bool {
        let is_absent = async {
            !self.store.looks_before_put(object.bytes)
                || self
                    .store
                    .head(&object.name())
                    .await
                    .is_err_and(|error| error.trouble() == Trouble::NotFound)
        };
        matches!(join3(is_still_ours, is_absent, self.entry(object.segment)).await, (true, true, Ok(None)))
    }

    /// Reads an object back that is to be the segment's.
    pub(super) async fn is_there(&self, segment: &SegmentSummary, object: &ObjectRef) -> Result<()> {
        object::check(&*self.store, object).await?;
        Cold::open(self.store.clone(), object, &segment.digest).await.map(|_| ())
    }

    /// Why an entry that was lost cannot be written again.
    fn cannot_enter(&self, object: &ObjectRef, error: Error) -> Error {
        if !matches!(error.code(), Code::NotFound | Code::Corrupt) {
            return error;
        }
        let what = format!(
            "the manifest in {} has no entry for segment {}, and the entry cannot be rebuilt. This node no longer has \
             the segment's file, and object {} is unreadable: {}. Restore the object, transfer leadership to a member \
             that has the file, or set storage.archive_dir or storage.s3 to the archive that has the object",
            self.store.place(),
            object.segment,
            object.name(),
            error.message()
        );
        Error::new(Code::Corrupt, what)
    }

    /// Goes on from an entry that is there, if it is of the same segment and its object is sound.
    async fn adopt(&self, tip: &mut Tip, segment: &SegmentSummary, entry: Entry) -> Result<Entry> {
        let name = layout::entry(self.epoch, segment.id());
        let mut after = *tip;
        after.follow(&entry).map_err(|what| self.damaged(&name, what))?;
        let same = (entry.digest, entry.end_seq, entry.root_after, entry.last_log)
            == (segment.digest, segment.end_seq, segment.root_after, segment.last_log);
        if !same {
            return Err(self.damaged(&name, "the entry does not match the segment that this node sealed"));
        }
        object::check(&*self.store, &entry.object).await?;
        *tip = after;
        Ok(entry)
    }
}
