//! CSV as spreadsheets and programs write it, read strictly.
//!
//! RFC 4180 with a header, and what people's files have beside it: semicolons, tabs or bars for commas, Excel's `sep=` line,
//! the `#` lines of PowerShell and Exchange, a space after each separator, rows of nothing but separators.
//! Usual readers take a quote that is never closed for a value that goes on to the end of
//! the file. What a ledger has been given stays there, so here that is an error with its line. A quote
//! inside an unquoted field is text.

mod dialect;
mod title;

use std::{cmp::Reverse, collections::BTreeSet};

use base::wire::text::{Declared, ToUtf8, without_mark};
use input::decode::lines::LineError;
use store::state::batch::Draft;
use types::{
    error::{Code, Error, Result},
    plural::counted,
};

pub(super) use self::dialect::Dialect;
use self::{dialect::fields, title::FirstRows};
use super::{
    columns::{Mapping, Schema},
    decoder::{Findings, Rules},
    doubt::Doubt,
    header_row::{self, FirstRow},
};

/// What may stand between fields.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// The lines by which PowerShell and the W3C's log format describe a file, and the one that names the columns.
const DIRECTIVES: [&str; 8] =
    ["#TYPE ", "#Software:", "#Version:", "#Log-type:", "#Date:", "#Start-Date:", "#End-Date:", "#Remark:"];
const FIELDS: &[u8] = b"#Fields:";

/// Ends an error that a title may have caused.
const REMOVE_TITLE: &str = ". If a title stands above the header, remove it";

/// A quote that stays open over so many lines with all columns is a stray one, and no sign of an unfinished row.
const STRAY_QUOTE_LINES: usize = 3;

/// Reads rows from a text that arrives in pieces.
#[derive(Debug)]
pub(super) struct Csv {
    mapping: Mapping,
    dialect: Dialect,
    doubt: Option<Doubt>,
    /// The separator that the file's name or its `sep=` line announces.
    announced: Option<u8>,
    first_row: FirstRow,
    rules: Rules,
    /// Whether lines such as `#TYPE` or `#Fields:` have been met.
    has_directives: bool,
    warnings: Vec<String>,
    /// The warnings about rows so far; each is given once.
    warned: BTreeSet<&'static str>,
    text: ToUtf8,
    converted: Vec<u8>,
    header: Option<Header>,
    first_rows: FirstRows,
    /// The row whose end has not come.
    row: Vec<u8>,
    /// Whether that row ends within quotes, so that a line's end is not its own.
    is_quoted: bool,
    /// The offset in that row just after the last closing quote.
    quote_end: usize,
    /// Whether the last byte was a carriage return.
    is_after_cr: bool,
    /// Number of the line being read, from 1, and of the one in which the row has begun.
    line: u64,
    row_line: u64,
}

#[derive(Debug)]
struct Header {
    dialect: Dialect,
    separator: u8,
    /// Whether a space follows each separator. The spaces around a field are then no part of it.
    is_padded: bool,
    columns: usize,
    text: Vec<u8>,
    schema: Schema,
    /// One column and no announced separator: the row may be a title above the real header.
    may_be_title: bool,
    /// Whether a `#Fields:` line has spaces between its names, and has given one column.
    has_spaced_names: bool,
    /// The names of a file of events, until its first row of data has confirmed them.
    unconfirmed: Option<Vec<Vec<u8>>>,
}

impl Csv {
    pub(super) fn new(mapping: Mapping, dialect: Dialect) -> Self {
        Self {
            mapping,
            dialect,
            doubt: None,
            announced: dialect.separator.or(dialect.is_tsv.then_some(b'\t')),
            first_row: FirstRow::PresumedHeader,
            rules: Rules::Current,
            has_directives: false,
            warnings: Vec::new(),
            warned: BTreeSet::new(),
            quote_end: 0,
            text: ToUtf8::default(),
            converted: Vec::new(),
            header: None,
            first_rows: FirstRows::default(),
            row: Vec::new(),
            is_quoted: false,
            is_after_cr: false,
            line: 1,
            row_line: 1,
        }
    }

    pub(super) fn with_first_row(self, first_row: FirstRow) -> Self {
        Self { first_row, ..self }
    }

    pub(super) fn with_rules(self, rules: Rules) -> Self {
        Self { rules, ..self }
    }

