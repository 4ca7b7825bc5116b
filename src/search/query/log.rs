//! A log query as the parser leaves it: a selector, filters on the line, and stages that work on labels.

use std::sync::Arc;

use memchr::memmem::Finder;
use types::error::Result;

use super::{
    Parsed, Selector, SettingsTable, View,
    address::Addresses,
    escapes::Alphabet,
    fields::{Path, Shape},
    number::{Comparison, Number, Unit},
    parser::Parser,
    pattern::Pattern,
    template::Template,
    work::Excess,
};

pub(super) const STREAM: &str = "stream";
pub(super) const SEQ: &str = "seq";
pub(super) const SENDER: &str = "sender";
pub(super) const ERROR: &str = "__error__";

/// Whether the ledger sets this label. No field of a line can have such a name.
pub(super) fn is_reserved(name: &[u8]) -> bool {
    [STREAM, SEQ, SENDER, ERROR].iter().any(|reserved| reserved.as_bytes() == name)
}

pub(super) fn has(names: &[String], name: &[u8]) -> bool {
    names.iter().any(|known| known.as_bytes() == name)
}

/// A query for events.
#[derive(Clone, Debug)]
pub struct LogQuery {
    pub(super) selector: Selector,
    pub(super) view: View,
    /// None unless a stream of the selector may have a line field.
    pub(super) settings: Option<Arc<SettingsTable>>,
    /// The filters before any stage that changes the line. They run first.
    pub(super) line_filters: Vec<LineFilter>,
    pub(super) stages: Vec<Stage>,
}

impl LogQuery {
    /// Parses a log query.
    ///
    /// # Errors
    /// As [`Query::parse`](super::Query::parse), and for a metric query.
    pub fn parse(text: &str) -> Result<Self> {
        Parser::parse(text, Parser::log_query_only)
    }

    /// All events of some streams.
    #[must_use]
    pub const fn new(selector: Selector) -> Self {
        Self { selector, view: View::Stored, settings: None, line_filters: Vec::new(), stages: Vec::new() }
    }

    /// The query in another view than [`View::Stored`].
    #[must_use]
    pub const fn with_view(mut self, view: View) -> Self {
        self.view = view;
        self
    }

    /// The query with the line fields of these settings, which count in [`View::Line`].
    #[must_use]
    pub fn with_settings(mut self, settings: &Arc<SettingsTable>) -> Self {
        self.set_settings(settings);
        self
    }

    pub(super) fn set_settings(&mut self, settings: &Arc<SettingsTable>) {
        self.settings = settings.has_lines_for(&self.selector).then(|| Arc::clone(settings));
    }

    /// The settings, if the query may see a line field.
    pub(super) fn line_settings(&self) -> Option<&SettingsTable> {
        self.settings.as_deref().filter(|_| self.view == View::Line)
    }

    /// Other stages on the lines of the same events, whatever their labels.
    pub(super) fn on_same_lines(&self, stages: Vec<Stage>) -> Self {
        Self { stages, settings: self.settings.clone(), ..Self::new(Selector::all()) }.with_view(View::Line)
    }

    /// What the query sees of a pushed entry.
    #[must_use]
    pub const fn view(&self) -> View {
        self.view
    }

    /// Adds `|= text`.
    #[must_use]
    pub fn containing(mut self, text: &[u8]) -> Self {
        if !text.is_empty() {
            self.line_filters.push(LineFilter { any_of: vec![Needle::text(text)], is_negated: false });
        }
        self
    }

    /// The streams to search.
    #[must_use]
    pub const fn selector(&self) -> &Selector {
        &self.selector
    }

    /// Whether anything works on labels.
    #[must_use]
    pub const fn has_stages(&self) -> bool {
        !self.stages.is_empty()
    }

    /// Whether another [`View`] may give other events.
    #[must_use]
    pub fn depends_on_view(&self) -> bool {
        let reads_event = |stage: &Stage| match stage {
            Stage::Filter(filter) => filter.names().iter().any(|name| ![STREAM, SEQ, SENDER].contains(name)),
            other => matches!(other, Stage::Line(_)),
        };
        !self.line_filters.is_empty() || self.stages.iter().any(reads_event)
    }

    /// Whether a filter reads [`Event::sender`](super::Event::sender).
    #[must_use]
    pub fn uses_sender(&self) -> bool {
        self.selector.uses_sender() || self.stages.iter().any(|stage| stage.reads().contains(&SENDER))
    }

    /// The name of the first stage that shortens what a search shows.
    #[must_use]
    pub fn trimming_stage(&self) -> Option<&'static str> {
        self.stages.iter().find_map(|stage| match stage {
            Stage::LineFormat(_) => Some("line_format"),
            Stage::Keep(_) => Some("keep"),
            Stage::Drop(_) => Some("drop"),
            _ => None,
        })
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        let of_lines = self.line_filters.iter().flat_map(LineFilter::patterns);
        let of_labels = self.stages.iter().flat_map(|stage| match stage {
            Stage::Filter(filter) => filter.patterns(),
            Stage::Line(filter) => filter.patterns().collect(),
            Stage::Extract(Format::Groups(pattern)) => vec![pattern],
            _ => Vec::new(),
        });
        self.selector.patterns().chain(of_lines).chain(of_labels)
    }
}

