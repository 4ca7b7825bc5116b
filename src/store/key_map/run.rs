//! One sorted run, in memory or in a file: finds rows, and gives pages with their proofs. All that it reads is checked.

use std::{borrow::Cow, fmt, ops::Range};

use proof::{
    Hash,
    inclusion::inclusion_proof,
    key_map::{PAGE_BYTES, PAGE_ROWS, PageProof, Row},
    memory::MemoryTree,
};
use types::error::{Code, Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    files::RunFile,
    tile::{self, ENTRY_BYTES, Summary, TILE_BYTES, TILE_PAGES, TILE_ROWS, Table, hash_pages, root_of},
};

/// Where a run's tiles are.
pub enum Store {
    Memory(Vec<u8>),
    File(RunFile),
}

pub struct Run {
    range: Range<u64>,
    store: Store,
    tiles: Vec<Summary>,
    /// Over the tiles' roots. A tile has a power of two of pages, so this is the top of the tree over all pages.
    top: MemoryTree,
    root: Hash,
}

impl Run {
    pub fn new(range: Range<u64>, store: Store, tiles: Vec<Summary>) -> Self {
        let top = tiles.iter().map(|tile| tile.root).collect();
        Self { range, store, tiles, root: root_of(&top), top }
    }

    /// The run of these sorted rows, whose positions begin at `start`.
    pub fn in_memory(start: u64, rows: &[Row]) -> Self {
        let mut bytes = Vec::with_capacity(rows.len() / PAGE_ROWS * (PAGE_BYTES + ENTRY_BYTES));
        let tiles = rows.chunks(TILE_ROWS).map(|rows| tile::encode(rows, &mut bytes)).collect();
        Self::new(start..start + rows.len() as u64, Store::Memory(bytes), tiles)
    }

    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    pub const fn root(&self) -> Hash {
        self.root
    }

    pub const fn tiles(&self) -> usize {
        self.tiles.len()
    }

    pub const fn pages(&self) -> usize {
        (self.range.end - self.range.start) as usize / PAGE_ROWS
    }

    /// All rows of a small run.
    pub fn rows(&self) -> Result<Vec<Row>> {
        let mut rows = Vec::with_capacity(self.pages() * PAGE_ROWS);
        (0..self.tiles()).try_for_each(|tile| self.read_tile(tile, &mut rows))?;
        Ok(rows)
    }

    /// Appends the rows of a tile.
    pub fn read_tile(&self, tile: usize, rows: &mut Vec<Row>) -> Result<()> {
        let pages = self.read(tile * TILE_BYTES, self.pages_in(tile) * PAGE_BYTES)?;
        if xxh3_64(&pages) != self.tiles[tile].pages_checksum {
            return Err(self.damaged("tile checksum mismatch"));
        }
        rows.extend(Row::all_in(&pages));
        Ok(())
    }

    /// How many rows are below this one.
    pub fn rank(&self, row: Row) -> Result<usize> {
        let Some(tile) = self.tiles.partition_point(|tile| tile.first < row).checked_sub(1) else {
            return Ok(0);
        };
        let table = self.table(tile)?;
        let page = table.0.partition_point(|(first, _)| *first < row).saturating_sub(1);
        let rows = self.read_pages(tile, &table, page..page + 1)?;
        Ok(tile * TILE_ROWS + page * PAGE_ROWS + Row::all_in(&rows).filter(|other| *other < row).count())
    }

    /// The row that has so many below it.
    pub fn row(&self, rank: usize) -> Result<Row> {
        let (tile, page) = (rank / TILE_ROWS, rank % TILE_ROWS / PAGE_ROWS);
        let rows = self.read_pages(tile, &self.table(tile)?, page..page + 1)?;
        Ok(Row::from_bytes(rows.as_chunks().0[rank % PAGE_ROWS]))
    }

    /// These pages, each with its way to the root.
    pub fn prove(&self, pages: Range<usize>) -> Result<Vec<PageProof>> {
        let mut proofs = Vec::with_capacity(pages.len());
        for tile in pages.start / TILE_PAGES..pages.end.div_ceil(TILE_PAGES) {
            let (table, first) = (self.table(tile)?, tile * TILE_PAGES);
            let within = pages.start.saturating_sub(first)..(pages.end - first).min(TILE_PAGES);
            let tree: MemoryTree = table.hashes().collect();
            let above = inclusion_proof(&self.top, tile as u64, self.top.size())?;
            for (rows, page) in self.read_pages(tile, &table, within.clone())?.chunks(PAGE_BYTES).zip(within)
            {
                let mut siblings = inclusion_proof(&tree, page as u64, tree.size())?;
                siblings.extend_from_slice(&above);
                proofs.push(PageProof::new((first + page) as u64, rows.to_vec(), siblings));
            }
        }
        Ok(proofs)
    }

    /// Removes its file, if it has one. The run stays readable.
    pub fn remove_file(&self) {
        if let Store::File(file) = &self.store {
            file.remove();
        }
    }

    fn pages_in(&self, tile: usize) -> usize {
        (self.pages() - tile * TILE_PAGES).min(TILE_PAGES)
    }

    fn table(&self, tile: usize) -> Result<Table> {
        let pages = self.pages_in(tile);
        let bytes = self.read(tile * TILE_BYTES + pages * PAGE_BYTES, pages * ENTRY_BYTES)?;
        Table::decode(&bytes, &self.tiles[tile]).ok_or_else(|| self.damaged("table checksum mismatch"))
    }

    fn read_pages(&self, tile: usize, table: &Table, pages: Range<usize>) -> Result<Cow<'_, [u8]>> {
        let bytes = self.read(tile * TILE_BYTES + pages.start * PAGE_BYTES, pages.len() * PAGE_BYTES)?;
        match hash_pages(&bytes).into_iter().eq(table.0[pages].iter().map(|(_, hash)| *hash)) {
            true => Ok(bytes),
            false => Err(self.damaged("a page does not match its hash")),
        }
    }

    fn read(&self, offset: usize, length: usize) -> Result<Cow<'_, [u8]>> {
        match &self.store {
            Store::Memory(bytes) => Ok(Cow::Borrowed(&bytes[offset..offset + length])),
            Store::File(file) => {
                file.read(offset as u64, length).map(Cow::Owned).map_err(|e| self.damaged(e))
            }
        }
    }

    /// The file goes, so that the map is rebuilt from this run on when it is opened again.
    fn damaged(&self, why: impl fmt::Display) -> Error {
        self.remove_file();
        let Range { start, end } = self.range;
        Error::new(Code::Corrupt, format!("the key map of records {start} to {end} is damaged: {why}"))
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Run({:?}, {})", self.range, self.root)
    }
}
