//! The tables that lead to a segment's blocks: directory, key index and filter, two bytes a record together.
//!
//! A segment either holds them whole, or reads the page that it needs through the block cache. Tools and a node's newest
//! segments hold them. The filter has one hash for all of it, so its first reader loads it whole, and keeps a checksum of
//! each page for the later ones.

use std::{ops::Range, sync::Arc};

use base::runtime::without_blocking_others;
use bytes::Bytes;
use types::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    KeyHash, Segment,
    block_index::Block,
    cache::{BlockKey, Part},
    codec::Codec,
    directory::{ByRecord, find_block},
    filter,
    key_block::{KeyIndexView, PackedVersion},
};

const FILTER_PAGE_BYTES: usize = 4 << 10;

/// A segment's tables, whole and checked.
pub(super) struct Tables {
    rows: Bytes,
    key_index: Bytes,
    filter: Bytes,
}

impl Segment {
    /// Reads directory, key index and filter, unless they are held already, and holds them.
    ///
    /// # Errors
    /// Those of [`Segment::subtrees`].
    pub fn hold_tables(&self) -> Result<()> {
        if self.holds_tables() {
            return Ok(());
        }
        let pages = (0..self.directory.pages()).map(|page| self.directory.read_page(self.source(), page));
        self.hold_with(pages.collect::<Result<Vec<_>>>()?.concat().into())
    }

    /// As [`Segment::hold_tables`], with the directory's rows at hand.
    pub(super) fn hold_with(&self, rows: Bytes) -> Result<()> {
        let number = self.directory.key_index;
        let page = self.directory.page_of_block(number);
        let at = page.and_then(|page| find_block(&rows[self.directory.page_bytes(page)], number));
        let key_index = self.load_at(self.source(), number, &at.ok_or_else(|| self.no_block())?)?;
        let filter = self.load_filter()?;
        self.tables.store(Some(Arc::new(Tables { rows, key_index, filter })));
        Ok(())
    }

    /// From now on reads load what they need of the tables, through the cache.
    pub fn release_tables(&self) {
        if self.holds_tables() {
            self.tables.store(None);
        }
    }

    /// Whether the tables are in memory, whole.
    #[must_use]
    pub fn holds_tables(&self) -> bool {
        self.tables.load().is_some()
    }

    /// The memory that the tables take while they are held.
    #[must_use]
    pub const fn tables_bytes(&self) -> u64 {
        self.directory.tables_bytes
    }

