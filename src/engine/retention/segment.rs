//! Brings one segment in line with the records.
//!
//! ```text
//! a file   ─► next edition, verified ─► in its place ─► the leader uploads it
//! a stub   ─► the leader: download, next edition, verified, upload ─► each member: download, verified ─► a new stub and filter
//! ```
//!
//! A file that is ahead of its object cannot be evicted. So with tiered storage in a write-once bucket, files go the way of stubs.

use std::{collections::BTreeSet, sync::Arc};

use base::{options::Consistency, threads::behind_others};
use replication::transfer::install::Incoming;
use store::{
    archive::{ObjectRef, fetched, writer::Writer},
    sealed::{ListedSegment, Sealed, search::Build},
    segment::{BlockCache, Idempotency, Segment, ToRemove, partial_name, remove},
    state::idempotency_window::IdempotencyWindow,
};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{Retainer, records::Records};
use crate::archiver::{
    editions::{ArchivedEditions, check_copy, unpack_copy},
    former::FormerPlaces,
    room::Room,
};

pub(super) struct Rewriter {
    pub retainer: Retainer,
    pub archive: Option<Arc<ArchivedEditions>>,
    pub former: FormerPlaces,
    pub room: Room,
}

impl Rewriter {
    fn sealed(&self) -> &Arc<Sealed> {
        self.retainer.node.state.sealed()
    }

    pub fn listed(&self, id: SegmentId) -> Result<Arc<ListedSegment>> {
        self.sealed().segment(id).ok_or_else(|| {
            Error::new(Code::Unavailable, format!("segment {id} is not sealed on this member yet"))
        })
    }

    pub fn archive(&self) -> Result<&ArchivedEditions> {
        let why = "the records are in an archive that this member does not write to: check its credentials and storage.tiering.enable_auto_archival";
        self.archive.as_deref().ok_or_else(|| Error::new(Code::Conflict, why))
    }

    /// Removes what `goal` demands from this member's copy, and from the object if it `uploads`. Gives the copy's edition.
    pub async fn bring_in_line(&self, id: SegmentId, goal: &Records, uploads: bool) -> Result<u32> {
        let listed = self.listed(id)?;
        let erased =
            goal.erasures.erased_in(listed.summary().head.first_seq..listed.summary().end_seq, &goal.state);
        let stop_withholding = || self.sealed().withheld().remove(erased.map(|(seq, _)| seq));
        if listed.flags().is_salvaged {
            stop_withholding();
            return Ok(0);
        }
        let own = self.retainer.read(|| self.listed(id)?.open()).await?;
        if let Some(damage) = self.unlawful(&own).await? {
            self.sealed().note_unlawful(id, own.edition());
            return Err(damage.of_damage(Some(id)));
        }
        let demand = goal.demand(&own)?;
        if own.holds_any(&demand)? {
            self.rewrite(&own, demand, uploads).await.inspect_err(|error| {
                if error.code() == Code::DiskFull {
                    self.room.release_reserve();
                }
            })?;
        }
        stop_withholding();
        let listed = self.listed(id)?;
        if listed.edition() > 0 {
            self.retainer.node.state.forget_recent(listed.summary().end_seq);
            self.sealed().search_filters().remove_stale(&listed)?;
            self.sealed().remove_set_aside(id)?;
        }
        if uploads {
            self.upload(&listed).await?;
        }
        Ok(listed.edition())
    }

    /// Rewrites a file that need not wait for its object. True if [`Rewriter::bring_in_line`] then replaces nothing in the archive.
    pub async fn rewrite_unlocked(&self, id: SegmentId, goal: &Records, uploads: bool) -> Result<bool> {
        if self.listed(id)?.flags().is_salvaged {
            return Ok(true);
        }
        if self.listed(id)?.stub().is_none() && !self.files_wait_for_archive() {
            self.bring_in_line(id, goal, false).await?;
        }
        let (listed, own) = (self.listed(id)?, self.retainer.read(|| self.listed(id)?.open()).await?);
        if own.holds_any(&goal.demand(&own)?)? {
            return Ok(false);
        }
        Ok(!uploads || self.archive()?.entry(&listed).await?.1 == Some(own.edition()))
    }

    /// The damage of a segment that lacks more than the newest records allow.
    pub async fn unlawful(&self, segment: &Segment) -> Result<Option<Error>> {
        if segment.edition() == 0 || self.retainer.records().await?.cover(segment)? {
            return Ok(None);
        }
        self.retainer.reader.barrier(Consistency::Linearizable).await?;
        let what = format!(
            "{} lacks records that no retention policy or erasure request covers",
            segment.path().display()
        );
        Ok((!self.retainer.records().await?.cover(segment)?).then(|| Error::new(Code::Corrupt, what)))
    }

    async fn rewrite(&self, own: &Segment, demand: ToRemove, uploads: bool) -> Result<()> {
        let (id, positions) = (own.summary().id(), own.summary().head.first_seq..own.summary().end_seq);
        // Before the lock, because a read may wait for a repair.
        let pins = self.retainer.read(|| self.retainer.reader.pins(&positions)).await?;
        let window = self.retainer.read(|| self.window()).await?;
        let idempotency = window.of(own.summary())?;
        let _alone = self.sealed().lock_file(id).await;
        let listed = self.listed(id)?;
        if listed.stub().is_some() || self.files_wait_for_archive() {
            return self.rewrite_by_archive(listed, demand, uploads.then_some(pins), idempotency).await;
        }
        self.rewrite_file(listed, demand, pins, idempotency).await
    }

