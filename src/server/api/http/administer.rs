//! Changes of the cluster: nodes added and removed, leadership handed over, and the same by other names.
//!
//! Takes small JSON bodies, gives wishes to [`Admin`](engine::membership::admin::Admin) and says what the cluster is
//! afterwards. Whatever holds already is answered as if it had just been done.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Path, State},
};
use base::{access::Scope, config::kind::NODE_ID_FORM};
use engine::membership::control::ChangeRequest;
use hyper::{StatusCode, http::request::Parts};
use serde_json::json as json_value;
use types::{
    NodeId,
    error::{Code, Result},
};

use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::members::{Added, BYTES_MAX, Role, add_member, change, make_leader, promote_member, remove_member},
    request::{
        admin_body::{self, Object, parse_id},
        body::{RequestBody, identity_only},
        query::no_query,
    },
    response::{json, problem::Problem},
};

/// How long a follower waits to learn of a commit, so that its answer shows the new voters.
const COMMIT_NEWS_PATIENCE: Duration = Duration::from_secs(1);

/// `POST /api/v1/cluster/nodes`
///
/// # Errors
/// The problem to answer with.
pub async fn add_node(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    let parse = |body: &[u8]| {
        let fields = Object::read(body, &["node_id", "address", "learner"])?;
        Ok((fields.id("node_id")?, fields.address("address")?.to_owned(), fields.flag("learner")?))
    };
    let (id, address, stays_learner) = read(&app, &parts, body, parse).await?;
    add(&app, &scope, id, &address, Role::of(stays_learner)).await
}

/// `POST /add-learner`: as [`add_node`], but the member does not vote until it is promoted.
///
/// # Errors
/// The problem to answer with.
pub async fn add_learner(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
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
    add(&app, &scope, id, &rpc_addr, Role::Learner).await
}

async fn add(app: &App, scope: &Scope, id: NodeId, address: &str, role: Role) -> Reply {
    let Added { changed, is_done } = add_member(app, scope, id, address, role).await?;
    let status = if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut reply = members(app, id, changed)?;
    *reply.status_mut() = status;
    Ok(reply)
}

/// `DELETE /api/v1/cluster/nodes/{id}`
///
/// # Errors
/// The problem to answer with.
pub async fn remove_node(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    Path(id): Path<String>,
    parts: Parts,
) -> Reply {
    no_query(&parts)?;
    let id = id_in_path(&id)?;
    let changed = remove_member(&app, &scope, id).await?;
    // The node has left. A member that handed leadership over to remove itself may not have applied that yet.
    let mut members = app.node.members();
    members.retain(|member| member.node_id != id);
    json::ok(&json_value!({ "node_id": id, "changed": changed, "members": members }))
}

/// `POST /api/v1/cluster/nodes/{id}/promote`
///
/// # Errors
/// The problem to answer with.
pub async fn promote_node(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    Path(id): Path<String>,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    let id = id_in_path(&id)?;
    let changed = promote_member(&app, &scope, id).await?;
    members(&app, id, changed)
}

fn id_in_path(id: &str) -> Result<NodeId, Problem> {
    parse_id(id).ok_or_else(|| {
        Problem::new(Code::Malformed, format!("invalid node id {id:?}: expected {NODE_ID_FORM}"))
    })
}

/// `POST /api/v1/cluster/transfer-leader`
///
/// # Errors
/// The problem to answer with.
pub async fn transfer_leader(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let id = read(&app, &parts, body, |body| Object::read(body, &["to"])?.id("to")).await?;
    let changed = make_leader(&app, &scope, id).await?;
    members(&app, id, changed)
}

/// `POST /change-membership`: these are the voters from now on, and nobody else.
///
/// # Errors
/// The problem to answer with.
pub async fn change_membership(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let voters = read(&app, &parts, body, admin_body::ids).await?;
    let first = voters.first().copied().unwrap_or_default();
    let admin = app.backend.admin()?;
    let changed = !admin.are_the_voters(&voters);
    let event = change(&scope, "set_voters").on(format!("{voters:?}"));
    app.guard.audited(event, admin.fulfil(ChangeRequest::Voters(voters.clone()))).await?;
    for id in voters {
        if !admin.votes_within(id, COMMIT_NEWS_PATIENCE).await {
            break;
        }
    }
    members(&app, first, changed)
}

/// `POST /init`: a node has its ledger from its start, so this only says who is in it. What the body says does not
/// matter, as long as it is JSON or nothing.
///
/// # Errors
/// The problem to answer with.
pub async fn init(State(app): State<Arc<App>>, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    read(&app, &parts, body, json_or_nothing).await?;
    app.backend.admin()?;
    members(&app, app.node.status().node_id, false)
}

/// Who belongs to the cluster now; `changed` says whether the call had anything to do.
fn members(app: &App, id: NodeId, changed: bool) -> Reply {
    json::ok(&json_value!({ "node_id": id, "changed": changed, "members": app.node.members() }))
}

/// The body of a call that needs none.
pub(crate) fn json_or_nothing(body: &[u8]) -> Result<(), Problem> {
    match body.trim_ascii().is_empty() {
        true => Ok(()),
        false => admin_body::parse(body).map(drop),
    }
}

/// Reads a small body.
pub(crate) async fn read<T>(
    app: &App,
    parts: &Parts,
    body: Body,
    parse: impl FnOnce(&[u8]) -> Result<T, Problem>,
) -> Result<T, Problem> {
    read_up_to(app, parts, body, BYTES_MAX, parse).await
}

/// As [`read`], with another limit.
pub(super) async fn read_up_to<T>(
    app: &App,
    parts: &Parts,
    body: Body,
    bytes_max: usize,
    parse: impl FnOnce(&[u8]) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let mut body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
    let read = async {
        identity_only(&parts.headers)?;
        let bytes = body.collect(bytes_max, |_| Ok(())).await?;
        parse(&crate::api::request::headers::body_text(&parts.headers, &bytes)?)
    };
    match read.await {
        Ok(read) => Ok(read),
        Err(problem) => Err(body.refuse(problem).await),
    }
}
