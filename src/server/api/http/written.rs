//! The answer to a write of one key.

use axum::body::Body;
use base::{access::Scope, wire::SCRIBE_SEQ};
use hyper::{Response, StatusCode, header::ETAG};
use store::state::batch::Draft;
use types::Seq;

use crate::api::{
    app::{App, Reply},
    ops::write::{Done, mark_replay, submit},
    request::headers::{WriteOptions, seq_values},
    response::json,
};

/// `{"key":…,"seq":N}` with its headers, and the receipt if it was asked for.
#[must_use]
pub fn answer(status: StatusCode, key: &[u8], done: &Done) -> Response<Body> {
    answer_with_size(status, key, None, done)
}

/// As [`answer`], with `"value_bytes":N` where the client may have meant another value than it has written.
#[must_use]
pub fn answer_with_size(
    status: StatusCode,
    key: &[u8],
    value_bytes: Option<usize>,
    done: &Done,
) -> Response<Body> {
    let Done { written, receipts } = done;
    let mut body = Vec::with_capacity(key.len() + 64);
    body.push(b'{');
    json::write_key(&mut body, key);
    body.extend_from_slice(b",\"seq\":");
    json::write_number(&mut body, written.first_seq.0);
    if let Some(value_bytes) = value_bytes {
        body.extend_from_slice(b",\"value_bytes\":");
        json::write_number(&mut body, value_bytes as u64);
    }
    if let Some(receipts) = receipts {
        receipts.write_one(&mut body);
    }
    body.push(b'}');
    let mut response = json::reply(status, body);
    with_seq(&mut response, written.first_seq);
    mark_replay(&mut response, *written);
    response
}

/// Adds `Scribe-Seq` and `ETag`.
pub fn with_seq(response: &mut Response<Body>, seq: Seq) {
    let (quoted, plain) = seq_values(seq);
    let headers = response.headers_mut();
    headers.insert(SCRIBE_SEQ, plain);
    headers.insert(ETAG, quoted);
}

/// What a call that deletes one key does once it knows which.
///
/// # Errors
/// As [`submit`], and the refusals of the permit and the draft.
pub async fn delete(app: &App, scope: &Scope, key: &[u8], options: WriteOptions) -> Reply {
    let permit = app.backend.permit(scope.holder(), key.len())?;
    let mut draft = Draft::with_capacity(1, key.len());
    draft.delete(key)?;
    let done = submit(app, scope, permit, draft, options).await?;
    Ok(answer(StatusCode::OK, key, &done))
}
