//! Senders that cannot choose a path: the own paths of Splunk, Loki and OTLP.
//!
//! No first segment is reserved for these paths. Keys take neither POST nor OPTIONS, so every key stays where it is.

use axum::{body::Body, response::Response};
use base::{
    access::{Act, Scope},
    runtime::without_blocking_others,
};
use hyper::{
    HeaderMap, Method,
    header::{ALLOW, HeaderName, HeaderValue},
};
use input::events::otlp;
use proof::stream_name::StreamName;
use replication::pipeline::message::WAIT_MAX;
use types::error::{Code, Error, Result};

use crate::api::{
    grpc::{
        Call,
        messages::{Messages, Room},
        response::Answer,
    },
    ops::{append::Append, retries::Dedup},
    request::headers::WriteOptions,
    response::problem::Problem,
};

pub const OTLP_EXPORT: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
pub const SCRIBE_STREAM: HeaderName = HeaderName::from_static("scribe-stream");

/// Whether an HTTP request goes to a fixed path, and so to no key.
pub fn is_fixed(method: &Method, path: &str) -> bool {
    let is_splunk =
        || matches!(path.strip_prefix("/services/collector").map(str::as_bytes), Some([] | [b'/', ..]));
    match *method {
        Method::POST => is_splunk() || matches!(path, "/loki/api/v1/push" | "/v1/logs"),
        Method::OPTIONS => is_splunk(),
        _ => false,
    }
}

/// The refusal of a request that a sender has made to a path which takes no events.
pub fn misdirected(method: &Method, path: &str) -> Option<Problem> {
    let suffix = match path {
        _ if method != Method::POST || path.starts_with("/api/v1/") => return None,
        "/api/prom/push" | "/api/loki/api/v1/push" => "loki/api/v1/push",
        "/otlp/v1/logs" => "v1/logs",
        _ if path.ends_with("/_bulk") => "_bulk",
        _ => return None,
    };
    Some(Problem::new(
        Code::NoSuchRoute,
        format!("no events were stored: send them to /api/v1/events/{{stream}}/{suffix}"),
    ))
}

/// The stream of a request whose path names none.
pub fn stream(scope: &Scope, headers: &HeaderMap) -> Result<StreamName> {
    let mut named = headers.get_all(SCRIBE_STREAM).iter();
    if let Some(name) = named.next() {
        if named.any(|other| other != name) {
            return Err(Error::new(
                Code::Malformed,
                "the Scribe-Stream header specifies several streams: send only one",
            ));
        }
        return String::from_utf8_lossy(name.as_bytes()).parse();
    }
    let granted = if let Scope::Of(identity) = scope { identity.grants.only_append_prefix() } else { None };
    granted.and_then(StreamName::of_prefix).ok_or_else(|| {
        let why = "no stream specified: give an HTTP sender the URL /api/v1/events/NAME/ with its final slash, send the \
             header or metadata \"Scribe-Stream: NAME\", or use an API key with exactly one append grant, append@NAME/";
        Error::new(Code::Malformed, why)
    })
}

/// `OPTIONS /services/collector`: Docker asks without its key, and starts no container unless the answer is 200.
pub async fn splunk_options() -> Response {
    let mut response = Response::new(Body::empty());
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST, OPTIONS"));
    response
}

/// OTLP's `LogsService/Export`.
pub async fn otlp_export(call: Call, messages: Messages) -> Result<Answer, Problem> {
    let Call { app, scope, parts } = &call;
    let stream = stream(scope, &parts.headers)?;
    scope.allow(Act::Create, stream.prefix())?;
    let options = WriteOptions::from_headers(&parts.headers)?;
    // The message is read before the call waits for the pipeline: unread, it would use up its connection's window.
    let mut room = Room::new(&call, WAIT_MAX);
    let message = messages.only(&mut room).await?;
    let patience = parts.extensions.get().copied().unwrap_or_default();
    let mut append = Append::begin(app, scope, &stream, patience).await?;
    let held = message.len() + without_blocking_others(message.len(), || otlp::event_bytes_max(&message));
    append.cover(held).await?;
    drop(room);
    append.identity.read_times_by(otlp::times_of);
    append.push_measured(held, move |emit| otlp::split_protobuf(&message, emit)).await?;
    let (done, _) = append.commit("otlp", options, Dedup::IfEvident).await?;
    // An empty `ExportLogsServiceResponse` says that no record was rejected.
    Ok(Answer::one(&()).of_writer(done.and_then(|done| done.written.writer)))
}
