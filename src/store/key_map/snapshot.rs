//! The map at one size: its head, and proofs against that head.

use std::{ops::Range, sync::Arc};

use proof::{
    Hash,
    key_map::{Head, PAGE_ROWS, Row, RunProof, overlap},
};
use types::error::Result;

use super::run::Run;

/// The key map of the first records of a ledger. It never changes, and is cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    size: u64,
    runs: Arc<[Arc<Run>]>,
}

impl Snapshot {
    pub(super) fn new(size: u64, runs: Vec<Arc<Run>>) -> Self {
        Self { size, runs: runs.into() }
    }

    /// How many records it has.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Its digest.
    #[must_use]
    pub fn head(&self) -> Head {
        Head::of_roots(self.size, self.runs.iter().map(|run| run.root()))
    }

    /// The start and the runs of a proof about a key's records in `range`. The start is raised if the key has more than
    /// `limit` records there; `tail` are the positions of those behind the map, ascending. Reads the disk.
    ///
    /// # Errors
    /// [`Code::Corrupt`](types::error::Code::Corrupt) for a damaged file, which is removed: open the map again.
    pub fn prove(
        &self,
        key_hash: &Hash,
        range: Range<u64>,
        tail: &[u64],
        limit: usize,
    ) -> Result<(u64, Vec<RunProof>)> {
        let limit = limit.max(1);
        let mut start = range.start;
        // The ranks of the key's rows in each run, the newest run first, until there are more than `limit`.
        let mut found: Vec<(&Run, Range<usize>)> = Vec::new();
        let mut count = tail.len();
        for run in self.runs.iter().rev().filter(|run| !overlap(&run.range(), &range).is_empty()) {
            if count > limit {
                break;
            }
            let rows = run.rank(Row::new(key_hash, range.start))?..run.rank(Row::new(key_hash, range.end))?;
            count += rows.len();
            found.push((run, rows));
        }
        if count > limit {
            start = keep_newest(limit, tail, &mut found)?;
        }
        let runs = self.runs.iter().map(|run| {
            let pages = match found.iter().find(|(other, _)| other.range() == run.range()) {
                // With the row before and the row behind them.
                Some((_, rows)) => run.prove(
                    rows.start.saturating_sub(1) / PAGE_ROWS..run.pages().min(rows.end / PAGE_ROWS + 1),
                )?,
                None => Vec::new(),
            };
            Ok(RunProof::new(run.root(), pages))
        });
        Ok((start, runs.collect::<Result<_>>()?))
    }
}

/// Cuts `found` so that it has `limit` records together with the tail, and gives the position of the oldest.
fn keep_newest(limit: usize, tail: &[u64], found: &mut Vec<(&Run, Range<usize>)>) -> Result<u64> {
    if let Some(oldest) = tail.len().checked_sub(limit) {
        found.clear();
        return Ok(tail[oldest]);
    }
    let (mut left, mut last) = (limit - tail.len(), 0);
    while found[last].1.len() < left {
        left -= found[last].1.len();
        last += 1;
    }
    found.truncate(last + 1);
    let (run, rows) = &mut found[last];
    rows.start = rows.end - left;
    Ok(run.row(rows.start)?.position())
}
