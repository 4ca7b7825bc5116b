//! `POST /api/v1/config/reload`: has this node read its configuration again. The work is `server/reload.rs`'s.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::http::request::Parts;
use tokio::sync::oneshot;

use super::{
    App, Reply,
    administer::{json_or_nothing, read},
    backend::Backend,
    json,
    query::no_query,
};
use crate::{
    access::Scope,
    config::Reloaded,
    error::{Code, Error, Result},
};

/// A client's request for a reload.
#[derive(Debug)]
pub struct ReloadRequest {
    /// The client's name.
    pub by: Option<String>,
    /// Where the outcome goes.
    pub reply: oneshot::Sender<Result<Reloaded>>,
}

/// `POST /api/v1/config/reload`
///
/// # Errors
/// 400 with what a start would say of the configuration; nothing has changed then.
pub async fn post<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    json::ok(&reload(&app, &scope).await?)
}

pub(super) async fn reload<B: Backend>(app: &App<B>, scope: &Scope) -> Result<Reloaded> {
    let unavailable = || Error::new(Code::Unavailable, "this server does not reload its configuration now");
    let (reply, outcome) = oneshot::channel();
    let request = ReloadRequest { by: scope.name().map(Into::into), reply };
    app.reloads.as_ref().ok_or_else(unavailable)?.send(request).await.map_err(|_| unavailable())?;
    outcome.await.map_err(|_| unavailable())?
}
