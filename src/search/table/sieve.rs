//! Rules out the rows of a table that a query cannot match, without decoding them. The cheapest test comes first:
//!
//! ```text
//! labels, by the selector ─► a field's literal, in its column ─► any literal, in all columns ─► slim events, by the filters on fields
//! ```
//!
//! Like a prefilter, it may pass too much and never too little. Streams share blocks, so a matcher runs only on wanted rows.

use std::ops::Range;

use super::{Table, WHOLE, lines, slim::Keep};
use crate::query::{Event, Matcher, Prefilter, Seen, TableTests};

/// After this much work on one table, a matcher passes the other rows unread. Only a scan can pause within a block.
const WORK_MAX: u64 = 10_000_000;

/// The tests of one query.
#[derive(Debug)]
pub struct Sieve(TableTests);

impl Sieve {
    /// For the events that a matcher passes, or for which it finds an unreadable number.
    #[must_use]
    pub fn new(matcher: &Matcher) -> Self {
        Self(matcher.table_tests())
    }

    /// Whether it passes every row.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        matches!(self.0, TableTests { labels: None, literal: None, fields: None, .. })
    }

    /// Whether it can decide the query's line filters for a caller that reads slim events.
    #[must_use]
    pub const fn decides_lines(&self) -> bool {
        self.0.lines.is_some() || !self.0.has_line_filters
    }

    /// Whether it looks at every column of each table.
    #[must_use]
    pub const fn reads_all_columns(&self) -> bool {
        self.0.has_line_filters
    }

    /// See [`Matcher::end_step`].
    pub fn end_step(&mut self) {
        self.0.labels.iter_mut().chain(&mut self.0.fields).for_each(Matcher::end_step);
        self.0.lines.iter_mut().for_each(|lines| lines.matcher.end_step());
    }

    /// For each row, whether it is wanted and may match. `wanted` has the rows of each stream. None if the table is malformed.
    ///
    /// A caller that `reads_slim_events` runs the filters on fields itself, and gets only rows that pass the line filters. Where
    /// those take too much work, the result is none, and the sieve no longer [decides them](Self::decides_lines).
    pub fn may_match(
        &mut self,
        table: &Table<'_>,
        wanted: &[(&str, Range<u32>)],
        reads_slim_events: bool,
    ) -> Option<Vec<bool>> {
        let TableTests { labels, seen, field_literal, literal, fields, lines, has_line_filters } =
            &mut self.0;
        let mut passes = vec![false; table.rows()];
        for (_, rows) in wanted {
            passes.get_mut(rows.start as usize..rows.end as usize)?.fill(true);
        }
        if let Some(matcher) = labels {
            match_slim(table, &Seen::default(), None, matcher, wanted, &mut passes)?;
        }
        for (literal, seen) in [(&*field_literal, Some(&*seen)), (&*literal, None)] {
            if let Some(literal) = literal.as_ref().filter(|_| passes.contains(&true))
                && !has_literal(table, seen, literal)?
            {
                passes.fill(false);
            }
        }
        if reads_slim_events && *has_line_filters && passes.contains(&true) {
            let mut tests = lines.take()?;
            lines::filter(table, &mut tests, wanted, &mut passes)?;
            *lines = Some(tests);
        }
        if let Some(matcher) = fields.as_mut().filter(|_| !reads_slim_events && passes.contains(&true)) {
            match_slim(table, seen, field_literal.as_ref(), matcher, wanted, &mut passes)?;
        }
        Some(passes)
    }
}

/// The literal has no punctuation of JSON, so it lies within one prefix or one value.
fn has_literal(table: &Table<'_>, seen: Option<&Seen>, literal: &Prefilter) -> Option<bool> {
    let keeps = seen.map(|seen| table.keeps(seen));
    for (number, column) in table.columns.iter().enumerate().skip(WHOLE.into()) {
        if keeps.as_ref().is_none_or(|keeps| keeps[number] == Keep::All)
            && (literal.find(column.prefix).is_some() || literal.find(table.text(number)?).is_some())
        {
            return Some(true);
        }
    }
    Some(false)
}

/// A slim event that lacks the literal is not parsed.
fn match_slim(
    table: &Table<'_>,
    seen: &Seen,
    literal: Option<&Prefilter>,
    matcher: &mut Matcher,
    wanted: &[(&str, Range<u32>)],
    passes: &mut [bool],
) -> Option<()> {
    let (slim, mut line, work_max) = (table.slim(seen)?, Vec::new(), matcher.work() + WORK_MAX);
    // The stream for which each group was judged last, and the verdict.
    let mut verdicts = vec![(usize::MAX, true); slim.groups];
    for (number, runs) in wanted.chunk_by(|a, b| a.0 == b.0).enumerate() {
        for row in runs.iter().flat_map(|(_, rows)| rows.clone()) {
            let (passes, verdict) =
                (&mut passes[row as usize], &mut verdicts[usize::from(slim.group_of[row as usize])]);
            if *passes && verdict.0 != number {
                if matcher.work() > work_max {
                    return Some(());
                }
                slim.write(row, &mut line);
                let event = Event { stream: runs[0].0, seq: 0, sender: b"", line: &line };
                // The scan meets an error in its turn.
                let may_match = literal.is_none_or(|literal| literal.find(&line).is_some())
                    && (matcher.matches(&event) != Ok(false) || matcher.take_unreadable().is_some());
                *verdict = (number, may_match);
            }
            *passes &= verdict.1;
        }
    }
    Some(())
}
