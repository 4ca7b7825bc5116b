//! `/api/v1/seal`: ends the open segment, so that what is written is in files, which backups copy and the archive gets.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::http::request::Parts;
use serde_json::json as json_value;

use super::administer::{json_or_nothing, read};
use crate::api::{
    app::{App, Reply},
    request::query::no_query,
    response::json,
};

/// `POST /api/v1/seal`. What the body says does not matter.
///
/// # Errors
/// The problem to answer with.
pub async fn post(State(app): State<Arc<App>>, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    let sealed = app.backend.end_segment().await?;
    json::ok(&json_value!({ "sealed": sealed.0 }))
}
