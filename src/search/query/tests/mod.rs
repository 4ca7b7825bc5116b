//! Tests of the whole engine: examples, and properties against a plain model.

mod advice;
mod columns;
mod costs;
mod counts;
mod filters;
mod inner_paths;
mod line_fields;
mod line_times;
mod loki_labels;
mod metrics;
mod model;
mod names;
mod numbers;
mod otlp;
mod properties;
mod pushes;
mod sources;
mod stages;
mod syntax;
mod time_forms;
mod times;
mod wrapped;

use super::{Event, LogQuery};

fn event(line: &[u8]) -> Event<'_> {
    Event { stream: "audit", seq: 7, sender: b"ann", line }
}

fn log(stages: &str) -> LogQuery {
    let query = format!("{{stream=\"audit\"}} {stages}");
    LogQuery::parse(&query).unwrap_or_else(|error| panic!("{query}: {}", error.message()))
}

/// An entry as Loki's push stores it.
fn pushed(line: impl AsRef<[u8]>) -> Vec<u8> {
    let mut event = br#"{"time":"2026-01-02T03:04:05.000000006Z","labels":{"app":"error-pages","stream":"stdout"},"line":""#.to_vec();
    base::wire::escape::write_event_text(&mut event, line.as_ref());
    [&event[..], br#"","metadata":{"trace.id":"7"}}"#].concat()
}

/// Labels as `a=1 b=2`.
fn shown(labels: &[(String, String)]) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}
