//! Reads the columns of some zones of a segment, as one range: from this disk, or from the archive.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use search::piece_filter::ColumnZone;

use super::{Check, SearchFilters, Stored};
use crate::{
    archive::layout,
    sealed::{ListedSegment, cold::fetch::RemoteBlocks},
};

impl SearchFilters {
    /// The bytes at [`ColumnZone::range_of`] these zones, checked. None if only the head is here, or the file is damaged, which
    /// makes it due. Blocks.
    #[must_use]
    pub fn read_columns(&self, segment: &ListedSegment, zones: &[ColumnZone]) -> Option<Bytes> {
        let file = self.open(segment).ok().filter(|file| matches!(file.stored, Stored::Whole(_)))?;
        let bytes = file
            .read_range(ColumnZone::range_of(zones))
            .ok()
            .filter(|bytes| ColumnZone::are_in(zones, bytes));
        if bytes.is_none() {
            self.make_due(segment.summary().id(), Check::Pages);
        }
        bytes
    }

    /// Notes that a count has not had to read this many events.
    pub fn note_counted(&self, events: u64) {
        self.column_events.fetch_add(events, Relaxed);
    }

    /// Notes that a count has not had to parse this many rows of a table.
    pub fn note_counted_rows(&self, rows: u64) {
        self.table_events.fetch_add(rows, Relaxed);
    }
}

impl RemoteBlocks {
    /// As [`SearchFilters::read_columns`], with one request to the archive. None after any failure, and if a member with other
    /// settings has made the object.
    pub async fn fetch_columns(&self, segment: &ListedSegment, zones: &[ColumnZone]) -> Option<Bytes> {
        let name =
            layout::search_filter(segment.summary().id(), &segment.filter_digest(), zones.first()?.version);
        self.fetch_range(&name, ColumnZone::range_of(zones))
            .await
            .filter(|bytes| ColumnZone::are_in(zones, bytes))
    }
}
