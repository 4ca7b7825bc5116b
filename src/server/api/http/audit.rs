//! `GET /api/v1/audit`: the audit events that are records of the ledger, of all members, a page at a time.

use std::sync::Arc;

use axum::extract::State;
use base::memory::{Share, attach};
use hyper::{StatusCode, http::request::Parts};

use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::audit::{Wanted, read_events},
    request::query::Query,
    response::json,
};

/// About what a page takes, as records and as JSON.
const PAGE_MEMORY_BYTES: usize = 1 << 20;

/// `GET /api/v1/audit`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &["since_ms", "who", "event", "cursor", "consistency"])?;
    let wanted = Wanted {
        since_ms: query.number("since_ms")?.unwrap_or(0),
        who: query.bytes("who"),
        kind: query.bytes("event"),
        cursor: query.bytes("cursor"),
        consistency: query.consistency()?,
    };
    let mut reservation = app.memory().reserve(scope.holder(), Share::Exports, PAGE_MEMORY_BYTES).await?;
    let page = serde_json::json!(read_events(&app, scope, wanted).await?).to_string();
    let reservation = reservation.split(page.len());
    Ok(json::reply(StatusCode::OK, attach(page.into(), reservation)))
}
