//! Makes the cells of events, and reads their own times on the way.
//!
//! Three matchers define the cells. For an ordinary event one walk gives the same, and what its labels give is kept from the event
//! before. `records` has that walk for OpenTelemetry's events.

use std::{collections::BTreeMap, ptr, sync::Arc};

use types::TimestampMs;

use super::{
    Column, FIRST_COLUMN, KEPT_BUFFER_BYTES, OTHER, PATH_NAME, PLAIN, PUSHED, UNKNOWN, columns_of,
    records::RecordReader,
    rows::{Rows, fields_of, part_of, short, write_names},
};
use crate::query::{
    LabelSet, LogQuery, Matcher, Pushed, Selector, SettingsTable, StreamSettings, TimeField,
    fields::{Targets, Walked, is_of_envelope, is_otlp, value_of},
    log::{ERROR, Format, Stage},
    plan::Output,
};

/// An event that is larger may take a query past its limits. Only reading it tells.
const EVENT_BYTES_MAX: usize = 128 << 10;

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
    /// None if the settings leave OpenTelemetry's events to the matchers.
    pub(super) records: Option<RecordReader>,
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
            records: RecordReader::new(settings, &columns, time.as_ref().and_then(TimeField::path)),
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
        let mut rows = Rows::new(FIRST_COLUMN + self.columns.len(), events.len());
        for (event, arrival_ms, labels) in events {
            let own_ns = self.add_cells(event, arrival_ms, labels, &mut rows);
            if let Some(field) = &mut self.time {
                rows.times.push(own_ns.or_else(|| field.read(event, arrival_ms)?.usable_ns()));
            }
        }
        [&mut self.of_bare, &mut self.by_name, &mut self.by_path].into_iter().for_each(Matcher::end_step);
        self.records.iter_mut().for_each(RecordReader::end_step);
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
        let is_large = event.len() > EVENT_BYTES_MAX;
        if let (Some(records), Some(LabelSet(set))) = (&mut self.records, labels)
            && !is_large
            && is_otlp(event)
            && let Some(time) = records.add(event, set, (&mut self.of_bare, &self.targets), rows)
        {
            return self.time.as_mut()?.read_text(time, arrival_ms)?.usable_ns();
        }
        let pushed = labels.and_then(|_| Pushed::of(event));
        let kind = match (pushed, labels) {
            (Some(_), _) => PUSHED,
            (None, None) if !self.has_line_field => PLAIN,
            _ => OTHER,
        };
        let has_only_labels = pushed.map_or(!self.has_line_field, |pushed| pushed.metadata.0.is_empty());
        if is_large && kind != PLAIN || self.read_bare(event, kind, labels, has_only_labels).is_none() {
            (0..FIRST_COLUMN + self.columns.len()).for_each(|_| rows.push(&[UNKNOWN]));
            return None;
        }
        for list in [&self.bare.names, &self.bare.labels] {
            rows.push_list(list, &[]);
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
        write_names(kind, fields, &mut bare.names)?;
        bare.labels.clear();
        bare.labels.extend(labels.iter().flat_map(|(kind, set)| std::iter::once(*kind).chain(*set)));
        for (column, (value, is_set)) in self.columns.iter().zip(&mut bare.values) {
            let Some(name) = &column.name else { continue };
            *is_set = fields.has(name);
            value.clear();
            value.extend_from_slice(short(part_of(fields, name)));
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

/// Adds the cells that parsers decide, of a plain event or a pushed line.
#[inline]
fn add_walked(walked: &Walked<'_>, bare: &Bare, rows: &mut Rows) {
    rows.push_error(walked.is_json);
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
