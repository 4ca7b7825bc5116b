//! `GET /api/v1/audit`: the audit events that are records of the ledger, of all members, a page at a time.

use std::sync::Arc;

use axum::extract::State;
use base::memory::{Share, attach};
use hyper::{StatusCode, http::request::Parts};

use super::seen;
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
    let seen = seen::check(&app, &scope, &parts.headers).await?;
    let mut reservation = app.memory().reserve(scope.holder(), Share::Exports, PAGE_MEMORY_BYTES).await?;
    let events = read_events(&app, scope.clone(), wanted).await?;
    let seen = seen::Header::new(&app, &scope, seen, &[], events.position).await?;
    let page = serde_json::json!(events).to_string();
    let reservation = reservation.split(page.len());
    Ok(seen.add_to(json::reply(StatusCode::OK, attach(page.into(), reservation))))
}
