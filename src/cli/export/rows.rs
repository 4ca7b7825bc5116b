//! The rows of `--columns` as lines of CSV, TSV or NDJSON, and what every format warns of.

use base::wire::{escape::write_csv, json::write_string, text::MARK};
use client::{Token, TypedRow, TypedRows};
use scribe_verify::sheet;
use serde::{Deserialize, Serialize};
use types::Seq;

use super::format::{FileFormat, Layout};
use crate::{Failure, table::Table};

/// How often something has happened, and the position of its first row.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Tally {
    count: u64,
    first: u64,
}

impl Tally {
    #[cold]
    const fn add(&mut self, seq: Seq) {
        if self.count == 0 {
            self.first = seq.0;
        }
        self.count += 1;
    }

    fn text(self) -> Option<String> {
        (self.count > 0).then(|| format!("{}, the first at position {}", self.count, self.first))
    }
}

/// Where the rows differ from their events. A resumed export goes on counting.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Differences {
    /// Events that are not valid JSON.
    flawed: Tally,
    /// Cells with U+FFFD.
    replaced: Tally,
    /// Cells with an apostrophe.
    marked: u64,
}

impl Differences {
    pub(super) const fn is_empty(&self) -> bool {
        self.flawed.count + self.replaced.count + self.marked == 0
    }
}

/// Notes the columns that stay empty, and the values that the server could not give as they are stored.
#[derive(Debug)]
pub(super) struct Doubts {
    pub table: Table,
    pub differences: Differences,
}

impl Doubts {
    pub(super) fn new(table: Table) -> Self {
        Self { table, differences: Differences::default() }
    }

    pub(super) fn note_page(&mut self, rows: &TypedRows) -> Result<(), Failure> {
        if memchr::memmem::find(rows.json(), "\u{fffd}".as_bytes()).is_none() {
            return Ok(());
        }
        rows.each(|row| {
            for _ in row.values.iter().filter(|token| token.json().contains('\u{fffd}')) {
                self.differences.replaced.add(row.seq());
            }
            Ok(())
        })
    }

    #[inline]
    pub(super) fn note(&mut self, row: &TypedRow<'_>) {
        if row.may_lack_values {
            self.differences.flawed.add(row.seq());
        }
        self.table.note(row.values.iter().map(|token| !matches!(token, Token::Null | Token::Plain("\"\""))));
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let Differences { flawed, replaced, marked } = self.differences;
        let remedy = match self.table.names().iter().any(|name| name == search::query::LINE) {
            true => "The column __line__ has their whole text",
            false => "A new export with the column __line__, or without --columns, has them whole",
        };
        let flawed = flawed.text().map(|events| {
            format!("warning: events with text that no parser has matched, or with flawed JSON or logfmt, whose columns may lack values: {events}. {remedy}")
        });
        let replaced = replaced.text().map(|cells| {
            format!(
                "warning: cells with U+FFFD, which replaces half of a surrogate pair and bytes that are not UTF-8: {cells}. An \
                 export without --columns has the stored bytes"
            )
        });
        let marked = (marked > 0).then(|| {
            format!(
                "warning: cells that got an apostrophe, because a spreadsheet would run them as formulas: {marked}. NDJSON and \
                 Parquet keep them unchanged"
            )
        });
        [self.table.warning(), flawed, replaced, marked].into_iter().flatten().collect()
    }
}

/// Whether a CSV for programs gets an apostrophe before this cell. A sign and one word can call nothing in a spreadsheet.
#[inline]
fn is_marked(cell: &str) -> bool {
    match cell.as_bytes() {
        [first, ..] if first.is_ascii_alphanumeric() => false,
        [b'+' | b'-' | b'@', rest @ ..]
            if rest.iter().all(|byte| byte.is_ascii_alphanumeric() || b"_.:-".contains(byte)) =>
        {
            false
        }
        _ => sheet::is_formula(cell),
    }
}

/// Appends a token. A short one of `page` is copied with what follows it there, which takes no call.
#[inline(always)]
fn copy(page: &[u8], token: &str, out: &mut Vec<u8>) {
    let (start, end) = (token.as_ptr().addr().wrapping_sub(page.as_ptr().addr()), out.len() + token.len());
    match page.get(start..).and_then(<[u8]>::first_chunk::<48>) {
        Some(chunk) if token.len() <= chunk.len() => {
            out.extend_from_slice(chunk);
            out.truncate(end);
        }
        _ => out.extend_from_slice(token.as_bytes()),
    }
}

