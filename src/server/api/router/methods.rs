//! The table of methods: path, need, size limit and handler.

use std::{sync::Arc, time::Duration};

use axum::extract::{Request, State};
use base::access::{Need, Scope};
use futures_util::future::BoxFuture;
use types::{VALUE_BYTES_MAX, error::Code};

use super::row::{Row, row};
use crate::{
    api::{
        app::{App, Reply},
        etcd::{
            self,
            auth::{AUTHENTICATE, AUTHENTICATE_JSON},
            gateway,
        },
        events::fixed::{OTLP_EXPORT, otlp_export},
        extensions::Scoped,
        grpc::{
            Call, Dialect, HEALTH_CHECK, Result, access, bulk, cluster, deadline, events, health, kv, ledger,
            messages::{Messages, Room, SMALL_BYTES_MAX, decode},
            reflection,
            response::Answer,
        },
        response::problem::Problem,
    },
    metrics::Operation,
};

type Handler = fn(Call, Messages) -> BoxFuture<'static, Result<Answer>>;

/// One gRPC method.
struct Method {
    path: &'static str,
    /// Its path in etcd's JSON gateway.
    json_path: Option<&'static str>,
    /// A second path there.
    json_alias: Option<&'static str>,
    need: Need,
    handler: Handler,
    /// Under which name the metrics time it.
    operation: Option<Operation>,
    /// Of one message; none for `limits.max_batch_request_bytes`.
    bytes_max: Option<usize>,
}

const fn method(path: &'static str, need: Need, handler: Handler) -> Method {
    Method {
        path,
        json_path: None,
        json_alias: None,
        need,
        handler,
        operation: None,
        bytes_max: Some(SMALL_BYTES_MAX),
    }
}

impl Method {
    const fn json(self, path: &'static str) -> Self {
        Self { json_path: Some(path), ..self }
    }

    const fn json_alias(self, path: &'static str) -> Self {
        Self { json_alias: Some(path), ..self }
    }

    const fn timed(self, operation: Operation) -> Self {
        Self { operation: Some(operation), ..self }
    }

    const fn up_to(self, bytes_max: Option<usize>) -> Self {
        Self { bytes_max, ..self }
    }
}

/// Adapts `async fn(&Call, Request) -> Result<Response>`.
macro_rules! unary {
    ($handler:path) => {
        |call, messages| {
            Box::pin(async move {
                let request = decode(messages.only(&mut Room::default()).await?)?;
                Answer::of_read(&call, $handler(&call, request).await?).await
            })
        }
    };
}

/// Adapts `async fn(&Call, Request, Room) -> Result<Response>`, after a check of the encoded request.
/// A handler that is marked `answers` makes its `Answer` itself.
macro_rules! writing {
    (answers $handler:path) => {
        |call, messages| {
            Box::pin(async move {
                let mut room = Room::new(&call, Duration::ZERO);
                let request = decode(messages.only(&mut room).await?)?;
                $handler(&call, request, room).await
            })
        }
    };
    ($handler:path $(, $check:path)?) => {
        |call, messages| {
            Box::pin(async move {
                let mut room = Room::new(&call, Duration::ZERO);
                let message = messages.only(&mut room).await?;
                $($check(&message)?;)?
                let request = decode(message)?;
                Answer::of_write(&call, $handler(&call, request, room).await?).await
            })
        }
    };
}

/// Adapts `async fn(Call, Messages) -> Result<Answer>`.
macro_rules! raw {
    ($handler:path) => {
        |call, messages| Box::pin($handler(call, messages))
    };
}

const ONE_VALUE: Option<usize> = Some(VALUE_BYTES_MAX + SMALL_BYTES_MAX);
/// As in etcd. Decoded, a list of tiny operations takes many times its size.
const ONE_TXN: Option<usize> = Some(2 << 20);

