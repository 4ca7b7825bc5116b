//! Reads a block of events that is stored as a table: whole, or only the frames that a query asks for.
//!
//! A table has one checksum for all of it. So its first reader loads it whole, and leaves a checksum of each part in the block
//! cache. Later readers load the front, and each other frame at its first use. The cache gets no byte of an event.

use std::sync::Arc;

use bytes::Bytes;
use search::table::{LaterFrames, Scratch, Table};
use types::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::{BlockRuns, EventBlock, EventTimes};
use crate::segment::{
    Segment,
    block_index::Block,
    cache::{BlockKey, Part},
    codec::{Codec, decompress, open_table},
};

/// The row of a part: where it ends in the table, in four bytes, and its checksum. Part 0 is the front, and each other one a frame.
const ROW_BYTES: usize = 12;

/// A table whose parts have checksums of their own.
#[derive(Debug)]
struct Parts<'a> {
    segment: &'a Segment,
    offset: u64,
    rows: Bytes,
}

impl LaterFrames for Parts<'_> {
    fn read(&self, number: usize) -> Option<Vec<u8>> {
        let rows = self.rows.as_chunks::<ROW_BYTES>().0;
        let end_of = |row: &[u8; ROW_BYTES]| u32::from_le_bytes(row.as_chunks().0[0]);
        let (row, start) = (rows.get(number)?, rows[..number].last().map_or(0, end_of));
        let part = self.segment.source().read(self.offset + u64::from(start), (end_of(row) - start) as usize);
        part.ok().filter(|part| row.ends_with(&xxh3_64(part).to_le_bytes()))
    }
}

/// A block of events that is stored as a table. Where a call gives none, [`Segment::load_events`] says what is wrong.
#[derive(Debug)]
pub struct StoredTable<'a> {
    /// With `parts` only the front, which has passed its checksum.
    stored: Vec<u8>,
    parts: Option<Parts<'a>>,
    /// Where the checksums of the parts are to be left.
    first_read: Option<(&'a Segment, BlockKey)>,
    at: Block,
    events: usize,
    scratch: Scratch,
}

impl<'a> StoredTable<'a> {
    pub(in crate::segment) fn new(stored: Vec<u8>, at: Block, events: usize) -> Self {
        Self { stored, parts: None, first_read: None, at, events, scratch: Scratch::default() }
    }

    /// Reads the front of a table whose parts have these rows.
    pub(in crate::segment) fn in_parts(segment: &'a Segment, at: Block, rows: Bytes) -> Option<Self> {
        let parts = Parts { segment, offset: at.offset, rows };
        let front = Self::new(parts.read(0)?, at, segment.event_block_of(at.first).ok()?.1.len());
        Some(Self { parts: Some(parts), ..front })
    }

    /// The table and the times of its events. They have passed only a checksum, which finds damage but not a forgery.
    pub fn open(&self) -> Option<(Table<'_>, EventTimes)> {
        let Self { stored, at, scratch, .. } = self;
        let table = match &self.parts {
            Some(parts) => Table::open_front(stored, at.bytes as usize, decompress, scratch, parts)?,
            None => open_table(stored, at.bytes as usize, &at.hash, scratch)?,
        };
        if let Some((segment, key)) = self.first_read {
            segment.cache.get(key, || Ok(self.rows_of_parts(&table))).ok()?;
        }
        let mut head = table.head()?;
        let times = EventTimes::take(&mut head, self.events)?;
        (head.is_empty() && table.rows() == self.events).then_some((table, times))
    }

    /// Only for a table that was read whole.
    pub(in crate::segment) fn rows_of_parts(&self, table: &Table<'_>) -> Bytes {
        let (mut rows, mut start) = (Vec::with_capacity(table.frame_ends().len() * ROW_BYTES), 0);
        for end in table.frame_ends() {
            rows.extend((end as u32).to_le_bytes());
            rows.extend(xxh3_64(&self.stored[std::mem::replace(&mut start, end)..end]).to_le_bytes());
        }
        rows.into()
    }

    /// The events of the opened table, if they pass the block's hash.
    pub fn decode(&self, table: &Table<'_>) -> Option<Arc<EventBlock>> {
        self.check(table.decode()?)
    }

    /// As [`StoredTable::decode`], for a table that is decoded already.
    pub fn check(&self, block: Vec<u8>) -> Option<Arc<EventBlock>> {
        self.at.is(&block).then_some(())?;
        EventBlock::decode(block.into(), self.events).ok().map(Arc::new)
    }

    /// Its size in the file.
    pub const fn stored_bytes(&self) -> usize {
        self.at.stored_bytes as usize
    }
}

impl Segment {
    /// Reads a block of events, if it is stored as a table.
    pub fn read_table(&self, wanted: &BlockRuns) -> Option<StoredTable<'_>> {
        let at = self.has_tables().then(|| self.entry(wanted.block.block).ok())??;
        self.read_table_at(&at).ok().flatten()
    }

    /// The same for a query that mostly needs few of its columns.
    pub fn read_table_in_parts(&self, wanted: &BlockRuns) -> Option<StoredTable<'_>> {
        let key = BlockKey { file: self.number, part: Part::TableParts, block: wanted.block.block };
        match self.cache.find(key) {
            Some(rows) => StoredTable::in_parts(self, self.entry(key.block).ok()?, rows),
            None => Some(StoredTable { first_read: Some((self, key)), ..self.read_table(wanted)? }),
        }
    }

    pub(in crate::segment) fn read_table_at(&self, at: &Block) -> Result<Option<StoredTable<'_>>> {
        if at.codec != Codec::Table {
            return Ok(None);
        }
        let stored = self.source().read(at.offset, at.stored_bytes as usize)?;
        Ok(Some(StoredTable::new(stored, *at, self.event_block_of(at.first)?.1.len())))
    }
}
