//! Counts the rows of a table by the codes of their columns.
//!
//! Rows whose slim events differ only in plain values form a group. The matcher gives the group a [`RowPlan`], which says what the
//! query does with each of those values. A row then takes a few lookups, and a distinct value is judged, parsed or made a label
//! once. Rows are added in their order, so sums and limits come out as in a scan. A row that no plan settles is left to the caller.

use std::{ops::Range, sync::Arc};

use types::{TimestampMs, error::Result};

use super::{Slim, slim::Hole};
use crate::query::{Clock, Counter, NO_CELL, RowPlan, Source, Test, Unwrapped, Verdict};

/// A call ends after this much work of the matcher, so that the scan can pause.
const WORK_MAX: u64 = 1_000_000;

/// The rows that a group needs for a new plan to pay: with holes, and without.
const PROBED_ROWS_MIN: u32 = 3;
const PLAIN_ROWS_MIN: u32 = 2;

/// What the plans of one table may take together, and what one takes beside each part of its test. Further groups get none.
const BOUND_BYTES_MAX: usize = 512 << 10;
const BOUND_BYTES: usize = 2 * size_of::<Bound<'static>>();

/// The most rows that are compared at a time to find those of one group.
const AHEAD_ROWS: usize = 32;

/// The fewest rows for which a loop of their own pays.
const LOOP_ROWS_MIN: usize = 8;

/// Up to this many values, one pass over the codes for each is quicker than a lookup for each row.
const FEW_VALUES: usize = u16::BITS as usize;

/// The times at which some rows count.
#[derive(Debug)]
pub struct RowTimes<'a> {
    /// The time of all of them. Without it, the clock reads each row's own.
    pub common_ns: Option<i64>,
    /// The clock of the count; none for one by arrival.
    pub clock: Option<&'a mut Clock>,
    /// When they have arrived.
    pub arrival_ms: TimestampMs,
}

/// What was worked out for each code. Empty where few rows share a code.
#[derive(Debug)]
struct Memo<T>(Vec<Option<T>>);

impl<T: Copy> Memo<T> {
    fn new(codes: usize, rows: u32) -> Self {
        Self(vec![None; if codes <= rows as usize * 3 / 4 + 1 { codes } else { 0 }])
    }

    #[inline(always)]
    fn get(&self, code: usize) -> Option<T> {
        *self.0.get(code)?
    }

    #[inline(always)]
    fn set(&mut self, code: usize, value: T) -> T {
        if let Some(kept) = self.0.get_mut(code) {
            *kept = Some(value);
        }
        value
    }
}

/// A [`Test`] on the columns of one table.
#[derive(Debug)]
enum Check<'a> {
    Known(Verdict),
    Hole { hole: Hole<'a>, condition: usize, verdicts: Memo<Verdict> },
    Several { decisive: Verdict, parts: Vec<Check<'a>> },
}

impl<'a> Check<'a> {
    fn of(test: &Test, holes: &[Hole<'a>], rows: u32) -> Option<Self> {
        Some(match *test {
            Test::Known(verdict) => Self::Known(verdict),
            Test::Hole { hole, condition } => {
                let hole = *holes.get(hole)?;
                Self::Hole { hole, condition, verdicts: Memo::new(hole.values(), rows) }
            }
            Test::Several { decisive, ref parts } => {
                let parts = parts.iter().map(|part| Self::of(part, holes, rows));
                Self::Several { decisive, parts: parts.collect::<Option<_>>()? }
            }
        })
    }

    /// None once the matcher has done `work_max`.
    #[inline(always)]
    fn verdict(&mut self, row: usize, counter: &mut Counter, work_max: u64) -> Option<Verdict> {
        match self {
            Self::Known(verdict) => Some(*verdict),
            Self::Hole { hole, condition, verdicts } => {
                let code = hole.code(row);
                verdicts.get(code).or_else(|| {
                    (counter.work() <= work_max).then_some(())?;
                    Some(verdicts.set(code, counter.judge_value(*condition, hole.text(code))?))
                })
            }
            Self::Several { decisive, parts } => {
                Self::verdict_of_all(*decisive, parts, row, counter, work_max)
            }
        }
    }

    fn verdict_of_all(
        decisive: Verdict,
        parts: &mut [Self],
        row: usize,
        counter: &mut Counter,
        work_max: u64,
    ) -> Option<Verdict> {
        let mut so_far = None;
        for part in parts {
            let verdict = part.verdict(row, counter, work_max)?;
            if verdict == decisive {
                return Some(verdict);
            } else if so_far != Some(Verdict::Unreadable) {
                so_far = Some(verdict);
            }
        }
        so_far
    }
}

/// The unwrapped field of a group.
#[derive(Debug)]
enum Amount<'a> {
    None,
    Known(Unwrapped),
    Hole(Hole<'a>, Memo<Unwrapped>),
}

impl Amount<'_> {
    /// None if nothing is unwrapped.
    #[inline(always)]
    fn of(&mut self, row: usize, counter: &Counter) -> Option<Unwrapped> {
        match self {
            Self::None => None,
            Self::Known(amount) => Some(*amount),
            Self::Hole(hole, amounts) => {
                let code = hole.code(row);
                amounts.get(code).or_else(|| Some(amounts.set(code, counter.unwrap_value(hole.text(code)))))
            }
        }
    }
}

/// A plan on the columns of one table.
#[derive(Debug)]
struct Bound<'a> {
    plan: Arc<RowPlan>,
    holes: Vec<Hole<'a>>,
    check: Check<'a>,
    amount: Amount<'a>,
    time: Option<Hole<'a>>,
    /// The holes of the labels. Their codes are the digits of a row's place in `series`.
    digits: Vec<Hole<'a>>,
    series: Memo<u32>,
    /// An interval, and for each place in `series` its cell there, as far as a number was added to it.
    cells: (Option<usize>, Vec<u32>),
}

