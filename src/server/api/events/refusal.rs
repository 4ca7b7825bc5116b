//! Refuses a sender in the way that makes it retry, and logs the refusal, because several senders say nothing.
//!
//! | problem | the sender gets | because |
//! |---|---|---|
//! | 408, 429 | 503 | Fluentd retries nothing else |
//! | 503 on `_bulk` | a closed connection | rsyslog drops its batch on any error document |
//! | outcome unknown | a closed connection | syslog-ng drops on 504, and 503 has to mean "not written" |
//! | outcome unknown over gRPC | `DEADLINE_EXCEEDED` | OTLP retries that, and drops on `INTERNAL` |

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use axum::response::Response;
use base::wire::IDEMPOTENCY_KEY;
use hyper::{
    Method, Request, StatusCode, Uri,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, RETRY_AFTER},
};
use parking_lot::Mutex;
use proof::stream_name::NAME_BYTES_MAX;
use prost::Message;
use serde_json::{Value, json};

use super::{
    answer::PROTOBUF,
    fixed::{OTLP_EXPORT, SCRIBE_STREAM, is_fixed, misdirected},
    protocol::{PATH_PREFIX, Protocol, Target},
};
use crate::{
    api::{
        extensions::HangUp,
        grpc::{Dialect, status::Failure},
        response::problem::Slug,
    },
    metrics::EventTotals,
};

const ELASTIC_PRODUCT: hyper::header::HeaderName =
    hyper::header::HeaderName::from_static("x-elastic-product");
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// `google.rpc.Status`, the error of OTLP.
#[derive(Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

/// What is remembered of a sender's request for its answer.
pub struct Sender {
    uri: Uri,
    stream_header: Option<HeaderValue>,
    /// `Plain` for gRPC, whose status is made of the problem document later.
    protocol: Protocol,
    is_grpc: bool,
    is_write: bool,
    has_idempotency_key: bool,
}

impl Sender {
    /// None for a request to any other route.
    pub fn of<Bd>(request: &Request<Bd>) -> Option<Box<Self>> {
        let (uri, headers) = (request.uri(), request.headers());
        let is_grpc = uri.path() == OTLP_EXPORT && Dialect::of(request).is_some();
        (uri.path().starts_with(PATH_PREFIX)
            || is_grpc
            || is_fixed(request.method(), uri.path())
            || misdirected(request.method(), uri.path()).is_some())
        .then(|| {
            Box::new(Self {
                uri: uri.clone(),
                stream_header: headers.get(SCRIBE_STREAM).cloned(),
                is_grpc,
                protocol: Target::of(uri.path()).protocol(headers).unwrap_or(Protocol::Plain),
                is_write: matches!(*request.method(), Method::POST | Method::PUT),
                has_idempotency_key: headers.contains_key(IDEMPOTENCY_KEY),
            })
        })
    }

    /// Translates an answer, whichever layer has made it.
    pub async fn translate(
        &self,
        mut response: Response,
        client: IpAddr,
        log: &RefusalLog,
        totals: &EventTotals,
    ) -> Response {
        response.headers_mut().insert(ELASTIC_PRODUCT, const { HeaderValue::from_static("Elasticsearch") });
        let Some(Slug(slug)) = response.extensions().get().copied().filter(|_| self.is_write) else {
            return response;
        };
        let (mut parts, body) = response.into_parts();
        let document = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        if matches!(parts.status.as_u16(), 408 | 429) {
            parts.status = StatusCode::SERVICE_UNAVAILABLE;
            parts.headers.entry(RETRY_AFTER).or_insert(HeaderValue::from_static("1"));
        }
        if self.is_grpc && parts.status == StatusCode::INTERNAL_SERVER_ERROR {
            parts.status = StatusCode::GATEWAY_TIMEOUT;
        }
        if parts.status.is_client_error() {
            totals.add_refused();
        }
        let failure = Failure::from_document(parts.status, &document);
        log.note(slug, self.stream(), client, &failure.detail);
        let hangs_up = match parts.status.as_u16() {
            503 => self.protocol == Protocol::Elasticsearch,
            500 | 504 => !self.has_idempotency_key,
            _ => false,
        };
        if hangs_up {
            parts.extensions.insert(HangUp);
        }
        let (content_type, body) = self.error_body(failure, &document);
        parts.headers.remove(CONTENT_LENGTH);
        parts.headers.insert(CONTENT_TYPE, content_type);
        Response::from_parts(parts, body.into())
    }

