//! Tests of the whole engine: examples, and properties against a plain model.

mod costs;
mod counts;
mod filters;
mod model;
mod properties;
mod syntax;

use super::{Event, LogQuery};

fn event(line: &[u8]) -> Event<'_> {
    Event { stream: "audit", seq: 7, sender: b"ann", line }
}

fn log(stages: &str) -> LogQuery {
    let query = format!("{{stream=\"audit\"}} {stages}");
    LogQuery::parse(&query).unwrap_or_else(|error| panic!("{query}: {}", error.message()))
}

/// Labels as `a=1 b=2`.
fn shown(labels: &[(String, String)]) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}
