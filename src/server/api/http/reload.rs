//! `POST /api/v1/config/reload`: has this node read its configuration again. The work is `server/reload.rs`'s.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::http::request::Parts;

use super::administer::{json_or_nothing, read};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::status::reload,
    request::query::no_query,
    response::json,
};

/// `POST /api/v1/config/reload`
///
/// # Errors
/// 400 with what a start would say of the configuration; nothing has changed then.
pub async fn post(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    json::ok(&reload(&app, &scope).await?)
}
