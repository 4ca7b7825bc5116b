//! Key → number of its newest record in a memtable, tombstones included.
//!
//! A hash table with linear probing, for one writer and any number of readers, without a lock. Keys are not stored: a cell
//! holds 32 bits of the hash, and the caller compares the record's key. Cells are never emptied. A full table is copied into
//! a larger one; readers that still hold the old one find there everything that was applied before they began.
//!
//! ```text
//! cell   hash u32 | record number + 1 u32 | hint u64        0: empty
//! ```
//!
//! The hint says where the record's bytes lie, so that a reader can load them beside its slot instead of after it. It may be of
//! another version than the number, and decides nothing.

use std::{
    hash::BuildHasher,
    hint::black_box,
    sync::{
        Arc,
        atomic::{
            AtomicU64, AtomicUsize,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
};

use arc_swap::ArcSwap;
use foldhash::{SharedSeed, quality::SeedableRandomState};

use super::prefetch::prefetch;

/// Cells of a new table; a power of two.
const CELLS_MIN: usize = 64;

#[derive(Debug, Default)]
struct Cell {
    word: AtomicU64,
    hint: AtomicU64,
}

#[derive(Debug)]
struct Table(Box<[Cell]>);

impl Table {
    fn new(cells: usize) -> Self {
        Self((0..cells).map(|_| Cell::default()).collect())
    }

    /// Where the search for a hash begins. The highest bits decide, so that growing reads and writes in order.
    fn home(&self, hash: u32) -> usize {
        ((u64::from(hash) * self.0.len() as u64) >> 32) as usize
    }

    /// The cell of a key and the number in it; for a new key, the empty cell that it would get.
    #[inline]
    fn probe(&self, hash: u32, is_key: impl Fn(u32, &Cell) -> bool) -> (&Cell, Option<u32>) {
        let mut at = self.home(hash);
        loop {
            let cell = self.0[at].word.load(Acquire);
            let number = (cell as u32).checked_sub(1);
            if number.is_none_or(|number| (cell >> 32) as u32 == hash && is_key(number, &self.0[at])) {
                return (&self.0[at], number);
            }
            at = (at + 1) & (self.0.len() - 1);
        }
    }

    fn doubled(&self) -> Self {
        let larger = Self::new(self.0.len() * 2);
        for cell in &self.0 {
            let word = cell.word.load(Relaxed);
            if word != 0 {
                let (empty, _) = larger.probe((word >> 32) as u32, |_, _| false);
                empty.word.store(word, Relaxed);
                empty.hint.store(cell.hint.load(Relaxed), Relaxed);
            }
        }
        larger
    }
}

/// The table. The hash seed is local to a node: it decides where a key lies, never what a read returns.
#[derive(Debug)]
pub struct Newest {
    hasher: SeedableRandomState,
    table: ArcSwap<Table>,
    keys: AtomicUsize,
}

impl Newest {
    /// An empty table hashing with `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            hasher: SeedableRandomState::with_seed(seed, SharedSeed::global_fixed()),
            table: ArcSwap::from_pointee(Table::new(CELLS_MIN)),
            keys: AtomicUsize::new(0),
        }
    }

    /// An empty table with room for as many keys as this one has, so that a steady load never waits for one to grow.
    pub fn successor(&self) -> Self {
        let cells = (self.keys.load(Relaxed) * 8 / 5).next_power_of_two().max(CELLS_MIN);
        Self {
            hasher: self.hasher.clone(),
            table: ArcSwap::from_pointee(Table::new(cells)),
            keys: AtomicUsize::new(0),
        }
    }

    /// Begins to load the cell of a key.
    #[inline]
    pub fn prefetch(&self, key: &[u8]) {
        let table = self.table.load();
        prefetch(&table.0[table.home(self.hash(key))]);
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    /// The number of a key's newest record. `is_key` gets a number and a hint, and tells whether that record has the key.
    pub fn get(&self, key: &[u8], is_key: impl Fn(u32, u64) -> bool) -> Option<u32> {
        self.table.load().probe(self.hash(key), |number, cell| is_key(number, cell.hint.load(Relaxed))).1
    }

    /// Begins to write. There must be no other writer.
    pub fn writer(&self) -> NewestWriter<'_> {
        NewestWriter { newest: self, table: self.table.load_full(), keys: self.keys.load(Relaxed) }
    }
}

/// The one writer of a table.
pub struct NewestWriter<'a> {
    newest: &'a Newest,
    table: Arc<Table>,
    keys: usize,
}

impl NewestWriter<'_> {
    /// Loads the cells of keys that come next, so that the waits for memory overlap.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let homes: Vec<usize> = keys.map(|key| self.table.home(self.newest.hash(key))).collect();
        black_box(homes.into_iter().fold(0, |sum, home| sum ^ self.table.0[home].word.load(Relaxed)));
    }

    /// Points a key at a new record. `append` gets the number of the key's record before, stores the new one and gives
    /// its number; only then can readers find it.
    #[inline]
    pub fn replace(
        &mut self,
        key: &[u8],
        hint: u64,
        is_key: impl Fn(u32) -> bool,
        append: impl FnOnce(Option<u32>) -> u32,
    ) {
        if self.keys * 8 >= self.table.0.len() * 5 {
            self.table = Arc::new(self.table.doubled());
            self.newest.table.store(self.table.clone());
        }
        let hash = self.newest.hash(key);
        let (cell, before) = self.table.probe(hash, |number, _| is_key(number));
        cell.hint.store(hint, Relaxed);
        cell.word.store(u64::from(hash) << 32 | u64::from(append(before) + 1), Release);
        self.keys += usize::from(before.is_none());
    }
}

impl Drop for NewestWriter<'_> {
    fn drop(&mut self) {
        self.newest.keys.store(self.keys, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_equal_hashes_stay_apart_as_the_table_grows() {
        // Record `n` has the key `n % 300`, and all keys hash alike.
        for seed in 0..8 {
            let newest = Newest::new(seed);
            for number in 0..900u32 {
                newest.writer().replace(
                    b"same",
                    0,
                    |other| other % 300 == number % 300,
                    |before| {
                        assert_eq!(before, number.checked_sub(300));
                        number
                    },
                );
            }
            for key in 0..300 {
                assert_eq!(newest.get(b"same", |other, _| other % 300 == key), Some(600 + key));
            }
            assert_eq!(newest.get(b"same", |_, _| false), None);
        }
    }
}
