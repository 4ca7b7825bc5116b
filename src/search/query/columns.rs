//! Chosen fields of events, as the cells of a table.
//!
//! One walk over an event finds all paths: the seal's for ordinary JSON, and otherwise that of `| json`. The query's stages run only
//! for a column that this leaves empty. `rows` writes the cells as JSON that keeps their types, and `flaws` tells where they may lack
//! values.

mod flaws;
mod rows;

use std::{borrow::Cow, fmt, mem::replace, ops::Range};

use bytes::Bytes;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, SeqAccess, Visitor};
use smallvec::SmallVec;
use types::{TimestampMs, error::Result, time::LastIso};

use self::{flaws::Reading, rows::RowStart};
use super::{
    Clock, Event, LINE, LogQuery, Matcher, Parsed, QUERY_BYTES_MAX,
    fields::{Fields, PATHS_MAX, Path, Targets, TimeSource, is_name, otlp_time, value_of},
    log::{ERROR, Format, SENDER, SEQ, STREAM, Stage},
    plan::Output,
    refusal,
    work::{Excess, fields_bytes_max},
};

/// Ends a cell. No UTF-8 has this byte.
const CELL_END: u8 = 0xff;

/// Cells while they are written. A usual row is on the stack, and is then copied into an allocation of its exact size.
type Row = SmallVec<[u8; 256]>;

/// The texts of an event's columns; empty where the event has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cells(Bytes);

impl Cells {
    fn new(row: Row) -> Self {
        Self(if row.spilled() { row.into_boxed_slice().into() } else { Bytes::copy_from_slice(&row) })
    }

    pub(super) fn of<'a>(texts: impl Iterator<Item = &'a [u8]>) -> Self {
        Self::new(texts.flat_map(|text| text.iter().copied().chain([CELL_END])).collect())
    }

    /// The number of columns.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.iter().map(|byte| usize::from(*byte == CELL_END)).sum()
    }

    /// The text of each column.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        // The end of a cell is the only byte that is no UTF-8, so one pass both checks and splits.
        self.0.utf8_chunks().filter(|chunk| chunk.invalid() == [CELL_END]).map(|chunk| chunk.valid())
    }

    /// As [`texts`](Self::texts), sharing their memory.
    #[must_use]
    pub fn shared(&self) -> Vec<Bytes> {
        self.parts().map(|part| self.0.slice_ref(part)).collect()
    }

    /// The JSON, where [`Columns::into_rows`] has made rows in place of texts.
    #[must_use]
    pub fn into_json(self) -> Bytes {
        self.0
    }

    /// Holds [rows](Columns::into_rows) in place of texts.
    #[must_use]
    pub fn of_json(rows: Vec<u8>) -> Self {
        Self(rows.into())
    }

    /// The size of all cells.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        self.0.len()
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        memchr::memchr_iter(CELL_END, &self.0).map(move |end| &self.0[replace(&mut start, end + 1)..end])
    }
}

/// From an array of strings, into one buffer.
impl<'de> Deserialize<'de> for Cells {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut row = Row::new();
        deserializer.deserialize_seq(RowVisitor(&mut row))?;
        Ok(Self::new(row))
    }
}

struct RowVisitor<'a>(&'a mut Row);

impl<'de> Visitor<'de> for RowVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of strings")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut cells: A) -> Result<(), A::Error> {
        while cells.next_element_seed(CellVisitor(self.0))?.is_some() {}
        Ok(())
    }
}

struct CellVisitor<'a>(&'a mut Row);

impl<'de> DeserializeSeed<'de> for CellVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for CellVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.0.extend_from_slice(text.as_bytes());
        self.0.push(CELL_END);
        Ok(())
    }
}

