//! Recognises, by its shape, an event that is most likely a batch of events or the header of a table. A ledger cannot split it later.

use std::sync::LazyLock;

use regex::{Regex, bytes};
use search::query::is_time;
use serde_json::{Map, Value};

use super::doubt::Doubt;

/// An array with this many events is a batch whatever stands beside it: in an input's only object, and in any other.
const ITEMS_OF_ONLY_MIN: usize = 5;
const ITEMS_MIN: usize = 20;

/// How many objects deep the array may lie.
const DEPTH_MAX: usize = 3;

/// The names of arrays of events, in lower case.
const USUAL_NAMES: [&str; 13] = [
    "activities",
    "auditlogs",
    "data",
    "entries",
    "events",
    "hits",
    "items",
    "logevents",
    "logs",
    "records",
    "result",
    "results",
    "value",
];

/// What a page of results has beside its array: paging, status, and the headers of Google's APIs, Elasticsearch and CloudWatch.
static PAGE_FIELD: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let names = "kind|etag|apiversion|object|count|limit|offset|ok|success|errors|messages|result_info|took|timed_out|_shards|max_score|messagetype|owner";
    let parts = "^@odata|next|prev|cursor|token|pag(e|ing|ination)|links?$|total|has_?more|meta|loggroup|logstream|subscriptionfilters";
    Regex::new(&format!("(?i)^({names})$|{parts}")).ok()
});

static START_TAG: LazyLock<Option<bytes::Regex>> =
    LazyLock::new(|| bytes::Regex::new(r"(?-u)<([A-Za-z][\w:.-]{0,63})[\s/>]").ok());

/// Where a batch has its events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Batch {
    /// In the array at this path.
    Json(String),
    /// In the elements of this name.
    Xml(String),
    /// In the rows below a line such as Exchange's `#Fields: date-time,client-ip`.
    Csv,
}

impl Batch {
    pub(super) fn of(event: &[u8]) -> Option<Self> {
        match event.trim_ascii_start().first()? {
            b'{' if event.contains(&b'[') => {
                array_in(&serde_json::from_slice(event).ok()?, 1).map(Self::Json)
            }
            b'<' => repeated_element(event).map(Self::Xml),
            b'#' if event.starts_with(b"#Fields:") && event.contains(&b',') => Some(Self::Csv),
            _ => None,
        }
    }

    /// As [`Batch::of`], for an event that is all that its input has.
    pub(super) fn of_only(event: &[u8]) -> Option<Self> {
        let is_candidate = event.trim_ascii_start().starts_with(b"{") && event.contains(&b'[');
        long_array_in(&is_candidate.then(|| serde_json::from_slice(event).ok())??, 1).map(Self::Json)
    }

    /// What is in doubt, and the two ways out. No flag splits the objects of an array once more.
    pub(super) fn doubt(&self, is_in_array: bool) -> Doubt {
        let what = match self {
            Self::Json(path) => format!("an object seems to be a batch of events, in its array \"{path}\""),
            Self::Xml(name) => format!("the XML seems to be a batch of events, in its elements \"{name}\""),
            Self::Csv => "the file seems to be CSV, with its header in a #Fields line".to_owned(),
        };
        let aim = "To store each by itself";
        match self {
            Self::Json(path) if is_in_array => {
                Doubt::new(what, format!("{aim}, extract them first with jq -c '.[].{path}[]'"), &[])
            }
            Self::Json(path) => Doubt::new(what, aim, &["--envelope", path]),
            Self::Xml(name) => Doubt::new(what, aim, &["--xml-element", name]),
            Self::Csv => Doubt::new(what, "To store each row with its fields", &["--csv"]),
        }
    }
}

/// The path of an array of objects, if the object says nothing of its own beside it. An event with a list of targets does.
fn array_in(object: &Map<String, Value>, depth: usize) -> Option<String> {
    let is_of_page = |name: &str| PAGE_FIELD.as_ref().is_some_and(|names| names.is_match(name));
    let own = Vec::from_iter(object.iter().filter(|(name, _)| !is_of_page(name)));
    let has_own_time = object.iter().any(is_time_member);
    let mut candidates = own.iter().filter(|(name, _)| is_plain(name));
    candidates.find_map(|(name, value)| match value {
        Value::Object(inner) if own.len() == 1 && depth < DEPTH_MAX => {
            Some(format!("{name}.{}", array_in(inner, depth + 1)?))
        }
        Value::Array(items) => {
            let (have_times, lower) =
                (items.first()?.as_object()?.iter().any(is_time_member), name.to_lowercase());
            let is_batch = match own.len() {
                1 => have_times || USUAL_NAMES.contains(&lower.as_str()),
                _ => have_times && items.len() > 1 && matches!(lower.as_str(), "events" | "logs"),
            };
            let is_export = have_times
                && items.len() >= ITEMS_MIN
                && matches!(lower.as_str(), "events" | "logs" | "records");
            (is_batch && !has_own_time || is_export).then(|| (*name).clone())
        }
        _ => None,
    })
}

