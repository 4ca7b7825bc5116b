//! etcd's `Maintenance` and `Cluster` services.

use base::{
    config::value::{format_host_port, parse_host},
    wire::grpc::scribe::{RemoveNodeRequest, TransferLeaderRequest},
};
use engine::read::Consistency;
use types::error::Code;

use super::{
    VERSION, current_header,
    pb::{self, alarm_request::AlarmAction},
    position_of, revision_at,
};
use crate::api::{
    etcd,
    extensions::Port,
    grpc::{self, Call, Result, known},
    node_view::MemberView,
    ops::{proofs::prove_consistency, status::members_as_seen},
    response::problem::Problem,
};

pub(in crate::api) async fn status(call: &Call, _: pb::StatusRequest) -> Result<pb::StatusResponse> {
    let status = call.app.node.status();
    // etcdctl divides by the size.
    let db_size = status.archive.local_bytes.max(1).cast_signed();
    Ok(pb::StatusResponse {
        header: current_header(&call.app),
        version: VERSION.into(),
        db_size,
        db_size_in_use: db_size,
        leader: status.leader_id.unwrap_or_default(),
        raft_index: status.log.committed.unwrap_or_default(),
        raft_applied_index: status.log.applied.unwrap_or_default(),
        raft_term: status.term,
        errors: Vec::from_iter(status.writes.detail),
        is_learner: status.role == "learner",
    })
}

/// Lists NOSPACE while this member refuses writes for a full disk.
pub(in crate::api) async fn alarm(call: &Call, request: pb::AlarmRequest) -> Result<pb::AlarmResponse> {
    if known::<AlarmAction>("action", request.action)? != AlarmAction::Get {
        return Err(Problem::unimplemented(
            "alarms cannot be set manually: NOSPACE is raised and cleared automatically, based on free disk space",
        ));
    }
    let status = call.app.node.status();
    let is_raised =
        status.writes.reason == Some(Code::DiskFull.slug()) && request.alarm() != pb::AlarmType::Corrupt;
    let alarm = pb::AlarmMember { member_id: status.node_id, alarm: pb::AlarmType::Nospace.into() };
    Ok(pb::AlarmResponse {
        header: current_header(&call.app),
        alarms: Vec::from_iter(is_raised.then_some(alarm)),
    })
}

/// Segments are written once and have no free pages.
pub(in crate::api) async fn defragment(
    call: &Call,
    _: pb::DefragmentRequest,
) -> Result<pb::DefragmentResponse> {
    Ok(pb::DefragmentResponse { header: current_header(&call.app) })
}

/// The first four bytes of the Merkle root at a revision.
pub(in crate::api) async fn hash_kv(call: &Call, request: pb::HashKvRequest) -> Result<pb::HashKvResponse> {
    let end = call.app.backend.next_seq();
    let size = position_of(request.revision, end)?;
    let (_, proof) = prove_consistency(&call.app, call.scope.holder(), size, Some(size)).await?;
    let [a, b, c, d, ..] = proof.to_root.0;
    Ok(pb::HashKvResponse {
        header: etcd::header(&call.app, end),
        hash: u32::from_be_bytes([a, b, c, d]),
        compact_revision: -1,
        hash_revision: revision_at(size),
    })
}

pub(in crate::api) async fn move_leader(
    call: &Call,
    request: pb::MoveLeaderRequest,
) -> Result<pb::MoveLeaderResponse> {
    if !call.app.backend.admin()?.votes(request.target_id) {
        return Err(Problem::new(Code::Conflict, "bad leader transferee"));
    }
    grpc::cluster::transfer_leader(call, TransferLeaderRequest { to: request.target_id }).await?;
    Ok(pb::MoveLeaderResponse { header: current_header(&call.app) })
}

/// Clients replace their endpoints by these URLs, so a client of the second port is told second ports. The HTTP port stands
/// in for one that is not known: it serves all of etcd's API except the paths outside `/v3/`.
fn client_url(call: &Call, http_addr: String, grpc_port: Option<u16>) -> String {
    let scheme = if call.app.tls.server().is_some() { "https" } else { "http" };
    let address = match (call.parts.extensions.get(), parse_host(&http_addr), grpc_port) {
        (Some(Port::Grpc), Some((host, _)), Some(port)) => format_host_port(&host, port),
        _ => http_addr,
    };
    format!("{scheme}://{address}")
}

fn members(call: &Call) -> Vec<pb::Member> {
    let member = |MemberView { node_id, role, http_addr, raft_addr, grpc_port, .. }| pb::Member {
        id: node_id,
        // Clients take a member without a name for one that has not started.
        name: format!("node{node_id}"),
        peer_ur_ls: Vec::from_iter((!raft_addr.is_empty()).then(|| format!("tcp://{raft_addr}"))),
        client_ur_ls: Vec::from_iter((!http_addr.is_empty()).then(|| client_url(call, http_addr, grpc_port))),
        is_learner: role == "learner",
    };
    members_as_seen(&call.app, &call.parts).into_iter().map(member).collect()
}

pub(in crate::api) async fn member_list(
    call: &Call,
    request: pb::MemberListRequest,
) -> Result<pb::MemberListResponse> {
    if request.linearizable {
        call.app.backend.barrier(Consistency::Linearizable).await?;
    }
    Ok(pb::MemberListResponse { header: current_header(&call.app), members: members(call) })
}

pub(in crate::api) async fn member_remove(
    call: &Call,
    request: pb::MemberRemoveRequest,
) -> Result<pb::MemberRemoveResponse> {
    let (removed, members): (Vec<_>, _) =
        members(call).into_iter().partition(|member| member.id == request.id);
    if removed.is_empty() {
        return Err(Problem::new(Code::NotFound, "member not found"));
    }
    grpc::cluster::remove_node(call, RemoveNodeRequest { node_id: request.id }).await?;
    Ok(pb::MemberRemoveResponse { header: current_header(&call.app), members })
}
