//! Events give the same answers wherever they are: in memory, sealed, only in the archive, and after their index and catalog
//! were lost.

use std::fs;

use serde_json::json;
use support::{
    process::{Node, Spec},
    programs,
    wait::{restore_archive, wait_until},
};

const TIERED: [(&str, &str); 2] =
    [("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"), ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0")];

fn send(node: &Node, stream: &str, lines: &str) {
    node.call("POST", &format!("/api/v1/events/{stream}"), &[], lines.as_bytes()).is(200);
}

/// 1,024 records: streams in turn, events at both sides of 16 KiB, and puts of events' keys before and after them.
fn fill(node: &Node) {
    node.put("a/0000000000000002", "early");
    for round in 0..10 {
        for stream in ["a", "a.b", "c"] {
            send(node, stream, &(0..33).map(|n| format!("{stream} {round} {n}\n")).collect::<String>());
        }
        send(node, "a", &[16_384, 16_385, 1].map(|bytes| "x".repeat(bytes) + "\n").concat());
    }
    node.put("a/0000000000000003", "late");
    node.call("DELETE", "/a/0000000000000004", &[], b"").is(200);
    node.put("plain", "value");
    wait_until("all is proven", || node.tree().is_some_and(|(size, _)| size == 1_024));
}

fn answers(node: &Node) -> Vec<(String, u16, String)> {
    let mut paths = vec!["/api/v1/events?limit=3".to_owned(), "/api/v1/records?format=ndjson&to=1024".into()];
    for stream in ["a", "a.b", "c", "none"] {
        paths.push(format!("/api/v1/records?format=ndjson&stream={stream}&from=90&to=1024"));
        paths.push(format!("/api/v1/records?stream={stream}&to=1024&limit=50"));
    }
    for seq in [1, 2, 3, 4, 40, 100, 101, 1_000] {
        paths.extend([
            format!("/a/{seq:016x}"),
            format!("/a/{seq:016x}?at=2"),
            format!("/a/{seq:016x}?at=900"),
        ]);
        paths.push(format!("/api/v1/kv/a%2F{seq:016x}/history"));
        paths.push(format!("/api/v1/proofs/inclusion/{seq}?size=1001"));
        paths.push(format!("/api/v1/proofs/consistency?from={seq}&to=1024"));
    }
    paths.extend(
        ["0/000", "0/003", "0/001.p/7", "entries/001", "1/000.p/4"].map(|tile| format!("/tile/{tile}")),
    );
    paths.extend(
        ["prefix=a&at=1023", "prefix=a/&at=500"].map(|query| format!("/api/v1/kv?limit=1000&{query}")),
    );
    let get = |path: String| {
        let answer = node.get(&path);
        assert!(matches!(answer.status, 200 | 404), "{path}: {}", String::from_utf8_lossy(&answer.body));
        (
            path,
            answer.status,
            if answer.status == 200 { String::from_utf8_lossy(&answer.body).into() } else { String::new() },
        )
    };
    let mut answers: Vec<_> = paths.into_iter().map(get).collect();
    // From "a" to before "b", as of the 1,024 records.
    for limit in [1, 1_000] {
        let range = json!({ "key": "YQ==", "range_end": "Yg==", "revision": 1_025, "limit": limit });
        let range = node.post("/v3/kv/range", &range).is(200).json();
        answers.push(("range".into(), 200, format!("{} {}", range["count"], range["kvs"])));
    }
    answers
}

#[track_caller]
fn has_answers(node: &Node, expected: &[(String, u16, String)]) {
    wait_until("all is proven", || node.tree().is_some_and(|(size, _)| size >= 1_024));
    for (now, then) in answers(node).iter().zip(expected) {
        assert_eq!(now, then);
    }
}

fn seal(node: &Node) {
    node.post("/api/v1/seal", &json!({})).is(200);
}

/// Seals one more record, and waits until all segments before it are stubs.
fn make_cold(node: &Node) {
    node.put("newest", "record");
    seal(node);
    wait_until("the older segments are cold", || {
        let rows = node.get("/api/v1/segments").is(200).json();
        rows.as_array().unwrap().iter().rev().skip(1).all(|row| row["state"] == "archived")
    });
}

#[test]
fn answers_are_the_same_unsealed_sealed_cold_and_reindexed() {
    let home = tempfile::tempdir().unwrap();
    let spec = Spec::new(home.path(), 1).with(&TIERED);
    let node = spec.start_ready();
    fill(&node);
    let expected = answers(&node);
    seal(&node);
    has_answers(&node, &expected);
    make_cold(&node);
    node.stop();
    let node = spec.start_ready();
    has_answers(&node, &expected);
    node.stop();
    fs::remove_file(spec.dir.join("segments/catalog")).unwrap();
    for verb in [&["reindex", "--data-dir"][..], &["verify"]] {
        let output = programs::scribe().args(verb).arg(&spec.dir).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    has_answers(&spec.start_ready(), &expected);
}

#[test]
fn without_the_archive_a_node_starts_signs_seals_and_decides_conditions() {
    let home = tempfile::tempdir().unwrap();
    let (archive, away) = (home.path().join("archive"), home.path().join("away"));
    let spec =
        Spec::new(home.path(), 1).with(&TIERED).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let mut node = spec.start_ready();
    fill(&node);
    send(&node, "c", "the tile of this event\nspans three segments\n");
    seal(&node);
    make_cold(&node);
    node.kill();
    fs::rename(&archive, &away).unwrap();
    fs::write(&archive, "no directory").unwrap();

    let node = spec.start_ready();
    let create = |key: &str| node.call("PUT", key, &[("If-None-Match", "*")], b"new").status;
    assert_eq!(
        ["/a/0000000000000001", "/c/0000000000000001", "/a/0000000000000004"].map(create),
        [412, 201, 201]
    );
    send(&node, "d", "new");
    seal(&node);
    wait_until("the new records are signed", || node.tree().is_some_and(|(size, _)| size == 1_030));
    assert_eq!(node.get("/api/v1/events").is(200).json()["streams"].as_array().unwrap().len(), 4);
    node.get("/api/v1/proofs/consistency?from=1026&to=1030").is(200);
    for path in ["/tile/0/000", "/api/v1/proofs/consistency?from=5&to=1030", "/api/v1/records?stream=a"] {
        node.get(path).is(503);
    }
    restore_archive(&away, &archive);
    wait_until("the archive is read again", || node.get("/tile/0/000").status == 200);
}
