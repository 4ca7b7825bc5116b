//! Keys that a scan of an old position meets although they were first written later.
//!
//! To learn that such a key has no older version, every older segment's filter is asked. Where many come in a row, as with
//! ascending keys under a load, the segments are asked once for their next key instead.

use base::memory::Meter;
use bytes::Bytes;
use proof::stream_name::seq_in_key;
use types::{Seq, error::Result};

use super::{
    record::Record,
    values::{Values, sealed_below},
};
use crate::{
    sealed::Sealed,
    segment::{Caching, StoredKeys},
};

/// Asking a segment for its next key costs about as much as asking its filter so many times.
const IN_A_ROW_MIN: u32 = 16;

/// What one scan, which goes through keys in ascending order, has learnt.
#[derive(Default)]
pub(super) struct NewerKeys {
    in_a_row: u32,
    gap: Option<Gap>,
}

/// The segments that end at or before the position have no stored key from the one that came last up to here.
enum Gap {
    Before(Bytes),
    Endless,
}

impl NewerKeys {
    /// The scan has met a key that is older than its position.
    pub fn note_older(&mut self) {
        self.in_a_row = 0;
    }

    /// As [`sealed_below`], for a key whose newest sealed version is not below `position`.
    pub fn version_below(
        &mut self,
        sealed: &Sealed,
        key: &[u8],
        position: Seq,
        values: Values,
        meter: Meter<'_>,
    ) -> Result<Option<Record>> {
        // Key tables say nothing of a keyless event, and the index spares it their filters.
        if seq_in_key(key)
            .and_then(|seq| sealed.segment_of(seq))
            .is_some_and(|segment| segment.flags().has_streams)
        {
            return sealed_below(sealed, key, position, values, meter);
        }
        self.gap.take_if(|gap| matches!(gap, Gap::Before(end) if **end <= *key));
        if self.gap.is_some() {
            let around = sealed.open_at(position)?;
            if around.map(|segment| segment.newest(key, position)).transpose()?.flatten().is_none() {
                return Ok(None);
            }
        }
        let version = sealed_below(sealed, key, position, values, meter)?;
        self.in_a_row = if version.is_none() { self.in_a_row + 1 } else { 0 };
        if self.in_a_row >= IN_A_ROW_MIN {
            (self.in_a_row, self.gap) = (0, Some(gap_from(sealed, key, position)?));
        }
        Ok(version)
    }
}

fn gap_from(sealed: &Sealed, key: &[u8], position: Seq) -> Result<Gap> {
    let mut end: Option<Bytes> = None;
    let segments = sealed.segments();
    let older = segments.iter().take_while(|segment| segment.summary().end_seq <= position);
    for segment in older.filter(|segment| segment.summary().keys > 0) {
        let next = StoredKeys::from(segment.open()?, key, Caching::Fill)?.next().transpose()?;
        end = end.into_iter().chain(next.map(|entry| entry.key)).min();
    }
    Ok(end.map_or(Gap::Endless, Gap::Before))
}
