//! Calls succeed during a start, without the archive, and beside busy or greedy clients.

use futures_util::future::join_all;
use scribe_ledger::wire::grpc::etcd::{
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
    *,
};
use serde_json::json;
use support::{process::Node, trio::specs, wait::wait_until};
use tonic::Code;

use crate::grpc::{
    APP_KEY, WITH_KEYS,
    channel::Channel,
    etcd::{PUT, RANGE, TXN, op, put, range, unchanged},
    leases::{GRANT, REVOKE},
    start,
    txns::{DELETE, delete, fill, puts},
};

#[tokio::test(flavor = "multi_thread")]
async fn calls_wait_for_the_start_while_probes_and_plain_http_do_not() {
    let home = tempfile::tempdir().unwrap();
    let specs = specs(home.path(), &[]);
    let node = specs[0].start();
    wait_until("the port is open", || node.look("/metrics").is_some());
    let channel = Channel::to(node.spec.http);
    let caller = channel.clone();
    let waiting = tokio::spawn(async move { caller.call::<()>(PUT, put("a", "1")).await });
    let hurried = channel.with("grpc-timeout", "200m").refusal(PUT, put("b", "1")).await;
    assert!(hurried.message().contains("is not ready yet"), "{hurried}");
    assert_eq!(channel.refusal("/grpc.health.v1.Health/Check", ()).await.code(), Code::Unavailable);
    node.get("/readyz").is(503);
    node.call("PUT", "/b", &[], b"1").is(503);
    let _others = std::thread::scope(|threads| {
        threads.spawn(|| node.post("/v3/kv/put", &json!({ "key": "Yw==" })).is(200));
        threads.spawn(|| node.post("/api/v1/events/log", &json!({ "n": 1 })).is(200));
        [specs[1].start(), specs[2].start()]
    });
    waiting.await.unwrap().unwrap();
    node.get("/a").is(200);
    node.get("/b").is(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_archive_only_calls_that_ask_for_old_values_fail_and_write_nothing() {
    let (_home, node) = start(&[
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
    ]);
    fill(&node, 8, 100);
    node.post("/api/v1/seal", &json!({})).is(200);
    // The newest segment stays on the node.
    node.put("later", "");
    node.post("/api/v1/seal", &json!({})).is(200);
    wait_until("the file has left", || node.get("/api/v1/segments").json()[0]["state"] == "archived");
    let archive = node.status().unwrap()["archive"]["place"].as_str().unwrap().to_owned();
    node.stop();
    std::fs::remove_dir_all(&archive).unwrap();
    std::fs::write(&archive, "not a directory").unwrap();
    let node = node.spec.start_ready();
    let channel = Channel::to(node.spec.http);
    let put_and_get = |key, other| TxnRequest {
        success: vec![op(Request::RequestPut(put(key, ""))), op(Request::RequestRange(range(other, "")))],
        ..Default::default()
    };
    for refusal in [
        channel.refusal(PUT, PutRequest { prev_kv: true, ..put("k0", "") }).await,
        channel.refusal(DELETE, DeleteRangeRequest { prev_kv: true, ..delete("k0", "") }).await,
        channel.refusal(TXN, put_and_get("new", "k0")).await,
    ] {
        assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
    }
    let keys: RangeResponse =
        channel.call(RANGE, RangeRequest { keys_only: true, ..range("k", "l") }).await.unwrap();
    assert_eq!((keys.kvs.len(), keys.header.unwrap().revision), (8, 10));
    assert_eq!(channel.call::<DeleteRangeResponse>(DELETE, delete("k0", "")).await.unwrap().deleted, 1);
    let swap = TxnRequest { compare: vec![unchanged("k1", 3)], ..put_and_get("k1", "k1") };
    assert!(channel.call::<TxnResponse>(TXN, swap).await.unwrap().succeeded);
    channel.call::<()>(PUT, PutRequest { ignore_lease: true, ..put("k2", "") }).await.unwrap();
}

#[tokio::test]
async fn puts_that_change_no_result_refuse_no_transaction() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    node.put("k", "v");
    node.put("k", "v");
    let compare = |target: CompareTarget, result: CompareResult, operand| Compare {
        key: "k".into(),
        target: target.into(),
        result: result.into(),
        target_union: Some(operand),
        ..Default::default()
    };
    let of_key = [
        compare(CompareTarget::Value, CompareResult::Equal, TargetUnion::Value("v".into())),
        compare(CompareTarget::Create, CompareResult::Equal, TargetUnion::CreateRevision(2)),
        compare(CompareTarget::Lease, CompareResult::Equal, TargetUnion::Lease(0)),
        compare(CompareTarget::Mod, CompareResult::Greater, TargetUnion::ModRevision(2)),
        compare(CompareTarget::Version, CompareResult::Less, TargetUnion::Version(9_999)),
    ];
    let of_range = of_key.clone().map(|compare| Compare { range_end: "l".into(), ..compare });
    let write = puts([PutRequest { ignore_lease: true, ignore_value: true, ..put("k", "") }]);
    let request = TxnRequest { compare: [of_key, of_range].concat(), ..write };
    let race = async |request: TxnRequest| {
        let answers = join_all((0..60).map(|_| channel.call::<TxnResponse>(TXN, request.clone()))).await;
        answers.iter().filter(|answer| answer.as_ref().unwrap().succeeded).count()
    };
    assert_eq!(race(request.clone()).await, 60);
    for (limit, winners) in [
        (compare(CompareTarget::Version, CompareResult::Less, TargetUnion::Version(92)), 30),
        (compare(CompareTarget::Mod, CompareResult::Less, TargetUnion::ModRevision(113)), 20),
    ] {
        assert_eq!(race(TxnRequest { compare: vec![limit], ..request.clone() }).await, winners);
    }
    assert_eq!(race(TxnRequest { compare: request.compare, ..puts([put("k", "w")]) }).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_get_shares_and_leases_need_a_grant_that_can_use_them() {
    let keys =
        format!("a:append@a/:{APP_KEY}a,b:read-write@b/+delete@b/:{APP_KEY}b,root:admin:{APP_KEY}root");
    let (_home, node) =
        start(&[WITH_KEYS[0], ("SECURITY_AUTH_API_KEYS", &keys), ("LIMITS_IDEMPOTENCY_KEYS_MAX", "16")]);
    let accepted = |node: &Node, name: &str| {
        let (key, names) = (format!("{APP_KEY}{name}"), (0..16).map(|n| format!("/{name}/{n}")));
        names
            .filter(|path| {
                node.call("PUT", path, &[("X-API-Key", &key), ("Idempotency-Key", path)], b"").status != 503
            })
            .count()
    };
    assert_eq!(accepted(&node, "a"), 8);
    let [a, b, root] = ["a", "b", "root"]
        .map(|name| Channel::to(node.spec.http).with("x-api-key", &format!("{APP_KEY}{name}")));
    assert_eq!(a.refusal(GRANT, ()).await.code(), Code::PermissionDenied);
    b.call::<()>(GRANT, LeaseGrantRequest { id: 1, ttl: 600 }).await.unwrap();
    root.call::<()>("/scribe.v1.Ledger/Seal", ()).await.unwrap();
    b.call::<()>(REVOKE, LeaseRevokeRequest { id: 1 }).await.unwrap();
    node.wait_says("lease_grant");
    node.wait_says("lease_revoke");
    node.stop();
    let node = node.spec.start_ready();
    assert_eq!(["a", "b", "root"].map(|name| accepted(&node, name)), [8, 4, 4]);
}
