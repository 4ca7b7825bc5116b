//! `/api/v1/backups`: whoever has taken a backup says so, and the node's metrics tell how old it is.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::http::request::Parts;
use serde_json::json as json_value;
use types::{
    Seq,
    error::{Code, Error},
};

use super::administer::read;
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::blocking::blocking,
    request::{admin_body::Object, query::no_query},
    response::json,
};

/// `POST /api/v1/backups` `{"records":N}`.
///
/// # Errors
/// The problem to answer with.
pub async fn post(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    let records = read(&app, &parts, body, |body| Object::read(body, &["records"])?.count("records")).await?;
    let written = app.backend.next_seq();
    if records > written.0 {
        let detail = format!("the backup's record count ({records}) exceeds this node's ({written})");
        return Err(Error::new(Code::Malformed, detail).into());
    }
    let node = Arc::clone(&app.node);
    blocking(&app, scope.holder(), move |_| node.note_backup(Seq(records))).await?;
    json::ok(&json_value!({ "records": records }))
}