    pub(super) fn in_encoding(self, encoding: Declared) -> Self {
        Self { text: ToUtf8::new(encoding), ..self }
    }

    fn has_header(&self) -> bool {
        self.first_row != FirstRow::Event
    }

    /// What has been found, for `--dry-run`.
    fn form(&self) -> String {
        let Some(Header { separator, columns, .. }) = &self.header else { return "CSV".to_owned() };
        let header = if self.has_header() { "a" } else { "no" };
        format!(
            "CSV with {header} header, {} separated by {:?}",
            counted(columns, "column"),
            char::from(*separator)
        )
    }

    /// Bytes of a row whose end has not come.
    pub(super) fn held_bytes(&self) -> usize {
        self.row.len()
    }

    /// Takes the warnings since the last call.
    pub(super) fn warnings(&mut self) -> Vec<String> {
        let doubt = self.doubt.take().filter(|_| self.warned.insert("doubt"));
        self.warnings.drain(..).chain(doubt.map(|doubt| doubt.advice())).collect()
    }

    /// Reads all rows that end in this piece.
    ///
    /// # Errors
    /// `Malformed`, `InvalidKey` or `TooLarge`, naming the line by its number from 1.
    pub(super) fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<()> {
        let mut converted = std::mem::take(&mut self.converted);
        let text = self.text.push(piece, &mut converted)?;
        self.read(text, draft)?;
        self.converted = converted;
        Ok(())
    }

    fn read(&mut self, mut rest: &[u8], draft: &mut Draft) -> Result<()> {
        let mut outcome = Ok(());
        while let (Ok(()), Some(end)) = (&outcome, memchr::memchr2(b'\n', b'\r', rest)) {
            let (line, later) = rest.split_at(end + 1);
            rest = later;
            // Outside quotes the second half of a CRLF is an empty row, and no line of its own.
            self.line += u64::from(!(self.is_after_cr && line == b"\n"));
            self.take(line);
            if !self.is_quoted {
                outcome = self.end_row(draft);
            }
        }
        self.take(rest);
        outcome
    }

    /// Ends a text that may go on later, without a last row that has no line end.
    ///
    /// # Errors
    /// As [`Csv::push`].
    pub(super) fn pause(mut self, draft: &mut Draft) -> Result<Findings> {
        self.end_text(draft)?;
        let is_waiting = !self.row.is_empty();
        let Some(header) = &self.header else {
            return Ok(Findings { is_waiting, ..Findings::new(self.form(), Vec::new()) });
        };
        let lines = &self.row[..memchr::memrchr(b'\n', &self.row).map_or(0, |end| end + 1)];
        if memchr::memchr_iter(b'\n', lines).count() >= STRAY_QUOTE_LINES && header.has_whole_lines(lines) {
            self.row.truncate(lines.len());
        } else {
            (self.row, self.is_quoted) = (Vec::new(), false);
        }
        Ok(Findings { is_waiting, ..self.finish(draft)? })
    }

    /// Ends the text; the last row needs no line end.
    ///
    /// # Errors
    /// As [`Csv::push`].
    pub(super) fn finish(mut self, draft: &mut Draft) -> Result<Findings> {
        self.end_text(draft)?;
        if self.is_quoted {
            let advice = self.header.as_ref().map_or("", |header| header.advice_on_quotes(&self.row));
            return Err(at(
                self.row_line,
                &format!("a quote is opened in this row and never closed{advice}"),
            ));
        }
        self.end_row(draft)?;
        self.confirm_header(None)?;
        if self.header.is_none() && self.has_header() {
            return Err(at(1, "missing header: the first row must list the column names"));
        }
        let differs_in_0_1_4 = self.has_directives || self.is_padded();
        let doubt = self.doubt.take().filter(|_| !self.warned.contains("doubt"));
        let title = self.title(true);
        Ok(Findings { differs_in_0_1_4, doubt, title, ..Findings::new(self.form(), self.warnings) })
    }

    /// The refusal, if the first rows show that the first is a title.
    pub(super) fn title(&self, is_end: bool) -> Option<String> {
        let line = (self.presumes_header() && (is_end || self.first_rows.is_full()))
            .then(|| self.first_rows.real_header_line())??;
        Some(format!(
            "the first row looks like a title, and line {line} like the column names: remove the lines above line {line}, \
             or use --header if the first row has the names"
        ))
    }

