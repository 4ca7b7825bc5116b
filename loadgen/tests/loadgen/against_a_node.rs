//! The built program against a real node: what the journal says is what must be there, whoever was killed.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
    time::Duration,
};

use scribe_ledger::{
    archive::{
        DirectoryStore, Epoch, LedgerId,
        fence::{self, Claim},
    },
    env::real::RealIo,
};
use support::{
    process::{Node, Spec},
    wait::wait_until_async,
    writers::Writers,
};

use crate::tool::{document, end_of, json, loadgen, start, stderr, stdout};

/// A ready node with its data in `dir`, and these variables in its environment.
fn start_node(dir: &Path, environment: &[(&str, &str)]) -> Node {
    let spec = Spec::alone(&dir.join("data")).with(&[("STORAGE_TIERING_MAX_LAG_SECS", "1")]);
    spec.with_environment(environment).start_ready()
}

#[tokio::test]
async fn node_and_generator_are_killed_and_everything_acknowledged_is_there() {
    let workloads: [&[&str]; 4] = [
        &["put", "--connections", "8", "--pipeline", "2"],
        &["bulk", "--batch", "50", "--keys", "zipfian", "--value-bytes", "10..200"],
        &["mixed", "--http", "2", "--connections", "2", "--keys", "uniform", "--key-space", "300"],
        &["cas", "--connections", "8", "--key-space", "20"],
    ];
    let dir = tempfile::tempdir().unwrap();
    let mut journals = Vec::new();
    for (life, workload) in (0..).zip(workloads) {
        let mut node = start_node(dir.path(), &[]);
        let url = node.url();
        let journal = dir.path().join(format!("journal-{life}")).to_str().unwrap().to_owned();
        let more = ["--url", &url, "--duration", "600", "--journal", &journal];
        let mut child = start(&[workload, &more].concat());
        wait_until_async("the journal has grown", || {
            fs::metadata(&journal).is_ok_and(|file| file.len() > 8_000)
        })
        .await;
        node.kill();
        child.kill().unwrap();
        child.wait().unwrap();
        journals.push(journal);
    }
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    for journal in journals {
        let verified = json(&loadgen(&["verify", "--journal", &journal, "--url", &url, "--json"]).await);
        assert_eq!((&verified["lost"], &verified["wrong"]), (&0.into(), &0.into()), "{verified}");
        assert!(verified["acknowledged"].as_u64() > Some(100), "{verified}");
    }
}

/// Every way in which this program asks shows the key.
#[tokio::test]
async fn a_server_that_asks_for_keys_is_loaded_with_one() {
    const KEY: &str = "the-key-of-the-load-generator";
    let dir = tempfile::tempdir().unwrap();
    let api_keys = format!("load:read-write+monitor:{KEY}");
    let settings =
        [("SCRIBE_SECURITY_AUTH_ENABLED", "true"), ("SCRIBE_SECURITY_AUTH_API_KEYS", &api_keys[..])];
    let node = start_node(dir.path(), &settings);
    let url = node.url();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (key_file, file) = (path("key"), path("file"));
    fs::write(&key_file, KEY).unwrap();
    fs::write(&file, "{\"key\":\"loadgen-a\",\"value\":\"1\"}\n{\"key\":\"loadgen-b\",\"value\":\"2\"}\n")
        .unwrap();
    let refused = loadgen(&["put", "--count", "10", "--url", &url, "--json"]).await;
    assert_eq!(refused.status.code(), Some(1), "{}", stderr(&refused));
    for arguments in [
        &["load", &file][..],
        &["verify", &file],
        &["put", "--count", "100", "--verify"],
        &["bulk", "--http", "2", "--count", "1000", "--batch", "100", "--verify", "--leader-aware"],
        &["get", "--count", "100"],
        &["bulk", "--protocol", "grpc", "--count", "1000", "--batch", "100", "--verify"],
        &[
            "cas",
            "--protocol",
            "grpc",
            "--connections",
            "1",
            "--count",
            "100",
            "--key-space",
            "5",
            "--verify",
        ],
        &["get", "--protocol", "grpc", "--connections", "1", "--count", "100"],
    ] {
        let shown = [arguments, &["--url", &url, "--api-key-file", &key_file]].concat();
        let ended = loadgen(&shown).await;
        assert_eq!(ended.status.code(), Some(0), "{arguments:?}: {}{}", stdout(&ended), stderr(&ended));
    }
}

