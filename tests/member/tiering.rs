//! A member that serves no HTTP, and most of whose segments are only in the archive.

use std::{fs, path::Path};

use scribe_ledger::{Member, error::Code, member::Keys};
use serde_json::json;
use support::{
    process::Spec,
    trio::{specs, wait_voters},
    wait::{restore_archive, wait_until, wait_until_async},
};

use super::{FRESH, retried, start_ready};

const EVENTS: usize = 1_200;

fn tiered(spec: Spec, home: &Path) -> Spec {
    spec.with(&[
        ("STORAGE_SEGMENT_SIZE", "32KiB"),
        ("STORAGE_ARCHIVE_DIR", home.join("archive").to_str().unwrap()),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
        ("WAL_KEEP_BYTES", "0"),
    ])
}

fn events() -> Vec<String> {
    Vec::from_iter((0..EVENTS).map(|n| format!("event {n} {}", "and so on ".repeat(10))))
}

async fn fill(member: &Member, stream: &str) {
    for (n, some) in events().chunks(200).enumerate() {
        retried(async || member.append_events(stream, some, Some(&format!("{stream}-{n}"))).await).await;
    }
}

/// Waits until the first segment is only in the archive.
async fn wait_cold(spec: &Spec) {
    let first = spec.dir.join("segments/segment-00000000000000000000.seg");
    wait_until_async("the file has left", || first.with_extension("stub").exists() && !first.exists()).await;
}

async fn has_all(member: &Member, stream: &str) {
    let keys = || Keys::with_prefix(format!("{stream}/"));
    let stored = retried(async || member.scan(keys(), FRESH).collect().await).await;
    assert!(stored.iter().map(|record| &record.value[..]).eq(events().iter().map(String::as_bytes)));
}

#[tokio::test]
async fn after_a_restart_it_is_ready_and_without_its_archive_refuses_only_cold_reads() {
    for asks in ["false", "true"] {
        let home = tempfile::tempdir().unwrap();
        let spec = tiered(Spec::new(home.path(), 1), home.path()).with(&[("SECURITY_AUTH_ENABLED", asks)]);
        let member = start_ready(spec.member_options()).await;
        if asks == "true" {
            wait_until_async("it has made a key", || spec.dir.join("admin.key").exists()).await;
        }
        fill(&member, "old").await;
        wait_cold(&spec).await;
        member.shutdown().await.unwrap();

        let (archive, away) = (home.path().join("archive"), home.path().join("away"));
        fs::rename(&archive, &away).unwrap();
        let member = start_ready(spec.member_options()).await;
        member.append_events("new", ["one"], None).await.unwrap();
        let cold = member.scan(Keys::with_prefix("old/"), FRESH).collect().await;
        assert_eq!(cold.unwrap_err().code(), Code::Unavailable);
        member.shutdown().await.unwrap();

        restore_archive(&away, &archive);
        let member = start_ready(spec.member_options()).await;
        member.append_events("new", ["two"], None).await.unwrap();
        has_all(&member, "old").await;
        member.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn it_rejoins_a_tiered_cluster_and_a_new_one_joins() {
    let home = tempfile::tempdir().unwrap();
    let specs = Vec::from_iter(specs(home.path(), &[]).into_iter().map(|spec| tiered(spec, home.path())));
    let node = specs[0].start();
    let stays = Member::start(specs[1].member_options()).await.unwrap();
    let leaves = start_ready(specs[2].member_options()).await;
    wait_voters(&node, &[1, 2, 3]);
    fill(&leaves, "before").await;
    wait_cold(&specs[2]).await;
    leaves.shutdown().await.unwrap();
    fill(&stays, "meanwhile").await;
    wait_cold(&specs[0]).await;

    let new = tiered(Spec::new(home.path(), 4), home.path()).flags(&["--peers", &specs[0].raft]);
    for spec in [&specs[2], &new] {
        let member = start_ready(spec.member_options()).await;
        has_all(&member, "before").await;
        has_all(&member, "meanwhile").await;
        wait_cold(spec).await;
        retried(async || member.append_events("after", ["one"], Some(&spec.raft)).await).await;
        wait_until("the node sees a healthy member that no client can reach", || {
            let members = node.get("/cluster/members").is(200).json();
            members["members"].as_array().unwrap().iter().any(|seen| {
                json!([seen["node_id"], seen["healthy"], seen["authentication"]])
                    == json!([spec.id, true, true])
            })
        });
        member.shutdown().await.unwrap();
    }
    stays.shutdown().await.unwrap();
}
