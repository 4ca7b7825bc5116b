//! Data directories of a release, opened by today's programs: every record is there, bit for bit, and more can be written.

use std::path::Path;

use scribe_ledger::{
    Ledger, Member,
    index::{Index, IndexOptions},
    state::settings::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR},
    types::Op,
};
use serde_json::json;
use support::{
    process::{Node, Spec},
    programs,
    unpacked::{checkpoint, unpack, unpack_of},
    wait::{PATIENCE, wait_for, wait_until},
};

/// What `make` has written singly, behind 3,000 records in bulk.
const BULK: u64 = 3_000;

/// Holds a node against the checkpoint that the release has signed: its root is that of all records up to there.
#[track_caller]
fn has_all_of(node: &Node, name: &str) -> u64 {
    let signed = checkpoint(name);
    let (size, root) = (signed.size(), signed.root().to_string());
    wait_for("the node has hashed what it holds", || node.tree().filter(|(now, _)| *now >= size));
    let proof = node.get(&format!("/api/v1/proofs/consistency?from={size}&to={size}")).is(200).json();
    assert_eq!(proof["from_root"], root, "the records are those that the release had signed");
    for seq in (0..BULK).step_by(97).chain(BULK..size) {
        let record = node.get(&format!("/api/v1/records/{seq}")).is(200).json();
        assert_eq!(record["seq"], seq);
        if seq < BULK {
            assert_eq!(record["key"], format!("sensor/{:03}", seq % 500));
            assert!(record["value"].as_str().unwrap().starts_with(&format!("reading {seq} ")), "{record}");
        }
    }
    size
}

/// Reads what was written singly, by every kind of read, and writes.
fn reads_and_writes(node: &Node) {
    assert_eq!(node.get("/greeting").is(200).body, b"hello again");
    assert_eq!(node.get(&format!("/greeting?at={BULK}")).is(200).body, b"hello");
    assert_eq!(node.get("/empty").is(200).body, b"");
    assert_eq!(node.get("/gr%C3%BC%C3%9Fe%2F%FF%00").is(200).body, b"\0\xff");
    assert_eq!(node.get("/large").is(200).body, [b'z'; 300_000]);
    assert_eq!(node.get("/sensor/499").is(200).header("scribe-seq"), Some("2999"));
    node.get("/gone").is(404);
    let versions = node.get("/api/v1/kv/gone/history").is(200).json()["versions"].clone();
    let ops: Vec<&str> = versions.as_array().unwrap().iter().map(|v| v["op"].as_str().unwrap()).collect();
    assert_eq!(ops, ["delete", "put"]);
    let page = node.get("/api/v1/kv?prefix=sensor/&limit=1000&keys_only=true").is(200).json();
    assert_eq!(page["items"].as_array().map(Vec::len), Some(500));
    node.call("PUT", "/created", &[("If-None-Match", "*")], b"again").is(412);
    node.put("written", "today");
    assert_eq!(node.get("/written").is(200).body, b"today");
    takes_events(node, &[]);
}

/// Events need a feature level that the first releases lacked, and that the leader raises by itself.
#[track_caller]
pub fn takes_events(node: &Node, headers: &[(&str, &str)]) {
    let send = || node.call("POST", "/api/v1/events/upgraded", headers, b"one\ntwo\n");
    let answer =
        wait_for("the feature level is raised", || Some(send()).filter(|answer| answer.status != 503));
    let seq = answer.is(200).json()["last_seq"].as_u64().unwrap();
    assert_eq!(node.call("GET", &format!("/upgraded/{seq:016x}"), headers, b"").is(200).body, b"two");
}

#[track_caller]
pub fn scribe(arguments: &[&str]) -> String {
    let output = programs::scribe().args(arguments).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    assert_eq!(output.status.code(), Some(0), "scribe {arguments:?}: {said}");
    said
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A node as its release had it: the same settings but for the addresses.
fn node_on(dir: &Path, home: &Path) -> Node {
    Spec { dir: dir.to_owned(), ..Spec::new(home, 1) }.start_ready()
}

#[test]
fn a_directory_of_a_stopped_node_opens_whole() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack("stopped", home.path());
    scribe(&["verify", text(&dir)]);
    let node = node_on(&dir, home.path());
    has_all_of(&node, "stopped");
    reads_and_writes(&node);
    node.stop();
    scribe(&["verify", text(&dir)]);
}

