//! The labels that a shipper has given an event: those of Loki's push, or OpenTelemetry's `service_name`.

use std::borrow::Cow;

use super::{
    Needs, Pushed,
    fields::{Fields, service_name},
    pushed::Pairs,
};

/// The labels of an event as they are stored: `"name":"value"`, with commas between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSet<'a>(pub Cow<'a, [u8]>);

impl<'a> LabelSet<'a> {
    /// The labels of an event; none for a plain one.
    #[inline]
    #[must_use]
    pub fn of(event: &'a [u8]) -> Option<Self> {
        Pushed::of(event).map(|pushed| Self(pushed.labels.0.into())).or_else(|| Self::of_otlp(event))
    }

    #[inline]
    pub(super) fn of_otlp(event: &[u8]) -> Option<Self> {
        let (name, mut pair) = (service_name(event)?, br#""service_name":""#.to_vec());
        base::wire::escape::write_event_text(&mut pair, &name);
        pair.push(b'"');
        Some(Self(pair.into()))
    }

    /// What every event with labels or metadata has.
    #[must_use]
    pub fn needs() -> Needs {
        Needs::Any(vec![Needs::pushed(), Needs::Value(b"resourceLogs".to_vec())])
    }

    /// Names and values, sorted by name.
    #[must_use]
    pub fn decode(&self) -> Vec<(String, String)> {
        self.fields().listed(&[]).map(|label| label.to_strings()).collect()
    }

    pub(super) fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        fields.begin(usize::MAX);
        fields.set_labels(Pairs(&self.0));
        fields
    }
}
