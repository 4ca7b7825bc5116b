//! A tiered ledger of 0.1.4 whose stubs have no idempotency keys, with a customer's bundle and the tools' state files.

use std::path::Path;

use support::{
    process::{Node, Spec},
    unpacked::unpack_of,
};

use crate::released::{
    V0_1_4,
    removals::{answers_as_then, get, run},
    stored::text,
};

fn start(dir: &Path) -> Node {
    let archive = dir.join("archive");
    let settings = [
        ("SECURITY_AUTH_ENABLED", "true"),
        ("STORAGE_ARCHIVE_DIR", text(&archive)),
        ("LEDGER_RETENTION", "true"),
    ];
    Spec::new(dir, 1).with(&settings).start_ready()
}

#[test]
fn stubs_without_idempotency_keys_verify_and_open_whole() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_4, "stubs", home.path());
    run(&dir, "verify --archive archive --keys keys.json --accept-removals 99999", 0);
    answers_as_then(&start(&dir), &dir);
}

#[test]
fn a_bundle_with_a_claimed_erasure_is_still_checked() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_4, "stubs", home.path());
    run(&dir, "verify evidence --keys keys.json", 3);
    let records = dir.join("evidence/records.ndjson");
    std::fs::write(&records, std::fs::read_to_string(&records).unwrap().replace(r#"\"u1"#, r#"\"u2"#))
        .unwrap();
    run(&dir, "verify evidence --keys keys.json", 1);
}

#[test]
fn a_forwarder_a_monitor_and_a_verifier_resume_from_their_state_files() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_4, "stubs", home.path());
    let node = start(&dir);
    let url = node.url();
    let forward = r#"forward {stream="audit"} --state forward.state --header-file forward.headers --once"#;
    for command in [
        format!("--server {url} {forward} --to {url}/api/v1/events/later"),
        format!("--server {url} monitor --state monitor.state --accept-removals 99999"),
        format!("verify --url {url} --state verify.state --accept-removals 99999"),
    ] {
        run(&dir, &format!("--api-key-file admin.key {command}"), 0);
    }
    let forwarded = get(&node, &dir, "/api/v1/records?stream=later").is(200).json();
    assert_eq!(forwarded["records"].as_array().unwrap().len(), 7, "the events after the saved position");
}
