//! Makes the cells of events, and reads their own times on the way.
//!
//! Three matchers define the cells. For an ordinary event one walk gives the same, and what its labels give is kept from the event
//! before.

use std::{collections::BTreeMap, ptr, sync::Arc};

use types::TimestampMs;

use super::{Column, FIRST_COLUMN, OTHER, PLAIN, PUSHED, SAME, SEPARATOR, UNKNOWN, columns_of};
use crate::query::{
    Event, LabelSet, LogQuery, Matcher, Pushed, Selector, SettingsTable, StreamSettings, TimeField,
    fields::{Fields, Targets, Walked, is_of_envelope, value_of},
    log::{ERROR, Format, Stage, is_reserved},
    plan::Output,
};

/// An event that is larger, or has more fields, may take a query past its limits. Only reading it tells.
const EVENT_BYTES_MAX: usize = 128 << 10;
const FIELDS_MAX: usize = 1 << 10;

/// Longer values, and longer lists of labels or names, are unknown.
const VALUE_BYTES_MAX: usize = 256;
const LIST_BYTES_MAX: usize = 4 << 10;

/// A larger buffer is not kept between events.
const KEPT_BUFFER_BYTES: usize = 16 << 10;

/// Begins the names under which the values of paths are extracted.
const PATH_NAME: &str = "__column_";

const JSON_ERROR: &[u8] = b"JSONParserErr";

/// The times and cells of some events of one stream.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    /// Each event's own time, if it is readable. Empty without a time field.
    pub times: Vec<Option<i64>>,
    bytes: Vec<u8>,
    /// Where each cell begins in `bytes`, and where the last ends.
    bounds: Vec<usize>,
    row_cells: usize,
}

impl Rows {
    #[inline]
    pub fn cells(&self, row: usize) -> impl Iterator<Item = &[u8]> {
        self.bounds[row * self.row_cells..][..=self.row_cells]
            .windows(2)
            .map(|cell| &self.bytes[cell[0]..cell[1]])
    }

    #[inline]
    fn push(&mut self, cell: &[u8]) {
        self.bytes.extend_from_slice(cell);
        self.bounds.push(self.bytes.len());
    }

    /// Adds a column's cell.
    #[inline]
    fn push_parts(&mut self, bare: &[u8], by_name: &[u8], by_path: &[u8]) {
        self.bytes.extend_from_slice(bare);
        for (before, part) in [(bare, by_name), (by_name, by_path)] {
            match part {
                [] => self.bytes.push(SEPARATOR),
                _ if part.len() > VALUE_BYTES_MAX => self.bytes.extend([SEPARATOR, UNKNOWN]),
                _ if ptr::eq(part, before) || part == before => self.bytes.extend([SEPARATOR, SAME]),
                _ => {
                    self.bytes.push(SEPARATOR);
                    self.bytes.extend_from_slice(part);
                }
            }
        }
        self.bounds.push(self.bytes.len());
    }
}

/// What an event has before any parser.
#[derive(Clone, Debug, Default)]
struct Bare {
    /// Whether all events with the same `labels` have the same.
    is_reusable: bool,
    /// The cells [`NAMES`](super::NAMES) and [`LABELS`](super::LABELS).
    names: Vec<u8>,
    labels: Vec<u8>,
    /// The first part of each column's cell, and whether its name is among `names`.
    values: Vec<(Vec<u8>, bool)>,
}

/// Reads the events of the streams that have the same settings.
#[derive(Clone, Debug)]
pub(crate) struct CellReader {
    columns: Vec<Column>,
    time: Option<TimeField>,
    /// The columns, and then perhaps the time field.
    targets: Targets,
    has_line_field: bool,
    /// Whether the settings name columns. The usual ones alone are not worth running the matchers.
    has_own_columns: bool,
    /// Whether a column can lie in the stored form of a push, and not in its line.
    reads_envelope: bool,
    /// With no stage, with `| json`, and with all paths.
    of_bare: Matcher,
    by_name: Matcher,
    by_path: Matcher,
    path_names: Vec<String>,
    bare: Bare,
    line: Vec<u8>,
}

