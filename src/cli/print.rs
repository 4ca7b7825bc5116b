//! How answers look: a table for people, JSON for scripts.
//!
//! JSON is one document a command, on one line; a watch is a line for every record. Bytes that are UTF-8 stand as `key` and `value`, others as
//! `key_b64` and `value_b64`. Tables escape control characters, and cut long values only on a terminal.

use std::io::{self, Write};

use base64::{Engine, engine::general_purpose::STANDARD};
use clap::ValueEnum;
use serde_json::{Map, Value as Json, json};
use unicode_width::UnicodeWidthStr;

mod heads;
mod looks;
mod members;
mod monitored;
mod removed;
mod status;
mod verdict;

use base::{
    columns::{Column, aligned},
    sender::Sender,
};
use client::{BatchWritten, Item, Version, Written};
pub(super) use proof::terminal::printable;
use proof::{
    stream_name::{is_stream_prefix, own_prefix},
    terminal::{self, Guarded},
};
use types::{Op, Record, Seq, plural::counted};

pub(super) use self::{
    looks::{Looks, Paint},
    verdict::{Terms, left_behind_json},
};
pub use self::{
    monitored::{Hit, Monitored},
    verdict::Visited,
};
use super::moment::Iso;

/// Characters of a value that a table shows on a terminal.
const VALUE_CHARS_MAX: usize = 80;

/// What answers look like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Table,
    /// JSON, for scripts.
    Json,
}

/// Writes answers to `out`, buffered. An error is the reader's going away or a full disk.
#[derive(Debug)]
pub struct Printer<W: Write> {
    format: Format,
    looks: Looks,
    out: io::BufWriter<Guarded<W>>,
    items: usize,
    keys_only: bool,
}

impl<W: Write> Printer<W> {
    pub(super) fn new(format: Format, out: W) -> Self {
        let out = io::BufWriter::with_capacity(1 << 16, Guarded { out, is_terminal: false });
        Self { format, looks: Looks::default(), out, items: 0, keys_only: false }
    }

    pub(super) const fn with_looks(mut self, looks: Looks) -> Self {
        self.looks = looks;
        self
    }

    /// Unlike [`Looks`], this cannot be forced: a pipe always gets whole values.
    pub(super) fn on_terminal(mut self, is_terminal: bool) -> Self {
        self.out.get_mut().is_terminal = is_terminal;
        self
    }

    fn value_chars_max(&self) -> usize {
        if self.out.get_ref().is_terminal { VALUE_CHARS_MAX } else { usize::MAX }
    }

    pub(super) const fn looks(&self) -> Looks {
        self.looks
    }

    /// Whether nobody parses what is printed.
    fn is_for_people(&self) -> bool {
        self.format == Format::Table && self.looks.is_terminal
    }

    pub(super) const fn format(&self) -> Format {
        self.format
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.out.flush()
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(bytes)
    }

    /// Stored bytes: exact in a pipe, escaped on a terminal.
    pub(super) fn data(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self.out.get_ref().is_terminal {
            true => self.raw(terminal::escape(bytes).as_bytes()),
            false => self.raw(bytes),
        }
    }

    pub(super) fn written(&mut self, key: &[u8], written: Written) -> io::Result<()> {
        if self.format == Format::Table {
            let note = if written.replayed { " (replayed)" } else { "" };
            return writeln!(self.out, "seq {}{note}", written.seq);
        }
        let mut object = Map::new();
        insert_bytes(&mut object, "key", key);
        object.insert("seq".to_owned(), written.seq.0.into());
        object.insert("replayed".to_owned(), written.replayed.into());
        self.line(&Json::Object(object))
    }

    /// What became of several operations that were written together.
    pub(super) fn batch(&mut self, written: BatchWritten) -> io::Result<()> {
        let BatchWritten { first_seq, last_seq, count, replayed } = written;
        match self.format {
            Format::Table => {
                let note = if replayed { " (replayed)" } else { "" };
                writeln!(self.out, "seq {first_seq} to {last_seq}{note}")
            }
            Format::Json => self.line(&json!({
                "first_seq": first_seq.0, "last_seq": last_seq.0, "count": count, "replayed": replayed
            })),
        }
    }

    pub(super) fn item(&mut self, item: &Item) -> io::Result<()> {
        self.line(&item_json(item))
    }

