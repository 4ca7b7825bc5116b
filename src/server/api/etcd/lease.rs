//! The `Lease` service. What a caller may do to a lease follows from its grants for the lease's keys.

use base::access::{Act, Need, ReadKind};
use engine::read::Consistency;
use futures_util::FutureExt;
use replication::cluster::message::RENEWED_MAX;
use store::state::{
    leases::LeaseRefusal,
    txn::{Action, Guard, Txn},
};
use tokio::task::unconstrained;

use super::{
    commit::{Attempts, commit},
    current_header,
    errors::ttl_too_large,
    header, pb, read,
};
use crate::api::{
    etcd,
    grpc::{
        Call, Result,
        messages::{Messages, Room, decode},
        response::Answer,
    },
};

/// A shorter TTL is raised to this, as in etcd.
const TTL_SECS_MIN: i64 = 2;
const TTL_SECS_MAX: i64 = 9_000_000_000;

pub(in crate::api) async fn grant(
    call: &Call,
    request: pb::LeaseGrantRequest,
    mut room: Room,
) -> Result<pb::LeaseGrantResponse> {
    call.scope.allow_lease()?;
    if request.ttl > TTL_SECS_MAX {
        return Err(ttl_too_large());
    }
    let (backend, ttl) = (&call.app.backend, request.ttl.max(TTL_SECS_MIN));
    let mut attempts = Attempts::default();
    loop {
        let is_fresh = attempts.next(call).await?;
        let lease = backend.live()?.leases.new_lease(request.id, ttl.cast_unsigned());
        let owner = backend.live()?.owner(&call.scope);
        match backend.live()?.with_leases(|leases| leases.admit_grant(lease.id, owner)) {
            Err(_) if !is_fresh => continue,
            admitted => admitted?,
        }
        let action = owner.map_or(Action::Grant(lease), |owner| Action::GrantTo(Box::new(lease), owner));
        let txn = Txn { position: 0, guards: Vec::new(), action };
        if let Some(written) = commit(call, &mut room, txn, is_fresh).await? {
            call.scope.count(|counts| counts.lease_grants += 1);
            return Ok(pb::LeaseGrantResponse { header: header(&call.app, written.end), id: lease.id, ttl });
        }
    }
}

pub(in crate::api) async fn revoke(
    call: &Call,
    pb::LeaseRevokeRequest { id }: pb::LeaseRevokeRequest,
    mut room: Room,
) -> Result<pb::LeaseRevokeResponse> {
    let mut attempts = Attempts::default();
    loop {
        let is_fresh = attempts.next(call).await?;
        let txn = match plan_revoke(call, id).await {
            Err(_) if !is_fresh => continue,
            txn => txn?,
        };
        if let Some(written) = commit(call, &mut room, txn, is_fresh).await? {
            call.scope.count(|counts| counts.lease_revokes += 1);
            return Ok(pb::LeaseRevokeResponse { header: header(&call.app, written.end) });
        }
    }
}

async fn plan_revoke(call: &Call, id: i64) -> Result<Txn> {
    let backend = &call.app.backend;
    // The position is taken before the keys are, so the guard covers every key that is not checked here.
    let mut txn = Txn { position: backend.next_seq().0, guards: Vec::new(), action: Action::Revoke(id) };
    backend.live()?.with_leases(|leases| leases.get(id)).ok_or(LeaseRefusal::NotFound)?;
    if !call.scope.allows(Act::Delete, b"") {
        allowed_keys(call, Act::Delete, id).await?;
        txn.guards.push(Guard::NoNewKeys(id));
    }
    Ok(txn)
}

/// Refuses a caller that may not write all keys of a lease. A foreign key on a lease would keep its holder from renewing it.
pub(crate) async fn allow_use(call: &Call, id: i64) -> Result<()> {
    allow_all_keys(call, Act::Write, id).await
}

