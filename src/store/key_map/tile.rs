//! A tile: up to 256 pages of a run, and a table of them. Runs are written, read and checked a tile at a time.
//!
//! ```text
//! tile    page … ‖ table
//! table   for each page: its first row (16) ‖ its hash (32)
//! ```

use proof::{
    Hash,
    key_map::{PAGE_BYTES, PAGE_ROWS, ROW_BYTES, Row},
    memory::MemoryTree,
    sha256_many::sha256_each,
    tree::root,
};
use xxhash_rust::xxh3::xxh3_64;

pub const TILE_PAGES: usize = 256;
pub const TILE_ROWS: usize = TILE_PAGES * PAGE_ROWS;
pub const ENTRY_BYTES: usize = ROW_BYTES + size_of::<Hash>();
pub const TILE_BYTES: usize = TILE_PAGES * (PAGE_BYTES + ENTRY_BYTES);

/// What a run keeps in memory of each tile.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub first: Row,
    /// Of the tree of its pages.
    pub root: Hash,
    /// xxh3 of its pages, which spares a merge hashing them again.
    pub pages_checksum: u64,
    /// xxh3 of its table.
    pub table_checksum: u64,
}

impl Summary {
    pub const BYTES: usize = ENTRY_BYTES + 16;

    pub fn encode(&self, out: &mut Vec<u8>) {
        encode_entry(self.first, &self.root, out);
        out.extend_from_slice(&self.pages_checksum.to_be_bytes());
        out.extend_from_slice(&self.table_checksum.to_be_bytes());
    }

    pub fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let (first, root) = decode_entry(&std::array::from_fn(|at| bytes[at]));
        let number_at = |start: usize| u64::from_be_bytes(std::array::from_fn(|at| bytes[start + at]));
        Self {
            first,
            root,
            pages_checksum: number_at(ENTRY_BYTES),
            table_checksum: number_at(ENTRY_BYTES + 8),
        }
    }
}

/// The first row and the hash of each page of a tile.
#[derive(Debug)]
pub struct Table(pub Vec<(Row, Hash)>);

impl Table {
    /// None unless these are the bytes that the summary was made of.
    pub fn decode(bytes: &[u8], summary: &Summary) -> Option<Self> {
        (xxh3_64(bytes) == summary.table_checksum)
            .then(|| Self(bytes.as_chunks().0.iter().map(decode_entry).collect()))
    }

    pub fn hashes(&self) -> impl Iterator<Item = Hash> {
        self.0.iter().map(|(_, hash)| *hash)
    }
}

/// Appends the tile of these sorted rows, which fill at least one page and only whole ones.
pub fn encode(rows: &[Row], out: &mut Vec<u8>) -> Summary {
    let start = out.len();
    out.extend(rows.iter().flat_map(|row| row.to_bytes()));
    let (hashes, table_start) = (hash_pages(&out[start..]), out.len());
    rows.chunks(PAGE_ROWS).zip(&hashes).for_each(|(page, hash)| encode_entry(page[0], hash, out));
    Summary {
        first: rows[0],
        root: root_of(&hashes.into_iter().collect()),
        pages_checksum: xxh3_64(&out[start..table_start]),
        table_checksum: xxh3_64(&out[table_start..]),
    }
}

/// The RFC 6962 leaf hash of each page.
pub fn hash_pages(pages: &[u8]) -> Vec<Hash> {
    let pages = pages.as_chunks::<PAGE_BYTES>().0;
    let mut messages = vec![[0; 1 + PAGE_BYTES]; pages.len()];
    messages.iter_mut().zip(pages).for_each(|(message, page)| message[1..].copy_from_slice(page));
    let mut hashes = Vec::with_capacity(pages.len());
    sha256_each(&messages, &mut hashes);
    hashes
}

pub fn root_of(tree: &MemoryTree) -> Hash {
    root(tree, tree.size()).expect("a tree in memory has all its own hashes")
}

fn encode_entry(first: Row, hash: &Hash, out: &mut Vec<u8>) {
    out.extend_from_slice(&first.to_bytes());
    out.extend_from_slice(&hash.0);
}

fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> (Row, Hash) {
    (
        Row::from_bytes(std::array::from_fn(|at| bytes[at])),
        Hash(std::array::from_fn(|at| bytes[ROW_BYTES + at])),
    )
}