impl<'a> Bound<'a> {
    /// None if the plan names a hole that the table lacks.
    fn new(plan: Arc<RowPlan>, holes: Vec<Hole<'a>>, rows: u32, counter: &Counter) -> Option<Self> {
        let (labels, amount) = match plan.fields.split_last().filter(|_| counter.unwraps()) {
            None => (&plan.fields[..], Amount::None),
            Some((Source::Known(text), labels)) => (labels, Amount::Known(counter.unwrap_value(text))),
            Some((Source::Hole(hole), labels)) => {
                let hole = *holes.get(*hole)?;
                (labels, Amount::Hole(hole, Memo::new(hole.values(), rows)))
            }
        };
        let mut digits = Vec::new();
        for label in labels {
            if let Source::Hole(hole) = label {
                digits.push(*holes.get(*hole)?);
            }
        }
        let series = Memo::new(digits.iter().fold(1, |all, hole| hole.values().saturating_mul(all)), rows);
        digits.retain(|hole| hole.values() > 1 && !series.0.is_empty());
        let (check, time) =
            (Check::of(&plan.test, &holes, rows)?, plan.time.and_then(|at| holes.get(at).copied()));
        Some(Self { plan, holes, check, amount, time, digits, series, cells: (None, Vec::new()) })
    }

    /// The place of a row in `series`.
    #[inline(always)]
    fn place(&self, row: usize) -> usize {
        match &self.digits[..] {
            [only] => only.code(row),
            digits => digits.iter().fold(0, |place, hole| place * hole.values() + hole.code(row)),
        }
    }

    /// The grouping has no name for an unwrapped value behind its labels, so that is never read.
    #[inline(always)]
    fn labels(&self, row: usize) -> impl Iterator<Item = &[u8]> {
        self.plan.fields.iter().map(move |source| match source {
            Source::Known(text) => &text[..],
            Source::Hole(hole) => self.holes[*hole].text(self.holes[*hole].code(row)),
        })
    }

    #[inline(always)]
    fn series(&mut self, row: usize, counter: &mut Counter) -> Result<usize> {
        let place = self.place(row);
        match self.series.get(place) {
            Some(series) => Ok(series as usize),
            None => self.find_series((row, place), counter),
        }
    }

    #[inline(never)]
    fn find_series(&mut self, (row, place): (usize, usize), counter: &mut Counter) -> Result<usize> {
        let series = counter.series_by(self.labels(row))?;
        Ok(self.series.set(place, series as u32) as usize)
    }

    /// As [`Bound::add`]. Rows that all pass, and that share one time, take a shorter loop.
    #[inline(always)]
    fn add_all(&mut self, call: &mut Call<'_, '_>, mut rows: Range<usize>) -> Result<usize> {
        let passes = matches!(self.check, Check::Known(Verdict::Passes)) && rows.len() >= LOOP_ROWS_MIN;
        if let (true, Some((time_ns, Some(interval)))) = (passes, call.common) {
            match self.amount {
                Amount::None if self.series.0.is_empty() => {
                    call.counter.add_each(interval, rows.clone().map(|row| self.labels(row)))?;
                    return Ok(rows.end);
                }
                Amount::None => return self.add_events(call.counter, interval, rows),
                Amount::Hole(hole, _) if call.counter.unwraps_plain_numbers() => {
                    let first = (time_ns, call.row_zero_seq);
                    rows.start = self.add_numbers(call.counter, (interval, first), hole, rows.clone())?;
                }
                _ => {}
            }
        }
        self.add(call, rows)
    }