    /// Whether only its place says that the first row names the fields of events.
    fn presumes_header(&self) -> bool {
        self.first_row == FirstRow::PresumedHeader
            && self.rules != Rules::Of0_1_4
            && !self.has_directives
            && matches!(self.mapping, Mapping::Events)
    }

    fn is_padded(&self) -> bool {
        self.header.as_ref().is_some_and(|header| header.is_padded)
    }

    /// Reads what the decoder still holds.
    fn end_text(&mut self, draft: &mut Draft) -> Result<()> {
        let (held, cut) = self.text.finish()?;
        if !held.is_empty() {
            self.read(&held, draft)?;
        }
        self.row.extend(cut);
        Ok(())
    }

    fn take(&mut self, part: &[u8]) {
        let start = self.row.len();
        self.row.extend_from_slice(part);
        let separators =
            self.header.as_ref().map_or(&SEPARATORS[..], |header| std::slice::from_ref(&header.separator));
        let quotable = if self.dialect.ignores_quotes { &[][..] } else { part };
        for quote in memchr::memchr_iter(b'"', quotable).map(|offset| start + offset) {
            if self.is_quoted {
                (self.is_quoted, self.quote_end) = (false, quote + 1);
            } else {
                let before = without_mark(&self.row[..quote]);
                let before = if self.is_padded() { before.trim_ascii_end() } else { before };
                let starts_field = before.last().is_none_or(|byte| separators.contains(byte));
                self.is_quoted = starts_field || quote == self.quote_end;
            }
        }
        self.is_after_cr = part.last().map_or(self.is_after_cr, |last| *last == b'\r');
    }

    fn end_row(&mut self, draft: &mut Draft) -> Result<()> {
        let (row, line) = (std::mem::take(&mut self.row), self.row_line);
        (self.row_line, self.quote_end) = (self.line, 0);
        let text = without_mark(&row);
        let text = text.strip_suffix(b"\n").unwrap_or(text);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        let outcome = self.read_row(text, draft);
        if !self.first_rows.is_full()
            && let Some(Ok(fields)) = self.header.as_ref().map(|header| header.fields(text))
        {
            self.first_rows.add(fields, line..self.line);
        }
        // Its room serves for the next row.
        self.row = row;
        self.row.clear();
        if let Some(warning) = outcome.map_err(|error| LineError::new(line, error))?
            && self.warned.insert(warning)
        {
            self.warnings.push(format!("line {line}: {warning} (also applies to similar rows below)"));
        }
        Ok(())
    }

