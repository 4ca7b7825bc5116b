//! Makes the cells of OpenTelemetry's events in one walk of the record. What resource and scope give is kept while their bytes repeat.
//!
//! The walk gives exactly the cells of the matchers, or it gives up: for a flaw, for a field that a label renames, and near a limit.

use std::borrow::Cow;

use super::{
    Column, KEPT_BUFFER_BYTES, OTHER, UNKNOWN,
    rows::{Rows, fields_of, part_of, push_name, short, write_names},
};
use crate::query::{
    Matcher, StreamSettings,
    fields::{
        EXTRACTED, Fields, LineField, OtlpHead, Path, Targets, TimeSource, Walked, field_at, is_of_request,
        value_of,
    },
};

/// With no more fields in the head and the record together, no matcher has too many.
const FIELDS_MAX: usize = 384;

/// Each column with a long value or an array may copy most of the event. Up to this size in all, no matcher lacks the memory.
const COPIED_BYTES_MAX: usize = 256 << 10;

/// Reads the records of the streams that have the same settings.
#[derive(Clone, Debug)]
pub(super) struct RecordReader {
    /// Each column's name, and whether the field of that name stands in for its path.
    columns: Vec<(Option<String>, bool)>,
    has_own_columns: bool,
    /// Always the body.
    line_field: Option<LineField>,
    time: Option<TimeSource>,
    /// The head of the last event, and what it gives if it is ordinary.
    head: Option<(OtlpHead, Option<Shared>)>,
    /// The fields of the last record, those of their names that are metadata, and its line.
    fields: Fields,
    names: Vec<u8>,
    line: Vec<u8>,
}

/// What all events with one head have.
#[derive(Clone, Debug)]
struct Shared {
    /// The start of the cell [`NAMES`](super::NAMES).
    names: Vec<u8>,
    label_names: Vec<Vec<u8>>,
    field_count: usize,
    columns: Vec<Inherited>,
}

/// What a head has under the name of a column.
#[derive(Clone, Debug)]
struct Inherited {
    /// Before any parser.
    bare: Option<Vec<u8>>,
    /// For `| json` on the stored event.
    parsed: Option<Vec<u8>>,
}

impl RecordReader {
    /// None for settings under which a cell depends on more than the labels, the fields and the body.
    pub fn new(settings: &StreamSettings, columns: &[Column], time_path: Option<&Path>) -> Option<Self> {
        let line_field = LineField::of(settings).filter(LineField::is_otlp_body);
        let is_special = |name: &str| {
            name.ends_with(EXTRACTED) || line_field.as_ref().is_some_and(|field| field.owns(name))
        };
        if line_field.is_some() != settings.line_field.is_some()
            || columns
                .iter()
                .any(|column| is_of_request(&column.path) || column.name.as_deref().is_some_and(is_special))
        {
            return None;
        }
        Some(Self {
            columns: columns
                .iter()
                .map(|column| (column.name.clone(), field_at(&column.path).is_some()))
                .collect(),
            has_own_columns: !settings.columns.is_empty(),
            line_field,
            time: time_path.filter(|path| !is_of_request(path)).and_then(TimeSource::of),
            head: None,
            fields: Fields::default(),
            names: Vec::new(),
            line: Vec::new(),
        })
    }

