//! The status of the node and its cluster, and reloading its configuration.

use std::net::IpAddr;

use base::{
    access::Scope,
    config::{
        Reloaded,
        value::{format_host_port, is_loopback, parse_host},
    },
};
use hyper::{header::HOST, http::request::Parts};
use tokio::sync::oneshot;
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use crate::api::{
    app::{App, ReloadRequest},
    node_view::{MemberView, SecurityStatus, Status},
};

pub(crate) fn members_as_seen(app: &App, parts: &Parts) -> Vec<MemberView> {
    let me = app.node.status().node_id;
    app.node.members().into_iter().map(|member| as_seen(member, me, parts)).collect()
}

/// A member by an address that the client can use. One that listens everywhere is reached by the host at which the other
/// members reach it; where that is no host for others, by the one by which the client has come.
pub(crate) fn as_seen(mut member: MemberView, me: NodeId, parts: &Parts) -> MemberView {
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

pub(crate) async fn reload(app: &App, scope: &Scope) -> Result<Reloaded> {
    let unavailable =
        || Error::new(Code::Unavailable, "this server cannot reload its configuration right now");
    let (reply, outcome) = oneshot::channel();
    let request = ReloadRequest { by: scope.name().map(Into::into), reply };
    app.reloads.as_ref().ok_or_else(unavailable)?.send(request).await.map_err(|_| unavailable())?;
    outcome.await.map_err(|_| unavailable())?
}

/// The node's status, with what only its server knows.
pub(crate) fn status_of(app: &App) -> Status {
    let security = SecurityStatus { authentication: app.guard.asks(), warning: app.guard.warning() };
    Status { security, ..app.node.status() }
}
