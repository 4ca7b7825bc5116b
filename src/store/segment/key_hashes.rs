//! The SHA-256 of each record's key, from key table, runs and streams alone: a stub answers without its archive.

use std::ops::Range;

use proof::{Hash, sha256_many::sha256_each, stream_name::key_of};
use types::{Seq, error::Result};

use super::{KeptBlocks, Segment, key_block::KeyBlockView, lost};

/// Keys of events that are hashed at a time.
const EVENT_KEYS: usize = 256;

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
        let (mut nth, mut visited, mut hashes) = (0, 0, Vec::new());
        while let Some(number) = self.key_block(nth)? {
            let block = self.load(number)?;
            let view = KeyBlockView::open(&block).map_err(|what| self.corrupt_block(number, what))?;
            let rows = (0..view.len()).filter_map(|row| view.key_and_records(row));
            let (keys, records): (Vec<_>, Vec<_>) =
                rows.filter(|(_, records)| records.clone().any(|record| wanted.contains(&record))).unzip();
            hashes.clear();
            sha256_each(&keys, &mut hashes);
            for (records, hash) in records.into_iter().zip(&hashes) {
                for record in records.filter(|record| wanted.contains(record)) {
                    visit(first_seq.plus(u64::from(record)), hash);
                    visited += 1;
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
            for first in (run.first..run.end()).step_by(EVENT_KEYS) {
                let seqs = (first..run.end()).take(EVENT_KEYS).map(|number| first_seq.plus(number.into()));
                let keys: Vec<_> = seqs.clone().map(|seq| key_of(prefix, seq)).collect();
                hashes.clear();
                sha256_each(&keys, &mut hashes);
                seqs.zip(&hashes).for_each(|(seq, hash)| visit(seq, hash));
            }
            visited += run.count as usize;
        }
        if visited != wanted.len() {
            return Err(
                self.corrupt(self.contents_offset(), "the key table has missing or duplicate records")
            );
        }
        Ok(())
    }
}