static METHODS: &[Method] = &[
    method("/scribe.v1.Kv/Put", Need::Write, writing!(answers kv::put))
        .timed(Operation::Put)
        .up_to(ONE_VALUE),
    method("/scribe.v1.Kv/Get", Need::Read, unary!(kv::get)).timed(Operation::Get),
    method("/scribe.v1.Kv/Delete", Need::Delete, writing!(answers kv::delete)).timed(Operation::Delete),
    method("/scribe.v1.Kv/Scan", Need::Read, unary!(kv::scan)).timed(Operation::Scan),
    method("/scribe.v1.Kv/History", Need::Read, unary!(kv::history)).timed(Operation::History),
    method("/scribe.v1.Kv/Batch", Need::Change, raw!(bulk::batch)).timed(Operation::Batch).up_to(None),
    method("/scribe.v1.Kv/Append", Need::Change, raw!(bulk::append)).up_to(None),
    method("/scribe.v1.Kv/Watch", Need::Read, raw!(kv::watch)),
    method("/scribe.v1.Events/Append", Need::Write, raw!(events::append))
        .timed(Operation::Batch)
        .up_to(ONE_VALUE),
    method("/scribe.v1.Events/Read", Need::Read, unary!(events::read)).timed(Operation::Record),
    method("/scribe.v1.Events/ListStreams", Need::Read, unary!(events::list_streams)),
    method("/scribe.v1.Ledger/GetRecord", Need::Read, unary!(ledger::record)).timed(Operation::Record),
    method("/scribe.v1.Ledger/Records", Need::Read, unary!(ledger::records)).timed(Operation::Record),
    method("/scribe.v1.Ledger/Verify", Need::Read, unary!(ledger::verify)).timed(Operation::Proof),
    method("/scribe.v1.Ledger/Checkpoint", Need::Proofs, unary!(ledger::checkpoint)).timed(Operation::Proof),
    method("/scribe.v1.Ledger/InclusionProof", Need::Proofs, unary!(ledger::inclusion))
        .timed(Operation::Proof),
    method("/scribe.v1.Ledger/ConsistencyProof", Need::Proofs, unary!(ledger::consistency))
        .timed(Operation::Proof),
    method("/scribe.v1.Ledger/Segments", Need::Proofs, unary!(ledger::segments)),
    method("/scribe.v1.Ledger/Seal", Need::Everything, unary!(ledger::seal)),
    method("/scribe.v1.Cluster/Status", Need::Metrics, unary!(cluster::status)),
    method("/scribe.v1.Cluster/AddNode", Need::Administer, unary!(cluster::add_node)),
    method("/scribe.v1.Cluster/RemoveNode", Need::Administer, unary!(cluster::remove_node)),
    method("/scribe.v1.Cluster/TransferLeader", Need::Administer, unary!(cluster::transfer_leader)),
    method("/scribe.v1.Cluster/ReloadConfig", Need::Administer, unary!(cluster::reload_config)),
    method("/scribe.v1.Access/Me", Need::Identity, unary!(access::me)),
    method("/scribe.v1.Access/ListKeys", Need::Administer, unary!(access::list_keys)),
    method("/scribe.v1.Access/CreateKey", Need::Administer, unary!(access::create_key)),
    method("/scribe.v1.Access/RotateKey", Need::Administer, unary!(access::rotate_key)),
    method("/scribe.v1.Access/RevokeKey", Need::Administer, unary!(access::revoke_key)),
    method("/scribe.v1.Access/Audit", Need::Administer, unary!(access::audit)),
    method(HEALTH_CHECK, Need::Nothing, unary!(health::check)),
    method("/grpc.health.v1.Health/Watch", Need::Nothing, raw!(health::watch)),
    method("/etcdserverpb.KV/Range", Need::Read, unary!(etcd::range::range))
        .json("/v3/kv/range")
        .timed(Operation::Get),
    method("/etcdserverpb.KV/Put", Need::Write, writing!(etcd::txn::put))
        .json("/v3/kv/put")
        .timed(Operation::Put)
        .up_to(ONE_VALUE),
    method("/etcdserverpb.KV/DeleteRange", Need::Delete, writing!(etcd::txn::delete))
        .json("/v3/kv/deleterange")
        .timed(Operation::Delete),
    method("/etcdserverpb.KV/Txn", Need::Identity, writing!(etcd::txn::txn, etcd::txn_size::check_protobuf))
        .json("/v3/kv/txn")
        .timed(Operation::Batch)
        .up_to(ONE_TXN),
    method("/etcdserverpb.KV/Compact", Need::Change, unary!(etcd::range::compact)).json("/v3/kv/compaction"),
    method("/etcdserverpb.Watch/Watch", Need::Read, raw!(etcd::watch::watch)).json("/v3/watch"),
    method("/etcdserverpb.Lease/LeaseGrant", Need::Write, writing!(etcd::lease::grant))
        .json("/v3/lease/grant")
        .json_alias("/v3/kv/lease/grant"),
    method("/etcdserverpb.Lease/LeaseRevoke", Need::Delete, writing!(etcd::lease::revoke))
        .json("/v3/lease/revoke")
        .json_alias("/v3/kv/lease/revoke"),
    method("/etcdserverpb.Lease/LeaseKeepAlive", Need::Write, raw!(etcd::lease::keep_alive))
        .json("/v3/lease/keepalive")
        .json_alias("/v3/kv/lease/keepalive"),
    method("/etcdserverpb.Lease/LeaseTimeToLive", Need::Read, unary!(etcd::lease::time_to_live))
        .json("/v3/lease/timetolive")
        .json_alias("/v3/kv/lease/timetolive"),
    method("/etcdserverpb.Lease/LeaseLeases", Need::Everything, unary!(etcd::lease::list))
        .json("/v3/lease/leases")
        .json_alias("/v3/kv/lease/leases"),
    method("/v3lockpb.Lock/Lock", Need::Write, unary!(etcd::lock::lock)).json("/v3/lock/lock"),
    method("/v3lockpb.Lock/Unlock", Need::Delete, unary!(etcd::lock::unlock)).json("/v3/lock/unlock"),
    method("/v3electionpb.Election/Campaign", Need::Write, unary!(etcd::election::campaign))
        .json("/v3/election/campaign"),
    method("/v3electionpb.Election/Proclaim", Need::Write, unary!(etcd::election::proclaim))
        .json("/v3/election/proclaim"),
    method("/v3electionpb.Election/Leader", Need::Read, unary!(etcd::election::leader))
        .json("/v3/election/leader"),
    method("/v3electionpb.Election/Observe", Need::Read, raw!(etcd::election::observe))
        .json("/v3/election/observe"),
    method("/v3electionpb.Election/Resign", Need::Delete, unary!(etcd::election::resign))
        .json("/v3/election/resign"),
    method("/etcdserverpb.Maintenance/Status", Need::Metrics, unary!(etcd::cluster::status))
        .json("/v3/maintenance/status"),
    method("/etcdserverpb.Maintenance/Alarm", Need::Metrics, unary!(etcd::cluster::alarm))
        .json("/v3/maintenance/alarm"),
    method("/etcdserverpb.Maintenance/Defragment", Need::Administer, unary!(etcd::cluster::defragment))
        .json("/v3/maintenance/defragment"),
    method("/etcdserverpb.Maintenance/HashKV", Need::Proofs, unary!(etcd::cluster::hash_kv))
        .json("/v3/maintenance/hashkv"),
    method("/etcdserverpb.Maintenance/MoveLeader", Need::Administer, unary!(etcd::cluster::move_leader))
        .json("/v3/maintenance/transfer-leadership"),
    method("/etcdserverpb.Cluster/MemberList", Need::Members, unary!(etcd::cluster::member_list))
        .json("/v3/cluster/member/list"),
    method("/etcdserverpb.Cluster/MemberRemove", Need::Administer, unary!(etcd::cluster::member_remove))
        .json("/v3/cluster/member/remove"),
    method("/etcdserverpb.Auth/AuthStatus", Need::Identity, unary!(etcd::auth::status))
        .json("/v3/auth/status"),
    method(AUTHENTICATE, Need::Identity, raw!(etcd::auth::authenticate)).json(AUTHENTICATE_JSON),
];

