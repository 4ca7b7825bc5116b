//! What a restored ledger has in the archive from its start: the segments of the epoch before.
//!
//! ```text
//! epoch 1   0 ─── 1 ─── 2 ─── 3 ─── …        what the old cluster added after the restore is not gone on from
//!           ▲     ▲     ▲
//! epoch 2   0 ◄── 1 ◄── 2     link ─── …     the same objects; entry 0 is written last
//! ```
//!
//! Every manifest begins with the first segment, so that each tells the whole ledger, and is checked from one end to
//! the other by whoever knows nothing of epochs. Entries cost a quarter of a kilobyte for each segment; no object is
//! copied. An epoch is there for those who restore as soon as its entry 0 is: so that one is the last to be written, and
//! until then the archive's newest epoch is the one before, whole. The others are written in order, several at once, and an
//! attempt that was interrupted goes on behind those that are there.
//!
//! This module does not own the objects' contents: they were verified by the restore that made this node.

use std::pin::pin;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{ENTRIES, Fork, Manifest, Own, Tip, checkpoint_size};
use crate::archive::{
    ObjectRef,
    entry::Entry,
    layout::{self, Epoch},
    store::{Put, Trouble},
};

impl Manifest {
    /// Takes over what the earlier epoch has of this ledger that has most of it, unless this one has begun already; the
    /// checkpoints that were signed of that, too. `own` tells the segments that are sealed here. How many entries there
    /// were, and where the earlier epochs part from this ledger. It can be called again after any failure, and by several
    /// nodes at once.
    ///
    /// # Errors
    /// As the store's; [`Code::Corrupt`] where all earlier manifests are damaged.
    pub async fn carry_over(
        &self,
        own: impl Fn(SegmentId) -> Option<Own>,
    ) -> Result<(u64, Vec<(Epoch, Result<Fork>)>)> {
        self.carry_over_for(own, |_| true).await
    }

    /// As [`Manifest::carry_over`], for a node that can archive a segment again only where it `has_file`. Another segment
    /// keeps its entry although its object is lost, or nothing behind it could be archived.
    ///
    /// # Errors
    /// As [`Manifest::carry_over`].
    pub async fn carry_over_for(
        &self,
        own: impl Fn(SegmentId) -> Option<Own>,
        has_file: impl Fn(SegmentId) -> bool,
    ) -> Result<(u64, Vec<(Epoch, Result<Fork>)>)> {
        self.carry_over_editions(own, |id| has_file(id).then_some((u32::MAX, None))).await
    }

    /// As [`Manifest::carry_over_for`], with the edition of each segment, and its object if it is a stub. A later edition is not taken over: this ledger was restored
    /// from before that removal, and has no record of it.
    #[doc(hidden)]
    pub async fn carry_over_editions(
        &self,
        own: impl Fn(SegmentId) -> Option<Own>,
        edition: impl Fn(SegmentId) -> Option<(u32, Option<ObjectRef>)>,
    ) -> Result<(u64, Vec<(Epoch, Result<Fork>)>)> {
        if self.epoch == Epoch::FIRST {
            return Ok((0, Vec::new()));
        }
        // The restore that made this node may have derived entries.
        let forks = self.deriving().forks(&own).await?;
        if self.entry(SegmentId(0)).await?.is_some() {
            return Ok((0, forks));
        }
        let mut good: Vec<&Fork> = forks.iter().filter_map(|(_, fork)| fork.as_ref().ok()).collect();
        if let ([], Some((_, Err(error)))) = (&good[..], forks.first()) {
            return Err(error.clone());
        }
        // Of equal ones the newest, which comes first.
        good.sort_by_key(|fork| std::cmp::Reverse(fork.segments));
        for Fork { epoch, segments, .. } in good {
            let earlier = Self { epoch: *epoch, ..self.deriving() };
            let Some(first) = earlier.shared(SegmentId(0), *segments, &edition).await? else { continue };
            let tip = self.carry_behind(&first, &earlier, *segments, &edition).await?;
            match self.carry_notes(&earlier, tip.end_seq).await {
                // What is signed there stays there, and the new cluster signs all of it anew.
                Err(error) if error.code() == Code::Corrupt => {
                    base::warn!(%error, "skipping a corrupt checkpoint that was archived before the ledger was restored");
                }
                carried => carried?,
            }
            self.put_entry(first).await?;
            // From here on the epoch has begun, with all that it goes on from.
            return Ok((tip.next.0, forks));
        }
        Ok((0, forks))
    }

