//! A log query as the parser leaves it: a selector, filters on the line, and stages that work on labels.

use std::{cmp::Ordering, sync::Arc};

use memchr::memmem::Finder;

use super::{
    Parsed, escapes::Alphabet, fields::Path, parser::Parser, pattern::Pattern, refusal, work::Excess,
};
use crate::error::Result;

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

/// Chooses streams: `{stream=~"audit-.*"}`.
#[derive(Clone, Debug)]
pub struct Selector(pub(super) Vec<(String, TextTest)>);

impl Selector {
    /// Parses a selector and nothing else.
    ///
    /// # Errors
    /// As [`Query::parse`](super::Query::parse).
    pub fn parse(text: &str) -> Result<Self> {
        Parser::parse(text, Parser::selector)
    }

    /// `{}`: every stream.
    #[must_use]
    pub const fn all() -> Self {
        Self(Vec::new())
    }

    /// Whether the stream is chosen. Labels other than `stream` are empty.
    ///
    /// # Errors
    /// [`Code::Malformed`](crate::error::Code::Malformed) if the streams since the last [`end_step`](Self::end_step) have
    /// taken too much work.
    pub fn matches(&self, stream: &str) -> Result<bool> {
        let costly = |_| refusal("the selector takes too much work: simplify its regular expressions");
        for (name, test) in &self.0 {
            let value = if name == STREAM { stream.as_bytes() } else { b"" };
            if !test.passes(value, |pattern| pattern.matches_name(value)).map_err(costly)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Frees the memory that matching has taken beyond [`Parsed::memory_bytes`].
    pub fn end_step(&self) {
        self.patterns().for_each(Pattern::end_step);
    }

    fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.0.iter().filter_map(|(_, test)| test.pattern())
    }

    /// The name in `stream="name"`. No other stream matches; [`matches`](Self::matches) says whether this one does.
    #[must_use]
    pub fn only_stream(&self) -> Option<&str> {
        self.0.iter().find_map(|(name, test)| match &test.expected {
            Expected::Text(stream) if name == STREAM && !test.is_negated => Some(stream.as_str()),
            _ => None,
        })
    }
}

impl Parsed for Selector {
    fn pattern_bytes(&self) -> usize {
        self.patterns().map(Pattern::memory_bytes).sum()
    }
}

/// A query for events.
#[derive(Clone, Debug)]
pub struct LogQuery {
    pub(super) selector: Selector,
    /// No stage changes the line, so these run first, wherever they were written.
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
        Self { selector, line_filters: Vec::new(), stages: Vec::new() }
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

    /// Whether a filter reads [`Event::sender`](super::Event::sender).
    #[must_use]
    pub fn uses_sender(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| matches!(stage, Stage::Filter(filter) if filter.names().contains(&SENDER)))
    }

    pub(super) fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        let needles = self.line_filters.iter().flat_map(|filter| &filter.any_of);
        let of_lines = needles.filter_map(|needle| match needle {
            Needle::Pattern(pattern) => Some(pattern),
            Needle::Text(..) => None,
        });
        let of_labels = self.stages.iter().flat_map(|stage| match stage {
            Stage::Filter(filter) => filter.patterns(),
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
}

#[derive(Clone, Debug)]
pub(super) enum Format {
    Json,
    JsonPaths { names: Vec<String>, paths: Vec<Path> },
    Logfmt,
}

#[derive(Clone, Debug)]
pub(super) enum LabelFilter {
    Text(String, TextTest),
    Number(String, Comparison, Number),
    And(Vec<LabelFilter>),
    Or(Vec<LabelFilter>),
}

impl LabelFilter {
    pub fn names(&self) -> Vec<&str> {
        match self {
            Self::Text(name, _) | Self::Number(name, ..) => vec![name],
            Self::And(parts) | Self::Or(parts) => parts.iter().flat_map(Self::names).collect(),
        }
    }

    fn patterns(&self) -> Vec<&Pattern> {
        match self {
            Self::Text(_, test) => test.pattern().into_iter().collect(),
            Self::Number(..) => Vec::new(),
            Self::And(parts) | Self::Or(parts) => parts.iter().flat_map(Self::patterns).collect(),
        }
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
        };
        Ok(is_match != self.is_negated)
    }

    const fn pattern(&self) -> Option<&Pattern> {
        if let Expected::Pattern(pattern) = &self.expected { Some(pattern) } else { None }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub const fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}

/// Integers compare exactly: as floats, two ids of 64 bits could be equal.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Integer(i128),
    /// Finite.
    Float(f64),
}

impl Number {
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let float = || text.parse().ok().filter(|float: &f64| float.is_finite()).map(Self::Float);
        text.parse().ok().map(Self::Integer).or_else(float)
    }

    pub const fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }

    pub fn compare(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => left.cmp(&right),
            _ => self.to_f64().partial_cmp(&other.to_f64()).unwrap_or(Ordering::Equal),
        }
    }
}
