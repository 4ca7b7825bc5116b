//! Buckets with a lifecycle rule, or a policy that demands encryption.

use std::fs;

use support::programs::exits_with;

use super::{PREFIX, is_whole, place, runtime, scribe, spec, wait_archived, wait_state, write};
use crate::s3_server::{Habit, Server};

#[test]
fn a_lifecycle_rule_that_has_taken_the_marker_is_named() {
    let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    let mut node = spec(home.path(), &server).start_ready();
    write(&node, 0..300);
    let status = wait_archived(&node, 300);
    let marker = server.bucket().join(PREFIX).join("ledger.id");
    fs::remove_file(&marker).unwrap();
    for _ in 0..2 {
        let why = wait_state(&node, "refused");
        assert!(why.contains("ledger.id is missing") && why.contains("lifecycle rule"), "{why}");
        node.kill();
        node.restart();
    }
    node.kill();

    let (from, new) = (place(), home.path().join("new"));
    let ledger = status["cluster_id"].as_str().unwrap().split('-').next().unwrap();
    for arguments in [
        &["verify", "--archive", &from][..],
        &["restore", "--from", &from, "--data-dir", new.to_str().unwrap()],
    ] {
        let said = exits_with(&scribe(&server, arguments), 2);
        assert!(said.contains(&format!("holds segments of the ledger {ledger}")), "{said}");
        assert!(said.contains("lifecycle rule"), "{said}");
    }

    // A node that has lost its volume does not take the archive for an empty one.
    let mut empty = spec(home.path(), &server);
    empty.dir = home.path().join("empty");
    let empty = empty.start_ready();
    empty.wait_says(&format!("holds the ledger {ledger}"));
    empty.call("PUT", "/key", &[], b"value").is_problem(503, "unavailable");
    empty.stop();
    // Nor does another ledger.
    let other = empty.spec.clone().with(&[("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")]).start_ready();
    write(&other, 0..100);
    other.stop();
    let other = empty.spec.start_ready();
    assert!(wait_state(&other, "refused").contains("is the archive of the ledger"));
    other.stop();
    assert!(!marker.exists());

    // The manual's way to write the marker again.
    let known = fs::read_to_string(node.spec.dir.join("archive.known")).unwrap();
    let store = known.lines().find(|line| line.starts_with("store ")).unwrap();
    fs::write(&marker, format!("scribe-ledger archive 1\nledger {ledger}\n{store}\n")).unwrap();
    node.restart();
    write(&node, 300..400);
    wait_archived(&node, 400);
    node.stop();
    is_whole(&server, 400);
}

#[test]
fn a_bucket_that_demands_encryption_gets_it_by_the_settings_that_its_refusal_names() {
    for (algorithm, key) in [("AES256", None), ("aws:kms", None), ("aws:kms", Some("alias/ledger"))] {
        let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
        let server = runtime.block_on(Server::start());
        server.begins(Habit::DemandsEncryption(algorithm, key));
        let node = spec(home.path(), &server).start_ready();
        write(&node, 0..300);
        let why = wait_state(&node, "refused");
        assert!(why.contains("storage.s3.sse"), "{why}");
        node.stop();
        let mut settings = vec![("STORAGE_S3_SSE", algorithm)];
        settings.extend(key.map(|key| ("STORAGE_S3_KMS_KEY_ID", key)));
        let node = node.spec.clone().with(&settings).start_ready();
        wait_archived(&node, 300);
        node.stop();
        is_whole(&server, 300);
    }
}
