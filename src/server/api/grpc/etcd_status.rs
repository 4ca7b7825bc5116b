//! Failures as etcd's clients know them, in gRPC and in the JSON gateway.

use axum::body::Body;
use base::wire::{ERASED, EXPIRED};
use hyper::{HeaderMap, Response, StatusCode};
use serde_json::json;
use tonic::{Code, Code as GrpcCode, Status};

use super::status::Failure;
use crate::api::response::{json::reply, problem::Problem};

pub(crate) const FUTURE_REVISION: &str = "future-revision";

pub(crate) const TTL_TOO_LARGE: &str = "ttl-too-large";

pub(crate) const ELECTION: &str = "election";

/// The slugs that `auth` gives a 401, which etcd spells in three ways.
pub(crate) const NO_TOKEN: &str = "no-token";

pub(crate) const BAD_PASSWORD: &str = "bad-password";

/// A failure as etcd's clients know it. Details that this module writes are etcd's texts already.
pub fn to_status(failure: &Failure) -> Status {
    let ours = failure.to_status();
    let (code, text) = match failure.slug.as_str() {
        ELECTION => return Status::unknown(ours.message()),
        FUTURE_REVISION | TTL_TOO_LARGE => (Code::OutOfRange, ours.message()),
        NO_TOKEN => (Code::InvalidArgument, "user name is empty"),
        BAD_PASSWORD => (Code::InvalidArgument, "authentication failed, invalid user ID or password"),
        EXPIRED | ERASED => (Code::OutOfRange, "mvcc: required revision has been compacted"),
        "unauthorized" => (Code::Unauthenticated, "invalid auth token"),
        // etcd's own text would send the reader to look for a grant.
        "forbidden" if failure.detail.ends_with(Problem::UNKNOWN_HOST_ADVICE) => {
            (ours.code(), ours.message())
        }
        "forbidden" => (Code::PermissionDenied, "permission denied"),
        "too-large" => (Code::InvalidArgument, "request is too large"),
        "overloaded" | "rate-limited" => (Code::ResourceExhausted, "too many requests"),
        "disk-full" => (Code::ResourceExhausted, "mvcc: database space exceeded"),
        "no-quorum" => (Code::Unavailable, "no leader"),
        "outcome-unknown" => (Code::Unavailable, "request timed out"),
        _ => (ours.code(), ours.message()),
    };
    Status::new(code, format!("etcdserver: {text}"))
}

/// The gateway's error document, with the headers of the problem that it replaces.
pub fn refuse(failure: &Failure, mut headers: HeaderMap) -> Response<Body> {
    let status = to_status(failure);
    let http = match status.code() {
        GrpcCode::InvalidArgument | GrpcCode::OutOfRange | GrpcCode::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        GrpcCode::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        GrpcCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => failure.status,
    };
    let document =
        json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() });
    let mut response = reply(http, document.to_string());
    headers.extend(std::mem::take(response.headers_mut()));
    *response.headers_mut() = headers;
    response
}
