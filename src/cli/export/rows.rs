//! The rows of `--columns` as lines of CSV, TSV or NDJSON, and what every format warns of.

use base::wire::{escape::write_csv, json::write_string, text::MARK};
use client::{Token, TypedRow, TypedRows};
use scribe_verify::sheet;
use types::Seq;

use super::format::{FileFormat, Layout};
use crate::{Failure, table::Table};

/// Notes the columns that stay empty, and the values that the server could not give as they are stored.
#[derive(Debug)]
pub(super) struct Doubts {
    pub table: Table,
    /// How many cells have U+FFFD, and the first such row.
    replaced: Option<(u64, Seq)>,
}

impl Doubts {
    pub(super) const fn new(table: Table) -> Self {
        Self { table, replaced: None }
    }

    pub(super) fn note_page(&mut self, rows: &TypedRows) -> Result<(), Failure> {
        if memchr::memmem::find(rows.json(), "\u{fffd}".as_bytes()).is_none() {
            return Ok(());
        }
        rows.each(|row| {
            for _ in row.values.iter().filter(|token| token.json().contains('\u{fffd}')) {
                self.replaced.get_or_insert((0, row.seq)).0 += 1;
            }
            Ok(())
        })
    }

    #[inline]
    pub(super) fn note(&mut self, row: &TypedRow<'_>) {
        self.table.note(row.values.iter().map(|token| !matches!(token, Token::Null | Token::Plain("\"\""))));
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let replaced = self.replaced.map(|(cells, seq)| {
            format!(
                "warning: cells with U+FFFD, which replaces half of a surrogate pair and bytes that are not UTF-8: {cells}, the \
                 first at position {seq}. An export without --columns has the stored bytes"
            )
        });
        self.table.warning().into_iter().chain(replaced).collect()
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

/// Renders rows.
#[derive(Debug)]
pub(super) struct RowLines {
    format: FileFormat,
    doubts: Doubts,
    /// For each column, what precedes its value in NDJSON; nothing for a column that is named again.
    keys: Vec<Vec<u8>>,
    marked_cells: u64,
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
        Self { format, doubts: Doubts::new(table), keys, marked_cells: 0 }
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

    /// Appends the line of a row.
    #[inline]
    pub(super) fn add(&mut self, row: &TypedRow<'_>, out: &mut Vec<u8>) {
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
                            out.extend_from_slice(json.as_bytes());
                        }
                        Token::Null => out.extend_from_slice(b"\"\""),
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
                    out.extend_from_slice(token.json().as_bytes());
                }
                out.extend_from_slice(b"}\n");
            }
        }
    }

    fn add_cell(&mut self, cell: &str, out: &mut Vec<u8>) {
        out.push(b'"');
        if is_marked(cell) {
            self.marked_cells += 1;
            out.push(b'\'');
        }
        write_csv(out, cell);
        out.push(b'"');
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.doubts.warnings();
        warnings.extend((self.marked_cells > 0).then(|| {
            format!(
                "warning: cells that got an apostrophe, because a spreadsheet would run them as formulas: {}. NDJSON and \
                 Parquet keep them unchanged",
                self.marked_cells
            )
        }));
        warnings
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
