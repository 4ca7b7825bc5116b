//! The members and the leader, as this node sees them.
//!
//! Members ask each other once a second how they are. What is not known here is `null`, never a guess.

use std::sync::Arc;

use axum::extract::State;
use hyper::http::request::Parts;
use serde_json::json as json_value;
use types::error::Code;

use crate::api::{
    app::{App, Reply},
    ops::status::{as_seen, members_as_seen},
    request::query::no_query,
    response::{json, problem::Problem},
};

/// `GET /cluster/status` and its other names.
///
/// # Errors
/// The problem to answer with.
pub async fn status(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let status = app.node.status();
    json::ok(&json_value!({
        "node_id": status.node_id,
        "role": status.role,
        "term": status.term,
        "leader_id": status.leader_id,
        "leader": app.node.leader().map(|leader| as_seen(leader, status.node_id, &parts)),
        "members": members_as_seen(&app, &parts),
        "feature_level": status.feature_level,
    }))
}

/// `GET /cluster/members` and its other names.
///
/// # Errors
/// The problem to answer with.
pub async fn members(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(&json_value!({
        "members": members_as_seen(&app, &parts),
        "feature_level": app.node.status().feature_level,
    }))
}

/// `GET /cluster/leader` and its other names.
///
/// # Errors
/// 503 while no leader is known.
pub async fn leader(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let leader = app.node.leader().ok_or_else(|| Problem::new(Code::NoQuorum, "no leader is known"))?;
    let leader = as_seen(leader, app.node.status().node_id, &parts);
    json::ok(&json_value!({
        "leader_id": leader.node_id,
        "http_addr": leader.http_addr,
        "raft_addr": leader.raft_addr,
        "term": app.node.status().term,
    }))
}

/// `GET /is-leader`: whether this node leads and a quorum answers it.
///
/// # Errors
/// The problem to answer with.
pub async fn is_leader(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let (leader, me) = (app.node.leader(), app.node.status().node_id);
    json::ok(&json_value!({ "is_leader": leader.is_some_and(|leader| leader.node_id == me) }))
}
