//! Finds the real header below a spreadsheet's title. A title has as many separators as any row, so only its cells give it away.
//! The finding refuses a file, and never changes how one is read.

use std::ops::Range;

use search::query::is_time;

use crate::import::header_row::{is_usual_name, looks_like_data};

/// Enough for a title, its subtitles, the header and some data.
const ROWS_MAX: usize = 24;

/// So many rows below a header show what its columns hold.
const DATA_ROWS: usize = 4;

/// What stands for a missing number or time in a row of data.
const PLACEHOLDERS: [&str; 8] = ["n/a", "na", "nan", "null", "none", "unknown", "never", "pending"];

/// The first rows that are not blank, beginning with the presumed header.
#[derive(Debug, Default)]
pub(super) struct FirstRows(Vec<Row>);

#[derive(Debug)]
struct Row {
    cells: Vec<Vec<u8>>,
    lines: Range<u64>,
}

impl Row {
    fn filled(&self) -> impl Iterator<Item = &[u8]> {
        self.cells.iter().map(|cell| cell.trim_ascii()).filter(|cell| !cell.is_empty())
    }

    fn width(&self) -> usize {
        self.filled().count()
    }

    fn usual_names(&self) -> usize {
        self.filled().filter(|cell| is_usual_name(cell)).count()
    }

    fn cell(&self, column: usize) -> Option<&[u8]> {
        self.cells.get(column).map(|cell| cell.trim_ascii()).filter(|cell| !cell.is_empty())
    }

    /// Whether its cells are distinct words that no row below repeats.
    fn may_name(&self, below: &[Self]) -> bool {
        let is_name = |(column, name): (usize, &[u8])| {
            !looks_like_data(name)
                && !PLACEHOLDERS.iter().any(|word| name.eq_ignore_ascii_case(word.as_bytes()))
                && !matches!(name, b"-" | b"?")
                && below.iter().all(|row| row.cell(column) != Some(name))
        };
        self.width() > 1
            && (0..self.cells.len()).filter_map(|column| Some((column, self.cell(column)?))).all(is_name)
    }

    /// Whether all cells below one of its names pass a test.
    fn heads(&self, below: &[Self], test: fn(&[u8]) -> bool) -> bool {
        (0..self.cells.len()).filter(|column| self.cell(*column).is_some()).any(|column| {
            let mut cells = below.iter().filter_map(|row| row.cell(column)).peekable();
            cells.peek().is_some() && cells.all(test)
        })
    }
}

impl FirstRows {
    pub(super) fn is_full(&self) -> bool {
        self.0.len() == ROWS_MAX
    }

    pub(super) fn add(&mut self, cells: Vec<Vec<u8>>, lines: Range<u64>) {
        let row = Row { cells, lines };
        if row.width() > 0 && self.0.first().is_none_or(|first| first.cells != row.cells) {
            self.0.push(row);
        }
    }

    /// The line of a later row that names the columns, if the first row does not.
    pub(super) fn real_header_line(&self) -> Option<u64> {
        let first = self.0.first().filter(|first| 2 * first.usual_names() <= first.width())?;
        (1..self.0.len()).find(|at| self.is_header(first, *at)).map(|at| self.0[at].lines.start)
    }

    fn is_header(&self, first: &Row, at: usize) -> bool {
        let (row, below) = (&self.0[at], &self.0[at + 1..self.0.len().min(at + 1 + DATA_ROWS)]);
        // Some programs write a blank line behind every row.
        let is_set_apart = self.0[at - 1].lines.end < row.lines.start
            && below.first().is_none_or(|next| row.lines.end == next.lines.start);
        let is_subtitle = |above: &Row| above.width() < row.width();
        let has_more_names = row.usual_names() > first.usual_names();
        let is_mostly_names = has_more_names && 2 * row.usual_names() > row.width();
        if !row.may_name(below) || !(is_set_apart || is_mostly_names || self.0[1..at].iter().all(is_subtitle))
        {
            return false;
        }
        let heads_data = row.heads(below, looks_like_data);
        if first.width() < row.width() || first.filled().any(looks_like_data) {
            return heads_data || is_mostly_names || is_set_apart && !below.is_empty();
        }
        // The first row could be a header, so it takes more.
        let is_phrase = first.filled().next().is_some_and(|cell| cell.contains(&b' '));
        heads_data && (has_more_names || is_set_apart || is_phrase && row.heads(below, is_time))
            || is_mostly_names && is_phrase
    }
}
