//! What a refused request is told: problem documents (RFC 9457), and the one mapping from [`Code`] to a
//! status.
//!
//! This module does not decide what is an error, and it does not log: the request's end counts it.

use std::time::Duration;

use axum::{body::Body, response::IntoResponse};
use base::wire::{IDEMPOTENCY_REPLAYED, SCRIBE_WRITER};
use hyper::{
    Response, StatusCode,
    header::{
        ACCEPT, ACCEPT_ENCODING, ALLOW, CONNECTION, CONTENT_RANGE, CONTENT_TYPE, HeaderName, HeaderValue,
        RETRY_AFTER,
    },
};
use types::{
    WriterStatus,
    error::{Code, Error},
};

/// A response that is not a success.
///
/// Boxed, because a reply is either this or an answer, and the answer is the common case.
#[derive(Debug)]
pub struct Problem(Box<Inner>);

#[derive(Debug)]
struct Inner {
    slug: &'static str,
    title: &'static str,
    status: StatusCode,
    detail: String,
    retry_after: Option<Duration>,
    headers: Vec<(HeaderName, HeaderValue)>,
    /// The members of the document that only this type of problem has.
    members: Vec<(&'static str, serde_json::Value)>,
    close: bool,
    /// What the problem was made from, unless it is one of HTTP alone.
    cause: Option<Error>,
}

/// The slug of a problem, left in the response's extensions for whoever counts errors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slug(pub &'static str);

/// What an answer without a delay of its own says about when to try again.
const RETRY_AFTER_DEFAULT: Duration = Duration::from_secs(1);

impl Problem {
    /// The problem of a code that the rest of the crate knows too.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Error::new(code, detail).into()
    }

    pub(crate) fn http(slug: &'static str, title: &'static str, status: StatusCode, detail: String) -> Self {
        Self(Box::new(Inner {
            slug,
            title,
            status,
            detail,
            retry_after: None,
            headers: Vec::new(),
            members: Vec::new(),
            close: false,
            cause: None,
        }))
    }

    /// 405, with the methods that the path does have.
    #[must_use]
    pub fn method_not_allowed(allow: &str) -> Self {
        let detail = format!("this path allows only {allow}");
        let mut problem =
            Self::http("method-not-allowed", "Method not allowed", StatusCode::METHOD_NOT_ALLOWED, detail);
        problem.0.headers.extend(HeaderValue::from_str(allow).ok().map(|allow| (ALLOW, allow)));
        problem
    }

    /// 405 on a key's path, with the routes that a client who posts data there is looking for.
    pub(crate) fn method_not_allowed_on_key(allow: &str) -> Self {
        Self::method_not_allowed(allow).with_detail(format!(
            "a key allows only {allow}; POST batches of records to /api/v1/batch, and events to /api/v1/events/{{stream}}"
        ))
    }

    /// The same problem in other words.
    pub(crate) fn with_detail(mut self, detail: String) -> Self {
        self.0.detail = detail;
        self
    }

    /// 415: the body's type is not one the path takes; these are.
    #[must_use]
    pub fn unsupported_media(detail: impl Into<String>, accepted: &'static str) -> Self {
        Self::unsupported(detail.into(), ACCEPT, accepted)
    }

    /// 415: the body's coding is not one the path takes; these are.
    #[must_use]
    pub fn unsupported_coding(detail: impl Into<String>, accepted: &'static str) -> Self {
        Self::unsupported(detail.into(), ACCEPT_ENCODING, accepted)
    }

    fn unsupported(detail: String, header: HeaderName, accepted: &'static str) -> Self {
        let problem = Self::http(
            "unsupported-media-type",
            "Unsupported content type or encoding",
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            detail,
        );
        problem.with_header((header, HeaderValue::from_static(accepted)))
    }

    /// 403: a web page of another site wants to write.
    #[must_use]
    pub fn cross_site() -> Self {
        let detail = "cross-origin write rejected: list the page's origin in security.cors_origins, or have the reverse proxy \
                      forward the Host header with its port";
        Self::new(Code::Forbidden, detail)
    }

    /// 403: a node without authentication was called by a name that may be another site's.
    #[must_use]
    pub fn unknown_host(host: &str) -> Self {
        let detail = format!(
            "this node has no authentication and does not know the host name {host:?}, {}",
            Self::UNKNOWN_HOST_ADVICE
        );
        Self::new(Code::Forbidden, detail)
    }

    /// How the detail of [`Problem::unknown_host`] ends.
    pub(crate) const UNKNOWN_HOST_ADVICE: &str = "which a web page could use for DNS rebinding: add the name to security.allowed_hosts, or use \
        localhost or an IP address";

    /// 400: clear HTTP on a port that takes TLS only.
    #[must_use]
    pub fn tls_required() -> Self {
        let detail = "this port accepts TLS only: use https:// (or see security.tls.plain)";
        Self::http("tls-required", "TLS is required", StatusCode::BAD_REQUEST, detail.to_owned()).closing()
    }

