//! How a leader finds the end of the manifest, without reading the entries before it: those are the audit's.
//!
//! ```text
//! a restored ledger: compare ─► claim ─► carry over ─► the last archived entry, or the store's newest ─► the entries behind it
//! ```

use std::sync::Arc;

use base::memory;
use store::{
    archive::{
        Entry, Epoch, Manifest, ObjectRef, Tip,
        fence::holder,
        manifest::{Behind, Fork, Gap, Own},
        store::PAGE_NAMES_MAX,
    },
    sealed::Segments,
    state::{State, link::Link},
};
use types::{SegmentId, Seq, error::Result};

use super::work::{Target, other_ledger};

/// Where reading begins.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    /// At the newest entry that can be compared with a segment. The log says that so many segments are archived.
    Newest { archived: u64 },
    /// Behind what is known.
    Behind(Tip),
}

/// What a leader has read of the manifest.
#[derive(Debug)]
pub(super) struct Followed {
    /// Entries that it begins with and did not have before: those of the epoch before.
    pub(super) carried: u64,
    /// The first entry that was read.
    pub(super) from: SegmentId,
    /// Where its entries end, or a gap is.
    pub(super) tip: Tip,
    /// The objects that the entries between those name.
    pub(super) objects: Vec<ObjectRef>,
    /// Whether entries are behind that.
    pub(super) has_gap: bool,
}

fn digest_and_end(segments: &Segments, id: SegmentId) -> Option<Own> {
    let segment = segments.get(usize::try_from(id.0).ok()?)?;
    Some((segment.original_digest().ok()?, segment.summary().end_seq))
}

/// What the archive has beyond a restored ledger that is about to claim it. Writes nothing.
pub(super) async fn compare(target: Target, manifest: Manifest, state: Arc<State>) -> Result<Option<Behind>> {
    let (own, archived) = (target.claim, state.archived());
    // What the old cluster has uploaded since a restore from its archive must not block the new one.
    if own.epoch == Epoch::FIRST || archived.is_of_restore_before(own.epoch.0) {
        return Ok(None);
    }
    let has_archived = archived.epoch == own.epoch.0;
    // The claim itself tells a cluster that it has been fenced.
    if holder(&*target.store)
        .await?
        .is_some_and(|holder| holder == own || has_archived && holder.excludes(own))
    {
        return Ok(None);
    }
    let restored = state.newest(&Link::key(own.epoch.0))?.map_or(Seq(0), |link| link.seq);
    let segments = state.sealed().segments();
    manifest.behind(|id| digest_and_end(&segments, id), restored).await
}

/// Claims the archive, and reads the manifest to its end; nothing where it is another store than the probed one. What
/// it says of segments that are sealed here has to be of the same ones. The manifest of a restored ledger begins with what
/// the epoch before it has.
pub(super) async fn read(
    target: Target,
    manifest: Manifest,
    start: Start,
    segments: Segments,
) -> Result<Option<Followed>> {
    if !target.claim().await? {
        return Ok(None);
    }
    let here = |id: SegmentId| segments.get(usize::try_from(id.0).ok()?);
    let own = |id| digest_and_end(&segments, id);
    let edition = |id| {
        let segment = here(id).filter(|segment| !segment.flags().is_salvaged)?;
        Some((segment.edition(), segment.stub().map(|stub| ObjectRef::of_stub(id, stub))))
    };
    let (carried, forks) = match start {
        Start::Behind(Tip { next: SegmentId(1..), .. }) => (0, Vec::new()),
        _ => manifest.carry_over_editions(own, edition).await?,
    };
    let (archive, epoch) = (target.store.place(), target.claim.epoch.0);
    warn_of(archive, epoch, &forks);
    let mut objects = Vec::new();
    let mut take = |entry: &Entry| match here(entry.object.segment) {
        Some(segment) if !segment.is_known_as(&entry.digest) => Err(other_ledger(entry.object.segment)),
        _ => {
            objects.push(entry.object);
            Ok(())
        }
    };
    let (from, tip) = match start {
        Start::Behind(tip) => (tip.next, tip),
        Start::Newest { archived } => match newest(&manifest, archived, segments.len() as u64).await? {
            Some(entry) => take(&entry).map(|()| (entry.object.segment, Tip::behind(&entry)))?,
            None => Default::default(),
        },
    };
    let (tip, gap) = manifest.follow_to_gap(tip, take).await?;
    if tip.next.0 > PAGE_NAMES_MAX as u64 {
        // A directory is listed whole, and those names are not needed again.
        memory::release_now();
    }
    if let Some(Gap { missing, there }) = &gap {
        base::warn!(
            archive,
            "the archive has lost {missing} but still has {there}; the missing entry will be written again"
        );
    }
    Ok(Some(Followed { carried, from, tip, objects, has_gap: gap.is_some() }))
}

/// The last of the `archived` segments' entries. A member's own directory may lack that one, and a restored ledger has archived
/// nothing yet: then the store's newest entry.
pub(super) async fn newest(manifest: &Manifest, archived: u64, sealed: u64) -> Result<Option<Entry>> {
    let last_before = async |end: u64| match end.min(sealed).checked_sub(1) {
        Some(last) => manifest.entry(SegmentId(last)).await,
        None => Ok(None),
    };
    if let Some(entry) = last_before(archived).await? {
        return Ok(Some(entry));
    }
    last_before(manifest.newest().await?.map_or(0, |newest| newest.0.saturating_add(1))).await
}

/// Says what lies in earlier epochs and is not in this ledger: a cluster that still wrote while another was restored.
fn warn_of(archive: &str, epoch: u32, forks: &[(Epoch, Result<Fork>)]) {
    for (earlier, fork) in forks {
        let earlier = earlier.0;
        match fork {
            Ok(fork) if fork.leaves_records() => {
                let (from, to) = (fork.shared.0, fork.end.0 - 1);
                base::warn!(
                    archive,
                    epoch,
                    records = to - from + 1,
                    "epoch {earlier} of the archive holds records {from} to {to}, which are not in this ledger. This \
                     ledger was restored from an older backup, or before the cluster of epoch {earlier} had archived \
                     those records. If you need them, stop this cluster and restore again: scribe restore --epoch {earlier}"
                );
            }
            Ok(_) => {}
            Err(error) => base::warn!(
                archive,
                epoch,
                %error,
                "cannot tell whether this restored ledger lacks records that an earlier cluster archived (epoch {earlier})"
            ),
        }
    }
}
