//! What an operator asks of the load generator: the rate of a distant server, a cluster's limit, and what has changed.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::Command,
    time::Duration,
};

use axum::{Router, http::StatusCode, routing::put};
use support::process::{Node, Spec};

use crate::tool::{document, json, loadgen, start, stderr, stdout};

/// A server that takes any number of writes at once, and answers each after 200 ms.
async fn distant_server() -> String {
    let answer = async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        (StatusCode::CREATED, [("scribe-seq", "1")], "{}")
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/{key}", put(answer))).into_future());
    url
}

fn node(dir: &Path, settings: &[(&str, &str)]) -> Node {
    Spec::alone(&dir.join("data")).with(settings).start_ready()
}

async fn run(words: &str, url: &str) -> std::process::Output {
    loadgen(&words.split(' ').chain(["--url", url, "--yes"]).collect::<Vec<_>>()).await
}

/// Such a sweep once found "2 requests/s": it counted the wait for the last answer as time in which nothing was taken.
#[tokio::test]
async fn a_distant_server_bears_what_it_is_offered() {
    let words = "put --sweep --from 40 --to 40 --duration 1s --p99-max 60s --json";
    let swept = json(&run(words, &distant_server().await).await);
    let knee = &swept["knee"];
    assert!(knee["offered_per_sec"].as_f64() >= Some(20.0), "{swept}");
}

#[tokio::test]
async fn a_sweep_adds_the_connections_that_it_lacks() {
    let url = distant_server().await;
    // Only the first step is waited for.
    let mut added = start(&[
        "put",
        "--sweep",
        "--duration",
        "1s",
        "--p99-max",
        "1s",
        "--from",
        "900",
        "--url",
        &url,
        "--yes",
    ]);
    let lines = BufReader::new(added.stdout.take().unwrap()).lines().map(Result::unwrap);
    let third = tokio::task::spawn_blocking(move || lines.take(3).last()).await.unwrap();
    added.kill().and_then(|()| added.wait()).unwrap();
    assert_eq!(third.unwrap(), "continuing with 512 connections");
}

#[tokio::test]
async fn requests_that_found_no_connection_are_not_called_refused() {
    let output = run("put --rate 300 --duration 1s --connections 2", &distant_server().await).await;
    let text = stdout(&output);
    assert!(text.contains("the generator was the limit") && text.contains("--connections"), "{text}");
    assert!(!text.contains("refused"), "{text}");
    assert_eq!(output.status.code(), Some(1), "{text}");
}

#[tokio::test]
async fn keys_take_a_prefix() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), &[]);
    let journal = dir.path().join("journal").display().to_string();
    let first = run(&format!("put --count 9 --prefix load/ --json --journal {journal}"), &node.url()).await;
    assert_eq!((json(&first)["prefix"].as_str(), stderr(&first)), (Some("load/"), ""));
    assert_eq!(first.stderr == crate::tool::UNOPTIMIZED.as_bytes(), cfg!(debug_assertions));
    assert_eq!(node.said().contains("unfit for measurements"), cfg!(debug_assertions));
    let has = |path| node.try_call("GET", path, &[], b"").unwrap().status == 200;
    assert!(has("/load/0000000000000008") && !has("/0000000000000008"));
    assert_eq!(json(&loadgen(&["verify", "--json", "--journal", &journal]).await)["good"], true);
}