/// The value of one column. Its text is UTF-8.
enum Cell<'a> {
    /// The event lacks the field, or has `null` there.
    Missing,
    Text(Cow<'a, [u8]>),
    /// A number, `true` or `false` of JSON.
    Literal(&'a [u8]),
}

impl<'a> Cell<'a> {
    fn of_json(json: Option<&'a [u8]>) -> Self {
        match json {
            None | Some(b"null") => Self::Missing,
            Some([b'"' | b'{' | b'[', ..]) => Self::Text(value_of(json)),
            Some(literal) => Self::Literal(literal),
        }
    }

    fn lossy(text: &'a [u8]) -> Self {
        Self::Text(match String::from_utf8_lossy(text) {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        })
    }

    fn of_label(fields: &'a Fields, name: &str) -> Self {
        match fields.get(name) {
            [] if !fields.has(name) => Self::Missing,
            literal if fields.is_literal(name) => Self::Literal(literal),
            text => Self::Text(text.into()),
        }
    }

    fn text(&self) -> &[u8] {
        match self {
            Self::Missing => &[],
            Self::Text(text) => text,
            Self::Literal(text) => text,
        }
    }
}

/// Where a column comes from.
#[derive(Clone, Debug)]
enum Source {
    Seq,
    Stream,
    Sender,
    Arrived,
    Line,
    Path {
        /// Its place among the paths.
        at: usize,
        /// The label that it is extracted to.
        label: String,
        /// Whether the column may also be the name of a label or field.
        is_name: bool,
        /// Whether the path stands for the timestamp of an OpenTelemetry record.
        is_otlp_time: bool,
        /// Whether a `pattern` or `regexp` of the query has a capture of this name.
        is_capture: bool,
    },
}

/// Reads columns. A column is one of the ledger's (`seq`, `stream`, `sender`, `arrived`), `__line__`, a path, or the name of a label or field.
#[derive(Clone, Debug)]
pub struct Columns {
    names: Vec<String>,
    sources: Vec<Source>,
    paths: Vec<Path>,
    /// None without paths, or if one has several values.
    targets: Option<Targets>,
    by_path: Matcher,
    by_name: Matcher,
    /// None unless a column is the line.
    of_line: Option<Matcher>,
    /// None unless the query parses JSON in a line that it has made itself.
    of_made_line: Option<Matcher>,
    /// Whether the query has a parser for text, or a column is the line.
    reads_text: bool,
    parses_logfmt: bool,
    arrived: LastIso,
    /// Whether the cells of an event are a row of JSON, and what tells the own time that then ends the row.
    is_row: bool,
    clock: Option<Clock>,
    row_start: Option<RowStart>,
}

impl Columns {
    /// The columns of the events that a query finds. They can name the fields that its stages make.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for an invalid path, or too many.
    pub fn new(names: &[impl AsRef<str>], query: &LogQuery) -> Result<Self> {
        let bytes: usize = names.iter().map(|name| name.as_ref().len()).sum();
        if !(1..=PATHS_MAX).contains(&names.len()) || bytes > QUERY_BYTES_MAX {
            return Err(refusal(format!(
                "expected 1 to {PATHS_MAX} columns, of at most {QUERY_BYTES_MAX} bytes in total"
            )));
        }
        let names: Vec<_> = names.iter().map(|name| name.as_ref().trim().to_owned()).collect();
        let (mut sources, mut labels, mut paths) = (Vec::new(), Vec::new(), Vec::new());
        for name in &names {
            sources.push(match name.as_str() {
                SEQ => Source::Seq,
                STREAM => Source::Stream,
                SENDER => Source::Sender,
                "arrived" => Source::Arrived,
                LINE => Source::Line,
                _ => {
                    let invalid =
                        || refusal(format!("the column {name:?} is not a valid path: {}", Path::SYNTAX));
                    let (at, label) = (paths.len(), format!("c{}", paths.len()));
                    let path = Path::parse(name).ok_or_else(invalid)?;
                    let is_otlp_time = matches!(TimeSource::of(&path), Some(TimeSource::Stamp(_)));
                    paths.push(path);
                    labels.push(label.clone());
                    let is_capture = flaws::captures(&query.stages, name);
                    Source::Path { at, label, is_name: is_name(name), is_otlp_time, is_capture }
                }
            });
        }
        let targets = (!paths.is_empty() && paths.iter().all(Path::is_single))
            .then(|| Targets::new(paths.iter().map(|path| (path, None))));
        let extraction = (!paths.is_empty())
            .then(|| Stage::Extract(Format::JsonPaths { names: labels, paths: paths.clone() }));
        // A stage of paths sets all of them. Naming them as the output would set a shipper's labels, too, which could hide them.
        let by_path = Matcher::new(
            &query.on_same_lines(Vec::from_iter(extraction)),
            &Output::Only(vec![ERROR.to_owned()]),
        );
        let own =
            query.stages.iter().filter(|stage| !matches!(stage, Stage::Drop(_) | Stage::Keep(_))).cloned();
        let of_made_line = flaws::parses_made_line(&query.stages).then(|| {
            Matcher::new(&query.on_same_lines(own.clone().collect()), &Output::Only(vec![ERROR.to_owned()]))
        });
        let stages =
            [Stage::Extract(Format::Json)].into_iter().chain(own).chain([Stage::Keep(names.clone())]);
        let by_name = query.on_same_lines(stages.collect()).matcher();
        let of_line = names
            .iter()
            .any(|name| name == LINE)
            .then(|| Matcher::new(&query.on_same_lines(query.stages.clone()), &Output::Only(Vec::new())));
        let reads_text = of_line.is_some() || flaws::parses_text(&query.stages);
        let (arrived, is_row, clock, row_start) = Default::default();
        Ok(Self {
            names,
            sources,
            paths,
            targets,
            by_path,
            by_name,
            of_line,
            of_made_line,
            reads_text,
            parses_logfmt: query.stages.iter().any(|stage| matches!(stage, Stage::Extract(Format::Logfmt))),
            arrived,
            is_row,
            clock,
            row_start,
        })
    }

    /// Takes the line fields that the query has been given since. Columns follow them in either view.
    pub fn follow_settings(&mut self, query: &LogQuery) {
        self.matchers_mut().for_each(|matcher| matcher.follow_settings(query));
    }

    /// The columns as they were written.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The cells of an event that the query has found.
    ///
    /// # Errors
    /// As [`Matcher::labels`].
    pub fn cells(&mut self, event: &Event<'_>, arrived: TimestampMs) -> Result<Cells> {
        if self.is_row {
            let mut row = Vec::with_capacity(128);
            self.write_row(event, arrived, &mut row)?;
            return Ok(Cells(Bytes::copy_from_slice(&row)));
        }
        let mut row = Row::new();
        self.each_cell(0..self.names.len(), event, arrived, |cell| {
            row.extend_from_slice(cell.text());
            row.push(CELL_END);
        })?;
        Ok(Cells::new(row))
    }

    /// Hands the cells of some columns to `take`.
    fn each_cell(
        &mut self,
        columns: Range<usize>,
        event: &Event<'_>,
        arrived: TimestampMs,
        mut take: impl FnMut(&Cell<'_>),
    ) -> Result<Reading> {
        let (names, sources) = (&self.names[columns.clone()], &self.sources[columns]);
        let (mut walked, mut fields) = (None, None);
        if sources.iter().any(|source| matches!(source, Source::Path { .. })) {
            let targets = self.targets.as_ref().filter(|_| self.by_path.sees_stored_line(event));
            walked = targets.and_then(|targets| targets.walk(event.line));
            if walked.is_none() {
                fields = Some(self.by_path.fields_of_match(event)?);
            }
        }
        let mut reading = Reading {
            is_walked: walked.is_some(),
            is_invalid: walked.as_ref().is_some_and(|walked| !walked.is_json)
                || fields.is_some_and(|fields| fields.has(ERROR)),
            has_other_flaw: fields.is_some_and(|fields| fields.has_other_flaw),
            lacks_value: false,
            lacks_capture: false,
        };
        let (mut bytes, mut has_names, mut digits) = (0, false, itoa::Buffer::new());
        for (name, source) in names.iter().zip(sources) {
            let cell = match source {
                Source::Seq => Cell::Literal(digits.format(event.seq).as_bytes()),
                Source::Stream => Cell::Text(event.stream.as_bytes().into()),
                Source::Sender if event.sender.is_empty() => Cell::Missing,
                Source::Sender => Cell::lossy(event.sender),
                Source::Arrived => Cell::Text(self.arrived.text(arrived).as_bytes().into()),
                Source::Line => match &mut self.of_line {
                    Some(matcher) => {
                        matcher.fields_of_match(event)?;
                        Cell::lossy(matcher.line(event))
                    }
                    None => Cell::Missing,
                },
                Source::Path { at, label, is_name, is_otlp_time, is_capture } => {
                    let mut cell = match fields {
                        Some(fields) => Cell::of_label(fields, label),
                        None => Cell::of_json(walked.as_ref().and_then(|walked| walked.found[*at].by_path)),
                    };
                    if cell.text().is_empty() && *is_name {
                        if !replace(&mut has_names, true) {
                            self.by_name.fields_of_match(event)?;
                        }
                        match self.by_name.last_fields_with(name).map(|all| Cell::of_label(all, name)) {
                            None | Some(Cell::Missing) => {}
                            Some(named) => cell = named,
                        }
                    }
                    let mut time = Vec::new();
                    if matches!(cell, Cell::Missing)
                        && *is_otlp_time
                        && otlp_time(event.line, &self.paths[*at], &mut time).is_some()
                    {
                        cell = Cell::Text(String::from_utf8_lossy(&time).into_owned().into_bytes().into());
                    }
                    reading.lacks_value |= matches!(cell, Cell::Missing);
                    reading.lacks_capture |= *is_capture && matches!(cell, Cell::Missing);
                    cell
                }
            };
            // Many columns can name one large field.
            bytes += cell.text().len() + 1;
            if bytes > fields_bytes_max(event.line.len()) {
                return Err(Excess::Fields.at(event.seq));
            }
            take(&cell);
        }
        Ok(reading)
    }

    /// As [`Matcher::work`].
    #[must_use]
    pub fn work(&self) -> u64 {
        self.matchers().map(Matcher::work).sum()
    }

    /// As [`Matcher::scratch_bytes`].
    #[must_use]
    pub fn scratch_bytes(&self, line_bytes: usize) -> usize {
        self.matchers().map(|matcher| matcher.scratch_bytes(line_bytes)).sum()
    }

    /// As [`Matcher::end_step`].
    pub fn end_step(&mut self) {
        self.matchers_mut().for_each(Matcher::end_step);
    }

    fn matchers(&self) -> impl Iterator<Item = &Matcher> {
        [&self.by_path, &self.by_name].into_iter().chain(&self.of_line).chain(&self.of_made_line)
    }

    fn matchers_mut(&mut self) -> impl Iterator<Item = &mut Matcher> {
        [&mut self.by_path, &mut self.by_name]
            .into_iter()
            .chain(&mut self.of_line)
            .chain(&mut self.of_made_line)
    }
}

impl Parsed for Columns {
    /// The patterns are shared with the query.
    fn pattern_bytes(&self) -> usize {
        0
    }
}
