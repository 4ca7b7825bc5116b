//! The stage's uploads: which segment goes, and whether the next one begins beside its end.

use std::{mem, sync::Arc, time::Duration};

use base::{data_dir::files::STAGING_FILE, planted::is_planted};
use store::{
    archive::{ObjectRef, Tip, manifest::Uploaded},
    segment::Segment,
};
use tokio::time::Instant;
use types::{SegmentId, error::Result};

use super::Archive;
use crate::archiver::work::{Added, Staging, Upload, add};

/// So many segments are archived between two proposals to a log that stands still.
const PROPOSAL_RETRY_SEGMENTS: u64 = 16;

/// After a longer pause, marker and fence are read again.
const AHEAD_PAUSE_MAX: Duration = Duration::from_secs(1);

/// An object that was uploaded beside the end of the previous segment.
#[derive(Debug)]
pub(super) struct Ahead {
    uploaded: Uploaded,
    segment: Arc<Segment>,
    at: Instant,
}

impl Ahead {
    fn of(self, segment: &Segment) -> Option<Uploaded> {
        let version =
            |segment: &Segment| (segment.summary().id(), segment.edition(), segment.stub().is_some());
        (version(&self.segment) == version(segment) && self.at.elapsed() < AHEAD_PAUSE_MAX)
            .then_some(self.uploaded)
    }
}

impl Archive {
    pub(super) async fn add_next(&mut self) -> Result<()> {
        let id = self.tip.next;
        // Uploads also overlap on a full disk, which stays full if the archive slows down. The next segment takes no more room
        // now than in its own turn: it is staged only where there is room, and after this one's staging file is gone.
        let goes_singly = is_planted(self.deps.consensus.sabotage().upload_singly_when_full)
            && self.options.room.is_short();
        let goes_on = id.0 + 1 < self.ready() && !self.has_gap && !goes_singly;
        let next = self
            .deps
            .state
            .sealed()
            .segment(SegmentId(id.0 + 1))
            .filter(|next| goes_on && next.stub().is_none());
        let Some((tip, object)) = self.add(self.tip, next.and_then(|next| next.open().ok())).await? else {
            return Ok(());
        };
        self.deps.progress.note_objects(id, [object]);
        self.tip = tip;
        self.log_moves |= id.0.is_multiple_of(PROPOSAL_RETRY_SEGMENTS);
        if mem::take(&mut self.has_gap) {
            // What is behind it is read now.
            self.read_at = None;
        }
        Ok(())
    }

    /// Archives the segment behind `tip`, and begins the `next` one. Gives the tip behind it and its object; nothing where the store
    /// is another one now.
    pub(super) async fn add(
        &mut self,
        tip: Tip,
        next: Option<Arc<Segment>>,
    ) -> Result<Option<(Tip, ObjectRef)>> {
        let (id, sealed) = (tip.next, self.deps.state.sealed());
        let Some(segment) = sealed.segment(id).map(|segment| segment.open()).transpose()? else {
            return Ok(None);
        };
        let bytes = segment.summary().file_bytes;
        let _stay = self.deps.gauge.enter(1, bytes);
        let upload = Upload {
            before: id.0.checked_sub(1).and_then(|before| sealed.segment(SegmentId(before))),
            checkpoints: self.checkpoint(&segment)?,
            staging: self.staging(&segment),
            ahead: self.ahead.take().and_then(|ahead| ahead.of(&segment)),
            next: next.as_ref().map(|next| (next.clone(), self.staging(next))),
            segment,
        };
        let add = add(self.target(), self.manifest()?, tip, upload);
        let Some(Added { tip, object, is_new, ahead }) = self.deps.executor.run(add).await? else {
            self.other_store();
            return Ok(None);
        };
        self.ahead =
            ahead.zip(next).map(|(uploaded, segment)| Ahead { uploaded, segment, at: Instant::now() });
        if is_new {
            self.deps.progress.note_uploaded(&object, bytes);
        }
        base::debug!(%id, object = %object.name(), bytes = object.bytes, "segment archived");
        Ok(Some((tip, object)))
    }

    fn staging(&self, segment: &Segment) -> Staging {
        Staging {
            io: self.deps.io.clone(),
            path: self.options.data_dir.join(STAGING_FILE),
            packing: self.options.packing,
            room: self.options.room.clone(),
            archive_dir: self.options.archive_dir.clone(),
            retention_waits: self.deps.state.sealed().has_removal_from(segment.summary().head.first_seq),
        }
    }
}
