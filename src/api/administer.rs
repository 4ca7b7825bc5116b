//! Changes of the cluster: nodes added and removed, leadership handed over, and the same by other names.
//!
//! Takes small JSON bodies, gives wishes to [`Admin`](crate::membership::admin::Admin) and says what the cluster is
//! afterwards. Whatever holds already is answered as if it had just been done.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Path, State},
};
use hyper::{StatusCode, http::request::Parts};
use serde_json::{Value, json as json_value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    App, Reply,
    admin_body::{self, Object, parse_id},
    backend::Backend,
    body::{RequestBody, identity_only},
    json,
    member_pass::{MEMBER_PATH, SCRIBE_MEMBER},
    problem::Problem,
    query::no_query,
};
use crate::{
    access::Scope,
    audit::{AuditEvent, Event},
    config::kind::NODE_ID_FORM,
    error::{Code, Error, Result},
    membership::control::ChangeRequest,
    tls::{ClientTls, HTTP1, NodeTls, Stream, server_name},
    types::NodeId,
};

/// Longest body: a thousand members have room.
const BYTES_MAX: usize = 64 << 10;

/// How long the caller is kept until a node that was added votes. It goes on catching up afterwards, too.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(60);

/// How long another node's HTTP server has to say where its node traffic is.
const HTTP_PATIENCE: Duration = Duration::from_secs(2);

/// `POST /api/v1/cluster/nodes`
///
/// # Errors
/// The problem to answer with.
pub async fn add_node<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let parse = |body: &[u8]| {
        let fields = Object::read(body, &["node_id", "address", "learner"])?;
        Ok((fields.id("node_id")?, fields.address("address")?.to_owned(), fields.flag("learner")?))
    };
    let (id, address, stays_learner) = read(&app, &parts, body, parse).await?;
    check_role(&app, id, stays_learner)?;
    add(&app, &scope, id, &address, stays_learner).await
}

/// Refuses to add a member again in another role than it has.
pub(super) fn check_role<B: Backend>(app: &App<B>, id: NodeId, stays_learner: bool) -> Result<(), Problem> {
    let admin = app.backend.admin()?;
    if stays_learner && admin.votes(id) {
        let why = format!(
            "node {id} is a member that votes, and does not become a read replica: remove it, and add it as one with \
             an id of its own"
        );
        return Err(Problem::new(Code::Conflict, why));
    }
    if !stays_learner && admin.stays_learner(id) {
        let why = format!(
            "node {id} is a read replica and stays one: POST /change-membership with it among the voters makes it vote"
        );
        return Err(Problem::new(Code::Conflict, why));
    }
    Ok(())
}

/// `POST /add-learner`: as [`add_node`], but the member does not vote until `/change-membership` says so.
///
/// # Errors
/// The problem to answer with.
pub async fn add_learner<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let parse = |body: &[u8]| {
        let fields = Object::read(body, &["node_id", "rpc_addr", "api_addr"])?;
        // Known from the node itself; accepted because others' scripts send it.
        fields.ignored_text("api_addr")?;
        Ok((fields.id("node_id")?, fields.address("rpc_addr")?.to_owned()))
    };
    let (id, rpc_addr) = read(&app, &parts, body, parse).await?;
    add(&app, &scope, id, &rpc_addr, true).await
}

async fn add<B: Backend>(
    app: &App<B>,
    scope: &Scope,
    id: NodeId,
    address: &str,
    stays_learner: bool,
) -> Reply {
    let Added { changed, is_done } = add_member(app, scope, id, address, stays_learner).await?;
    let status = if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut reply = members(app, id, changed)?;
    *reply.status_mut() = status;
    Ok(reply)
}

/// What became of a node that was added.
pub(super) struct Added {
    /// The node was no member before.
    pub changed: bool,
    /// The node has its final role; otherwise it is still catching up.
    pub is_done: bool,
}

pub(super) async fn add_member<B: Backend>(
    app: &App<B>,
    scope: &Scope,
    id: NodeId,
    address: &str,
    stays_learner: bool,
) -> Result<Added, Problem> {
    let admin = app.backend.admin()?;
    let event = || change(scope, if stays_learner { "add_learner" } else { "add" }).on(id);
    let changed = match app.guard.audited(event(), admin.add(id, address, stays_learner)).await {
        // Nobody speaks the members' protocol there: it may be the node's HTTP server.
        Err(error) if error.code() == Code::Unavailable => {
            match ask_http(id, address, app.guard.members().of(address), &app.tls).await {
                Ok(raft_addr) => app.guard.audited(event(), admin.add(id, &raft_addr, stays_learner)).await?,
                Err(_) => {
                    // A member that has moved may have yet to start where it is now.
                    let taken = if admin.is_where_it_was(id).await { admin.address(id) } else { None };
                    return Err(nobody_there(taken, id, address, &error));
                }
            }
        }
        result => result?,
    };
    let is_done = stays_learner || admin.votes_within(id, CATCH_UP_PATIENCE).await;
    Ok(Added { changed, is_done })
}

/// What whoever wants to add a node is told when none answers; `taken` is where a member of that id does.
fn nobody_there(taken: Option<String>, id: NodeId, address: &str, error: &Error) -> Problem {
    match taken {
        Some(member) => Problem::new(
            Code::Conflict,
            format!(
                "node id {id} is taken by the member at {member}, and nobody answers at {address}: add a new node under \
                 a new id"
            ),
        ),
        None => Problem::unreachable(format!(
            "no node answers at {address}, so node {id} was not added: start it there with this cluster's secret, and \
             give its raft address ({})",
            error.message()
        )),
    }
}

