//! Counts events for a metric query.
//!
//! The starts and ends of all windows cut time into intervals. An event is added to one cell, that of its series and
//! interval, however many windows cover it; `samples` then slides the window over the cells.

use hashbrown::HashMap;

use super::{
    matcher::{Event, Matcher, Output},
    metric::{Function, MetricQuery, Operation, Source},
    refusal,
    samples::{self, Budget, Cell, SERIES_MAX, Series, Table, Window},
};
use crate::error::Result;

/// The most steps between the first sample and the last.
pub const STEPS_MAX: i64 = 11_000;

/// What a series and a cell take beside the labels, with their share of tables that have just grown.
const SERIES_BYTES: usize = 160;
const CELL_BYTES: usize = 80;

/// The times of the samples: `start_ns + k * step_ns`, up to and including `end_ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    /// The first sample's time.
    pub start_ns: i64,
    /// Equal to `start_ns` for an instant query.
    pub end_ns: i64,
    /// Ignored for an instant query.
    pub step_ns: i64,
}

impl Steps {
    fn times(self) -> Result<Vec<i64>> {
        let (start, step) = (i128::from(self.start_ns), i128::from(self.step_ns));
        let count = match i128::from(self.end_ns) - start {
            0 => 0,
            ..0 => return Err(refusal("end is before start")),
            _ if step <= 0 => return Err(refusal("step must be greater than 0")),
            span => span / step,
        };
        if count > STEPS_MAX.into() {
            let advice = "use a larger step or a shorter time range";
            return Err(refusal(format!(
                "the query has {count} steps, and the limit is {STEPS_MAX}: {advice}"
            )));
        }
        Ok((0..=count).map(|index| (start + index * step) as i64).collect())
    }
}

/// The state of one metric query while events are added, in any order.
#[derive(Debug)]
pub struct Counter {
    source: Source,
    /// None for a constant.
    matcher: Option<Matcher>,
    /// An innermost `sum` is applied while counting, so its input series never exist.
    output: Output,
    operations: Vec<Operation>,
    windows: Vec<Window>,
    edges: Vec<i64>,
    is_wanted: Vec<bool>,
    last_interval: usize,
    key: Vec<u8>,
    series: HashMap<Vec<u8>, usize>,
    /// Events and their bytes, by interval and series.
    cells: HashMap<(usize, usize), (u64, u64)>,
    budget: Budget,
}

impl Counter {
    /// A counter that takes about `memory_max` bytes at most, its result included.
    ///
    /// # Errors
    /// [`Code::Malformed`](crate::error::Code::Malformed) for invalid steps, or more than [`STEPS_MAX`].
    pub fn new(query: &MetricQuery, steps: Steps, memory_max: usize) -> Result<Self> {
        let (by, operations) = match (&query.source, query.operations.as_slice()) {
            (Source::Events { .. }, [Operation::Sum { by }, outer @ ..]) => (Some(by.clone()), outer),
            (_, all) => (None, all),
        };
        let grouped = match operations.first() {
            Some(Operation::Count { by: names }) if by.is_none() => names.clone(),
            _ => Vec::new(),
        };
        let output = by.map_or(Output::AllAnd(grouped), Output::Only);
        let times = steps.times()?;
        // A sample counts `(time - range, time]`. A constant has no edges, and so empty windows.
        let bounds = |time: i64| match query.source {
            Source::Events { range_ns, .. } => {
                Some([time.saturating_sub(range_ns - 1), time.saturating_add(1)])
            }
            Source::Constant(_) => None,
        };
        let mut edges: Vec<_> = times.iter().filter_map(|time| bounds(*time)).flatten().collect();
        edges.sort_unstable();
        edges.dedup();
        let mut is_wanted = Vec::new();
        let mut windows = Vec::with_capacity(times.len());
        for time_ns in times {
            let [start, end] =
                bounds(time_ns).unwrap_or_default().map(|bound| edges.partition_point(|edge| *edge < bound));
            is_wanted.resize(start.max(is_wanted.len()), false);
            is_wanted.resize(end, true);
            windows.push(Window { time_ns, intervals: start..end });
        }
        Ok(Self {
            source: query.source.clone(),
            matcher: query.log().map(|log| Matcher::new(log, &output)),
            output,
            operations: operations.to_vec(),
            windows,
            edges,
            is_wanted,
            last_interval: 0,
            key: Vec::new(),
            series: HashMap::new(),
            cells: HashMap::new(),
            budget: Budget::new(memory_max),
        })
    }

