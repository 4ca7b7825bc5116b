//! Applies the operations of a metric query at each step, and collects the result.

use std::{cmp::Ordering, collections::BTreeMap};

use types::error::{Error, Result};

use super::{
    metric::{Arithmetic, Grouping, Operation},
    refusal,
};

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

impl Series {
    /// About how much memory it takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.samples.len() * SAMPLE_BYTES
            + self.labels.iter().map(|(name, value)| LABEL_BYTES + name.len() + value.len()).sum::<usize>()
    }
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

    pub const fn has_room(&self, bytes: usize) -> bool {
        self.spent.saturating_add(bytes) <= self.bytes_max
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

/// The key with only the labels that a grouping keeps.
pub(super) fn group_key(key: &[u8], grouping: &Grouping) -> Vec<u8> {
    let mut group = Vec::new();
    labels(key)
        .filter(|(name, _)| grouping.keeps(name))
        .for_each(|(name, value)| push_label(&mut group, name, value));
    group
}

/// The series that have a value at one step, by number.
pub(super) type Vector = Vec<(usize, f64)>;

/// An operation, with its groups worked out once for all steps.
struct Prepared<'a> {
    operation: &'a Operation,
    group_of: Vec<usize>,
    /// The folded values of each group, and their number.
    totals: Vec<(f64, u64)>,
}

impl<'a> Prepared<'a> {
    /// Replaces the keys of the input series with those of the output.
    fn new(operation: &'a Operation, keys: &mut Vec<Vec<u8>>, budget: &mut Budget) -> Result<Self> {
        let mut prepared = Self { operation, group_of: Vec::new(), totals: Vec::new() };
        match operation {
            Operation::Aggregate(_, grouping) => {
                budget.spend(keys.len() * size_of::<(usize, f64, u64)>())?;
                keys.iter_mut().for_each(|key| *key = group_key(key, grouping));
                prepared.group_of = sort_and_merge(keys);
                prepared.totals = vec![(0.0, 0); keys.len()];
            }
            Operation::First { grouping, .. } if !matches!(grouping, Grouping::By(names) if names.is_empty()) =>
            {
                budget.spend(keys.iter().map(|key| key.len() + LABEL_BYTES).sum())?;
                prepared.group_of =
                    sort_and_merge(&mut keys.iter().map(|key| group_key(key, grouping)).collect());
            }
            _ => {}
        }
        Ok(prepared)
    }

    fn apply(&mut self, vector: &mut Vector) {
        let Self { group_of, totals, .. } = self;
        match *self.operation {
            Operation::Aggregate(reducer, _) => {
                let mut groups = Vec::new();
                for (series, value) in vector.drain(..) {
                    let (total, count) = &mut totals[group_of[series]];
                    groups.extend((*count == 0).then_some(group_of[series]));
                    (*total, *count) =
                        (if *count == 0 { value } else { reducer.fold(*total, value) }, *count + 1);
                }
                vector.extend(groups.into_iter().map(|group| {
                    let (total, count) = std::mem::take(&mut totals[group]);
                    (group, reducer.finish(total, count))
                }));
            }
            Operation::First { count, is_descending, .. } => {
                vector.sort_unstable_by_key(|(series, _)| group_of.get(*series));
                for group in
                    std::mem::take(vector).chunk_by_mut(|a, b| group_of.get(a.0) == group_of.get(b.0))
                {
                    if count < group.len() {
                        group.select_nth_unstable_by(count, |a, b| {
                            order(a.1, b.1, is_descending).then(a.0.cmp(&b.0))
                        });
                    }
                    vector.extend(group.iter().take(count));
                }
            }
            Operation::Sort { .. } => {}
            Operation::NumberBefore(number, filter @ Arithmetic::Filter(_)) => {
                vector.retain(|(_, value)| filter.apply(number, *value).is_some())
            }
            Operation::NumberBefore(number, arithmetic) => vector
                .retain_mut(|(_, value)| arithmetic.apply(number, *value).map(|new| *value = new).is_some()),
            Operation::NumberAfter(arithmetic, number) => vector
                .retain_mut(|(_, value)| arithmetic.apply(*value, number).map(|new| *value = new).is_some()),
        }
    }
}

