//! Leases, and the locks and elections that stand on them.

use std::time::Duration;

use scribe_ledger::{
    segment::file_name,
    types::SegmentId,
    wire::grpc::{election::*, etcd::*, lock::*},
};
use serde_json::json;
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    trio::Trio,
    wait::wait_until,
};
use tokio::{task::JoinHandle, time::Instant};
use tonic::{Code, Status};

use crate::grpc::{
    ADMIN_KEY, APP_KEY, WITH_KEYS,
    channel::{Channel, Proto, next},
    etcd::{PUT, RANGE, TXN, WATCH, assert_error, put, range, watch},
    start,
    txns::{DELETE, delete, fill, puts},
};

pub const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
pub const REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
pub const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const LOCK: &str = "/v3lockpb.Lock/Lock";
const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";

async fn grant(channel: &Channel, id: i64, ttl: i64) {
    channel.call::<()>(GRANT, LeaseGrantRequest { id, ttl }).await.unwrap();
}

async fn keep_alive(channel: &Channel, id: i64) -> Result<i64, Status> {
    Ok(channel.call::<LeaseKeepAliveResponse>(KEEP_ALIVE, LeaseKeepAliveRequest { id }).await?.ttl)
}

fn leased(key: &str, lease: i64) -> PutRequest {
    PutRequest { lease, ..put(key, "v") }
}

fn lock(lease: i64) -> LockRequest {
    LockRequest { name: "m".into(), lease }
}

fn in_background<A: Proto>(
    channel: &Channel,
    path: &'static str,
    request: impl Proto,
) -> JoinHandle<Result<A, Status>> {
    let channel = channel.clone();
    tokio::spawn(async move { channel.call(path, request).await })
}

