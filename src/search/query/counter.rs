//! Counts events for a metric query.
//!
//! The starts and ends of all windows cut time into intervals. An event is added to one cell, that of its series and
//! interval, however many windows cover it; `windows` then slides the window over the cells.

use std::{ops::Range, sync::Arc};

use types::error::Result;

use super::{
    Clock,
    cells::Judge,
    fields::Fields,
    matcher::{Event, Matcher},
    metric::{Function, Grouping, LogRange, MetricQuery, Operation, Reducer, Source},
    number::{Unit, UnreadableNumber, Unwrapped},
    plan::Output,
    refusal,
    row_plan::{RowPlan, RowPlans, Verdict},
    samples::{self, SERIES_MAX, Series},
    seen::Seen,
    totals::{BATCH_KEYS, NO_CELL, Totals},
    windows::Slider,
};

/// The most steps between the first sample and the last.
pub const STEPS_MAX: i64 = 11_000;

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
    /// The number of samples.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for invalid steps, or more than [`STEPS_MAX`].
    pub fn count(self) -> Result<usize> {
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
        Ok(count as usize + 1)
    }

    pub(super) fn times(self) -> Result<Vec<i64>> {
        let (start, step) = (i128::from(self.start_ns), i128::from(self.step_ns));
        Ok((0..self.count()? as i128).map(|index| (start + index * step) as i64).collect())
    }
}

/// The state of one metric query while events are added, in any order.
#[derive(Debug)]
pub struct Counter {
    source: Source,
    /// None for a constant.
    matcher: Option<Matcher>,
    /// An innermost `sum` is applied while counting, so its input series never exist.
    grouping: Grouping,
    /// The labels that operations group by.
    named: Vec<String>,
    operations: Vec<Operation>,
    times: Vec<i64>,
    /// The intervals of each sample.
    windows: Vec<Range<usize>>,
    edges: Vec<i64>,
    is_wanted: Vec<bool>,
    last_interval: usize,
    key: Vec<u8>,
    /// The function and the unit of a query that unwraps a field.
    unwrap: Option<(Function, Unit)>,
    totals: Totals,
    row_plans: RowPlans,
    unreadable: Option<UnreadableNumber>,
}

/// What a [fork](Counter::fork) has counted.
#[derive(Debug)]
pub struct Counts {
    totals: Totals,
    unreadable: Option<UnreadableNumber>,
}

impl Default for Counts {
    fn default() -> Self {
        Self { totals: Totals::new(0, 0), unreadable: None }
    }
}

impl Counter {
    /// A counter for one of the [parts](MetricQuery::parts) of a query, that takes about `memory_max` bytes at most, its result included.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for invalid steps, or more than [`STEPS_MAX`].
    pub fn new(query: &MetricQuery, steps: Steps, memory_max: usize) -> Result<Self> {
        let (grouping, operations) = query.innermost_grouping();
        let named = query.named_labels();
        let mut read = if let Grouping::By(names) = &grouping { names.clone() } else { named.clone() };
        read.extend(query.range().and_then(|range| Some(range.unwrap.clone()?.0)));
        let row_plans = RowPlans::new(query.log().map_or(&[][..], |log| &log.stages[..]), read.clone());
        let output =
            if matches!(grouping, Grouping::By(_)) { Output::Only(read) } else { Output::AllAnd(read) };
        let times = steps.times()?;
        // A sample counts `(time - range, time]`. A constant has no edges, and so empty windows.
        let bounds = |time: i64| {
            query.range().map(|LogRange { range_ns, offset_ns, .. }| {
                let time = time.saturating_sub(*offset_ns);
                [time.saturating_sub(range_ns - 1), time.saturating_add(1)]
            })
        };
        let mut edges: Vec<_> = times.iter().filter_map(|time| bounds(*time)).flatten().collect();
        edges.sort_unstable();
        edges.dedup();
        let mut is_wanted = Vec::new();
        let mut windows = Vec::with_capacity(times.len());
        for &time_ns in &times {
            let [start, end] =
                bounds(time_ns).unwrap_or_default().map(|bound| edges.partition_point(|edge| *edge < bound));
            is_wanted.resize(start.max(is_wanted.len()), false);
            is_wanted.resize(end, true);
            windows.push(start..end);
        }
        Ok(Self {
            source: query.source.clone(),
            matcher: query.log().map(|log| Matcher::new(log, &output)),
            grouping,
            named,
            times,
            unwrap: query.range().and_then(|range| Some((range.function, range.unwrap.as_ref()?.1))),
            unreadable: None,
            operations: operations.to_vec(),
            windows,
            edges,
            is_wanted,
            last_interval: 0,
            key: Vec::new(),
            // A further operation may still reduce the series, as `topk` does.
            totals: Totals::new(memory_max, if operations.is_empty() { SERIES_MAX } else { usize::MAX }),
            row_plans,
        })
    }

