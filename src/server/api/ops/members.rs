//! Adds, promotes and removes members, and transfers leadership.

use std::time::Duration;

use base::{
    access::Scope,
    audit::{AuditEvent, Event},
    tls::{ClientTls, NodeTls},
};
use client::Client;
use engine::membership::control::ChangeRequest;
use hyper::{HeaderMap, header::HOST};
use serde_json::Value;
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use crate::api::{
    app::App,
    guard::member_pass::{MEMBER_PATH, SCRIBE_MEMBER},
    response::problem::Problem,
};

/// Longest body: a thousand members have room.
pub(crate) const BYTES_MAX: usize = 64 << 10;

/// How long the caller is kept until a node that was added votes. It goes on catching up afterwards, too.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(60);

/// How long another node's HTTP server has to say where its node traffic is.
const HTTP_PATIENCE: Duration = Duration::from_secs(2);

/// The role that a node is added in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Voter,
    ReadReplica,
    /// `/add-learner`: a read replica, unless the node votes already.
    Learner,
}

impl Role {
    pub(crate) const fn of(is_read_replica: bool) -> Self {
        if is_read_replica { Self::ReadReplica } else { Self::Voter }
    }
}

/// What became of a node that was added.
pub(crate) struct Added {
    /// The node was no member before.
    pub changed: bool,
    /// The node has its final role; otherwise it is still catching up.
    pub is_done: bool,
}

pub(crate) async fn add_member(
    app: &App,
    scope: &Scope,
    id: NodeId,
    address: &str,
    role: Role,
) -> Result<Added, Problem> {
    let admin = app.backend.admin()?;
    let event = || change(scope, if role == Role::Voter { "add" } else { "add_learner" }).on(id);
    let add = |address: String| async move {
        match role {
            Role::Learner => admin.add_learner(id, &address).await,
            _ => admin.add(id, &address, role == Role::ReadReplica).await,
        }
    };
    let changed = match app.guard.audited(event(), add(address.to_owned())).await {
        // Nobody speaks the members' protocol there: it may be the node's HTTP server.
        Err(error) if error.code() == Code::Unavailable => {
            match ask_http(id, address, app.guard.members().of(address), &app.tls).await {
                Some(raft_addr) => app.guard.audited(event(), add(raft_addr)).await?,
                None => {
                    // A member that has moved may have yet to start where it is now.
                    let taken = if admin.is_where_it_was(id).await { admin.address(id) } else { None };
                    return Err(nobody_there(taken, id, address, &error));
                }
            }
        }
        result => result?,
    };
    let is_done = role != Role::Voter || admin.votes_within(id, CATCH_UP_PATIENCE).await;
    if !is_done {
        // Another operator may have made the node a read replica meanwhile.
        admin.check_role(id, false)?;
    }
    Ok(Added { changed, is_done })
}

/// What whoever wants to add a node is told when none answers; `taken` is where a member of that id does.
fn nobody_there(taken: Option<String>, id: NodeId, address: &str, error: &Error) -> Problem {
    match taken {
        Some(member) => Problem::new(
            Code::Conflict,
            format!(
                "node id {id} is taken by the member at {member}, and no node responds at {address}: add a new node \
                 under a new id"
            ),
        ),
        None => Problem::unreachable(format!(
            "no node answers at {address}, so node {id} was not added: start it with this cluster's secret, and specify \
             its raft address ({})",
            error.message()
        )),
    }
}

pub(crate) fn change(scope: &Scope, action: &str) -> Event {
    Event::new(AuditEvent::MemberChange, action).by(scope.name())
}

/// Where a node's members' port is, by its HTTP server; `pass` is for one that asks for keys.
///
/// The node may require a client certificate, refuse this node's, or speak no TLS, so all three ways are tried. Its
/// certificate is not verified: whoever is at the address that it names still has to prove the cluster's secret.
async fn ask_http(id: NodeId, address: &str, pass: Option<String>, tls: &NodeTls) -> Option<String> {
    // The pass signs this very `Host`, and the client would leave a default port out.
    let mut headers = HeaderMap::from_iter([(HOST, address.parse().ok()?)]);
    if let Some(pass) = pass {
        headers.insert(SCRIBE_MEMBER, pass.parse().ok()?);
    }
    let with_certificate = tls.server().map(|server| ("https", server.as_client()));
    let without = [("https", ClientTls::unverified()), ("http", ClientTls::default())];
    let ask = async {
        for (scheme, tls) in with_certificate.into_iter().chain(without) {
            let client = Client::new(&format!("{scheme}://{address}")).ok()?.with_tls(&tls).ok()?;
            if let Ok((_, body)) = client.get_with(MEMBER_PATH, headers.clone(), BYTES_MAX).await {
                return Some(body);
            }
        }
        None
    };
    let body = tokio::time::timeout(HTTP_PATIENCE, ask).await.ok()??;
    let document: Value = serde_json::from_slice(&body).ok()?;
    let members = document["members"].as_array()?;
    let member = members.iter().find(|member| member["node_id"].as_u64() == Some(id))?;
    member["raft_addr"].as_str().filter(|address| !address.is_empty()).map(str::to_owned)
}

/// Removes a member; whether it was one.
pub async fn remove_member(app: &App, scope: &Scope, id: NodeId) -> Result<bool> {
    app.guard.audited(change(scope, "remove").on(id), app.backend.admin()?.remove(id)).await
}

/// Gives a member a vote; whether it had none.
pub(crate) async fn promote_member(app: &App, scope: &Scope, id: NodeId) -> Result<bool> {
    app.guard.audited(change(scope, "promote").on(id), app.backend.admin()?.promote(id)).await
}

/// Transfers leadership to a member; whether another one had it.
pub async fn make_leader(app: &App, scope: &Scope, id: NodeId) -> Result<bool> {
    let admin = app.backend.admin()?;
    let changed = !admin.leads(id);
    app.guard.audited(change(scope, "transfer_leader").on(id), admin.fulfil(ChangeRequest::Lead(id))).await?;
    Ok(changed)
}
