//! What each kind of sender sends, and has to read.

use std::io::Read;

use base64::{Engine, prelude::BASE64_STANDARD};
use flate2::{
    Compression,
    read::{DeflateEncoder, ZlibEncoder},
};
use serde_json::json;

use super::{STREAM, start, values};

#[test]
fn bad_content_is_stored_and_counted() {
    let (_home, node) = start(&[]);
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let answer = node.call("PUT", &format!("{STREAM}/?timeout=30s&%zz"), &form, b"{ }{\"a\":\"\xff\"}\n{cut");
    assert_eq!(answer.is(200).json(), json!({ "first_seq": 0, "last_seq": 2, "count": 3, "not_json": 2 }));
    assert_eq!(node.get("/s/0000000000000001").is(200).body, b"{\"a\":\"\xff\"}");
    assert_eq!(node.call("POST", STREAM, &[("Content-Encoding", "gzip")], b"").is(200).json()["count"], 0);
    let metrics = String::from_utf8(node.get("/metrics/prometheus").body).unwrap();
    assert!(metrics.contains("scribe_events_not_json_total{protocol=\"http\"} 2"), "{metrics}");
    node.call("POST", STREAM, &[("Content-Encoding", "unknown")], b"{}").is(415);
    assert_eq!(node.get("/metrics").json()["events"]["refused_requests_total"], 1);
}

#[test]
fn both_forms_of_deflate_are_read() {
    let (_home, node) = start(&[]);
    let (event, mut bodies) = ("x".repeat(300_000), [Vec::new(), Vec::new()]);
    ZlibEncoder::new(event.as_bytes(), Compression::best()).read_to_end(&mut bodies[0]).unwrap();
    DeflateEncoder::new(event.as_bytes(), Compression::best()).read_to_end(&mut bodies[1]).unwrap();
    for body in bodies {
        node.call("POST", STREAM, &[("Content-Encoding", "deflate")], &body).is(200);
        node.call("POST", STREAM, &[("Content-Encoding", "deflate")], &body[..50]).is(400);
    }
    assert!(values(&node) == [event.clone(), event]);
}

#[test]
fn bulk_answers_each_action() {
    let (_home, node) = start(&[]);
    let body = [
        r#"{"create":{"_id":"1"}}"#,
        r#"{"delete":{}}"#,
        r#"{"delete":{}}"#,
        r#"{"update":{}}"#,
        "{}",
        "stray",
    ];
    let answer = node.call("POST", &format!("{STREAM}/logs/_bulk"), &[], body.join("\n").as_bytes()).is(200);
    assert_eq!(answer.header("x-elastic-product"), Some("Elasticsearch"));
    for (at, (action, status)) in
        [("create", 201), ("delete", 400), ("update", 400), ("index", 201)].iter().enumerate()
    {
        assert_eq!(answer.json()["items"][at][action]["status"], *status);
    }
    assert_eq!(values(&node), [body[1], "stray"]);
}

#[test]
fn only_events_with_ids_are_deduplicated_unasked() {
    let (_home, node) = start(&[]);
    for _ in 0..2 {
        node.call("POST", STREAM, &[], br#"{"kind":"EventList","items":[{"auditID":"1"}]}"#).is(200);
        node.call("POST", STREAM, &[("ce-id", "a%20b")], b"[2 ]").is(200);
        node.call("POST", &format!("{STREAM}?dedup=body"), &[], b"3").is(200);
        node.call("POST", STREAM, &[("Idempotency-Key", "k")], b"4").is(200);
        node.call("POST", STREAM, &[], b"5").is(200);
    }
    assert_eq!(values(&node), [r#"{"auditID":"1"}"#, r#"{"id":"a b","data":[2 ]}"#, "3", "4", "5", "5"]);
}

#[test]
fn an_append_grant_is_enough_and_refusals_are_in_the_senders_protocol() {
    const KEY: &str = "the-key-of-one-sender";
    let keys = format!("app:append@s/:{KEY}");
    let (_home, node) = start(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)]);
    let pair = BASE64_STANDARD.encode(format!("app:{KEY}"));
    for credentials in [format!("Splunk {KEY}"), format!("ApiKey {KEY}"), format!("ApiKey {pair}")] {
        let headers = [("Authorization", &credentials[..])];
        let post = |path: &str| node.call("POST", &format!("/api/v1/events/{path}"), &headers, b"{}{}");
        assert_eq!(post("s").is(200).json()["count"], 2);
        assert_eq!(post("s/services/collector/event/1.0").is(200).json()["code"], 0);
        assert_eq!(post("t/services/collector").is(403).json()["code"], 4);
        assert_eq!(post("t/_bulk").is(403).json()["error"]["type"], "forbidden");
        assert_eq!(post("t/v1/logs").is(403).json()["code"], 7);
        node.call("GET", &format!("{STREAM}/_cat/health"), &headers, b"").is(200);
    }
    node.wait_says("events were refused");
    assert_eq!(node.said().matches("events were refused").count(), 1);
}

#[test]
fn a_request_that_expands_past_the_limit_is_refused_whole() {
    let (_home, node) = start(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "1MiB")]);
    let resource = json!({ "attributes": [{ "key": "k".repeat(10_000) }] });
    let otlp = json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": vec![json!({}); 200] }] }] });
    node.post(&format!("{STREAM}/v1/logs"), &otlp).is(413);
    node.post(STREAM, &json!(vec![1; 100_000])).is(413);
    node.call("POST", STREAM, &[], &b"1\n".repeat(100_000)).is(413);
    assert!(values(&node).is_empty());
}