    /// Whether the query unwraps a field. Its sums of floats depend on the order of the events.
    #[must_use]
    pub const fn unwraps(&self) -> bool {
        self.unwrap.is_some()
    }

    /// An empty counter for other events of the same query, which is only good for its [`Counts`]. None if it [unwraps](Self::unwraps),
    /// or if the series so far would not fit: other events mostly have the same.
    #[must_use]
    pub fn fork(&self, memory_max: usize) -> Option<Self> {
        let (times, windows, key) = Default::default();
        let mut totals = self.totals.emptied(memory_max);
        totals.budget.spend(self.edges.len() * size_of::<i64>() + self.is_wanted.len()).ok()?;
        (!self.unwraps() && totals.budget.has_room(self.totals.series_bytes())).then(|| Self {
            source: self.source.clone(),
            matcher: self.matcher.clone(),
            grouping: self.grouping.clone(),
            named: self.named.clone(),
            operations: self.operations.clone(),
            edges: self.edges.clone(),
            is_wanted: self.is_wanted.clone(),
            last_interval: 0,
            times,
            windows,
            key,
            unwrap: None,
            totals,
            row_plans: self.row_plans.emptied(),
            unreadable: None,
        })
    }

    /// The counts of a fork.
    #[must_use]
    pub fn into_counts(self) -> Counts {
        Counts { totals: self.totals, unreadable: self.unreadable }
    }

    /// Adds the counts of a fork. False, with nothing added, where its events would take this counter past a limit.
    #[must_use]
    pub fn merge(&mut self, counts: &Counts) -> bool {
        let has_room = self.totals.merge(&counts.totals);
        UnreadableNumber::keep_first(&mut self.unreadable, counts.unreadable.clone().filter(|_| has_room));
        has_room
    }

    /// The first event that was left out for a value that is no number.
    #[must_use]
    pub const fn unreadable(&self) -> Option<&UnreadableNumber> {
        self.unreadable.as_ref()
    }

    /// Whether all events with times in this range, which is not empty, count alike at any of those times.
    #[must_use]
    pub fn is_one_interval(&self, times: &Range<i64>) -> bool {
        let gap = |ns: i64| self.edges.partition_point(|edge| *edge <= ns);
        gap(times.start) == gap(times.end - 1)
            && !matches!(&self.source, Source::Events(range) if matches!(range.function, Function::First | Function::Last))
    }

    /// What it reads of events, apart from their times and its [line filters](Matcher::skip_line_filters). None if it needs whole events.
    #[must_use]
    pub fn seen(&self) -> Option<Seen> {
        let (Some(matcher), Source::Events(range), Grouping::By(names)) =
            (&self.matcher, &self.source, &self.grouping)
        else {
            return None;
        };
        let names = Vec::from_iter(names.iter().chain(range.unwrap.iter().map(|(name, _)| name)).cloned());
        let seen = matcher.seen(&names).filter(|_| range.function != Function::Bytes)?;
        Some(if self.row_plans.allows_holes() && !self.is_by_row() { seen.with_holes() } else { seen })
    }

