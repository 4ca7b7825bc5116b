//! Cuts the rows of an export from a block that is stored as a table, where every event is a match.
//!
//! No row is taken before the table has passed its block's hash and is known to be sound. A table that fails is left to the
//! usual way, which says what is damaged.

use std::ops::Range;

use base::memory::Meter;
use search::{query::Event, table::Rows};
use store::segment::{BlockRuns, EventBlock, EventRun, Segment};
use types::error::Result;

use super::{Arrivals, OVERHEAD_BYTES, Scan, sink::Sink};
use crate::read::search::{Hit, Stats, plan::StreamPrefixes, stream_name};

/// A hit ends with the row that brings it to this size.
const HIT_BYTES: usize = 128 << 10;

/// The size of a row, for the first allocation of a hit.
const ROW_BYTES_GUESS: usize = 160;

/// Cutting reads all of a table's values. That pays if at least one in this many of its events is wanted.
const WANTED_SHARE: usize = 4;

impl Scan<dyn Sink> {
    /// As [`Scan::scan_block`]; none if the block has to be read event by event.
    pub(super) fn cut_rows(
        &mut self,
        segment: &Segment,
        wanted: &mut BlockRuns,
        prefixes: &StreamPrefixes,
        meter: Meter<'_>,
    ) -> Result<Option<bool>> {
        let stream_of = |run: &EventRun| stream_name(&prefixes[&run.stream]);
        let Some(times) = self.sink.arrivals_of_runs() else { return Ok(None) };
        let (Some(columns), Some(first)) = (self.sink.columns(), wanted.runs.first()) else {
            return Ok(None);
        };
        let can_cut = wanted.runs.iter().all(|run| columns.can_cut_rows(stream_of(run)));
        let Some(stored) = can_cut.then(|| segment.read_table(wanted)).flatten() else { return Ok(None) };
        let events: usize = wanted.runs.iter().map(|run| run.slots.len()).sum();
        let cut = stored.open().and_then(|(table, _)| {
            (events * WANTED_SHARE >= table.rows() && table.has_plain_events()).then_some(())?;
            table.cut_rows(columns, stream_of(first), |block| stored.check(block))
        });
        let Some((block, rows)) = cut else { return Ok(None) };
        let arrivals = self.arrivals(segment, first.first, block.times(), meter)?;
        self.work_bytes += block.memory_bytes() as u64 + OVERHEAD_BYTES;
        for run in &mut wanted.runs {
            let stream = stream_of(run);
            while !run.slots.is_empty() && !self.deadline.has_passed {
                self.audited.note(stream);
                let done = self.take_rows((stream, &*run), (&*block, &rows), &arrivals, &times)?;
                (run.first, run.slots.start) = (run.first.plus(done.into()), run.slots.start + done);
                self.deadline.check();
                self.deadline.has_passed |= self.sink.is_overfull();
            }
        }
        wanted.runs.retain(|run| !run.slots.is_empty());
        Ok(Some(wanted.runs.is_empty()))
    }

    /// Makes one hit of the first events of a run, unless they arrived outside of `times`. Says how many it has passed.
    fn take_rows(
        &mut self,
        (stream, run): (&str, &EventRun),
        (block, rows): (&EventBlock, &Rows),
        arrivals: &Arrivals<'_>,
        times: &Range<i64>,
    ) -> Result<u32> {
        let Some(columns) = self.sink.columns() else { return Ok(run.slots.len() as u32) };
        let (first, mut done) = (run.slots.start, 0_u32);
        let mut out = Vec::with_capacity(HIT_BYTES.min(run.slots.len() * ROW_BYTES_GUESS));
        let senders = self.senders.as_ref().filter(|_| columns.has_sender());
        for slot in run.slots.clone() {
            let (arrived, time_ns) = arrivals.at(slot);
            if !times.contains(&time_ns) || out.len() >= HIT_BYTES {
                break;
            }
            let (seq, line) = (run.first.plus(done.into()), block.values(slot..slot + 1));
            let sender = senders.map_or(&[][..], |senders| senders.of(seq));
            rows.write(slot, columns, (&Event { stream, seq: seq.0, sender, line }, arrived), &mut out)?;
            done += 1;
        }
        let passed = done.max(1);
        let matched = Stats { bytes: block.values(first..first + passed).len() as u64, lines: passed.into() };
        self.stats.add(matched);
        if done > 0 {
            out.shrink_to_fit();
            let joined = (done - 1, arrivals.at(first + done - 1).0);
            self.sink.take_run(Hit::of_rows((stream, run.first), arrivals.at(first), out, joined), matched);
        }
        Ok(passed)
    }
}
