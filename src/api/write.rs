//! The end that all writes share: into the pipeline, and the answer that comes back.
//!
//! This module does not read bodies or shape answers beyond the two that several calls have in common.

use axum::body::Body;
use hyper::{
    Response, StatusCode,
    header::{ETAG, HeaderValue},
};
use tokio::time::timeout;

use super::{
    App, Reply,
    backend::{Backend, WritePermit},
    guard::check_draft,
    headers::{WriteOptions, seq_values},
    json,
    problem::Problem,
    receipt::Receipts,
};
use crate::{
    access::Scope,
    error::Code,
    pipeline::message::Written,
    state::batch::Draft,
    types::Seq,
    wire::{IDEMPOTENCY_REPLAYED, SCRIBE_SEQ},
};

/// What became of a request.
#[derive(Debug)]
pub struct Done {
    /// Where its records are.
    pub written: Written,
    /// Their receipts, if it asked for them.
    pub(super) receipts: Option<Receipts>,
}

/// Hands a request over and waits for its outcome, for as long as `limits.write_timeout` allows; for its receipts
/// after that, if it wants them.
///
/// # Errors
/// As [`WritePermit::submit`]; 403 for a key that whoever asks may not write; 504 `outcome-unknown` when the wait is over first.
pub async fn submit<B: Backend>(
    app: &App<B>,
    scope: &Scope,
    permit: B::Permit,
    mut draft: Draft,
    options: WriteOptions,
) -> Result<Done, Problem> {
    if let Some(condition) = options.condition {
        draft.set_condition(condition);
    }
    check_draft(scope, &mut draft, options.condition)?;
    if let Some(key) = options.idempotency_key {
        draft.set_idempotency_key(scope.idempotency_key(key));
    }
    let audited = scope.begin_write(draft.keys().map(|(op, _)| op));
    let written = match timeout(app.limits.write_timeout(), permit.submit(draft)).await {
        Ok(outcome) => {
            match &outcome {
                Ok(Written { first_seq, count, replayed: false, .. }) => {
                    audited.stored(first_seq.0..first_seq.0 + count)
                }
                Err(error) if error.code() == Code::OutcomeUnknown => drop(audited),
                _ => audited.cancel(),
            }
            outcome?
        }
        Err(_) => {
            return Err(Problem::new(
                Code::OutcomeUnknown,
                format!(
                    "the write did not finish within {:?} and may still happen; repeating it with the same \
                 Idempotency-Key is safe",
                    app.limits.write_timeout()
                ),
            ));
        }
    };
    let receipts = match options.receipt {
        // Boxed: the common write does not carry it.
        Some(witnesses) => Some(Box::pin(Receipts::of(app, written, witnesses)).await),
        None => None,
    };
    Ok(Done { written, receipts })
}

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

/// Says so when this is the first answer given again.
pub fn mark_replay(response: &mut Response<Body>, written: Written) {
    if written.replayed {
        response.headers_mut().insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
    }
}

/// What a call that deletes one key does once it knows which.
///
/// # Errors
/// As [`submit`], and the refusals of the permit and the draft.
pub async fn delete<B: Backend>(app: &App<B>, scope: &Scope, key: &[u8], options: WriteOptions) -> Reply {
    let permit = app.backend.permit(key.len())?;
    let mut draft = Draft::with_capacity(1, key.len());
    draft.delete(key)?;
    let done = submit(app, scope, permit, draft, options).await?;
    Ok(answer(StatusCode::OK, key, &done))
}
