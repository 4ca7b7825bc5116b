//! Chosen fields of events, as the cells of a table.
//!
//! One walk over an event finds all paths: the seal's for ordinary JSON, and otherwise that of `| json`. The query's stages run only
//! for a column that this leaves empty.

use std::{borrow::Cow, fmt, mem::replace};

use bytes::Bytes;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, SeqAccess, Visitor};
use smallvec::SmallVec;
use types::{TimestampMs, error::Result, time::LastIso};

use super::{
    Event, LINE, LogQuery, Matcher, Parsed, QUERY_BYTES_MAX,
    fields::{PATHS_MAX, Path, Targets, is_name, value_of},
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
    },
}

/// Reads columns. A column is one of the ledger's (`seq`, `stream`, `sender`, `arrived`), `__line__`, a path, or the name of a label or field.
#[derive(Clone, Debug)]
pub struct Columns {
    names: Vec<String>,
    sources: Vec<Source>,
    /// None without paths, or if one has several values.
    targets: Option<Targets>,
    by_path: Matcher,
    by_name: Matcher,
    /// None unless a column is the line.
    of_line: Option<Matcher>,
    arrived: LastIso,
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
                    paths.push(Path::parse(name).ok_or_else(invalid)?);
                    labels.push(label.clone());
                    Source::Path { at, label, is_name: is_name(name) }
                }
            });
        }
        let targets = (!paths.is_empty() && paths.iter().all(Path::is_single))
            .then(|| Targets::new(paths.iter().map(|path| (path, None))));
        let extraction =
            (!paths.is_empty()).then_some(Stage::Extract(Format::JsonPaths { names: labels, paths }));
        // A stage of paths sets all of them. Naming them as the output would set a shipper's labels, too, which could hide them.
        let by_path = Matcher::new(
            &query.on_same_lines(Vec::from_iter(extraction)),
            &Output::Only(vec![ERROR.to_owned()]),
        );
        let own =
            query.stages.iter().filter(|stage| !matches!(stage, Stage::Drop(_) | Stage::Keep(_))).cloned();
        let stages =
            [Stage::Extract(Format::Json)].into_iter().chain(own).chain([Stage::Keep(names.clone())]);
        let by_name = query.on_same_lines(stages.collect()).matcher();
        let of_line = names
            .iter()
            .any(|name| name == LINE)
            .then(|| Matcher::new(&query.on_same_lines(query.stages.clone()), &Output::Only(Vec::new())));
        Ok(Self { names, sources, targets, by_path, by_name, of_line, arrived: LastIso::default() })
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
        let targets = self.targets.as_ref().filter(|_| self.by_path.sees_stored_line(event));
        let walked = targets.and_then(|targets| targets.walk(event.line));
        let fields = if walked.is_none() { Some(self.by_path.fields_of_match(event)?) } else { None };
        let by_path = |at: usize, label: &str| match fields {
            Some(fields) => Cow::Borrowed(fields.get(label)),
            None => value_of(walked.as_ref().and_then(|walked| walked.found[at].by_path)),
        };
        let (mut row, mut has_names) = (Row::new(), false);
        for (name, source) in self.names.iter().zip(&self.sources) {
            match source {
                Source::Seq => row.extend_from_slice(itoa::Buffer::new().format(event.seq).as_bytes()),
                Source::Stream => row.extend_from_slice(event.stream.as_bytes()),
                Source::Sender => row.extend_from_slice(String::from_utf8_lossy(event.sender).as_bytes()),
                Source::Arrived => row.extend_from_slice(self.arrived.text(arrived).as_bytes()),
                Source::Line => {
                    if let Some(matcher) = &mut self.of_line {
                        matcher.fields_of_match(event)?;
                        row.extend_from_slice(String::from_utf8_lossy(matcher.line(event)).as_bytes());
                    }
                }
                Source::Path { at, label, is_name } => match &*by_path(*at, label) {
                    [] if *is_name => {
                        if !replace(&mut has_names, true) {
                            self.by_name.fields_of_match(event)?;
                        }
                        row.extend_from_slice(self.by_name.last_label(name));
                    }
                    text => row.extend_from_slice(text),
                },
            }
            row.push(CELL_END);
            // Many columns can name one large field.
            if row.len() > fields_bytes_max(event.line.len()) {
                return Err(Excess::Fields.at(event.seq));
            }
        }
        Ok(Cells::new(row))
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
        [&self.by_path, &self.by_name].into_iter().chain(&self.of_line)
    }

    fn matchers_mut(&mut self) -> impl Iterator<Item = &mut Matcher> {
        [&mut self.by_path, &mut self.by_name].into_iter().chain(&mut self.of_line)
    }
}

impl Parsed for Columns {
    /// The patterns are shared with the query.
    fn pattern_bytes(&self) -> usize {
        0
    }
}