    /// Counts all of some rows, and gives their end.
    #[inline(never)]
    fn add_events(&mut self, counter: &mut Counter, interval: usize, rows: Range<usize>) -> Result<usize> {
        if let [only] = self.digits[..]
            && let Some(codes) = only.codes(rows.clone()).filter(|_| only.values() <= FEW_VALUES)
        {
            let (mut first, mut left, mut counted) = (0, codes.len(), 0_u16);
            while left > 0 {
                first += codes[first..].iter().take_while(|code| counted >> **code & 1 == 1).count();
                let code = codes[first];
                let events =
                    codes[first..].iter().fold(0_u16, |sum, own| sum.wrapping_add((*own == code).into()));
                let series = self.series(rows.start + first, counter)?;
                counter.add_to_cell(interval, series, events.into())?;
                (left, counted) = (left - usize::from(events), counted | 1 << code);
            }
            return Ok(rows.end);
        }
        // Without digits, all rows have one series.
        let together = if self.digits.is_empty() { rows.len() } else { 1 };
        for row in rows.clone().step_by(together) {
            let series = self.series(row, counter)?;
            counter.add_to_cell(interval, series, together as u64)?;
        }
        Ok(rows.end)
    }

    /// Adds rows until one has no number, and gives the end of those. `seq` is the position that row 0 would have.
    #[inline(never)]
    fn add_numbers(
        &mut self,
        counter: &mut Counter,
        (interval, (time_ns, seq)): (usize, (i64, u64)),
        hole: Hole<'_>,
        rows: Range<usize>,
    ) -> Result<usize> {
        let numbers = hole.numbers(|text| counter.unwrap_value(text));
        if self.cells.0 != Some(interval) {
            self.cells = (Some(interval), vec![NO_CELL; self.series.0.len()]);
        }
        let mut row = rows.start;
        loop {
            let (left, cells, first) =
                (row..rows.end, &self.cells.1, (time_ns, seq.wrapping_add(row as u64)));
            let event = |place: usize, code: usize| (*cells.get(place).unwrap_or(&NO_CELL), numbers[code]);
            row += match (&self.digits[..], hole.codes(left.clone())) {
                ([only], Some(codes)) if let Some(places) = only.codes(left.clone()) => {
                    let events = places.iter().zip(codes).map(|(a, b)| event((*a).into(), (*b).into()));
                    counter.add_values(events, first)?
                }
                _ => counter.add_values(left.map(|row| event(self.place(row), hole.code(row))), first)?,
            };
            if row == rows.end || numbers[hole.code(row)].is_nan() {
                return Ok(row);
            }
            let (series, place) = (self.series(row, counter)?, self.place(row));
            let own = (time_ns, seq.wrapping_add(row as u64));
            let cell = counter.add_value(interval, series, numbers[hole.code(row)], own)?;
            self.cells.1.get_mut(place).into_iter().for_each(|known| *known = cell);
            row += 1;
        }
    }

    /// Adds the first of some rows of the group, and gives the end of those.
    #[inline(always)]
    fn add(&mut self, call: &mut Call<'_, '_>, rows: Range<usize>) -> Result<usize> {
        for row in rows.clone() {
            let seq = call.row_zero_seq.wrapping_add(row as u64);
            match self.check.verdict(row, call.counter, call.work_max) {
                Some(Verdict::Passes) => {}
                Some(Verdict::Fails) => continue,
                // Only the first unreadable number shows in the warning.
                Some(Verdict::Unreadable) if call.counter.has_unreadable_before(seq) => continue,
                _ => return Ok(row),
            }
            let Some((time_ns, interval)) = call.common.or_else(|| call.own_time(self.time?, row)) else {
                return Ok(row);
            };
            let Some(interval) = interval else { continue };
            let Some(amount) = self.amount.of(row, call.counter) else {
                let series = self.series(row, call.counter)?;
                call.counter.add_to_cell(interval, series, 1)?;
                continue;
            };
            match amount {
                Unwrapped::Number(value) => {
                    let series = self.series(row, call.counter)?;
                    call.counter.add_value(interval, series, value, (time_ns, seq))?;
                }
                Unwrapped::Unreadable if !call.counter.has_unreadable_before(seq) => return Ok(row),
                Unwrapped::Unreadable | Unwrapped::Blank => {}
            }
        }
        Ok(rows.end)
    }
}

/// A time, and its interval if a sample covers it.
type Placed = (i64, Option<usize>);

/// What the rows of one call share.
struct Call<'a, 'b> {
    counter: &'a mut Counter,
    times: RowTimes<'b>,
    stream: &'a str,
    /// The position that row 0 would have.
    row_zero_seq: u64,
    work_max: u64,
    common: Option<Placed>,
}