impl Parsed for LogQuery {
    fn pattern_bytes(&self) -> usize {
        self.patterns().map(Pattern::memory_bytes).sum()
    }
}

#[derive(Clone, Debug)]
pub(super) struct LineFilter {
    pub any_of: Vec<Needle>,
    pub is_negated: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Needle {
    Text(Arc<Finder<'static>>, Alphabet),
    Pattern(Pattern),
    Address(Addresses),
}

impl LineFilter {
    fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.any_of
            .iter()
            .filter_map(|needle| if let Needle::Pattern(pattern) = needle { Some(pattern) } else { None })
    }
}

impl Needle {
    pub fn text(text: &[u8]) -> Self {
        let mut alphabet = Alphabet::default();
        alphabet.add(text);
        Self::Text(Arc::new(Finder::new(text).into_owned()), alphabet)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Stage {
    Extract(Format),
    Filter(LabelFilter),
    Drop(Vec<String>),
    Keep(Vec<String>),
    /// A filter on a line that a stage has changed.
    Line(LineFilter),
    LineFormat(Template),
    Decolorize,
    Unpack,
    /// `label_format name="template"`.
    Set(String, Template),
    /// `label_format new=old`.
    Rename {
        new: String,
        old: String,
    },
}

impl Stage {
    pub const fn changes_line(&self) -> bool {
        matches!(self, Self::LineFormat(_) | Self::Decolorize | Self::Unpack)
    }

    /// The labels whose values it needs.
    pub fn reads(&self) -> Vec<&str> {
        match self {
            Self::Filter(filter) => filter.names(),
            Self::LineFormat(template) | Self::Set(_, template) => template.names().collect(),
            Self::Rename { old, .. } => vec![old],
            _ => Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Format {
    Json,
    JsonPaths {
        names: Vec<String>,
        paths: Vec<Path>,
    },
    Logfmt,
    /// `| pattern`.
    Shape(Shape),
    /// `| regexp`.
    Groups(Pattern),
}

#[derive(Clone, Debug)]
pub(super) enum LabelFilter {
    Text(String, TextTest),
    Number(String, Comparison, Number, Unit),
    And(Vec<LabelFilter>),
    Or(Vec<LabelFilter>),
}

impl LabelFilter {
    pub fn names(&self) -> Vec<&str> {
        self.conditions().into_iter().map(|(name, _)| name).collect()
    }

    /// The name in each condition, and its test unless it compares numbers.
    pub fn conditions(&self) -> Vec<(&str, Option<&TextTest>)> {
        match self {
            Self::Text(name, test) => vec![(name, Some(test))],
            Self::Number(name, ..) => vec![(name, None)],
            Self::And(parts) | Self::Or(parts) => parts.iter().flat_map(Self::conditions).collect(),
        }
    }

    fn patterns(&self) -> Vec<&Pattern> {
        self.conditions().into_iter().filter_map(|(_, test)| test?.pattern()).collect()
    }
}

/// `=`, `!=`, `=~` or `!~` on a whole value.
#[derive(Clone, Debug)]
pub(super) struct TextTest {
    pub expected: Expected,
    pub is_negated: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Expected {
    Text(String),
    Pattern(Pattern),
    Address(Addresses),
}

impl TextTest {
    /// `is_match` runs a pattern on the value.
    pub fn passes(
        &self,
        value: &[u8],
        is_match: impl FnOnce(&Pattern) -> Result<bool, Excess>,
    ) -> Result<bool, Excess> {
        let is_match = match &self.expected {
            Expected::Text(text) => text.as_bytes() == value,
            Expected::Pattern(pattern) => is_match(pattern)?,
            // As in Loki, a missing field passes neither `=` nor `!=`.
            Expected::Address(_) if value.is_empty() => return Ok(false),
            Expected::Address(addresses) => addresses.is_in(value),
        };
        Ok(is_match != self.is_negated)
    }

    /// The value in `="value"`.
    pub fn equal_to(&self) -> Option<&str> {
        match &self.expected {
            Expected::Text(value) if !self.is_negated => Some(value),
            _ => None,
        }
    }

    /// The values that it spells out, as in `"a"` or the pattern `a|b`.
    pub fn whole_values(&self) -> Vec<String> {
        match &self.expected {
            Expected::Text(value) => vec![value.clone()],
            Expected::Pattern(pattern) => pattern.required().whole_values(),
            Expected::Address(_) => Vec::new(),
        }
    }

    pub const fn pattern(&self) -> Option<&Pattern> {
        if let Expected::Pattern(pattern) = &self.expected { Some(pattern) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_that_only_seem_to_hide_fields_are_found() {
        for (stages, found) in [
            (r#"| json |line_format"{{.a}}""#, Some("line_format")),
            (r#"|= "\"" | json | drop card"#, Some("drop")),
            ("|= `\\` | json |\n keep a", Some("keep")),
            (r#"|= "| drop a" |= `| keep a` | json | drop = "a" | dropped>1"#, None),
        ] {
            let query = LogQuery::parse(&format!("{{stream=\"a\"}} {stages}")).unwrap();
            assert_eq!(query.trimming_stage(), found, "{stages}");
        }
    }
}