    /// Ascending times in nanoseconds. Events of interval `i`, `[edges[i], edges[i + 1])`, are in the same samples.
    /// Empty for a query that counts no events.
    #[must_use]
    pub fn edges(&self) -> &[i64] {
        &self.edges
    }

    /// Whether any sample covers an interval.
    #[must_use]
    pub fn is_wanted(&self, interval: usize) -> bool {
        self.is_wanted.get(interval) == Some(&true)
    }

    /// False if the number of events of each stream decides the result.
    #[must_use]
    pub fn needs_lines(&self) -> bool {
        matches!(self.source, Source::Events { function: Function::Bytes, .. })
            || self.matcher.as_ref().is_some_and(|matcher| !matcher.reads_only_stream())
    }

    /// Whether a filter or a grouping reads [`Event::sender`].
    #[must_use]
    pub fn uses_sender(&self) -> bool {
        self.matcher.as_ref().is_some_and(Matcher::reads_sender)
    }

    /// What picks the events and their labels; none for a constant.
    pub const fn matcher(&mut self) -> Option<&mut Matcher> {
        self.matcher.as_mut()
    }

    /// About how much memory the counts take so far.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        self.budget.spent()
    }

    /// Counts an event, if it matches and a sample covers its time.
    ///
    /// # Errors
    /// [`Code::Malformed`](crate::error::Code::Malformed) beyond [`SERIES_MAX`] or a limit on memory or work.
    pub fn add(&mut self, time_ns: i64, event: &Event<'_>) -> Result<()> {
        self.add_times(time_ns, event, 1)
    }

    /// Counts events of one stream and interval. Only for a counter that does not [need lines](Self::needs_lines).
    ///
    /// # Errors
    /// As [`add`](Self::add).
    pub fn add_count(&mut self, time_ns: i64, stream: &str, events: u64) -> Result<()> {
        debug_assert!(!self.needs_lines());
        if events == 0 {
            return Ok(());
        }
        self.add_times(time_ns, &Event { stream, seq: 0, sender: b"", line: b"" }, events)
    }

    /// The series that have samples, sorted by their labels. A large result takes long: call this where blocking is allowed.
    ///
    /// # Errors
    /// As [`add`](Self::add), and for too many samples.
    pub fn finish(self) -> Result<Vec<Series>> {
        let mut keys = vec![Vec::new(); self.series.len()];
        for (key, series) in self.series {
            keys[series] = key;
        }
        let cells = self.cells.into_iter();
        let cells =
            cells.map(|((interval, series), (events, bytes))| Cell { interval, series, events, bytes });
        let table = Table { keys, cells: cells.collect() };
        samples::evaluate(&self.source, &self.operations, &self.windows, table, self.budget)
    }

    fn add_times(&mut self, time_ns: i64, event: &Event<'_>, times: u64) -> Result<()> {
        let Some(interval) = self.interval_of(time_ns) else { return Ok(()) };
        let Some(matcher) = &mut self.matcher else { return Ok(()) };
        let Some(fields) = matcher.fields(event)? else { return Ok(()) };
        self.key.clear();
        match &self.output {
            Output::Only(by) => by
                .iter()
                .for_each(|name| samples::push_label(&mut self.key, name.as_bytes(), fields.get(name))),
            Output::AllAnd(also) => {
                fields.listed(also).for_each(|(name, value)| samples::push_label(&mut self.key, name, value))
            }
        }
        let series = match self.series.get(&self.key) {
            Some(series) => *series,
            None => self.new_series()?,
        };
        let known = self.cells.len();
        let (events, bytes) = self.cells.entry((interval, series)).or_default();
        *events += times;
        *bytes += event.line.len() as u64;
        self.budget.spend((self.cells.len() - known) * CELL_BYTES)
    }

    fn new_series(&mut self) -> Result<usize> {
        let series = self.series.len();
        // A further operation may still reduce the series, as `topk` does.
        if series == SERIES_MAX && self.operations.is_empty() {
            return Err(samples::too_many_series());
        }
        self.budget.spend(SERIES_BYTES + self.key.len())?;
        self.series.insert(self.key.clone(), series);
        Ok(series)
    }

    fn interval_of(&mut self, time_ns: i64) -> Option<usize> {
        let last = self.edges.get(self.last_interval..self.last_interval + 2);
        if !last.is_some_and(|edges| (edges[0]..edges[1]).contains(&time_ns)) {
            self.last_interval = self.edges.partition_point(|edge| *edge <= time_ns).checked_sub(1)?;
        }
        self.is_wanted(self.last_interval).then_some(self.last_interval)
    }
}