/// `DELETE /api/v1/cluster/nodes/{id}`
///
/// # Errors
/// The problem to answer with.
pub async fn remove_node<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    Path(id): Path<String>,
    parts: Parts,
) -> Reply {
    no_query(&parts)?;
    let id = parse_id(&id)
        .ok_or_else(|| Problem::new(Code::Malformed, format!("{id:?} is no node id: {NODE_ID_FORM}")))?;
    let changed = app.guard.audited(change(&scope, "remove").on(id), app.backend.admin()?.remove(id)).await?;
    // The node has left. A member that handed leadership over to remove itself may not have applied that yet.
    let mut members = app.node.members();
    members.retain(|member| member.node_id != id);
    json::ok(&json_value!({ "node_id": id, "changed": changed, "members": members }))
}

/// `POST /api/v1/cluster/transfer-leader`
///
/// # Errors
/// The problem to answer with.
pub async fn transfer_leader<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let id = read(&app, &parts, body, |body| Object::read(body, &["to"])?.id("to")).await?;
    let admin = app.backend.admin()?;
    let changed = !admin.leads(id);
    app.guard
        .audited(change(&scope, "transfer_leader").on(id), admin.fulfil(ChangeRequest::Lead(id)))
        .await?;
    members(&app, id, changed)
}

/// `POST /change-membership`: these are the voters from now on, and nobody else.
///
/// # Errors
/// The problem to answer with.
pub async fn change_membership<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let voters = read(&app, &parts, body, admin_body::ids).await?;
    let first = voters.first().copied().unwrap_or_default();
    let admin = app.backend.admin()?;
    let changed = !admin.are_the_voters(&voters);
    let event = change(&scope, "set_voters").on(format!("{voters:?}"));
    app.guard.audited(event, admin.fulfil(ChangeRequest::Voters(voters))).await?;
    members(&app, first, changed)
}

/// `POST /init`: a node has its ledger from its start, so this only says who is in it. What the body says does not
/// matter, as long as it is JSON or nothing.
///
/// # Errors
/// The problem to answer with.
pub async fn init<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    app.backend.admin()?;
    members(&app, app.node.status().node_id, false)
}

pub(super) fn change(scope: &Scope, action: &str) -> Event {
    Event::new(AuditEvent::MemberChange, action).by(scope.name())
}

/// Who belongs to the cluster now; `changed` says whether the call had anything to do.
fn members<B: Backend>(app: &App<B>, id: NodeId, changed: bool) -> Reply {
    json::ok(&json_value!({ "node_id": id, "changed": changed, "members": app.node.members() }))
}

/// The body of a call that needs none.
pub(super) fn json_or_nothing(body: &[u8]) -> Result<(), Problem> {
    match body.trim_ascii().is_empty() {
        true => Ok(()),
        false => admin_body::parse(body).map(drop),
    }
}

/// Reads a small body.
pub(super) async fn read<B: Backend, T>(
    app: &App<B>,
    parts: &Parts,
    body: Body,
    parse: impl FnOnce(&[u8]) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let mut body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
    let read = async {
        identity_only(&parts.headers)?;
        let bytes = body.collect(BYTES_MAX, |_| Ok(())).await?;
        parse(&bytes)
    };
    match read.await {
        Ok(read) => Ok(read),
        Err(problem) => Err(body.refuse(problem).await),
    }
}

/// Where a node's members' port is, by its HTTP server; `pass` is for one that asks for keys.
///
/// The node may require a client certificate, refuse this node's, or speak no TLS, so all three ways are tried. Its
/// certificate is not verified: whoever is at the address that it names still has to prove the cluster's secret.
async fn ask_http(id: NodeId, address: &str, pass: Option<String>, tls: &NodeTls) -> Result<String> {
    let pass = pass.map_or_else(String::new, |pass| format!("{SCRIBE_MEMBER}: {pass}\r\n"));
    let request = format!("GET {MEMBER_PATH} HTTP/1.0\r\nHost: {address}\r\n{pass}\r\n");
    let with_certificate = tls.server().map(|server| server.as_client());
    let ask = async {
        for client in with_certificate.into_iter().chain([ClientTls::unverified()]) {
            if let Ok(answer) = exchange(address, Some(client), &request).await {
                return Ok(answer);
            }
        }
        exchange(address, None, &request)
            .await
            .map_err(|error| Error::io(format!("asking {address}"), &error))
    };
    let nobody = || {
        Error::new(
            Code::Unavailable,
            format!("the node at {address} does not say where its members' port is"),
        )
    };
    let answer = tokio::time::timeout(HTTP_PATIENCE, ask).await.map_err(|_| nobody())??;
    let body = answer.windows(4).position(|window| window == b"\r\n\r\n").map(|at| &answer[at + 4..]);
    let document: Value = body.and_then(|body| serde_json::from_slice(body).ok()).ok_or_else(nobody)?;
    let members = document["members"].as_array().ok_or_else(nobody)?;
    let member = members.iter().find(|member| member["node_id"].as_u64() == Some(id)).ok_or_else(nobody)?;
    let raft_addr = member["raft_addr"].as_str().filter(|address| !address.is_empty()).ok_or_else(nobody)?;
    Ok(raft_addr.to_owned())
}

async fn exchange(address: &str, tls: Option<ClientTls>, request: &str) -> std::io::Result<Vec<u8>> {
    let socket = tokio::net::TcpStream::connect(address).await?;
    let mut stream = match tls {
        Some(tls) => {
            let config = tls.config(&[HTTP1]).map_err(std::io::Error::other)?;
            Stream::connect(socket, config, server_name(address)?).await?
        }
        None => Stream::Plain(socket),
    };
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.take(BYTES_MAX as u64).read_to_end(&mut answer).await?;
    Ok(answer)
}
