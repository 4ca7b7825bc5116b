//! What the node says about itself: status, health and metrics.
//!
//! The numbers come from the node through `NodeView`; this file owns only their shape.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::access::{Need, Scope};
use engine::node::Reason;
use hyper::{
    HeaderMap, Response, StatusCode,
    header::{ACCEPT, CONTENT_TYPE, HeaderValue},
    http::request::Parts,
};
use serde_json::json as json_value;
use types::error::{Code, Error};

use super::server_metrics::measured;
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    guard::UnknownHost,
    ops::status::status_of,
    request::query::{Query, no_query},
    response::{json, problem::Problem},
};

/// `GET /api/v1/status`
///
/// # Errors
/// The problem to answer with.
pub async fn status(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(&status_of(&app))
}

/// `GET /health`, `GET /api/v1/health`: as `/readyz`.
///
/// # Errors
/// 503 with the reason.
pub async fn health(State(app): State<Arc<App>>) -> Reply {
    app.node.healthy().map_err(unavailable)?;
    Ok(json::reply(StatusCode::OK, r#"{"status":"ok"}"#))
}

/// `GET /livez`: the process answers, and nothing else is asked.
///
/// # Errors
/// None.
pub async fn livez() -> Reply {
    Ok(json::reply(StatusCode::OK, r#"{"status":"ok"}"#))
}

/// `GET /readyz`: 200 while reads are served. A full disk stops writes, each of which says so; taking the node
/// out of service would stop its reads too. `?verbose` names it, to whoever may see how the node fares.
///
/// # Errors
/// 503 with the reason.
pub async fn readyz(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let verbose = Query::parse(parts.uri.query(), &["verbose"])?.flag("verbose")?;
    // The caller's key may be in the ledger that the archive holds, and this node would otherwise seem well.
    let has_lost_keys = || {
        matches!(scope, Scope::Unverified(_))
            && app.node.status().writes.reason == Some(Reason::OtherLedger.slug())
    };
    let verbose = verbose
        && (scope.admit(Need::Metrics).is_ok() || has_lost_keys())
        && UnknownHost::check(&parts.extensions).is_ok();
    app.node.healthy().map_err(unavailable)?;
    if !verbose {
        return Ok(json::reply(StatusCode::OK, r#"{"status":"ok"}"#));
    }
    let status = app.node.status();
    json::ok(&json_value!({
        "status": "ok",
        "writes": status.writes,
        "checks": {
            "reads": "ok",
            "writes": status.writes.detail.as_deref().unwrap_or("ok"),
            "leader": status.leader_id,
            "committed": status.log.committed,
            "applied": status.log.applied,
            "clock": status.clock.warning.as_deref().unwrap_or("ok"),
            "idempotency": status.idempotency.warning.unwrap_or("ok"),
            "integrity": status.integrity.summary,
            "archive": status.archive.summary(),
        },
        "stages": status.stages,
    }))
}

/// Probes know 200 and 503; the code stays in the document unless it would say another status.
fn unavailable(error: Error) -> Problem {
    let problem = Problem::from(error.clone());
    if problem.status() == StatusCode::SERVICE_UNAVAILABLE {
        return problem;
    }
    Problem::new(Code::Unavailable, error.message())
}

/// `GET /metrics`, `GET /api/v1/metrics`: JSON, or Prometheus text where the client asks for it.
///
/// # Errors
/// The problem to answer with.
pub async fn metrics(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    if wants_prometheus(&parts.headers) {
        return Ok(prometheus_text(&app));
    }
    json::ok(&app.metrics.to_json(&measured(&app)))
}

/// `GET /api/v1/metrics/hour`
///
/// # Errors
/// 400 for a query.
pub async fn last_hour(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(&app.metrics.last_hour())
}

/// `GET /metrics/prometheus`
///
/// # Errors
/// None.
pub async fn prometheus(State(app): State<Arc<App>>) -> Reply {
    Ok(prometheus_text(&app))
}

fn prometheus_text(app: &App) -> Response<Body> {
    prometheus_reply(app.metrics.to_prometheus(&measured(app)))
}

pub(super) fn prometheus_reply(text: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(text.into());
    let content_type = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// The first type named decides; what scrapers send begins with one of theirs. `*/*` gets JSON.
fn wants_prometheus(headers: &HeaderMap) -> bool {
    let accept = headers.get(ACCEPT).map(HeaderValue::as_bytes).unwrap_or_default();
    let accept = String::from_utf8_lossy(accept).to_ascii_lowercase();
    for range in accept.split(',') {
        match range.split(';').next().unwrap_or_default().trim() {
            "application/json" => return false,
            "text/plain" | "application/openmetrics-text" => return true,
            _ => {}
        }
    }
    false
}

/// `GET /openapi.json`
///
/// # Errors
/// None.
pub async fn openapi() -> Reply {
    Ok(json::reply(StatusCode::OK, OPENAPI))
}

/// OpenAPI 3.1 of everything the server answers.
pub const OPENAPI: &str = include_str!("openapi.json");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Status;

    #[test]
    fn accept_decides_between_json_and_prometheus() {
        let wants = |accept: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, HeaderValue::from_str(accept).unwrap());
            wants_prometheus(&headers)
        };
        for yes in [
            "text/plain",
            "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;q=0.2,*/*;q=0.1",
            "TEXT/PLAIN; version=0.0.4",
        ] {
            assert!(wants(yes), "{yes}");
        }
        for no in ["*/*", "application/json", "application/json, text/plain, */*", "text/html,*/*;q=0.8"] {
            assert!(!wants(no), "{no}");
        }
        assert!(!wants_prometheus(&HeaderMap::new()));
    }

    #[test]
    fn status_has_the_shape_of_the_contract() {
        let status = serde_json::to_value(Status::default()).unwrap();
        for pointer in [
            "/node_id",
            "/cluster_id",
            "/log/proposed",
            "/log/committed",
            "/log/applied",
            "/records/applied",
            "/records/proven",
            "/records/sealed",
            "/records/archived",
            "/records/mapped",
            "/key_map",
            "/tree/size",
            "/tree/root",
            "/writes/accepted",
            "/writes/reason",
            "/stages",
            "/archive/state",
            "/archive/error",
            "/archive/cold_segments",
            "/archive/unarchived_records",
            "/archive/unarchived_ms",
            "/archive/damaged_segments",
            "/clock/ahead_of_majority_ms",
            "/clock/ledger_ahead_ms",
            "/clock/ledger_offset_ms",
            "/clock/warning",
            "/index/error",
            "/witnesses",
            "/security/authentication",
            "/security/warning",
            "/version",
            "/feature_level",
            "/profile",
            "/settings",
            "/uptime_ms",
            "/leader_id",
            "/term",
            "/role",
        ] {
            assert!(status.pointer(pointer).is_some(), "{pointer}");
        }
    }
}
