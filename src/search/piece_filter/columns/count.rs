//! Counts the events of a zone from its columns.
//!
//! A zone is counted in two passes, so that it can still be left to the scan as a whole: the first finds each event's series and
//! interval, and only the second touches the counter.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use hashbrown::HashMap;
use memchr::memmem;
use types::{Seq, error::Result};

use super::{
    ColumnZone, StreamColumns,
    combinations::{Combinations, KeptVerdicts},
    streams_of,
};
use crate::{
    piece_filter::{Outline, VERSION, Zone},
    query::{
        Clock, Counter, SettingsTable,
        cells::{Binding, Judge, Verdict},
    },
};

/// To read more separate runs of doubtful events costs about as much as to scan their zone.
const DOUBTFUL_RUNS_MAX: usize = 4;

/// A zone with more combinations of values is scanned, so that a draft stays within what a count reserves.
const VERDICTS_MAX: usize = 4_096;

/// Events are counted before they are judged if there are at least so many, with at most so many combinations.
const MANY_EVENTS: usize = 128;
const FEW_COMBINATIONS: usize = 32;

/// The work for each byte of a zone's columns.
const BYTE_WORK: u64 = 2;

/// What one part of a metric query keeps while it counts from columns.
#[derive(Debug)]
pub struct ColumnCount {
    judge: Judge,
    kept: KeptVerdicts,
    /// None for a count by arrival.
    clock: Option<Clock>,
    /// Positions from here on are not counted.
    end: Seq,
    work: u64,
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
    fn doubt(&mut self, seqs: Range<u64>) -> Option<()> {
        let doubtful = &mut self.zone.doubtful;
        match doubtful.last_mut() {
            Some(last) if last.end.0 == seqs.start => last.end.0 = seqs.end,
            _ => doubtful.push(Seq(seqs.start)..Seq(seqs.end)),
        }
        self.zone.events -= seqs.end - seqs.start;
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

/// Counts the events of one stream in a zone into an array, by their combinations, for as long as their interval stays the same.
struct Tally<'a, 'b> {
    judge: &'b mut Judge,
    kept: &'b mut KeptVerdicts,
    stream: (&'b str, &'b Arc<Binding>),
    draft: &'b mut Draft,
    combinations: Combinations<'a>,
    /// For each combination, the place of its verdict in the draft.
    verdicts: Vec<Option<usize>>,
    /// For each combination, its events in `interval` that the draft does not have yet.
    events: Vec<u32>,
    /// The combinations that have such events, with the places of their verdicts.
    pending: Vec<(usize, usize)>,
    interval: usize,
}

impl Tally<'_, '_> {
    /// Takes consecutive events from the position `seq` on. None if the zone has to be scanned.
    #[inline]
    fn add(&mut self, interval: usize, rows: Range<usize>, seq: u64) -> Option<()> {
        if interval != self.interval {
            self.flush();
            self.interval = interval;
        }
        if self.combinations.numbers.is_empty() {
            return self.add_alike(0, seq..seq + rows.len() as u64);
        }
        if rows.len() >= MANY_EVENTS
            && self.combinations.count <= FEW_COMBINATIONS
            && self.add_many(rows.clone())?
        {
            return Some(());
        }
        let mut row = rows.start;
        loop {
            let events = &mut self.events[..];
            // Most events have a combination that is pending already.
            let is_new = |number: &u16| {
                let events = &mut events[*number as usize];
                let is_new = *events == 0;
                *events += u32::from(!is_new);
                is_new
            };
            let Some(known) = self.combinations.numbers.get(row..rows.end)?.iter().position(is_new) else {
                return Some(());
            };
            let (number, seq) =
                (self.combinations.numbers[row + known], seq + (row + known - rows.start) as u64);
            self.add_alike(number as usize, seq..seq + 1)?;
            row += known + 1;
        }
    }

    /// Takes events that have few combinations. False, with none taken, if one is doubtful.
    fn add_many(&mut self, rows: Range<usize>) -> Option<bool> {
        // Neighbours mostly have one combination. With a single array, each addition would wait for the one before.
        let mut arrays = [[0_u32; FEW_COMBINATIONS]; 4];
        let (fours, rest) = self.combinations.numbers.get(rows)?.as_chunks::<4>();
        let mut count = |numbers: &[u16]| {
            arrays
                .iter_mut()
                .zip(numbers)
                .for_each(|(array, number)| array[*number as usize % FEW_COMBINATIONS] += 1);
        };
        fours.iter().for_each(|four| count(four));
        count(rest);
        let mut found = Vec::new();
        for number in 0..self.combinations.count {
            let events: u32 = arrays.iter().map(|array| array[number]).sum();
            if events > 0 {
                found.push((number, self.verdict_of(number)?, events));
            }
        }
        if found.iter().any(|(_, verdict, _)| self.draft.verdicts[*verdict] == Verdict::Doubtful) {
            return Some(false);
        }
        found.into_iter().for_each(|(number, verdict, events)| self.add_pending(number, verdict, events));
        Some(true)
    }

    /// Takes events that have one combination.
    fn add_alike(&mut self, number: usize, seqs: Range<u64>) -> Option<()> {
        let verdict = self.verdict_of(number)?;
        if self.draft.verdicts[verdict] == Verdict::Doubtful {
            return self.draft.doubt(seqs);
        }
        self.add_pending(number, verdict, (seqs.end - seqs.start) as u32);
        Some(())
    }

    /// The place of a combination's verdict in the draft.
    fn verdict_of(&mut self, number: usize) -> Option<usize> {
        if self.verdicts[number].is_none() {
            let verdicts = &mut self.draft.verdicts;
            (verdicts.len() < VERDICTS_MAX).then_some(())?;
            verdicts.push(self.kept.judge(self.judge, self.stream, &self.combinations.cells(number))?);
            self.verdicts[number] = Some(verdicts.len() - 1);
        }
        self.verdicts[number]
    }

    fn add_pending(&mut self, number: usize, verdict: usize, events: u32) {
        self.pending.extend((self.events[number] == 0).then_some((number, verdict)));
        self.events[number] += events;
    }

    fn flush(&mut self) {
        for (number, verdict) in self.pending.drain(..) {
            let events = std::mem::take(&mut self.events[number]);
            *self.draft.counts.entry((self.interval, verdict)).or_default() += u64::from(events);
        }
    }
}

impl ColumnCount {
    /// For the events before `end`, by a clock or else by arrival. None for a query that needs more of events than any columns have.
    #[must_use]
    pub fn new(counter: &Counter, clock: Option<&Clock>, end: Seq) -> Option<Self> {
        Some(Self {
            judge: counter.judge()?,
            kept: KeptVerdicts::default(),
            clock: clock.cloned(),
            end,
            work: 0,
        })
    }

    /// Whether columns that are made by these settings would serve the count, also for a stream without labels.
    #[must_use]
    pub fn may_serve(&self, stream: &str, settings: &SettingsTable) -> bool {
        settings.of(stream).is_some_and(|(_, own)| {
            own.has_columns()
                && self.judge.agrees_with(stream, own)
                && self.judge.bind_stored(own, VERSION, |_| false).is_some()
        })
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
        self.judge.begin_zone();
        let draft = self.draft(streams, zone, bytes, counter);
        self.work += self.judge.zone_work() + BYTE_WORK * bytes.len() as u64;
        let Some(draft) = draft else { return Ok(None) };
        let mut counts = Vec::from_iter(draft.counts);
        counts.sort_unstable();
        for ((interval, verdict), events) in counts {
            if let Verdict::Series(key) = &draft.verdicts[verdict] {
                counter.add_to_series(interval, key, events)?;
            }
        }
        Ok(Some(draft.zone))
    }

    /// The work so far, in units of about a nanosecond.
    #[must_use]
    pub const fn work(&self) -> u64 {
        self.work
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
        let combinations = Combinations::of(stored, &stream.binding)?;
        let mut tally = Tally {
            judge: &mut self.judge,
            kept: &mut self.kept,
            stream: (name, &stream.binding),
            draft,
            verdicts: vec![None; combinations.count],
            events: vec![0; combinations.count],
            combinations,
            pending: Vec::new(),
            interval: 0,
        };
        let mut times = if stream.goes_by_time { Some(stored.times()?) } else { None };
        // Times that lie within one step need not be decoded.
        let readable = times.as_ref().filter(|times| !times.has_unreadable);
        let common_gap = readable.and_then(|times| gaps.of_all(times.least_ns, times.greatest_ns));
        let (leaves_out, mut row) = (self.clock.as_ref().is_some_and(Clock::leaves_out), 0);
        for run in stored.runs()? {
            (zone.positions.start.0 <= run.positions.start && run.positions.end <= zone.positions.end.0)
                .then_some(())?;
            let mut left = run.positions.start..run.positions.end.min(self.end.0);
            if left.is_empty() {
                break;
            }
            tally.draft.zone.events += left.end - left.start;
            // Only the scan knows the nanoseconds of an arrival.
            let arrival_gap = |gaps: &mut Gaps<'_>| {
                let arrival_ns = Zone::arrival_ns(run.arrival_ms, run.arrival_ms);
                gaps.of_all(arrival_ns.start, arrival_ns.end - 1)
            };
            while !left.is_empty() {
                let all = (left.end - left.start) as usize;
                // The next events that lie in one gap. The first gap is in no interval.
                let (gap, events) = match &mut times {
                    None => (arrival_gap(&mut gaps), all),
                    Some(_) if common_gap.is_some() => (common_gap, all),
                    Some(times) => match times.next()? {
                        Some(ns) => (Some(gaps.of(ns)), 1 + times.pass_within(&gaps.last.0, all - 1)),
                        None if leaves_out => (Some(0), 1),
                        None => (arrival_gap(&mut gaps), 1),
                    },
                };
                match gap.map(|gap| gaps.wanted(gap)) {
                    None => tally.draft.doubt(left.start..left.start + events as u64)?,
                    Some(Some(interval)) => tally.add(interval, row..row + events, left.start)?,
                    Some(None) => {}
                }
                (row, left.start) = (row + events, left.start + events as u64);
            }
        }
        tally.flush();
        Some(())
    }
}
