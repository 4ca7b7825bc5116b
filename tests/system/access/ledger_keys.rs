//! API keys that are records of the ledger.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use scribe_ledger::{
    env::real::RealIo,
    segment::{BlockCache, Segment},
    types::{SegmentId, Seq},
};
use serde_json::json;
use support::{
    process::{Node, Spec},
    trio::{Trio, specs},
    wait::{wait_for, wait_until},
};

use crate::access::{CLOSED, ROOT, Watch, call, me, scribe, scribe_json};

const KEYS: &str = "/api/v1/access/keys";

#[track_caller]
fn new_key(node: &Node, arguments: &str) -> String {
    scribe_json(node, &format!("access {arguments}"))["key"].as_str().unwrap().to_owned()
}

fn id_of(key: &str) -> &str {
    key.split('_').nth(1).unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn first_admin(nodes: &[Node]) -> String {
    let maker = wait_for("a key is made", || nodes.iter().find(|node| node.said().contains("admin.key")));
    fs::read_to_string(maker.spec.dir.join("admin.key")).unwrap().trim().to_owned()
}

#[test]
fn a_key_expires_and_a_rotated_one_works_during_the_overlap() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(&CLOSED).start_ready();
    let brief = new_key(&node, "create guest read-only --expires-in 1s");
    let first = new_key(&node, "create ci append@builds/ --expires-in 90d");
    let second = new_key(&node, "rotate ci");
    assert_eq!(me(&node, &first).is(200).json(), me(&node, &second).is(200).json());
    assert!(scribe(&node, "access revoke ci", 2).contains("several keys"));
    let third = new_key(&node, &format!("rotate {} --overlap 1s", id_of(&second)));
    for key in [&brief, &second] {
        wait_until("the key expires", || me(&node, key).status == 401);
        assert!(me(&node, key).json()["detail"].as_str().unwrap().contains("expired"));
    }
    call(&node, &third, "PUT", "/builds/1", "v").is(201);
    call(&node, &third, "GET", KEYS, "").is(403);
    let listed = scribe(&node, "access list", 0);
    assert_eq!((listed.lines().count(), listed.matches("expired").count()), (5, 2), "{listed}");
    assert!(!listed.contains(&third) && !node.said().contains(&third));
}

#[test]
fn a_bad_request_makes_no_key_and_leaves_no_file() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(&CLOSED).start_ready();
    for body in [
        json!({"name": "a b", "grants": "admin"}),
        json!({"name": "a"}),
        json!({"name": "a", "grants": "admin", "expires_in_secs": 0}),
        json!({"name": "a", "grants": "admin", "key": "invented"}),
    ] {
        call(&node, ROOT, "POST", KEYS, &body.to_string()).is_problem(400, "malformed");
    }
    call(&node, ROOT, "DELETE", &format!("{KEYS}/nobodies"), "").is_problem(404, "not-found");
    call(&node, ROOT, "PUT", "/%00scribe%00access/nobodies", "{}").is_problem(400, "invalid-key");
    let file = home.path().join("a.key");
    for (grants, code) in [("root", 2), ("monitor", 0), ("admin", 2)] {
        let printed = scribe(&node, &format!("access create a {grants} --key-file {}", file.display()), code);
        assert!(!printed.contains("scribe_"), "{printed}");
    }
    assert_eq!(mode(&file), 0o600);
    assert_eq!(me(&node, fs::read_to_string(file).unwrap().trim()).is(200).json()["grants"], "monitor");
    assert_eq!(scribe_json(&node, "access list")["keys"].as_array().unwrap().len(), 1);
}