    pub(super) fn begin_items(&mut self, keys_only: bool) -> io::Result<()> {
        self.keys_only = keys_only;
        match self.format {
            Format::Table if keys_only => Ok(()),
            Format::Table => writeln!(self.out, "{:>12}  {:<32}  VALUE", "SEQ", "KEY"),
            Format::Json => write!(self.out, "{{\"items\":["),
        }
    }

    /// One item of a list. A list is printed page by page, so that it may be longer than memory.
    pub(super) fn list_item(&mut self, item: &Item) -> io::Result<()> {
        self.items += 1;
        match self.format {
            Format::Table if self.keys_only => writeln!(self.out, "{}", printable(&item.key, usize::MAX)),
            Format::Table => {
                let value = printable(item.value.as_deref().unwrap_or_default(), self.value_chars_max());
                writeln!(self.out, "{:>12}  {}  {value}", item.seq.0, key_cell(&item.key))
            }
            Format::Json => {
                let comma = if self.items > 1 { "," } else { "" };
                write!(self.out, "{comma}{}", item_json(item))
            }
        }
    }

    pub(super) fn end_items(&mut self, next_cursor: Option<&str>) -> io::Result<()> {
        match self.format {
            Format::Table => Ok(()),
            Format::Json => writeln!(self.out, "],\"next_cursor\":{}}}", json!(next_cursor)),
        }
    }

    pub(super) fn history(&mut self, key: &[u8], versions: &[Version]) -> io::Result<()> {
        if self.format == Format::Table {
            let is_for_people = self.is_for_people();
            let (width, name) = if is_for_people { (24, "TIME") } else { (13, "TIMESTAMP_MS") };
            writeln!(self.out, "{:>12}  {:<6}  {name:>width$}  VALUE", "SEQ", "OP")?;
            for version in versions {
                let time = match version.timestamp_ms {
                    Some(ms) if is_for_people => Iso(ms).to_string(),
                    time => time.map_or_else(String::new, |ms| ms.to_string()),
                };
                let value = printable(version.value.as_deref().unwrap_or_default(), self.value_chars_max());
                writeln!(
                    self.out,
                    "{:>12}  {:<6}  {time:>width$}  {value}",
                    version.seq.0,
                    version.op.name()
                )?;
            }
            return Ok(());
        }
        let mut object = Map::new();
        insert_bytes(&mut object, "key", key);
        object.insert("versions".to_owned(), versions.iter().map(version_json).collect());
        self.line(&Json::Object(object))
    }

    /// A document of the server: as it is in JSON, one `path.to.field  value` a line in a table.
    pub(super) fn document(&mut self, document: &Json) -> io::Result<()> {
        if self.format == Format::Json {
            return self.line(document);
        }
        let mut rows = Vec::new();
        flatten(String::new(), document, &mut rows);
        aligned(&[Column::Left(0)], &rows).iter().try_for_each(|line| writeln!(self.out, "{line}"))
    }

    /// Rows of escaped cells under a heading.
    pub(super) fn table(
        &mut self,
        columns: &[Column],
        heading: &[&str],
        rows: impl Iterator<Item = Vec<String>>,
    ) -> io::Result<()> {
        let heading = Vec::from_iter(heading.iter().map(|&name| name.to_owned()));
        let mut lines = aligned(columns, &Vec::from_iter([heading].into_iter().chain(rows)));
        lines[0] = self.looks.paint(Paint::Heading, &lines[0]);
        lines.iter().try_for_each(|line| writeln!(self.out, "{line}"))
    }

    /// How far a ledger is sealed.
    pub(super) fn sealed(&mut self, end: Seq) -> io::Result<()> {
        match self.format {
            Format::Table => writeln!(self.out, "{} sealed in total", counted(end, "record")),
            Format::Json => self.line(&json!({ "sealed": end.0 })),
        }
    }

    /// Begins a watch.
    pub(super) fn begin_records(&mut self) -> io::Result<()> {
        if self.format == Format::Table {
            writeln!(self.out, "{:>12}  {:<6}  {:<32}  VALUE", "SEQ", "OP", "KEY")?;
        }
        self.flush()
    }

