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

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::time::{EventTimes, is_precise};

pub use json::split_json;
pub use protobuf::{event_bytes_max, split_protobuf};

/// Follows a record, and closes its scope, resource and request.
const EVENT_END: &[u8] = b"]}]}]}";

/// An event's `timeUnixNano` and `observedTimeUnixNano`. Zero means that a time is unknown.
///
/// This searches for the names and walks no JSON, since it sees every event of a sender with coarse times. Text cannot pass for a
/// name: a quote within a string is escaped, and no colon follows a value.
#[must_use]
pub fn times_of(event: &[u8]) -> EventTimes {
    const NAME_END: &[u8] = b"ano\"";
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(NAME_END));
    let nanos_at = |at: usize| {
        let is_time = [&b"imeUnixN"[..], b"ime_unix_n"].iter().any(|name| event[..at].ends_with(name));
        let value = event[at + NAME_END.len()..].trim_ascii_start().strip_prefix(b":").filter(|_| is_time)?;
        let value = value.trim_ascii_start();
        let value = value.strip_prefix(b"\"").unwrap_or(value);
        let end = value.iter().position(|byte| matches!(byte, b'"' | b',' | b'}' | b' '))?;
        str::from_utf8(&value[..end]).ok()?.parse::<u64>().ok().filter(|nanos| *nanos > 0)
    };
    let mut times = EventTimes::default();
    for at in FINDER.find_iter(event) {
        let Some(nanos) = nanos_at(at) else { continue };
        let is_observed = [&b"TimeUnixN"[..], b"_time_unix_n"].iter().any(|name| event[..at].ends_with(name));
        times.fields[usize::from(is_observed)] = Some(nanos.into());
        times.is_precise |= is_precise(nanos);
    }
    times
}
