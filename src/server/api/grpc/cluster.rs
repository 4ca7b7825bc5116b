//! `scribe.v1.Cluster`.

use base::wire::grpc::scribe as pb;
use types::{NodeId, error::Code};

use super::{Call, Result, malformed};
use crate::api::{
    node_view::{MemberView, Status},
    ops::{
        members::{Role, add_member, make_leader, remove_member},
        status::{members_as_seen, reload, status_of},
    },
    request::admin_body::is_address,
    response::problem::Problem,
};

fn members(call: &Call) -> Vec<pb::Member> {
    let member = |MemberView { node_id, role, http_addr, raft_addr, healthy, lag, .. }| pb::Member {
        node_id,
        role: role.into(),
        http_addr,
        raft_addr,
        healthy,
        lag,
    };
    members_as_seen(&call.app, &call.parts).into_iter().map(member).collect()
}

fn node_id(id: u64) -> Result<NodeId> {
    if id == 0 { Err(malformed("the node id is missing: expected a positive integer")) } else { Ok(id) }
}

pub(crate) async fn status(call: &Call, _: pb::StatusRequest) -> Result<pb::StatusResponse> {
    let status = status_of(&call.app);
    let json =
        serde_json::to_string(&status).map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let Status { node_id, role, leader_id, term, records, .. } = status;
    let (members, records) = (members(call), records.applied);
    Ok(pb::StatusResponse { node_id, role: role.into(), leader_id, term, members, records, json })
}

pub(crate) async fn add_node(call: &Call, request: pb::AddNodeRequest) -> Result<pb::ChangeResponse> {
    let id = node_id(request.node_id)?;
    if !is_address(&request.address) {
        return Err(malformed("address must be HOST:PORT, as in \"127.0.0.1:9001\""));
    }
    let added = add_member(&call.app, &call.scope, id, &request.address, Role::of(request.learner)).await?;
    Ok(pb::ChangeResponse { changed: added.changed, members: members(call) })
}

pub(in crate::api) async fn remove_node(
    call: &Call,
    request: pb::RemoveNodeRequest,
) -> Result<pb::ChangeResponse> {
    let id = node_id(request.node_id)?;
    let changed = remove_member(&call.app, &call.scope, id).await?;
    // A member that has removed itself may not hear of its removal.
    let mut members = members(call);
    members.retain(|member| member.node_id != request.node_id);
    Ok(pb::ChangeResponse { changed, members })
}

pub(in crate::api) async fn transfer_leader(
    call: &Call,
    request: pb::TransferLeaderRequest,
) -> Result<pb::ChangeResponse> {
    let changed = make_leader(&call.app, &call.scope, node_id(request.to)?).await?;
    Ok(pb::ChangeResponse { changed, members: members(call) })
}

pub(crate) async fn reload_config(
    call: &Call,
    _: pb::ReloadConfigRequest,
) -> Result<pb::ReloadConfigResponse> {
    let reloaded = reload(&call.app, &call.scope).await?;
    let names = |names: Vec<&str>| names.into_iter().map(String::from).collect();
    Ok(pb::ReloadConfigResponse {
        changed: names(reloaded.changed),
        after_restart: names(reloaded.after_restart),
        overridden: names(reloaded.overridden),
        fixed_by_ledger: names(reloaded.fixed_by_ledger),
    })
}
