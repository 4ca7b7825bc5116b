//! Real nodes leave alone what another cluster or another place may need, and say so.

use std::{fs, os::unix::fs::symlink, path::Path};

use scribe_ledger::data_dir::with_checksum;
use serde_json::json;
use support::{
    process::{Node, Spec},
    wait::{wait_for, wait_until},
};

use super::{
    circle::{restore, scribe, spec},
    real::wait_archived,
    s3,
};
use crate::s3_server::Server;

const RETENTION: [(&str, &str); 3] = [
    ("LEDGER_RETENTION", "true"),
    ("LEDGER_RETENTION_NOTICE_SECS", "0"),
    ("LEDGER_RETENTION_CHECK_SECS", "1"),
];

/// Starts a new ledger, and archives a secret at position 0.
fn with_secret(spec: Spec) -> Node {
    let node = spec.start_ready();
    node.call("POST", "/api/v1/events/audit", &[], b"secret").is(200);
    wait_archived(&node, 1);
    node
}

fn erase_secret(node: &Node) {
    let request = json!({ "seqs": [0], "reason": "test" });
    wait_until("the request is taken", || node.post("/api/v1/erasures", &request).status == 202);
}

fn wait_until_pending_for(node: &Node, reason: &str) {
    wait_until(reason, || {
        let status = node.get("/api/v1/retention").is(200).json();
        status["state"] == "pending" && status["waiting_for"].to_string().contains(reason)
    });
}

fn wait_until_done(node: &Node) {
    wait_until("the erasure is done", || {
        node.get("/api/v1/erasures").is(200).json().to_string().contains("\"done\"")
    });
}

fn first_objects(archive: &Path) -> Vec<String> {
    let files = fs::read_dir(archive.join("epoch-0000000001/segments")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with(&format!("{:020}", 0))).collect()
}

#[test]
fn a_restored_copy_deletes_nothing_while_the_fenced_cluster_runs() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let old =
        with_secret(spec(home.path(), "old", 1, &archive).with(&[("LEDGER_RETENTION_NOTICE_SECS", "1")]));
    let objects = first_objects(&archive);
    restore(&archive, &home.path().join("copy"));
    // The copy takes the fence, and removes nothing yet.
    let copy = spec(home.path(), "copy", 1, &archive).start_ready();
    let marker = archive.join("epoch-0000000001/cluster.running");
    let first = wait_for("the old cluster leaves its marker", || fs::read_to_string(&marker).ok());
    wait_until("the marker is renewed", || fs::read_to_string(&marker).unwrap() != first);
    old.stop();
    wait_archived(&copy, 2);
    copy.stop();
    scribe(&["verify", "--archive", archive.to_str().unwrap()]);
    restore(&archive, &home.path().join("another"));

    // This marker stays young, however slow the machine is.
    let (cluster, _) = first.split_once("time ").unwrap();
    fs::write(&marker, with_checksum(&format!("{cluster}time 4000000000000\n"))).unwrap();
    let copy = spec(home.path(), "copy", 1, &archive).with(&RETENTION).start_ready();
    erase_secret(&copy);
    wait_until_pending_for(&copy, "wait or delete epoch-0000000001/cluster.running");
    assert_eq!(first_objects(&archive), objects);
    fs::remove_file(marker).unwrap();
    wait_until_done(&copy);
    assert!(first_objects(&archive).is_empty());
}

#[test]
fn a_link_in_the_data_directory_is_no_former_archive_of_its_own() {
    for is_current in [true, false] {
        let home = tempfile::tempdir().unwrap();
        let (first, second) = (home.path().join("first"), home.path().join("second"));
        with_secret(spec(home.path(), "node", 1, &first)).stop();
        let objects = first_objects(&first);
        symlink(&first, home.path().join("node/archive")).unwrap();
        let archive = if is_current { &first } else { &second };
        let node = spec(home.path(), "node", 1, archive).with(&RETENTION).start_ready();
        erase_secret(&node);
        if is_current {
            wait_until_done(&node);
        } else {
            wait_until_pending_for(&node, "deletes nothing outside");
        }
        assert_eq!(first_objects(&first) == objects, !is_current);
    }
}

#[test]
fn a_former_bucket_is_looked_at_or_the_operator_is_told_how_to_go_on() {
    let (runtime, home) = (s3::runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    with_secret(s3::spec(home.path(), &server)).stop();
    let object = first_objects(&server.bucket().join(s3::PREFIX)).remove(0);

    let node =
        s3::spec(home.path(), &server).with(&RETENTION).with(&[("STORAGE_S3_PREFIX", "later")]).start_ready();
    erase_secret(&node);
    wait_until_pending_for(&node, &format!("{}/epoch-0000000001/segments/{object}", s3::place()));
    node.stop();

    let node = Spec::new(home.path(), 1).with(&RETENTION).start_ready();
    wait_until_pending_for(&node, "storage.s3 is no longer set");
    fs::write(node.spec.dir.join("archive.places"), "").unwrap();
    wait_until_done(&node);
}