    /// Whether the rows of a table have to be [added](Self::add) one by one, because the query reads their positions, senders or texts.
    #[must_use]
    pub fn is_by_row(&self) -> bool {
        self.uses_sender()
            || self.matcher.as_ref().is_some_and(|it| it.plan().reads_seq || it.plan().reads_text)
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

    /// False if the number of plain events of each stream decides their part of the result.
    #[must_use]
    pub fn needs_lines(&self) -> bool {
        matches!(&self.source, Source::Events(range) if range.function == Function::Bytes || range.unwrap.is_some())
            || self.matcher.as_ref().is_some_and(|matcher| !matcher.reads_only_stream())
    }

    /// Whether events with labels or metadata from their shipper have to be [added](Self::add) one by one in any case.
    #[must_use]
    pub fn needs_labels(&self) -> bool {
        self.matcher.as_ref().is_some_and(Matcher::reads_labels)
    }

    /// Whether a filter or a grouping names a label that OpenTelemetry's events can have.
    #[must_use]
    pub fn needs_otlp_labels(&self) -> bool {
        self.matcher.as_ref().is_some_and(|matcher| matcher.plan().reads_otlp_labels)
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
        self.totals.budget.spent()
    }

    /// How many events are counted, and the bytes of their lines if it [needs those](Self::needs_lines).
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        let (events, bytes) = self.totals.sums();
        (events, if self.needs_lines() { bytes } else { 0 })
    }

    /// Counts an event, if it matches and a sample covers its time.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) beyond [`SERIES_MAX`] or a limit on memory or work.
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

    /// What gives the series of events from their cells. None if the query needs more of them.
    pub(crate) fn judge(&self) -> Option<Judge> {
        let (Some(matcher), Source::Events(range)) = (&self.matcher, &self.source) else { return None };
        Judge::new(range, matcher.plan(), &self.grouping, &self.named)
    }

    /// Counts events of a wanted interval, for which the [judge](Self::judge) has given these labels.
    pub(crate) fn add_to_series(&mut self, interval: usize, key: &[u8], events: u64) -> Result<()> {
        let series = self.totals.series_of(key)?;
        self.add_to_cell(interval, series, events)
    }

    /// The matcher's work so far.
    #[inline]
    pub(crate) fn work(&self) -> u64 {
        self.matcher.as_ref().map_or(0, Matcher::work)
    }

    /// The plan for the events of a stream and a form: see [`RowPlans::of`]. Only for a counter that has a [`Seen`].
    pub(crate) fn row_plan(
        &mut self,
        of: (&str, &[u8]),
        is_worth_making: bool,
        clock: Option<&mut Clock>,
    ) -> Option<Arc<RowPlan>> {
        self.row_plans.of(of, is_worth_making, self.matcher.as_mut()?, clock)
    }

    /// What the condition with this number says of a value. None if that takes too much work.
    #[inline]
    pub(crate) fn judge_value(&mut self, condition: usize, value: &[u8]) -> Option<Verdict> {
        self.matcher.as_mut()?.judge_value(self.row_plans.conditions.get(condition)?, value)
    }

    /// What the query's `unwrap` makes of a value.
    #[inline]
    pub(crate) fn unwrap_value(&self, value: &[u8]) -> Unwrapped {
        self.unwrap.map_or(Unwrapped::Blank, |(_, unit)| unit.unwrap(value))
    }

    /// Whether the query unwraps a field without a conversion.
    pub(crate) const fn unwraps_plain_numbers(&self) -> bool {
        matches!(self.unwrap, Some((_, Unit::None)))
    }

    /// Whether an unreadable number at this position would not show in the warning.
    pub(crate) fn has_unreadable_before(&self, seq: u64) -> bool {
        self.unreadable.as_ref().is_some_and(|first| first.seq < seq)
    }

