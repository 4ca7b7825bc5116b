//! `/api/loki/api/v1/`: the part of Loki's HTTP API that `logcli` and Grafana read with.
//!
//! ```text
//! params ─► query, lists, tail ─► entries, samples ─► answer: whole and within the memory budget, or refused
//! ```
//!
//! This module does not own the language (`query`), the scan (`read::search`) or WebSocket frames (`listener`).

pub(crate) mod again;
mod answer;
mod entries;
pub(crate) mod fields;
mod handshake;
pub(crate) mod lists;
mod params;
pub(crate) mod query;
mod samples;
pub(crate) mod tail;
mod time;

use axum::response::Response;
use hyper::{
    StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS},
};
use types::error::Code;

use crate::api::{
    grpc::status::Failure,
    response::problem::{Problem, Slug},
};

/// What all of Loki's paths begin with.
pub(crate) const PATH_PREFIX: &str = "/api/loki/";

/// Turns a problem document, whichever layer has made it, into the plain text that Loki's clients show.
pub(crate) async fn translate(response: Response) -> Response {
    if response.extensions().get::<Slug>().is_none() || response.status() == StatusCode::METHOD_NOT_ALLOWED {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let document = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Failure { detail, .. } = Failure::from_document(parts.status, &document);
    parts.headers.remove(CONTENT_LENGTH);
    parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    parts.headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    Response::from_parts(parts, (detail + "\n").into())
}

/// The refusal of a route that only Loki itself has.
pub(crate) fn no_such_route(path: &str) -> Problem {
    let detail = format!(
        "{path} is not supported; /api/loki/api/v1/ has query_range, query, labels, label/{{name}}/values, series, \
         index/stats, detected_fields and tail. Push to /api/v1/events/{{stream}}/loki/api/v1/push"
    );
    Problem::new(Code::NoSuchRoute, detail)
}

/// Explains why a path of Loki's without `/api` was refused as a key.
pub(crate) fn lacking_api(problem: Problem) -> Problem {
    let advice = "Loki's routes are under /api: end the URL of logcli or Grafana with /api";
    let detail = format!("{advice}. This path was treated as a key: {}", problem.detail());
    if matches!(problem.status().as_u16(), 400 | 404 | 405) { problem.with_detail(detail) } else { problem }
}
