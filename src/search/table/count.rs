//! Counts the rows of a table. The matcher runs once for each slim event of a stream.

use std::{mem::take, ops::Range};

use types::error::Result;

use super::Slim;
use crate::query::{Counter, Event};

/// A call ends after this much work of the matcher, so that the scan can pause.
const WORK_MAX: u64 = 1_000_000;

/// What is known of the rows that have one slim event.
#[derive(Clone, Copy, Debug, Default)]
struct Group {
    /// The number of the stream for which `series` holds; zero at first.
    stream: u32,
    /// None unless the rows match.
    series: Option<usize>,
    /// Rows that the counter does not have yet.
    rows: u64,
}

/// The count of one table, for a counter whose result depends on [nothing but the slim events](Counter::is_by_row).
#[derive(Debug)]
pub struct SlimCount<'a> {
    slim: Slim<'a>,
    groups: Vec<Group>,
    /// The groups that have rows.
    pending: Vec<usize>,
    stream: (u32, String),
    line: Vec<u8>,
}

impl<'a> SlimCount<'a> {
    /// Nothing is counted yet.
    #[must_use]
    pub fn new(slim: Slim<'a>) -> Self {
        let (groups, stream) = (vec![Group::default(); slim.groups], (1, String::new()));
        Self { slim, groups, pending: Vec::new(), stream, line: Vec::new() }
    }

    /// The slim event of a row.
    pub fn line(&mut self, row: u32) -> &[u8] {
        self.slim.write(row, &mut self.line);
        &self.line
    }

    /// Counts the first of some rows at one time, and says how many: at least one. They are of one stream, from `first_seq` on.
    ///
    /// # Errors
    /// As [`Counter::add`].
    pub fn add(
        &mut self,
        counter: &mut Counter,
        time_ns: i64,
        (stream, first_seq): (&str, u64),
        rows: Range<u32>,
    ) -> Result<u32> {
        let Some(interval) = counter.interval_of(time_ns) else { return Ok(rows.len() as u32) };
        if self.stream.1 != stream {
            self.stream = (self.stream.0 + 1, stream.to_owned());
        }
        let work = |counter: &mut Counter| counter.matcher().map_or(0, |matcher| matcher.work());
        let (work_max, mut done) = (work(counter) + WORK_MAX, 0);
        for &number in &self.slim.group_of[rows.start as usize..rows.end as usize] {
            let group = &mut self.groups[usize::from(number)];
            if group.stream != self.stream.0 {
                if work(counter) > work_max {
                    break;
                }
                self.slim.write(rows.start + done, &mut self.line);
                let event = Event { stream, seq: first_seq + u64::from(done), sender: b"", line: &self.line };
                (group.stream, group.series) = (self.stream.0, counter.series_of(&event)?);
            }
            if group.rows == 0 {
                self.pending.push(number.into());
            }
            (group.rows, done) = (group.rows + 1, done + 1);
        }
        for number in self.pending.drain(..) {
            let (rows, series) = (take(&mut self.groups[number].rows), self.groups[number].series);
            series.map_or(Ok(()), |series| counter.add_to_cell(interval, series, rows))?;
        }
        Ok(done)
    }
}
