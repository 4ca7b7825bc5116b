//! Which members of an event a query can see, so that a [table](crate::table) may leave the others out. Seeing too much only costs
//! time.
//!
//! Members and paths are compared by the names that `| json` would give them. That covers all ways to `a_b`: the keys `a_b` and
//! `a.b`, and `b` within `a`.

use super::{
    Clock, FieldPath, LogQuery, Matcher, Prefilter, Selector, SettingsTable, View,
    fields::{BODY, DETECTED_LEVEL, EXTRACTED, Part, is_name, is_otlp_label, push_attributes, push_shared},
    label_set::{SERVICE_LABELS, SERVICE_NAME},
    log::{Format, LineFilter, Needle, SENDER, SEQ, Stage, is_reserved},
    pushed::Pairs,
};

/// The member that has all of an OpenTelemetry event.
const RESOURCE_LOGS: &str = "resourceLogs";

/// How much of a member is seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sight {
    Nothing,
    /// Perhaps some of the members of its object.
    Part,
    All,
}

/// What a query reads of events. The default is what a selector reads.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Sorted.
    names: Vec<String>,
    /// Whether the names are also those of a pushed line's members.
    reads_line: bool,
    /// Whether a time field is read. Many paths stand for the times of an OpenTelemetry record.
    reads_time: bool,
    /// The members within which names begin anew.
    line_fields: Vec<String>,
    /// The labels that the selector reads. None if any label may matter.
    selected: Option<Vec<String>>,
    /// Whether plain values are holes: see [`row_plan`](super::row_plan).
    has_holes: bool,
    /// What templates may read. A marker would get lost in their texts, so those values are no holes.
    formatted: Option<Box<Seen>>,
    /// Whether the line is read as text. Only a push then has members that can be left out.
    needs_pushes: bool,
}

/// Appends a key as `| json` does.
fn push_key(name: &mut String, key: &str) {
    if name.is_empty() && key.starts_with(|first: char| first.is_ascii_digit()) {
        name.push('_');
    }
    if key.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return name.push_str(key);
    }
    name.extend(key.chars().map(|it| if it.is_ascii_alphanumeric() { it } else { '_' }));
}

/// The name of a path, up to its first array.
fn name_of(path: &FieldPath) -> String {
    let mut name = String::new();
    push_key(&mut name, &Vec::from_iter(path.keys_from(0).map(String::from_utf8_lossy)).join("_"));
    name
}

fn sorted(names: impl Iterator<Item = String>) -> Vec<String> {
    std::collections::BTreeSet::from_iter(names).into_iter().collect()
}

impl Seen {
    /// The fields that some stages read, and the names that are read after them.
    fn new(stages: &[Stage], output: &[String], settings: Option<&SettingsTable>) -> Self {
        let paths = stages.iter().flat_map(|stage| match stage {
            Stage::Extract(Format::JsonPaths { paths, .. }) => &paths[..],
            _ => &[],
        });
        let read = stages.iter().flat_map(Stage::reads).map(str::to_owned);
        let reads_line = stages.iter().any(|stage| matches!(stage, Stage::Extract(_) | Stage::Unpack));
        let settings = settings.filter(|_| reads_line).into_iter().flat_map(|table| table.0.values());
        let line_fields = settings.filter_map(|settings| FieldPath::parse(settings.line_field.as_ref()?));
        Self {
            names: sorted(read.chain(output.iter().cloned()).chain(paths.map(name_of))),
            reads_line,
            reads_time: false,
            line_fields: sorted(line_fields.map(|path| name_of(&path))),
            selected: None,
            ..Self::default()
        }
    }

    /// The same, and this name.
    fn with_name(mut self, name: String) -> Self {
        if let Err(at) = self.names.binary_search(&name) {
            self.names.insert(at, name);
        }
        self
    }

    /// The same, with holes where they are exact. Whether a field takes a name with the suffix can depend on the field's value.
    pub(super) fn with_holes(self) -> Self {
        Self { has_holes: !self.names.iter().any(|name| name.ends_with(EXTRACTED)), ..self }
    }

    #[cfg(test)]
    pub(crate) fn without_holes(self) -> Self {
        Self { has_holes: false, ..self }
    }

    pub(crate) const fn has_holes(&self) -> bool {
        self.has_holes
    }

