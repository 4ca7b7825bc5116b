//! What each sender expects to read when its events are stored.

use std::num::NonZeroU64;

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use hyper::{
    StatusCode, Uri,
    header::{CONTENT_TYPE, HeaderValue},
};
use input::events::bulk::Item;
use proof::stream_name::StreamName;

use super::{body::Read, params, protocol::Protocol};
use crate::{
    api::{
        ops::write::{Done, mark_replay},
        response::{
            document::{self, Next},
            json,
        },
    },
    metrics::EventCounts,
};

pub const PROTOBUF: HeaderValue = HeaderValue::from_static("application/x-protobuf");

/// The answer to a request whose events are durable; `done` is none if it had neither events nor a number.
pub fn success(
    protocol: Protocol,
    stream: &StreamName,
    uri: &Uri,
    done: Option<Done>,
    counts: EventCounts,
    Read { items, hidden_files, is_not_otlp }: Read,
) -> Response {
    let mut response = match protocol {
        // Knative takes an answer that is neither empty nor a CloudEvent for a failure.
        Protocol::Plain if !params::wants_reply(uri, stream) => Response::new(Body::empty()),
        Protocol::Plain => json::reply(StatusCode::OK, positions(done.as_ref(), counts, hidden_files)),
        Protocol::OtlpJson if is_not_otlp && counts.events > 0 => {
            let warning = "the body is not valid OTLP JSON, so it was stored as it is, and not as one event for each log record";
            json::reply(
                StatusCode::OK,
                serde_json::json!({ "partialSuccess": { "errorMessage": warning } }).to_string(),
            )
        }
        Protocol::OtlpJson => json::reply(StatusCode::OK, "{}"),
        Protocol::OtlpProtobuf => {
            let mut response = Response::new(Body::empty());
            response.headers_mut().insert(CONTENT_TYPE, PROTOBUF);
            response
        }
        Protocol::Elasticsearch => bulk_items(stream, items),
        Protocol::Splunk | Protocol::SplunkRaw => {
            json::reply(StatusCode::OK, r#"{"text":"Success","code":0}"#)
        }
        Protocol::Loki(_) => StatusCode::NO_CONTENT.into_response(),
    };
    if let Some(done) = done {
        mark_replay(&mut response, done.written);
    }
    response
}

/// What Elasticsearch's clients ask for first, with a hint for people who expect the stream's events there.
pub fn version(stream: &StreamName) -> Response {
    let document = serde_json::json!({
        "name": "scribe-ledger",
        "hint": format!("this answer is for Elasticsearch clients; read the events with GET /api/v1/records?stream={stream}"),
        "version": { "number": "8.9.0", "build_flavor": "default" },
    });
    json::reply(StatusCode::OK, document.to_string().into_bytes())
}

#[derive(serde::Serialize)]
struct Positions {
    first_seq: Option<u64>,
    last_seq: Option<u64>,
    count: u64,
    not_json: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    hidden_files: Option<NonZeroU64>,
}

fn positions(
    done: Option<&Done>,
    EventCounts { events, not_json, .. }: EventCounts,
    hidden_files: u64,
) -> Vec<u8> {
    let first_seq = done.filter(|_| events > 0).map(|done| done.written.first_seq.0);
    let last_seq = first_seq.map(|first| first + events - 1);
    let hidden_files = NonZeroU64::new(hidden_files);
    // Numbers cannot fail to serialize.
    let mut answer =
        serde_json::to_vec(&Positions { first_seq, last_seq, count: events, not_json, hidden_files })
            .unwrap_or_default();
    if let Some(receipts) = done.and_then(|done| done.receipts.as_ref()) {
        answer.pop();
        receipts.write_both(&mut answer);
        answer.push(b'}');
    }
    answer
}

fn bulk_items(stream: &StreamName, items: Vec<Item>) -> Response {
    const STORED: &str = r#""status":201}}"#;
    const REFUSED: &str = r#""status":400,"error":{"type":"illegal_argument_exception","reason":"a stream is append-only: send index or create, each with a document"}}}"#;
    // Elasticsearch's Java client requires `_index`. A stream's name needs no escapes.
    let index = format!(r#"":{{"_index":"{stream}","#);
    let errors = items.iter().any(|item| !item.is_stored);
    let mut written = 0;
    let write = move |out: &mut Vec<u8>| {
        if written == 0 {
            // Fluent Bit searches a truncated answer for exactly these bytes.
            out.extend_from_slice(format!(r#"{{"took":0,"errors":{errors},"items":["#).as_bytes());
        }
        let Some(Item { action, is_stored }) = items.get(written) else {
            out.extend_from_slice(b"]}");
            return Next::End;
        };
        for part in [
            if written == 0 { "{\"" } else { ",{\"" },
            action.name(),
            &index,
            if *is_stored { STORED } else { REFUSED },
        ] {
            out.extend_from_slice(part.as_bytes());
        }
        written += 1;
        Next::More
    };
    document::reply(write, 1 << 10)
}
