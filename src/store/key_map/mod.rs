//! Builds the key map of [`proof::key_map`](proof::key_map) from key hashes, and proves with it.
//!
//! ```text
//! key hashes ─► open rows ─► runs of 2^15, in memory ─► merged, eight at a time ─► files of 2^18 … 2^27
//!                                └───────────────────── snapshot of a size ──────────┘ ─► head, proofs
//! ```
//!
//! A node, a monitor and `scribe verify` each feed one. This module does not know where keys come from, nor whether its
//! directory belongs to this ledger: a map that was opened is trusted once its snapshot matches a head of the ledger.
//! The directory may be lost at any time. After an error, open the map again.

mod files;
mod merge;
mod run;
mod snapshot;
#[cfg(test)]
mod tests;
mod tile;

use std::{collections::BTreeMap, ops::Range, path::Path, sync::Arc};

use base::env::Io;
use proof::{
    Hash,
    key_map::{HEAD_STEP, MERGED_RUNS, Row, SMALL_RUN, cover},
};
use types::error::{Code, Error, Result};

pub use self::snapshot::Snapshot;
use self::{files::Files, merge::Merge, run::Run};

/// How far a map should be fed beyond its last [`KeyMap::release`]: each record there takes 17 bytes of memory.
pub const AHEAD_MAX: u64 = 1 << 20;

/// Runs that one merge takes.
const MERGE_INPUTS: u64 = 8;

/// The key map of the first records of a ledger.
#[derive(Debug)]
pub struct KeyMap {
    files: Files,
    /// All complete runs that a snapshot or a merge may need, by start and end.
    runs: BTreeMap<(u64, u64), Arc<Run>>,
    /// The rows behind the last complete run. Those that a snapshot has seen are sorted.
    open: Vec<Row>,
    size: u64,
    /// One for each of [`MERGED_RUNS`], the smallest first.
    tiers: [Tier; MERGED_RUNS.len()],
}

/// The merges into runs of one length, which happen one after the other.
#[derive(Debug)]
struct Tier {
    /// The positions of the next run.
    next: Range<u64>,
    merge: Option<Merge>,
}

impl Tier {
    /// How many rows of the next run have to be merged when the map has `size` records.
    ///
    /// Five for each record, after a 32nd of the run's length. So a merge is done before the quarter that the cover allows,
    /// which is the 32nd that the tier above waits.
    fn rows_due(&self, size: u64) -> u64 {
        5 * size.saturating_sub(self.next.end + (self.next.end - self.next.start) / 32)
    }
}

impl KeyMap {
    /// Opens a directory, keeps the files that a head of `head_size` vouches for, and removes the rest. Feed the map from
    /// [`KeyMap::size`] on. No merge leaves less than `free_bytes_min` on the disk.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::DiskFull`].
    pub fn open(io: Arc<dyn Io>, dir: &Path, head_size: u64, free_bytes_min: u64) -> Result<Self> {
        let files = Files::new(io, dir, free_bytes_min);
        let kept = files.open_prefix(head_size)?;
        let size = kept.last().map_or(0, |run| run.range().end);
        let tiers = std::array::from_fn(|tier| {
            let length = MERGED_RUNS[MERGED_RUNS.len() - 1 - tier];
            let start = kept.iter().map(Run::range).rfind(|run| run.end - run.start >= length);
            let start = start.map_or(0, |run| run.end);
            Tier { next: start..start + length, merge: None }
        });
        let mut map = Self { files, runs: BTreeMap::new(), open: Vec::new(), size, tiers };
        kept.into_iter().for_each(|run| map.add(run));
        Ok(map)
    }

    /// How many records it has been fed.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Adds the next records, by the hashes of their keys. Call [`KeyMap::merge`] afterwards until it returns false.
    pub fn extend(&mut self, key_hashes: &[Hash]) {
        for key_hash in key_hashes {
            self.open.push(Row::new(key_hash, self.size));
            self.size += 1;
            if self.size.is_multiple_of(SMALL_RUN) {
                self.open.sort_unstable();
                self.add(Run::in_memory(self.size - SMALL_RUN, &self.open));
                self.open.clear();
            }
        }
    }

    /// Does a slice of the merging that is due at this size; false if none is.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for a damaged file, which is removed; [`Code::Io`], [`Code::DiskFull`].
    pub fn merge(&mut self) -> Result<bool> {
        let merged = |tier: &Tier| tier.merge.as_ref().map_or(0, Merge::rows_written);
        let Some(at) = self.tiers.iter().position(|tier| merged(tier) < tier.rows_due(self.size)) else {
            return Ok(false);
        };
        let next = self.tiers[at].next.clone();
        let length = next.end - next.start;
        let mut merge = match self.tiers[at].merge.take() {
            Some(merge) => merge,
            None => {
                let part = length / MERGE_INPUTS;
                let starts = (0..MERGE_INPUTS).map(|input| next.start + input * part);
                let inputs = starts.map(|start| self.run(start..start + part)).collect::<Result<_>>()?;
                Merge::new(inputs, self.files.create(next.clone())?)
            }
        };
        merge.step()?;
        if merge.rows_written() < length {
            self.tiers[at].merge = Some(merge);
        } else {
            self.add(merge.finish()?);
            self.tiers[at].next = next.end..next.end + length;
        }
        Ok(true)
    }

    /// The map of the first `size` records: a multiple of 256, from the last [`KeyMap::release`] up to [`KeyMap::size`].
    ///
    /// # Errors
    /// As [`KeyMap::merge`]; [`Code::Internal`] for another size.
    pub fn snapshot(&mut self, size: u64) -> Result<Snapshot> {
        if size > self.size || !size.is_multiple_of(HEAD_STEP) {
            let why = format!("the key map (size {}) has no snapshot at size {size}", self.size);
            return Err(Error::new(Code::Internal, why));
        }
        while self.merge()? {}
        let runs = cover(size).map(|run| match run.end - run.start < SMALL_RUN {
            true => self.last_run(run),
            false => self.run(run),
        });
        Ok(Snapshot::new(size, runs.collect::<Result<_>>()?))
    }

    /// Drops the runs that only snapshots below `size` need. Snapshots that exist stay readable.
    pub fn release(&mut self, size: u64) {
        for Range { start, end } in cover(size.min(self.size)).filter(|run| run.end - run.start > SMALL_RUN) {
            if self.runs.contains_key(&(start, end)) {
                let parts =
                    self.runs.extract_if((start, 0)..(end, 0), |run, _| run.1 <= end && *run != (start, end));
                parts.for_each(|(_, run)| run.remove_file());
            }
        }
    }

    fn add(&mut self, run: Run) {
        let Range { start, end } = run.range();
        self.runs.insert((start, end), Arc::new(run));
    }

    fn run(&self, Range { start, end }: Range<u64>) -> Result<Arc<Run>> {
        self.runs.get(&(start, end)).cloned().ok_or_else(|| {
            Error::new(
                Code::Internal,
                format!("the key map no longer holds the data for records {start} to {end}"),
            )
        })
    }

    /// The short run at the end of a cover: the older rows of the open run, or of a complete one.
    fn last_run(&mut self, range: Range<u64>) -> Result<Arc<Run>> {
        let mut rows = if self.size - range.start < SMALL_RUN {
            // The stable sort merges the new rows into those that are sorted already.
            self.open.sort();
            self.open.clone()
        } else {
            self.run(range.start..range.start + SMALL_RUN)?.rows()?
        };
        rows.retain(|row| row.position() < range.end);
        Ok(Arc::new(Run::in_memory(range.start, &rows)))
    }
}