#[test]
fn a_directory_of_a_killed_node_opens_whole() {
    let home = tempfile::tempdir().unwrap();
    let node = node_on(&unpack("killed", home.path()), home.path());
    has_all_of(&node, "killed");
    reads_and_writes(&node);
}

/// They come back at other addresses, because a test cannot have those of then for itself.
fn three_members(home: &Path) -> Vec<Spec> {
    support::trio::specs(&unpack("three", home), &[("CLUSTER_SECRET", "released")])
}

#[test]
fn two_of_three_members_reach_the_floor_and_the_third_follows() {
    let home = tempfile::tempdir().unwrap();
    let specs = three_members(home.path());
    let level = |node: &Node| node.status().unwrap()["feature_level"].clone();
    let mut nodes = vec![specs[0].start(), specs[1].start()];
    for node in &nodes {
        node.wait_ready();
        assert_eq!(
            level(node),
            FEATURE_LEVEL_FLOOR,
            "a member is ready at the floor, and no higher while one is away"
        );
        takes_events(node, &[]);
    }
    nodes[0].post("/v3/lease/grant", &json!({ "TTL": 600 })).is(200);
    nodes[0].post("/api/v1/seal", &json!({})).is(200);

    nodes.push(specs[2].start_ready());
    wait_until("the level rises", || nodes.iter().all(|node| level(node) == FEATURE_LEVEL));
    has_all_of(&nodes[2], "three");
    takes_events(&nodes[2], &[]);
    support::trio::wait_same_trees(&Vec::from_iter(&nodes));
    let digests = |node: &Node| {
        let segments = node.get("/api/v1/segments").is(200).json();
        Vec::from_iter(segments.as_array().unwrap().iter().map(|segment| segment["digest"].clone()))
    };
    wait_until("all have sealed the same", || nodes.iter().all(|node| digests(node) == digests(&nodes[0])));
}

#[tokio::test]
async fn a_library_member_and_a_new_replica_reach_the_floor() {
    let home = tempfile::tempdir().unwrap();
    let specs = three_members(home.path());
    let (node, member) = (specs[0].start(), Member::start(specs[1].member_options()).await.unwrap());
    tokio::time::timeout(PATIENCE, member.ready()).await.unwrap().unwrap();
    let seq = member.append_events("upgraded", ["one"], None).await.unwrap().last_seq.0;

    let replica = Spec::new(home.path(), 4).with(&[("CLUSTER_SECRET", "released")]).start_ready();
    scribe(&["--server", &node.url(), "member", "add", "4", &replica.spec.raft, "--learner"]);
    wait_until("the replica has the event", || {
        let answer = replica.try_call("GET", &format!("/upgraded/{seq:016x}"), &[], b"");
        answer.is_ok_and(|answer| answer.body == b"one")
    });
    has_all_of(&replica, "three");
    takes_events(&replica, &[]);
    assert_eq!(replica.status().unwrap()["feature_level"], FEATURE_LEVEL_FLOOR);
    member.shutdown().await.unwrap();
}

#[test]
fn three_members_open_whole_and_are_a_cluster_again() {
    let home = tempfile::tempdir().unwrap();
    let nodes: Vec<Node> = three_members(home.path()).iter().map(Spec::start).collect();
    nodes.iter().for_each(Node::wait_ready);
    for node in &nodes {
        has_all_of(node, "three");
    }
    reads_and_writes(&nodes[0]);
    wait_until("all three have what was written today", || {
        nodes.iter().all(|node| node.get("/written").body == b"today")
    });
}

#[test]
fn an_archive_is_verified_and_brings_the_ledger_back() {
    let home = tempfile::tempdir().unwrap();
    let archive = unpack("archive", home.path());
    scribe(&["verify", "--archive", text(&archive)]);
    let restored = home.path().join("restored");
    scribe(&["restore", "--from", text(&archive), "--data-dir", text(&restored)]);
    let node = node_on(&restored, home.path());
    let record = node.get("/api/v1/records/2999").is(200).json();
    assert_eq!(record["key"], "sensor/499");
    node.put("written", "today");
    takes_events(&node, &[]);
}

