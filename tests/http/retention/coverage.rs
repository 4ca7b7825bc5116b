//! What the commands say that a rule or a hold covers.

use std::fs;

use serde_json::json;
use support::{process::Node, programs::exits_with};

use super::{run, send, start, start_without_notice, wait_until_done};

#[track_caller]
fn says(node: &Node, arguments: &str, parts: &[&str]) {
    exits_and_says(node, arguments, 0, parts);
}

#[track_caller]
fn exits_and_says(node: &Node, arguments: &str, code: i32, parts: &[&str]) {
    let said = exits_with(&run(node, arguments), code);
    assert!(parts.iter().all(|part| said.contains(part)), "{said}");
}

fn seal(node: &Node) {
    node.post("/api/v1/seal", &json!({})).is(200);
}

#[test]
fn a_mistyped_hold_or_age_shows_at_once() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    send(&node, "billing", "one\ntwo");
    seal(&node);
    for stream in ["billing", "pay-eu", "pay-us", "trail"] {
        send(&node, stream, "unsealed");
    }
    exits_and_says(
        &node,
        "retention set trail 12m --reason test",
        2,
        &["372d for months, or 720s for minutes"],
    );
    // A change would seal them.
    says(
        &node,
        "retention set trail 0h12m --dry-run",
        &["trail for 12 minutes: 1 event in trail", " 1 event of about 8 bytes"],
    );
    exits_and_says(
        &node,
        "retention hold case-18 Billing --reason test",
        1,
        &["on Billing: no matching streams", "did you mean billing?", "is set, but protects nothing"],
    );
    exits_and_says(&node, "retention hold case-18 pay- --dry-run", 1, &["did you mean pay-*?"]);
    says(&node, "retention hold case-18 pay-* --reason test", &["on pay-*: 2 events in pay-eu, pay-us"]);
    says(&node, "retention set * 36h --dry-run", &[" 4 events of"]);
    says(&node, "retention set billing 36h --reason test", &["for 1 day 12 hours: 3 events in billing"]);
    seal(&node);
    says(&node, "retention show", &["3 events in billing", "warning: the hold case-18 on Billing"]);
}

#[test]
fn the_state_is_not_done_while_a_removal_waits() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    says(&node, "retention hold case * --dry-run", &["and all keyed records"]);
    let seq = send(&node, "logs", "one");
    says(&node, "retention set logs forever --reason test", &["state    done"]);
    says(&node, "retention set logs 1d --reason test", &["state    waiting for the notice"]);
    says(&node, "retention set logs forever --reason test", &["state    done"]);
    says(&node, &format!("erase {seq} --reason test"), &[]);
    says(&node, "retention show", &["state    waiting to erase"]);
}

#[test]
fn expired_events_leave_the_count() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    send(&node, "logs", "one\ntwo");
    send(&node, "audit", "kept");
    seal(&node);
    says(&node, "retention set * forever --reason test", &["3 events in audit, logs"]);
    says(&node, "retention set logs 1s --reason test", &["* forever: 1 event in audit"]);
    wait_until_done(&node);
    says(&node, "retention unset logs --reason test", &["1 event in audit, logs"]);
    send(&node, "logs", "new");
    says(&node, "retention show", &["2 events in audit, logs"]);
    says(
        &node,
        "retention hold case logs --reason test",
        &["1 event in logs", "warning: the hold case comes too late"],
    );
    assert_eq!(node.get("/api/v1/retention").is(200).json()["overdue_secs"], 0);
}

#[test]
fn holds_and_exports_warn_of_expired_events_only_if_their_streams_lost_some() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    // After this many segments without a stream, the search for it uses the index.
    for stream in ["audit"; 10].into_iter().chain(["app-old"]) {
        send(&node, stream, "event");
        seal(&node);
    }
    says(&node, "retention set app-* 1s --reason test", &[]);
    wait_until_done(&node);
    says(&node, "retention unset app-* --reason test", &[]);
    send(&node, "app-young", "event");
    seal(&node);
    for (streams, warns) in
        [("app-young", false), ("app-y*", false), ("app-old", true), ("app-o*", true), ("*", true)]
    {
        let said = exits_with(&run(&node, &format!("retention hold case {streams} --reason test")), 0);
        let has_warned = said.lines().any(|line| line.contains("warning:") && line.contains("expired"));
        assert_eq!(has_warned, warns, "{streams}: {said}");
    }
    send(&node, "app-old", "later event");
    for (stream, warns) in [("app-young", false), ("app-old", true)] {
        let said = exits_with(&run(&node, &format!("export --stream {stream} -")), 0);
        assert_eq!(said.contains("have expired"), warns, "{stream}: {said}");
    }
}

#[test]
fn a_hold_is_set_and_shown_beside_a_segment_that_cannot_be_read() {
    let home = tempfile::tempdir().unwrap();
    let settings = [("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")];
    let node = start(home.path(), &settings);
    for stream in ["damaged-stream", "audit", "audit"] {
        send(&node, stream, "event");
        seal(&node);
    }
    // The index takes over the names of the streams, so a start needs nothing of the first segment.
    says(&node, "streams", &["damaged-stream"]);
    node.stop();
    let files = fs::read_dir(node.spec.dir.join("segments")).unwrap().map(|file| file.unwrap().path());
    let first = files
        .filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("segment-"))
        .min()
        .unwrap();
    let mut bytes = fs::read(&first).unwrap();
    let name = b"damaged-stream/";
    let places = Vec::from_iter((0..bytes.len()).filter(|at| bytes[*at..].starts_with(name)));
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(&first, bytes).unwrap();

    let node = start(home.path(), &settings);
    says(&node, "retention hold case audit --reason test", &["at least 2 events in audit"]);
    says(&node, "retention show", &["at least 2 events in audit"]);
}
