//! Problems as gRPC statuses.

use axum::body::Body;
use base::wire::grpc::{MEDIA_TYPE, SCRIBE_PROBLEM, SCRIBE_STATUS};
use hyper::{
    HeaderMap, Response, StatusCode,
    header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue},
};
use serde_json::Value;
use tonic::{Code, Status};

use super::{Dialect, etcd_status};
use crate::api::response::problem::Problem;

/// The longest text in a trailer: escaped, it stays below the 8 KiB of metadata that clients take.
const DETAIL_BYTES_MAX: usize = 2_000;

/// Why a call has failed, in HTTP's terms.
pub struct Failure {
    pub status: StatusCode,
    pub slug: String,
    pub detail: String,
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self {
            status: problem.status(),
            slug: problem.slug().to_owned(),
            detail: problem.detail().to_owned(),
        }
    }
}

impl Failure {
    /// Reads a problem document back.
    pub fn from_document(status: StatusCode, document: &[u8]) -> Self {
        let document: Value = serde_json::from_slice(document).unwrap_or_default();
        let text = |name: &str| document[name].as_str().unwrap_or_default().to_owned();
        Self { status, slug: text("type"), detail: text("detail") }
    }

    /// The status in `scribe.v1`. Clients retry `Unavailable` on their own, so only 503 ("not written") becomes that.
    pub fn to_status(&self) -> Status {
        let code = match self.status.as_u16() {
            400 | 422 => Code::InvalidArgument,
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::NotFound,
            408 | 504 => Code::DeadlineExceeded,
            409 | 412 => Code::FailedPrecondition,
            410 => Code::OutOfRange,
            413 | 429 => Code::ResourceExhausted,
            501 => Code::Unimplemented,
            503 => Code::Unavailable,
            _ if self.slug == "corrupt" => Code::DataLoss,
            _ => Code::Internal,
        };
        Status::new(code, &self.detail[..self.detail.floor_char_boundary(DETAIL_BYTES_MAX)])
    }

    /// The trailers that end a call with this failure.
    pub(in crate::api) fn trailers(&self, dialect: Dialect) -> HeaderMap {
        let status = match dialect {
            Dialect::Scribe => self.to_status(),
            Dialect::Etcd | Dialect::Gateway => etcd_status::to_status(self),
        };
        let mut trailers = HeaderMap::new();
        // The text is percent-encoded, so it is always a valid header value.
        let _ = status.add_header(&mut trailers);
        trailers.extend(HeaderValue::from_str(&self.slug).ok().map(|slug| (SCRIBE_PROBLEM, slug)));
        trailers.insert(SCRIBE_STATUS, self.status.as_u16().into());
        trailers
    }

    /// The answer of a call that fails before its first message. It keeps the problem's headers, such as `Retry-After`.
    pub(in crate::api) fn into_response(self, dialect: Dialect, mut headers: HeaderMap) -> Response<Body> {
        headers.remove(CONTENT_LENGTH);
        if dialect == Dialect::Gateway {
            return etcd_status::refuse(&self, headers);
        }
        headers.remove(CONNECTION);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        headers.extend(self.trailers(dialect));
        let mut response = Response::new(Body::empty());
        *response.headers_mut() = headers;
        response
    }
}
