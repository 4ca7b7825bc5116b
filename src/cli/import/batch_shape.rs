//! Recognises, by its shape, an event that is most likely a batch of events or the header of a table. A ledger cannot split it later.

use std::sync::LazyLock;

use regex::{Regex, bytes};
use search::query::is_time;
use serde_json::{Map, Value};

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

    /// What is in doubt, and the two ways out. No flag splits the objects of an array once more.
    pub(super) fn advice(&self, is_in_array: bool) -> String {
        let split = match self {
            Self::Json(path) if is_in_array => {
                format!("To store each by itself, extract them first with jq -c '.[].{path}[]'")
            }
            Self::Json(path) => format!("To store each by itself, use --envelope {path}"),
            Self::Xml(name) => format!("To store each by itself, use --xml-element {name}"),
            Self::Csv => "To store each row with its fields, use --csv".to_owned(),
        };
        let what = match self {
            Self::Json(path) => format!("an object seems to be a batch of events, in its array \"{path}\""),
            Self::Xml(name) => format!("the XML seems to be a batch of events, in its elements \"{name}\""),
            Self::Csv => "the file seems to be CSV, with its header in a #Fields line".to_owned(),
        };
        format!("{what}. {split} (or --keep-whole to store the input as it is)")
    }
}

/// The path of an array of objects, if the object says nothing of its own beside it. An event with a list of targets does.
fn array_in(object: &Map<String, Value>, depth: usize) -> Option<String> {
    let is_of_page = |name: &str| PAGE_FIELD.as_ref().is_some_and(|names| names.is_match(name));
    let own = Vec::from_iter(object.iter().filter(|(name, _)| !is_of_page(name)));
    let has_own_time = object.iter().any(is_time_member);
    // The name goes into a command.
    let mut candidates = own
        .iter()
        .filter(|(name, _)| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)));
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
            (is_batch && !has_own_time).then(|| (*name).clone())
        }
        _ => None,
    })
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
