//! Tiered ledgers of `7e6f873`, whose events are stored with their keys, and of 0.1.1. Today's node answers as each release did,
//! and goes on in segment version 2.

use std::{fs, path::Path};

use scribe_ledger::proof::Hash;
use serde_json::json;
use support::{
    process::{Node, Spec},
    unpacked::unpack_of,
    wait::wait_until,
};

use crate::released::{
    V0_1_1,
    stored::{scribe, takes_events, text},
};

fn start(dir: &Path, name: &str) -> Node {
    let archive = dir.join("archive");
    let settings = [("LEDGER_KEY_PROOFS", "true"), ("STORAGE_ARCHIVE_DIR", text(&archive))];
    Spec { dir: dir.join(name), ..Spec::new(dir, 1) }.with(&settings).start_ready()
}

/// Compares the answers to those paths of `make-events` that are `wanted`.
fn answers_as_then(node: &Node, dir: &Path, wanted: impl Fn(&str) -> bool) {
    for line in fs::read_to_string(dir.join("answers.txt")).unwrap().lines() {
        let (path, hash) = line.split_once(' ').unwrap();
        if wanted(path) {
            assert_eq!(Hash::of(&node.get(path).is(200).body).to_string(), hash, "{path}");
        }
    }
}

fn has_version_2(segments: &Path) -> bool {
    let files = fs::read_dir(segments).unwrap().filter_map(|entry| fs::read(entry.unwrap().path()).ok());
    files.into_iter().any(|file| file.starts_with(b"SCRIBSEG\x02"))
}

#[test]
fn events_open_whole_and_mix_with_those_of_version_2() {
    opens_whole_and_goes_on("7e6f873");
}

#[test]
fn events_of_version_2_open_whole() {
    opens_whole_and_goes_on(V0_1_1);
}

#[test]
fn digests_go_on_and_an_import_is_remembered() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_1, "events", home.path());
    let key = fs::read_to_string(dir.join("ledger.vkey")).unwrap();
    let verify =
        |name: &str| scribe(&["verify", text(&dir.join(name)), "--key", key.trim(), "--stream", "billing"]);
    assert!(verify("digests").contains("verified 120 events"));

    let node = start(&dir, "node1");
    let client = |arguments: &[&str]| scribe(&[&["--server", &node.url()], arguments].concat());
    client(&["export", "--stream", "billing", "--digests", "--evidence", text(&dir.join("later"))]);
    assert!(verify("later").contains("verified 127 events"));

    let (state, file) = (dir.join("imports"), dir.join("imported.ndjson"));
    client(&["import", "--stream", "web.access", "--state", text(&state), text(&file)]);
    assert_eq!(client(&["search", r#"{stream="web.access"} |= "imported""#]).matches("imported").count(), 9);
}

fn opens_whole_and_goes_on(release: &str) {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(release, "events", home.path());
    let (key, backup) = (fs::read_to_string(dir.join("ledger.vkey")).unwrap(), dir.join("backup"));
    scribe(&["verify", text(&dir.join("evidence")), "--key", key.trim(), "--stream", "billing"]);
    scribe(&["verify", text(&backup)]);

    let node = start(&dir, "node1");
    wait_until("the log is proven", || node.tree().is_some_and(|(size, _)| size > 1_040));
    answers_as_then(&node, &dir, |_| true);
    wait_until("a segment of version 2 is sealed", || {
        takes_events(&node, &[]);
        node.post("/api/v1/seal", &json!({})).is(200);
        has_version_2(&dir.join("node1/segments"))
    });
    let is_unchanged =
        |path: &str| path.contains("stream=") || path.contains("proofs") || path.contains("tile");
    answers_as_then(&node, &dir, is_unchanged);
    let streams = node.get("/api/v1/events").is(200).json()["streams"].take();
    assert_eq!(streams.as_array().unwrap().len(), 4);
    for key in [
        "audit/0000000000000005".to_owned(),
        format!("upgraded/{:016x}", streams[2]["last_seq"].as_u64().unwrap()),
    ] {
        scribe(&["--server", &node.url(), "get", "--prove", &key, "--state", text(&dir.join("state.json"))]);
    }
    scribe(&["--server", &node.url(), "backup", "--to", text(&backup)]);
    node.stop();

    // 0.1.0 refuses a directory with a name that it does not know, and so removes nothing that it cannot read.
    assert!(has_version_2(&backup) && backup.join("needs-segment-version-2").exists());
    scribe(&["verify", text(&dir.join("node1"))]);
    scribe(&["verify", "--archive", text(&dir.join("archive"))]);
    scribe(&["restore", "--from", text(&backup), "--data-dir", text(&dir.join("restored"))]);
    let restored = Spec { dir: dir.join("restored"), ..Spec::new(&dir, 1) }.start_ready();
    wait_until("the restored node signs", || restored.tree().is_some());
    answers_as_then(&restored, &dir, is_unchanged);
}
