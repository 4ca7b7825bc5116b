//! etcd's API where no real etcd is needed to know the answer.

use futures_util::future::join_all;
use scribe_ledger::wire::grpc::etcd::{
    compare::{CompareTarget, TargetUnion},
    request_op::Request,
    watch_request::RequestUnion,
    *,
};
use serde_json::json;
use support::{
    client::Client,
    process::free_port,
    trio::Trio,
    wait::{PATIENCE, wait_until},
};
use tokio::sync::mpsc;
use tonic::{Code, Status, Streaming};

use crate::grpc::{
    ADMIN_KEY, APP_KEY, WITH_KEYS,
    channel::{Channel, next},
    start,
};

pub const PUT: &str = "/etcdserverpb.KV/Put";
pub const RANGE: &str = "/etcdserverpb.KV/Range";
pub const TXN: &str = "/etcdserverpb.KV/Txn";
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";

pub fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

pub fn range(key: &str, end: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), range_end: end.to_owned().into(), ..Default::default() }
}

pub fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

pub fn unchanged(key: &str, revision: i64) -> Compare {
    let target_union = Some(TargetUnion::ModRevision(revision));
    Compare {
        key: key.to_owned().into(),
        target: CompareTarget::Mod.into(),
        target_union,
        ..Default::default()
    }
}

pub fn watch(key: &'static str, end: &'static str, start_revision: i64) -> WatchRequest {
    let request = WatchCreateRequest {
        key: key.into(),
        range_end: end.into(),
        start_revision,
        prev_kv: true,
        ..Default::default()
    };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) }
}

/// The events of a watch up to a revision.
pub async fn events_until(stream: &mut Streaming<WatchResponse>, revision: i64) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|last| last.kv.as_ref().unwrap().mod_revision < revision) {
        events.extend(next(stream).await.unwrap().events);
    }
    events
}

#[track_caller]
pub fn assert_error(status: &Status, code: Code, text: &str) {
    assert_eq!((status.code(), status.message()), (code, &*format!("etcdserver: {text}")));
}

#[tokio::test]
async fn versions_count_writes_of_http_across_seals_and_restarts() {
    let (_home, mut node) = start(&[]);
    node.put("a", "gone");
    for key in ["/a", "/a", "/never"] {
        node.call("DELETE", key, &[], b"").is(200);
    }
    for _ in 0..3 {
        node.post("/api/v1/seal", &json!({})).is(200);
        node.put("a", "1");
        node.put("a", "2");
    }
    node.kill();
    let node = node.spec.start_ready();
    let channel = Channel::to(node.spec.http);
    let kv = channel.call::<RangeResponse>(RANGE, range("a", "")).await.unwrap().kvs.remove(0);
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (6, 11, 6));
    let events = events_until(&mut channel.subscribe(WATCH, watch("", "\0", 1)).await.unwrap(), 11).await;
    let versions: Vec<_> = events.iter().map(|event| event.kv.as_ref().unwrap().version).collect();
    assert_eq!(versions, [1, 0, 1, 2, 3, 4, 5, 6], "deletes of absent keys are no events");
}

#[tokio::test]
async fn each_page_of_a_list_counts_the_rest() {
    let (_home, node) = start(&[]);
    let lines: String = (0..5_000).map(|n| format!("{{\"key\":\"k{n:04}\",\"value\":\"\"}}\n")).collect();
    node.call("POST", "/api/v1/batch", &[("Content-Type", "application/x-ndjson")], lines.as_bytes()).is(200);
    let channel = Channel::to(node.spec.http);
    let mut request = RangeRequest { limit: 2_200, revision: 5_001, ..range("k", "l") };
    for expected in [(2_200, 5_000, true), (2_200, 2_800, true), (600, 600, false)] {
        let page: RangeResponse = channel.call(RANGE, request.clone()).await.unwrap();
        assert_eq!((page.kvs.len(), page.count, page.more), expected);
        request.key = [&page.kvs.last().unwrap().key[..], b"\0"].concat().into();
        node.put("k9999", "after the first page");
    }
    let last: RangeResponse =
        channel.call(RANGE, RangeRequest { limit: 2, sort_order: 2, ..range("k", "l") }).await.unwrap();
    assert_eq!((&last.kvs[1].key[..], last.count, last.more), (&b"k4999"[..], 5_001, true));
}