#[tokio::test]
async fn append_streams_write_each_record_once() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let line = format!("bulk --protocol grpc --append 4 --batch 1000 --count 9500 --url {}", node.url());
    let ended = loadgen(&line.split(' ').collect::<Vec<_>>()).await;
    assert_eq!(ended.status.code(), Some(0), "{}{}", stdout(&ended), stderr(&ended));
    assert_eq!(node.status().unwrap()["records"]["applied"], 9_500);
    let keys = node.get("/api/v1/kv?keys_only=true&limit=10000").json();
    assert_eq!(keys["items"].as_array().unwrap().len(), 9_500);
}

/// What the load generator of a release has noted is looked for in the ledger that it wrote to.
#[tokio::test]
async fn a_journal_of_a_release_is_read_back() {
    let dir = tempfile::tempdir().unwrap();
    fs::rename(support::unpacked::unpack("stopped", dir.path()), dir.path().join("data")).unwrap();
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    let journal = dir.path().join("journal").to_str().unwrap().to_owned();
    fs::copy(support::unpacked::file("acked.journal"), &journal).unwrap();
    let verified = json(&loadgen(&["verify", "--journal", &journal, "--url", &url, "--json"]).await);
    assert_eq!((&verified["lost"], &verified["wrong"]), (&0.into(), &0.into()), "{verified}");
    assert_eq!(verified["acknowledged"], 300, "{verified}");
}

#[tokio::test]
async fn a_released_journal_with_a_prefix_is_read_back() {
    let home = tempfile::tempdir().unwrap();
    let dir = support::unpacked::unpack_of("12fe995", "columns", home.path());
    fs::rename(dir.join("node1"), dir.join("data")).unwrap();
    let node = start_node(&dir, &[("SCRIBE_STORAGE_ARCHIVE_DIR", dir.join("archive").to_str().unwrap())]);
    let (url, journal) = (node.url(), dir.join("acked.journal"));
    let verified =
        json(&loadgen(&["verify", "--journal", journal.to_str().unwrap(), "--url", &url, "--json"]).await);
    assert_eq!((&verified["lost"], &verified["wrong"]), (&0.into(), &0.into()), "{verified}");
    assert_eq!(verified["acknowledged"], 100, "{verified}");
}

#[tokio::test]
async fn a_node_that_is_stopped_for_a_second_shows_in_an_open_loop() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    let journal = dir.path().join("journal").to_str().unwrap().to_owned();
    let words = "put --rate 500 --count 2000 --connections 4 --verify --json";
    let words: Vec<&str> = words.split(' ').chain(["--journal", &journal, "--url", &url]).collect();
    let child = start(&words);
    wait_until_async("the run is under way", || fs::metadata(&journal).is_ok_and(|file| file.len() > 3_000))
        .await;
    node.pause();
    tokio::time::sleep(Duration::from_secs(1)).await;
    node.go_on();
    let report = json(&end_of(child).await);
    assert!(report["write_latency_us"]["p99_9"].as_u64() > Some(950_000), "{}", report["write_latency_us"]);
    assert_eq!((&report["records"], &report["errors"]), (&2_000.into(), &serde_json::json!({})));
    assert_eq!((&report["truth"]["acknowledged"], &report["truth"]["good"]), (&2_000.into(), &true.into()));
    assert_eq!(report["server"]["pid"], node.pid());
}

#[tokio::test]
async fn a_file_of_puts_and_deletes_is_looked_for_too() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    let (file, journal) = (dir.path().join("records.ndjson"), dir.path().join("journal"));
    let lines: String = (0..100)
        .map(|n| match n % 3 {
            2 => format!("{{\"op\":\"delete\",\"key\":\"k{}\"}}\n", n / 9),
            _ => format!("{{\"key\":\"k{}\",\"value\":\"v{n}\"}}\n", n / 9),
        })
        .collect();
    fs::write(&file, lines).unwrap();
    let (file, journal) = (file.to_str().unwrap(), journal.to_str().unwrap());
    let words = "bulk --count 450 --batch 7 --verify --json";
    let words = words.split(' ').chain(["--file", file, "--journal", journal, "--url", &url]);
    let report = json(&loadgen(&words.collect::<Vec<_>>()).await);
    assert_eq!((&report["truth"]["acknowledged"], &report["truth"]["good"]), (&450.into(), &true.into()));
    let verified = json(&loadgen(&["verify", "--journal", journal, "--json", "--url", &url]).await);
    assert_eq!((&verified["acknowledged"], &verified["lost"]), (&450.into(), &0.into()), "{verified}");
}