    pub(crate) fn formatted(&self) -> Option<&Self> {
        self.formatted.as_deref()
    }

    pub(crate) const fn needs_pushes(&self) -> bool {
        self.needs_pushes
    }

    /// Whether the query may read any label of a push. `service_name` can come from many.
    pub(crate) fn has_all_labels(&self) -> bool {
        self.has_label(SERVICE_NAME) || self.sight_of("labels") != Sight::Nothing
    }

    /// Whether the query may read this label.
    fn has_label(&self, label: &str) -> bool {
        self.selected.as_ref().is_none_or(|selected| selected.iter().any(|name| name == label))
            || self.sight_of(label) != Sight::Nothing
    }

    /// Replaces `out` with a resource, a scope or a list of attributes, without the attributes that give neither a field nor a label
    /// that is read.
    pub(crate) fn write_attributes(&self, part: Part, value: &[u8], out: &mut Vec<u8>) {
        let (has_service, mut name) = (self.has_label(SERVICE_NAME), String::new());
        let is_kept = |key: &[u8]| {
            let Some(key) = str::from_utf8(key).ok().filter(|key| !key.contains('\\')) else { return true };
            self.sight(None, key, false, &mut name) != Sight::Nothing
                || (self.has_label(&name) || has_service && SERVICE_LABELS.contains(&name.as_str()))
                    && is_otlp_label(&name)
        };
        out.clear();
        let written = match part {
            Part::Shared => push_shared(value, self.sight_of("scope") != Sight::Nothing, is_kept, out),
            _ => push_attributes(value, is_kept, out),
        };
        if written.is_none() {
            value.clone_into(out);
        }
    }

    /// Replaces `out` with the object of a push's labels, without those that can neither be read nor rename a field that is read.
    pub(crate) fn write_labels(&self, object: &[u8], out: &mut Vec<u8>) {
        let is_seen = |name: &str| {
            !is_name(name)
                || is_reserved(name.trim_end_matches(EXTRACTED).as_bytes())
                || self.sight_of(name) != Sight::Nothing
                || self.selected.iter().flatten().any(|selected| selected == name)
        };
        out.clear();
        out.push(b'{');
        for (name, value) in Pairs(object.get(1..).unwrap_or_default()) {
            if str::from_utf8(name).ok().is_none_or(is_seen) {
                let start: &[u8] = if out.len() == 1 { b"\"" } else { b",\"" };
                [start, name, b"\":\"", value, b"\""]
                    .into_iter()
                    .for_each(|part| out.extend_from_slice(part));
            }
        }
        out.push(b'}');
    }

    /// Also the time field of a stream. None if the time can be anywhere in the event.
    #[must_use]
    pub fn with_time_of(mut self, clock: &Clock, stream: &str) -> Option<Self> {
        if let Some(field) = clock.field_of(stream) {
            self = self.with_name(name_of(field.path()?));
            (self.reads_line, self.reads_time) = (true, true);
        }
        Some(self)
    }

    /// The sight of a member, whose name replaces `name`. `parent` is the name of the member that it lies in.
    pub(crate) fn sight(&self, parent: Option<&str>, key: &str, is_pushed: bool, name: &mut String) -> Sight {
        name.clear();
        name.extend(parent.into_iter().flat_map(|parent| [parent, "_"]));
        push_key(name, key);
        // OpenTelemetry's arrays can give any name.
        if key == RESOURCE_LOGS {
            return Sight::All;
        }
        let of_push = ["metadata"].into_iter().chain(self.reads_line.then_some("line")).filter(|_| is_pushed);
        let roots = of_push.chain(self.line_fields.iter().map(String::as_str).filter(|_| !is_pushed));
        roots.map(|root| self.sight_from(root, name)).fold(self.sight_of(name), Sight::max)
    }

    /// True only if no member of a plain event is seen whose key begins with this byte. That is quicker to tell than its sight.
    #[inline]
    pub(crate) fn ignores_initial(&self, initial: u8) -> bool {
        let mut names = self.names.iter().chain(&self.line_fields).map(String::as_bytes);
        initial.is_ascii_alphabetic()
            && initial != RESOURCE_LOGS.as_bytes()[0]
            && names.all(|name| name.first() != Some(&initial))
    }

