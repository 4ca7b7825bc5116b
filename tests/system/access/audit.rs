//! Audit events in the log and in the ledger.

use serde_json::{Value, json};
use support::wait::wait_until;

use crate::access::{CLOSED, ROOT, call, configured, me, scribe, scribe_json, write_config};

fn parse_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// How many requests or records the events with these fields stand for.
fn total(events: &[Value], fields: &Value) -> u64 {
    let fits = |event: &&Value| fields.as_object().unwrap().iter().all(|(name, value)| event[name] == *value);
    events.iter().filter(fits).map(|event| event["count"].as_u64().unwrap_or(1)).sum()
}

#[test]
fn log_and_ledger_count_what_each_user_did_and_hold_no_secret() {
    let home = tempfile::tempdir().unwrap();
    let settings =
        "security.audit.ledger = true\n[logging]\nformat = \"json\"\nlevel = \"error\"\nenable_audit = true";
    let mut node = configured(home.path(), settings).with(&CLOSED).start_ready();
    let key = scribe_json(&node, "access create ann read-write")["key"].as_str().unwrap().to_owned();
    for _ in 0..20 {
        call(&node, &key, "PUT", "/private-key", "private-value").is(201);
        call(&node, &key, "GET", "/private-key", "").is(200);
        call(&node, &key, "DELETE", "/private-key", "").is(403);
        me(&node, "private-guess").is(401);
    }
    let seq = &call(&node, ROOT, "DELETE", "/private-key", "").is(200).json()["seq"];
    node.stop();
    let log = node.said();
    node.restart();
    let ledger = scribe(&node, "--format json audit --since 1h", 0);
    for (text, address) in [(&log, "127.0.0.1"), (&ledger, "127.0.0.0/24")] {
        assert!(!text.contains("private-") && !text.contains(&key) && !text.contains(ROOT), "{text}");
        for (fields, count) in [
            (json!({"event": "key_change", "user": "root", "action": "create", "outcome": "success"}), 1),
            (json!({"event": "auth_success", "user": "ann", "address": address}), 1),
            (json!({"event": "data_write", "user": "ann"}), 20),
            (json!({"event": "data_read", "user": "ann", "action": "get"}), 20),
            (json!({"event": "authz_failure", "user": "ann", "action": "DELETE", "resource": "/{key}"}), 20),
            (json!({"event": "auth_failure", "address": address}), 20),
            (json!({"event": "data_delete", "user": "root", "first_seq": seq, "last_seq": seq}), 1),
            (json!({"event": "system_event", "action": "stop"}), 1),
        ] {
            assert_eq!(total(&parse_lines(text), &fields), count, "{fields} in {text}");
        }
    }
    assert_eq!(scribe(&node, "audit --who ann --event auth_success", 0).lines().count(), 1);
    assert_eq!(scribe(&node, "audit --since 2200-01-01T00:00Z", 0), "");
    let proof = format!("/api/v1/proofs/inclusion/{}", parse_lines(&ledger)[0]["seq"]);
    call(&node, ROOT, "GET", &proof, "").is(200);
    assert_eq!(call(&node, ROOT, "GET", "/api/v1/kv", "").json()["items"], json!([]));
}

#[test]
fn a_cursor_follows_the_ledger_and_switching_the_audit_off_is_recorded() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), "").with(&CLOSED).start_ready();
    assert!(scribe(&node, "audit", 1).contains("security.audit.ledger = true"));
    for query in ["cursor=x", "cursor=99", "event=party", "since_ms=-1"] {
        call(&node, ROOT, "GET", &format!("/api/v1/audit?{query}"), "").is_problem(400, "malformed");
    }
    let (mut cursor, mut seen) = (String::new(), Vec::new());
    for (is_on, message) in [(true, "from false to true"), (false, "from true to false")] {
        write_config(home.path(), &format!("security.audit.ledger = {is_on}"));
        scribe(&node, "reload", 0);
        wait_until("the change is in the ledger", || {
            let path = format!("/api/v1/audit?event=config_change&cursor={cursor}");
            let page = call(&node, ROOT, "GET", &path, "").is(200).json();
            cursor = page["next_cursor"].as_str().unwrap().to_owned();
            seen.extend(page["events"].as_array().unwrap().clone());
            total(&seen, &json!({"user": "root", "message": message})) > 0
        });
    }
    assert_eq!(seen.len(), 2, "{seen:?}");
}

#[test]
fn a_full_disk_holds_up_neither_requests_nor_the_stop() {
    let home = tempfile::tempdir().unwrap();
    let spec = configured(home.path(), "security.audit.ledger = true").with(&CLOSED);
    let node = spec.with(&[("WAL_DISK_FREE_BYTES_MIN", "16TiB")]).start_ready();
    call(&node, ROOT, "PUT", "/k", "v").is_problem(503, "disk-full");
    node.wait_says("disk_full");
    call(&node, ROOT, "GET", "/k", "").is(404);
    node.get("/k").is(401);
    node.stop();
    assert!(node.said().contains("auth_failure") && node.said().contains("in this log only"));
}