impl Call<'_, '_> {
    /// None for a time that only the whole event can tell, or that the caller has to warn of.
    fn own_time(&mut self, hole: Hole<'_>, row: usize) -> Option<Placed> {
        let text = hole.text(hole.code(row));
        let time_ns = self.times.clock.as_mut()?.time_in(text, self.times.arrival_ms)?;
        Some((time_ns, self.counter.interval_of(time_ns)))
    }
}

#[derive(Debug, Default)]
struct Group<'a> {
    rows: u32,
    /// The number of the stream for which `bound` holds; zero at first.
    stream: u32,
    /// None for rows that are left to the caller.
    bound: Option<Box<Bound<'a>>>,
}

/// The count of one table.
#[derive(Debug)]
pub struct SlimCount<'a> {
    slim: &'a Slim<'a>,
    groups: Vec<Group<'a>>,
    /// The memory of the plans that were bound for the current stream.
    bound_bytes: usize,
    stream: (u32, String),
    line: Vec<u8>,
}

impl<'a> SlimCount<'a> {
    /// Nothing is counted yet.
    #[must_use]
    pub fn new(slim: &'a Slim<'a>) -> Self {
        let mut groups = Vec::from_iter(std::iter::repeat_with(Group::default).take(slim.groups));
        if let [only] = &mut groups[..] {
            only.rows = slim.group_of.len() as u32;
        } else {
            for same in slim.group_of.chunk_by(|a, b| a == b) {
                groups[usize::from(same[0])].rows += same.len() as u32;
            }
        }
        Self { slim, groups, bound_bytes: 0, stream: (1, String::new()), line: Vec::new() }
    }

    /// The slim event of a row.
    pub fn line(&mut self, row: u32) -> &[u8] {
        self.slim.write(row, &mut self.line);
        &self.line
    }

    /// Counts the first of some rows, and says how many. After none, the caller has to add the first row's [line](Self::line) itself.
    /// The rows are of one stream, from `first_seq` on, and the counter is not [by row](Counter::is_by_row).
    ///
    /// # Errors
    /// As [`Counter::add`].
    pub fn add(
        &mut self,
        counter: &mut Counter,
        mut times: RowTimes<'_>,
        (stream, first_seq): (&str, u64),
        rows: Range<u32>,
    ) -> Result<u32> {
        let common = times.common_ns.map(|time_ns| (time_ns, counter.interval_of(time_ns)));
        if matches!(common, Some((_, None))) {
            return Ok(rows.len() as u32);
        }
        if self.stream.1 != stream {
            (self.stream, self.bound_bytes) = ((self.stream.0 + 1, stream.to_owned()), 0);
        }
        times.clock.iter_mut().for_each(|clock| clock.turn_to(stream));
        let (row_zero_seq, work_max) = (first_seq.wrapping_sub(rows.start.into()), counter.work() + WORK_MAX);
        let mut call = Call { counter, times, stream, row_zero_seq, work_max, common };
        let (slim, mut row) = (self.slim, rows.start as usize);
        while let Some((&number, rest)) = slim.group_of[row..rows.end as usize].split_first() {
            if self.groups[usize::from(number)].stream != self.stream.0 {
                if call.counter.work() > work_max {
                    break;
                }
                self.bind(number.into(), row as u32, &mut call);
            }
            let Some(bound) = &mut self.groups[usize::from(number)].bound else { break };
            // A call can end at any row, so it looks only a little ahead.
            let same = match slim.groups {
                1 => rest.len(),
                _ => rest.iter().take(AHEAD_ROWS).take_while(|next| **next == number).count(),
            };
            let end = row + 1 + same;
            row = bound.add_all(&mut call, row..end)?;
            if row < end {
                break;
            }
        }
        Ok(row as u32 - rows.start)
    }

    fn bind(&mut self, group: usize, row: u32, call: &mut Call<'_, '_>) {
        let group = &mut self.groups[group];
        (group.stream, group.bound) = (self.stream.0, None);
        if self.bound_bytes > BOUND_BYTES_MAX {
            return;
        }
        let holes = self.slim.write_form(row, &mut self.line);
        let is_worth_making = group.rows >= if holes.is_empty() { PLAIN_ROWS_MIN } else { PROBED_ROWS_MIN };
        let plan = call.counter.row_plan(
            (call.stream, &self.line[..]),
            is_worth_making,
            call.times.clock.as_deref_mut(),
        );
        self.bound_bytes +=
            plan.as_ref().map_or(0, |plan| BOUND_BYTES + plan.test.parts() * size_of::<Check<'_>>());
        group.bound = plan.and_then(|plan| Bound::new(plan, holes, group.rows, call.counter)).map(Box::new);
    }
}
