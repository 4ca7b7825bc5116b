//! The `Election` service: a lock whose holder shows a value.

use base::wire::grpc::election::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use engine::read::Consistency;

use super::{
    errors::election,
    header,
    lock::{Acquired, Queue, created_at, delete, write_if},
    pb::{self, request_op::Request},
};
use crate::api::grpc::{
    Call, Result,
    messages::{Messages, Room, decode},
    response::Answer,
};

pub(in crate::api) async fn campaign(call: &Call, request: CampaignRequest) -> Result<CampaignResponse> {
    let CampaignRequest { name, lease, value } = request;
    let Acquired { header, kv } = Queue::new(call, &name)?.acquire(lease, value).await?;
    let leader = LeaderKey { name, key: kv.key, rev: kv.create_revision, lease: kv.lease };
    Ok(CampaignResponse { header, leader: Some(leader) })
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey> {
    leader.ok_or_else(|| election("\"leader\" field must be provided"))
}

pub(in crate::api) async fn proclaim(call: &Call, request: ProclaimRequest) -> Result<ProclaimResponse> {
    let LeaderKey { key, rev, .. } = required(request.leader)?;
    // No key was created at revision 1, whereas 0 would match an absent one.
    let leads = vec![created_at(&key, rev.max(1))];
    let put = pb::PutRequest { key, value: request.value, ignore_lease: true, ..Default::default() };
    let pb::TxnResponse { header, succeeded, .. } = write_if(call, leads, Request::RequestPut(put)).await?;
    if succeeded { Ok(ProclaimResponse { header }) } else { Err(election("election: not leader")) }
}

pub(in crate::api) async fn resign(call: &Call, request: ResignRequest) -> Result<ResignResponse> {
    let LeaderKey { key, rev, .. } = required(request.leader)?;
    Ok(ResignResponse { header: write_if(call, vec![created_at(&key, rev)], delete(&key)).await?.header })
}

pub(in crate::api) async fn leader(call: &Call, request: LeaderRequest) -> Result<LeaderResponse> {
    let queue = Queue::new(call, &request.name)?;
    call.app.backend.barrier(Consistency::Linearizable).await?;
    let position = call.app.backend.next_seq();
    let kv = queue.first(position).await?.ok_or_else(|| election("election: no leader"))?;
    Ok(LeaderResponse { header: header(&call.app, position), kv: Some(kv) })
}

/// Sends every leader and every value that it proclaims, in order.
pub(in crate::api) async fn observe(call: Call, messages: Messages) -> Result<Answer> {
    let request: LeaderRequest = decode(messages.only(&mut Room::default()).await?)?;
    let mut queue = Queue::new(&call, &request.name)?;
    call.app.backend.barrier(Consistency::Linearizable).await?;
    let mut position = call.app.backend.next_seq();
    Ok(Answer::stream(move |client| async move {
        loop {
            let kv = queue.first(position).await?;
            let key = kv.as_ref().map(|kv| kv.key.clone());
            if kv.is_some() {
                client
                    .send_reserved(
                        &queue.call,
                        LeaderResponse { header: header(&queue.call.app, position), kv },
                    )
                    .await;
            }
            position =
                queue.wait_for(position, |record| key.as_ref().is_none_or(|key| *key == record.key)).await?;
        }
    }))
}