impl CellReader {
    pub fn new(settings: &StreamSettings) -> Self {
        let (columns, time) = (columns_of(&settings.columns), settings.reader().ok().flatten());
        let time_path = time.as_ref().and_then(TimeField::path).filter(|path| path.is_single());
        let targets = columns.iter().map(|column| (&column.path, column.name.as_deref()));
        let table = Arc::new(SettingsTable(BTreeMap::from([("*".to_owned(), settings.clone())])));
        let lines = LogQuery::new(Selector::all()).with_settings(&table);
        let extracting = |format, names: &[String]| {
            let output = Output::Only([names, &[ERROR.to_owned()]].concat());
            Matcher::new(&lines.on_same_lines(vec![Stage::Extract(format)]), &output)
        };
        let names: Vec<_> = columns.iter().filter_map(|column| column.name.clone()).collect();
        let path_names: Vec<_> = (0..columns.len()).map(|at| format!("{PATH_NAME}{at}")).collect();
        let paths = columns.iter().map(|column| column.path.clone()).collect();
        Self {
            targets: Targets::new(targets.chain(time_path.map(|path| (path, None)))),
            has_line_field: settings.line_field.is_some(),
            has_own_columns: !settings.columns.is_empty(),
            reads_envelope: names.iter().any(|name| is_of_envelope(name))
                || columns.iter().any(|column| column.path.is_of_envelope()),
            of_bare: lines.on_same_lines(Vec::new()).matcher(),
            by_name: extracting(Format::Json, &names),
            by_path: extracting(Format::JsonPaths { names: path_names.clone(), paths }, &path_names),
            path_names,
            bare: Bare { values: vec![Default::default(); columns.len()], ..Bare::default() },
            line: Vec::new(),
            columns,
            time,
        }
    }

    /// What has read the times.
    pub const fn time_field(&self) -> Option<&TimeField> {
        self.time.as_ref()
    }

    /// The rows of events, each given with its arrival and its [`LabelSet::of`].
    pub fn read<'a>(
        &mut self,
        events: impl ExactSizeIterator<Item = (&'a [u8], TimestampMs, Option<&'a LabelSet<'a>>)>,
    ) -> Rows {
        let row_cells = FIRST_COLUMN + self.columns.len();
        let mut rows = Rows { row_cells, ..Rows::default() };
        rows.bounds.reserve(events.len() * row_cells + 1);
        rows.bounds.push(0);
        for (event, arrival_ms, labels) in events {
            let own_ns = self.add_cells(event, arrival_ms, labels, &mut rows);
            if let Some(field) = &mut self.time {
                rows.times.push(own_ns.or_else(|| field.read(event, arrival_ms)?.usable_ns()));
            }
        }
        [&mut self.of_bare, &mut self.by_name, &mut self.by_path].into_iter().for_each(Matcher::end_step);
        for buffer in [&mut self.line, &mut self.bare.names, &mut self.bare.labels] {
            buffer.shrink_to(KEPT_BUFFER_BYTES);
        }
        rows
    }

    /// Returns the event's own time, if the walk has met it.
    fn add_cells(
        &mut self,
        event: &[u8],
        arrival_ms: TimestampMs,
        labels: Option<&LabelSet<'_>>,
        rows: &mut Rows,
    ) -> Option<i64> {
        let pushed = labels.and_then(|_| Pushed::of(event));
        let kind = match (pushed, labels) {
            (Some(_), _) => PUSHED,
            (None, None) if !self.has_line_field => PLAIN,
            _ => OTHER,
        };
        let is_large = event.len() > EVENT_BYTES_MAX;
        let has_only_labels = pushed.map_or(!self.has_line_field, |pushed| pushed.metadata.0.is_empty());
        if is_large && kind != PLAIN || self.read_bare(event, kind, labels, has_only_labels).is_none() {
            (0..rows.row_cells).for_each(|_| rows.push(&[UNKNOWN]));
            return None;
        }
        for list in [&self.bare.names, &self.bare.labels] {
            rows.push(if list.len() <= LIST_BYTES_MAX { &list[..] } else { &[UNKNOWN][..] });
        }
        let walked = match pushed {
            None if kind == PLAIN && !is_large => self.targets.walk(event),
            Some(pushed) if !self.reads_envelope => {
                pushed.decode_line(&mut self.line);
                self.targets.walk(&self.line)
            }
            _ => None,
        };
        if let Some(walked) = &walked {
            add_walked(walked, &self.bare, rows);
            let time = walked.found.get(self.columns.len()).filter(|_| kind == PLAIN)?;
            return self.time.as_mut()?.read_text(&value_of(time.by_path), arrival_ms)?.usable_ns();
        }
        drop(walked);
        if is_large || !self.has_own_columns || self.add_matched(event, rows).is_none() {
            rows.push(&[UNKNOWN]);
            self.bare.values.iter().for_each(|(bare, _)| rows.push(bare));
        }
        None
    }

