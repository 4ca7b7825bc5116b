//! The query parameters of the event routes. None is a reason to refuse, because senders drop what is refused, and add
//! parameters of their own.

use std::collections::BTreeSet;

use hyper::Uri;
use parking_lot::Mutex;
use proof::stream_name::StreamName;

use crate::api::ops::retries::Dedup;

/// The most warnings about unknown values that a process logs.
const WARNINGS_MAX: usize = 100;
/// The most characters of an unknown value in the log.
const VALUE_CHARS_MAX: usize = 40;

/// What `?dedup` asks for.
pub fn dedup(uri: &Uri, stream: &StreamName) -> Dedup {
    match value(uri, "dedup").as_deref() {
        None => {
            if let Some((name, _)) =
                pairs(uri).find(|(name, _)| name.to_ascii_lowercase().starts_with("dedup"))
            {
                warn_once(stream, "name of a parameter", name, "dedup");
            }
            Dedup::IfEvident
        }
        Some("body" | "true" | "on" | "1") => Dedup::Required,
        Some("off" | "false" | "0") => Dedup::Off,
        Some(other) => {
            warn_once(stream, "dedup", other, "body or off");
            Dedup::IfEvident
        }
    }
}

/// False for `?reply=none`.
pub fn wants_reply(uri: &Uri, stream: &StreamName) -> bool {
    match value(uri, "reply").as_deref() {
        None => true,
        Some("none") => false,
        Some(other) => {
            warn_once(stream, "reply", other, "none");
            true
        }
    }
}

/// The first value of a parameter, in lower case.
fn value(uri: &Uri, name: &str) -> Option<String> {
    pairs(uri)
        .find(|(found, _)| found.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.to_ascii_lowercase())
}

fn pairs(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    uri.query()
        .into_iter()
        .flat_map(|query| query.split('&'))
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Warns once for each stream and parameter: a sender repeats its URL with every request.
fn warn_once(stream: &StreamName, parameter: &'static str, value: &str, accepted: &str) {
    static WARNED: Mutex<BTreeSet<(String, &str)>> = Mutex::new(BTreeSet::new());
    let mut warned = WARNED.lock();
    if warned.len() < WARNINGS_MAX && warned.insert((stream.to_string(), parameter)) {
        let value: String = value.chars().take(VALUE_CHARS_MAX).collect();
        base::warn!(%stream, parameter, value, accepted, "ignoring invalid parameter in a sender's URL; using the default");
    }
}
