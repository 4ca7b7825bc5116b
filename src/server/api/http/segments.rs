//! `/api/v1/segments`: the manifest, a row for every segment.

use std::sync::Arc;

use axum::extract::State;
use hyper::http::request::Parts;

use crate::api::{
    app::{App, Reply},
    ops::{page::page_limit, segments::rows},
    request::query::Query,
    response::json,
};

/// `GET /api/v1/segments`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &["from", "limit"])?;
    let limit = match query.number("limit")? {
        None => usize::MAX,
        limit => page_limit(limit)?,
    };
    let mut rows = rows(app.backend.proofs()?, query.number("from")?.unwrap_or(0), limit);
    if crate::api::ops::retention::is_in_use(&app) {
        rows.iter_mut().for_each(|row| row.edition = row.edition.or(Some(0)));
    }
    json::ok(&rows)
}