    /// Whether a path leads into the lists of an OpenTelemetry event, and so may read any part of it.
    pub(crate) fn has_whole_records(&self) -> bool {
        self.sight_of(RESOURCE_LOGS) != Sight::Nothing
            || self.line_fields.iter().any(|field| field.starts_with(RESOURCE_LOGS))
    }

    /// As [`Seen::sight`], for a part of an OpenTelemetry event that has this key.
    pub(crate) fn sight_of_part(&self, part: Part, key: &str, name: &mut String) -> Sight {
        match part {
            Part::Resources if self.has_whole_records() => Sight::All,
            Part::Resources | Part::Scopes | Part::Records | Part::Shared | Part::Attributes => Sight::Part,
            Part::Attribute => self.sight(None, key, false, name),
            Part::Body | Part::BodyText | Part::BodyMap | Part::BodyPairs => {
                self.sight(None, BODY, false, name)
            }
            Part::BodyMember => self.sight(Some(BODY), key, false, name),
            Part::Field(field) => self.sight_of(field),
            Part::Time if self.reads_time => Sight::All,
            Part::Time | Part::Ignored => Sight::Nothing,
            Part::Other => Sight::All,
        }
    }

    /// The sight of a name, where names begin anew within the member `root`.
    fn sight_from(&self, root: &str, name: &str) -> Sight {
        match name.strip_prefix(root).filter(|rest| rest.starts_with('_')) {
            // No name begins with a digit.
            Some(rest) if rest[1..].starts_with(|first: char| first.is_ascii_digit()) => self.sight_of(rest),
            Some(rest) => self.sight_of(&rest[1..]),
            None if self.names.is_empty() => Sight::Nothing,
            None => match root.strip_prefix(name).map(str::as_bytes) {
                Some([] | [b'_', ..]) => Sight::Part,
                _ => Sight::Nothing,
            },
        }
    }

    fn sight_of(&self, name: &str) -> Sight {
        let longer = &self.names[self.names.partition_point(|own| own.as_str() < name)..];
        let sights = longer.iter().map_while(|own| own.strip_prefix(name)).map(|rest| match rest {
            _ if rest.trim_start_matches(EXTRACTED).is_empty() => Sight::All,
            _ if rest.starts_with('_') => Sight::Part,
            _ => Sight::Nothing,
        });
        sights.max().unwrap_or(Sight::Nothing)
    }
}

/// Whether a stage reads no more of an event than members of JSON.
const fn reads_only_fields(stage: &Stage) -> bool {
    matches!(
        stage,
        Stage::Extract(Format::Json | Format::JsonPaths { .. })
            | Stage::Filter(_)
            | Stage::Drop(_)
            | Stage::Keep(_)
            | Stage::Rename { .. }
    )
}

/// Whether stages read the event's own line as text. Those behind a `line_format` see only the line that it has made.
pub(super) fn reads_text(stages: &[Stage]) -> bool {
    for stage in stages {
        match stage {
            Stage::LineFormat(template) => return template.reads_line(),
            Stage::Set(_, template) if !template.reads_line() => {}
            _ if reads_only_fields(stage) => {}
            _ => return true,
        }
    }
    false
}

/// Conditions that every match of a query meets, and that a table can test without decoding its events.
#[derive(Debug)]
pub(crate) struct TableTests {
    /// The selector alone.
    pub labels: Option<Matcher>,
    /// The first stages, which read only what is `seen`, and a literal that those members have.
    pub fields: Option<Matcher>,
    pub seen: Seen,
    pub field_literal: Option<Prefilter>,
    /// A literal that may be anywhere.
    pub literal: Option<Prefilter>,
    /// None without line filters, or if one requires no literal.
    pub lines: Option<LineTests>,
    pub has_line_filters: bool,
}

/// The line filters of a query.
#[derive(Debug)]
pub(crate) struct LineTests {
    pub filters: Vec<LineTest>,
    /// Runs all of them, and nothing else.
    pub matcher: Matcher,
}

/// What the columns of a table can tell of one line filter.
#[derive(Debug)]
pub(crate) struct LineTest {
    pub is_negated: bool,
    /// An event in which this finds nothing has none of the filter's texts.
    pub literal: Prefilter,
    /// Whether the line of a push is the stored event.
    pub sees_stored_push: bool,
    needles: Vec<Needle>,
}

