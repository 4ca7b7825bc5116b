//! `scribe.v1`, health and reflection.

use futures_util::future::try_join_all;
use scribe_ledger::wire::grpc::{
    health::{HealthCheckRequest, HealthCheckResponse},
    scribe::{condition::Kind, *},
};
use support::{
    process::{Spec, free_port},
    programs::scribe,
    trio::Trio,
    wait::wait_until,
};
use tonic::{Code, Status};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
};

use crate::grpc::{
    ADMIN_KEY, APP_KEY, WITH_KEYS,
    channel::{Channel, next},
    start,
};

const PUT: &str = "/scribe.v1.Kv/Put";
const GET: &str = "/scribe.v1.Kv/Get";
const SCAN: &str = "/scribe.v1.Kv/Scan";
const APPEND: &str = "/scribe.v1.Kv/Append";
const WATCH: &str = "/scribe.v1.Kv/Watch";
const HEALTH: &str = "/grpc.health.v1.Health/Check";

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn get(key: &'static str) -> GetRequest {
    GetRequest { key: key.into(), ..Default::default() }
}

fn batch(key: &str, value_bytes: usize) -> BatchRequest {
    let operations =
        vec![Operation { op: 0, key: key.to_owned().into(), value: vec![7; value_bytes].into() }];
    BatchRequest { operations, ..Default::default() }
}

#[track_caller]
fn assert_problem(status: &Status, code: Code, slug: &str) {
    assert_eq!(status.code(), code, "{status}");
    assert_eq!(status.metadata().get("scribe-problem").unwrap(), slug, "{status}");
}

#[tokio::test]
async fn both_ports_serve_the_records_that_http_serves() {
    let port = free_port();
    let (_home, node) = start(&[("NETWORK_GRPC_PORT", &port.to_string())]);
    let (first, second) = (Channel::to(node.spec.http), Channel::to(([127, 0, 0, 1], port).into()).gzipped());
    let create =
        PutRequest { condition: Some(Condition { kind: Some(Kind::Exists(false)) }), ..put("a", "1") };
    let named = PutRequest {
        idempotency_key: "once".into(),
        receipt: Some(ReceiptOptions::default()),
        ..create.clone()
    };
    for replayed in [false, true] {
        let written: WriteResponse = second.call(PUT, named.clone()).await.unwrap();
        assert_eq!((written.seq, written.replayed), (0, replayed));
        assert!(written.receipt.contains("tlog-proof"), "{written:?}");
    }
    let misnumbered = PutRequest { idempotency_key: format!("scribe-writer/{:032x}/07", 1), ..put("a", "x") };
    assert_problem(&first.refusal(PUT, misnumbered).await, Code::InvalidArgument, "malformed");
    assert_problem(&first.refusal(PUT, create).await, Code::FailedPrecondition, "precondition-failed");
    assert_eq!(node.get("/a").body, b"1");
    node.put("a", "2");
    assert_eq!(first.call::<Record>(GET, get("a")).await.unwrap().value, "2");
    assert_eq!(first.call::<Record>(GET, GetRequest { at: Some(0), ..get("a") }).await.unwrap().value, "1");

    // A method's path is still a key for HTTP.
    node.put("scribe.v1.Kv/Put", "3");
    let page: ScanResponse = first.call(SCAN, ScanRequest { limit: 1, ..Default::default() }).await.unwrap();
    node.put("b", "after the first page");
    let rest: ScanResponse =
        first.call(SCAN, ScanRequest { cursor: page.next_cursor, ..Default::default() }).await.unwrap();
    assert_eq!(rest.items.iter().map(|item| item.seq).collect::<Vec<_>>(), [2]);

    assert_problem(&first.refusal(GET, get("never")).await, Code::NotFound, "not-found");
    assert_problem(&first.refusal(PUT, put("", "v")).await, Code::InvalidArgument, "invalid-key");
    assert_problem(
        &first.refusal(GET, GetRequest { consistency: 9, ..get("a") }).await,
        Code::InvalidArgument,
        "malformed",
    );
    assert_problem(&first.refusal("/scribe.v1.Kv/Rename", ()).await, Code::Unimplemented, "unimplemented");
}