    /// The series that has these values for the names behind `by`. It may be new.
    #[inline]
    pub(crate) fn series_by<'a>(&mut self, values: impl Iterator<Item = &'a [u8]>) -> Result<usize> {
        self.key.clear();
        self.push_key(values);
        self.totals.series_of(&self.key)
    }

    #[inline(always)]
    fn push_key<'a>(&mut self, values: impl Iterator<Item = &'a [u8]>) {
        let (Grouping::By(names) | Grouping::Without(names)) = &self.grouping;
        for (name, value) in names.iter().zip(values) {
            samples::push_label(&mut self.key, name.as_bytes(), value);
        }
    }

    /// Counts events in a wanted interval, each in [the series of its values](Self::series_by). Only for a counter that does not
    /// [unwrap](Self::unwraps).
    pub(crate) fn add_each<'a>(
        &mut self,
        interval: usize,
        mut events: impl Iterator<Item = impl Iterator<Item = &'a [u8]>>,
    ) -> Result<()> {
        loop {
            let (mut bounds, mut count) = ([0; BATCH_KEYS + 1], 0);
            self.key.clear();
            for values in events.by_ref().take(BATCH_KEYS) {
                self.push_key(values);
                count += 1;
                bounds[count] = self.key.len();
            }
            if count == 0 {
                return Ok(());
            }
            self.totals.add_each(interval, &self.key, &bounds[..=count])?;
        }
    }

    /// Counts events in a wanted interval. Only for a counter that does not [unwrap](Self::unwraps).
    #[inline(always)]
    pub(crate) fn add_to_cell(&mut self, interval: usize, series: usize, events: u64) -> Result<()> {
        self.totals.add(interval, series, events).map(drop)
    }

    /// Counts an event with its unwrapped value in a wanted interval, and gives its cell. `place` is its time and position. Only for
    /// a counter that [unwraps](Self::unwraps).
    #[inline(always)]
    pub(crate) fn add_value(
        &mut self,
        interval: usize,
        series: usize,
        value: f64,
        place: (i64, u64),
    ) -> Result<u32> {
        let Some((function, _)) = self.unwrap else { return Ok(NO_CELL) };
        let cell = self.totals.add(interval, series, 1)?;
        self.totals.add_value(function, cell, value, place).map(|()| cell as u32)
    }

    /// The same for consecutive events of one time, each with its cell and its value, until one has [`NO_CELL`] or NaN. Says how many
    /// it has added. `first` is the place of the first.
    #[inline(always)]
    pub(crate) fn add_values(
        &mut self,
        events: impl Iterator<Item = (u32, f64)>,
        first: (i64, u64),
    ) -> Result<usize> {
        // The compiler makes a loop of its own for each constant.
        match self.unwrap {
            Some((Function::Values(Reducer::Sum | Reducer::Avg), _)) => {
                self.totals.add_values(Function::Values(Reducer::Sum), events, first)
            }
            Some((Function::Quantile(share), _)) => {
                self.totals.add_values(Function::Quantile(share), events, first)
            }
            Some((function, _)) => self.totals.add_values(function, events, first),
            None => Ok(0),
        }
    }

    /// The series that have samples, sorted by their labels. A large result takes long: call this where blocking is allowed.
    ///
    /// # Errors
    /// As [`add`](Self::add), and for too many samples.
    pub fn finish(mut self) -> Result<Vec<Series>> {
        // A top list at one time needs few of its series, and sorting the others would be most of its work.
        if let ([Operation::First { count, is_descending, grouping: Grouping::By(names) }], [_]) =
            (&self.operations[..], &self.times[..])
            && names.is_empty()
            && matches!(&self.source, Source::Events(range) if range.function == Function::Count)
        {
            self.totals.keep_first(*count, *is_descending)?;
        }
        let mut keys = self.totals.keys();
        keys.resize(keys.len().max(1), Vec::new());
        if let Source::Events(range) = &self.source
            && range.function == Function::Absent
        {
            let labels = std::collections::BTreeMap::from_iter(range.log.selector.equalities());
            labels.iter().for_each(|(name, value)| {
                samples::push_label(&mut keys[0], name.as_bytes(), value.as_bytes())
            });
        }
        let numbers = samples::sort_and_merge(&mut keys);
        let (cells, budget) = self.totals.into_cells(&numbers);
        let mut slider = Slider::new(cells, keys.len());
        samples::evaluate(&self.operations, &self.times, keys, budget, |step, vector| {
            Ok((slider.advance(&self.windows[step]) || step == 0).then(|| match &self.source {
                Source::Events(range) => slider.read(range, vector),
                Source::Constant(value) => {
                    *vector = vec![(0, *value)];
                    1
                }
                Source::Join(_) => unreachable!("a counter is for one part of a query"),
            }))
        })
    }

    fn add_times(&mut self, time_ns: i64, event: &Event<'_>, times: u64) -> Result<()> {
        let Some(interval) = self.interval_of(time_ns) else { return Ok(()) };
        let (Some(matcher), Source::Events(range)) = (&mut self.matcher, &self.source) else { return Ok(()) };
        let Some((fields, line_bytes)) = matcher.fields(event)? else {
            UnreadableNumber::keep_first(&mut self.unreadable, matcher.take_unreadable());
            return Ok(());
        };
        let (mut unwrapped, mut value) = ("", None);
        if let Some((name, unit)) = &range.unwrap {
            match unit.unwrap(fields.get(name)) {
                Unwrapped::Number(number) => (unwrapped, value) = (name.as_str(), Some(number)),
                Unwrapped::Blank => return Ok(()),
                Unwrapped::Unreadable => {
                    let unreadable = UnreadableNumber::new(event.seq, name, fields.get(name), *unit);
                    UnreadableNumber::keep_first(&mut self.unreadable, Some(unreadable));
                    return Ok(());
                }
            }
        }
        self.grouping.write_key(fields, &self.named, unwrapped, &mut self.key);
        let series = self.totals.series_of(&self.key)?;
        let cell = self.totals.add(interval, series, times)?;
        self.totals.add_bytes(cell, line_bytes as u64);
        value.map_or(Ok(()), |value| self.totals.add_value(range.function, cell, value, (time_ns, event.seq)))
    }

    /// None for a time that no sample covers.
    #[inline]
    pub(crate) fn interval_of(&mut self, time_ns: i64) -> Option<usize> {
        let last = self.edges.get(self.last_interval..self.last_interval + 2);
        if !last.is_some_and(|edges| (edges[0]..edges[1]).contains(&time_ns)) {
            self.last_interval = self.edges.partition_point(|edge| *edge <= time_ns).checked_sub(1)?;
        }
        self.is_wanted(self.last_interval).then_some(self.last_interval)
    }
}