/// NaN comes last in both directions.
fn order(a: f64, b: f64, is_descending: bool) -> Ordering {
    a.is_nan().cmp(&b.is_nan()).then(if is_descending { b.total_cmp(&a) } else { a.total_cmp(&b) })
}

/// Numbers series in the order of their labels, so that ties in `topk` do not depend on the order of events. Returns the
/// new number of each.
pub(super) fn sort_and_merge(keys: &mut Vec<Vec<u8>>) -> Vec<usize> {
    let mut all = std::mem::take(keys);
    // With `END` as the lowest byte, keys sort as their labels do.
    let rank = |byte: &u8| byte.wrapping_add(1);
    // Most keys differ within a few bytes behind the start that all share, and those bytes compare as one number.
    let labelled = all.iter().map(Vec::as_slice).filter(|key| !key.is_empty());
    let shared = labelled.reduce(|a, b| &a[..a.iter().zip(b).take_while(|(a, b)| a == b).count()]);
    let shared_bytes = shared.map_or(0, <[u8]>::len);
    let head = |key: &Vec<u8>| {
        let mut head = [0; 8];
        head.iter_mut().zip(key.iter().skip(shared_bytes)).for_each(|(own, byte)| *own = rank(byte));
        u64::from_be_bytes(head)
    };
    let mut order = Vec::from_iter(all.iter().map(head).zip(0_usize..));
    order.sort_unstable_by_key(|(head, _)| *head);
    for tied in order.chunk_by_mut(|a, b| a.0 == b.0) {
        tied.sort_unstable_by(|a, b| all[a.1].iter().map(rank).cmp(all[b.1].iter().map(rank)));
    }
    let (mut numbers, mut last_head) = (vec![0; all.len()], None);
    for (head, old) in order {
        if last_head.replace(head) != Some(head) || keys.last() != Some(&all[old]) {
            keys.push(std::mem::take(&mut all[old]));
        }
        numbers[old] = keys.len() - 1;
    }
    numbers
}

/// The result for series with these sorted `keys`. `read` puts the values of a step into the vector and returns its work in
/// samples, or none if they are those of the step before.
pub(super) fn evaluate(
    operations: &[Operation],
    times: &[i64],
    mut keys: Vec<Vec<u8>>,
    mut budget: Budget,
    mut read: impl FnMut(usize, &mut Vector) -> Result<Option<usize>>,
) -> Result<Vec<Series>> {
    let prepared = operations.iter().map(|operation| Prepared::new(operation, &mut keys, &mut budget));
    let mut prepared = prepared.collect::<Result<Vec<_>>>()?;

    let mut result = BTreeMap::<usize, Vec<(i64, f64)>>::new();
    let (mut vector, mut input_samples) = (Vector::new(), 0);
    for (step, time_ns) in times.iter().enumerate() {
        if let Some(work) = read(step, &mut vector)? {
            input_samples += work;
            for operation in &mut prepared {
                input_samples += vector.len();
                operation.apply(&mut vector);
            }
        }
        if input_samples > INPUT_SAMPLES_MAX {
            return Err(too_much("has too many samples to aggregate"));
        }
        budget.spend(vector.len() * SAMPLE_BYTES)?;
        for (series, value) in &vector {
            result.entry(*series).or_default().push((*time_ns, *value));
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
    let mut series: Vec<_> = series.collect::<Result<_>>()?;
    let last_sort = operations.iter().rfind(|operation| matches!(operation, Operation::Sort { .. }));
    if let (Some(Operation::Sort { is_descending }), [_]) = (last_sort, times) {
        series.sort_by(|a, b| order(a.samples[0].1, b.samples[0].1, *is_descending));
    }
    Ok(series)
}
