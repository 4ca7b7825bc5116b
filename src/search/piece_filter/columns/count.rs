//! Counts the events of a zone from its columns.
//!
//! A zone is counted in two passes, so that it can still be left to the scan as a whole: the first finds each event's series and
//! interval, and only the second touches the counter.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use hashbrown::HashMap;
use memchr::memmem;
use types::{Seq, error::Result};

use super::{Column, ColumnZone, StreamColumns, streams_of};
use crate::{
    piece_filter::{Outline, Zone},
    query::{
        Clock, Counter,
        cells::{Binding, Judge, Verdict},
    },
};

/// To read more separate runs of doubtful events costs about as much as to scan their zone.
const DOUBTFUL_RUNS_MAX: usize = 4;

/// A zone with more combinations of values is scanned, so that a draft stays within what a count reserves.
const VERDICTS_MAX: usize = 4_096;

/// What one part of a metric query keeps while it counts from columns.
#[derive(Debug)]
pub struct ColumnCount {
    judge: Judge,
    /// None for a count by arrival.
    clock: Option<Clock>,
    /// Positions from here on are not counted.
    end: Seq,
}

/// The wanted streams of a segment whose columns serve a count.
#[derive(Debug, Default)]
pub struct ColumnStreams(BTreeMap<String, Stream>);

#[derive(Debug)]
struct Stream {
    binding: Arc<Binding>,
    goes_by_time: bool,
}

impl ColumnStreams {
    /// Whether a stream is among them.
    #[must_use]
    pub fn has(&self, stream: &str) -> bool {
        self.0.contains_key(stream)
    }

    /// Their names, sorted.
    #[must_use]
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

/// What has become of the events of those streams in a zone.
#[derive(Debug, Default)]
pub struct ZoneCount {
    /// The streams that have events there.
    pub streams: Vec<String>,
    /// The events that need not be read.
    pub events: u64,
    /// The positions of the others.
    pub doubtful: Vec<Range<Seq>>,
}

/// The first pass over a zone.
#[derive(Default)]
struct Draft {
    zone: ZoneCount,
    verdicts: Vec<Verdict>,
    /// By interval, and by place in `verdicts`.
    counts: HashMap<(usize, usize), u64>,
}

impl Draft {
    /// None if there are too many.
    fn doubt(&mut self, seq: u64) -> Option<()> {
        let doubtful = &mut self.zone.doubtful;
        match doubtful.last_mut() {
            Some(last) if last.end.0 == seq => last.end.0 += 1,
            _ => doubtful.push(Seq(seq)..Seq(seq + 1)),
        }
        self.zone.events -= 1;
        (doubtful.len() <= DOUBTFUL_RUNS_MAX).then_some(())
    }
}

/// Finds the gaps between a counter's edges. Gap `i + 1` is its interval `i`.
struct Gaps<'a> {
    counter: &'a Counter,
    last: (Range<i64>, usize),
}

impl Gaps<'_> {
    #[inline]
    fn of(&mut self, ns: i64) -> usize {
        if !self.last.0.contains(&ns) {
            let edges = self.counter.edges();
            let gap = edges.partition_point(|edge| *edge <= ns);
            let start = gap.checked_sub(1).map_or(i64::MIN, |before| edges[before]);
            self.last = (start..edges.get(gap).copied().unwrap_or(i64::MAX), gap);
        }
        self.last.1
    }

    /// None if an edge lies between the two times.
    fn of_all(&mut self, first_ns: i64, last_ns: i64) -> Option<usize> {
        Some(self.of(first_ns)).filter(|gap| *gap == self.of(last_ns))
    }

    /// The interval of a gap, if a sample covers it.
    fn wanted(&self, gap: usize) -> Option<usize> {
        gap.checked_sub(1).filter(|interval| self.counter.is_wanted(*interval))
    }
}

/// The cells that a count reads of each event of a stream. Events that have the same are judged once.
struct Combinations<'a> {
    columns: Vec<Option<Column<'a>>>,
    /// For each event, its codes as the digits of one number.
    numbers: Vec<u64>,
    /// The place of each number's verdict in the draft.
    verdicts: HashMap<u64, usize>,
}

impl<'a> Combinations<'a> {
    fn of(stored: &StreamColumns<'a>, binding: &Binding) -> Option<Self> {
        let columns: Vec<_> =
            binding.cells.iter().map(|at| Column::decode(stored.columns.get(*at)?)).collect();
        let (mut numbers, mut weight) = (vec![0; stored.events], 1_u64);
        for column in columns.iter().flatten().filter(|column| column.values.len() > 1) {
            let next_weight = weight.checked_mul(column.values.len() as u64)?;
            for (number, code) in numbers.iter_mut().zip(column.codes()) {
                (usize::from(code) < column.values.len()).then_some(())?;
                *number += u64::from(code) * weight;
            }
            weight = next_weight;
        }
        Some(Self { columns, numbers, verdicts: HashMap::new() })
    }

    fn cells(&self, mut number: u64) -> Vec<Option<&'a [u8]>> {
        let cell = |column: &Option<Column<'a>>| {
            let values = &column.as_ref()?.values;
            let code = number % values.len() as u64;
            number /= values.len() as u64;
            Some(values[code as usize])
        };
        self.columns.iter().map(cell).collect()
    }
}

impl ColumnCount {
    /// For the events before `end`, by a clock or else by arrival. None for a query that needs more of events than any columns have.
    #[must_use]
    pub fn new(counter: &Counter, clock: Option<&Clock>, end: Seq) -> Option<Self> {
        Some(Self { judge: counter.judge()?, clock: clock.cloned(), end })
    }

