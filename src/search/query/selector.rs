//! The selector of a query, which chooses by stream, by sender and by the labels of a shipper.

use proof::error::Result;

use super::{
    LabelSet, Parsed,
    fields::Fields,
    log::{Expected, SENDER, STREAM, TextTest},
    parser::Parser,
    pattern::Pattern,
    refusal,
    work::{Excess, Work},
};

/// Chooses events: `{stream=~"audit-.*", app="api"}`.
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

    /// All events of the same streams.
    #[must_use]
    pub fn of_streams(&self) -> Self {
        Self(self.0.iter().filter(|(name, _)| name == STREAM).cloned().collect())
    }

    /// Whether the stream is chosen. Other labels may still rule its events out.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) if the streams since the last [`end_step`](Self::end_step) have
    /// taken too much work.
    pub fn matches(&self, stream: &str) -> Result<bool> {
        self.passes_names(|name| (name == STREAM).then_some(stream.as_bytes()))
    }

    /// Whether events with these labels may be chosen, whatever their stream and sender.
    ///
    /// # Errors
    /// As [`matches`](Self::matches).
    pub fn matches_labels(&self, labels: &LabelSet<'_>) -> Result<bool> {
        let fields = labels.fields();
        self.passes_names(|name| (name != STREAM && name != SENDER).then(|| fields.get(name)))
    }

    /// Whether it asks about a shipper's labels.
    #[must_use]
    pub fn has_labels(&self) -> bool {
        self.0.iter().any(|(name, _)| name != STREAM && name != SENDER)
    }

    pub(super) fn uses_sender(&self) -> bool {
        self.0.iter().any(|(name, _)| name == SENDER)
    }

    /// Whether an event of a chosen stream is chosen.
    pub(super) fn passes(&self, labels: &Fields, sender: &[u8], work: &mut Work) -> Result<bool, Excess> {
        for (name, test) in self.0.iter().filter(|(name, _)| name != STREAM) {
            work.spend(10 + 2 * labels.count())?;
            let value = if name == SENDER { sender } else { labels.get(name) };
            if !test.passes(value, |pattern| pattern.is_match(value, work))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn passes_names<'a>(&self, value_of: impl Fn(&str) -> Option<&'a [u8]>) -> Result<bool> {
        let costly = |_| refusal("the selector takes too much work: simplify its regular expressions");
        for (name, test) in &self.0 {
            let Some(value) = value_of(name) else { continue };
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

    pub(super) fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.0.iter().filter_map(|(_, test)| test.pattern())
    }

    /// The name in `stream="name"`. No other stream matches; [`matches`](Self::matches) says whether this one does.
    #[must_use]
    pub fn only_stream(&self) -> Option<&str> {
        self.equalities().find(|(name, _)| *name == STREAM).map(|(_, stream)| stream)
    }

    /// The names in `stream="a"` or `stream=~"a|b"`.
    #[must_use]
    pub fn named_streams(&self) -> Vec<String> {
        match self
            .0
            .iter()
            .find(|(name, test)| name == STREAM && !test.is_negated)
            .map(|(_, test)| &test.expected)
        {
            _ if let Some(name) = self.only_stream() => vec![name.to_owned()],
            Some(Expected::Pattern(pattern)) => pattern.required().whole_values(),
            _ => Vec::new(),
        }
    }

    /// The names and values of all `name="value"`.
    pub(super) fn equalities(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter_map(|(name, test)| match &test.expected {
            Expected::Text(value) if !test.is_negated => Some((name.as_str(), value.as_str())),
            _ => None,
        })
    }
}

impl Parsed for Selector {
    fn pattern_bytes(&self) -> usize {
        self.patterns().map(Pattern::memory_bytes).sum()
    }
}