    /// Makes `self.bare` that of the event. None if that is unknown.
    fn read_bare(
        &mut self,
        event: &[u8],
        kind: u8,
        labels: Option<&LabelSet<'_>>,
        has_only_labels: bool,
    ) -> Option<()> {
        let (bare, labels) = (&mut self.bare, labels.map(|LabelSet(set)| (&kind, &set[..])));
        if bare.is_reusable && has_only_labels && bare.labels.split_first() == labels {
            return Some(());
        }
        bare.is_reusable = false;
        let fields = fields_of(&mut self.of_bare, event)?;
        fields.names().all(|(name, _)| !name.starts_with(PATH_NAME.as_bytes())).then_some(())?;
        bare.labels.clear();
        bare.labels.extend(labels.iter().flat_map(|(kind, set)| std::iter::once(*kind).chain(*set)));
        bare.names.clear();
        for (mark, wants_labels) in [(kind, true), (b'|', false)] {
            bare.names.push(mark);
            for (name, _) in
                fields.names().filter(|(name, is_label)| *is_label == wants_labels && !is_reserved(name))
            {
                bare.names.extend_from_slice(name);
                bare.names.push(b',');
            }
        }
        for (column, (value, is_set)) in self.columns.iter().zip(&mut bare.values) {
            let Some(name) = &column.name else { continue };
            *is_set = fields.names().any(|(own, _)| own == name.as_bytes());
            let found = part_of(fields, name);
            value.clear();
            value.extend_from_slice(if found.len() <= VALUE_BYTES_MAX { found } else { &[UNKNOWN][..] });
        }
        bare.is_reusable = has_only_labels;
        Some(())
    }

    /// Adds the cells that parsers decide, as the matchers give them. None, with nothing added, if they are unknown.
    fn add_matched(&mut self, event: &[u8], rows: &mut Rows) -> Option<()> {
        let (by_name, by_path) = (fields_of(&mut self.by_name, event)?, fields_of(&mut self.by_path, event)?);
        // An array is JSON only for paths.
        (by_name.get(ERROR) == by_path.get(ERROR)).then_some(())?;
        rows.push(by_name.get(ERROR));
        for ((column, (bare, _)), path_name) in
            self.columns.iter().zip(&self.bare.values).zip(&self.path_names)
        {
            let named = column.name.as_deref().map_or(&[][..], |name| part_of(by_name, name));
            rows.push_parts(bare, named, part_of(by_path, path_name));
        }
        Some(())
    }
}

/// A field as a part of a cell, which cannot tell the elements of an array apart.
fn part_of<'a>(fields: &'a Fields, name: &str) -> &'a [u8] {
    if fields.is_array(name) { &[UNKNOWN] } else { fields.get(name) }
}

fn fields_of<'a>(matcher: &'a mut Matcher, line: &[u8]) -> Option<&'a Fields> {
    let (fields, _) = matcher.fields(&Event { stream: "", seq: 0, sender: b"", line }).ok()??;
    (fields.count() <= FIELDS_MAX).then_some(&*fields)
}

/// Adds the cells that parsers decide, of a plain event or a pushed line.
#[inline]
fn add_walked(walked: &Walked<'_>, bare: &Bare, rows: &mut Rows) {
    rows.push(if walked.is_json { &[][..] } else { JSON_ERROR });
    for (found, (bare, is_set)) in walked.found.iter().zip(&bare.values) {
        let by_path = value_of(found.by_path);
        match found.by_name {
            // A field of the line that is named like a label gets another name.
            _ if *is_set => rows.push_parts(bare, bare, &by_path),
            text if text.map(ptr::from_ref) == found.by_path.map(ptr::from_ref) => {
                rows.push_parts(bare, &by_path, &by_path)
            }
            text => rows.push_parts(bare, &value_of(text), &by_path),
        }
    }
}
