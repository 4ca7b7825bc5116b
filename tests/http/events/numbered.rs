//! Numbered writes, by puts and by events.

use scribe_ledger::wire::FRAMES;
use serde_json::json;
use support::process::Node;

use super::{STREAM, start, values};

const BITS: &str = "00112233445566778899aabbccddeeff";

fn key(number: &str) -> String {
    format!("scribe-writer/{BITS}/{number}")
}

/// The status, `Scribe-Writer`, and whether the answer is a replay.
fn send(node: &Node, path: &str, number: &str, more: &[(&str, &str)], body: &str) -> (u16, String, bool) {
    let key = key(number);
    let method = if path.starts_with(STREAM) { "POST" } else { "PUT" };
    let answer = node.call(method, path, &[&[("Idempotency-Key", &*key)], more].concat(), body.as_bytes());
    assert!(!String::from_utf8_lossy(&answer.body).contains(BITS));
    let writer = answer.header("scribe-writer").unwrap_or_default().to_owned();
    (answer.status, writer, answer.header("idempotency-replayed").is_some())
}

#[test]
fn a_writers_number_decides_what_becomes_of_its_request() {
    for (path, stored) in [("/k", 201), (STREAM, 200), (&*format!("{STREAM}/services/collector/raw"), 200)] {
        let (_home, node) = start(&[]);
        for (number, body, status, writer, is_replay) in [
            ("1", "a", stored, "unknown", false),
            ("1", "a", stored, "unknown", true),
            ("2/keep", "b", stored, "next", false),
            ("2/keep", "other", 422, "", false),
            ("1", "a", 409, "", false),
            ("5", "c", stored, "unseen=2", false),
            ("5", "c", stored, "unseen=2", true),
            ("0", "malformed", 400, "", false),
            ("06", "malformed", 400, "", false),
            ("6/kep", "malformed", 400, "", false),
        ] {
            let expected = (status, writer.to_owned(), is_replay);
            assert_eq!(send(&node, path, number, &[], body), expected, "{path} {number}");
        }
        let versions =
            || node.get("/api/v1/kv/k/history").is(200).json()["versions"].as_array().unwrap().len();
        assert_eq!(if path == "/k" { versions() } else { values(&node).len() }, 3);
        let upper_case = format!("scribe-writer/{}/6", BITS.to_uppercase());
        node.call("PUT", "/k", &[("Idempotency-Key", &upper_case)], b"").is_problem(400, "malformed");
        node.call("PUT", "/k", &[("Idempotency-Key", &key("4"))], b"").is_problem(409, "stale-number");
    }
}

#[test]
fn requests_without_records_take_their_numbers() {
    let (_home, node) = start(&[]);
    let told = |status, writer: &str, is_replay| (status, writer.to_owned(), is_replay);
    assert_eq!(send(&node, STREAM, "1/keep", &[], "a"), told(200, "unknown", false));
    for is_replay in [false, true] {
        assert_eq!(send(&node, "/k", "2/keep", &[("If-Match", "*")], "b"), told(412, "next", is_replay));
    }
    let closing = [("Idempotency-Key", &*key("3")), ("Content-Type", FRAMES)];
    let closed = node.call("POST", STREAM, &closing, b"").is(200);
    assert_eq!(closed.json(), json!({"first_seq": null, "last_seq": null, "count": 0, "not_json": 0}));
    assert_eq!((closed.header("scribe-writer"), closed.header("idempotency-replayed")), (Some("next"), None));
    assert_eq!(send(&node, STREAM, "3", &closing[1..], ""), told(200, "next", true));
    assert_eq!(send(&node, STREAM, "1/keep", &[], "a"), told(409, "", false), "the row stays");
    assert_eq!(values(&node), ["a"]);
}

#[test]
fn a_full_table_shows_and_refuses_only_new_keys_and_writers() {
    let (_home, node) = start(&[("LIMITS_IDEMPOTENCY_KEYS_MAX", "2")]);
    let check = || node.get("/readyz?verbose").is(200).json()["checks"]["idempotency"].to_string();
    assert_eq!((send(&node, "/k", "1", &[], "a").0, &*check()), (201, r#""ok""#));
    node.call("PUT", "/k", &[("Idempotency-Key", "ordinary")], b"b").is(201);
    let other = format!("scribe-writer/{:032x}/1", 7);
    node.call("PUT", "/k", &[("Idempotency-Key", &other)], b"c").is_problem(503, "idempotency-full");
    assert_eq!(send(&node, "/k", "2", &[], "d").0, 201);
    assert!(check().contains("is full"));
    let status = node.get("/api/v1/status").json();
    let figures = ["keys", "writers", "used_ratio"].map(|name| status["idempotency"][name].as_f64());
    assert_eq!(figures, [Some(1.0); 3]);
}
