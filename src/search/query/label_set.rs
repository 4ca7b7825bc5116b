//! The labels that a shipper has given an event, as Loki has them: those of a push, or some attributes of OpenTelemetry's resource.
//! Selectors, filters, groups and the outlines of segments all take them from here.

use std::borrow::Cow;

use smallvec::SmallVec;

use super::{
    Needs, Pushed,
    fields::{Fields, is_otlp, resource_labels},
    pushed::Pairs,
};

pub(super) const SERVICE_NAME: &str = "service_name";
pub(super) const UNKNOWN_SERVICE: &str = "unknown_service";

/// The labels that stand in for a missing `service_name`, best first: the default of Loki's `discover_service_name`.
pub(super) const SERVICE_LABELS: [&str; 13] = [
    "service",
    "app",
    "application",
    "app_name",
    "name",
    "app_kubernetes_io_name",
    "container",
    "container_name",
    "k8s_container_name",
    "component",
    "workload",
    "job",
    "k8s_job_name",
];

/// A resource that is larger is read again for each event.
const KEPT_RESOURCE_BYTES: usize = 8 << 10;

/// Sets a shipper's labels. An event that has any also has a `service_name`.
pub(super) fn set_labels(fields: &mut Fields, labels: Pairs<'_>) {
    fields.set_labels(labels);
    if fields.count() > 0 && fields.get(SERVICE_NAME).is_empty() {
        let value = SERVICE_LABELS.iter().map(|name| fields.get(name)).find(|value| !value.is_empty());
        let value = SmallVec::<[u8; 64]>::from_slice(value.unwrap_or(UNKNOWN_SERVICE.as_bytes()));
        fields.add_label(SERVICE_NAME, &value);
    }
}

/// The labels of an event as they are stored: `"name":"value"`, with commas between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSet<'a>(pub Cow<'a, [u8]>);

impl<'a> LabelSet<'a> {
    /// The labels of an event; none for a plain one.
    #[must_use]
    pub fn of(event: &'a [u8]) -> Option<Self> {
        LabelReader::default().read(event)
    }

    /// Whether an event has labels or metadata.
    #[inline]
    #[must_use]
    pub fn is_in(event: &[u8]) -> bool {
        is_otlp(event) || Pushed::of(event).is_some()
    }

    /// What every event with labels or metadata has.
    #[must_use]
    pub fn needs() -> Needs {
        Needs::Any(vec![Needs::pushed(), Needs::otlp()])
    }

    /// Names and values, sorted by name.
    #[must_use]
    pub fn decode(&self) -> Vec<(String, String)> {
        self.fields().listed(&[]).map(|label| label.to_strings()).collect()
    }

    /// Whether a filter before version 4 has this set for an OpenTelemetry event: it knew only one label.
    #[must_use]
    pub fn may_be_of_otlp(&self) -> bool {
        Pairs(&self.0).map(|(name, _)| name).eq([SERVICE_NAME.as_bytes()])
    }

    /// Whether an OpenTelemetry event can have this set.
    pub(crate) fn has_only_otlp_labels(&self) -> bool {
        !self.0.is_empty()
            && Pairs(&self.0).all(|(name, _)| str::from_utf8(name).is_ok_and(super::is_otlp_label))
    }

    pub(super) fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        fields.begin(usize::MAX);
        set_labels(&mut fields, Pairs(&self.0));
        fields
    }
}

/// Reads the labels of one event after another. OpenTelemetry's events mostly have the resource of the one before.
#[derive(Clone, Debug, Default)]
pub(crate) struct LabelReader {
    /// The start of the last such event, up to the end of its resource; empty if it is not kept.
    start: Vec<u8>,
    set: Vec<u8>,
}

impl LabelReader {
    /// See [`LabelSet::of`].
    #[inline]
    pub fn read<'a>(&mut self, event: &'a [u8]) -> Option<LabelSet<'a>> {
        let pushed = Pushed::of(event).map(|pushed| LabelSet(pushed.labels.0.into()));
        pushed.or_else(|| Some(LabelSet(self.of_otlp(event)?.0.to_vec().into())))
    }

    #[inline]
    pub(super) fn of_otlp(&mut self, event: &[u8]) -> Option<Pairs<'_>> {
        is_otlp(event).then_some(())?;
        if self.start.is_empty() || !event.starts_with(&self.start) {
            self.read_resource(event);
        }
        Some(Pairs(&self.set))
    }

    pub(super) const fn capacity_bytes(&self) -> usize {
        self.start.capacity() + self.set.capacity()
    }

    fn read_resource(&mut self, event: &[u8]) {
        let Self { start, set } = self;
        let (mut has_service, mut stand_in) = (false, None);
        set.clear();
        let end = resource_labels(event, |name, value| {
            write_pair(set, name, value);
            has_service |= name == SERVICE_NAME.as_bytes();
            // Here Loki takes the first in the event, and not the best.
            if stand_in.is_none() && SERVICE_LABELS.iter().any(|label| label.as_bytes() == name) {
                stand_in = Some(value.to_vec());
            }
        });
        if !has_service {
            write_pair(
                set,
                SERVICE_NAME.as_bytes(),
                stand_in.as_deref().unwrap_or(UNKNOWN_SERVICE.as_bytes()),
            );
        }
        event[..end.filter(|end| *end <= KEPT_RESOURCE_BYTES).unwrap_or(0)].clone_into(start);
    }
}

fn write_pair(set: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    set.extend_from_slice(if set.is_empty() { b"\"" } else { b",\"" });
    set.extend(name.iter().chain(b"\":\""));
    base::wire::escape::write_event_text(set, value);
    set.push(b'"');
}