/// Reflection does not list this method: the node reads its messages without OpenTelemetry's proto files.
static OTLP_LOGS: Method =
    method(OTLP_EXPORT, Need::Write, raw!(otlp_export)).timed(Operation::Batch).up_to(None);

/// The router's rows for all methods.
pub(in crate::api) fn rows() -> Vec<Row> {
    let mut rows = vec![
        row(etcd::paths::VERSION_PATH).get(Need::Nothing, etcd::paths::version),
        row(etcd::paths::HEALTH_PATH).get(Need::Nothing, etcd::paths::health),
        row(reflection::V1).post(Need::Nothing, reflection::answer),
        row(reflection::V1_ALPHA).post(Need::Nothing, reflection::answer),
    ];
    for method in METHODS.iter().chain([&OTLP_LOGS]) {
        let handler = move |State(app): State<Arc<App>>, Scoped(scope): Scoped, request: Request| async move {
            app.backend.live()?;
            match method.operation {
                Some(operation) => app.timed(operation, method.call(&app, scope, request)).await,
                None => method.call(&app, scope, request).await,
            }
        };
        rows.push(row(method.path).post(method.need, handler));
        rows.extend(
            method
                .json_path
                .into_iter()
                .chain(method.json_alias)
                .map(|path| row(path).post(method.need, handler)),
        );
    }
    rows
}

impl Method {
    async fn call(&self, app: &Arc<App>, scope: Scope, request: Request) -> Reply {
        let (parts, mut body) = request.into_parts();
        let dialect = parts.extensions.get().copied().unwrap_or(Dialect::Scribe);
        let bytes_max = self.bytes_max.unwrap_or(app.limits.max_batch_request_bytes());
        // The body of a login was read before the guard.
        if dialect == Dialect::Gateway && self.path != AUTHENTICATE {
            body = gateway::read_request(app, &scope, self.path, &parts.headers, body, bytes_max).await?;
        }
        let messages = Messages::new(body, &parts.headers, app.limits.read_timeout(), bytes_max);
        let deadline = deadline(&parts.headers);
        let answer = (self.handler)(Call { app: Arc::clone(app), scope, parts }, messages);
        let answer = match deadline {
            None => answer.await?,
            Some(time) => tokio::time::timeout(time, answer).await.map_err(|_| {
                Problem::new(Code::OutcomeUnknown, "deadline exceeded; a write may still be committed")
            })??,
        };
        if dialect == Dialect::Gateway {
            gateway::respond(self.path, answer)
        } else {
            Ok(answer.into_response(dialect))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_table_has_the_methods_of_the_proto_files() {
        let pool = prost_reflect::DescriptorPool::decode(base::wire::grpc::DESCRIPTORS).unwrap();
        let mut described = BTreeSet::new();
        for service in pool.services() {
            let name = service.full_name();
            described.extend(service.methods().map(|method| format!("/{name}/{}", method.name())));
        }
        assert_eq!(described, METHODS.iter().map(|method| method.path.to_owned()).collect());
    }

    #[test]
    fn health_and_reflection_know_every_service() {
        let mut names: Vec<_> = METHODS.iter().filter_map(|method| method.path.split('/').nth(1)).collect();
        names.dedup();
        assert_eq!(names, crate::api::grpc::SERVICES);
    }
}
