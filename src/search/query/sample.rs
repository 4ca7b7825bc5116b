//! The fields that some events really have: for Loki's `detected_fields`, and for advice.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde_json::Value;

use super::{
    Event, LabelSet, LogQuery, Matcher, Origin, Pushed, SettingsTable,
    fields::{EXTRACTED, LineField, NAME_BYTES_MAX, is_name, is_otlp},
    log::{Format, Stage, is_reserved},
    number::{Number, Unit},
    plan::Output,
};

const FIELDS_MAX: usize = 1_000;

/// How much of a value is kept, and what all kept values may take.
const VALUE_BYTES_MAX: usize = 128;
const VALUES_BYTES_MAX: usize = 512 << 10;

/// Arrays and strings are looked into for this many bytes of events.
const NESTED_BYTES_MAX: usize = 128 << 10;

/// After this much work, about 50 ms, further events are left out.
const WORK_MAX: u64 = 50_000_000;

/// What the sampled events have under one name.
#[derive(Debug, Default)]
pub struct Field {
    /// `json` or `logfmt`.
    pub parsers: BTreeSet<&'static str>,
    /// The starts of its different values, as far as they had room.
    pub values: BTreeSet<String>,
    /// Whether a selector can ask for it.
    pub is_label: bool,
    pub(super) is_metadata: bool,
    /// Whether the query's own stages give it.
    pub(super) is_in_result: bool,
}

impl Field {
    /// Loki's name for the type of all its values.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        let all = |test: &dyn Fn(&[u8]) -> bool| self.values.iter().all(|value| test(value.as_bytes()));
        if all(&|value| matches!(Number::parse(value), Some(Number::Integer(_)))) {
            return "int";
        }
        if all(&|value| matches!(value, b"true" | b"false")) {
            return "boolean";
        }
        let units = [(Unit::None, "float"), (Unit::Duration, "duration"), (Unit::Bytes, "bytes")];
        units
            .into_iter()
            .find(|(unit, _)| all(&|value| unit.parse(value).is_some()))
            .map_or("string", |(_, name)| name)
    }
}

/// What a sample has to show for a query that has a result. From then on, only a field that a shipper's has renamed can tell more.
#[derive(Debug)]
struct Sufficient {
    /// The names that the query's stages have to give, and for each whether it has to be a label.
    names: Vec<(String, bool)>,
    /// The same names with the suffix, and the query as far as it gives those.
    renamed: Vec<String>,
    matcher: Matcher,
}

/// A sample while its events are added.
#[derive(Debug)]
pub struct FieldSample {
    /// By name.
    pub fields: BTreeMap<String, Field>,
    pub(super) events: usize,
    pub(super) has_pushed: bool,
    /// The line fields of the events' streams.
    pub(super) line_fields: Vec<LineField>,
    /// The first stream that has OpenTelemetry's events and no line field.
    pub(super) otlp_stream: Option<String>,
    settings: Option<Arc<SettingsTable>>,
    /// Names that `| json` lacks: with their path if they are in an array, or with the field whose string has them.
    pub(super) in_arrays: BTreeMap<String, String>,
    pub(super) in_strings: BTreeMap<String, String>,
    /// The paths with letters outside ASCII, by the name that `| json` gives them.
    pub(super) foreign_paths: BTreeMap<String, BTreeSet<String>>,
    /// None if all fields count.
    sufficient: Option<Box<Sufficient>>,
    /// The query, `| json` and `| logfmt`.
    matchers: [Matcher; 3],
    values_bytes: usize,
    events_bytes: usize,
}

impl FieldSample {
    /// A larger event is left out.
    pub const EVENT_BYTES_MAX: usize = 64 << 10;

    /// About the most memory that a sample takes.
    pub const BYTES_MAX: usize = 2 << 20;

    /// An empty sample of what a query gives, and what a parser would.
    #[must_use]
    pub fn new(query: &LogQuery) -> Self {
        let parser = |format| query.on_same_lines(vec![Stage::Extract(format)]).matcher();
        let (fields, in_arrays, in_strings) = Default::default();
        Self {
            fields,
            events: 0,
            has_pushed: false,
            line_fields: Vec::new(),
            otlp_stream: None,
            settings: query.settings.clone(),
            in_arrays,
            in_strings,
            foreign_paths: BTreeMap::new(),
            sufficient: None,
            matchers: [query.matcher(), parser(Format::Json), parser(Format::Logfmt)],
            values_bytes: 0,
            events_bytes: 0,
        }
    }

    /// As [`FieldSample::new`], for a query that has a result: see [`Sufficient::names`].
    pub(super) fn until_given(query: &LogQuery, names: Vec<(String, bool)>) -> Self {
        let renamed = Vec::from_iter(names.iter().map(|(name, _)| format!("{name}{EXTRACTED}")));
        let matcher = Matcher::new(query, &Output::Only(renamed.clone()));
        Self { sufficient: Some(Box::new(Sufficient { names, renamed, matcher })), ..Self::new(query) }
    }

    fn all_matchers(&mut self) -> impl Iterator<Item = &mut Matcher> {
        self.matchers.iter_mut().chain(self.sufficient.as_mut().map(|sufficient| &mut sufficient.matcher))
    }