    /// The stream that the request names, for the log.
    fn stream(&self) -> &str {
        match (Target::of(self.uri.path()), &self.stream_header) {
            (Target { is_fixed: true, .. }, Some(name)) => name.to_str().unwrap_or_default(),
            (target, _) => target.stream,
        }
    }

    fn error_body(&self, failure: Failure, problem: &[u8]) -> (HeaderValue, Vec<u8>) {
        let (status, code) = (failure.status.as_u16(), failure.to_status().code() as i32);
        let Failure { slug, detail, .. } = failure;
        let document = match self.protocol {
            Protocol::Plain => {
                let mut problem: Value = serde_json::from_slice(problem).unwrap_or_default();
                problem["status"] = status.into();
                return (HeaderValue::from_static("application/problem+json"), problem.to_string().into());
            }
            Protocol::OtlpProtobuf => return (PROTOBUF, RpcStatus { code, message: detail }.encode_to_vec()),
            Protocol::Loki(_) => {
                return (HeaderValue::from_static("text/plain; charset=utf-8"), detail.into());
            }
            Protocol::OtlpJson => json!({ "code": code, "message": detail }),
            Protocol::Elasticsearch => {
                json!({ "error": { "type": slug, "reason": detail }, "status": status })
            }
            Protocol::Splunk | Protocol::SplunkRaw => json!({ "text": detail, "code": splunk_code(status) }),
        };
        (HeaderValue::from_static("application/json"), document.to_string().into())
    }
}

/// The status codes of Splunk's HTTP Event Collector.
const fn splunk_code(status: u16) -> u8 {
    match status {
        401 => 3,   // Invalid authorization
        403 => 4,   // Invalid token
        503 => 9,   // Server is busy
        500.. => 8, // Internal server error
        _ => 6,     // Invalid data format
    }
}

/// Logs the first refusal of each kind, and then a count each minute.
#[derive(Clone, Default)]
pub struct RefusalLog(Arc<Mutex<BTreeMap<&'static str, Repeats>>>);

struct Repeats {
    count: u64,
    last_stream: String,
    last_client: IpAddr,
}

impl RefusalLog {
    fn note(&self, kind: &'static str, stream: &str, client: IpAddr, reason: &str) {
        let stream = &stream[..stream.floor_char_boundary(NAME_BYTES_MAX)];
        let mut kinds = self.0.lock();
        let count = kinds.get(kind).map_or(0, |repeats| repeats.count + 1);
        kinds.insert(kind, Repeats { count, last_stream: stream.to_owned(), last_client: client });
        if count == 0 {
            base::warn!(stream, %client, kind, reason, "events were refused");
            tokio::spawn(self.clone().log_repeats(kind));
        }
    }

    async fn log_repeats(self, kind: &'static str) {
        loop {
            tokio::time::sleep(LOG_INTERVAL).await;
            let mut kinds = self.0.lock();
            let Some(repeats) = kinds.remove(kind).filter(|repeats| repeats.count > 0) else { return };
            let Repeats { count, last_stream, last_client } = &repeats;
            base::warn!(kind, count, last_stream, %last_client, "more event requests were refused in the last minute");
            kinds.insert(kind, Repeats { count: 0, ..repeats });
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use hyper::Version;
    use types::error::Code;

    use super::*;
    use crate::api::response::problem::Problem;

    #[tokio::test]
    async fn otlp_over_grpc_gets_a_code_that_it_retries_unless_a_retry_cannot_help() {
        let request =
            Request::post(OTLP_EXPORT).version(Version::HTTP_2).header(CONTENT_TYPE, "application/grpc");
        let sender = Sender::of(&request.body(()).unwrap()).unwrap();
        let (log, totals) = (RefusalLog::default(), EventTotals::default());
        for (code, expected) in [
            (Code::RateLimited, tonic::Code::Unavailable),
            (Code::Timeout, tonic::Code::Unavailable),
            (Code::Overloaded, tonic::Code::Unavailable),
            (Code::OutcomeUnknown, tonic::Code::DeadlineExceeded),
            (Code::Internal, tonic::Code::DeadlineExceeded),
            (Code::TooLarge, tonic::Code::ResourceExhausted),
        ] {
            let refusal = Problem::new(code, "why").into_response();
            let status = sender.translate(refusal, [127, 0, 0, 1].into(), &log, &totals).await.status();
            assert_eq!(Failure::from_document(status, b"").to_status().code(), expected, "{code:?}");
        }
    }
}