#[tokio::test]
async fn proofs_and_segments_equal_those_of_http() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    channel.send_all::<()>(APPEND, vec![batch("k", 1); 5]).await.unwrap();
    assert_eq!(channel.call::<SealResponse>("/scribe.v1.Ledger/Seal", ()).await.unwrap().sealed, 5);
    let hexes = |hashes: &[bytes::Bytes]| {
        hashes.iter().map(|hash| format!("{hash:x}")).collect::<serde_json::Value>()
    };
    let request = InclusionProofRequest { seq: 2, size: Some(5) };
    let proof: InclusionProofResponse =
        channel.call("/scribe.v1.Ledger/InclusionProof", request).await.unwrap();
    assert_eq!(hexes(&proof.siblings), node.get("/api/v1/proofs/inclusion/2").json()["siblings"]);
    let request = ConsistencyProofRequest { from: 3, to: None };
    let proof: ConsistencyProofResponse =
        channel.call("/scribe.v1.Ledger/ConsistencyProof", request).await.unwrap();
    assert_eq!(hexes(&proof.hashes), node.get("/api/v1/proofs/consistency?from=3").json()["hashes"]);
    let signed: CheckpointResponse = channel.call("/scribe.v1.Ledger/Checkpoint", ()).await.unwrap();
    assert_eq!(signed.checkpoint.as_bytes(), node.get("/checkpoint").body);
    let manifest: SegmentsResponse = channel.call("/scribe.v1.Ledger/Segments", ()).await.unwrap();
    assert_eq!(manifest.segments[0].root, format!("{:x}", proof.to_root));
    let request = GetRecordRequest { seq: 4, consistency: 0 };
    assert_eq!(channel.call::<Record>("/scribe.v1.Ledger/GetRecord", request).await.unwrap().key, "k");
    assert_eq!(signed.origin, node.get("/api/v1/keys").json()["origin"]);
    let request = VerifyRequest { key: "k".into(), consistency: 0 };
    let verified: VerifyResponse = channel.call("/scribe.v1.Ledger/Verify", request).await.unwrap();
    assert_eq!((verified.record.unwrap().seq, verified.checkpoint), (4, signed.checkpoint));
    assert_eq!(hexes(&verified.proof.unwrap().siblings), node.get("/verify/k").json()["proof"]["siblings"]);
}

#[tokio::test]
async fn pages_of_records_stay_below_the_limit_of_clients() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    channel.send_all::<()>(APPEND, vec![batch("k", 300_000); 20]).await.unwrap();
    let mut from = 0;
    while from < 20 {
        let request = RecordsRequest { from: Some(from), ..Default::default() };
        let page: RecordsResponse = channel.call("/scribe.v1.Ledger/Records", request).await.unwrap();
        assert!(page.next > from && page.records.iter().map(|record| record.seq).eq(from..page.next));
        from = page.next;
    }
}

#[tokio::test]
async fn append_keeps_order_and_says_how_far_it_came() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    // Small requests overtake large ones in the pipeline.
    let mut batches: Vec<_> = (0..10).map(|n| batch(&n.to_string(), (n % 2) << 17)).collect();
    batches.extend([batch("", 1), batch("behind the error", 1)]);
    let error = channel.send_all::<()>(APPEND, batches).await.unwrap_err();
    assert_problem(&error, Code::InvalidArgument, "invalid-key");
    assert_eq!(error.metadata().get("scribe-batches").unwrap(), "10");
    assert_eq!(error.metadata().get("grpc-retry-pushback-ms").unwrap(), "-1");
    let all: ScanResponse = channel.call(SCAN, ()).await.unwrap();
    assert!(all.items.iter().map(|item| item.seq).eq(0..10));
}

#[tokio::test]
async fn append_waits_for_a_full_pipeline() {
    let (_home, node) =
        start(&[("PIPELINE_INGEST_BYTES_MAX", "2MiB"), ("LIMITS_MAX_BATCH_REQUEST_BYTES", "1MiB")]);
    let channel = Channel::to(node.spec.http);
    let streams = (0..6).map(|_| channel.send_all::<BatchResponse>(APPEND, vec![batch("k", 900_000); 4]));
    assert!(try_join_all(streams).await.unwrap().iter().all(|written| written.count == 4));
    assert_problem(&channel.refusal(APPEND, batch("k", 1 << 20)).await, Code::ResourceExhausted, "too-large");
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_share_a_connection_and_end_as_unavailable_at_a_stop() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    let mut watches = Vec::new();
    for _ in 0..300 {
        let request = WatchRequest { prefix: "w".into(), ..Default::default() };
        watches.push(channel.subscribe::<WatchResponse>(WATCH, request).await.unwrap());
    }
    channel.send_all::<()>(APPEND, vec![batch("other", 1), batch("w", 1)]).await.unwrap();
    let mut watch = watches.pop().unwrap();
    drop(watches);
    let mut records = Vec::new();
    while records.is_empty() {
        records = next(&mut watch).await.unwrap().records;
    }
    assert_eq!((records.len(), records[0].seq), (1, 1));
    node.terminate();
    let ended = loop {
        if let Err(status) = next(&mut watch).await {
            break status;
        }
    };
    assert_problem(&ended, Code::Unavailable, "unavailable");
    assert_eq!(node.wait_ended(), Some(0));
}