impl LineTests {
    fn of(query: &LogQuery) -> Option<Self> {
        let with = |line_filters| LogQuery {
            stages: Vec::new(),
            selector: Selector::all(),
            line_filters,
            ..query.clone()
        };
        let test = |LineFilter { any_of, is_negated }: &LineFilter| {
            let required = with(vec![LineFilter { any_of: any_of.clone(), is_negated: false }]).required();
            Some(LineTest {
                is_negated: *is_negated,
                literal: Prefilter::of(&required.between_punctuation())?,
                sees_stored_push: query.view == View::Stored,
                needles: any_of.clone(),
            })
        };
        let filters = query.line_filters.iter().map(test).collect::<Option<Vec<_>>>()?;
        (!filters.is_empty()).then(|| Self { filters, matcher: with(query.line_filters.clone()).matcher() })
    }

    /// Whether the filters are certain to see the stored bytes of some events.
    pub fn sees_stored_line(&self, has_pushes: bool) -> bool {
        let query = self.matcher.query();
        query.view == View::Stored || !has_pushes && query.line_settings().is_none()
    }
}

impl LineTest {
    /// Whether a part of a line has one of the filter's texts as it stands.
    pub fn is_in(&self, part: &[u8]) -> bool {
        self.needles
            .iter()
            .any(|needle| matches!(needle, Needle::Text(finder, _) if finder.find(part).is_some()))
    }
}

impl Matcher {
    /// What it reads after its line filters, if only these labels are read of a match. None if it needs whole events.
    pub(super) fn seen(&self, output: &[String]) -> Option<Seen> {
        let query = self.query();
        let selected = Some(query.selector.0.iter().map(|(name, _)| name.clone()).collect());
        let (stages, settings) = (&query.stages, query.line_settings());
        (!self.detects_level()).then_some(())?;
        let seen = Seen { selected, ..Seen::new(stages, output, settings) };
        if self.plan().reads_text {
            // With a literal, a scan of the decoded block parses only the events that have it.
            let parses_all = query.line_filters.is_empty() && Prefilter::of(&query.required()).is_none();
            return (query.view == View::Line && parses_all)
                .then(|| Seen { needs_pushes: true, ..seen.with_name("line".to_owned()) });
        }
        let has_templates = stages.iter().any(|stage| matches!(stage, Stage::Set(..) | Stage::LineFormat(_)));
        let formatted = has_templates.then(|| {
            // A path or a new name can lead any of their values to a template.
            let moving = stages.iter().filter(|stage| !matches!(stage, Stage::Filter(_)));
            Box::new(Seen::new(&Vec::from_iter(moving.cloned()), &[], settings))
        });
        Some(Seen { formatted, ..seen })
    }

    pub(crate) fn table_tests(&self) -> TableTests {
        let query = self.query();
        let is_by_group = |stage: &&Stage| {
            let is_by_row = |name: &&str| [SEQ, SENDER, DETECTED_LEVEL].contains(name);
            reads_only_fields(stage) && !stage.reads().iter().any(is_by_row)
        };
        let stages = Vec::from_iter(query.stages.iter().take_while(is_by_group).cloned());
        let has_more = !query.line_filters.is_empty() || stages.len() < query.stages.len();
        let has_filter = stages.iter().any(|stage| matches!(stage, Stage::Filter(_)));
        let selector =
            Selector(query.selector.0.iter().filter(|(name, _)| name != SENDER).cloned().collect());
        let of_labels = selector.has_labels().then(|| LogQuery::new(selector).with_view(View::Stored));
        let of_fields =
            LogQuery { stages, selector: Selector::all(), line_filters: Vec::new(), ..query.clone() };
        let literal_of = |query: &LogQuery| Prefilter::of(&query.required().between_punctuation());
        TableTests {
            labels: of_labels.map(|query| query.matcher()),
            fields: has_filter.then(|| of_fields.matcher()),
            seen: Seen::new(&of_fields.stages, &[], query.line_settings()),
            field_literal: literal_of(&of_fields),
            literal: has_more.then(|| literal_of(query)).flatten(),
            lines: LineTests::of(query),
            has_line_filters: !query.line_filters.is_empty(),
        }
    }
}
