//! A ledger that is in use is not written to without consent.

use std::process::Output;

use support::process::{Node, Spec, free_port};

use crate::tool::{loadgen, stderr};

const USERS_KEY: &str = "0000000000000001";

async fn run(words: &str, url: &str) -> Output {
    loadgen(&words.split(' ').chain(["--url", url]).collect::<Vec<_>>()).await
}

fn applied(node: &Node) -> u64 {
    node.status().unwrap()["records"]["applied"].as_u64().unwrap()
}

/// These runs once replaced the user's key, after a warning.
#[tokio::test]
async fn no_workload_writes_beside_other_data_without_yes_and_none_replaces_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = Spec::alone(&dir.path().join("data")).start_ready();
    node.put(USERS_KEY, "mine");
    // One member that answers is enough to tell.
    let (url, urls) = (node.url(), format!("http://127.0.0.1:{},{}", free_port(), node.url()));
    let workloads = [
        "put --count 9",
        "bulk --count 9",
        "mixed --count 30 --key-space 9",
        "cas --count 9 --create-only --key-bytes 5",
        "get --fill --key-space 9 --count 9",
        "events --count 9",
        "events --keyed --count 9",
    ];
    for words in
        workloads.into_iter().chain(["put --sweep", "check --events-per-sec 10", "check --store-max 1MiB"])
    {
        let refused = run(words, &urls).await;
        assert_eq!((refused.status.code(), applied(&node)), (Some(2), 1), "{words}: {}", stderr(&refused));
        for part in [USERS_KEY, "--yes", "--spawn"] {
            assert!(stderr(&refused).contains(part), "{words}: {}", stderr(&refused));
        }
    }
    assert!(run("get --count 9", &url).await.status.success(), "reads need no consent");
    for words in workloads {
        let ran = run(&format!("{words} --yes"), &url).await;
        assert!(ran.status.success(), "{words}: {}", stderr(&ran));
    }
    assert_eq!(node.get(&format!("/{USERS_KEY}")).body, b"mine");
    assert!(run("put --count 9 --prefix= --yes", &url).await.status.success());
    assert_eq!(node.get(&format!("/{USERS_KEY}")).body.len(), 100);
}

#[tokio::test]
async fn earlier_runs_and_the_ledgers_own_records_are_no_other_data_but_a_stream_is() {
    let dir = tempfile::tempdir().unwrap();
    let node = Spec::alone(&dir.path().join("data")).with(&[("LEDGER_KEY_PROOFS", "true")]).start_ready();
    for words in [
        "bulk --count 3000 --lasting",
        "events --count 9 --lasting",
        "events --keyed --count 9",
        "put --count 9",
    ] {
        let ran = run(words, &node.url()).await;
        assert!(ran.status.success(), "{words}: {}", stderr(&ran));
    }
    let file = dir.path().join("events");
    std::fs::write(&file, "{}\n").unwrap();
    for stream in ["payments", "audit"] {
        let loaded = run(&format!("load {} --stream {stream}", file.display()), &node.url()).await;
        assert!(loaded.status.success(), "load never asks: {}", stderr(&loaded));
        let refused = run("put --count 9", &node.url()).await;
        assert!(stderr(&refused).contains(&format!("the stream {stream:?}")), "{}", stderr(&refused));
    }
}

#[tokio::test]
async fn a_key_that_may_not_list_the_ledger_needs_yes() {
    let dir = tempfile::tempdir().unwrap();
    let (key, file) = ("the-key-of-the-load-generator", dir.path().join("key"));
    std::fs::write(&file, key).unwrap();
    let keys = format!("load:read-write@loadgen+monitor:{key}");
    let settings = [("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys[..])];
    let node = Spec::alone(&dir.path().join("data")).with(&settings).start_ready();
    let words = format!("put --count 9 --api-key-file {}", file.display());
    let refused = run(&words, &node.url()).await;
    assert_eq!(refused.status.code(), Some(2));
    assert!(stderr(&refused).contains("may have other data"), "{}", stderr(&refused));
    assert!(run(&format!("{words} --yes"), &node.url()).await.status.success());
}

#[tokio::test]
async fn an_embedded_ledger_with_other_data_needs_yes() {
    let dir = tempfile::tempdir().unwrap();
    let run = async |more: &[&str]| {
        loadgen(&[&["embedded", "--count", "9", "--dir", dir.path().to_str().unwrap()], more].concat()).await
    };
    assert!(run(&["--prefix", "user-"]).await.status.success());
    let refused = run(&[]).await;
    assert_eq!(refused.status.code(), Some(2));
    assert!(stderr(&refused).contains("the key \"user-"), "{}", stderr(&refused));
    assert!(run(&["--yes"]).await.status.success());
}