    /// The memory that the segment takes outside the cache.
    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        self.footer_bytes() + if self.holds_tables() { self.tables_bytes() } else { 0 }
    }

    /// The memory that the segment takes without its tables.
    #[must_use]
    pub fn footer_bytes(&self) -> u64 {
        let summary = self.summary();
        let of_summary =
            summary.boundary.len() + summary.frontier_before.len() + size_of_val(&*summary.high_subtrees);
        let checksums =
            (self.directory.filter_block.bytes as usize).div_ceil(FILTER_PAGE_BYTES) * size_of::<u64>();
        let paths = 2 * self.path.as_os_str().len();
        (size_of::<Self>() + of_summary + self.directory.heap_bytes() + checksums + paths) as u64
    }

    /// Whether the segment may hold versions of this key; `false` is certain. A hash rules out no keyless event.
    ///
    /// # Errors
    /// Those of [`Segment::subtrees`], where the tables are not held.
    pub fn ask_filter(&self, key: KeyHash) -> Result<bool> {
        Ok(self.keyless_events() > 0 || self.ask_key_table(key)?)
    }

    /// As [`Segment::ask_filter`], about the key table alone.
    pub(crate) fn ask_key_table(&self, key: KeyHash) -> Result<bool> {
        if let Some(tables) = &*self.tables.load() {
            return Ok(filter::may_contain(&tables.filter, key));
        }
        let at = &self.directory.filter_block;
        if at.bytes == 0 {
            return Ok(false);
        }
        if at.codec != Codec::None {
            return Ok(filter::may_contain(&self.block(self.directory.filter)?, key));
        }
        let offset = filter::offset_of(at.bytes as usize, key);
        let page = offset / FILTER_PAGE_BYTES;
        let cached = BlockKey { file: self.number, part: Part::Filter, block: page as u32 };
        let bytes: Bytes = self.cache.get(cached, || self.load_filter_page(page))?;
        Ok(filter::block_may_contain(&bytes, offset % FILTER_PAGE_BYTES, key))
    }

    /// As [`Segment::ask_filter`], for a caller that only saves work by it: a filter that cannot be read rules nothing out.
    #[must_use]
    pub fn may_contain(&self, key: KeyHash) -> bool {
        self.ask_filter(key).unwrap_or(true)
    }

    fn load_filter(&self) -> Result<Bytes> {
        let filter = self.load_at(self.source(), self.directory.filter, &self.directory.filter_block)?;
        self.filter_checksums.get_or_init(|| filter.chunks(FILTER_PAGE_BYTES).map(xxh3_64).collect());
        Ok(filter)
    }

    fn load_filter_page(&self, page: usize) -> Result<Bytes> {
        let at = &self.directory.filter_block;
        let range = page * FILTER_PAGE_BYTES..((page + 1) * FILTER_PAGE_BYTES).min(at.bytes as usize);
        let Some(checksums) = self.filter_checksums.get() else {
            let filter = without_blocking_others(at.bytes as usize, || self.load_filter())?;
            return Ok(Bytes::copy_from_slice(&filter[range]));
        };
        let offset = at.offset + range.start as u64;
        let bytes = self.source().read(offset, range.len())?;
        if xxh3_64(&bytes) != checksums[page] {
            return Err(self.corrupt(offset, "the key filter has changed since it was checked"));
        }
        Ok(bytes.into())
    }

    /// The place among key blocks of the only one that can hold the newest version of `key` below `before`.
    pub(super) fn key_block_of(&self, key: &[u8], before: PackedVersion) -> Result<Option<usize>> {
        let find = |index: &[u8]| match KeyIndexView::open(index) {
            Ok(view) => Ok(view.block_of(key, before)),
            Err(what) => Err(self.corrupt_block(self.directory.key_index, what)),
        };
        if let Some(tables) = &*self.tables.load() {
            return find(&tables.key_index);
        }
        find(&self.block(self.directory.key_index)?)
    }

    /// What `find` finds among the rows of a page, where the directory says it is.
    fn in_page<T>(&self, page: usize, find: impl FnOnce(&[u8]) -> Option<T>) -> Result<T> {
        if let Some(tables) = &*self.tables.load() {
            return find(&tables.rows[self.directory.page_bytes(page)]).ok_or_else(|| self.no_block());
        }
        let cached = BlockKey { file: self.number, part: Part::Directory, block: page as u32 };
        let rows: Bytes = self.cache.get(cached, || self.directory.read_page(self.source(), page))?;
        find(&rows).ok_or_else(|| self.no_block())
    }

    /// What the directory says of a block.
    pub(super) fn entry(&self, number: u32) -> Result<Block> {
        let page = self.directory.page_of_block(number).ok_or_else(|| self.no_block())?;
        self.in_page(page, |rows| find_block(rows, number))
    }

    /// All blocks, in file order.
    pub(super) fn entries(&self) -> Result<Vec<Block>> {
        (0..self.directory.blocks).map(|number| self.entry(number)).collect()
    }

    /// The last block of a kind that begins at or before a record, and the records from there to the next such block.
    pub(super) fn block_before(&self, kind: ByRecord, record: u32) -> Result<Option<(u32, Range<u32>)>> {
        let Some(page) = self.directory.page_of_record(kind, record) else { return Ok(None) };
        self.in_page(page, |rows| self.directory.find_record(page, rows, kind, record)).map(Some)
    }

    /// The block that holds the keyed record with this ordinal, the record's slot in it, and how many slots the block has.
    pub(super) fn record_block(&self, record: u32) -> Result<(u32, usize, usize)> {
        let (number, records) =
            self.block_before(ByRecord::Records, record)?.ok_or_else(|| self.no_block())?;
        Ok((number, (record - records.start) as usize, records.len()))
    }

    /// The number of the `nth` block of the key table; `None` beyond the last.
    pub(super) fn key_block(&self, nth: usize) -> Result<Option<u32>> {
        let Some(page) = self.directory.page_of_key_block(nth) else { return Ok(None) };
        self.in_page(page, |rows| self.directory.find_key_block(page, rows, nth)).map(Some)
    }

    /// Says that a block is damaged.
    pub(super) fn corrupt_block(&self, number: u32, what: &str) -> Error {
        self.corrupt(self.entry(number).map_or(0, |at| at.offset), what)
    }

    pub(super) fn no_block(&self) -> Error {
        self.corrupt(self.contents_offset(), "a block is missing from the block directory")
    }
}
