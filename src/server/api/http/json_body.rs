//! Requests whose body is one JSON object: read whole, taken apart, refused politely.
//!
//! Takes a request's headers and body, gives what the call's own `parse` makes of it, and the room it takes in the
//! pipeline. This module does not know any one call's fields.

use axum::body::Body;
use base::{
    access::Scope,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use hyper::HeaderMap;
use input::decode::fields::is_object;
use serde::Deserialize;
use types::{VALUE_BYTES_MAX, error::Code};

use crate::api::{
    app::{App, backend::Permit},
    request::body::{RequestBody, identity_only},
    response::problem::Problem,
};

/// Longest JSON body: a value of the largest size in base64, and room for the rest.
const BYTES_MAX: usize = VALUE_BYTES_MAX / 3 * 4 + (64 << 10);

/// What a parser asks before it takes memory: room for so many bytes beside the body's own.
pub(crate) type Reserve<'a> = &'a mut dyn FnMut(usize) -> Result<(), Problem>;

/// Reads a body whole and takes it apart with `parse`.
///
/// # Errors
/// 413, 408, 415, the permit's refusals, and what `parse` says.
pub(crate) async fn read_json<T>(
    app: &App,
    scope: &Scope,
    headers: &HeaderMap,
    body: Body,
    parse: impl FnOnce(&[u8], Reserve<'_>) -> Result<T, Problem>,
) -> Result<(Permit, T), Problem> {
    let mut body = RequestBody::new(body, headers, app.limits.read_timeout());
    let read = async {
        identity_only(headers)?;
        let mut permit = app.backend.permit(scope.holder(), 0)?;
        let bytes = body.collect(BYTES_MAX, |held| Ok(permit.cover(held)?)).await?;
        let turns = &app.memory().heavy_body_turns;
        let _turn = if bytes.len() >= HEAVY_BYTES { Some(turns.take(scope.holder(), 1).await) } else { None };
        let parsed = without_blocking_others(bytes.len(), || {
            let text = crate::api::request::headers::body_text(headers, &bytes)?;
            let held = bytes.len() + if let std::borrow::Cow::Owned(text) = &text { text.len() } else { 0 };
            parse(&text, &mut |more| Ok(permit.cover(held + more)?))
        })?;
        Ok((permit, parsed))
    };
    match read.await {
        Ok(read) => Ok(read),
        Err(problem) => Err(body.refuse(problem).await),
    }
}

/// A JSON document of a known shape.
///
/// # Errors
/// 400 with line and column.
pub(crate) fn parse_json<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Problem> {
    if !is_object(bytes) {
        return Err(Problem::new(Code::Malformed, "the JSON body is not an object"));
    }
    serde_json::from_slice(bytes)
        .map_err(|error| Problem::new(Code::Malformed, format!("invalid JSON body: {error}")))
}