#[tokio::test]
async fn what_a_restored_ledger_has_is_there_and_what_was_acknowledged_later_is_lost() {
    let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = start_node(old.path(), &[]);
    let url = node.url();
    let scribe = |arguments: &[&str]| support::programs::scribe().args(arguments).output().unwrap();
    let write = async |name: &str| {
        let journal = old.path().join(name).to_str().unwrap().to_owned();
        let words = "bulk --count 3000 --batch 100 --json".split(' ');
        let words = words.chain(["--journal", &journal, "--url", &url]);
        assert_eq!(json(&loadgen(&words.collect::<Vec<_>>()).await)["records"], 3_000);
        journal
    };
    let before = write("before").await;
    let status = || json(&scribe(&["--server", &url, "--format", "json", "status"]));
    wait_until_async("all is archived", || status()["records"]["archived"] == 3_000).await;
    let (from, to) = (old.path().join("data/archive"), new.path().join("data"));
    // Somebody has restored it before, elsewhere: the epoch is not the next one.
    let store = DirectoryStore::new(Arc::new(RealIo::new()), &from, 1);
    fence::claim(&store, Claim { epoch: Epoch(4), cluster: LedgerId([9; 16]) }).await.unwrap();
    let restored = scribe(&["restore", "--from", from.to_str().unwrap(), "--data-dir", to.to_str().unwrap()]);
    assert!(restored.status.success(), "{}", stderr(&restored));
    assert!(stdout(&restored).contains("in epoch 5"), "{}", stdout(&restored));
    let after = write("after").await;
    drop(node);

    let node = start_node(new.path(), &[]);
    let url = node.url();
    let verify =
        async |journal: &str| loadgen(&["verify", "--journal", journal, "--url", &url, "--json"]).await;
    let (before, after) = (verify(&before).await, verify(&after).await);
    assert!(stderr(&before).contains("only the first 3000 records"), "{}", stderr(&before));
    let verified = json(&before);
    assert_eq!((&verified["acknowledged"], &verified["lost"]), (&3_000.into(), &0.into()), "{verified}");
    let verified = document(&after);
    assert_eq!((&verified["acknowledged"], &verified["lost"]), (&3_000.into(), &3_000.into()), "{verified}");
    assert!(!after.status.success());
}

#[tokio::test]
async fn a_refusal_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    let file = dir.path().join("records.ndjson");
    fs::write(&file, "{\"key\":\"k\",\"value\":\"v\"}\n{\"key\":\"no value\"}\n").unwrap();
    let words = ["bulk", "--file", file.to_str().unwrap(), "--url", &url, "--verify", "--quiet"];
    let output = loadgen(&words).await;
    assert_eq!(output.status.code(), Some(1));
    for part in ["1 × 400 malformed", "the first: ", "line 2", "NONE was acknowledged"] {
        assert!(stdout(&output).contains(part), "{part} in {}", stdout(&output));
    }
    assert!(
        stdout(&output).contains("nothing was acknowledged, so there is nothing to verify"),
        "{}",
        stdout(&output)
    );
    assert!(stderr(&output).contains("not one write was acknowledged"), "{}", stderr(&output));
}

#[tokio::test]
async fn a_run_that_cannot_be_read_back_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_node(dir.path(), &[]);
    let url = node.url();
    let (journal, page) = (dir.path().join("journal"), dir.path().join("page.html"));
    let (journal, page) = (journal.to_str().unwrap(), page.to_str().unwrap());
    // Only the silence after the kill ends it.
    let words = "put --duration 600 --stall 3s --verify --connections 4 --json";
    let more = ["--url", &url, "--journal", journal, "--report", page];
    let child = start(&words.split(' ').chain(more).collect::<Vec<_>>());
    wait_until_async("the run is under way", || fs::metadata(journal).is_ok_and(|file| file.len() > 3_000))
        .await;
    node.kill();
    let output = end_of(child).await;
    assert_eq!(output.status.code(), Some(1));
    let truth = &document(&output)["truth"];
    assert_eq!(truth["good"], false);
    assert!(truth["not_checked"].as_str().unwrap().contains("cannot connect"), "{truth}");
    assert!(fs::read_to_string(page).unwrap().contains("read back: not checked"));
}

