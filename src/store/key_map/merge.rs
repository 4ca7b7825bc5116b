//! Merges runs into a larger one, a slice at a time, holding one tile of each.

use std::sync::Arc;

use proof::key_map::Row;
use types::error::Result;

use super::{files::RunWriter, run::Run, tile::TILE_ROWS};

#[derive(Debug)]
pub struct Merge {
    inputs: Vec<Input>,
    /// Merged rows that do not fill a tile yet.
    merged: Vec<Row>,
    out: RunWriter,
}

#[derive(Debug)]
struct Input {
    run: Arc<Run>,
    next_tile: usize,
    /// The tile that is being merged, of which `taken` rows are done.
    rows: Vec<Row>,
    taken: usize,
}

impl Input {
    /// The last row that is at hand; none when the run is used up.
    fn fill(&mut self) -> Result<Option<Row>> {
        if self.taken == self.rows.len() && self.next_tile < self.run.tiles() {
            self.rows.clear();
            self.run.read_tile(self.next_tile, &mut self.rows)?;
            (self.next_tile, self.taken) = (self.next_tile + 1, 0);
        }
        Ok(self.rows[self.taken..].last().copied())
    }

    fn take_up_to(&mut self, bound: Row) -> &[Row] {
        let start = self.taken;
        self.taken += self.rows[start..].partition_point(|row| *row <= bound);
        &self.rows[start..self.taken]
    }
}

impl Merge {
    pub fn new(inputs: Vec<Arc<Run>>, out: RunWriter) -> Self {
        let inputs = inputs.into_iter().map(|run| Input { run, next_tile: 0, rows: Vec::new(), taken: 0 });
        Self { inputs: inputs.collect(), merged: Vec::new(), out }
    }

    pub const fn rows_written(&self) -> u64 {
        self.out.rows_written()
    }

    /// Merges up to the end of the tile that ends first: no input has a smaller row still to read.
    pub fn step(&mut self) -> Result<()> {
        let ends = self.inputs.iter_mut().map(Input::fill).collect::<Result<Vec<_>>>()?;
        let Some(bound) = ends.into_iter().flatten().min() else { return Ok(()) };
        let start = self.merged.len();
        self.inputs.iter_mut().for_each(|input| self.merged.extend_from_slice(input.take_up_to(bound)));
        // The stable sort finds the sorted stretches and merges them.
        self.merged[start..].sort();
        let whole = self.merged.len() - self.merged.len() % TILE_ROWS;
        self.merged[..whole].chunks(TILE_ROWS).try_for_each(|tile| self.out.push(tile))?;
        self.merged.drain(..whole);
        Ok(())
    }

    pub fn finish(self) -> Result<Run> {
        self.out.finish()
    }
}