#[test]
fn a_key_revoked_on_one_member_is_refused_on_all_and_absent_members_are_named() {
    let mut trio = Trio::start(&[CLOSED[0], CLOSED[1], ("CONSENSUS_LEADER_PATIENCE", "3s")]);
    let [first, second, third] = &mut trio.nodes[..] else { panic!("three nodes") };
    let [early, late] = ["early", "late"].map(|name| new_key(first, &format!("create {name} read-only")));
    me(third, &late).is(200);
    let watch = Watch::start(third, &early);
    assert_eq!(scribe_json(first, "access revoke early")["unconfirmed"], json!([]));
    me(third, &early).is_problem(401, "unauthorized");
    call(first, ROOT, "PUT", "/k", "unseen").is(201);
    let rest = watch.rest();
    assert!(rest.contains("event: error") && !rest.contains("unseen"), "{rest}");

    third.stop();
    assert!(scribe(first, "access revoke late", 1).contains("members [3] have not confirmed"));
    first.kill();
    second.kill();
    // By itself the member cannot know what was revoked while it was down.
    *third = third.spec.start();
    wait_until("it listens", || third.try_call("GET", "/livez", &[], b"").is_ok());
    me(third, &late).is_problem(503, "unavailable");
    me(third, ROOT).is(200);
    first.restart();
    second.restart();
    assert_eq!(wait_for("a verdict", || Some(me(third, &late).status).filter(|status| *status != 503)), 401);
    scribe(first, &format!("access revoke {}", id_of(&late)), 0);
}