#[test]
fn an_embedded_ledger_opens_whole() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack("embedded", home.path());
    let ledger = Ledger::open(&dir).unwrap();
    assert_eq!(ledger.get("greeting").unwrap().as_deref(), Some(&b"hello again"[..]));
    assert_eq!(ledger.get("user:1").unwrap().as_deref(), Some(&b"Alice"[..]));
    let ops: Vec<Op> = ledger.history("gone").map(|version| version.unwrap().op).collect();
    assert_eq!(ops, [Op::Delete, Op::Put]);
    assert_eq!(ledger.next_seq().0, 5);
    ledger.put("written", "today").unwrap();
    ledger.append_events("upgraded", ["one", "two"]).unwrap();
    assert_eq!(
        ledger
            .events("upgraded", ..)
            .unwrap()
            .map(Result::unwrap)
            .filter(|event| event.value == "two")
            .count(),
        1
    );
    ledger.close().unwrap();
    let node = Spec { dir, ..Spec::new(home.path(), 1) }.flags(&["--adopt-embedded"]).start_ready();
    assert_eq!(node.get("/written").is(200).body, b"today");
    takes_events(&node, &[]);
}

#[test]
fn an_embedded_ledger_of_feature_level_5_opens_whole() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("a0b798a", "embedded", home.path());
    let ledger = Ledger::open(&dir).unwrap();
    assert_eq!((ledger.len().unwrap(), ledger.next_seq().0), (20, 20));
    ledger.put("written", "today").unwrap();
    ledger.append_events("upgraded", ["one", "two"]).unwrap();
    assert_eq!(
        ledger
            .events("upgraded", ..)
            .unwrap()
            .map(Result::unwrap)
            .filter(|event| event.value == "two")
            .count(),
        1
    );
    ledger.close().unwrap();
    let node = Spec { dir, ..Spec::new(home.path(), 1) }.flags(&["--adopt-embedded"]).start_ready();
    takes_events(&node, &[]);
}

#[test]
fn an_index_that_was_merged_by_tiers_is_used_as_it_is() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("a0b798a", "indexed", home.path());
    let index = Index::open(&dir.join("index"), IndexOptions { cache_bytes: 1 << 20, hash_seed: 1 }).unwrap();
    assert_eq!(index.position().unwrap().end_seq.0, 136);
    assert!(index.len_estimate() < 136, "its runs are merged");
    drop(index);
    let node = node_on(&dir, home.path());
    for seq in 86..136 {
        assert_eq!(node.get(&format!("/key/{}", seq % 50)).is(200).body, seq.to_string().as_bytes());
    }
    takes_events(&node, &[]);
    assert!(!node.said().contains("the index"), "{}", node.said());
}

#[test]
fn transactions_and_leases_of_feature_level_5_open_whole() {
    ["711cdf5", "a0b798a"].into_iter().for_each(has_transactions_and_leases_of);
}

fn has_transactions_and_leases_of(release: &str) {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(release, "txns", home.path());
    scribe(&["verify", text(&dir)]);
    let node = node_on(&dir, home.path());
    // Each key's revision and lease, in key order.
    let at = |revision: u64| {
        let all = json!({ "key": "AA==", "range_end": "AA==", "revision": revision });
        let kvs = node.post("/v3/kv/range", &all).is(200).json()["kvs"].take();
        let row = |kv: &serde_json::Value| {
            ["mod_revision", "lease"].map(|field| kv[field].as_str().unwrap_or("0")).join("/")
        };
        kvs.as_array().unwrap().iter().map(row).collect::<Vec<_>>()
    };
    assert_eq!(at(7), ["6/1", "6/1", "6/2", "6/0", "6/0"]);
    assert_eq!(at(10), ["6/1", "8/0", "6/2", "8/1", "6/0", "6/0"]);
    assert_eq!(at(0), ["6/1", "8/0", "8/1", "11/4"]);
    assert_eq!(
        node.post("/v3/lease/leases", &json!({})).json()["leases"],
        json!([{ "ID": "1" }, { "ID": "4" }])
    );
    node.post("/v3/lease/revoke", &json!({ "ID": 1 })).is(200);
    assert_eq!(at(0), ["8/0", "11/4"]);
    takes_events(&node, &[]);
}

#[test]
fn the_first_put_after_an_upgrade_is_no_event() {
    let home = tempfile::tempdir().unwrap();
    let ledger = Ledger::open(unpack("embedded", home.path())).unwrap();
    let next = ledger.next_seq();
    assert_eq!(ledger.put(format!("block/{:016x}", next.0), "value").unwrap(), next.plus(1));
    assert!(ledger.streams().unwrap().is_empty());
}