    /// Returns a warning, if there is one.
    fn read_row(&mut self, text: &[u8], draft: &mut Draft) -> Result<Option<&'static str>> {
        if text.iter().all(|byte| *byte == b' ') {
            return Ok(None);
        }
        if self.rules != Rules::Of0_1_4 {
            if self.is_directive(text) {
                return self.read_directive(text).map(|()| None);
            }
            // Only the next row shows that a line was a comment, and not the name of the only column.
            let is_comment = |header: &mut Header| {
                header.may_be_title && header.unconfirmed.is_some() && header.text.starts_with(b"#")
            };
            if self
                .header
                .take_if(|header| is_comment(header) && (text.starts_with(b"# ") || has_several_fields(text)))
                .is_some()
            {
                self.has_directives = true;
                return self.read_header(text).map(|()| Some("a comment above the header is skipped"));
            }
        }
        match &self.header {
            None => {
                self.read_header(text)?;
                if self.has_header() {
                    return Ok(None);
                }
            }
            Some(header) if self.has_header() && header.text == text && header.columns > 1 => {
                return Ok(Some("the row repeats the header and is skipped"));
            }
            Some(_) => self.confirm_header(Some(text))?,
        }
        let Some(header) = &self.header else { return Ok(None) };
        if self.doubt.is_none() && self.rules.is_splitting() && matches!(self.mapping, Mapping::Events) {
            self.doubt = header.doubt(text);
        }
        header.read(text, self.presumes_header() && !self.first_rows.is_full(), draft)
    }

    /// Whether a line describes the file. Below the header, a line that could be a row is one.
    fn is_directive(&self, text: &[u8]) -> bool {
        let is_row = |header: &Header| header.fields(text).is_ok_and(|row| row.len() == header.columns);
        text.starts_with(FIELDS) && (self.has_directives || self.header.is_none())
            || DIRECTIVES.iter().any(|start| text.starts_with(start.as_bytes()))
                && !self.header.as_ref().is_some_and(is_row)
    }

    fn read_directive(&mut self, text: &[u8]) -> Result<()> {
        self.has_directives = true;
        let Some(names) = text.strip_prefix(FIELDS).filter(|_| self.has_header()) else { return Ok(()) };
        self.first_row = FirstRow::Header;
        let names = names.trim_ascii_start();
        // CloudFront has spaces here, and tabs in its rows.
        if let Some(separator) = self.dialect.separator.filter(|separator| !names.contains(separator)) {
            return self.read_header(&Vec::from_iter(names.split(|byte| *byte == b' ')).join(&separator));
        }
        self.read_header(names)?;
        if let Some(header) = self.header.as_mut().filter(|header| header.columns == 1) {
            header.has_spaced_names = names.trim_ascii_end().contains(&b' ');
        }
        Ok(())
    }

    /// Compares the header of a file of events with the first row of data, or with the end of the file.
    fn confirm_header(&mut self, text: Option<&[u8]>) -> Result<()> {
        let Some(header) = self.header.as_mut().filter(|header| header.unconfirmed.is_some()) else {
            return Ok(());
        };
        let row = text.and_then(|text| header.fields(text).ok()).unwrap_or_default();
        if text.is_some() && row.iter().all(Vec::is_empty) {
            return Ok(());
        }
        let mut names = header.unconfirmed.take().unwrap_or_default();
        if self.first_row == FirstRow::PresumedHeader && !header_row::is_certain(&names, &row) {
            if let Some(column) = header_row::shared_time(&names, &row) {
                return Err(malformed(format!(
                    "the file seems to have no header: its first two rows both have a time in column {column}. Use --no-header to \
                     import the first row as an event, or --header to take it as the column names{REMOVE_TITLE}"
                )));
            }
            let warning = "the first row is taken as the column names: if it is an event, use --no-header";
            self.warnings.push(warning.to_owned());
        }
        // Windows Event Viewer gives its last column, the message, no name.
        if names.len() > 1 && row.len() == names.len() + 1 {
            names.push(format!("column_{}", row.len()).into_bytes());
            header.schema = Schema::new(&self.mapping, &names, &mut Vec::new())?;
            header.columns = row.len();
            self.warnings.push(format!(
                "the rows have one more field than the header: the extra field is stored as \"column_{}\"",
                row.len()
            ));
        }
        Ok(())
    }

    fn read_header(&mut self, text: &[u8]) -> Result<()> {
        // Excel's own way to say what separates.
        if let [start @ .., separator] = text
            && start.eq_ignore_ascii_case(b"sep=")
        {
            self.announced = Some(*separator);
            return Ok(());
        }
        if text.iter().all(|byte| SEPARATORS.contains(byte)) {
            return Ok(());
        }
        let dialect = self.dialect;
        let split = |separator| Some((separator, dialect.fields(text, separator, false).ok()?));
        let mut splits: Vec<_> = match dialect.separator {
            Some(separator) => Vec::from_iter(split(separator)),
            None => self.announced.into_iter().chain(SEPARATORS).filter_map(split).collect(),
        };
        splits.sort_by_key(|(separator, names)| {
            Reverse((Some(*separator) == self.announced && names.len() > 1, names.len()))
        });
        // No column name can confirm a less likely separator of events.
        if matches!(self.mapping, Mapping::Events) {
            splits.truncate(1);
        }
        let mut first_error = None;
        for (separator, mut names) in splits {
            let may_be_padded =
                self.rules != Rules::Of0_1_4 && self.has_header() && matches!(self.mapping, Mapping::Events);
            let is_padded = may_be_padded
                && separator != b'\t'
                && names.len() > 1
                && names[1..].iter().all(|name| name.starts_with(b" "));
            if is_padded {
                names = dialect.fields(text, separator, true)?;
            } else if !self.has_header() {
                names = (1..=names.len()).map(|number| format!("column_{number}").into_bytes()).collect();
            }
            match Schema::new(&self.mapping, &names, &mut self.warnings) {
                Ok(schema) => {
                    let (columns, text) = (names.len(), text.to_vec());
                    let is_of_events = matches!(self.mapping, Mapping::Events);
                    let may_be_title = columns == 1 && self.announced.is_none() && is_of_events;
                    let unconfirmed = (is_of_events && self.has_header()).then_some(names);
                    self.header = Some(Header {
                        dialect,
                        has_spaced_names: false,
                        separator,
                        is_padded,
                        columns,
                        text,
                        schema,
                        may_be_title,
                        unconfirmed,
                    });
                    return Ok(());
                }
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        Err(first_error.unwrap_or_else(|| malformed("invalid header row: check its quotes")))
    }
}

impl Header {
    fn fields(&self, row: &[u8]) -> Result<Vec<Vec<u8>>> {
        self.dialect.fields(row, self.separator, self.is_padded)
    }

    /// Whether a row seems to be several rows that stray quotes have joined, or to have columns that are not told apart.
    fn doubt(&self, row: &[u8]) -> Option<Doubt> {
        if self.has_spaced_names {
            let what =
                "the #Fields line has spaces between its names, and each row would be stored as one field";
            return Some(Doubt::new(
                what,
                "To store each row with its fields",
                &["--separator", spacing_of(row)],
            ));
        }
        (memchr::memchr(b'\n', row).is_some() && self.has_whole_lines(row)).then(|| {
            let what = "a quote joins several lines into one row, although each of them has all columns";
            Doubt::new(what, "If the quotes are text", &["--no-quotes"])
        })
    }

    /// Whether each line of a row is a row if quotes are text. A cell with line breaks leaves its lines too few separators.
    fn has_whole_lines(&self, row: &[u8]) -> bool {
        let is_whole = |line: &[u8]| memchr::memchr_iter(self.separator, line).count() + 1 == self.columns;
        self.columns > 1 && row.trim_ascii_end().split(|byte| *byte == b'\n').all(is_whole)
    }

    fn advice_on_quotes(&self, row: &[u8]) -> &'static str {
        let may_help = matches!(self.schema, Schema::Object { key: None, .. })
            && row.contains(&b'"')
            && self.has_whole_lines(row);
        if may_help { ". If the quotes are text, use --no-quotes" } else { "" }
    }

    /// Adds a row. Returns a warning, if there is one.
    fn read(&self, text: &[u8], may_follow_title: bool, draft: &mut Draft) -> Result<Option<&'static str>> {
        if self.may_be_title && has_several_fields(text) {
            if self.has_spaced_names {
                let separator = spacing_of(text);
                return Err(malformed(format!(
                    "the #Fields line has spaces between its names: use --separator {separator}"
                )));
            }
            return Err(malformed(
                "the header has one column and this row has several: remove any title above the header, or quote the field",
            ));
        }
        if let Err(error) = std::str::from_utf8(text) {
            let column = error.valid_up_to() + 1;
            return Err(malformed(format!(
                "byte {column}: invalid UTF-8: save the file as UTF-8, or try --encoding windows-1252"
            )));
        }
        let advice = || self.advice_on_quotes(text);
        let fields =
            self.fields(text).map_err(|error| malformed(format!("{}{}", error.message(), advice())))?;
        // Spreadsheets end with such rows.
        if fields.iter().all(Vec::is_empty) {
            return Ok(None);
        }
        if fields.len() != self.columns {
            let (columns, separator) = (self.columns, char::from(self.separator));
            let what = format!("found {} for {}", counted(fields.len(), "field"), counted(columns, "column"));
            return Err(malformed(
                if fields.len() > columns {
                    format!(
                        "{what}: quote fields that contain {separator:?}, or name every column in the first row"
                    )
                } else {
                    format!(
                        "{what}: every row must have as many fields as the first, and a field with a line break must be quoted"
                    )
                } + if may_follow_title { REMOVE_TITLE } else { "" }
                    + advice(),
            ));
        }
        self.schema.add(&fields, draft)
    }
}

/// What `--separator` has to be for a row of the W3C's log format.
fn spacing_of(row: &[u8]) -> &'static str {
    if row.contains(&b'\t') { "tab" } else { "space" }
}

fn has_several_fields(row: &[u8]) -> bool {
    SEPARATORS.iter().any(|by| fields(row, *by, false).is_ok_and(|fields| fields.len() > 1))
}

pub(super) fn malformed(message: impl Into<String>) -> Error {
    Error::new(Code::Malformed, message)
}

fn at(line: u64, what: &str) -> Error {
    LineError::new(line, malformed(what)).into()
}

#[cfg(test)]
mod tests;