/// The path of a long array of objects that have times, or a usual name.
fn long_array_in(object: &Map<String, Value>, depth: usize) -> Option<String> {
    object.iter().filter(|(name, _)| is_plain(name)).find_map(|(name, value)| match value {
        Value::Object(inner) if depth < DEPTH_MAX => {
            Some(format!("{name}.{}", long_array_in(inner, depth + 1)?))
        }
        Value::Array(items) if items.len() >= ITEMS_OF_ONLY_MIN => {
            let have_times = items.first()?.as_object()?.iter().any(is_time_member);
            (have_times || USUAL_NAMES.contains(&name.to_lowercase().as_str())).then(|| name.clone())
        }
        _ => None,
    })
}

/// Whether a name can stand in a command and in a path as it is.
fn is_plain(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

fn is_time_member((name, value): (&String, &Value)) -> bool {
    match value {
        Value::String(text) if text.parse::<f64>().is_err() => is_time(text.as_bytes()),
        Value::String(_) | Value::Number(_) => name == "ts" || name.to_lowercase().contains("time"),
        _ => false,
    }
}

/// The element of a line such as `<Events><Event>…`, or of several events of Windows without a root.
fn repeated_element(line: &[u8]) -> Option<String> {
    let mut names = START_TAG.as_ref()?.captures_iter(line).map(|tag| tag.extract::<1>().1[0]);
    let name = match names.next()? {
        b"Events" => b"Event",
        first @ b"Event" => names.find(|name| *name == first)?,
        root => names
            .next()
            .filter(|child| root.strip_suffix(b"s") == Some(child) && names.any(|name| name == *child))?,
    };
    Some(String::from_utf8_lossy(name).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_with_a_time_of_its_own_is_a_batch() {
        let export = |name: &str, count: usize| {
            let items = vec![r#"{"at":"2026-03-05T15:04:05Z"}"#; count].join(",");
            format!(r#"{{"exported_at":"2026-03-06T00:00:00Z","{name}":[{items}]}}"#).into_bytes()
        };
        let json = |name: &str| Some(Batch::Json(name.to_owned()));
        assert_eq!(Batch::of(&export("events", 500)), json("events"));
        assert_eq!(
            (Batch::of(&export("logins", 6)), Batch::of_only(&export("logins", 6))),
            (None, json("logins"))
        );
        assert_eq!(Batch::of_only(&export("events", 2)), None);
    }

    #[test]
    fn a_page_of_events_is_a_batch_and_an_event_with_a_list_is_not() {
        for (event, expected) in [
            (r#"{"records":[{"operationName":"delete"}]}"#, "records"),
            (r#"{"@odata.context":"c","@odata.nextLink":"l","value":[{"id":"1"},{"id":"2"}]}"#, "value"),
            (
                r#"{"kind":"admin#reports#activities","etag":"e","items":[{"id":{}}],"nextPageToken":"t"}"#,
                "items",
            ),
            (
                r#"{"took":3,"timed_out":false,"hits":{"total":{},"max_score":1,"hits":[{"_id":"1"}]}}"#,
                "hits.hits",
            ),
            (
                r#"{"messageType":"DATA","owner":"1","logGroup":"g","logEvents":[{"timestamp":1772352000000}]}"#,
                "logEvents",
            ),
            (r#"{"signIns":[{"at":"2026-03-05T15:04:05Z"}]}"#, "signIns"),
            (r#"{"host":"a","events":[{"ts":1772352000},{"ts":1772352001}]}"#, "events"),
            ("<?xml version='1.0'?><Events><Event xmlns='x'><System/></Event>", "Event"),
            ("<Event><EventData/></Event><Event></Event>", "Event"),
            (r#"{"actor":"ann","target":[{"id":"1"},{"id":"2"}]}"#, ""),
            (r#"{"targets":[{"id":"1"},{"id":"2"}]}"#, ""),
            (r#"{"order":7,"items":[{"added":"2026-03-05"},{"added":"2026-03-05"}]}"#, ""),
            (r#"{"time":"2026-03-05T15:04:05Z","events":[{"ts":1772352000},{"ts":1772352001}]}"#, ""),
            (r#"{"value":[1,2]}"#, ""),
            ("<Event><EventData><Data/><Data/></EventData></Event>", ""),
            ("#Fields: date-time,event-id", "CSV"),
            ("#Fields: date time s-ip", ""),
            ("<34>Mar  5 15:04:05 web su: failed", ""),
        ] {
            let found = Batch::of(event.as_bytes()).map(|batch| match batch {
                Batch::Json(name) | Batch::Xml(name) => name,
                Batch::Csv => "CSV".to_owned(),
            });
            assert_eq!(found.unwrap_or_default(), expected, "{event}");
        }
    }
}