    /// One record of a watch; with `is_whole`, its value is not cut on a terminal either.
    pub(super) fn record(&mut self, record: &Record, is_whole: bool) -> io::Result<()> {
        if self.format == Format::Json {
            return self.record_json(record, Sender::None);
        }
        let chars_max = if is_whole { usize::MAX } else { self.value_chars_max() };
        let (key, value) = (key_cell(&record.key), printable(&record.value, chars_max));
        let op = if self.is_for_people() && stream_of(record).is_some() { "event" } else { record.op.name() };
        writeln!(self.out, "{:>12}  {op:<6}  {key}  {value}", record.seq.0)
    }

    /// One match of a search: time of arrival, position, stream and the whole event.
    pub(super) fn event(
        &mut self,
        event: &Record,
        sender: Sender<'_>,
        own_time: Option<u64>,
        line: &[u8],
    ) -> io::Result<()> {
        let time = Iso(own_time.unwrap_or(event.timestamp_ms));
        if self.format == Format::Json {
            let mut object = Self::record_object(event, sender);
            if own_time.is_some() {
                object.extend(
                    [("time", time), ("arrived", Iso(event.timestamp_ms))]
                        .map(|(name, time)| (name.to_owned(), time.to_string().into())),
                );
            }
            if line != event.value {
                insert_bytes(&mut object, "line", line);
            }
            return self.line(&Json::Object(object));
        }
        writeln!(
            self.out,
            "{time}  {:>9}  {}  {}",
            event.seq.0,
            stream_of(event).unwrap_or("-"),
            printable(line, usize::MAX)
        )
    }

    fn record_json(&mut self, record: &Record, sender: Sender<'_>) -> io::Result<()> {
        self.line(&Json::Object(Self::record_object(record, sender)))
    }

    fn record_object(record: &Record, sender: Sender<'_>) -> Map<String, Json> {
        let Record { seq, op, timestamp_ms, key, value } = record;
        let mut object = Map::new();
        object.insert("seq".to_owned(), seq.0.into());
        object.insert("op".to_owned(), op.name().into());
        object.insert("timestamp_ms".to_owned(), (*timestamp_ms).into());
        insert_bytes(&mut object, "key", key);
        if *op == Op::Put {
            insert_bytes(&mut object, "value", value);
        }
        object.extend(stream_of(record).map(|stream| ("stream".to_owned(), stream.into())));
        object.extend(sender.text().map(|name| ("sender".to_owned(), name.into())));
        object
    }

    /// Shows what was printed so far.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn line(&mut self, document: &Json) -> io::Result<()> {
        writeln!(self.out, "{document}")
    }
}

/// A key in a table that is printed row by row.
fn key_cell(key: &[u8]) -> String {
    let key = printable(key, usize::MAX);
    let width = if key.is_ascii() { 32 } else { (32 + key.chars().count()).saturating_sub(key.width()) };
    format!("{key:<width$}")
}

/// The stream of a record that is an event: a put whose key names its own position.
pub(super) fn stream_of(record: &Record) -> Option<&str> {
    let prefix = own_prefix(&record.key, record.seq)
        .filter(|prefix| record.op == Op::Put && is_stream_prefix(prefix))?;
    str::from_utf8(prefix).ok()?.strip_suffix('/')
}

/// A field of a server's document in a cell.
pub(super) fn text_of(value: &Json) -> String {
    match value {
        Json::Null => "-".to_owned(),
        Json::String(text) if text.is_empty() => "-".to_owned(),
        Json::String(text) => printable(text.as_bytes(), usize::MAX),
        other => other.to_string(),
    }
}

fn item_json(item: &Item) -> Json {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", &item.key);
    if let Some(value) = &item.value {
        insert_bytes(&mut object, "value", value);
    }
    object.insert("seq".to_owned(), item.seq.0.into());
    if let Some(time) = item.timestamp_ms {
        object.insert("timestamp_ms".to_owned(), time.into());
    }
    Json::Object(object)
}

fn version_json(version: &Version) -> Json {
    let mut object = Map::new();
    object.insert("seq".to_owned(), version.seq.0.into());
    object.insert("op".to_owned(), version.op.name().into());
    if let Some(time) = version.timestamp_ms {
        object.insert("timestamp_ms".to_owned(), time.into());
    }
    if let Some(value) = &version.value {
        insert_bytes(&mut object, "value", value);
    }
    Json::Object(object)
}