#[tokio::test]
async fn a_key_that_was_deleted_since_is_not_lost() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let url = node.url();
    let (file, journal) = (dir.path().join("records.ndjson"), dir.path().join("journal"));
    fs::write(&file, "{\"key\":\"kept\",\"value\":\"1\"}\n{\"key\":\"gone\",\"value\":\"2\"}\n").unwrap();
    let (file, journal) = (file.to_str().unwrap(), journal.to_str().unwrap());
    json(&loadgen(&["bulk", "--file", file, "--journal", journal, "--json", "--url", &url]).await);
    let mut socket = TcpStream::connect(node.spec.http).unwrap();
    socket.write_all(b"DELETE /gone HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    let verified = json(&loadgen(&["verify", "--journal", journal, "--json", "--url", &url]).await);
    assert_eq!((&verified["acknowledged"], &verified["lost"]), (&2.into(), &0.into()), "{verified}");
}

#[tokio::test]
async fn events_are_appended_and_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let (url, path) = (node.url(), dir.path().join("events.ndjson"));
    fs::write(&path, "{\"n\": 1}\r\n\n[1,2]\nnot JSON").unwrap();
    let file = path.to_str().unwrap();
    let run = ["events", "--url", &url, "--count", "250", "--batch", "100", "--verify", "--json"];
    for more in [["--http", "1"], ["--http", "2"], ["--file", file]] {
        let report = json(&loadgen(&[&run[..], &more].concat()).await);
        assert_eq!(report["read_back"]["events"], 250, "{report}");
    }
    assert!(node.get("/loadgen/0000000000000000").json()["http"]["status"].is_u64());

    for (stream, first_seq, replays) in [("a", 750, 0), ("a", 750, 1), ("b", 753, 0)] {
        let report = json(&loadgen(&["load", file, "--stream", stream, "--url", &url, "--json"]).await);
        assert!(report["first_seq"] == first_seq && report["replays"] == replays, "{report}");
    }
    assert_eq!(node.get(&format!("/b/{:016x}", 753)).body, b"{\"n\": 1}");

    let keyed =
        ["events", "--url", &url, "--file", file, "--keyed", "--count", "7", "--storage", "--json", "--yes"];
    let report = json(&loadgen(&keyed).await);
    assert_eq!(node.get("/loadgen-1/00000002").body, b"not JSON");
    for part in ["segments", "archive"] {
        assert!(report["server"]["bytes_per_record"][part].as_f64() > Some(0.0), "{report}");
    }
}

#[tokio::test]
async fn a_loaded_line_is_one_event_wherever_its_objects_end() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(dir.path(), &[]);
    let (path, lines) = (dir.path().join("events.ndjson"), [r#"{"a":1} {"b":2}"#, r#"{"c":"#, "3}"]);
    fs::write(&path, lines.join("\n")).unwrap();
    json(&loadgen(&["load", path.to_str().unwrap(), "--stream", "a", "--url", &node.url(), "--json"]).await);
    for (seq, line) in lines.iter().enumerate() {
        assert_eq!(node.get(&format!("/a/{seq:016x}")).body, line.as_bytes());
    }
}

#[tokio::test]
async fn storage_is_measured_although_records_follow_the_seal() {
    let dir = tempfile::tempdir().unwrap();
    let node = Spec::alone(&dir.path().join("data")).start_ready();
    let writers = Writers::start("other", &[&node]);
    let report = json(
        &loadgen(&["events", "--url", &node.url(), "--count", "500", "--storage", "--json", "--yes"]).await,
    );
    writers.stop();
    assert!(report["server"]["bytes_per_record"]["archive"].as_f64() > Some(0.0), "{report}");
}

#[tokio::test]
async fn settings_are_tuned_and_only_gains_are_written() {
    let dir = tempfile::tempdir().unwrap();
    let (file, node) = (dir.path().join("tuned.toml"), support::programs::path("scribe-node"));
    let (output, node) = (file.to_str().unwrap(), node.to_str().unwrap());
    let run = [
        "tune",
        "--goal",
        "disk",
        "--count",
        "2000",
        "--rounds",
        "3",
        "--profile",
        "small-machine",
        "--json",
    ];
    let run = [&run[..], &["--output", output, "--node-binary", node, "--set"]].concat();
    let tune = async |setting| loadgen(&[&run[..], &[setting]].concat()).await;

    assert_eq!(tune("wal.no_such_setting=1").await.status.code(), Some(2));
    let report = json(&tune("storage.compression=off,best").await);
    assert_eq!(report["together"]["above_noise"], true, "{report}");
    let written = fs::read_to_string(&file).unwrap();
    assert!(
        written.ends_with("profile = \"small-machine\"\n\n[storage]\ncompression = \"best\"\n"),
        "{written}"
    );
    assert_eq!(tune("storage.compression=best").await.status.code(), Some(2), "the file is not overwritten");
}