#[test]
fn a_member_that_asks_nobody_is_named_and_no_key_is_made() {
    let home = tempfile::tempdir().unwrap();
    let start = |spec: Spec| if spec.id == 3 { spec.start() } else { spec.with(&CLOSED).start() };
    let nodes: Vec<Node> = specs(home.path(), &[]).into_iter().map(start).collect();
    nodes.iter().for_each(Node::wait_ready);
    assert!(nodes[0].wait_next_line("do not require authentication").contains("[3]"));
    let members = &call(&nodes[0], ROOT, "GET", "/cluster/status", "").json()["members"];
    assert_eq!([&members[0]["authentication"], &members[2]["authentication"]], [true, false]);
    for node in &nodes {
        let refused =
            call(node, ROOT, "POST", KEYS, r#"{"name":"a","grants":"admin"}"#).is_problem(409, "conflict");
        assert!(refused["detail"].as_str().unwrap().contains("[3]"), "{refused}");
    }
}

#[test]
fn the_first_admin_gets_a_private_file_and_is_in_no_log() {
    let trio = Trio::start(&CLOSED[..1]);
    let key = first_admin(&trio.nodes);
    for node in &trio.nodes {
        assert_eq!(call(node, &key, "GET", KEYS, "").is(200).json()["keys"].as_array().unwrap().len(), 1);
        let file = node.spec.dir.join("admin.key");
        assert!(!file.exists() || mode(&file) == 0o600);
        assert_eq!(mode(&node.spec.dir), 0o700);
        assert!(!node.said().contains(&key));
    }
}

#[test]
fn a_node_with_only_a_first_admin_and_audit_records_can_be_added_to_a_cluster() {
    let home = tempfile::tempdir().unwrap();
    let settings = [CLOSED[0], ("SECURITY_AUDIT_LEDGER", "true")];
    let nodes = [1, 2].map(|id| Spec::new(home.path(), id).with(&settings).start_ready());
    let (kept, given_up) = (first_admin(&nodes[..1]), first_admin(&nodes[1..]));
    let body = json!({"node_id": 2, "address": nodes[1].spec.raft}).to_string();
    call(&nodes[0], &kept, "POST", "/api/v1/cluster/nodes", &body).is(200);
    wait_until("the cluster's admin is known", || me(&nodes[1], &kept).status == 200);
    me(&nodes[1], &given_up).is(401);
    assert!(!nodes[1].spec.dir.join("admin.key").exists());
    nodes[0].wait_says(r#"event="member_change" user="admin" action="add" resource="2" outcome="success""#);
}

#[test]
fn keys_outlast_seal_restart_and_restore_unless_the_restore_revokes_them() {
    let home = tempfile::tempdir().unwrap();
    let mut node = Spec::new(home.path(), 1).with(&CLOSED).start_ready();
    let [kept, revoked] = ["kept", "gone"].map(|name| new_key(&node, &format!("create {name} read-write")));
    for path in ["/%00before", "/k"] {
        call(&node, &kept, "PUT", path, "v").is(201);
    }
    scribe(&node, "seal", 0);
    scribe(&node, "access revoke gone", 0);
    node.kill();
    node.restart();
    me(&node, &revoked).is(401);
    let count = |key, path, list: &str| {
        call(&node, key, "GET", path, "").is(200).json()[list].as_array().unwrap().len()
    };
    assert_eq!(count(&kept, "/api/v1/kv", "items"), 2);
    assert_eq!(count(&kept, "/api/v1/kv?prefix=%00scribe%00ac", "items"), 0);
    assert_eq!(count(&kept, "/api/v1/records?from=0", "records"), 2);
    assert_eq!(count(ROOT, "/api/v1/kv?prefix=%00scribe%00access/", "items"), 1);
    call(&node, &kept, "GET", "/api/v1/kv?prefix=%00scribe%00access/", "").is(403);
    assert_eq!(call(&node, ROOT, "GET", "/metrics", "").json()["total_keys"], 2);
    let file = call(&node, &kept, "GET", "/api/v1/segments/0/file", "").is(200);
    assert!(file.header("cache-control").unwrap().starts_with("private"));

    let copy = home.path().join("copy");
    scribe(&node, &format!("backup --to {}", copy.display()), 0);
    for (id, flag, status) in [(2, "", 200), (3, " --revoke-access", 401)] {
        let spec = Spec::new(home.path(), id).with(&CLOSED);
        let dir = spec.dir.display();
        scribe(&node, &format!("restore --from {} --data-dir {dir} --node-id {id}{flag}", copy.display()), 0);
        let restored = spec.start_ready();
        me(&restored, &kept).is(status);
        call(&restored, &new_key(&restored, "create new read-only"), "GET", "/k", "").is(200);
        restored.stop();
        scribe(&node, &format!("verify {dir}"), 0);
    }
}

#[test]
fn revoking_the_last_admin_warns() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(&CLOSED[..1]).start_ready();
    let first = first_admin(std::slice::from_ref(&node));
    let second = call(&node, &first, "POST", KEYS, r#"{"name":"b","grants":"admin"}"#).is(201).json();
    for (key, warns) in [(second["key"].as_str().unwrap(), false), (first.as_str(), true)] {
        let answer = call(&node, &first, "DELETE", &format!("{KEYS}/{}", id_of(key)), "").is(200).json();
        assert_eq!(answer["admin_warning"].is_string(), warns, "{answer}");
    }
}

#[test]
fn a_backup_is_private_and_cannot_claim_more_records_than_exist() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(&CLOSED).start_ready();
    call(&node, ROOT, "PUT", "/k", "v").is(201);
    let copy = home.path().join("copy");
    scribe(&node, &format!("backup --to {}", copy.display()), 0);
    assert_eq!(mode(&copy), 0o700);
    fs::read_dir(&copy).unwrap().for_each(|file| assert_eq!(mode(&file.unwrap().path()), 0o600));
    call(&node, ROOT, "POST", "/api/v1/backups", r#"{"records":1}"#).is(200);
    call(&node, ROOT, "POST", "/api/v1/backups", r#"{"records":1000000000000}"#).is_problem(400, "malformed");
}

#[test]
fn a_segment_keeps_who_sent_each_event_through_any_member() {
    let trio = Trio::start(&CLOSED);
    let (node, other) = (&trio.nodes[0], &trio.nodes[1]);
    let key = new_key(node, "create ci read-write");
    wait_until("the key is known", || trio.nodes.iter().all(|node| me(node, &key).status == 200));
    let first = call(other, &key, "POST", "/api/v1/events/s", "one\ntwo").is(200).json()["first_seq"]
        .as_u64()
        .unwrap();
    call(node, ROOT, "POST", "/api/v1/events/s", "three").is(200);
    call(&trio.nodes[2], &key, "POST", "/api/v1/events/t", "four").is(200);
    call(node, ROOT, "PUT", &format!("/s/{:016x}", first + 4), "no event, though it names the next position")
        .is(201);
    scribe(node, "seal", 0);

    let ci = format!("ci#{}", id_of(&key));
    for member in &trio.nodes {
        let dir = member.spec.dir.join("segments");
        let open = || Segment::open_in(&RealIo::new(), &dir, SegmentId(0), BlockCache::scratch()).ok();
        let segment = wait_for("the segment is sealed", open);
        let senders =
            (first..first + 4).map(|seq| String::from_utf8(segment.sender(Seq(seq)).unwrap()).unwrap());
        assert_eq!(senders.collect::<Vec<_>>(), [&ci, &ci, "root", &ci]);
        assert_eq!(segment.keyless_events(), 4);
    }
}