    /// 503: another node, which the call is about, does not answer.
    #[must_use]
    pub fn unreachable(detail: impl Into<String>) -> Self {
        Self::http(
            "unreachable",
            "The other node is unreachable",
            StatusCode::SERVICE_UNAVAILABLE,
            detail.into(),
        )
    }

    /// 501: the body is wrapped in a transfer coding beside `chunked`. What follows it cannot be found.
    #[must_use]
    pub fn transfer_coding() -> Self {
        Self::http(
            "unsupported-transfer-coding",
            "Unsupported transfer encoding",
            StatusCode::NOT_IMPLEMENTED,
            "Transfer-Encoding must be chunked; for compression, use Content-Encoding".to_owned(),
        )
        .closing()
    }

    /// 501: a gRPC method, or a use of one, that the ledger does not offer.
    #[must_use]
    pub fn unimplemented(detail: impl Into<String>) -> Self {
        Self::http("unimplemented", "The call is not implemented", StatusCode::NOT_IMPLEMENTED, detail.into())
    }

    /// 416: the range lies outside a value of this many bytes.
    #[must_use]
    pub fn range_not_satisfiable(value_bytes: usize) -> Self {
        let mut problem = Self::http(
            "range-not-satisfiable",
            "The range is outside the value",
            StatusCode::RANGE_NOT_SATISFIABLE,
            format!("the value has {value_bytes} bytes"),
        );
        let range = HeaderValue::from_str(&format!("bytes */{value_bytes}"));
        problem.0.headers.extend(range.ok().map(|range| (CONTENT_RANGE, range)));
        problem
    }

    /// The same problem with one header more.
    #[must_use]
    pub fn with_header(mut self, header: (HeaderName, HeaderValue)) -> Self {
        self.0.headers.push(header);
        self
    }

    /// The same problem with one member more in its document.
    pub(crate) fn with_member(mut self, name: &'static str, value: impl Into<serde_json::Value>) -> Self {
        self.0.members.push((name, value.into()));
        self
    }

    /// The same problem; the connection ends with it, because the rest of the request was not read.
    #[must_use]
    pub fn closing(mut self) -> Self {
        self.0.close = true;
        self
    }

    /// Its stable name.
    #[must_use]
    pub fn slug(&self) -> &'static str {
        self.0.slug
    }

    /// Its status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.0.status
    }

    /// The sentence for a person.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// Whether a read has needed something of which there is no good copy.
    pub(crate) fn is_loss(&self) -> bool {
        self.0.cause.as_ref().is_some_and(|cause| cause.loss().is_some())
    }

    /// The error, for a caller in this process.
    pub(crate) fn into_error(self) -> Error {
        let Inner { cause, detail, .. } = *self.0;
        cause.unwrap_or_else(|| Error::new(Code::Internal, detail))
    }

    fn retry_delay(&self) -> Option<Duration> {
        match self.0.status {
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                Some(self.0.retry_after.unwrap_or(RETRY_AFTER_DEFAULT))
            }
            _ => self.0.retry_after,
        }
    }

    /// The JSON document.
    #[must_use]
    pub fn document(&self) -> String {
        let mut document = serde_json::json!({
            "type": self.0.slug,
            "title": self.0.title,
            "status": self.0.status.as_u16(),
            "detail": self.0.detail,
        });
        if let Some(delay) = self.retry_delay() {
            let ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
            document["retry_after_ms"] = ms.into();
        }
        for (name, value) in &self.0.members {
            document[*name] = value.clone();
        }
        document.to_string()
    }
}