fn wait_status(node: &Node, path: &str, status: u16) {
    wait_until(&format!("{path} answers {status}"), || node.get(path).status == status);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_outlives_the_leader_and_ends_a_whole_ttl_after_its_last_keepalive() {
    let mut trio = Trio::start(&[]);
    let leader = trio.leader();
    let [holder, other] = trio.followers().map(|at| Channel::to(trio.nodes[at].spec.http));
    grant(&other, 2, 600).await;
    grant(&holder, 1, 7).await;
    assert_eq!(holder.call::<LockResponse>(LOCK, lock(1)).await.unwrap().key, "m/1");
    let waiter = in_background::<LockResponse>(&other, LOCK, lock(2));
    wait_status(&trio.nodes[leader], "/m/2", 200);
    // Nobody renews this lease, so its end shows that more than the holder's TTL has passed under the next leader.
    grant(&other, 3, 8).await;
    let (killed, mut renewed) = (Instant::now(), Instant::now());
    trio.nodes[leader].kill();
    let unrenewed = LeaseTimeToLiveRequest { id: 3, keys: false };
    while !other
        .call::<LeaseTimeToLiveResponse>(TIME_TO_LIVE, unrenewed)
        .await
        .is_ok_and(|time| time.ttl == -1)
    {
        let sent = Instant::now();
        if let Ok(ttl) = keep_alive(&holder, 1).await {
            assert_eq!(ttl, 7);
            renewed = sent;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(killed.elapsed() >= Duration::from_secs(8));
    assert_eq!(waiter.await.unwrap().unwrap().key, "m/2");
    assert!(renewed.elapsed() >= Duration::from_secs(7));
    assert_eq!(keep_alive(&holder, 1).await.unwrap(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_leave_the_queue_when_they_give_up_or_lose_their_lease() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    let held: LockResponse = channel.call(LOCK, lock(0)).await.unwrap();
    let mut waiters = Vec::new();
    for id in 1..=4 {
        grant(&channel, id, 600).await;
        waiters.push(in_background::<LockResponse>(&channel, LOCK, lock(id)));
        wait_status(&node, &format!("/m/{id}"), 200);
    }
    waiters.remove(0).abort();
    wait_status(&node, "/m/1", 404);
    node.call("POST", "/v3/lock/lock", &[("Grpc-Timeout", "1S")], br#"{"name":"bQ==","lease":1}"#).is(503);
    wait_status(&node, "/m/1", 404);
    channel.call::<()>(REVOKE, LeaseRevokeRequest { id: 2 }).await.unwrap();
    assert_error(&waiters.remove(0).await.unwrap().unwrap_err(), Code::NotFound, "requested lease not found");
    let unlocked: UnlockResponse =
        channel.call("/v3lockpb.Lock/Unlock", UnlockRequest { key: held.key }).await.unwrap();
    assert_eq!(
        waiters.remove(0).await.unwrap().unwrap(),
        LockResponse { header: unlocked.header, key: "m/3".into() }
    );
    assert_eq!(
        channel.call::<LockResponse>(LOCK, lock(3)).await.unwrap().key,
        "m/3",
        "a retry finds its lock"
    );
    node.stop();
    assert_eq!(waiters.remove(0).await.unwrap().unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_sees_every_leader_and_every_value() {
    const PROCLAIM: &str = "/v3electionpb.Election/Proclaim";
    let (_home, node) = start(&[]);
    let (channel, name) = (Channel::to(node.spec.http), LeaderRequest { name: "e".into() });
    assert_eq!(
        channel.refusal("/v3electionpb.Election/Leader", name.clone()).await.message(),
        "election: no leader"
    );
    let mut observer =
        channel.subscribe::<LeaderResponse>("/v3electionpb.Election/Observe", name).await.unwrap();
    let campaign = |value: &'static str| CampaignRequest { name: "e".into(), lease: 0, value: value.into() };
    let leader = channel.call::<CampaignResponse>(CAMPAIGN, campaign("a")).await.unwrap().leader;
    let second = in_background::<CampaignResponse>(&channel, CAMPAIGN, campaign("c"));
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "b".into() };
    channel.call::<()>(PROCLAIM, proclaim.clone()).await.unwrap();
    channel
        .call::<()>("/v3electionpb.Election/Resign", ResignRequest { leader: leader.clone() })
        .await
        .unwrap();
    let [first, second] = [leader, second.await.unwrap().unwrap().leader].map(|leader| leader.unwrap().lease);
    assert_eq!(channel.refusal(PROCLAIM, proclaim).await.message(), "election: not leader");
    for (value, lease) in [("a", first), ("b", first), ("c", second)] {
        let kv = next(&mut observer).await.unwrap().kv.unwrap();
        assert_eq!((kv.value, kv.lease), (value.into(), lease));
    }
    assert_eq!(
        node.post("/v3/election/leader", &json!({ "name": "ZQ==" })).is(200).json()["kv"]["value"],
        "Yw=="
    );
}

#[tokio::test]
async fn keepalives_that_arrive_together_are_answered_in_order_at_every_member() {
    let trio = Trio::start(&[]);
    grant(&Channel::to(trio.nodes[0].spec.http), 2, 600).await;
    let requests = r#"{"ID":1}{"ID":2}"#.repeat(2_100);
    for node in &trio.nodes {
        let answers = node.call("POST", "/v3/lease/keepalive", &[], requests.as_bytes()).is(200).body;
        let renewed: Vec<_> =
            String::from_utf8_lossy(&answers).lines().map(|line| line.contains(r#""TTL":"600""#)).collect();
        assert!(renewed == [false, true].repeat(2_100));
    }
}

#[test]
fn the_gateway_has_leases_and_locks() {
    let (_home, node) = start(&[]);
    for base in ["/v3/lease", "/v3/kv/lease"] {
        let call =
            |name| node.post(&format!("{base}/{name}"), &json!({ "ID": 5, "TTL": "600", "keys": true }));
        assert_eq!(call("grant").is(200).json()["TTL"], "600");
        let key =
            node.post("/v3/lock/lock", &json!({ "name": "bQ==", "lease": 5 })).is(200).json()["key"].take();
        assert_eq!(call("keepalive").is(200).json()["result"]["TTL"], "600");
        assert_eq!(call("timetolive").is(200).json()["keys"], json!([key]));
        assert_eq!(call("leases").is(200).json()["leases"], json!([{ "ID": "5" }]));
        call("revoke").is(200);
        call("revoke").is(404);
    }
    assert_eq!(node.post("/v3/lease/grant", &json!({ "TTL": -1 })).is(200).json()["TTL"], "2");
    assert_eq!(node.post("/v3/lease/grant", &json!({ "TTL": "9000000001" })).is(400).json()["code"], 11);
}

#[tokio::test]
async fn no_lease_or_transaction_touches_keys_beyond_the_callers_grants() {
    let keys = format!(
        "root:admin:{ADMIN_KEY},app:read-write@app/+delete@app/:{APP_KEY},writer:read-write:{APP_KEY}w,log:append:{APP_KEY}l"
    );
    let (_home, node) = start(&[WITH_KEYS[0], ("SECURITY_AUTH_API_KEYS", &keys)]);
    let [root, app, writer, log] = [ADMIN_KEY, APP_KEY, &format!("{APP_KEY}w"), &format!("{APP_KEY}l")]
        .map(|key| Channel::to(node.spec.http).with("token", key));
    grant(&app, 1, 600).await;
    app.call::<()>(TXN, puts([leased("app/a", 1), leased("app/b", 1)])).await.unwrap();
    root.call::<()>(PUT, leased("other", 1)).await.unwrap();
    for refusal in [
        app.refusal(REVOKE, LeaseRevokeRequest { id: 1 }).await,
        app.refusal(TIME_TO_LIVE, LeaseTimeToLiveRequest { id: 1, keys: true }).await,
        app.refusal(TIME_TO_LIVE, LeaseTimeToLiveRequest { id: 1, keys: false }).await,
        keep_alive(&app, 1).await.unwrap_err(),
        app.refusal("/etcdserverpb.Lease/LeaseLeases", ()).await,
        app.refusal(DELETE, delete("app/", "\0")).await,
        app.refusal(LOCK, lock(1)).await,
        app.refusal(PUT, leased("app/c", 1)).await,
        app.refusal(LOCK, LockRequest { name: "app/m".into(), lease: 1 }).await,
        writer.refusal(PUT, leased("app/a", 1)).await,
        log.refusal(TXN, puts([put("app/a", ""), put("new", "")])).await,
        log.refusal(PUT, put("app/a", "")).await,
    ] {
        assert_error(&refusal, Code::PermissionDenied, "permission denied");
    }
    root.call::<()>(PUT, put("other", "without a lease")).await.unwrap();
    assert_eq!(keep_alive(&app, 1).await.unwrap(), 600);
    app.call::<()>(REVOKE, LeaseRevokeRequest { id: 1 }).await.unwrap();
    assert_eq!(root.call::<RangeResponse>(RANGE, range("a", "z")).await.unwrap().count, 1);
    for event in ["data_write", "data_delete"] {
        let is_it = |line: &str| {
            [event, "app"].iter().all(|word| line.contains(word))
                && (line.contains("count=2") || line.contains("\"count\":2"))
        };
        wait_until("both records are audited", || node.said().lines().any(is_it));
    }
}

/// Puts `a`, `b` and `c` under one lease as revision 4, and takes `c` from the lease by HTTP.
async fn write_leased(node: &Node) {
    let channel = Channel::to(node.spec.http);
    grant(&channel, 7, 600).await;
    channel.call::<()>(TXN, puts(["a", "b", "c"].map(|key| leased(key, 7)))).await.unwrap();
    node.post("/api/v1/seal", &json!({})).is(200);
    node.put("c", "for good");
}

async fn check_and_revoke_leased(node: &Node) {
    let channel = Channel::to(node.spec.http);
    let read = async |revision| {
        let request = RangeRequest { revision, ..range("a", "d") };
        let kvs = channel.call::<RangeResponse>(RANGE, request).await.unwrap().kvs;
        kvs.iter().map(|kv| [kv.create_revision, kv.mod_revision, kv.lease]).collect::<Vec<_>>()
    };
    assert_eq!(read(0).await, [[4, 4, 7], [4, 4, 7], [4, 5, 0]]);
    assert!(read(3).await.is_empty());
    let mut stream = channel.subscribe::<WatchResponse>(WATCH, watch("a", "c", 4)).await.unwrap();
    next(&mut stream).await.unwrap();
    assert_eq!(next(&mut stream).await.unwrap().events.len(), 2);
    channel.call::<()>(REVOKE, LeaseRevokeRequest { id: 7 }).await.unwrap();
    assert_eq!(read(0).await, [[4, 5, 0]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_and_revisions_survive_stubs_reindexing_backup_and_restore() {
    let (home, node) = start(&[
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "1MiB"),
    ]);
    let run =
        |line: &str| exits_with(&scribe().current_dir(&home).args(line.split(' ')).output().unwrap(), 0);
    write_leased(&node).await;
    run(&format!("backup --server {} --to copy", node.url()));
    wait_until("the first file has left", || node.get("/api/v1/segments").json()[0]["state"] == "archived");
    node.stop();
    for line in [
        "verify node1",
        "reindex --data-dir node1",
        "verify copy",
        "restore --from copy --data-dir new",
        "verify new",
    ] {
        run(line);
    }
    check_and_revoke_leased(&node.spec.start_ready()).await;
    check_and_revoke_leased(
        &Spec { dir: home.path().join("new"), ..Spec::new(home.path(), 1) }.start_ready(),
    )
    .await;
}

#[tokio::test]
async fn a_member_that_catches_up_by_segments_gets_leases_and_revisions() {
    let mut trio = Trio::start(&[
        ("STORAGE_SEGMENT_SIZE", "64KiB"),
        ("WAL_KEEP_BYTES", "0"),
        ("WAL_KEEP_BYTES_FOR_FOLLOWERS", "0"),
        ("WAL_FILE_BYTES", "256KiB"),
        ("WAL_TAIL_BYTES_MAX", "64KiB"),
    ]);
    let (leader, [away, _]) = (trio.leader(), trio.followers());
    trio.nodes[away].kill();
    let node = &trio.nodes[leader];
    let log_files =
        || std::fs::read_dir(node.spec.dir.join("wal")).unwrap().map(|file| file.unwrap().file_name());
    let first = log_files().filter(|name| name.to_string_lossy().starts_with("wal-")).min().unwrap();
    write_leased(node).await;
    wait_until("the log with the lease is given up", || {
        fill(node, 10, 7_000);
        log_files().all(|name| name != first)
    });
    trio.nodes[away] = trio.nodes[away].spec.start_ready();
    trio.wait_same_trees();
    check_and_revoke_leased(&trio.nodes[away]).await;
    trio.wait_same_trees();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_block_of_leases_is_repaired_at_the_start() {
    // Uncompressed, so that the lease can be found in the file.
    let (_home, node) =
        start(&[("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"), ("STORAGE_COMPRESSION", "off")]);
    write_leased(&node).await;
    wait_until("the segment is archived", || node.status().unwrap()["records"]["archived"] == 3);
    node.stop();
    let path = node.spec.dir.join("segments").join(file_name(SegmentId(0)));
    let mut bytes = std::fs::read(&path).unwrap();
    let id_and_ttl = [7, 600].map(u64::to_le_bytes).concat();
    let at = bytes.windows(id_and_ttl.len()).position(|window| window == id_and_ttl).unwrap();
    bytes[at] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    check_and_revoke_leased(&node.spec.start_ready()).await;
}
