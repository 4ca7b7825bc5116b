//! No rule lets a value of the key-value API expire, whatever its key looks like.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::exits_with,
};

use super::{JSON, put_policy, rule, run, send, start_without_notice, values, wait_until_done};

/// Writes `keys`, each with itself as its value, and returns the position of the last.
type Write = fn(&Node, &[String]) -> u64;

fn etcd_put(key: &str) -> Value {
    json!({ "key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode(key) })
}

fn etcd_seq(node: &Node, path: &str, request: &Value) -> u64 {
    let answer = node.post(path, request).is(200).json();
    answer["header"]["revision"].as_str().unwrap().parse::<u64>().unwrap() - 2
}

/// How many keys each way takes.
const WAYS: [(u64, Write); 6] = [
    (1, |node, keys| node.put(&keys[0], &keys[0])),
    (1, |node, keys| {
        let headers = [("If-None-Match", "*"), ("Idempotency-Key", keys[0].as_str())];
        let put = || node.call("PUT", &format!("/{}", keys[0]), &headers, keys[0].as_bytes()).is(201).json();
        let first = put();
        assert_eq!(put(), first);
        first["seq"].as_u64().unwrap()
    }),
    (1, |node, keys| {
        let (path, body) = (keys[0].replace('/', "%2F"), json!({ "value_text": keys[0] }).to_string());
        let answer = node.call("PUT", &format!("/api/v1/kv/{path}"), &[JSON], body.as_bytes());
        answer.is(200).json()["seq"].as_u64().unwrap()
    }),
    (20, |node, keys| {
        let body = Vec::from_iter(keys.iter().map(|key| json!({ "key": key, "value": key }).to_string()));
        let headers = [("Content-Type", "application/x-ndjson")];
        let answer = node.call("POST", "/api/v1/batch", &headers, body.join("\n").as_bytes());
        answer.is(200).json()["last_seq"].as_u64().unwrap()
    }),
    (1, |node, keys| etcd_seq(node, "/v3/kv/put", &etcd_put(&keys[0]))),
    (3, |node, keys| {
        let puts = Vec::from_iter(keys.iter().map(|key| json!({ "request_put": etcd_put(key) })));
        etcd_seq(node, "/v3/kv/txn", &json!({ "success": puts }))
    }),
];

/// Writes keys that name the next positions, in every way.
fn write_keys(node: &Node, prefix: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (count, write) in WAYS {
        let next = node.status().unwrap()["records"]["applied"].as_u64().unwrap();
        let keys = Vec::from_iter((next..next + count).map(|seq| format!("{prefix}/{seq:016x}")));
        let last = write(node, &keys);
        assert_eq!(node.get(&format!("/api/v1/records/{last}")).is(200).json()["key"], keys[keys.len() - 1]);
        all.extend(keys);
    }
    all
}

fn has_all(node: &Node, keys: &[String]) {
    for key in keys {
        assert_eq!(node.get(&format!("/{key}")).is(200).body, key.as_bytes());
    }
}

#[test]
fn keys_that_name_their_positions_outlive_every_rule_and_a_restore() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    // Prefixes that are no stream, that are one, and that become one, under each kind of pattern.
    let mut keys = write_keys(&node, "block");
    let listed = node.get("/api/v1/kv").is(200).json()["items"].as_array().unwrap().len();
    assert_eq!((listed, &node.get("/api/v1/events").is(200).json()["streams"]), (keys.len(), &json!([])));
    for stream in ["logs", "app-1", "named"] {
        keys.extend(write_keys(&node, stream));
        send(&node, stream, "an event");
        keys.extend(write_keys(&node, stream));
        assert_eq!(values(&node, &format!("stream={stream}")), ["an event"]);
    }
    put_policy(&node, json!([rule("*", 1), rule("app-*", 1), rule("named", 1)]), json!([]), &[]).is(200);
    exits_with(&run(&node, "seal"), 0);
    wait_until_done(&node);
    for stream in ["logs", "app-1", "named"] {
        assert!(values(&node, &format!("stream={stream}")).is_empty(), "{stream}");
    }
    has_all(&node, &keys);

    exits_with(
        &run(&node, &format!("verify --url {} --state visits --accept-removals 99999", node.url())),
        0,
    );
    node.stop();
    exits_with(&run(&node, "verify node1 --accept-removals 99999"), 0);
    exits_with(&run(&node, "verify --archive node1/archive --accept-removals 99999"), 0);
    exits_with(&run(&node, "restore --from node1/archive --data-dir restored"), 0);
    let restored = Spec { dir: home.path().join("restored"), ..Spec::new(home.path(), 1) }.start_ready();
    has_all(&restored, &keys);
}