fn insert_bytes(object: &mut Map<String, Json>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), text.into()),
        Err(_) => object.insert(format!("{name}_b64"), STANDARD.encode(bytes).into()),
    };
}

/// As [`printable`], but newlines and tabs stay.
pub(super) fn printable_lines(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for part in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\t')) {
        let (text, end) = match part {
            [text @ .., end @ (b'\n' | b'\t')] => (text, Some(char::from(*end))),
            text => (text, None),
        };
        out.push_str(&printable(text, usize::MAX));
        out.extend(end);
    }
    out
}

fn flatten(name: String, value: &Json, rows: &mut Vec<Vec<String>>) {
    let join = |part: &str| if name.is_empty() { part.to_owned() } else { format!("{name}.{part}") };
    match value {
        Json::Object(fields) if !fields.is_empty() => {
            for (field, value) in fields {
                flatten(join(&printable(field.as_bytes(), usize::MAX)), value, rows);
            }
        }
        Json::Array(values) if !values.is_empty() => {
            for (number, value) in values.iter().enumerate() {
                flatten(join(&number.to_string()), value, rows);
            }
        }
        Json::String(text) => rows.push(vec![name, printable(text.as_bytes(), usize::MAX)]),
        Json::Null => rows.push(vec![name, "-".to_owned()]),
        other => rows.push(vec![name, other.to_string()]),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    pub(super) fn printed(format: Format, print: impl FnOnce(&mut Printer<&mut Vec<u8>>)) -> String {
        let mut bytes = Vec::new();
        let mut printer = Printer::new(format, &mut bytes);
        print(&mut printer);
        printer.finish().unwrap();
        String::from_utf8(bytes).unwrap()
    }

    fn item(key: &'static [u8], value: Option<&'static [u8]>) -> Item {
        let value = value.map(Bytes::from_static);
        Item { key: Bytes::from_static(key), value, seq: Seq(4), timestamp_ms: Some(5) }
    }

    #[test]
    fn a_terminal_is_never_given_control_bytes() {
        assert_eq!(printable(b"a\x1b[2J\n\xff\xc3\xa4", 80), "a\\u{1b}[2J\\n\\xff\u{e4}");
        assert_eq!(printable_lines(b"a\tb\n\x1b[2J\r"), "a\tb\n\\u{1b}[2J\\r");
        assert_eq!(printable(b"abcdef", 3), "abc…");
    }

    #[test]
    fn json_tells_text_from_bytes() {
        let text = printed(Format::Json, |p| p.item(&item(b"k", Some(b"v\n"))).unwrap());
        assert_eq!(text, "{\"key\":\"k\",\"value\":\"v\\n\",\"seq\":4,\"timestamp_ms\":5}\n");
        let text = printed(Format::Json, |p| p.item(&item(b"\xff", Some(b"\xff"))).unwrap());
        assert_eq!(text, "{\"key_b64\":\"/w==\",\"value_b64\":\"/w==\",\"seq\":4,\"timestamp_ms\":5}\n");
    }

    #[test]
    fn a_list_is_one_document_over_all_pages() {
        let text = printed(Format::Json, |p| {
            p.begin_items(true).unwrap();
            p.list_item(&item(b"a", None)).unwrap();
            p.list_item(&item(b"b", None)).unwrap();
            p.end_items(Some("c\"")).unwrap();
        });
        let document: Json = serde_json::from_str(&text).unwrap();
        assert_eq!(document["items"][1]["key"], "b");
        assert_eq!(document["next_cursor"], "c\"");
    }

    #[test]
    fn documents_become_rows() {
        let text = printed(Format::Table, |p| {
            p.document(&json!({"role":"leader","log":{"applied":3},"members":[{"id":1}],"error":null}))
                .unwrap();
        });
        assert_eq!(text, "role          leader\nlog.applied   3\nmembers.0.id  1\nerror         -\n");
    }

    #[test]
    fn history_shows_deletes_without_a_value() {
        let versions = [Version { seq: Seq(9), op: Op::Delete, timestamp_ms: Some(1), value: None }];
        let text = printed(Format::Json, |p| p.history(b"k", &versions).unwrap());
        assert_eq!(text, "{\"key\":\"k\",\"versions\":[{\"seq\":9,\"op\":\"delete\",\"timestamp_ms\":1}]}\n");
    }
}
