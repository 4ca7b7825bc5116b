//! The built program against a stand-in for the server that fails in the ways a server does.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::Stdio,
};

use crate::{
    stub::{Fault, Stub},
    tool::{command, end_of, json, loadgen, stderr, stdout},
};

/// A file of records with keys that need care: blanks, slashes, the server's own names, non-ASCII.
fn write_file(dir: &Path, records: usize) -> PathBuf {
    let path = dir.join("records.ndjson");
    let lines: String = (0..records)
        .map(|n| {
            let key = ["day/%d", "a b?c#d", "api/x", "\u{e4}/../\u{1f40c}", "//"][n % 5];
            format!(
                "{}\n",
                serde_json::json!({"key": format!("{key}{n}"), "value": format!("{{\"n\":\"{n}\"}}")})
            )
        })
        .collect();
    fs::write(&path, lines).unwrap();
    path
}

#[tokio::test]
async fn a_load_goes_through_every_fault_exactly_once() {
    use Fault::*;
    let faults = [None, Refuse, BreakAfter, None, HangAfter, UnknownAfter, BreakBefore, Refuse, Refuse];
    let (stub, address) = Stub::start(faults, "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let dir = tempfile::tempdir().unwrap();
    let file = write_file(dir.path(), 1_003);
    let file = file.to_str().unwrap();

    let load = ["load", file, "--url", &url, "--chunk-records", "100", "--timeout", "3", "--json"];
    let loaded = json(&loadgen(&load).await);
    assert_eq!((&loaded["records"], &loaded["chunks"]), (&1_003.into(), &11.into()));
    assert_eq!((&loaded["retries"], &loaded["replays"]), (&7.into(), &2.into()), "{loaded}");
    assert_eq!(loaded["in_file_order"], true);
    assert_eq!(stub.total(), 1_003);

    let verified = loadgen(&["verify", file, "--url", &url, "--in-order"]).await;
    assert_eq!(
        stdout(&verified),
        "1003 records: 0 missing, 0 wrong, seqs 0..1002\n",
        "{}",
        stderr(&verified)
    );

    // A whole rerun stores nothing again.
    let again = json(&loadgen(&load).await);
    assert_eq!((&again["replays"], stub.total()), (&11.into(), 1_003));
}

#[tokio::test]
async fn several_connections_load_everything_once_too() {
    let (_stub, address) = Stub::start([Fault::None, Fault::BreakAfter], "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let dir = tempfile::tempdir().unwrap();
    let file = write_file(dir.path(), 500);
    let file = file.to_str().unwrap();
    let load = ["load", file, "--url", &url, "--chunk-records", "7", "--connections", "5", "--json"];
    assert_eq!(json(&loadgen(&load).await)["last_seq"], 499);
    assert!(loadgen(&["verify", file, "--url", &url]).await.status.success());
}

#[tokio::test]
async fn verify_names_what_differs() {
    let (stub, address) = Stub::start([], "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("three.ndjson");
    fs::write(
        &path,
        "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
    )
    .unwrap();
    stub.put(b"a", b"1");
    stub.put(b"c", b"4");
    let output = loadgen(&["verify", path.to_str().unwrap(), "--url", &url]).await;
    assert_eq!(output.status.code(), Some(1));
    let text = stdout(&output);
    assert!(text.starts_with("3 records: 1 missing, 1 wrong, "), "{text}");
    for part in ["\"b\": missing", "\"c\", seq 1: 1 bytes where 1", "total_records 2, expected 3"] {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[tokio::test]
async fn a_refused_chunk_names_its_lines() {
    let (stub, address) = Stub::start([], "127.0.0.1:0").await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("bad.ndjson");
    fs::write(&path, "{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"b\"\n").unwrap();
    let output = loadgen(&["load", path.to_str().unwrap(), "--url", &format!("http://{address}")]).await;
    assert_eq!((output.status.code(), stub.total()), (Some(1), 0));
    assert!(stderr(&output).contains("bad.ndjson, line 3: "), "{}", stderr(&output));
    assert!(stderr(&output).contains("Nothing was sent"), "{}", stderr(&output));
    // What only the server refuses: this one takes no base64.
    fs::write(&path, "{\"key\":\"a\",\"value\":\"1\"}\n\n{\"key\":\"b\",\"value_b64\":\"\"}\n").unwrap();
    let output = loadgen(&["load", path.to_str().unwrap(), "--url", &format!("http://{address}")]).await;
    assert_eq!((output.status.code(), stub.total()), (Some(1), 0));
    for part in ["lines 1 to 3 of", "400 malformed", "No lines are confirmed"] {
        assert!(stderr(&output).contains(part), "{part} in {}", stderr(&output));
    }
}

#[tokio::test]
async fn a_bad_line_of_a_pipe_is_named_once_the_server_refuses_it() {
    let (stub, address) = Stub::start([], "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let mut load = command(&["load", "/dev/stdin", "--url", &url, "--chunk-records", "2"]);
    let mut child = load.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let good = "{\"key\":\"a\",\"value\":\"1\"}\n";
    let text = format!("{good}{good}{good}\nno record\n");
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = end_of(child).await;
    assert_eq!((output.status.code(), stub.total()), (Some(1), 2));
    for part in ["/dev/stdin, line 5: not a JSON object", "Lines 1 to 2 are stored"] {
        assert!(stderr(&output).contains(part), "{part} in {}", stderr(&output));
    }
}

/// A mended file wrote the records again that were before the line that was mended.
#[tokio::test]
async fn a_second_run_writes_each_record_once_whatever_was_changed_behind() {
    let faults = [Fault::None, Fault::None].into_iter().chain([Fault::Refuse; 200]);
    let (stub, address) = Stub::start(faults, "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let dir = tempfile::tempdir().unwrap();
    let file = write_file(dir.path(), 5_000);
    let good = fs::read_to_string(&file).unwrap();
    let load = ["load", file.to_str().unwrap(), "--url", &url, "--chunk-records", "1000"];

    // One bad line of 5,000: it is named, and nothing is in.
    let lines: Vec<&str> = good.lines().collect();
    fs::write(&file, [&lines[..2_499], &["not a record"], &lines[2_499..]].concat().join("\n")).unwrap();
    let refused = loadgen(&load).await;
    assert!(stderr(&refused).contains("records.ndjson, line 2500: "), "{}", stderr(&refused));
    assert_eq!(stub.total(), 0);

    // The server goes away behind the second chunk.
    fs::write(&file, &good).unwrap();
    let given_up = loadgen(&[&load[..], &["--give-up", "0.1"]].concat()).await;
    let said = stderr(&given_up);
    assert!(said.contains("Lines 1 to 2000 are stored") && said.contains("--from-line 2001"), "{said}");
    assert_eq!(stub.total(), 2_000);

    // It is back, and the rest of the file has changed: lines are gone, others are new.
    stub.heal();
    fs::write(&file, [&lines[..2_000], &lines[2_500..]].concat().join("\n")).unwrap();
    let again = loadgen(&load).await;
    assert!(again.status.success(), "{}", stderr(&again));
    assert!(stdout(&again).contains("2 of 5 chunks"), "{}", stdout(&again));
    assert_eq!(stub.total(), 4_500);

    // Much later, the server has forgotten the first run.
    let rest = loadgen(&[&load[..], &["--from-line", "4001", "--key-prefix", "later"]].concat()).await;
    assert!(rest.status.success() && stub.total() == 5_000, "{}", stderr(&rest));
}

#[tokio::test]
async fn every_workload_counts_what_it_did() {
    let (stub, address) = Stub::start([], "127.0.0.1:0").await;
    let url = format!("http://{address}");
    let report =
        json(&loadgen(&["put", "--url", &url, "--count", "500", "--connections", "9", "--json"]).await);
    assert_eq!((&report["records"], &report["requests"], stub.total()), (&500.into(), &500.into(), 500));
    assert_eq!(report["errors"], serde_json::json!({}));
    assert_eq!(report["server"]["pid"], std::process::id());

    let bulk = ["bulk", "--url", &url, "--count", "10001", "--batch", "1000", "--keys", "uniform", "--json"];
    let report = json(&loadgen(&bulk).await);
    assert_eq!((&report["records"], &report["requests"], stub.total()), (&10_001.into(), &11.into(), 10_501));

    let get = ["get", "--url", &url, "--count", "700", "--key-space", "10001", "--threads", "2", "--json"];
    let report = json(&loadgen(&get).await);
    assert_eq!(
        (&report["read_latency_us"]["requests"], &report["errors"]),
        (&700.into(), &serde_json::json!({}))
    );

    let mixed = [
        "mixed",
        "--url",
        &url,
        "--count",
        "1000",
        "--warmup",
        "0.1",
        "--fill",
        "--key-space",
        "20000",
        "--json",
    ];
    let report = json(&loadgen(&mixed).await);
    assert!(
        report["read_latency_us"]["p50"].as_u64() > Some(0)
            && report["write_latency_us"]["p50"].as_u64() > Some(0)
    );
    assert_eq!(report["errors"], serde_json::json!({}));

    let missing =
        loadgen(&["get", "--url", &url, "--count", "5", "--key-bytes", "3", "--key-space", "9"]).await;
    // Keys that nobody has written are no failure, unless they were to be written first.
    assert_eq!(missing.status.code(), Some(0));
    assert!(stdout(&missing).contains("5 reads found no value"), "{}", stdout(&missing));
    // A port or a pid may contain these digits, too.
    assert!(
        !stdout(&missing).split(|c: char| !c.is_ascii_digit()).any(|number| number == "404"),
        "{}",
        stdout(&missing)
    );
}

#[tokio::test]
async fn trouble_has_a_message_and_an_exit_code() {
    let nobody = loadgen(&["put", "--url", "http://127.0.0.1:1"]).await;
    assert_eq!(nobody.status.code(), Some(1));
    assert!(stderr(&nobody).contains("is scribe-node running at http://127.0.0.1:1?"), "{}", stderr(&nobody));
    let dir = tempfile::tempdir().unwrap();
    let file = write_file(dir.path(), 1);
    let load = ["load", file.to_str().unwrap(), "--url", "http://127.0.0.1:1", "--give-up", "0.2"];
    let given_up = loadgen(&load).await;
    assert_eq!(given_up.status.code(), Some(1));
    assert!(stderr(&given_up).contains("gave up after 0.2 s"), "{}", stderr(&given_up));
    let no_file = loadgen(&["load", "/no/such/file", "--url", "http://127.0.0.1:1"]).await;
    assert_eq!(no_file.status.code(), Some(1));
    for usage in [
        &["put", "--url", "nowhere"][..],
        &["bulk", "--batch", "0"],
        &["fly"],
        &["load", "x", "--in-order", "--connections", "2"],
    ] {
        assert_eq!(loadgen(usage).await.status.code(), Some(2), "{usage:?}");
    }
}
