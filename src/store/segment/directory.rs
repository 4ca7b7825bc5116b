//! The block directory in pages, so that a read of an old segment loads 4 KB of its footer and not all of it.
//!
//! ```text
//! row   0      1       4       8       12             16       24     56
//!       | kind | codec | first | bytes | stored bytes | offset | hash |        in memory only
//! ```
//!
//! A [`Directory`] is made of a footer that was checked against the segment's digest. It keeps 48 bytes for each page of
//! rows: what leads to the right page, and a checksum by which a page that is read again is known to be the same.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use rkyv::{Archived, rancor};
use types::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    block_index::{Block, BlockIndex, join},
    codec::Codec,
    contents::{BlockSum, Kind, Place},
    edition::Edition,
    format::{HEADER_BYTES, align},
    idempotency::DROPPED_IDEMPOTENCY,
    reader::{Parts, Source},
};

const ROW_BYTES: usize = 56;
const PAGE_ROWS: usize = 64;
const PAGE_BYTES: usize = PAGE_ROWS * ROW_BYTES;

/// Sizes of a block's two halves in the footer.
const SUM_BYTES: usize = size_of::<Archived<BlockSum>>();
const PLACE_BYTES: usize = size_of::<Archived<Place>>();

type Row = [u8; ROW_BYTES];

/// The kinds of blocks that are found by the number or the ordinal of a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum ByRecord {
    Records,
    Leaves,
    Notes,
    Events,
    Runs,
    Senders,
}

/// In the order of [`ByRecord`].
const BY_RECORD: [Kind; 6] =
    [Kind::Records, Kind::Leaves, Kind::Notes, Kind::Events, Kind::Runs, Kind::Senders];

/// What stays in memory of a page.
#[derive(Clone, Copy, Debug)]
struct Page {
    checksum: u64,
    /// Where the last block before this page ends that a stub keeps.
    kept_end: u64,
    /// For each of [`BY_RECORD`], the first record of the first such block from this page on; the number of records if
    /// there is no such block.
    firsts: [u32; BY_RECORD.len()],
    key_blocks_before: u32,
}

/// What stays in memory of a segment's block directory.
#[derive(Debug)]
pub(super) struct Directory {
    pages: Box<[Page]>,
    /// For each of [`BY_RECORD`], how many records such blocks cover.
    totals: [u32; BY_RECORD.len()],
    /// Where the arrays of the footer begin in the file. Only some stubs have places of their own.
    sums_at: u64,
    places_at: u64,
    own_places_at: Option<u64>,
    is_stub: bool,
    /// Whether it is a stub of version 3.
    lacks_idempotency: bool,
    /// How many blocks there are.
    pub(super) blocks: u32,
    pub(super) key_blocks: u32,
    /// Numbers of the blocks that a segment has once.
    pub(super) leases: Option<u32>,
    pub(super) idempotency: u32,
    pub(super) key_index: u32,
    pub(super) filter: u32,
    pub(super) subtrees: u32,
    /// Only in version 2.
    pub(super) tail: Option<u32>,
    /// Only in a salvaged segment.
    pub(super) loss: Option<u32>,
    /// Only in version 3.
    pub(super) edition: Option<Edition>,
    /// Numbers of the blocks of streams.
    pub(super) streams: Range<u32>,
    /// How many of the records are keyless events.
    pub(super) keyless: u32,
    pub(super) filter_block: Block,
    /// Size of all rows, the key index and the filter.
    pub(super) tables_bytes: u64,
    /// Whether no block is compressed or left out.
    pub(super) is_plain: bool,
    pub(super) has_tables: bool,
    pub(super) has_idempotency: bool,
    pub(super) has_dropped_idempotency: bool,
}

