//! Retention on tiered ledgers of earlier releases.

use std::path::Path;

use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    unpacked::unpack_of,
    wait::wait_until,
};

use crate::released::{
    V0_1_1,
    stored::{scribe, text},
};

fn events(node: &Node, stream: &str) -> Vec<Value> {
    let page = node.get(&format!("/api/v1/records?stream={stream}&erased=mark&limit=1000")).is(200).json();
    page["records"].as_array().unwrap().clone()
}

/// Lets `audit` expire and erases the first event of `billing`. Gives the events of `audit` that stay.
fn remove(dir: &Path) -> usize {
    let archive = dir.join("archive");
    let settings = [
        ("STORAGE_ARCHIVE_DIR", text(&archive)),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("LEDGER_DIGEST_SECS", "1"),
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ];
    let node = Spec { dir: dir.join("node1"), ..Spec::new(dir, 1) }.with(&settings).start_ready();
    let billing = events(&node, "billing");
    let request = json!({ "seqs": [billing[0]["seq"]], "reason": "test" });
    wait_until("the feature level is raised", || node.post("/api/v1/erasures", &request).status == 202);
    scribe(&["--server", &node.url(), "retention", "set", "audit", "1s", "--reason", "test"]);
    wait_until("all that is due has left", || {
        let status = node.get("/api/v1/retention").is(200).json();
        status["state"] == "done" && status["next"] == json!([]) && status["open_erasures"] == json!([])
    });
    let (now, kept) = (events(&node, "billing"), events(&node, "audit").len());
    assert!(now[0]["erased"].is_object() && now[1..] == billing[1..], "{}", now[0]);
    node.stop();

    let verify = ["verify", "--archive", text(&archive)];
    exits_with(&programs::scribe().args(verify).output().unwrap(), 3);
    scribe(&[&verify[..], &["--accept-removals", "99999"]].concat());
    kept
}

#[test]
fn events_of_0_1_1_expire_and_can_be_erased() {
    let home = tempfile::tempdir().unwrap();
    assert_eq!(remove(&unpack_of(V0_1_1, "events", home.path())), 0);
}

#[test]
fn events_of_0_1_0_can_be_erased_but_never_expire() {
    let home = tempfile::tempdir().unwrap();
    assert_eq!(remove(&unpack_of("7e6f873", "events", home.path())), 903);
}
