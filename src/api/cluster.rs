//! The members and the leader, as this node sees them.
//!
//! Members ask each other once a second how they are. What is not known here is `null`, never a guess.

use std::{net::IpAddr, sync::Arc};

use axum::extract::State;
use hyper::{header::HOST, http::request::Parts};
use serde::Serialize;
use serde_json::json as json_value;

use super::{App, Reply, backend::Backend, json, problem::Problem, query::no_query};
use crate::{
    cluster::vitals::CatchingUp,
    config::value::{format_host_port, is_loopback, parse_host},
    error::Code,
    types::NodeId,
};

/// One member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct MemberView {
    /// Its id.
    pub node_id: NodeId,
    /// `leader`, `follower` or `learner`.
    pub role: &'static str,
    /// Where clients reach the member.
    pub http_addr: String,
    /// Where members reach it; empty while nothing listens there.
    pub raft_addr: String,
    /// Whether it can do its work, as `/health` says; `None` when that is not known here.
    pub healthy: Option<bool>,
    /// Log entries that it has yet to get or to apply, as of about a second ago; `None` when that is not known here.
    pub lag: Option<u64>,
    /// How far it is while it fetches segments, being too far behind for the log.
    pub catching_up: Option<CatchingUp>,
    /// How far its clock is ahead of that of the node that answers, negative where it is behind; `None` when that is not
    /// known here.
    pub clock_ahead_ms: Option<i64>,
    /// What is free on the disk of its log; `None` when that is not known here.
    pub disk_free_bytes: Option<u64>,
    /// Whether it asks clients for credentials; `None` when that is not known here.
    pub authentication: Option<bool>,
    /// Its second port on the host of `http_addr`, for etcd's `MemberList`; `None` when none is known here.
    #[serde(skip)]
    pub grpc_port: Option<u16>,
}

/// `GET /cluster/status` and its other names.
///
/// # Errors
/// The problem to answer with.
pub async fn status<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let status = app.node.status();
    json::ok(&json_value!({
        "node_id": status.node_id,
        "role": status.role,
        "term": status.term,
        "leader_id": status.leader_id,
        "leader": app.node.leader().map(|leader| as_seen(leader, status.node_id, &parts)),
        "members": members_as_seen(&app, &parts),
    }))
}

/// `GET /cluster/members` and its other names.
///
/// # Errors
/// The problem to answer with.
pub async fn members<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(&json_value!({ "members": members_as_seen(&app, &parts) }))
}

/// `GET /cluster/leader` and its other names.
///
/// # Errors
/// 503 while no leader is known.
pub async fn leader<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts) -> Reply {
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

pub(super) fn members_as_seen<B: Backend>(app: &App<B>, parts: &Parts) -> Vec<MemberView> {
    let me = app.node.status().node_id;
    app.node.members().into_iter().map(|member| as_seen(member, me, parts)).collect()
}

/// A member by an address that the client can use. One that listens everywhere is reached by the host at which the other
/// members reach it; where that is no host for others, by the one by which the client has come.
fn as_seen(mut member: MemberView, me: NodeId, parts: &Parts) -> MemberView {
    let Some((everywhere, Some(port))) = parse_host(&member.http_addr) else { return member };
    if !is_unspecified(&everywhere) {
        return member;
    }
    let came_by = parts.headers.get(HOST).and_then(|host| host.to_str().ok()).map(str::to_owned);
    let came_by = came_by.or_else(|| parts.uri.authority().map(ToString::to_string));
    let came_by = came_by.and_then(|host| parse_host(&host)).map(|(host, _)| host);
    let members = parse_host(&member.raft_addr).map(|(host, _)| host);
    let members = members.filter(|host| !is_unspecified(host) && !is_loopback(host));
    let hosts = if member.node_id == me { [came_by, members] } else { [members, came_by] };
    if let Some(host) = hosts.into_iter().flatten().next() {
        member.http_addr = format_host_port(&host, port);
    }
    member
}

fn is_unspecified(host: &str) -> bool {
    host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// `GET /is-leader`: whether this node leads and a quorum answers it.
///
/// # Errors
/// The problem to answer with.
pub async fn is_leader<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let (leader, me) = (app.node.leader(), app.node.status().node_id);
    json::ok(&json_value!({ "is_leader": leader.is_some_and(|leader| leader.node_id == me) }))
}
