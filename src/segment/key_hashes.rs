//! The SHA-256 of each record's key, from the key table alone: a stub answers without its archive.

use std::ops::Range;

use super::{Segment, key_block::KeyBlockView};
use crate::{
    error::Result,
    proof::{Hash, sha256_pair::sha256_pair},
    types::Seq,
};

impl Segment {
    /// Visits every record of a range that is here, in the order of keys. Reads the whole key table, around the cache.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn visit_key_hashes(&self, range: Range<Seq>, mut visit: impl FnMut(Seq, &Hash)) -> Result<()> {
        let (wanted, first_seq) = (self.numbers(range), self.summary().head.first_seq);
        let (mut nth, mut visited) = (0, 0);
        while let Some(number) = self.key_block(nth)? {
            let block = self.load(number)?;
            let view = KeyBlockView::open(&block).map_err(|what| self.corrupt_block(number, what))?;
            let rows = (0..view.len()).filter_map(|row| view.key_and_records(row));
            let rows: Vec<_> =
                rows.filter(|(_, records)| records.clone().any(|record| wanted.contains(&record))).collect();
            for pair in rows.chunks(2) {
                let hashes = sha256_pair([pair[0].0, pair[pair.len() - 1].0]);
                for ((_, records), hash) in pair.iter().zip(&hashes) {
                    for record in records.clone().filter(|record| wanted.contains(record)) {
                        visit(first_seq.plus(u64::from(record)), hash);
                        visited += 1;
                    }
                }
            }
            nth += 1;
        }
        if visited != wanted.len() {
            return Err(self.corrupt(self.contents_offset(), "the key table does not have each record once"));
        }
        Ok(())
    }
}
