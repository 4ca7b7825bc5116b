//! The bytes that an event of a load takes on a member and in the archive.

use super::members::{Members, Stored};
use crate::engine::run::Plan;

/// The sample for an estimate, and the pieces in which it is compressed.
const SAMPLE_EVENTS: u64 = 10_000;
const PIECE_BYTES: usize = 64 << 10;
/// Of a file that is too large to hold, nothing is known before a segment is sealed.
const UNKNOWN_EVENT_BYTES: f64 = 500.0;

/// An estimate, until the cluster has sealed a segment that is mostly of the load.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    pub member_bytes: f64,
    pub archive_bytes: f64,
    pub is_measured: bool,
    before: Option<Stored>,
}

impl Footprint {
    pub fn begin(plan: &Plan, members: &Members) -> Self {
        let estimate = plan.corpus.as_ref().map_or(UNKNOWN_EVENT_BYTES, |corpus| {
            let (count, mut sample) = (corpus.lines().min(SAMPLE_EVENTS), Vec::new());
            corpus.body(0, count, &mut sample);
            let packed = |piece| zstd::bulk::compress(piece, 1).map_or(PIECE_BYTES, |packed| packed.len());
            sample.chunks(PIECE_BYTES).map(packed).sum::<usize>() as f64 / count as f64
        });
        Self { member_bytes: estimate, archive_bytes: estimate, is_measured: false, before: members.stored() }
    }

    /// Takes the cluster's own figures, after the load has written so many events.
    pub fn update(&mut self, members: &Members, events: f64) {
        let Some((before, now)) = self.before.zip(members.stored()) else { return };
        let (sealed, archived) = (now.sealed - before.sealed, now.archived - before.archived);
        if sealed <= 0.0 || sealed > 2.0 * events {
            return;
        }
        let archive_bytes = (now.archive_bytes - before.archive_bytes) / archived;
        let member_bytes = (now.member_bytes - before.member_bytes) / sealed;
        // A conversion or an expiry shrinks older segments meanwhile, so a member counts for no less than the archive.
        if archive_bytes.is_finite() && archive_bytes > 0.0 {
            (self.member_bytes, self.archive_bytes, self.is_measured) =
                (member_bytes.max(archive_bytes), archive_bytes, true);
        } else {
            self.member_bytes = self.member_bytes.max(member_bytes);
        }
    }

    /// What an event can take of one disk, which may also hold the archive.
    pub fn stored_bytes_max(&self) -> f64 {
        (self.member_bytes + self.archive_bytes) * if self.is_measured { 1.1 } else { 1.5 }
    }
}
