//! `/api/v1/backups`: whoever has taken a backup says so, and the node's metrics tell how old it is.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::http::request::Parts;
use serde_json::json as json_value;

use super::{
    App, Reply, admin_body::Object, administer::read, backend::Backend, blocking::blocking, json,
    query::no_query,
};
use crate::types::Seq;

/// `POST /api/v1/backups` `{"records":N}`.
///
/// # Errors
/// The problem to answer with.
pub async fn post<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    let records = read(&app, &parts, body, |body| Object::read(body, &["records"])?.count("records")).await?;
    let node = Arc::clone(&app.node);
    blocking(&app.backend, move || node.note_backup(Seq(records))).await?;
    json::ok(&json_value!({ "records": records }))
}
