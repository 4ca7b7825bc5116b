//! What single senders need beside the usual request and answer.

use std::io::Read;

use flate2::{Compression, read::ZlibEncoder};
use serde_json::json;

use super::{STREAM, start, values};

#[test]
fn events_with_ids_are_stored_at_any_size_while_the_idempotency_table_is_full() {
    let (_home, node) = start(&[("LIMITS_IDEMPOTENCY_KEYS_MAX", "16")]);
    let list = |fill: &str, bytes| json!({ "kind": "EventList", "items": [{ "id": fill.repeat(bytes) }] });
    let known = list("a", 1_200_000);
    node.post(STREAM, &known).is(200);
    let fill = |n: usize| node.call("POST", "/api/v1/events/t?dedup=body", &[], n.to_string().as_bytes());
    assert!((0..99).any(|n| fill(n).status == 503));

    for bytes in [825_000, 1_200_000] {
        assert_eq!(node.post(STREAM, &list("b", bytes)).is(200).json()["count"], 1);
    }
    assert_eq!(node.post(STREAM, &known).is(200).header("idempotency-replayed"), Some("true"));
    assert_eq!(values(&node).len(), 3);
}

#[test]
fn dedup_is_spelled_in_any_usual_way_and_an_unknown_value_takes_the_default() {
    let (_home, node) = start(&[]);
    let is_deduplicated = |value: &str, has_id: bool| {
        let headers = [(if has_id { "ce-id" } else { "x-id" }, "1")];
        let (path, body) = (format!("{STREAM}?a=b&dedup={value}"), format!("{value} {has_id}"));
        let send = || node.call("POST", &path, &headers, body.as_bytes()).is(200).json()["first_seq"].clone();
        send() == send()
    };
    for has_id in [false, true] {
        for value in ["body", "Body", "true", "ON", "1"] {
            assert!(is_deduplicated(value, has_id), "{value}");
        }
        for value in ["off", "False", "0"] {
            assert!(!is_deduplicated(value, has_id), "{value}");
        }
        for value in ["maybe", ""] {
            assert_eq!(is_deduplicated(value, has_id), has_id, "{value}");
        }
    }
    node.wait_says("maybe");
    assert_eq!(node.said().matches("ignoring invalid parameter").count(), 1);

    node.call("POST", &format!("{STREAM}?dedupe=body"), &[], b"misspelt").is(200);
    node.wait_says("dedupe");
}

#[test]
fn every_bulk_item_names_its_index() {
    let (_home, node) = start(&[]);
    let answer = node.call("POST", &format!("{STREAM}/_bulk"), &[], b"{\"index\":{}}\n{}\n{\"delete\":{}}\n");
    let answer = answer.is(200).json();
    assert_eq!(answer["items"][0], json!({ "index": { "_index": "s", "status": 201 } }));
    assert_eq!(answer["items"][1]["delete"]["_index"], "s");
}

#[test]
fn a_webhook_is_validated_without_a_key_and_can_ask_for_an_empty_answer() {
    const KEY: &str = "the-key-of-one-sender";
    let keys = format!("app:append@s/:{KEY}");
    let (_home, node) = start(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)]);
    let origin = [("WebHook-Request-Origin", "grid.example")];
    for path in [STREAM.to_owned(), format!("{STREAM}/?reply=none")] {
        let answer = node.call("OPTIONS", &path, &origin, b"").is(200);
        assert_eq!(answer.header("webhook-allowed-origin"), Some("grid.example"));
        assert_eq!(answer.header("access-control-allow-origin"), None);
    }
    node.call("OPTIONS", "/api/v1/events/no%20name", &origin, b"").is(400);

    let (path, event) = (format!("{STREAM}?reply=none"), [("x-api-key", KEY), ("ce-id", "1")]);
    assert!(!node.call("POST", &path, &origin, b"{}").is(401).body.is_empty());
    let answer = node.call("POST", &path, &event, b"{}").is(200);
    assert_eq!((answer.header("content-type"), &answer.body[..]), (None, &b""[..]));
    assert_eq!(node.call("POST", STREAM, &event, b"{}").is(200).header("idempotency-replayed"), Some("true"));
}

#[test]
fn a_quoted_attribute_of_a_cloud_event_is_unquoted() {
    let (_home, node) = start(&[]);
    for (header, attribute) in [
        (r#""a \"b\" \\ %C3%A9""#, r#"a "b" \ é"#),
        (r#""""#, ""),
        ("%22a%22", r#""a""#),
        (r#""a" or "b""#, r#""a" or "b""#),
        (r#""a\""#, r#""a\""#),
        ("\"", "\""),
        ("%FF", "%FF"),
    ] {
        node.call("POST", &format!("{STREAM}?dedup=off"), &[("ce-id", header)], b"").is(200);
        assert_eq!(values(&node).pop(), Some(json!({ "id": attribute }).to_string()));
    }
}

#[test]
fn zlib_is_a_name_of_deflate() {
    let (_home, node) = start(&[]);
    let mut body = Vec::new();
    ZlibEncoder::new(&b"a\nb\n"[..], Compression::fast()).read_to_end(&mut body).unwrap();
    node.call("POST", STREAM, &[("Content-Encoding", "zlib")], &body).is(200);
    assert_eq!(values(&node), ["a", "b"]);
}

#[test]
fn the_version_document_says_how_to_read_the_stream() {
    let (_home, node) = start(&[]);
    node.call("POST", STREAM, &[], b"a").is(200);
    let document = node.get(STREAM).is(200).json();
    assert_eq!(document["version"], json!({ "number": "8.9.0", "build_flavor": "default" }));
    let path = document["hint"].as_str().unwrap().split(' ').find(|word| word.starts_with('/')).unwrap();
    assert_eq!(node.get(path).is(200).json()["records"][0]["value"], "a");
}
