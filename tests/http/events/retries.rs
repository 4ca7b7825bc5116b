//! Which equal requests are one, where the sender gives no idempotency key.

use serde_json::{Value, json};
use support::process::Node;

use super::{STREAM, start, values};

const FINE: u64 = 1_767_225_600_123_456_789;
const WHOLE_MS: u64 = 1_767_225_600_123_000_000;
const JSON: (&str, &str) = ("Content-Type", "application/json");

fn push(times: &[u64]) -> Value {
    let entries: Vec<Value> =
        times.iter().map(|time| json!([time.to_string(), "disk almost full"])).collect();
    json!({ "streams": [{ "stream": { "app": "a" }, "values": entries }] })
}

fn logs(times: &[u64]) -> Value {
    let records: Vec<Value> = times.iter().map(|time| json!({ "timeUnixNano": time.to_string() })).collect();
    json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": records }] }] })
}

/// How many events a request adds to the stream.
fn added(node: &Node, suffix: &str, body: &str) -> usize {
    let before = values(node).len();
    let answer = node.call("POST", &format!("{STREAM}/{suffix}"), &[JSON], body.as_bytes());
    assert!(matches!(answer.status, 200 | 204), "{}", answer.status);
    values(node).len() - before
}

#[test]
fn a_shippers_retry_is_stored_once_and_coarse_times_are_no_identity() {
    let (_home, node) = start(&[]);
    for (protocol, suffix, body) in
        [("loki", "loki/api/v1/push", push as fn(&[u64]) -> Value), ("otlp", "v1/logs", logs)]
    {
        let twice = |query: &str, times: &[u64]| {
            [(); 2].map(|()| added(&node, &format!("{suffix}{query}"), &body(times).to_string()))
        };
        // syslog-ng gives all lines of one read the same time, and 21 of its 100 equal lines were stored.
        assert_eq!(twice("", &[FINE]), [1, 1], "{protocol}");
        assert_eq!(twice("", &[FINE, FINE]), [2, 2]);
        assert_eq!(twice("", &[FINE, FINE + 1]), [2, 0]);
        assert_eq!(twice("", &[FINE, FINE + 1_000_000_000]), [2, 0]);
        assert_eq!(twice("", &[WHOLE_MS, FINE, FINE]), [3, 0], "only a whole request is a retry");
        assert_eq!(twice("?dedup=off", &[FINE, FINE + 1]), [2, 2]);
        // A float of seconds is up to 240 ns off.
        assert_eq!(twice("", &[WHOLE_MS, WHOLE_MS + 240, WHOLE_MS - 1_000, 0]), [4, 4]);
        assert_eq!(twice("", &[FINE / 1_000_000_000, WHOLE_MS / 1_000_000]), [2, 2], "in a wrong unit");
        assert_eq!(node.get("/metrics").json()["events"][protocol]["replayed_total"], 7);
    }
}

#[test]
fn bulk_is_recognised_by_its_action_lines_too() {
    let (_home, node) = start(&[]);
    let bulk = |query: &str, actions: &[&str]| {
        let body: String = actions.iter().map(|action| format!("{action}\n{{\"same\":1}}\n")).collect();
        [(); 2].map(|()| added(&node, &format!("_bulk{query}"), &body))
    };
    let [a, b] = [r#"{"create":{"_index":"x","_id":"a"}}"#, r#"{"create":{"_id":"b"}}"#];
    assert_eq!([bulk("", &[a]), bulk("", &[b]), bulk("", &[a, b])], [[1, 0], [1, 0], [2, 0]]);
    for no_identity in [
        r#"{"index":{"_id":"a"}}"#,
        r#"{"create":{}}"#,
        r#"{"create":{"_id":null}}"#,
        r#"{"create":{"_id":""}}"#,
    ] {
        assert_eq!(bulk("", &[a, no_identity]), [2, 2], "{no_identity}");
    }
    // Equal documents under two ids were both acknowledged, and one was stored.
    for id in ["a", "b"] {
        assert_eq!(bulk("?dedup=body", &[&format!(r#"{{"index":{{"_id":"{id}"}}}}"#)]), [1, 0]);
    }
}

#[test]
fn an_id_is_unique_only_within_its_index_and_routing() {
    let (_home, node) = start(&[]);
    for url in ["orders/_bulk", "refunds/_bulk", "refunds/_bulk?routing=a", "orders/_bulk?dedup=body"] {
        let body = "{\"create\":{\"_id\":\"1\"}}\n{\"status\":\"paid\"}\n";
        assert_eq!([(); 2].map(|()| added(&node, url, body)), [1, 0], "{url}");
    }
}

#[test]
fn a_format_with_ids_is_no_identity_where_the_ids_are_missing() {
    let (_home, node) = start(&[]);
    let cloud_event = ("Content-Type", "application/cloudevents+json");
    for (header, body, is_retry) in [
        (JSON, r#"{"kind":"EventList","items":[{"verb":"get","auditID":"a"}]}"#, true),
        (JSON, r#"{"kind":"EventList","items":[{"verb":"get"}]}"#, false),
        (cloud_event, r#"{"source":"/a","id":"1"}"#, true),
        (cloud_event, r#"{"source":"/a","id":"","data":{"id":"1"}}"#, false),
        (("ce-id", ""), "{}", false),
    ] {
        let [_, again] = [(); 2].map(|()| node.call("POST", STREAM, &[header], body.as_bytes()).is(200));
        assert_eq!(again.header("idempotency-replayed").is_some(), is_retry, "{body}");
    }
}

#[test]
fn equal_requests_of_two_senders_are_two() {
    let keys = ["the-key-of-one-sender", "the-key-of-another-sender"];
    let listed = format!("one:read-write:{},other:read-write:{}", keys[0], keys[1]);
    let (_home, node) = start(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &listed)]);
    let (path, body) = (format!("{STREAM}/loki/api/v1/push"), push(&[FINE, FINE + 1]).to_string());
    let is_replayed = |key| {
        let answer = node.call("POST", &path, &[JSON, ("X-API-Key", key)], body.as_bytes()).is(204);
        answer.header("idempotency-replayed").is_some()
    };
    assert_eq!([keys[0], keys[1], keys[0], keys[1]].map(is_replayed), [false, false, true, true]);
}

#[test]
fn default_keys_leave_room_for_those_that_clients_send() {
    let (_home, node) = start(&[("LIMITS_IDEMPOTENCY_KEYS_MAX", "16")]);
    for n in 0..40 {
        node.post(&format!("{STREAM}/loki/api/v1/push"), &push(&[WHOLE_MS, FINE + n])).is(204);
        node.call("POST", STREAM, &[("ce-id", &n.to_string())], b"{}").is(200);
    }
    for n in 0..8 {
        node.call("POST", STREAM, &[("Idempotency-Key", &n.to_string())], b"own").is(200);
    }
    assert_eq!(values(&node).len(), 128);
}