#[tokio::test]
async fn a_watch_gives_cursors_and_refuses_that_of_another_ledger() {
    let nodes = [start(&[]), start(&[])];
    let [first, second] = nodes.each_ref().map(|(_, node)| Channel::to(node.spec.http));
    let watch = |seen: &str| WatchRequest { from: Some(1), seen: Some(seen.into()), ..Default::default() };
    nodes[0].1.put("a", "1");
    let seen =
        next(&mut first.subscribe::<WatchResponse>(WATCH, watch("")).await.unwrap()).await.unwrap().seen;
    first.subscribe::<WatchResponse>(WATCH, watch(&seen)).await.unwrap();
    let refusal = second.refusal(WATCH, watch(&seen)).await;
    assert_problem(&refusal, Code::FailedPrecondition, "history-lost");
    let told = |name| refusal.metadata().get(name).unwrap().to_str().unwrap();
    assert_eq!((told("scribe-reason"), told("scribe-parts-at")), ("other-ledger", "0"));
    let onward = WatchRequest { from: Some(0), ..watch(told("scribe-cursor")) };
    second.subscribe::<WatchResponse>(WATCH, onward).await.unwrap();
}

#[tokio::test]
async fn grants_hold_as_over_http() {
    let (_home, node) = start(&WITH_KEYS);
    let stranger = Channel::to(node.spec.http);
    let app = stranger.with("authorization", &format!("Bearer {APP_KEY}"));
    let pool = prost_reflect::DescriptorPool::decode(scribe_ledger::wire::grpc::DESCRIPTORS).unwrap();
    for service in pool.services().filter(|service| service.package_name() == "scribe.v1") {
        for path in service.methods().map(|method| format!("/{}/{}", service.full_name(), method.name())) {
            assert_problem(&stranger.refusal(&path, ()).await, Code::Unauthenticated, "unauthorized");
            if service.name() == "Cluster" || [SCAN, WATCH].contains(&&*path) {
                assert_problem(&app.refusal(&path, ()).await, Code::PermissionDenied, "forbidden");
            }
        }
    }
    app.call::<()>(PUT, put("app/a", "1")).await.unwrap();
    stranger.with("x-api-key", ADMIN_KEY).call::<()>(PUT, put("b", "1")).await.unwrap();
    assert_problem(&app.refusal(GET, get("b")).await, Code::PermissionDenied, "forbidden");
    assert_problem(&app.refusal(APPEND, batch("b", 1)).await, Code::PermissionDenied, "forbidden");
}

#[tokio::test]
async fn the_rate_limit_counts_calls_and_batches_and_spares_health_checks() {
    let (_home, node) =
        start(&[("SECURITY_RATE_LIMIT_MAX_REQUESTS", "5"), ("SECURITY_RATE_LIMIT_WINDOW_SECS", "3600")]);
    let channel = Channel::to(node.spec.http);
    let limited = channel.send_all::<()>(APPEND, vec![batch("a", 1); 6]).await.unwrap_err();
    assert_problem(&channel.refusal(GET, get("a")).await, Code::ResourceExhausted, "rate-limited");
    assert_problem(&limited, Code::ResourceExhausted, "rate-limited");
    assert!(limited.metadata().contains_key("retry-after"));
    assert_eq!(channel.call::<HealthCheckResponse>(HEALTH, ()).await.unwrap().status, 1);
    assert_eq!(
        channel.refusal(HEALTH, HealthCheckRequest { service: "none".into() }).await.code(),
        Code::NotFound
    );
}

#[tokio::test]
async fn reflection_lists_the_services() {
    let (_home, node) = start(&[]);
    for version in ["v1", "v1alpha"] {
        let request = ServerReflectionRequest {
            message_request: Some(MessageRequest::ListServices(String::new())),
            host: String::new(),
        };
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let listed: ServerReflectionResponse =
            Channel::to(node.spec.http).call(&path, request).await.unwrap();
        assert!(format!("{listed:?}").contains("scribe.v1.Ledger"), "{listed:?}");
    }
}

