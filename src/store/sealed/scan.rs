//! Sealed keys in byte order, each with its newest sealed version: the index, what is not in it yet, and keyless events.

use std::iter;

use types::error::Result;

use super::{Pinned, feed::row, stream_rows};
use crate::{
    index::{KeyRange, Merge, Row, merge},
    segment::{AllKeys, Caching, EventKeys, KeyEntry, StoredKeys},
};

type Rows<'a> = Box<dyn Iterator<Item = Result<Row>> + 'a>;

/// Keys in order, tombstones included.
pub type Keys<'a> = Merge<Rows<'a>>;

/// The rows of those `keys` that come before the end of `range`.
fn before_end<'a>(keys: impl Iterator<Item = Result<KeyEntry>> + 'a, range: &KeyRange) -> Rows<'a> {
    let range = range.clone();
    let is_inside = move |row: &Result<Row>| row.as_ref().map_or(true, |row| range.ends_after(&row.key));
    Box::new(keys.map(|entry| entry.map(row)).take_while(is_inside))
}

impl Pinned {
    /// The keys of a range.
    ///
    /// # Errors
    /// When the first keys cannot be read; later errors come as items.
    pub fn keys<'a>(&'a self, range: &KeyRange) -> Result<Keys<'a>> {
        let mut sources = self.index_rows(range);
        for segment in self.unindexed() {
            sources.push(before_end(AllKeys::from(segment.open()?, range.first(), Caching::Fill)?, range));
        }
        if self.first_with_streams < self.indexed {
            let start = range.first().to_vec();
            let events = self.indexed_parts(range).flat_map(move |part| {
                let opened = part.map_err(Into::into).and_then(|part| self.open_part(&part));
                let failure = opened.as_ref().err().cloned().map(Err);
                let keys = opened.map(|(segment, part)| EventKeys::of_stream(segment, Some(part), &start));
                failure.into_iter().chain(keys.into_iter().flatten())
            });
            sources.push(before_end(events, range));
        }
        merge(sources)
    }

    /// As [`Pinned::keys`], as if there were no keyless events.
    ///
    /// # Errors
    /// As [`Pinned::keys`].
    pub fn stored_keys<'a>(&'a self, range: &KeyRange) -> Result<Keys<'a>> {
        let mut sources = self.index_rows(range);
        for segment in self.unindexed().iter().filter(|segment| segment.summary().keys > 0) {
            sources.push(before_end(StoredKeys::from(segment.open()?, range.first(), Caching::Fill)?, range));
        }
        merge(sources)
    }

    /// The index's rows of a range, without those about streams.
    fn index_rows(&self, range: &KeyRange) -> Vec<Rows<'_>> {
        let scan = |range: &KeyRange| self.index.scan(range).map(|row| row.map_err(Into::into));
        if range.first() >= stream_rows::END || !range.ends_after(stream_rows::PREFIX) {
            return vec![Box::new(scan(range))];
        }
        let behind = range.clone().from(stream_rows::END);
        let behind = iter::once_with(move || scan(&behind)).flatten();
        vec![Box::new(scan(&range.clone().before(stream_rows::PREFIX)).chain(behind))]
    }
}