impl Directory {
    /// The directory of a checked footer, and all its rows.
    pub(super) fn of(parts: &Parts) -> (Self, Bytes) {
        let index: &BlockIndex = &parts.block_index;
        let mut rows = Vec::with_capacity(index.blocks.len() * ROW_BYTES);
        let mut pages = Vec::with_capacity(index.blocks.len().div_ceil(PAGE_ROWS));
        let (mut kept_end, mut key_blocks) = (HEADER_BYTES as u64, 0);
        for blocks in index.blocks.chunks(PAGE_ROWS) {
            let begin = rows.len();
            blocks.iter().for_each(|block| encode(block, &mut rows));
            let checksum = xxh3_64(&rows[begin..]);
            pages.push(Page { checksum, kept_end, firsts: [0; _], key_blocks_before: key_blocks });
            key_blocks += blocks.iter().filter(|block| block.kind == Kind::Keys).count() as u32;
            if let Some(kept) = blocks.iter().rfind(|block| !block.kind.is_cold(parts.lacks_idempotency)) {
                kept_end = kept.offset + u64::from(kept.stored_bytes);
            }
        }
        let (records, keyed) = (index.facts.records, index.facts.records - index.keyless);
        let totals = [keyed, keyed, records, index.keyless, records, records];
        let mut firsts = totals;
        for (page, blocks) in pages.iter_mut().zip(index.blocks.chunks(PAGE_ROWS)).rev() {
            for (first, kind) in firsts.iter_mut().zip(BY_RECORD) {
                *first = blocks.iter().find(|block| block.kind == kind).map_or(*first, |block| block.first);
            }
            page.firsts = firsts;
        }
        let (contents_at, contents_bytes) = parts.contents_at;
        let places_at = contents_at + u64::from(contents_bytes) + index.arrays.places_at;
        let (filter_block, idempotency) = (*index.block(index.filter), index.block(index.idempotency));
        let key_index_bytes = u64::from(index.block(index.key_index).bytes);
        let directory = Self {
            pages: pages.into(),
            totals,
            tail: index.tail,
            loss: index.loss,
            edition: index.edition,
            streams: index.streams.clone(),
            keyless: index.keyless,
            sums_at: contents_at + index.arrays.sums_at,
            places_at,
            own_places_at: parts.has_own_places.then_some(places_at + index.arrays.places_bytes),
            is_stub: parts.stub.is_some(),
            lacks_idempotency: parts.lacks_idempotency,
            blocks: index.blocks.len() as u32,
            key_blocks,
            leases: index.leases,
            idempotency: index.idempotency,
            key_index: index.key_index,
            filter: index.filter,
            subtrees: index.subtrees,
            filter_block,
            tables_bytes: rows.len() as u64 + key_index_bytes + u64::from(filter_block.bytes),
            has_idempotency: idempotency.bytes > 0,
            has_dropped_idempotency: parts.lacks_idempotency
                || index.edition.is_some() && idempotency.is(DROPPED_IDEMPOTENCY),
            has_tables: index.blocks.iter().any(|block| block.codec == Codec::Table),
            is_plain: index.blocks.iter().all(|block| block.codec == Codec::None),
        };
        (directory, rows.into())
    }

    /// Whether blocks of this kind are only in the archive.
    pub(super) const fn is_cold(&self, kind: Kind) -> bool {
        self.is_stub && kind.is_cold(self.lacks_idempotency)
    }

    /// How many pages there are.
    pub(super) fn pages(&self) -> usize {
        self.pages.len()
    }

