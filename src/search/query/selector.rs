//! The selector of a query, which chooses by stream, by sender and by the labels of a shipper.
//!
//! `stream` is the ledger's label, but Promtail and its successors give that name to a container's output. So a test of `stream`
//! that spells out `stdout` or `stderr` asks both: an event matches if either does, and passes a negation if neither does.

use types::error::{Error, Result};

use super::{
    Event, LabelSet, Parsed,
    fields::{Fields, is_otlp_label},
    log::{Expected, SENDER, STREAM, TextTest},
    parser::Parser,
    pattern::Pattern,
    refusal,
    work::{Excess, Work},
};

/// Stands for `stream` in a test that also asks the pushed label. No label can have this name.
pub(super) const STREAM_OR_OUTPUT: &str = "stream or output";
/// What a pushed label `stream` is called here.
const OUTPUT: &str = "stream_extracted";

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

    /// The events of one stream and no others, whatever its name.
    #[must_use]
    pub fn of_stream(name: &str) -> Self {
        Self(vec![(
            STREAM.to_owned(),
            TextTest { expected: Expected::Text(name.to_owned()), is_negated: false },
        )])
    }

    /// How a query for the events of one stream and no others begins.
    #[must_use]
    pub fn text_of_stream(name: &str) -> String {
        let test = format!("stream={}", super::quote(name));
        if Self::is_output(name.as_bytes()) { format!("{{{test}}} | {test}") } else { format!("{{{test}}}") }
    }

    /// Whether `stream` with this value also selects by the pushed label.
    #[must_use]
    pub const fn is_output(value: &[u8]) -> bool {
        matches!(value, b"stdout" | b"stderr")
    }

    /// The selector of tests as they are written.
    pub(super) fn of_tests(mut tests: Vec<(String, TextTest)>) -> Self {
        for (name, test) in &mut tests {
            if name == STREAM && test.whole_values().iter().any(|value| Self::is_output(value.as_bytes())) {
                STREAM_OR_OUTPUT.clone_into(name);
            }
        }
        Self(tests)
    }

    pub(super) fn asks_output(&self) -> bool {
        self.0.iter().any(|(name, _)| name == STREAM_OR_OUTPUT)
    }

    /// All events of the same streams.
    #[must_use]
    pub fn of_streams(&self) -> Self {
        Self(self.0.iter().filter(|(name, _)| name == STREAM).cloned().collect())
    }

    /// Whether the stream is chosen. Other labels may still rule its events out.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) if the streams since the last [`end_step`](Self::end_step) have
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
        self.passes_names(|name| {
            (![STREAM, STREAM_OR_OUTPUT, SENDER].contains(&name)).then(|| fields.get(name))
        })
    }

    /// Whether events of this stream with these labels may be chosen, whatever their sender.
    ///
    /// # Errors
    /// As [`matches`](Self::matches).
    pub fn matches_series(&self, stream: &str, labels: &LabelSet<'_>) -> Result<bool> {
        for (_, test) in self.0.iter().filter(|(name, _)| name == STREAM_OR_OUTPUT) {
            if !passes_either(test, stream, &labels.fields(), Pattern::matches_name).map_err(too_costly)? {
                return Ok(false);
            }
        }
        Ok(self.matches(stream)? && self.matches_labels(labels)?)
    }

    /// Whether it asks about a shipper's labels.
    #[must_use]
    pub fn has_labels(&self) -> bool {
        self.0.iter().any(|(name, _)| name != STREAM && name != SENDER)
    }

    /// Whether it asks about a label that OpenTelemetry's events can have.
    #[must_use]
    pub fn has_otlp_labels(&self) -> bool {
        self.0.iter().any(|(name, _)| is_otlp_label(name))
    }

    /// Whether it asks for any value of a label, as `app=~".+"` and `app!=""` do. This runs no regular expression.
    pub(super) fn rules_out_plain_events(&self) -> bool {
        let mut of_labels = self.tests().filter(|(name, _)| ![STREAM, SENDER].contains(name));
        of_labels.any(|(_, test)| match &test.expected {
            Expected::Text(text) => text.is_empty() == test.is_negated,
            Expected::Pattern(pattern) => !test.is_negated && !pattern.may_match_nothing(),
            Expected::Address(_) => false,
        })
    }

    pub(super) fn uses_sender(&self) -> bool {
        self.0.iter().any(|(name, _)| name == SENDER)
    }

    /// Whether an event of a chosen stream is chosen.
    #[inline]
    pub(super) fn passes(&self, labels: &Fields, event: &Event<'_>, work: &mut Work) -> Result<bool, Excess> {
        for (name, test) in self.0.iter().filter(|(name, _)| name != STREAM) {
            work.spend(10 + 2 * labels.count())?;
            let passes = if name == STREAM_OR_OUTPUT {
                passes_either(test, event.stream, labels, |pattern, value| pattern.is_match(value, work))?
            } else {
                let value = if name == SENDER { event.sender } else { labels.get(name) };
                test.passes(value, |pattern| pattern.is_match(value, work))?
            };
            if !passes {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn passes_names<'a>(&self, value_of: impl Fn(&str) -> Option<&'a [u8]>) -> Result<bool> {
        for (name, test) in &self.0 {
            let Some(value) = value_of(name) else { continue };
            if !test.passes(value, |pattern| pattern.matches_name(value)).map_err(too_costly)? {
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
        self.0.iter().filter(|(name, _)| name == STREAM).find_map(|(_, test)| test.equal_to())
    }

    /// The names in `stream="a"` or `stream=~"a|b"`.
    #[must_use]
    pub fn named_streams(&self) -> Vec<String> {
        if let Some(name) = self.only_stream() {
            return vec![name.to_owned()];
        }
        let first = self.tests().find(|(name, test)| *name == STREAM && !test.is_negated);
        first.map_or_else(Vec::new, |(_, test)| test.whole_values())
    }

    /// The names and values of all `name="value"`.
    pub(super) fn equalities(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tests().filter_map(|(name, test)| Some((name, test.equal_to()?)))
    }

    /// The tests, with their names as they were written.
    pub(super) fn tests(&self) -> impl Iterator<Item = (&str, &TextTest)> {
        self.0.iter().map(|(name, test)| (if name == STREAM_OR_OUTPUT { STREAM } else { name }, test))
    }
}

fn too_costly(_: Excess) -> Error {
    refusal("the selector takes too much work: simplify its regular expressions")
}

/// Applies a test to the name of a stream, and to the output that an event's labels name.
fn passes_either(
    test: &TextTest,
    stream: &str,
    labels: &Fields,
    mut is_match: impl FnMut(&Pattern, &[u8]) -> Result<bool, Excess>,
) -> Result<bool, Excess> {
    let output = Some(labels.get(OUTPUT)).filter(|value| Selector::is_output(value));
    for value in output.into_iter().chain([stream.as_bytes()]) {
        if test.passes(value, |pattern| is_match(pattern, value))? != test.is_negated {
            return Ok(!test.is_negated);
        }
    }
    Ok(test.is_negated)
}

impl Parsed for Selector {
    fn pattern_bytes(&self) -> usize {
        self.patterns().map(Pattern::memory_bytes).sum()
    }
}