    /// Copies the entries behind the `first`, up to the first one that cannot be shared. Gives where they end.
    async fn carry_behind(
        &self,
        first: &Entry,
        earlier: &Self,
        segments: u64,
        edition: &impl Fn(SegmentId) -> Option<(u32, Option<ObjectRef>)>,
    ) -> Result<Tip> {
        let wrong = |id, what| earlier.damaged(&layout::entry(earlier.epoch, id), what);
        let mut tip = Tip::default();
        tip.follow(first).map_err(|what| wrong(SegmentId(0), what))?;
        if let done @ 1.. = self.carried_before(segments).await? {
            tip = Tip::behind(&earlier.there(SegmentId(done)).await?);
        }
        loop {
            let ids = (tip.next.0..segments).take(ENTRIES).map(SegmentId);
            let mut read =
                pin!(stream::iter(ids).map(|id| earlier.shared(id, segments, edition)).buffered(ENTRIES));
            let mut entries = Vec::new();
            while let Some(entry) = read.next().await.transpose()?.flatten() {
                tip.follow(&entry).map_err(|what| wrong(entry.object.segment, what))?;
                entries.push(entry);
            }
            let is_last = entries.len() < ENTRIES;
            let mut put = pin!(stream::iter(entries).map(|entry| self.put_entry(entry)).buffered(ENTRIES));
            while put.next().await.transpose()?.is_some() {}
            if is_last {
                return Ok(tip);
            }
        }
    }

    /// How many entries behind entry 0 and below `segments` an earlier attempt has copied, without a gap.
    async fn carried_before(&self, segments: u64) -> Result<u64> {
        let (dir, mut after, mut done) = (layout::entries(self.epoch), None::<String>, 0);
        loop {
            let page = self.store.list_many(&dir, after.as_deref()).await?;
            for id in page.names.iter().filter_map(layout::parse_entry) {
                if id.0 > done + 1 || id.0 >= segments {
                    return Ok(done);
                }
                done = id.0;
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(done),
            }
        }
    }

    /// The entry for a later epoch of one of the first `segments` segments. None where the object is not there, or is of a later
    /// edition, and can be made again.
    async fn shared(
        &self,
        id: SegmentId,
        segments: u64,
        edition: &impl Fn(SegmentId) -> Option<(u32, Option<ObjectRef>)>,
    ) -> Result<Option<Entry>> {
        if id.0 >= segments {
            return Ok(None);
        }
        let entry = self.there(id).await?;
        let name = entry.object.name();
        let edition = match edition(id) {
            None => return Ok(Some(entry)),
            Some((edition, Some(own))) => {
                let is_later = own != entry.object && self.edition_of(&name).await? > Some(edition);
                return Ok(Some(if is_later { Entry { object: own, ..entry } } else { entry }));
            }
            Some((edition, None)) => edition,
        };
        let is_there = match self.store.head(&name).await {
            Ok(bytes) => bytes == entry.object.bytes,
            Err(error) if error.trouble() == Trouble::NotFound => false,
            Err(error) => return Err(error.into()),
        };
        if is_there && self.edition_of(&name).await? <= Some(edition) {
            return Ok(Some(entry));
        }
        base::warn!(
            object = %name,
            archive = self.store.place(),
            "archive object is missing or incomplete; archiving its segment and all later ones again"
        );
        Ok(None)
    }

    async fn carry_notes(&self, earlier: &Self, end: Seq) -> Result<()> {
        self.put_notes(&earlier.checkpoints(end).await?).await
    }

    /// Puts signed checkpoints, each under the name that its bytes give it.
    pub(super) async fn put_notes(&self, notes: &[Bytes]) -> Result<()> {
        for note in notes {
            let size = checkpoint_size(note).map_err(|what| Error::new(Code::Internal, what))?;
            let name = layout::checkpoint(self.epoch, size, blake3::hash(note).as_bytes());
            if self.store.put_once(&name, note.clone().into()).await? == Put::Conflict {
                return Err(self.spoiled(&name, "the content does not match the hash in its name"));
            }
        }
        Ok(())
    }

    /// Puts an entry of an earlier epoch into this one.
    async fn put_entry(&self, entry: Entry) -> Result<()> {
        let name = layout::entry(self.epoch, entry.object.segment);
        let entry = Entry { epoch: self.epoch, ..entry };
        let put = self.store.put_once(&name, Bytes::copy_from_slice(&entry.encode()).into()).await?;
        if put == Put::Conflict {
            // The entry was lost and entered again before, by an object of this epoch.
            let there = self.entry(entry.object.segment).await?;
            if there.is_none_or(|there| there.digest != entry.digest) {
                return Err(self.damaged(&name, "the entry does not match the segment that this node sealed"));
            }
        }
        Ok(())
    }
}