    /// Adds events, and says whether more are of use.
    pub fn add<'a>(&mut self, events: impl Iterator<Item = Event<'a>>) -> bool {
        let wants_more = events.filter(|event| event.line.len() <= Self::EVENT_BYTES_MAX).all(|event| {
            self.add_event(&event);
            self.all_matchers().map(|matcher| matcher.work()).sum::<u64>() < WORK_MAX
        });
        self.all_matchers().for_each(Matcher::end_step);
        wants_more
    }

    /// Whether it has events, and all of their names.
    #[must_use]
    pub fn is_telling(&self) -> bool {
        self.events > 0 && self.fields.len() < FIELDS_MAX
    }

    fn note_shipper(&mut self, event: &Event<'_>) {
        match self.settings.as_ref().and_then(|settings| LineField::of(settings.of(event.stream)?.1)) {
            Some(field) if !self.line_fields.contains(&field) => self.line_fields.push(field),
            None if self.otlp_stream.is_none() && is_otlp(event.line) => {
                self.otlp_stream = Some(event.stream.to_owned())
            }
            _ => {}
        }
    }

    /// Whether an event can add nothing that the advice would show.
    fn is_needless(&mut self, event: &Event<'_>) -> bool {
        let Self { sufficient: Some(sufficient), fields, line_fields, events: 1.., .. } = self else {
            return false;
        };
        let Sufficient { names, renamed, matcher } = &mut **sufficient;
        let is_given = |(name, is_label): &(String, bool)| {
            fields.get(name).is_some_and(|field| field.is_in_result && (field.is_label || !is_label))
        };
        if !names.iter().all(is_given) {
            return false;
        }
        let is_plain = line_fields.is_empty() && Pushed::of(event.line).is_none() && !is_otlp(event.line);
        is_plain
            || !renamed.iter().any(|name| fields.contains_key(name))
                && matcher
                    .fields_of_match(event)
                    .is_ok_and(|own| renamed.iter().all(|name| own.get(name).is_empty()))
    }

    fn add_event(&mut self, event: &Event<'_>) {
        self.note_shipper(event);
        if self.is_needless(event) {
            return;
        }
        // Without a line field, `| json` gives an OpenTelemetry event's labels again, as fields.
        for (name, value) in LabelSet::of(event.line).unwrap_or_default().decode() {
            self.note(name, &value).into_iter().for_each(|field| field.is_label = true);
        }
        let [query, json, logfmt] = &mut self.matchers;
        let (Ok(result), Ok(of_json)) = (query.labels(event), json.labels_by_origin(event)) else { return };
        self.events += 1;
        self.events_bytes += event.line.len();
        self.has_pushed |= Pushed::of(event.line).is_some();
        let line = json.line(event);
        let tree =
            (self.events_bytes <= NESTED_BYTES_MAX).then(|| serde_json::from_slice(line).ok()).flatten();
        let (parser, labels) = match line.trim_ascii_start() {
            [b'{', ..] => ("json", of_json),
            _ => ("logfmt", logfmt.labels_by_origin(event).unwrap_or_default()),
        };
        for (origin, (name, value)) in labels {
            if self.events_bytes <= NESTED_BYTES_MAX && value.starts_with('{') {
                self.add_string(&name, &Event { line: value.as_bytes(), ..*event });
            }
            if let Some(field) = self.note(name, &value) {
                field.is_label |= origin == Origin::Selector;
                field.is_metadata |= origin == Origin::Metadata;
                field.parsers.extend((origin == Origin::Parsed).then_some(parser));
            }
        }
        for (name, value) in result {
            if let Some(field) = self.note(name, &value) {
                field.is_in_result = true;
            }
        }
        let tree: Value = tree.unwrap_or_default();
        self.add_arrays(&tree, "", "");
        self.add_foreign_paths(&tree, "");
    }

    fn add_foreign_paths(&mut self, value: &Value, path: &str) {
        match value {
            _ if path.len() > NAME_BYTES_MAX || self.foreign_paths.len() == FIELDS_MAX => {}
            Value::Object(members) => {
                for (key, inner) in members.iter().filter(|(key, _)| !key.contains(['.', '[', ']', '"'])) {
                    self.add_foreign_paths(inner, &format!("{path}.{key}"));
                }
            }
            _ if !path.is_ascii() => {
                let name =
                    path[1..].chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
                self.foreign_paths.entry(name).or_default().insert(path[1..].to_owned());
            }
            _ => {}
        }
    }

    fn note(&mut self, name: String, value: &str) -> Option<&mut Field> {
        if is_reserved(name.as_bytes()) || self.fields.len() == FIELDS_MAX && !self.fields.contains_key(&name)
        {
            return None;
        }
        let (field, value) =
            (self.fields.entry(name).or_default(), &value[..value.floor_char_boundary(VALUE_BYTES_MAX)]);
        if (self.values_bytes < VALUES_BYTES_MAX || field.values.is_empty()) && !field.values.contains(value)
        {
            self.values_bytes += value.len() + 2 * size_of::<String>();
            field.values.insert(value.to_owned());
        }
        Some(field)
    }

    fn add_string(&mut self, outer: &str, inner: &Event<'_>) {
        let names = self.matchers[1].labels(inner).unwrap_or_default().into_iter().map(|(name, _)| name);
        let names =
            names.flat_map(|name| [format!("{outer}_{name}"), name]).take(FIELDS_MAX - self.in_strings.len());
        self.in_strings.extend(names.map(|name| (name, outer.to_owned())));
    }

    fn add_arrays(&mut self, value: &Value, name: &str, path: &str) {
        if path.len() > NAME_BYTES_MAX || self.in_arrays.len() == FIELDS_MAX {
            return;
        }
        match value {
            Value::Object(members) => {
                for (key, inner) in members.iter().filter(|(key, _)| is_name(key)) {
                    self.add_arrays(inner, &format!("{name}_{key}"), &format!("{path}.{key}"));
                }
            }
            Value::Array(items) => {
                items.iter().take(4).for_each(|item| self.add_arrays(item, name, &format!("{path}[*]")))
            }
            _ if path.starts_with('.') && path.contains('[') => {
                drop(self.in_arrays.insert(name[1..].to_owned(), path[1..].to_owned()))
            }
            _ => {}
        }
    }
}