#[tokio::test]
async fn progress_comes_after_all_events_of_all_watchers() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    for _ in 0..10 {
        channel.call::<()>(PUT, put("a", &"v".repeat(100_000))).await.unwrap();
    }
    let (requests, receiver) = mpsc::unbounded_channel();
    let progress =
        WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) };
    for request in [watch("a", "", 2), watch("a", "b", 8), watch("a", "", 0), progress] {
        requests.send(request).unwrap();
    }
    let mut stream = channel.open::<WatchResponse>(WATCH, receiver).await.unwrap();
    let mut events = [0; 3];
    let progress = loop {
        let answer = next(&mut stream).await.unwrap();
        let Ok(id) = usize::try_from(answer.watch_id) else { break answer };
        events[id] += answer.events.len();
    };
    assert_eq!((events, progress.header.unwrap().revision), ([10, 4, 0], 11));
    let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 });
    requests.send(WatchRequest { request_union: Some(cancel) }).unwrap();
    assert!(next(&mut stream).await.unwrap().canceled);
    node.put("a", "new");
    assert_eq!(next(&mut stream).await.unwrap().watch_id, 1);
}

#[tokio::test]
async fn a_token_has_the_grants_of_its_key() {
    const LOGIN: &str = "/etcdserverpb.Auth/Authenticate";
    let (_home, node) = start(&WITH_KEYS);
    let stranger = Channel::to(node.spec.http);
    let login =
        |name: &str, password: &str| AuthenticateRequest { name: name.into(), password: password.into() };
    for wrong in [login("root", APP_KEY), login("app", "wrong"), login("", "")] {
        assert_error(
            &stranger.refusal(LOGIN, wrong).await,
            Code::InvalidArgument,
            "authentication failed, invalid user ID or password",
        );
    }
    assert_error(&stranger.refusal(TXN, ()).await, Code::InvalidArgument, "user name is empty");
    assert_error(
        &stranger.with("token", "old").refusal(WATCH, ()).await,
        Code::Unauthenticated,
        "invalid auth token",
    );
    let token = stranger.call::<AuthenticateResponse>(LOGIN, login("app", APP_KEY)).await.unwrap().token;
    let app = stranger.with("token", &token);
    app.call::<()>(PUT, put("app/a", "1")).await.unwrap();
    assert_eq!(app.call::<RangeResponse>(RANGE, range("app/", "app0")).await.unwrap().count, 1);
    for refusal in [
        app.refusal(PUT, put("b", "1")).await,
        app.refusal(RANGE, RangeRequest { count_only: true, ..range("app/", "app1") }).await,
        app.refusal(TXN, TxnRequest { compare: vec![unchanged("b", 0)], ..Default::default() }).await,
        app.refusal("/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest { id: 1 }).await,
    ] {
        assert_error(&refusal, Code::PermissionDenied, "permission denied");
    }
    let mut stream = app.subscribe::<WatchResponse>(WATCH, watch("app/", "\0", 1)).await.unwrap();
    assert!(next(&mut stream).await.unwrap().cancel_reason.ends_with("permission denied"));

    let answer =
        node.post("/v3/auth/authenticate", &json!({ "name": "app", "password": APP_KEY })).is(200).json();
    let headers = [("Authorization", answer["token"].as_str().unwrap())];
    node.call("POST", "/v3/kv/range", &headers, br#"{"key":"YXBwL2E="}"#).is(200);
    node.call("POST", "/v3/kv/range", &headers, br#"{"key":"Yg=="}"#).is(403);
}

#[test]
fn the_gateway_speaks_the_json_of_etcd() {
    let (_home, node) = start(&[]);
    let written = node.post("/v3/kv/put", &json!({ "key": "YQ==", "value": "MQ==" })).is(200).json();
    assert_eq!(written["header"]["revision"], "2");
    let request = json!({ "key": "AA==", "rangeEnd": "AA==", "limit": "5", "sort_order": 1, "revision": null, "new": 1 });
    let kv = json!({ "key": "YQ==", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "MQ==" });
    assert_eq!(node.post("/v3/kv/range", &request).is(200).json()["kvs"], json!([kv]));
    let text = "etcdserver: mvcc: required revision is a future revision";
    let refused = node.post("/v3/kv/range", &json!({ "key": "YQ==", "revision": 9 })).is(400).json();
    assert_eq!(refused, json!({ "error": text, "code": 11, "message": text }));
    assert_eq!(node.call("POST", "/v3/kv/put", &[], b"{\"key\":").is(400).json()["code"], 3);
    assert_eq!(
        node.call("POST", "/v3/cluster/member/list", &[], b"").is(200).json()["members"][0]["ID"],
        "1"
    );
    node.call("POST", "/v3/kv/put", &[("Sec-Fetch-Site", "cross-site")], br#"{"key":"YQ=="}"#).is(403);
}

#[test]
fn only_the_second_port_has_the_paths_of_etcd_that_are_keys() {
    let port = free_port();
    let (_home, node) = start(&[("NETWORK_GRPC_PORT", &port.to_string())]);
    let mut second = Client::connect(([127, 0, 0, 1], port).into());
    node.put("version", "mine");
    assert_eq!(node.get("/version").body, b"mine");
    assert_eq!(second.get("/version").json()["etcdserver"], "3.6.11");
    assert_eq!(second.get("/health").json()["health"], "true");
    assert_eq!(
        second.post("/v3beta/kv/range", "text/plain", r#"{"key":"dmVyc2lvbg=="}"#).json()["count"],
        "1"
    );
}

#[tokio::test]
async fn a_revoked_key_ends_its_watches_and_is_audited() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    let admin = format!("root:admin:{ADMIN_KEY}\n");
    std::fs::write(&file, format!("{admin}app:read-only:{APP_KEY}\n")).unwrap();
    let (_home, node) = start(&[WITH_KEYS[0], ("SECURITY_AUTH_API_KEYS_PATH", file.to_str().unwrap())]);
    let app = Channel::to(node.spec.http).with("x-api-key", APP_KEY);
    let streams =
        [app.subscribe::<()>(WATCH, watch("a", "", 0)).await, app.subscribe("/scribe.v1.Kv/Watch", ()).await];
    std::fs::write(&file, admin).unwrap();
    node.hang_up();
    for mut stream in streams.map(Result::unwrap) {
        let ended = async {
            loop {
                if let Err(status) = next(&mut stream).await {
                    return status.code();
                }
            }
        };
        assert_eq!(tokio::time::timeout(PATIENCE, ended).await, Ok(Code::Unauthenticated));
    }
    app.refusal(RANGE, range("a", "")).await;
    wait_until("the refusal is audited", || {
        node.said().lines().any(|line| line.contains("auth_failure") && line.contains(RANGE))
    });
}

/// Kubernetes' update: read, then write if the revision is the same. Gives whether it was.
async fn increment(channel: &Channel) -> Result<bool, Status> {
    let kv = channel.call::<RangeResponse>(RANGE, range("n", "")).await?.kvs.pop().unwrap_or_default();
    let success = vec![op(Request::RequestPut(put("n", &(kv.version + 1).to_string())))];
    let request = TxnRequest { compare: vec![unchanged("n", kv.mod_revision)], success, failure: vec![] };
    Ok(channel.call::<TxnResponse>(TXN, request).await?.succeeded)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_costs_no_update_and_no_event() {
    let mut trio = Trio::start(&[]);
    let (leader, followers) = (trio.leader(), trio.followers());
    let channels = followers.map(|at| Channel::to(trio.nodes[at].spec.http));
    let mut stream = channels[0].subscribe(WATCH, watch("n", "", 1)).await.unwrap();
    let writers = channels.iter().cycle().take(4).map(|channel| async move {
        let mut done = 0;
        while done < 20 {
            match increment(channel).await {
                Ok(succeeded) => done += u32::from(succeeded),
                Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status}"),
            }
        }
    });
    let watcher = async {
        let before = events_until(&mut stream, 20).await;
        trio.nodes[leader].kill();
        [before, events_until(&mut stream, 81).await].concat()
    };
    let (_, events) = tokio::join!(join_all(writers), watcher);
    for (count, event) in (1..).zip(events) {
        assert_eq!(event.kv.unwrap().value, format!("{count}"));
    }

    let mut stream = channels[0]
        .with("hasleader", "true")
        .subscribe::<WatchResponse>(WATCH, watch("x", "", 0))
        .await
        .unwrap();
    assert!(next(&mut stream).await.unwrap().created);
    trio.nodes[followers[1]].kill();
    assert_error(&next(&mut stream).await.unwrap_err(), Code::Unavailable, "no leader");
}