    /// Adds the row of an event with this label set. Returns the text of its time, which is empty if the walk has not met it. None,
    /// with nothing added, if the matchers have to decide.
    pub fn add<'a>(
        &'a mut self,
        event: &'a [u8],
        labels: &[u8],
        (of_bare, targets): (&mut Matcher, &Targets),
        rows: &mut Rows,
    ) -> Option<&'a [u8]> {
        if !self.head.as_ref().is_some_and(|(head, _)| head.begins(event)) {
            let head = OtlpHead::of(event, KEPT_BUFFER_BYTES)?;
            let shared = self.shared_by(&head, of_bare);
            self.head = Some((head, shared));
        }
        let (head, shared) = self.head.as_ref()?;
        let shared = shared.as_ref()?;
        let record = head.record(event, self.line_field.is_some(), &mut self.fields)?;
        (shared.field_count + self.fields.count() <= FIELDS_MAX).then_some(())?;
        self.names.clear();
        if let Some(field) = &self.line_field {
            for (name, _) in self.fields.names() {
                shared.label_names.iter().all(|label| label != name).then_some(())?;
                if !field.is_time(name) {
                    push_name(name, &mut self.names)?;
                }
            }
        }
        let walked = if self.has_own_columns && record.read_line(&mut self.line).is_some() {
            Some(targets.walk(if targets.is_text(&self.line) { &[][..] } else { &self.line[..] })?)
        } else {
            None
        };
        rows.push_list(&shared.names, &self.names);
        rows.push_list(&[OTHER], labels);
        if self.add_columns(shared, walked.as_ref(), rows) * event.len() > COPIED_BYTES_MAX {
            rows.pop();
            return None;
        }
        Some(self.time.as_ref().map(|source| record.time(source, &self.fields)).unwrap_or_default())
    }

    /// Frees large buffers.
    pub fn end_step(&mut self) {
        if self.fields.capacity_bytes() > KEPT_BUFFER_BYTES {
            self.fields = Fields::default();
        }
        self.names.shrink_to(KEPT_BUFFER_BYTES);
        self.line.shrink_to(KEPT_BUFFER_BYTES);
    }

    /// None for a head that is not ordinary.
    fn shared_by(&self, head: &OtlpHead, of_bare: &mut Matcher) -> Option<Shared> {
        let (parsed, bare, mut names) = (head.fields()?, fields_of(of_bare, &head.alone())?, Vec::new());
        write_names(OTHER, bare, &mut names)?;
        // A field that a label has renamed follows those of the record.
        bare.names().all(|(name, _)| !name.ends_with(EXTRACTED.as_bytes())).then_some(())?;
        let inherited = |name: Option<&str>| Inherited {
            bare: part_if_set(bare, name).map(<[u8]>::to_vec),
            parsed: part_if_set(&parsed, name).map(<[u8]>::to_vec),
        };
        Some(Shared {
            names,
            label_names: bare
                .names()
                .filter(|(_, is_label)| *is_label)
                .map(|(name, _)| name.to_vec())
                .collect(),
            field_count: parsed.count(),
            columns: self.columns.iter().map(|(name, _)| inherited(name.as_deref())).collect(),
        })
    }

    /// Adds the cells of the error and of the columns, given the walk of the line if the record has one. Returns how many paths have
    /// a value that no cell can hold.
    fn add_columns(&self, shared: &Shared, walked: Option<&Walked<'_>>, rows: &mut Rows) -> usize {
        if self.has_own_columns {
            rows.push_error(walked.is_none_or(|walked| walked.is_json));
        } else {
            rows.push(&[UNKNOWN]);
        }
        let mut unknown = 0;
        for (at, ((name, has_stand_in), inherited)) in self.columns.iter().zip(&shared.columns).enumerate() {
            let own = part_if_set(&self.fields, name.as_deref());
            // Without a line field, the record's fields are no metadata.
            let bare = own.filter(|_| self.line_field.is_some()).or(inherited.bare.as_deref());
            if !self.has_own_columns {
                rows.push(short(bare.unwrap_or_default()));
                continue;
            }
            let (parsed, found) =
                (own.or(inherited.parsed.as_deref()), walked.map(|walked| walked.found[at]));
            let by_name = match (found, bare) {
                (None, _) => Cow::Borrowed(parsed.or(bare).unwrap_or_default()),
                // A field of the line that is named like a label or like metadata gets another name.
                (Some(_), Some(bare)) => Cow::Borrowed(bare),
                (Some(found), None) => value_of(found.by_name),
            };
            let by_path = match found.and_then(|found| found.by_path).filter(|text| *text != b"null") {
                None => Cow::Borrowed(parsed.filter(|_| *has_stand_in).unwrap_or_default()),
                text => value_of(text),
            };
            unknown += usize::from(short(&by_path) == [UNKNOWN]);
            rows.push_parts(short(bare.unwrap_or_default()), &by_name, &by_path);
        }
        unknown
    }
}

#[inline]
fn part_if_set<'a>(fields: &'a Fields, name: Option<&str>) -> Option<&'a [u8]> {
    name.filter(|name| fields.has(name)).map(|name| part_of(fields, name))
}
