//! Turns a counter's cells into the result: slides the window over them, and applies the operations at each step.

use std::{collections::BTreeMap, ops::Range};

use super::{
    log::{Comparison, has},
    metric::{Function, Operation, Source},
    refusal,
};
use crate::error::{Error, Result};

/// The most series of a result.
pub const SERIES_MAX: usize = 10_000;
/// The most samples that operations may read, about a second of work. Few events can make many: each of their series has
/// a sample in every window that covers it.
const INPUT_SAMPLES_MAX: usize = 100_000_000;
/// What a sample and a label of the result take, with spare capacity and allocation overhead.
const SAMPLE_BYTES: usize = 32;
const LABEL_BYTES: usize = 96;

/// Ends a name or a value in the key of a series. UTF-8 never has this byte.
const END: u8 = 0xff;

/// One series of a result.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Sorted by name; no value is empty.
    pub labels: Vec<(String, String)>,
    /// Times in nanoseconds, ascending, with their values. An empty window has no sample.
    pub samples: Vec<(i64, f64)>,
}

/// The memory that a query may take.
#[derive(Debug)]
pub(super) struct Budget {
    spent: usize,
    bytes_max: usize,
}

impl Budget {
    pub const fn new(bytes: usize) -> Self {
        Self { spent: 0, bytes_max: bytes }
    }

    pub const fn spent(&self) -> usize {
        self.spent
    }

    #[inline]
    pub fn spend(&mut self, bytes: usize) -> Result<()> {
        self.spent = self.spent.saturating_add(bytes);
        if self.spent > self.bytes_max { Err(too_much("needs too much memory")) } else { Ok(()) }
    }
}

fn too_much(what: &str) -> Error {
    refusal(format!(
        "the query {what}: group by fewer labels with sum by (...), add a filter, or use a larger step or a shorter time range"
    ))
}

pub(super) fn too_many_series() -> Error {
    refusal(format!(
        "the result has more than {SERIES_MAX} series: group by fewer labels with sum by (...), add a filter, or use topk"
    ))
}

/// Adds a label to the key of a series. Labels are added in the order of their names.
#[inline]
pub(super) fn push_label(key: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    if !value.is_empty() {
        for part in [name, value] {
            key.extend_from_slice(part);
            key.push(END);
        }
    }
}

fn labels(key: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut parts = key.split(|byte| *byte == END);
    std::iter::from_fn(move || parts.next().zip(parts.next()))
}

#[derive(Debug)]
pub(super) struct Window {
    pub time_ns: i64,
    pub intervals: Range<usize>,
}

pub(super) struct Cell {
    pub interval: usize,
    pub series: usize,
    pub events: u64,
    pub bytes: u64,
}

pub(super) struct Table {
    /// By series.
    pub keys: Vec<Vec<u8>>,
    pub cells: Vec<Cell>,
}

/// The series that have a value at one step, by number.
type Vector = Vec<(usize, f64)>;

/// An operation, with its groups worked out once for all steps.
enum Prepared {
    Group { group_of: Vec<usize>, counts: bool, totals: Vec<Option<f64>> },
    Top(usize),
    Compare(Comparison, f64),
}

impl Prepared {
    /// Replaces the keys of the input series with those of the output.
    fn new(operation: &Operation, keys: &mut Vec<Vec<u8>>, budget: &mut Budget) -> Result<Self> {
        let by = match operation {
            Operation::Sum { by } | Operation::Count { by } => by,
            Operation::Top(count) => return Ok(Self::Top(*count)),
            Operation::Compare(comparison, bound) => return Ok(Self::Compare(*comparison, *bound)),
        };
        budget.spend(keys.len() * size_of::<(usize, Option<f64>)>())?;
        for key in keys.iter_mut() {
            let whole = std::mem::take(key);
            labels(&whole)
                .filter(|(name, _)| has(by, name))
                .for_each(|(name, value)| push_label(key, name, value));
        }
        let group_of = sort_and_merge(keys);
        let counts = matches!(operation, Operation::Count { .. });
        Ok(Self::Group { group_of, counts, totals: vec![None; keys.len()] })
    }