    /// The memory that it takes beside its own size.
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.pages)
    }

    /// Where a page lies among all rows.
    pub(super) fn page_bytes(&self, page: usize) -> Range<usize> {
        page * PAGE_BYTES..((page + 1) * PAGE_BYTES).min(self.blocks as usize * ROW_BYTES)
    }

    /// The page with the row of a block; `None` if there is no such block.
    pub(super) fn page_of_block(&self, number: u32) -> Option<usize> {
        (number < self.blocks).then_some(number as usize / PAGE_ROWS)
    }

    /// The page with the last block of a kind that begins at or before a record.
    pub(super) fn page_of_record(&self, kind: ByRecord, record: u32) -> Option<usize> {
        let behind = self.pages.partition_point(|page| page.firsts[kind as usize] <= record);
        behind.checked_sub(1).filter(|_| record < self.totals[kind as usize])
    }

    /// That block among the page's `rows`: its number, and the records up to the next block of its kind.
    pub(super) fn find_record(
        &self,
        page: usize,
        rows: &[u8],
        kind: ByRecord,
        record: u32,
    ) -> Option<(u32, Range<u32>)> {
        let mut end =
            self.pages.get(page + 1).map_or(self.totals[kind as usize], |next| next.firsts[kind as usize]);
        for (number, row) in of_kind(page, rows, BY_RECORD[kind as usize]).rev() {
            let first = (&row[4..]).get_u32_le();
            if first <= record {
                return Some((number, first..end));
            }
            end = first;
        }
        None
    }

    /// The page with the `nth` block of the key table; `None` if there are fewer.
    pub(super) fn page_of_key_block(&self, nth: usize) -> Option<usize> {
        let behind = self.pages.partition_point(|page| page.key_blocks_before as usize <= nth);
        behind.checked_sub(1).filter(|_| nth < self.key_blocks as usize)
    }

    /// The number of that block, by the page's `rows`.
    pub(super) fn find_key_block(&self, page: usize, rows: &[u8], nth: usize) -> Option<u32> {
        let before = self.pages[page].key_blocks_before as usize;
        of_kind(page, rows, Kind::Keys).nth(nth - before).map(|(number, _)| number)
    }

    /// Reads the rows of a page from the footer.
    pub(super) fn read_page(&self, source: Source<'_>, page: usize) -> Result<Bytes> {
        let (first, rows) = (page * PAGE_ROWS, self.page_bytes(page).len() / ROW_BYTES);
        let read = |at: u64, bytes: usize| source.read(at + (first * bytes) as u64, rows * bytes);
        let (sums, places) = (read(self.sums_at, SUM_BYTES)?, read(self.places_at, PLACE_BYTES)?);
        let own = self.own_places_at.map(|at| read(at, PLACE_BYTES)).transpose()?;
        let Page { checksum, kept_end, .. } = self.pages[page];
        let rows = self.rows_of(&sums, &places, own.as_deref(), kept_end);
        rows.filter(|rows| xxh3_64(rows) == checksum).map(Bytes::from).ok_or_else(|| {
            let offset = self.sums_at + (first * SUM_BYTES) as u64;
            source.corrupt(offset, "the footer has changed since the segment was opened")
        })
    }

    /// The rows that parts of the footer's arrays stand for. Nothing in them is believed yet.
    fn rows_of(&self, sums: &[u8], places: &[u8], own: Option<&[u8]>, mut kept_end: u64) -> Option<Vec<u8>> {
        let place = |places: &[u8], at: usize| {
            rkyv::from_bytes::<Place, rancor::Error>(&places[at * PLACE_BYTES..][..PLACE_BYTES]).ok()
        };
        let mut rows = Vec::with_capacity(sums.len() / SUM_BYTES * ROW_BYTES);
        for (at, sum) in sums.as_chunks::<SUM_BYTES>().0.iter().enumerate() {
            let sum = rkyv::from_bytes::<BlockSum, rancor::Error>(sum).ok()?;
            let mut block = join(&sum, &place(places, at)?).ok()?;
            if self.is_stub && !self.is_cold(block.kind) {
                (block.offset, block.stored_bytes, block.codec) = (align(kept_end), block.bytes, Codec::None);
                if let Some(own) = own {
                    let own = place(own, at)?;
                    (block.stored_bytes, block.codec) = (own.stored_bytes, Codec::from_byte(own.codec)?);
                }
                kept_end = block.offset + u64::from(block.stored_bytes);
            }
            encode(&block, &mut rows);
        }
        Some(rows)
    }
}

/// The rows of one kind in a page, with the numbers of their blocks.
fn of_kind(page: usize, rows: &[u8], kind: Kind) -> impl DoubleEndedIterator<Item = (u32, &Row)> {
    let rows = rows.as_chunks::<ROW_BYTES>().0.iter().enumerate();
    rows.filter(move |(_, row)| row[0] == kind as u8)
        .map(move |(at, row)| ((page * PAGE_ROWS + at) as u32, row))
}

fn encode(block: &Block, rows: &mut Vec<u8>) {
    rows.put_slice(&[block.kind as u8, block.codec as u8, 0, 0]);
    rows.put_u32_le(block.first);
    rows.put_u32_le(block.bytes);
    rows.put_u32_le(block.stored_bytes);
    rows.put_u64_le(block.offset);
    rows.put_slice(&block.hash);
}

/// A block by its number, from the rows of its page.
pub(super) fn find_block(rows: &[u8], number: u32) -> Option<Block> {
    let row = rows.as_chunks::<ROW_BYTES>().0.get(number as usize % PAGE_ROWS)?;
    let mut numbers = &row[4..];
    Some(Block {
        kind: Kind::from_byte(row[0])?,
        codec: Codec::from_byte(row[1])?,
        first: numbers.get_u32_le(),
        bytes: numbers.get_u32_le(),
        stored_bytes: numbers.get_u32_le(),
        offset: numbers.get_u64_le(),
        hash: *row.last_chunk()?,
    })
}