/// Status and title of a code: the whole mapping.
const fn describe(code: Code) -> (StatusCode, &'static str) {
    match code {
        Code::Malformed => (StatusCode::BAD_REQUEST, "Invalid request"),
        Code::InvalidKey => (StatusCode::BAD_REQUEST, "Invalid key"),
        Code::InvalidConfig => (StatusCode::BAD_REQUEST, "Invalid configuration"),
        Code::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "The request is too large"),
        Code::NotFound => (StatusCode::NOT_FOUND, "Not found"),
        Code::NoSuchRoute => (StatusCode::NOT_FOUND, "No such path"),
        Code::Conflict => (StatusCode::CONFLICT, "The request conflicts with the current state"),
        Code::PreconditionFailed => (StatusCode::PRECONDITION_FAILED, "Precondition failed"),
        Code::IdempotencyMismatch => {
            (StatusCode::UNPROCESSABLE_ENTITY, "The idempotency key was already used with different content")
        }
        Code::StaleNumber => (StatusCode::CONFLICT, "The writer has already sent a higher number"),
        Code::Unauthorized => (StatusCode::UNAUTHORIZED, "Credentials are missing or invalid"),
        Code::Forbidden => (StatusCode::FORBIDDEN, "Permission denied"),
        Code::RateLimited => (StatusCode::TOO_MANY_REQUESTS, "Rate limit exceeded"),
        Code::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, "The node is overloaded"),
        Code::IdempotencyFull => (StatusCode::SERVICE_UNAVAILABLE, "The table of idempotency keys is full"),
        Code::NoQuorum => (StatusCode::SERVICE_UNAVAILABLE, "No leader or no quorum"),
        Code::DiskFull => (StatusCode::SERVICE_UNAVAILABLE, "The disk is full"),
        Code::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "Temporarily unavailable"),
        Code::OutcomeUnknown => (StatusCode::GATEWAY_TIMEOUT, "The outcome of the write is unknown"),
        Code::Timeout => (StatusCode::REQUEST_TIMEOUT, "The request timed out"),
        Code::Corrupt => (StatusCode::INTERNAL_SERVER_ERROR, "Stored data is corrupt"),
        Code::Io => (StatusCode::INTERNAL_SERVER_ERROR, "The disk or network failed"),
        Code::Expired => (StatusCode::GONE, "The event has expired"),
        Code::Erased => (StatusCode::GONE, "The value was erased"),
        Code::HistoryLost => (StatusCode::CONFLICT, "The ledger has lost the cursor's history"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "Internal error"),
    }
}

/// `Scribe-Writer`, which the answer to a numbered write has whether its condition has held or not.
pub(crate) fn writer_header(status: Option<WriterStatus>) -> Option<(HeaderName, HeaderValue)> {
    let value = match status? {
        WriterStatus::Next => HeaderValue::from_static("next"),
        other => other.to_string().try_into().ok()?,
    };
    Some((SCRIBE_WRITER, value))
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let (status, title) = describe(error.code());
        let status = if error.is_for_verifiers() { StatusCode::FORBIDDEN } else { status };
        let mut problem = Self::http(error.code().slug(), title, status, error.message().to_owned());
        problem.0.retry_after = error.retry_delay();
        if error.is_replayed() {
            problem.0.headers.push((IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true")));
        }
        problem.0.headers.extend(writer_header(error.writer()));
        problem.0.cause = Some(error);
        problem
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::from(self.document()));
        *response.status_mut() = self.0.status;
        response.extensions_mut().insert(Slug(self.0.slug));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if let Some(delay) = self.retry_delay() {
            // The header counts whole seconds; a client that obeys it must not come too early.
            let secs = delay.as_millis().div_ceil(1_000).max(1);
            headers.insert(RETRY_AFTER, HeaderValue::from(u64::try_from(secs).unwrap_or(u64::MAX)));
        }
        if self.0.close {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        for (name, value) in self.0.headers {
            headers.append(name, value);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_has_what_rfc_9457_and_the_contract_name() {
        let problem: Problem = Error::new(Code::Overloaded, "the pipeline is full")
            .retry_after(Duration::from_millis(1_200))
            .into();
        let document: serde_json::Value = serde_json::from_str(&problem.document()).unwrap();
        assert_eq!(document["type"], "overloaded");
        assert_eq!(document["status"], 503);
        assert_eq!(document["detail"], "the pipeline is full");
        assert_eq!(document["retry_after_ms"], 1_200);
        let response = problem.into_response();
        assert_eq!(response.headers()[RETRY_AFTER], "2");
        assert_eq!(response.headers()[CONTENT_TYPE], "application/problem+json");
    }

    #[test]
    fn every_code_has_a_title_of_its_own() {
        let titles = std::collections::BTreeSet::from_iter(Code::ALL.iter().map(|code| describe(*code).1));
        assert_eq!(titles.len(), Code::ALL.len());
    }

    #[test]
    fn a_removal_is_410_or_for_verifiers_403_and_keeps_its_code() {
        for (code, slug) in [(Code::Expired, "expired"), (Code::Erased, "erased")] {
            for (error, status) in
                [(Error::new(code, "x"), 410), (Error::new(code, "x").for_verifiers(), 403)]
            {
                let problem = Problem::from(error);
                assert_eq!((problem.status().as_u16(), problem.slug()), (status, slug));
                assert_eq!(problem.into_error().code(), code);
            }
        }
        assert_eq!(Problem::from(Error::new(Code::NotFound, "x").for_verifiers()).status(), 404);
    }

    #[test]
    fn refusals_that_pass_always_say_when_to_come_back() {
        for code in [Code::RateLimited, Code::DiskFull, Code::NoQuorum, Code::Unavailable] {
            assert!(Problem::new(code, "x").into_response().headers().contains_key(RETRY_AFTER), "{code:?}");
        }
        assert!(!Problem::new(Code::NotFound, "x").into_response().headers().contains_key(RETRY_AFTER));
    }
}
