//! The check of one segment, on this member's disk or in the archive.
//!
//! [`Segment::verify`] shows that a segment's records lead from its frontier to its root. That root has to be the one that the
//! next segment begins with, and the newest root a part of the signed tree.

use std::sync::Arc;

use base::threads::{behind_others, budget};
use proof::{Hash, consistency::verify_consistency, frontier::Frontier};
use replication::{raft::Consensus, transfer::repair::Repairs};
use store::{
    archive::store::is_frozen,
    sealed::{ListedSegment, Sealed},
    segment::{BlockCache, Segment},
    state::State,
};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{columns::Columns, findings::Outcome};
use crate::{archiver::reread::Reread, read::Proofs};

/// Records between two looks at whether clients wait.
const PAUSE_EVERY_RECORDS: u64 = 256;

/// What a scrub reads.
#[derive(Debug)]
pub enum Place {
    /// This member's segments and stubs. The archive tells whether the filters of the stubs are its own.
    Local(Repairs, Box<Proofs>, Option<Reread>),
    /// The archive, while this member leads.
    Archive(Reread, Box<Consensus>),
}

impl Place {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Local(..) => "local",
            Self::Archive(..) => "archive",
        }
    }

    /// How many segments a pass would check now; none while passes are another member's.
    pub(super) fn segments(&self, state: &State) -> Option<u64> {
        let sealed = state.sealed().next_id().0;
        match self {
            Self::Local(..) => Some(sealed),
            Self::Archive(_, consensus) => consensus.is_leader().then(|| state.archived().end.min(sealed)),
        }
    }

    /// Whether another check would only repeat the downloads of a repair.
    pub(super) fn is_being_mended(&self, id: SegmentId) -> bool {
        matches!(self, Self::Archive(archive, _) if archive.is_being_mended(id))
    }

    /// Checks a segment, and has it repaired. An error means that no segment can be checked now.
    pub(super) async fn check(&mut self, state: &Arc<State>, listed: Arc<ListedSegment>) -> Result<Outcome> {
        match self {
            Self::Local(repairs, proofs, archive) => {
                let (outcome, verified) = check_local(repairs, proofs, listed).await?;
                if let Some((listed, segment)) = verified {
                    Columns { state: state.clone(), listed }.check_local(segment, archive.as_ref()).await;
                }
                Ok(outcome)
            }
            // The archive has the damaged original, whose loss the operator has accepted.
            Self::Archive(..) if listed.flags().is_salvaged => Ok(Outcome::Salvaged),
            Self::Archive(archive, _) => match archive.object(listed.clone()).await.map(Arc::new) {
                Ok(object) => {
                    let read = object.clone();
                    let outcome = behind_others(move || verify(&read)).await?.or_else(judge)?;
                    if outcome == Outcome::Verified {
                        Columns { state: state.clone(), listed }.check_archived(object, archive).await;
                    }
                    Ok(outcome)
                }
                Err(error) => judge(error),
            },
        }
    }
}

fn judge(error: Error) -> Result<Outcome> {
    match error.code() {
        _ if is_frozen(&error) => Ok(Outcome::Elsewhere),
        Code::Unavailable => Err(error),
        code if code == Code::Corrupt || error.damaged_segment().is_some() => {
            Ok(Outcome::Damaged(error.to_string()))
        }
        _ => Ok(Outcome::Unreadable(error.to_string())),
    }
}

/// Also gives the edition that was read, if it is sound.
async fn check_local(
    repairs: &Repairs,
    proofs: &Proofs,
    listed: Arc<ListedSegment>,
) -> Result<(Outcome, Option<(Arc<ListedSegment>, Segment)>)> {
    let read = async || {
        let (sealed, proofs, id) = (repairs.sealed().clone(), proofs.clone(), listed.summary().id());
        // Retention may have installed another edition since the pass listed the segment, or be doing so.
        let alone = sealed.lock_file(id).await;
        let listed = sealed.segment(id).unwrap_or_else(|| listed.clone());
        behind_others(move || {
            let segment = sealed.reopen(&listed)?;
            drop(alone);
            let outcome = verify(&segment)?;
            check_root(&sealed, &proofs, &segment).map(|()| (outcome, Some((listed, segment))))
        })
        .await
    };
    let outcome = match read().await? {
        Err(damage) if damage.damaged_segment().is_some() => match repairs.repair(damage).await {
            Ok(()) => read().await?,
            Err(error) => Err(error),
        },
        read => read,
    };
    let (outcome, verified) = outcome.or_else(|error| judge(error).map(|outcome| (outcome, None)))?;
    if !matches!(outcome, Outcome::Unreadable(_)) {
        repairs.note_scrubbed(listed.summary().id(), matches!(outcome, Outcome::Damaged(_)));
    }
    Ok((outcome, verified))
}

fn verify(segment: &Segment) -> Result<Outcome> {
    let mut records = 0_u64;
    segment.verify(|_| {
        records += 1;
        if records.is_multiple_of(PAUSE_EVERY_RECORDS) {
            budget::pause();
        }
    })?;
    Ok(match segment.stub() {
        Some(_) => Outcome::Elsewhere,
        None if segment.is_salvaged() => Outcome::Salvaged,
        None => Outcome::Verified,
    })
}

/// Checks that the ledger goes on from a segment's root.
fn check_root(sealed: &Sealed, proofs: &Proofs, segment: &Segment) -> Result<()> {
    let (id, size, root) =
        (segment.summary().id(), segment.summary().end_seq, Hash(segment.summary().root_after));
    let is_true = if let Some(listed) = sealed.segment(SegmentId(id.0 + 1)) {
        // A next segment that is damaged or lost is a finding of its own.
        let next =
            Segment::open_ends_in(&**sealed.io(), sealed.dir(), listed.summary().id(), BlockCache::scratch());
        let next = next.ok().filter(|next| next.summary().digest == listed.summary().digest);
        let frontier = next.and_then(|next| Frontier::decode(&next.summary().frontier_before).ok());
        frontier.is_none_or(|frontier| frontier.root() == root)
    } else {
        let unsigned = || Error::new(Code::Unavailable, format!("no checkpoint covers segment {id} yet"));
        let signed = proofs.checkpoint().filter(|signed| size <= signed.size).ok_or_else(unsigned)?;
        // The proof may need hashes of an earlier segment, whose damage is not this one's.
        let proof =
            proofs.consistency(size, signed.size).map_err(|error| Error::new(Code::Io, error.message()))?;
        size.0 == 0 || verify_consistency(size.0, signed.size.0, &root, &signed.root, &proof.hashes).is_ok()
    };
    if is_true {
        return Ok(());
    }
    let what = format!(
        "{} is intact, but not a part of the signed tree: stop this member, remove that file and segments/catalog, and \
         start the member again",
        segment.path().display()
    );
    Err(Error::new(Code::Corrupt, what))
}