#[tokio::test]
async fn a_need_is_met_or_its_limit_is_named_and_compare_shows_both() {
    let dir = tempfile::tempdir().unwrap();
    let need = "check --events-per-sec 100 --p99-max 60s --duration 2s --connections 4 --json";
    let mut files = Vec::new();
    for (name, per_sec, limit) in [("free", "0", None), ("limited", "2", Some("setting"))] {
        let node = node(&dir.path().join(name), &[("LIMITS_MAX_REQUESTS_PER_CLIENT_PER_SEC", per_sec)]);
        let output = run(need, &node.url()).await;
        assert!(
            stderr(&output).starts_with("scribe-loadgen: writing 200 events to the stream loadgen-check")
        );
        let found = document(&output);
        // On a busy machine the latency may grow for two seconds, so the free node need only take every event.
        assert_eq!(found["records"] == 200, limit.is_none(), "{found}");
        assert_eq!(output.status.success(), found["verdict"] == "reached");
        assert!(limit.is_none() || found["limit"].as_str() == limit, "{found}");
        files.push(dir.path().join(format!("{name}.json")).display().to_string());
        fs::write(files.last().unwrap(), &output.stdout).unwrap();
    }
    let compared = json(&loadgen(&["compare", "--json", &files[0], &files[1]]).await);
    assert_eq!(compared["same_workload"], true, "{compared}");
    assert_eq!(compared["figures"][0]["name"], "records/s");
    let foreign = run(&format!("{need} --stream billing"), "http://127.0.0.1:1").await;
    assert_eq!(foreign.status.code(), Some(2));
}

#[test]
fn the_targets_are_found_outside_a_checkout() {
    let dir = tempfile::tempdir().unwrap();
    let copy_and_run = "cp \"$0\" . && exec ./scribe-loadgen check --only none";
    let mut command = Command::new("sh");
    command.args(["-c", copy_and_run]).arg(support::programs::path("scribe-loadgen")).current_dir(&dir);
    assert!(stderr(&command.output().unwrap()).contains("there are events, "));
}

#[tokio::test]
async fn a_lasting_rate_waits_for_the_eviction_and_a_plain_run_seals_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let tiered = [
        ("STORAGE_SEGMENT_SIZE", "1MiB"),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
    ];
    let node = node(dir.path(), &tiered);
    assert!(json(&run("events --count 10 --json", &node.url()).await)["lasting_records_per_sec"].is_null());
    assert_eq!(node.status().unwrap()["records"]["sealed"], 0);
    let report = json(&run("events --count 10000 --lasting --json", &node.url()).await);
    let status = node.status().unwrap();
    assert!(
        report["lasting_records_per_sec"].as_f64().unwrap() < report["records_per_sec"].as_f64().unwrap()
    );
    assert!(
        status["records"]["archived"] == 10_010 && status["archive"]["cold_segments"].as_u64() > Some(0),
        "{status}"
    );
}

#[tokio::test]
async fn searches_run_beside_a_load_and_two_generators_merge() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), &[]);
    let (url, load) = (node.url(), "events --batch 10 --rate 20 --duration 4 --json --query-rate 5 --query");
    let refused = run(&format!("{load} {{stream="), &url).await;
    assert_eq!((refused.status.code(), &node.status().unwrap()["records"]["applied"]), (Some(2), &0.into()));
    let words = format!("{load} {{stream=\"loadgen\"}}");
    let runs = <[_; 2]>::from(tokio::join!(run(&words, &url), run(&words, &url)));
    let searches = &json(&runs[0])["searches"];
    assert!(searches["latency_us"]["requests"].as_u64() > searches["empty"].as_u64(), "{searches}");
    let file = dir.path().join("runs.json");
    fs::write(&file, [&runs[0].stdout[..], &runs[1].stdout].concat()).unwrap();
    let merged = json(&loadgen(&["merge", "--json", file.to_str().unwrap()]).await);
    assert!(merged["records"] == 1_600 && merged["records_per_sec"].as_f64() <= Some(400.0), "{merged}");
}

#[tokio::test]
async fn the_search_for_the_capacity_keeps_to_its_storage() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), &[]);
    let output = run("check --batch 10 --duration 1s --store-max 1MiB --json", &node.url()).await;
    assert!(
        stderr(&output).contains("other senders may get 503. It stores up to 1.00 MiB"),
        "{}",
        stderr(&output)
    );
    let found = document(&output);
    assert_eq!(output.status.success(), found["capacity_events_per_sec"].is_number(), "{found}");
    assert!(found["warnings"].to_string().contains("--store-max") || !output.status.success(), "{found}");
    // An event takes over 100 bytes with its copy in the archive.
    assert!(node.status().unwrap()["records"]["applied"].as_u64() < Some(10_000));
}
