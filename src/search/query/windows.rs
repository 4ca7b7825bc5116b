//! Slides the window of a range function over a counter's cells.

use std::{collections::BTreeMap, ops::Range};

use super::{
    metric::{Function, LogRange},
    samples::Vector,
};

/// What it costs to look at a cell once more, in samples.
const CELL_WORK: usize = 4;

/// The events of one series and interval.
#[derive(Debug, Default)]
pub(super) struct Cell {
    pub interval: usize,
    pub series: usize,
    pub events: u64,
    pub bytes: u64,
    /// The unwrapped values for a quantile; otherwise folded into one, or the first or last.
    pub values: Vec<f64>,
}

/// The events and bytes of each series in the current window.
pub(super) struct Slider {
    /// Sorted by interval.
    cells: Vec<Cell>,
    /// The cells in the window.
    inside: Range<usize>,
    /// By series.
    totals: Vec<(u64, u64)>,
    /// The series that have events in the window, in ascending order.
    present: Vec<usize>,
}

impl Slider {
    pub fn new(mut cells: Vec<Cell>, series: usize) -> Self {
        cells.sort_unstable_by_key(|cell| cell.interval);
        Self { cells, inside: 0..0, totals: vec![(0, 0); series], present: Vec::new() }
    }

    /// Moves on to a later window, and says whether any cell entered or left.
    pub fn advance(&mut self, intervals: &Range<usize>) -> bool {
        let [start, end] = [intervals.start, intervals.end]
            .map(|bound| self.cells.partition_point(|cell| cell.interval < bound));
        if self.inside == (start..end) {
            return false;
        }
        for cell in &self.cells[self.inside.end..end] {
            let (events, bytes) = &mut self.totals[cell.series];
            self.present.extend((*events == 0).then_some(cell.series));
            (*events, *bytes) = (*events + cell.events, *bytes + cell.bytes);
        }
        for cell in &self.cells[self.inside.start..start] {
            let (events, bytes) = &mut self.totals[cell.series];
            (*events, *bytes) = (*events - cell.events, *bytes - cell.bytes);
        }
        self.present.retain(|series| self.totals[*series].0 > 0);
        self.present.sort();
        self.inside = start..end;
        true
    }

    /// Replaces `vector` with the values of the current window. Returns the work, in samples.
    pub fn read(&mut self, range: &LogRange, vector: &mut Vector) -> usize {
        vector.clear();
        if range.function == Function::Absent {
            vector.extend(self.present.is_empty().then_some((0, 1.0)));
            return 0;
        }
        let (mut cells_of, mut work) = (BTreeMap::<usize, Vec<&mut Vec<f64>>>::new(), 0);
        if range.unwrap.is_some() {
            for cell in &mut self.cells[self.inside.clone()] {
                work += CELL_WORK + cell.values.len();
                cells_of.entry(cell.series).or_default().push(&mut cell.values);
            }
        }
        let seconds = if range.is_per_second { range.range_ns as f64 / 1e9 } else { 1.0 };
        for &series in &self.present {
            let (events, bytes) = self.totals[series];
            let (mut cells, mut joined) = (cells_of.remove(&series).unwrap_or_default(), Vec::new());
            // Only a quantile reorders the values, and it does not depend on their order.
            let values: &mut [f64] = match &mut cells[..] {
                [only] => only,
                several => {
                    several.iter().for_each(|cell| joined.extend_from_slice(cell));
                    &mut joined
                }
            };
            let value = match range.function {
                Function::Count | Function::Absent => events as f64,
                Function::Bytes => bytes as f64,
                Function::Values(reducer) => reducer.finish(
                    values.iter().copied().reduce(|a, b| reducer.fold(a, b)).unwrap_or_default(),
                    events,
                ),
                Function::First => values.first().copied().unwrap_or_default(),
                Function::Last => values.last().copied().unwrap_or_default(),
                Function::Quantile(share) => quantile(values, share),
            };
            vector.push((series, value / seconds));
        }
        work
    }
}

/// Interpolates between the two nearest of at least one value, as Prometheus does.
fn quantile(values: &mut [f64], share: f64) -> f64 {
    let rank = share * (values.len() - 1) as f64;
    let (_, &mut low, above) = values.select_nth_unstable_by(rank as usize, f64::total_cmp);
    let high = above.iter().copied().reduce(f64::min).unwrap_or(low);
    low * (1.0 - rank.fract()) + high * rank.fract()
}