impl Grouping {
    /// Replaces `key` with the labels of an event's series. `named` is as for [`Fields::listed`].
    pub(super) fn write_key(
        &self,
        fields: &mut Fields,
        named: &[String],
        unwrapped: &str,
        key: &mut Vec<u8>,
    ) {
        key.clear();
        match self {
            Self::By(by) => {
                by.iter().for_each(|name| samples::push_label(key, name.as_bytes(), fields.get(name)))
            }
            Self::Without(_) => fields
                .listed(named)
                .filter(|label| self.keeps(label.name) && label.name != unwrapped.as_bytes())
                .for_each(|label| samples::push_label(key, label.name, label.value)),
        }
    }
}

impl MetricQuery {
    /// The labels that events are counted by, and the operations that are left after that.
    fn innermost_grouping(&self) -> (Grouping, &[Operation]) {
        let all = self.operations.as_slice();
        let commutes = |function, reducer| match function {
            Function::Count | Function::Bytes => reducer == Reducer::Sum,
            _ => function == Function::Values(reducer) && reducer != Reducer::Avg,
        };
        match (self.range(), all) {
            (Some(LogRange { function: Function::Absent, .. }), _) => (Grouping::By(Vec::new()), all),
            (Some(LogRange { grouping: Some(grouping), .. }), _) => (grouping.clone(), all),
            (Some(range), [Operation::Aggregate(reducer, grouping), outer @ ..])
                if commutes(range.function, *reducer) =>
            {
                (grouping.clone(), outer)
            }
            _ => (Grouping::Without(Vec::new()), all),
        }
    }
}
