//! What a read does when it meets a record that retention has removed. Unless it says otherwise, it fails: nothing is left out or
//! marked unasked.

use proof::{
    leaf::Leaf,
    retention::{Erased, Removed},
    stream_name::StreamName,
};
use store::segment::StreamPart;
use types::{Record, Seq, error::Result};

use super::Reader;

/// What a walk does at an erased value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnErased {
    /// Ends before it, and fails when it begins there.
    #[default]
    Fail,
    /// Leaves it out.
    Skip,
    /// Shows it with an empty value.
    Mark,
}

/// What a walk does at removed records that it wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OnRemoved {
    /// Expired events before this position are left out.
    pub expired_before: Seq,
    /// What becomes of erased values.
    pub erased: OnErased,
}

impl OnRemoved {
    /// A search gives what remains.
    pub(super) const SEARCH: Self = Self { expired_before: Seq(u64::MAX), erased: OnErased::Skip };
    /// Digests cover erased events.
    pub(super) const DIGEST: Self = Self { erased: OnErased::Mark, ..Self::SEARCH };

    /// Whether the walk shows such a record.
    pub(super) fn shows(self, seq: Seq, removed: Removed) -> Result<bool> {
        match removed {
            Removed::Expired if seq < self.expired_before => Ok(false),
            Removed::Erased(_) if self.erased != OnErased::Fail => Ok(self.erased == OnErased::Mark),
            _ => Err(removed.error(seq)),
        }
    }
}

impl Reader {
    /// The same reader, whose walks treat removed records in this way.
    #[must_use]
    pub(super) fn on_removed(self, on_removed: OnRemoved) -> Self {
        Self { on_removed, ..self }
    }

    /// The mark of a record, if it is erased. Fails if it has expired.
    pub(super) fn mark_at(&self, seq: Seq) -> Result<Option<Erased>> {
        let removed =
            self.state.sealed().open_at(seq)?.map(|segment| segment.removed(seq)).transpose()?.flatten();
        removed.map(|removed| removed.mark().ok_or_else(|| removed.error(seq))).transpose()
    }

    /// The leaf of a record that was read with [`OnErased::Mark`].
    pub(super) fn leaf_of(&self, Record { seq, op, timestamp_ms, key, value }: &Record) -> Result<Leaf> {
        let leaf = Leaf::of(*op, *seq, *timestamp_ms, key, value);
        let mark = if value.is_empty() { self.mark_at(*seq)? } else { None };
        Ok(mark.map_or(leaf, |mark| Leaf { value_commit: mark.value_sha256, ..leaf }))
    }

    /// A stream's piece in the segment of a position, if that piece has expired.
    pub(crate) fn expired_part(&self, stream: &StreamName, at: Seq) -> Result<Option<StreamPart>> {
        let Some(listed) = self.state.sealed().segment_of(at).filter(|listed| listed.edition() > 0) else {
            return Ok(None);
        };
        let segment = listed.open()?;
        let Some(part) = segment.stream(stream.prefix())? else { return Ok(None) };
        Ok(segment.has_expired(&part)?.then_some(part))
    }
}