    /// Those of a segment's wanted streams whose columns serve the count.
    #[must_use]
    pub fn streams(&self, outline: &Outline, wanted: &[String]) -> ColumnStreams {
        let mut of_plain_streams = BTreeMap::new();
        let served = wanted.iter().filter_map(|name| {
            let (rule, then) = outline.columns_of(name)?;
            let time_rule =
                self.clock.as_ref().map_or(Some(None), |clock| outline.rule_of(name, clock.settings()))?;
            self.judge.agrees_with(name, &then).then_some(())?;
            let binding = match outline.labels_of(name) {
                Some([]) => {
                    let bind = || self.judge.bind_stored(&then, outline.version(), |_| false).map(Arc::new);
                    of_plain_streams.entry(rule).or_insert_with(bind).clone()
                }
                sets => {
                    let has = |set: &Vec<u8>, label: &str| memmem::find(set, label.as_bytes()).is_some();
                    let may_be_label = |label: &str| {
                        label == "service_name"
                            || sets.is_none_or(|sets| sets.iter().any(|set| has(set, label)))
                    };
                    self.judge.bind_stored(&then, outline.version(), may_be_label).map(Arc::new)
                }
            };
            Some((name.clone(), Stream { binding: binding?, goes_by_time: time_rule.is_some() }))
        });
        ColumnStreams(served.collect())
    }

    /// Counts the events of these streams in a zone, given its checked bytes. None, with nothing counted, if it has to be scanned.
    ///
    /// # Errors
    /// As [`Counter::add`].
    pub fn count(
        &mut self,
        streams: &ColumnStreams,
        (zone, bytes): (&ColumnZone, &[u8]),
        counter: &mut Counter,
    ) -> Result<Option<ZoneCount>> {
        let Some(draft) = self.draft(streams, zone, bytes, counter) else { return Ok(None) };
        let mut counts = Vec::from_iter(draft.counts);
        counts.sort_unstable();
        for ((interval, verdict), events) in counts {
            if let Verdict::Series(key) = &draft.verdicts[verdict] {
                counter.add_to_series(interval, key, events)?;
            }
        }
        Ok(Some(draft.zone))
    }

    /// See [`Matcher::end_step`](crate::query::Matcher::end_step).
    pub fn end_step(&mut self) {
        self.judge.end_step();
    }

    fn draft(
        &mut self,
        streams: &ColumnStreams,
        zone: &ColumnZone,
        bytes: &[u8],
        counter: &Counter,
    ) -> Option<Draft> {
        let (mut draft, (stored, is_complete)) = (Draft::default(), streams_of(bytes)?);
        self.judge.begin_zone();
        for (name, bytes) in stored {
            if let Some(stream) = streams.0.get(name) {
                let gaps = Gaps { counter, last: (0..0, 0) };
                self.add_stream((name, stream), &StreamColumns::decode(bytes)?, zone, gaps, &mut draft)?;
                draft.zone.streams.push(name.to_owned());
            }
        }
        (is_complete || draft.zone.streams.len() == streams.0.len()).then_some(draft)
    }

    fn add_stream(
        &mut self,
        (name, stream): (&str, &Stream),
        stored: &StreamColumns<'_>,
        zone: &ColumnZone,
        mut gaps: Gaps<'_>,
        draft: &mut Draft,
    ) -> Option<()> {
        let mut rows = Combinations::of(stored, &stream.binding)?;
        let mut times = if stream.goes_by_time { Some(stored.times()?) } else { None };
        // Times that lie within one step need not be decoded.
        let readable = times.as_ref().filter(|times| !times.has_unreadable);
        let common_gap = readable.and_then(|times| gaps.of_all(times.least_ns, times.greatest_ns));
        let (leaves_out, mut row) = (self.clock.as_ref().is_some_and(Clock::leaves_out), 0);
        for run in stored.runs()? {
            (zone.positions.start.0 <= run.positions.start && run.positions.end <= zone.positions.end.0)
                .then_some(())?;
            let positions = run.positions.start..run.positions.end.min(self.end.0);
            if positions.is_empty() {
                break;
            }
            draft.zone.events += positions.end - positions.start;
            // Only the scan knows the nanoseconds of an arrival.
            let arrival_ns = Zone::arrival_ns(run.arrival_ms, run.arrival_ms);
            let arrival_gap = gaps.of_all(arrival_ns.start, arrival_ns.end - 1);
            for seq in positions {
                let number = *rows.numbers.get(row)?;
                row += 1;
                let gap = match &mut times {
                    None => arrival_gap,
                    Some(_) if common_gap.is_some() => common_gap,
                    Some(times) => match times.next()? {
                        Some(ns) => Some(gaps.of(ns)),
                        None if leaves_out => continue,
                        None => arrival_gap,
                    },
                };
                let Some(gap) = gap else {
                    draft.doubt(seq)?;
                    continue;
                };
                let Some(interval) = gaps.wanted(gap) else { continue };
                let verdict = if let Some(verdict) = rows.verdicts.get(&number) {
                    *verdict
                } else {
                    (draft.verdicts.len() < VERDICTS_MAX).then_some(())?;
                    draft.verdicts.push(self.judge.judge(name, &stream.binding, &rows.cells(number))?);
                    rows.verdicts.insert(number, draft.verdicts.len() - 1);
                    draft.verdicts.len() - 1
                };
                match draft.verdicts[verdict] {
                    Verdict::Series(_) => *draft.counts.entry((interval, verdict)).or_default() += 1,
                    Verdict::NoMatch => {}
                    Verdict::Doubtful => draft.doubt(seq)?,
                }
            }
        }
        Some(())
    }
}
