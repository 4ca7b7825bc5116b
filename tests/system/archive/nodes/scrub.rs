//! The scrub of a real node, whose records nobody reads.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use support::{damage::flip, process::Node, wait::wait_until};

use super::{
    asked::{ALL_STAYS, metric},
    damaged::{RECORDS, check_records, cold_ledger, flip_at_percent, scribe, spec},
    real::wait_archived,
};

const EVERY_SECOND: [(&str, &str); 1] = [("STORAGE_SCRUB_SECS", "1")];

fn integrity(node: &Node) -> Value {
    node.status().unwrap()["integrity"].take()
}

#[track_caller]
fn wait_says(node: &Node, text: &str) {
    wait_until(text, || integrity(node)["summary"].as_str().unwrap().contains(text));
}

fn file_of(node: &Node, id: u64, kind: &str) -> PathBuf {
    node.spec.dir.join(format!("segments/segment-{id:020}.{kind}"))
}

/// A node that keeps its three segments of one record each.
fn small_ledger(home: &Path, value: &str) -> Node {
    let node = spec(home, "first", 1).with(&ALL_STAYS).with(&EVERY_SECOND).start_ready();
    for key in ["a", "b", "c"] {
        node.put(key, value);
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    wait_archived(&node, 3);
    wait_says(&node, "all 3 records verified as of");
    node
}

#[test]
fn files_stubs_objects_and_entries_are_repaired() {
    let home = tempfile::tempdir().unwrap();
    let (node, objects) = cold_ledger(home.path());
    assert!(integrity(&node)["local"].is_null() && integrity(&node)["state"] == "unverified");
    node.stop();
    let node = spec(home.path(), "first", 1).with(&EVERY_SECOND).start_ready();
    let verified = format!("all {RECORDS} records verified as of");
    wait_says(&node, &verified);
    assert_eq!(metric(&node, "scribe_archive_downloads_total"), 0.0, "no block has gone through the caches");

    let entry = home.path().join(format!("archive/epoch-0000000001/manifest/{:020}.entry", 3));
    let whole = [&objects[2], &objects[4], &entry].map(|path| (path, fs::read(path).unwrap()));
    flip_at_percent(&file_of(&node, 0, "stub"), 50);
    fs::remove_file(file_of(&node, 1, "stub")).unwrap();
    // Only the stub has another copy of this footer.
    flip(&objects[2], whole[0].1.len() as u64 - 200, 1);
    flip(&entry, 100, 1);
    fs::remove_file(&objects[4]).unwrap();
    wait_until("the archive is whole", || {
        whole.iter().all(|(path, bytes)| fs::read(path).is_ok_and(|now| now == *bytes))
    });
    wait_until("both stubs are repaired", || {
        node.said().matches("a damaged segment was repaired").count() == 2
    });
    wait_says(&node, &verified);
    check_records(&node, &[], RECORDS);
}

#[test]
fn damage_in_both_copies_is_reported_until_one_comes_back() {
    let home = tempfile::tempdir().unwrap();
    let mut node = small_ledger(home.path(), "a value");
    let (url, state) = (node.url(), home.path().join("state.json"));
    let verify =
        |code, more| scribe(code, &["verify", "--url", &url, "--state", state.to_str().unwrap(), more]);
    assert!(verify(0, "--all").contains("all records were read (3)"));
    let object =
        home.path().join("archive").join(node.get("/api/v1/segments").json()[0]["object"].as_str().unwrap());
    node.stop();
    // The records stay in the caches.
    node = node.spec.clone().with(&[("STORAGE_SCRUB_SECS", "3")]).start_ready();
    verify(0, "--all");
    flip(&file_of(&node, 0, "seg"), 70, 1);
    flip(&object, 70, 1);
    wait_says(&node, "1 segment on this member and 1 segment in the archive");
    assert!(verify(1, "--all").contains("is damaged"));
    node.stop();

    // No pass is due now.
    let node = node.spec.clone().with(&[("STORAGE_SCRUB_SECS", "604800")]).start_ready();
    wait_until("the alert is back", || metric(&node, "scribe_storage_damaged_segments") == 1.0);
    assert!(scribe(0, &["--server", &url, "health"]).contains("damaged and not repaired"));
    assert!(verify(0, "--samples=0").contains("the contents of 2 records outside the sample"));
    assert!(verify(1, "--all").contains("is damaged"));
    flip(&object, 70, 1);
    wait_says(&node, "all 3 records verified as of");
}

/// The scrub retries only what it has found itself, so damage that the audit had found waited for the next pass.
#[test]
fn damage_that_the_audit_has_found_is_repaired_once_its_object_comes_back() {
    let home = tempfile::tempdir().unwrap();
    let node = small_ledger(home.path(), "a value");
    let object =
        home.path().join("archive").join(node.get("/api/v1/segments").json()[0]["object"].as_str().unwrap());
    node.stop();
    flip(&file_of(&node, 0, "seg"), 70, 1);
    let away = home.path().join("away");
    fs::rename(&object, &away).unwrap();
    let node = node.spec.clone().with(&[("STORAGE_SCRUB_SECS", "0")]).start_ready();
    node.wait_says("a damaged segment could not be repaired");
    fs::rename(&away, &object).unwrap();
    node.wait_says("a damaged segment was repaired");
}

#[test]
fn a_whole_segment_of_another_history_is_found() {
    let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (node, other) = (small_ledger(homes[0].path(), "true"), small_ledger(homes[1].path(), "fake"));
    let (file, forged) = (file_of(&node, 1, "seg"), fs::read(file_of(&other, 1, "seg")).unwrap());
    fs::write(&file, &forged).unwrap();
    node.wait_says("a damaged segment was repaired");
    assert_ne!(fs::read(&file).unwrap(), forged);
}
