//! etcd's paths outside `/v3/`. On the client port they are keys or the ledger's own, so only `network.grpc_port` has them.

use std::sync::Arc;

use axum::extract::State;
use hyper::{StatusCode, Uri};
use serde_json::json;

use super::VERSION;
use crate::api::{
    app::{App, Reply},
    response::json::{ok, reply},
};

pub const VERSION_PATH: &str = "/v3/version";
pub const HEALTH_PATH: &str = "/v3/health";

/// Moves such a path under `/v3/`, where the router has it.
pub fn rewrite(uri: &mut Uri) {
    let rest = match uri.path() {
        path @ ("/version" | "/health") => path.strip_prefix('/'),
        path => path.strip_prefix("/v3beta/").or_else(|| path.strip_prefix("/v3alpha/")),
    };
    let Some(path) = rest.and_then(|rest| format!("/v3/{rest}").parse().ok()) else { return };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(path);
    if let Ok(moved) = Uri::from_parts(parts) {
        *uri = moved;
    }
}

pub async fn version() -> Reply {
    ok(&json!({ "etcdserver": VERSION, "etcdcluster": VERSION }))
}

pub async fn health(State(app): State<Arc<App>>) -> Reply {
    let Err(why) = app.node.healthy() else { return ok(&json!({ "health": "true", "reason": "" })) };
    Ok(reply(
        StatusCode::SERVICE_UNAVAILABLE,
        json!({ "health": "false", "reason": why.message() }).to_string(),
    ))
}
