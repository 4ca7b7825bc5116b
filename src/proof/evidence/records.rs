//! Compares the lines of a bundle with its leaves, and names the first line that is wrong.

use std::io::{BufRead, Read};

use base64::{Engine, prelude::BASE64_STANDARD};
use types::{
    Record, Seq,
    error::{Error, Result},
    is_hidden_key,
};

use super::{
    Bundle, INTERNAL_FILE, LINE_BYTES_MAX, RECORDS_FILE,
    format::{open, wrong},
    parse_line, write_line,
};
use crate::{
    Hash,
    leaf::Leaf,
    retention::{Deletions, RETENTION_KEY, Version},
    stream::check::Place,
    stream_name::{StreamName, is_event},
};

/// A file that is read line by line.
pub(super) struct Lines<'a> {
    name: &'static str,
    reader: Box<dyn BufRead + 'a>,
    /// The current line with its newline; empty at the end of the file.
    pub(super) text: Vec<u8>,
    number: u64,
}

impl<'a> Lines<'a> {
    pub(super) fn open(bundle: &'a dyn Bundle, name: &'static str) -> Result<Self> {
        let mut lines = Self { name, reader: open(bundle, name)?, text: Vec::new(), number: 0 };
        lines.advance()?;
        Ok(lines)
    }

    pub(super) fn advance(&mut self) -> Result<()> {
        self.text.clear();
        self.number += 1;
        let read = self.reader.by_ref().take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut self.text);
        read.map(drop).map_err(|error| Error::io(format!("reading {}", self.name), &error))
    }

    pub(super) fn wrong(&self, what: &str) -> Error {
        wrong(self.name, format!("line {}: {what}", self.number))
    }

    fn record(&self) -> Result<Record> {
        parse_line(&self.text).map_err(|why| {
            self.wrong(&format!("the line was added or changed, and is not a valid record: {why}"))
        })
    }
}

pub(super) struct RecordsCheck<'a> {
    records: Lines<'a>,
    /// Only in a bundle of the whole ledger.
    internal: Option<Lines<'a>>,
    canonical: Vec<u8>,
    /// A bundle of the whole ledger has the retention records among its lines.
    pub(super) deletions: Deletions,
    /// The stream of the last event.
    stream: Option<StreamName>,
}

impl<'a> RecordsCheck<'a> {
    pub(super) fn open(bundle: &'a dyn Bundle, has_internal: bool) -> Result<Self> {
        let internal = has_internal.then(|| Lines::open(bundle, INTERNAL_FILE)).transpose()?;
        let (canonical, deletions, stream) = Default::default();
        Ok(Self { records: Lines::open(bundle, RECORDS_FILE)?, internal, canonical, deletions, stream })
    }

    /// Checks that the next line is the record of `leaf`. Returns `false` for an internal record, which has no line.
    pub(super) fn expect(&mut self, leaf: &Leaf) -> Result<bool> {
        if self.skip_internal(leaf)? {
            return Ok(false);
        }
        let seq = leaf.seq;
        if self.records.text.is_empty() {
            return Err(self.records.wrong(&format!("record {seq} is missing at the end of the file")));
        }
        let record = self.records.record()?;
        if record.seq != seq {
            return Err(self.misplaced(record.seq, seq)?);
        }
        let found = Leaf::of(record.op, seq, record.timestamp_ms, &record.key, &record.value);
        self.canonical.clear();
        write_line(&record, &mut self.canonical);
        let differences = [
            ("op", found.op != leaf.op),
            ("time", found.timestamp_ms != leaf.timestamp_ms),
            ("key", found.key_commit != leaf.key_commit),
            ("value", found.value_commit != leaf.value_commit),
            // Extra fields, escapes or base64 could show other tools something else, or hide an event from a search.
            ("formatting (fields, escapes or line ending)", self.canonical != self.records.text),
        ];
        match differences.into_iter().find(|(_, differs)| *differs) {
            Some((part, _)) => Err(self.records.wrong(&format!("the {part} of record {seq} was changed"))),
            None => {
                self.note(&record);
                self.records.advance().map(|()| true)
            }
        }
    }

    fn note(&mut self, Record { seq, op, timestamp_ms, key, value }: &Record) {
        let is_same_stream = self.stream.as_ref().is_some_and(|stream| stream.has_event(key, *seq));
        if key == RETENTION_KEY {
            // No excuse rests on these records, so an invalid one is only a record.
            if let Ok(version) = Version::decode(seq.0, *timestamp_ms, value) {
                self.deletions.add_version(Place { seq: seq.0, ms: *timestamp_ms }, &version);
            }
        } else if !is_same_stream && is_event(*op, key, *seq) {
            self.stream = StreamName::of_key(key);
            if let Some(stream) = &self.stream {
                self.deletions.add_event(stream, seq.0);
            }
        }
    }

    /// Whether `leaf` is proven to be an API key or audit record, which exports leave out.
    fn skip_internal(&mut self, leaf: &Leaf) -> Result<bool> {
        let Some(lines) = self.internal.as_mut().filter(|lines| !lines.text.is_empty()) else {
            return Ok(false);
        };
        let Some(key) = lines.text.strip_prefix(format!("{} ", leaf.seq).as_bytes()) else {
            return Ok(false);
        };
        let key = BASE64_STANDARD.decode(key.trim_ascii_end()).unwrap_or_default();
        if !is_hidden_key(&key) || Hash::of(&key) != leaf.key_commit {
            return Err(
                lines.wrong(&format!("record {} does not match the internal record listed here", leaf.seq))
            );
        }
        lines.advance().map(|()| true)
    }

    /// Tells a removed line from an added or moved one, by searching the rest of the file.
    fn misplaced(&mut self, found: Seq, expected: Seq) -> Result<Error> {
        let number = self.records.number;
        let start = format!("{{\"seq\":{expected},");
        while !self.records.text.is_empty() && !self.records.text.starts_with(start.as_bytes()) {
            self.records.advance()?;
        }
        let what = match self.records.text.is_empty() {
            true => format!("record {expected} is missing: record {found} is in its place"),
            false => format!(
                "a line was added or moved: record {found} is in the place of record {expected}, which is on line {}",
                self.records.number
            ),
        };
        Ok(wrong(RECORDS_FILE, format!("line {number}: {what}")))
    }

    /// Checks that no line is left. Returns the numbers of records and of internal records.
    pub(super) fn finish(self) -> Result<(u64, u64)> {
        if !self.records.text.is_empty() {
            let seq = self.records.record()?.seq;
            return Err(self
                .records
                .wrong(&format!("record {seq} was added after the last record of the range")));
        }
        match self.internal {
            Some(lines) if !lines.text.is_empty() => Err(lines.wrong("added or changed")),
            internal => Ok((self.records.number - 1, internal.map_or(0, |lines| lines.number - 1))),
        }
    }
}
