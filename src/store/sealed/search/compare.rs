//! Compares a filter that has columns with the segment that it is derived from. Counts from columns read no block, so nothing
//! else ties them to the records. All of it blocks.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use search::piece_filter::Head;
use types::error::Result;

use super::{Build, Check, SearchFilters};
use crate::{sealed::ListedSegment, segment::Segment};

/// What a filter, or its head, turns out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// It is what the segment gives, or has no columns.
    Same,
    /// It was made by other rules than this version has, so it cannot be built again.
    OtherRules,
    /// It is damaged or forged.
    Mismatch,
}

impl SearchFilters {
    /// What this disk has of a segment's filter, if that has columns: the file or its head. Only the head is checked.
    #[must_use]
    pub fn copy_with_columns(&self, segment: &ListedSegment) -> Option<Bytes> {
        let opened = self.open(segment).ok()?;
        opened.head.has_columns().then(|| opened.read_stored().ok())?
    }

    /// Builds a filter again from `records`, with the settings that `copy` names, and compares the two.
    ///
    /// # Errors
    /// Those of reading the segment.
    pub fn compare(
        &self,
        segment: &Arc<ListedSegment>,
        records: &Arc<Segment>,
        copy: &[u8],
    ) -> Result<Comparison> {
        let head = Head::decode(copy, &segment.filter_digest()).filter(Head::has_columns);
        let Some((outline, version)) = head.and_then(|head| Some((head.outline()?, head.version()))) else {
            return Ok(Comparison::Same);
        };
        let Some(settings) = outline.settings() else { return Ok(Comparison::OtherRules) };
        let mut built = Build::again(segment.clone(), records.clone(), Arc::new(settings), &outline)?;
        Head::renumber(&mut built, version);
        if built.starts_with(copy) {
            return Ok(Comparison::Same);
        }
        let true_outline = Head::decode(&built, &segment.filter_digest()).and_then(|head| head.outline());
        if true_outline.is_some_and(|outline| outline.may_differ_in(version)) {
            return Ok(Comparison::OtherRules);
        }
        self.mismatches.fetch_add(1, Relaxed);
        Ok(Comparison::Mismatch)
    }

    /// Stops using a segment's filter, and has it built again if the events are on this disk.
    pub fn discard(&self, segment: &ListedSegment) {
        let id = segment.summary().id();
        self.remove(segment);
        self.known.lock().replaced.insert(id);
        self.make_due(id, Check::Head);
    }

    /// Puts a file in the place of a segment's filter. If that fails, the segment has none.
    pub fn replace(&self, segment: &Arc<ListedSegment>, file: &[u8], free_bytes_min: u64) {
        match self.store(segment, file, free_bytes_min) {
            // The settings may have changed since the file was built.
            Ok(()) => self.make_due(segment.summary().id(), Check::Head),
            Err(_) => self.discard(segment),
        }
    }
}