#[tokio::test]
async fn members_are_changed_through_a_follower() {
    let trio = Trio::start(&[]);
    let follower = &trio.nodes[trio.followers()[0]];
    let channel = Channel::to(follower.spec.http);
    let newcomer = Spec::new(trio.home.path(), 4).start_ready();
    let request = AddNodeRequest { node_id: 4, address: newcomer.spec.raft.clone(), learner: true };
    assert!(channel.call::<ChangeResponse>("/scribe.v1.Cluster/AddNode", request).await.unwrap().changed);
    let removed: ChangeResponse =
        channel.call("/scribe.v1.Cluster/RemoveNode", RemoveNodeRequest { node_id: 4 }).await.unwrap();
    assert_eq!((removed.changed, removed.members.len()), (true, 3));
    channel
        .call::<()>("/scribe.v1.Cluster/TransferLeader", TransferLeaderRequest { to: follower.id() })
        .await
        .unwrap();
    assert_eq!(trio.nodes[trio.leader()].id(), follower.id());
}

#[test]
fn the_command_line_prints_the_same_by_both_protocols() {
    let (_home, node) = start(&[]);
    let run = |protocol, line: &str| {
        scribe()
            .args(["--server", &node.url(), "--protocol", protocol])
            .args(line.split(' '))
            .output()
            .unwrap()
    };
    for line in ["put a 1", "put a 2", "put b 3", "delete b", "seal", "status", "cluster-status"] {
        assert!(run("grpc", line).status.success(), "{line}");
    }
    for line in
        ["get a", "get b", "list", "history b", "watch --from 1 --limit 3", "watch --from 9", "health"]
    {
        assert_eq!(run("grpc", line), run("http", line), "{line}");
    }
    let metrics = String::from_utf8(node.get("/metrics/prometheus").body).unwrap();
    for method in ["Put", "Get", "Delete", "Scan", "History", "Watch"] {
        assert!(metrics.contains(&format!("/scribe.v1.Kv/{method}")), "{method}");
    }
}

#[tokio::test]
async fn tls_covers_grpc_on_the_second_port() {
    let (home, port) = (tempfile::tempdir().unwrap(), free_port());
    let path = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let settings = scribe().args(["certs", "init", &path("certs")]).output().unwrap().stdout;
    std::fs::write(path("node.toml"), settings).unwrap();
    let _node = Spec::new(home.path(), 1)
        .flags(&["--config", &path("node.toml"), "--grpc-port", &port.to_string()])
        .start();
    let mut put = scribe();
    put.args(["--server", &format!("https://localhost:{port}"), "--cacert", &path("certs/ca.pem")]);
    put.args(["--cert", &path("certs/client.pem"), "--cert-key", &path("certs/client.key")]);
    put.args(["--protocol", "grpc", "put", "a", "1"]);
    wait_until("a put succeeds", || put.output().unwrap().status.success());
    let plain = Channel::to(([127, 0, 0, 1], port).into());
    assert_problem(&plain.refusal(GET, get("a")).await, Code::InvalidArgument, "tls-required");
}

#[tokio::test]
async fn events_are_appended_listed_and_read() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    node.put("other", "x");
    let events = vec!["one\n1".into(), "".into(), "one more".into()];
    let request =
        AppendEventsRequest { stream: "log".into(), events, idempotency_key: "a".into(), receipt: None };
    for replayed in [false, true] {
        let written: BatchResponse = channel.call("/scribe.v1.Events/Append", request.clone()).await.unwrap();
        assert_eq!((written.first_seq, written.count, written.replayed), (1, 3, replayed));
    }
    let request =
        ReadEventsRequest { stream: "log".into(), contains: "one".into(), limit: 1, ..Default::default() };
    let page: ReadEventsResponse = channel.call("/scribe.v1.Events/Read", request).await.unwrap();
    assert_eq!((&page.records[0].value[..], page.next, page.end), (&b"one\n1"[..], 3, 4));
    let list: ListStreamsResponse =
        channel.call("/scribe.v1.Events/ListStreams", ListStreamsRequest::default()).await.unwrap();
    assert_eq!((list.streams.len(), list.streams[0].first_seq, list.streams[0].last_seq), (1, 1, 3));
}