    fn apply(&mut self, vector: &mut Vector) {
        match self {
            Self::Group { group_of, counts, totals } => {
                let mut groups = Vec::new();
                for (series, value) in vector.drain(..) {
                    let total = totals[group_of[series]].get_or_insert_with(|| {
                        groups.push(group_of[series]);
                        0.0
                    });
                    *total += if *counts { 1.0 } else { value };
                }
                vector.extend(groups.into_iter().filter_map(|group| Some((group, totals[group].take()?))));
            }
            Self::Top(count) if *count < vector.len() => {
                vector.select_nth_unstable_by(*count, |a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
                vector.truncate(*count);
            }
            Self::Top(_) => {}
            Self::Compare(comparison, bound) => vector
                .retain(|(_, value)| value.partial_cmp(bound).is_some_and(|order| comparison.holds(order))),
        }
    }
}

/// Numbers series in the order of their labels, so that ties in `topk` do not depend on the order of events. Returns the
/// new number of each.
fn sort_and_merge(keys: &mut Vec<Vec<u8>>) -> Vec<usize> {
    let mut numbered: Vec<_> = std::mem::take(keys).into_iter().enumerate().collect();
    // With `END` as the lowest byte, keys sort as their labels do.
    let rank = |byte: &u8| byte.wrapping_add(1);
    numbered.sort_unstable_by(|(_, a), (_, b)| a.iter().map(rank).cmp(b.iter().map(rank)));
    let mut numbers = vec![0; numbered.len()];
    for (old, key) in numbered {
        if keys.last() != Some(&key) {
            keys.push(key);
        }
        numbers[old] = keys.len() - 1;
    }
    numbers
}

/// The events and bytes of each series in the current window.
struct Slider {
    /// Sorted by interval.
    cells: Vec<Cell>,
    /// The cells in the window.
    inside: Range<usize>,
    totals: BTreeMap<usize, (u64, u64)>,
}

impl Slider {
    /// Moves on to a later window, and says whether any cell entered or left.
    fn advance(&mut self, intervals: &Range<usize>) -> bool {
        let [start, end] = [intervals.start, intervals.end]
            .map(|bound| self.cells.partition_point(|cell| cell.interval < bound));
        for cell in &self.cells[self.inside.end..end] {
            let (events, bytes) = self.totals.entry(cell.series).or_default();
            (*events, *bytes) = (*events + cell.events, *bytes + cell.bytes);
        }
        for cell in &self.cells[self.inside.start..start] {
            let (events, bytes) = self.totals.entry(cell.series).or_default();
            (*events, *bytes) = (*events - cell.events, *bytes - cell.bytes);
            if *events == 0 {
                self.totals.remove(&cell.series);
            }
        }
        std::mem::replace(&mut self.inside, start..end) != (start..end)
    }

    fn read(&self, source: &Source, vector: &mut Vector) {
        vector.clear();
        match source {
            Source::Constant(value) => vector.push((0, *value)),
            Source::Events { function, range_ns, .. } => {
                vector.extend(self.totals.iter().map(|(series, (events, bytes))| match function {
                    Function::Count => (*series, *events as f64),
                    Function::Rate => (*series, *events as f64 / (*range_ns as f64 / 1e9)),
                    Function::Bytes => (*series, *bytes as f64),
                }));
            }
        }
    }
}

pub(super) fn evaluate(
    source: &Source,
    operations: &[Operation],
    windows: &[Window],
    Table { mut keys, mut cells }: Table,
    mut budget: Budget,
) -> Result<Vec<Series>> {
    if matches!(source, Source::Constant(_)) {
        keys.push(Vec::new());
    }
    let numbers = sort_and_merge(&mut keys);
    cells.iter_mut().for_each(|cell| cell.series = numbers[cell.series]);
    cells.sort_unstable_by_key(|cell| cell.interval);
    let prepared = operations.iter().map(|operation| Prepared::new(operation, &mut keys, &mut budget));
    let mut operations = prepared.collect::<Result<Vec<_>>>()?;

    let mut slider = Slider { cells, inside: 0..0, totals: BTreeMap::new() };
    let mut result = BTreeMap::<usize, Vec<(i64, f64)>>::new();
    let (mut vector, mut input_samples) = (Vector::new(), 0);
    for (step, window) in windows.iter().enumerate() {
        if slider.advance(&window.intervals) || step == 0 {
            slider.read(source, &mut vector);
            for operation in &mut operations {
                input_samples += vector.len();
                operation.apply(&mut vector);
            }
        }
        if input_samples > INPUT_SAMPLES_MAX {
            return Err(too_much("has too many samples to aggregate"));
        }
        budget.spend(vector.len() * SAMPLE_BYTES)?;
        for (series, value) in &vector {
            result.entry(*series).or_default().push((window.time_ns, *value));
        }
        if result.len() > SERIES_MAX {
            return Err(too_many_series());
        }
    }

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let series = result.into_iter().map(|(series, samples)| {
        let key = std::mem::take(&mut keys[series]);
        budget.spend(labels(&key).count() * LABEL_BYTES)?;
        Ok(Series { labels: labels(&key).map(|(name, value)| (text(name), text(value))).collect(), samples })
    });
    series.collect()
}