/// Renders rows.
#[derive(Debug)]
pub(super) struct RowLines {
    format: FileFormat,
    pub doubts: Doubts,
    /// For each column, what precedes its value in NDJSON; nothing for a column that is named again.
    keys: Vec<Vec<u8>>,
}

impl RowLines {
    pub(super) fn new(format: FileFormat, table: Table) -> Self {
        let names = table.names();
        let keys = Vec::from_iter(names.iter().enumerate().map(|(column, name)| {
            let mut key = Vec::new();
            if !names[..column].contains(name) {
                key.push(if column == 0 { b'{' } else { b',' });
                write_string(&mut key, name);
                key.push(b':');
            }
            key
        }));
        Self { format, doubts: Doubts::new(table), keys }
    }

    /// What a file begins with.
    pub(super) fn header(&mut self) -> Vec<u8> {
        let Layout::Delimited(delimiter) = self.format.layout else { return Vec::new() };
        let names = self.doubts.table.names().to_vec();
        if self.format.is_spreadsheet {
            return [MARK, sheet::row(names, delimiter.into()).as_bytes()].concat();
        }
        let mut header = Vec::new();
        for (column, name) in names.iter().enumerate() {
            header.extend((column > 0).then_some(delimiter));
            self.add_cell(name, &mut header);
        }
        header.push(b'\n');
        header
    }

    /// Comes before the rows of a page.
    pub(super) fn begin_page(&mut self, rows: &TypedRows) -> Result<(), Failure> {
        self.doubts.note_page(rows)
    }

    /// Appends the line of a row of `page`.
    #[inline]
    pub(super) fn add(&mut self, page: &[u8], row: &TypedRow<'_>, out: &mut Vec<u8>) {
        self.doubts.note(row);
        match self.format.layout {
            Layout::Delimited(delimiter) if self.format.is_spreadsheet => {
                let cells = row.values.iter().map(|token| token.text());
                out.extend_from_slice(sheet::row(cells, delimiter.into()).as_bytes());
            }
            Layout::Delimited(delimiter) => {
                for token in &row.values {
                    match *token {
                        // Such a string of JSON is a quoted cell as it is.
                        Token::Plain(json) if json.as_bytes()[1].is_ascii_alphanumeric() => {
                            copy(page, json, out);
                        }
                        Token::Null => out.extend_from_slice(b"\"\""),
                        Token::Literal(json) if json.bytes().all(|byte| byte.is_ascii_digit()) => {
                            out.push(b'"');
                            copy(page, json, out);
                            out.push(b'"');
                        }
                        token => self.add_cell(&token.text(), out),
                    }
                    out.push(delimiter);
                }
                out.pop();
                out.push(b'\n');
            }
            _ => {
                for (key, token) in self.keys.iter().zip(&row.values).filter(|(key, _)| !key.is_empty()) {
                    out.extend_from_slice(key);
                    copy(page, token.json(), out);
                }
                out.extend_from_slice(b"}\n");
            }
        }
    }

    fn add_cell(&mut self, cell: &str, out: &mut Vec<u8>) {
        out.push(b'"');
        if is_marked(cell) {
            self.doubts.differences.marked += 1;
            out.push(b'\'');
        }
        write_csv(out, cell);
        out.push(b'"');
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_sign_and_one_word_stay_as_they_are() {
        for cell in ["+15550100", "-5", "-", "@ann", "-1e5", "+02:00", "--dry-run", "@a_b.c", "a=b", ""] {
            assert!(!is_marked(cell), "{cell}");
        }
        for cell in
            ["=1", "=A1", "+1+1", "@SUM(A1)", "-2+3", "+1 555", "-cmd|x", " +1", "\t=1", "＋1", "@é", "+a!b"]
        {
            assert!(is_marked(cell), "{cell}");
        }
    }

    proptest! {
        #[test]
        fn an_unmarked_formula_has_no_call_and_no_link(cell in r"[ =+@＝a1_.:(|!\t-]{0,6}") {
            prop_assert!(sheet::is_formula(&cell) || !is_marked(&cell));
            if sheet::is_formula(&cell) && !is_marked(&cell) {
                prop_assert!(!cell.contains([' ', '=', '＝', '(', '|', '!', '\t']));
            }
        }
    }
}
