//! OpenTelemetry log requests (OTLP/HTTP), split into events.
//!
//! Each log record becomes one line that is an OTLP JSON request of its own, so a collector can read it again:
//!
//! ```text
//! {"resourceLogs":[{"resource":…,"scopeLogs":[{"scope":…,"logRecords":[RECORD]}]}]}
//! ```
//!
//! Neither decoder builds a tree. Resource and scope are written once, to the front of a buffer that their records
//! share. Every event repeats them, so the caller's `emit` has to limit what a request expands to.

mod json;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;

pub use json::split_json;
pub use protobuf::{event_bytes_max, split_protobuf};

/// Follows a record, and closes its scope, resource and request.
const EVENT_END: &[u8] = b"]}]}]}";