async fn allow_all_keys(call: &Call, act: Act, id: i64) -> Result<()> {
    // One grant usually covers them all, and then their number costs nothing.
    let prefix = call.app.backend.live()?.with_leases(|leases| leases.common_prefix(id));
    if prefix.is_some_and(|prefix| !call.scope.allows(act, &prefix)) {
        allowed_keys(call, act, id).await?;
    }
    Ok(())
}

/// The keys of a lease, if the caller may do this to all of them.
async fn allowed_keys(call: &Call, act: Act, id: i64) -> Result<Vec<bytes::Bytes>> {
    read(call, move |reader, _| reader.leased_keys(act, id)).await
}

/// Renews all leases whose requests have arrived behind one barrier, and answers in their order.
pub(in crate::api) async fn keep_alive(call: Call, messages: Messages) -> Result<Answer> {
    Ok(Answer::stream(|client| async move {
        let mut requests = KeepAlives { call, messages, is_first: true };
        loop {
            let mut ids = Vec::new();
            // The requests before a refused one are still answered.
            let is_open = requests.gather(&mut ids).await;
            if !ids.is_empty() {
                let left_secs = requests.call.app.backend.live()?.leases.renew(&ids).await?;
                let header = current_header(&requests.call.app);
                for (id, ttl) in ids.into_iter().zip(left_secs) {
                    client.send(&pb::LeaseKeepAliveResponse { header, id, ttl: ttl.cast_signed() }).await;
                }
            }
            if !is_open? {
                return Ok(());
            }
        }
    }))
}

/// The requests of one keepalive stream.
struct KeepAlives {
    call: Call,
    messages: Messages,
    /// The guard has counted the first message as the request.
    is_first: bool,
}

impl KeepAlives {
    /// Waits for one request and takes all that have arrived with it; false at the end of the stream.
    async fn gather(&mut self, ids: &mut Vec<i64>) -> Result<bool> {
        let Self { call, messages, is_first } = self;
        let mut has_more = messages.has_more().await?;
        while has_more && ids.len() < RENEWED_MAX {
            let pb::LeaseKeepAliveRequest { id } = decode(messages.read(&mut Room::default()).await?)?;
            call.renew();
            call.scope.admit(Need::Write)?;
            if !std::mem::take(is_first) {
                call.charge()?;
            }
            allow_use(call, id).await.inspect_err(|_| etcd::audit_refusal(call))?;
            ids.push(id);
            // The task's scheduling budget must not hide a message that is there.
            let Some(next) = unconstrained(messages.has_more()).now_or_never() else { break };
            has_more = next?;
        }
        Ok(has_more)
    }
}

pub(in crate::api) async fn time_to_live(
    call: &Call,
    request: pb::LeaseTimeToLiveRequest,
) -> Result<pb::LeaseTimeToLiveResponse> {
    let (backend, id) = (&call.app.backend, request.id);
    let mut keys = Vec::new();
    if request.keys {
        backend.barrier(Consistency::Linearizable).await?;
        keys = allowed_keys(call, Act::Read, id).await?;
        call.scope.count_read(ReadKind::Scan);
    } else if !call.scope.reads_all() {
        backend.barrier(Consistency::Linearizable).await?;
        allow_all_keys(call, Act::Read, id).await?;
    }
    let (time, header) = (backend.live()?.leases.time_to_live(id, false).await?, current_header(&call.app));
    Ok(match time {
        Some(time) => {
            let (ttl, granted_ttl) = (time.left_secs.cast_signed(), time.granted_secs.cast_signed());
            pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }
        }
        None => pb::LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() },
    })
}

pub(in crate::api) async fn list(call: &Call, _: pb::LeaseLeasesRequest) -> Result<pb::LeaseLeasesResponse> {
    call.app.backend.barrier(Consistency::Linearizable).await?;
    let leases = call.app.backend.live()?.with_leases(|leases| leases.all());
    let leases = leases.iter().map(|lease| pb::LeaseStatus { id: lease.id }).collect();
    Ok(pb::LeaseLeasesResponse { header: current_header(&call.app), leases })
}