    /// An edition replaces its object, so it keeps the outcomes that a restore needs while the archive lacks the newest segments.
    fn window(&self) -> Result<IdempotencyWindow> {
        let (node, segments) = (&self.retainer.node, self.sealed().segments());
        let archived = if node.archive.is_on() { node.state.archived().end as usize } else { usize::MAX };
        IdempotencyWindow::behind(&segments[..archived.min(segments.len())])
    }

    fn files_wait_for_archive(&self) -> bool {
        self.archive.as_ref().is_some_and(|archive| archive.evicts) && self.retainer.has_write_once_archive()
    }

    async fn rewrite_file(
        &self,
        listed: Arc<ListedSegment>,
        demand: ToRemove,
        pins: BTreeSet<u64>,
        idempotency: Idempotency,
    ) -> Result<()> {
        let (sealed, id) = (self.sealed(), listed.summary().id());
        let incoming = Incoming::create(sealed.io(), sealed.dir(), id)?;
        let (target, source, old) = (incoming.clone(), sealed.clone(), listed.clone());
        let written = behind_others(move || {
            let mut out = Writer::new(target.file.clone());
            source.reopen(&old)?.write_edition(&demand, &pins, idempotency, &mut out)?;
            out.finish().map_err(|error| Error::io(format!("writing {}", target.path.display()), &error))?;
            check_copy(&target.open()?, &old)
        });
        incoming.discard_on_error(written.await?)?;
        sealed.expect_edition(&listed)?;
        incoming.install()?;
        sealed.replace(id)
    }

    /// Only the leader has `pins`, and makes the edition.
    async fn rewrite_by_archive(
        &self,
        listed: Arc<ListedSegment>,
        demand: ToRemove,
        pins: Option<BTreeSet<u64>>,
        idempotency: Idempotency,
    ) -> Result<()> {
        let (archive, sealed, id) = (self.archive()?, self.sealed().clone(), listed.summary().id());
        let not_yet = || {
            Error::new(
                Code::Unavailable,
                format!("the leader has not rewritten the object of segment {id} yet"),
            )
        };
        let (entry, edition) = archive.entry(&listed).await?;
        if pins.is_none() && edition <= Some(listed.edition()) {
            return Err(not_yet());
        }
        let (mut object, mut copy) = (entry.object, archive.fetch(&listed, entry.object).await?);
        self.unlawful(&copy).await?.map_or(Ok(()), Err)?;
        // A follower takes an edition that is not the last one, too, or each try would download it again.
        let is_behind = pins.is_none() && copy.holds_any(&demand)?;
        if let Some(pins) = pins
            && copy.holds_any(&demand)?
        {
            let old = listed.clone();
            let written = behind_others(move || {
                let file =
                    fetched::spool(|mut out| copy.write_edition(&demand, &pins, idempotency, &mut out))?;
                let edition = Segment::from_file(file, copy.path(), BlockCache::scratch())?;
                check_copy(&edition, &old).map(|()| Arc::new(edition))
            });
            (object, copy) = archive.replace(entry, written.await??).await?;
        }
        if listed.stub().is_some() {
            self.install_stub(&listed, copy, object, idempotency).await?;
        } else {
            let source = sealed.clone();
            let incoming = behind_others(move || unpack_copy(&source, &copy)).await??;
            sealed.expect_edition(&listed)?;
            incoming.install()?;
            sealed.replace(id)?;
        }
        if is_behind { Err(not_yet()) } else { Ok(()) }
    }

    async fn install_stub(
        &self,
        listed: &ListedSegment,
        copy: Arc<Segment>,
        object: ObjectRef,
        idempotency: Idempotency,
    ) -> Result<()> {
        let (sealed, id) = (self.sealed().clone(), listed.summary().id());
        // A conversion may have failed to remove it.
        remove(&**sealed.io(), &sealed.dir().join(partial_name(id)))?;
        let (incoming, _) = self
            .retainer
            .read(|| Incoming::stub(sealed.io(), sealed.dir(), &copy, &object, idempotency))
            .await?;
        sealed.expect_edition(listed)?;
        incoming.install()?;
        sealed.replace_stub(id)?;
        let (listed, free_bytes_min) = (self.listed(id)?, self.room.short_below_bytes());
        let state = self.retainer.node.state.clone();
        let build = move || {
            // Right after a start, nobody may have read the settings yet.
            let _ = state.stream_settings();
            Build::from_object(sealed.search_filters(), listed, copy, free_bytes_min)
        };
        if let Err(error) = behind_others(build).await? {
            base::warn!(segment = %id, %error, "a rewritten segment has no search filter");
        }
        Ok(())
    }

    /// Makes sure that the manifest names this member's edition, or a later lawful one.
    async fn upload(&self, listed: &Arc<ListedSegment>) -> Result<()> {
        let archive = self.archive()?;
        let (entry, edition) = archive.entry(listed).await?;
        if edition == Some(listed.edition()) {
            return Ok(());
        }
        if edition > Some(listed.edition()) {
            let Some(error) = self.unlawful(&*archive.fetch(listed, entry.object).await?).await? else {
                return Ok(());
            };
            base::error!(%error, "replacing an archive object with this member's copy");
        }
        let own = match listed.stub() {
            Some(stub) => archive.fetch(listed, ObjectRef::of_stub(listed.summary().id(), stub)).await?,
            None => listed.open()?,
        };
        archive.replace(entry, own).await.map(drop)
    }
}
