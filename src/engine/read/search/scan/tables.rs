//! Scans a block that is stored as a table. A count takes slim events, and any other search decodes the block only if a row may match.
//!
//! A table that cannot be read is left to the usual way, which says what is damaged.

use std::{ops::Range, sync::Arc};

use base::{memory::Meter, planted::is_planted};
use search::{
    query::Event,
    table::{Sieve, SlimCount, Table},
};
use store::segment::{BlockRuns, EventBlock, EventRun, Segment};
use types::{Seq, error::Result};

use super::{
    Arrivals, OVERHEAD_BYTES, Scan,
    sink::{Candidate, Sink},
};
use crate::read::search::{plan::StreamPrefixes, stream_name};

/// What a row counts as, beside the bytes that were read and decompressed for it.
const ROW_BYTES: u64 = 16;

/// What has come of a block as a table.
pub(super) enum FromTable {
    /// It is no table, or reading it as one would not help.
    Nothing,
    /// The scan is done with the block; or not, if it has to pause.
    Done(bool),
    /// The wanted runs may match.
    Decoded(Arc<EventBlock>),
}

fn positions(run: &EventRun) -> Range<Seq> {
    run.first..run.first.plus(run.slots.len() as u64)
}

fn rows(runs: &[EventRun]) -> u64 {
    runs.iter().map(|run| run.slots.len() as u64).sum()
}

/// The parts of the runs whose rows pass.
fn passing(runs: &[EventRun], passes: &[bool]) -> Vec<EventRun> {
    let mut parts = Vec::new();
    for run in runs {
        let (mut first, passes) = (run.first, &passes[run.slots.start as usize..run.slots.end as usize]);
        // Without an early end, the compiler tests many rows at once.
        if passes.iter().map(|passes| u8::from(*passes)).min() == Some(1) {
            parts.push(run.clone());
            continue;
        }
        for part in passes.chunk_by(|a, b| a == b) {
            let end = first.plus(part.len() as u64);
            parts.extend(part[0].then(|| run.within(&(first..end))));
            first = end;
        }
    }
    parts
}

impl Scan<dyn Sink> {
    /// Takes the runs that it is done with out of `wanted`.
    pub(super) fn scan_table(
        &mut self,
        segment: &Segment,
        wanted: &mut BlockRuns,
        prefixes: &StreamPrefixes,
        meter: Meter<'_>,
    ) -> Result<FromTable> {
        let Some(matcher) = self.sink.matcher().filter(|_| segment.has_tables()) else {
            return Ok(FromTable::Nothing);
        };
        let sieve = self.sieve.get_or_insert_with(|| Box::new(Sieve::new(matcher)));
        let stream_of = |run: &EventRun| stream_name(&prefixes[&run.stream]);
        let reads_times = !is_planted(self.reader.sabotage.slim_without_times);
        let of_streams =
            wanted.runs.iter().filter(|_| reads_times).map(|run| (stream_of(run), positions(run)));
        let seen = self
            .sink
            .samples()
            .filter(|_| sieve.decides_lines())
            .and_then(|samples| samples.seen(of_streams));
        // A search for events may decode the table, and one read of all frames is quicker than one for each.
        let reads_all = seen.is_none() || sieve.reads_all_columns();
        let read = if reads_all { Segment::read_table } else { Segment::read_table_in_parts };
        let stored = (seen.is_some() || !sieve.is_empty()).then(|| read(segment, wanted)).flatten();
        let Some((stored, (table, times))) =
            stored.as_ref().and_then(|stored| Some((stored, stored.open()?)))
        else {
            return Ok(FromTable::Nothing);
        };
        let seen = seen.filter(|seen| table.suits(seen));
        let slots = Vec::from_iter(wanted.runs.iter().map(|run| (stream_of(run), run.slots.clone())));
        let Some(passes) = sieve.may_match(&table, &slots, seen.is_some()) else {
            return Ok(FromTable::Nothing);
        };
        let (mut runs, before) = (passing(&wanted.runs, &passes), rows(&wanted.runs));
        let outcome = match (runs.first(), &seen) {
            (None, _) => FromTable::Done(true),
            (Some(run), Some(seen)) => {
                let Some(slim) = table.slim(seen) else { return Ok(FromTable::Nothing) };
                let arrivals = self.arrivals(segment, run.first, &times, meter)?;
                self.sink.matcher().into_iter().for_each(|matcher| matcher.skip_line_filters(true));
                let counted = self.count_rows(&mut SlimCount::new(&slim), &mut runs, prefixes, &arrivals);
                self.sink.matcher().into_iter().for_each(|matcher| matcher.skip_line_filters(false));
                counted?;
                FromTable::Done(runs.is_empty())
            }
            (Some(_), None) => match stored.decode(&table) {
                Some(block) => FromTable::Decoded(block),
                None => return Ok(FromTable::Nothing),
            },
        };
        self.note_passed(&table, stored.stored_bytes(), before - rows(&runs));
        wanted.runs = runs;
        if matches!(outcome, FromTable::Done(_)) {
            self.deadline.check();
        }
        Ok(outcome)
    }

    /// Only all of a table's frames would tell the size of a row, so each counts as the mean.
    fn note_passed(&mut self, table: &Table<'_>, stored_bytes: usize, rows: u64) {
        self.stats.lines += rows;
        self.stats.bytes += table.event_bytes() as u64 * rows / table.rows() as u64;
        self.work_bytes +=
            (stored_bytes + table.decompressed_bytes()) as u64 + rows * ROW_BYTES + OVERHEAD_BYTES;
    }

    /// Counts until the deadline, and leaves the rest of the runs.
    fn count_rows(
        &mut self,
        count: &mut SlimCount<'_>,
        runs: &mut Vec<EventRun>,
        prefixes: &StreamPrefixes,
        arrivals: &Arrivals<'_>,
    ) -> Result<()> {
        let mut by_columns = 0;
        for run in runs.iter_mut() {
            let stream = stream_name(&prefixes[&run.stream]);
            while !run.slots.is_empty() && !self.deadline.has_passed {
                let slots = arrivals.times.first_run(run.slots.clone());
                let (timestamp_ms, time_ns) = arrivals.at(slots.start);
                let (seq, arrival) = (run.first, (timestamp_ms, time_ns));
                let together = seq..seq.plus(slots.len() as u64);
                self.audited.note(stream);
                let samples = self.sink.samples();
                let mut done = match samples
                    .and_then(|samples| samples.counter_for_rows(stream, together, arrival))
                {
                    Some((counter, rows, times)) => {
                        count.add(counter, times, (stream, seq.0), slots.start..slots.start + rows as u32)?
                    }
                    None => 0,
                };
                by_columns += u64::from(done);
                if done == 0 {
                    let sender = self.senders.as_ref().map_or(&[][..], |senders| senders.of(seq));
                    let event = Event { stream, seq: seq.0, sender, line: count.line(slots.start) };
                    self.sink.take(&Candidate { event, timestamp_ms, time_ns, record: None })?;
                    done = 1;
                }
                self.deadline.count(&[], &mut self.sink);
                (run.first, run.slots.start) = (seq.plus(done.into()), run.slots.start + done);
            }
        }
        self.reader.state.sealed().search_filters().note_counted_rows(by_columns);
        runs.retain(|run| !run.slots.is_empty());
        Ok(())
    }
}
