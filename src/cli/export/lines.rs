//! Records as lines of text: JSON objects, rows of CSV or TSV, or bare values.

use std::io::{self, Write};

use base::{
    sender::Sender,
    wire::{escape::write_csv, json::write_string, text::MARK},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use proof::evidence::{text_fields, write_line};
use scribe_verify::sheet;
use serde::de::IgnoredAny;
use types::{Record, time::LastIso};

use super::{
    format::{FileFormat, Layout},
    own_time::{self, OwnTimes},
};
use crate::{Failure, print::printable};

/// Renders records, and counts what a reader of the file could misread.
#[derive(Debug)]
pub(super) struct Lines {
    format: FileFormat,
    formula_cells: u64,
    multiline_values: u64,
    time: LastIso,
    own_times: OwnTimes,
}

impl Lines {
    pub(super) fn new(format: FileFormat, own_times: OwnTimes) -> Self {
        Self { format, own_times, formula_cells: 0, multiline_values: 0, time: LastIso::default() }
    }

    /// What a file begins with.
    pub(super) fn header(&self) -> Vec<u8> {
        let Layout::Delimited(delimiter) = self.format.layout else { return Vec::new() };
        let mut header = if self.format.is_spreadsheet { MARK.to_vec() } else { Vec::new() };
        let names = match self.format {
            FileFormat { has_senders: true, .. } => "seq,time,op,key,key_b64,value,value_b64,sender",
            FileFormat { is_records: true, .. } => "seq,time,op,key,key_b64,value,value_b64",
            _ => "key,value",
        };
        let end = if self.format.has_own_times { ",own_time\n" } else { "\n" };
        header
            .extend(names.bytes().chain(end.bytes()).map(|byte| if byte == b',' { delimiter } else { byte }));
        header
    }

    /// Appends the line of a record.
    ///
    /// # Errors
    /// [`Failure::Failed`] for binary data in a CSV of keys, which has no column for base64.
    pub(super) fn add(
        &mut self,
        record: &Record,
        sender: Sender<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        match self.format.layout {
            Layout::Delimited(delimiter) if self.format.is_records => {
                self.add_record_row(record, sender, delimiter, out)
            }
            Layout::Delimited(delimiter) => self.add_key_row(record, delimiter, out)?,
            Layout::Values => self.add_value(&record.value, out),
            _ if self.format.is_records => {
                write_line(record, out);
                out.truncate(out.len() - b"}\n".len());
                sender.write_field(out);
                if self.format.has_own_times {
                    match self.own_times.of(record) {
                        Some(us) => write!(out, r#","own_time":"{}""#, own_time::text(us))?,
                        None => out.extend_from_slice(br#","own_time":null"#),
                    }
                }
                out.extend_from_slice(b"}\n");
            }
            _ => add_object(&record.key, &record.value, out)?,
        }
        Ok(())
    }

    pub(super) fn warning(&self) -> Option<String> {
        match (self.formula_cells, self.multiline_values) {
            (0, 0) => None,
            (0, values) => Some(format!(
                "warning: values that span several lines: {values}; without --values each record is one line"
            )),
            (cells, _) => Some(format!(
                "warning: cells that begin with =, +, - or @: {cells}. A spreadsheet may run them as formulas; \
                 --spreadsheet marks them as text"
            )),
        }
    }

    fn add_value(&mut self, value: &[u8], out: &mut Vec<u8>) {
        let is_multiline = memchr::memchr2(b'\n', b'\r', value).is_some();
        if is_multiline && serde_json::from_slice::<IgnoredAny>(value).is_ok() {
            // In valid JSON, a line break can only be whitespace between tokens.
            out.extend(value.iter().filter(|byte| !matches!(byte, b'\n' | b'\r')));
        } else {
            self.multiline_values += u64::from(is_multiline);
            out.extend_from_slice(value);
        }
        out.push(b'\n');
    }

    fn add_record_row(&mut self, record: &Record, sender: Sender<'_>, delimiter: u8, out: &mut Vec<u8>) {
        out.extend_from_slice(itoa::Buffer::new().format(record.seq.0).as_bytes());
        for cell in [self.time.text(record.timestamp_ms), record.op.name()] {
            out.push(delimiter);
            out.extend_from_slice(cell.as_bytes());
        }
        for field in text_fields(record).into_iter().chain(self.format.has_senders.then(|| sender.text())) {
            out.push(delimiter);
            if let Some(text) = field {
                self.add_cell(&text, delimiter, out);
            }
        }
        if self.format.has_own_times {
            out.push(delimiter);
            out.extend_from_slice(
                self.own_times.of(record).map(own_time::text).unwrap_or_default().as_bytes(),
            );
        }
        out.push(b'\n');
    }

    fn add_key_row(&mut self, record: &Record, delimiter: u8, out: &mut Vec<u8>) -> Result<(), Failure> {
        let [Some(key), _, Some(value), _] = text_fields(record) else {
            return Err(Failure::Failed(format!(
                "key {} or its value is binary, which CSV cannot store: export as NDJSON instead",
                printable(&record.key, usize::MAX)
            )));
        };
        if key == "key" && value == "value" && !self.format.is_spreadsheet {
            // An import skips a row that equals the header.
            out.extend_from_slice(b"\"key\"");
        } else {
            self.add_cell(&key, delimiter, out);
        }
        out.push(delimiter);
        self.add_cell(&value, delimiter, out);
        out.push(b'\n');
        Ok(())
    }

    fn add_cell(&mut self, text: &str, delimiter: u8, out: &mut Vec<u8>) {
        if self.format.is_spreadsheet && !text.is_empty() {
            let mut cell = String::with_capacity(text.len() + text.len() / 2);
            sheet::push_cell(&mut cell, text, true, delimiter.into());
            return out.extend_from_slice(cell.as_bytes());
        }
        self.formula_cells += u64::from(text.trim_start().starts_with(['=', '+', '-', '@']));
        // Records are always quoted, because readers guess the quoting from the first rows. A byte-order mark is part of
        // a cell only in quotes.
        let is_quoted = self.format.is_records
            || text.contains([',', ';', '\t', '|', '"', '\r', '\n'])
            || text.as_bytes().starts_with(MARK);
        if !is_quoted {
            out.extend_from_slice(text.as_bytes());
            return;
        }
        out.push(b'"');
        write_csv(out, text);
        out.push(b'"');
    }
}

fn add_object(key: &[u8], value: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.push(b'{');
    add_field("key", key, out)?;
    out.push(b',');
    add_field("value", value, out)?;
    out.extend_from_slice(b"}\n");
    Ok(())
}

fn add_field(name: &str, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    match std::str::from_utf8(bytes) {
        Ok(text) => {
            write!(out, "\"{name}\":")?;
            write_string(out, text);
        }
        Err(_) => write!(out, "\"{name}_b64\":\"{}\"", BASE64_STANDARD.encode(bytes))?,
    }
    Ok(())
}
