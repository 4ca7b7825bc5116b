//! The end that all writes share: into the pipeline, and the answer that comes back.
//!
//! This module does not read bodies or shape answers beyond the two that several calls have in common.

use axum::body::Body;
use base::{access::Scope, wire::IDEMPOTENCY_REPLAYED};
use hyper::{Response, header::HeaderValue};
use replication::pipeline::message::Written;
use store::state::batch::Draft;
use tokio::time::timeout;
use types::error::{Code, Error};

use super::receipt::Receipts;
use crate::api::{
    app::{App, backend::Permit},
    guard::check_draft,
    request::headers::WriteOptions,
    response::problem::{Problem, writer_header},
};

/// What became of a request.
#[derive(Debug)]
pub struct Done {
    /// Where its records are.
    pub written: Written,
    /// Their receipts, if it asked for them.
    pub(crate) receipts: Option<Receipts>,
}

/// Hands a request over and waits for its outcome, for as long as `limits.write_timeout` allows; for its receipts
/// after that, if it wants them.
///
/// # Errors
/// As `WritePermit::submit`; 403 for a key that whoever asks may not write; 504 `outcome-unknown` when the wait is over first.
pub async fn submit(
    app: &App,
    scope: &Scope,
    permit: Permit,
    mut draft: Draft,
    options: WriteOptions,
) -> Result<Done, Problem> {
    if let Some(condition) = options.condition {
        draft.set_condition(condition);
    }
    check_draft(scope, &mut draft, options.condition)?;
    if let Some(key) = options.idempotency_key {
        set_key(app, scope, &mut draft, key);
    }
    if scope.name().is_some() && draft.may_have_events() {
        draft.set_sender(scope.sender());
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
        Err(_) => return Err(timed_out(app).into()),
    };
    let receipts = match options.receipt {
        // Boxed: the common write does not carry it.
        Some(witnesses) => Some(Box::pin(Receipts::of(app, scope.holder(), written, witnesses)).await),
        None => None,
    };
    Ok(Done { written, receipts })
}

/// Takes the number of a numbered request without records, such as a writer's closing request. The caller has checked that
/// `scope` may write.
///
/// # Errors
/// As [`submit`].
pub async fn take_number(app: &App, scope: &Scope, permit: Permit, key: String) -> Result<Done, Problem> {
    let mut draft = Draft::without_records()?;
    set_key(app, scope, &mut draft, key);
    let written =
        timeout(app.limits.write_timeout(), permit.submit(draft)).await.map_err(|_| timed_out(app))??;
    Ok(Done { written, receipts: None })
}

fn set_key(app: &App, scope: &Scope, draft: &mut Draft, key: String) {
    draft.set_idempotency_key(scope.idempotency_key(key));
    draft.set_owner(app.backend.live().ok().and_then(|live| live.owner(scope)));
}

fn timed_out(app: &App) -> Error {
    let why = format!(
        "the write timed out after {:?} and may still be committed; it is safe to retry with the same Idempotency-Key",
        app.limits.write_timeout()
    );
    Error::new(Code::OutcomeUnknown, why)
}

/// Says whether this is the first answer given again, and what the ledger knew of the writer.
pub fn mark_replay(response: &mut Response<Body>, written: Written) {
    response.headers_mut().extend(writer_header(written.writer));
    if written.replayed {
        response.headers_mut().insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
    }
}
