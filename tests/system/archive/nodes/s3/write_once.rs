//! Buckets that neither replace nor delete an object, and keep no versions.

mod removals;

use std::{fs, path::Path, process::Command, time::Duration};

use bytes::Bytes;
use scribe_ledger::{
    archive::{
        Epoch, LedgerId, Store,
        fence::{self, Claim},
        layout,
        probe::probe,
        running::{check_none_runs, renew_if_fenced},
        store::{Body, Put, is_locked},
    },
    sim::SimRng,
};
use support::process::Spec;

use super::{PREFIX, is_whole, place, runtime, scribe, spec, told, wait_archived, wait_state, write};
use crate::s3_server::{BUCKET, Conditions, Habit, Server};

/// Google Cloud Storage has conditions of its own, and ignores those of S3.
const BUCKET_LOCK: (Conditions, Habit) =
    (Conditions::Ignored, Habit::IsWriteOnce(403, "RetentionPolicyNotMet"));
const R2: (Conditions, Habit) = (Conditions::Honoured, Habit::IsWriteOnce(409, "ObjectLockedByBucketPolicy"));

async fn locked((conditions, habit): (Conditions, Habit)) -> Server {
    let server = Server::with(conditions).await;
    server.begins(habit);
    server
}

/// A node that was restored from the bucket with these flags.
fn restored(home: &Path, server: &Server, name: &str, flags: &[&str]) -> Spec {
    let mut spec = spec(home, server);
    spec.dir = home.join(name);
    let from = place();
    told(&scribe(
        server,
        &[&["restore", "--from", &from, "--data-dir", spec.dir.to_str().unwrap()], flags].concat(),
    ));
    spec
}

fn verified_records(server: &Server, prefix: &str) -> Option<u64> {
    told(&scribe(server, &["verify", "--archive", &format!("s3://{BUCKET}/{prefix}")]))["records"].as_u64()
}

#[test]
fn a_write_once_bucket_takes_an_archive_and_a_restored_ledger_a_new_prefix() {
    for provider in [BUCKET_LOCK, R2] {
        let (runtime, home) = (runtime(), tempfile::tempdir().unwrap());
        let server = runtime.block_on(locked(provider));
        let mut node = spec(home.path(), &server).start_ready();
        write(&node, 0..500);
        wait_archived(&node, 500);
        // This start meets the files of the first one's probe.
        node.kill();
        node.restart();
        write(&node, 500..900);
        wait_archived(&node, 900);
        node.wait_says("is write-once");
        let said = node.said();
        assert!(!said.contains("does not honour") && !said.contains("ERROR"), "{said}");
        node.stop();
        is_whole(&server, 900);

        let whole = restored(home.path(), &server, "whole", &[]);
        let node = whole.start_ready();
        let why = wait_state(&node, "refused");
        assert!(why.contains("is write-once") && why.contains("a new prefix"), "{why}");
        node.stop();
        let node = whole.with(&[("STORAGE_S3_PREFIX", "new")]).start_ready();
        wait_archived(&node, 901);
        node.stop();
        assert_eq!(verified_records(&server, "new"), Some(901));

        // A node with stubs needs the old objects under its new prefix.
        let tiered = restored(home.path(), &server, "tiered", &["--local-bytes-max", "1"]);
        let copy = server.bucket().join("copy");
        assert!(
            Command::new("cp")
                .arg("-r")
                .arg(server.bucket().join(PREFIX))
                .arg(&copy)
                .status()
                .unwrap()
                .success()
        );
        fs::remove_file(copy.join(layout::fence().as_str())).unwrap();
        let node = tiered.with(&[("STORAGE_S3_PREFIX", "copy")]).start_ready();
        let status = wait_archived(&node, 901);
        assert!(status["archive"]["cold_segments"].as_u64() > Some(0), "{status}");
        node.get("/key-0").is(200);
        node.stop();
        assert_eq!(
            (verified_records(&server, "copy"), verified_records(&server, PREFIX)),
            (Some(901), Some(900))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_write_succeeds_and_another_one_names_the_lock() {
    for provider in [BUCKET_LOCK, R2] {
        let server = locked(provider).await;
        let (store, name) = (server.store(), layout::probe("a.txt"));
        let body = |text: &'static str| Body::from(Bytes::from(text));
        for (text, put) in [("one", Put::Created), ("one", Put::AlreadyThereSame), ("two", Put::Conflict)] {
            assert_eq!(store.put_once(&name, body(text)).await.unwrap(), put);
        }
        store.put_again(&name, body("one")).await.unwrap();
        let version = store.get(&name).await.unwrap().version;
        for error in [
            store.put_again(&name, body("two")).await.unwrap_err(),
            store.compare_and_set(&name, Some(&version), Bytes::from("two")).await.unwrap_err(),
            store.destroy(&name).await.unwrap_err(),
        ] {
            assert!(is_locked(&error.clone().into()), "{error}");
        }

        // A fence of an older build stays without its checksum.
        let own = Claim { epoch: Epoch::FIRST, cluster: LedgerId([1; 16]) };
        let fence = own.encode().split_once("check ").unwrap().0.to_owned();
        store.put_once(&layout::fence(), Bytes::from(fence).into()).await.unwrap();
        fence::claim(&store, own).await.unwrap();
    }
}

/// The fence is among the oldest objects, so a restored cluster can replace it while newer ones are still locked.
#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_cluster_that_cannot_renew_its_marker_still_holds_back_deletions() {
    let server = locked(R2).await;
    let (store, ledger) = (server.store(), LedgerId([1; 16]));
    let [old, new] = [1, 2].map(|n| Claim { epoch: Epoch(n.into()), cluster: LedgerId([n; 16]) });
    probe(&store, ledger, &SimRng::new(1)).await.unwrap();
    fence::claim(&store, new).await.unwrap();
    renew_if_fenced(&store, ledger, old, 1_000).await.unwrap();
    assert!(is_locked(&renew_if_fenced(&store, ledger, old, 60_000).await.unwrap_err()));
    let error = check_none_runs(&store, new, Duration::from_secs(10), 60_000).await.unwrap_err();
    assert!(error.message().contains("may still be running"), "{error}");
}
