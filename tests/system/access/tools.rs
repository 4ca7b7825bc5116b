//! The command line against a node that limits what it may do.

use std::path::Path;

use support::process::Node;

use crate::access::{ROOT, configured, scribe};

/// A node with one record, on which [`ROOT`] has only these grants.
fn node_granting(home: &Path, grants: &str, more: &str) -> Node {
    let keys = format!("api_keys = [\"root:{grants}:{ROOT}\"]");
    let node = configured(home, &format!("[security.auth]\nenabled = true\n{keys}\n{more}")).start_ready();
    // A receipt waits for a checkpoint that covers the record.
    node.call("PUT", "/a", &[("X-API-Key", ROOT), ("Scribe-Receipt", "true")], b"1").is(201);
    node
}

/// An honest node was said to lie.
#[test]
fn verify_without_the_grant_to_read_gives_no_verdict() {
    let home = tempfile::tempdir().unwrap();
    let node = node_granting(home.path(), "proofs+append", "");
    scribe(&node, &format!("verify --state {}", home.path().join("state").display()), 3);
}

#[test]
fn verify_waits_for_a_rate_limit() {
    let home = tempfile::tempdir().unwrap();
    let limit = "[security.rate_limit]\nmax_requests = 4\nwindow_secs = 1\nburst_size = 1";
    let node = node_granting(home.path(), "read-write", limit);
    scribe(&node, &format!("verify --state {}", home.path().join("state").display()), 0);
}

#[test]
fn a_time_is_looked_up_without_the_grant_to_monitor() {
    let home = tempfile::tempdir().unwrap();
    let node = node_granting(home.path(), "read-write", "");
    assert!(scribe(&node, "history a --before 2999-01-01T00:00:00Z", 0).contains("put"));
}

#[test]
fn a_tenant_with_a_prefix_can_use_times() {
    let home = tempfile::tempdir().unwrap();
    let node = node_granting(home.path(), "proofs+read-write@a", "");
    assert!(scribe(&node, "history a --before 2999-01-01T00:00:00Z", 0).contains("put"));
    assert_eq!(scribe(&node, "export --values --prefix a --since 2001-01-01T00:00Z", 0).trim(), "1");
}

#[test]
fn evidence_of_the_whole_ledger_accounts_for_internal_records() {
    let home = tempfile::tempdir().unwrap();
    let node = node_granting(home.path(), "admin", "");
    scribe(&node, "access create reader read-only", 0);
    let exported = scribe(&node, &format!("export --evidence {}", home.path().join("e").display()), 0);
    let verdict = scribe(&node, exported.split_once("  scribe ").unwrap().1.lines().next().unwrap(), 0);
    assert!(verdict.contains("verified 1 record ") && verdict.contains("internal record"), "{verdict}");
}
