//! The bodies in which shippers send events.

use std::{borrow::Cow, io::Write};

use flate2::{Compression, write::GzEncoder};
use prost::encoding::{WireType, encode_key, encode_varint, fixed64, uint64};
use serde_json::{Value as Json, json};

/// The protocol of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Form {
    /// One event per line.
    #[default]
    Ndjson,
    /// NDJSON with Content-Encoding: gzip.
    Gzip,
    /// The EventList of kube-apiserver's audit webhook.
    EventList,
    /// Elasticsearch's _bulk.
    Bulk,
    /// Loki push API, as snappy-compressed protobuf.
    Loki,
    /// OTLP logs as protobuf.
    Otlp,
    /// OTLP logs as JSON.
    OtlpJson,
}

/// The time of the first entry, 2026-01-01, and the step to each later one.
const START_NANOS: u64 = 1_767_225_600_000_000_000;
const STEP_NANOS: u64 = 1_000_003;
const LABELS: &str = r#"{host="web-1", job="loadgen", namespace="shop"}"#;
const RESOURCE: [(&str, &str); 3] =
    [("service.name", "loadgen"), ("host.name", "web-1"), ("k8s.namespace.name", "shop")];
const ATTRIBUTE: (&str, &str) = ("log.file.name", "app.log");

impl Form {
    /// What follows the stream's path.
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::Ndjson | Self::Gzip | Self::EventList => "",
            Self::Bulk => "/_bulk",
            Self::Loki => "/loki/api/v1/push",
            Self::Otlp | Self::OtlpJson => "/v1/logs",
        }
    }

    pub const fn content_type(self) -> &'static str {
        match self {
            Self::Ndjson | Self::Gzip | Self::Bulk => "application/x-ndjson",
            Self::EventList | Self::OtlpJson => "application/json",
            Self::Loki | Self::Otlp => "application/x-protobuf",
        }
    }

    /// Whether the answer has the positions of the events.
    pub const fn tells_positions(self) -> bool {
        self.suffix().is_empty()
    }

    /// Whether a 2xx answer without positions says that all events are stored.
    pub fn is_stored(self, answer: &[u8]) -> bool {
        match self {
            Self::Bulk => memchr::memmem::find(answer, br#""errors":false"#).is_some(),
            Self::OtlpJson => answer == b"{}",
            _ => answer.is_empty(),
        }
    }

    /// Refuses an event that the form cannot carry unchanged.
    pub fn check(self, event: &[u8]) -> Result<(), &'static str> {
        match self {
            Self::EventList if !input::events::json::is_json(event) || event.trim_ascii() != event => {
                Err("an EventList holds only JSON")
            }
            Self::Loki | Self::Otlp | Self::OtlpJson if str::from_utf8(event).is_err() => {
                Err("this form needs text in UTF-8")
            }
            _ => Ok(()),
        }
    }

    /// The body with these events, the first of which has the number `first`.
    pub fn body(self, first: u64, events: &[&[u8]]) -> Vec<u8> {
        let timed = (first..).map(|number| START_NANOS + number * STEP_NANOS).zip(events.iter().copied());
        let lines = |before: &[u8]| {
            events.iter().flat_map(|event| [before, *event, b"\n"]).collect::<Vec<_>>().concat()
        };
        match self {
            Self::Ndjson => lines(b""),
            Self::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder
                    .write_all(&lines(b""))
                    .and_then(|()| encoder.finish())
                    .expect("writing to memory cannot fail")
            }
            Self::EventList => {
                let head = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;
                [&head[..], &events.join(&b','), b"]}\n"].concat()
            }
            Self::Bulk => lines(b"{\"create\":{\"_index\":\"loadgen\"}}\n"),
            Self::Loki => loki(timed),
            Self::Otlp => otlp(timed),
            Self::OtlpJson => otlp_json(timed),
        }
    }

    /// The event that was sent, out of what the ledger has stored for it.
    pub fn sent_event(self, stored: &[u8]) -> Option<Cow<'_, [u8]>> {
        let pointer = match self {
            Self::Loki => "/line",
            Self::Otlp | Self::OtlpJson => "/resourceLogs/0/scopeLogs/0/logRecords/0/body/stringValue",
            _ => return Some(stored.into()),
        };
        let stored: Json = serde_json::from_slice(stored).ok()?;
        Some(stored.pointer(pointer)?.as_str()?.as_bytes().to_vec().into())
    }
}

/// A protobuf field that holds text or a message.
fn field(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(content.as_ref().len() as u64, &mut out);
    out.extend_from_slice(content.as_ref());
    out
}

fn loki<'a>(entries: impl Iterator<Item = (u64, &'a [u8])>) -> Vec<u8> {
    let mut stream = field(1, LABELS);
    for (nanos, line) in entries {
        let mut time = Vec::new();
        uint64::encode(1, &(nanos / 1_000_000_000), &mut time);
        uint64::encode(2, &(nanos % 1_000_000_000), &mut time);
        stream.extend(field(2, [field(1, time), field(2, line)].concat()));
    }
    snap::raw::Encoder::new().compress_vec(&field(1, stream)).expect("a request is far below snappy's 4 GiB")
}

fn otlp<'a>(entries: impl Iterator<Item = (u64, &'a [u8])>) -> Vec<u8> {
    let pair = |(key, value): (&str, &str)| [field(1, key), field(2, field(1, value))].concat();
    let mut scope_logs = field(1, "");
    for (nanos, line) in entries {
        let mut record = [field(5, field(1, line)), field(6, pair(ATTRIBUTE))].concat();
        fixed64::encode(11, &nanos, &mut record);
        scope_logs.extend(field(2, record));
    }
    let resource = RESOURCE.map(|attribute| field(1, pair(attribute))).concat();
    field(1, [field(1, resource), field(2, scope_logs)].concat())
}

fn otlp_json<'a>(entries: impl Iterator<Item = (u64, &'a [u8])>) -> Vec<u8> {
    let pair = |(key, value): (&str, &str)| json!({"key": key, "value": {"stringValue": value}});
    let record = |(nanos, line): (u64, &[u8])| {
        let body = json!({"stringValue": String::from_utf8_lossy(line)});
        json!({"observedTimeUnixNano": nanos.to_string(), "body": body, "attributes": [pair(ATTRIBUTE)]})
    };
    let scope_logs = json!([{"scope": {}, "logRecords": entries.map(record).collect::<Json>()}]);
    let resource = json!({"attributes": RESOURCE.map(pair)});
    json!({"resourceLogs": [{"resource": resource, "scopeLogs": scope_logs}]}).to_string().into_bytes()
}
