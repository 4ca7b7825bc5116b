//! Which segments' idempotency outcomes a start needs, and which may therefore be dropped.
//!
//! ```text
//! segments   … 5 ─── 6 ─── 7 ─── 8 ─── 9        the table of retries is rebuilt from 7, 8 and 9
//!                        ├──── window ─────┤     stubs and editions of 5 and 6 may drop their outcomes
//! ```
//!
//! While there are kept [writers](super::writers), the window reaches back to the oldest segment that has one's newest row.
//!
//! The table is replicated state: a member that lacks one outcome would store a retry that the others replay, and fork the
//! ledger. A member drops outcomes only where its own newest segment ended a whole window later. But copies travel, and a member
//! whose catch-up was interrupted ends at an earlier segment. That member applies nothing until it has fetched later segments.

use std::sync::Arc;

use types::{TimestampMs, error::Result};

use super::{boundary::Boundary, idempotency::Table, settings::Settings};
use crate::{
    sealed::ListedSegment,
    segment::{Idempotency, SegmentSummary},
};

/// From this level on stubs and editions may drop idempotency outcomes. An older member could not do without them.
pub const LEVEL_DROPPED_IDEMPOTENCY: u32 = 11;

/// The time before which outcomes may be dropped. By default none may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdempotencyWindow {
    start_ms: TimestampMs,
}

impl IdempotencyWindow {
    /// Of a ledger whose newest segment has this boundary.
    ///
    /// # Errors
    /// As [`Boundary::decode`].
    pub fn at(boundary: &[u8]) -> Result<Self> {
        let boundary = Boundary::decode(boundary)?;
        let may_drop = boundary.settings.is_some_and(|of| of.feature_level >= LEVEL_DROPPED_IDEMPOTENCY);
        Ok(Self { start_ms: if may_drop { start_ms(&boundary) } else { 0 } })
    }

    /// Of a member that has sealed these segments.
    ///
    /// # Errors
    /// Those of a newest segment that is damaged or cannot be read.
    pub fn behind(segments: &[Arc<ListedSegment>]) -> Result<Self> {
        segments.last().map_or(Ok(Self::default()), |newest| Self::at(&newest.open()?.summary().boundary))
    }

    /// What a new stub or edition of an opened segment does with its outcomes.
    ///
    /// # Errors
    /// As [`Boundary::decode`].
    pub fn of(self, segment: &SegmentSummary) -> Result<Idempotency> {
        // A segment's outcomes are no younger than its end.
        let has_expired =
            self.start_ms > 0 && Boundary::decode(&segment.boundary)?.last_time_ms < self.start_ms;
        Ok(if has_expired { Idempotency::Drop } else { Idempotency::Keep })
    }

    /// How many of the first segments may drop their outcomes, as far as the list shows without opening any.
    #[must_use]
    pub fn expired(self, segments: &[Arc<ListedSegment>]) -> usize {
        if self.start_ms == 0 {
            return 0;
        }
        segments.iter().rposition(|listed| begins_before(listed, self.start_ms)).unwrap_or(0)
    }
}

fn start_ms(boundary: &Boundary) -> TimestampMs {
    let window_ms = boundary.settings.unwrap_or(Settings::BUILT_IN).idempotency_window_ms;
    boundary.last_time_ms.saturating_sub(window_ms).min(boundary.writers.since_ms.unwrap_or(TimestampMs::MAX))
}

fn begins_before(listed: &ListedSegment, time_ms: TimestampMs) -> bool {
    listed.summary().records() > 0 && listed.summary().first_timestamp_ms < time_ms
}

/// The outcomes that are still remembered at `boundary`, the end of the last of these segments.
pub(super) fn remembered(segments: &[Arc<ListedSegment>], boundary: &Boundary) -> Result<Table> {
    let (settings, start_ms) = (boundary.settings.unwrap_or(Settings::BUILT_IN), start_ms(boundary));
    let mut young = Vec::new();
    for listed in segments.iter().rev() {
        if listed.flags().has_idempotency {
            let end_ms = Boundary::decode(&listed.open()?.summary().boundary)?.last_time_ms;
            if end_ms < start_ms {
                break;
            }
            young.push((listed, end_ms));
        }
        if begins_before(listed, start_ms) {
            break;
        }
    }
    let mut table = Table::default();
    for (listed, end_ms) in young.into_iter().rev() {
        match listed.open()? {
            segment if segment.has_dropped_idempotency() => {
                table.note_missing_up_to(
                    end_ms,
                    boundary.writers.since_ms.is_some_and(|since_ms| since_ms <= end_ms),
                );
            }
            segment => table.restore(&segment.idempotency()?, end_ms, &settings)?,
        }
    }
    table.resume(boundary.last_time_ms, boundary.writers, &settings);
    Ok(table)
}
