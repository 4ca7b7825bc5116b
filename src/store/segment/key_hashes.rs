//! The SHA-256 of each record's key, from key table, runs and streams alone: a stub answers without its archive.

use std::ops::Range;

use proof::{
    error::Result,
    proof::{Hash, sha256_many::sha256_pair},
    stream_name::key_of,
    types::Seq,
};

use super::{KeptBlocks, Segment, key_block::KeyBlockView, lost};

impl Segment {
    /// Visits every record of a range that is here, in no order. Reads the whole key table, around the cache.
    ///
    /// # Errors
    /// As [`Segment::subtrees`].
    pub fn visit_key_hashes(&self, range: Range<Seq>, mut visit: impl FnMut(Seq, &Hash)) -> Result<()> {
        if let Some(loss) = self.loss()?.filter(|loss| !loss.keyed.is_empty()) {
            return Err(lost(loss));
        }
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
        let (mut left, mut kept) = (wanted.clone(), KeptBlocks::default());
        while !left.is_empty() {
            let run = kept.first_run(self, &left)?;
            left.start = run.end();
            if run.is_keyed() {
                continue;
            }
            let prefix = kept.prefix(self, run.stream)?;
            for seq in (run.first..run.end()).map(|number| first_seq.plus(number.into())) {
                visit(seq, &Hash::of(&key_of(prefix, seq)));
            }
            visited += run.count as usize;
        }
        if visited != wanted.len() {
            return Err(self.corrupt(self.contents_offset(), "the key table does not have each record once"));
        }
        Ok(())
    }
}
