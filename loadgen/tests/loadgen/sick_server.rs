//! No reported rate or latency is better than what the server's own record of the run shows, and the report blames the right side.
//!
//! A busy test machine only makes the reported figures worse, so no assertion here depends on its speed.

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};

use axum::{
    Router,
    body::Bytes,
    extract::State,
    http::{Method, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use crate::tool::{document, loadgen, stdout};

const RUN: Duration = Duration::from_secs(6);
const RATE: f64 = 100.0;
const DISTANCE: Duration = Duration::from_millis(100);
const WORKLOADS: [&str; 7] =
    ["put", "get", "mixed", "cas --create-only", "bulk --batch 2", "events --batch 2", "put --http 2"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Illness {
    Hangs,
    Dies,
    Refuses,
    /// Serves one request at a time, five a second.
    IsSlow,
    IsFar,
}

/// A server that falls ill some time after its first request.
struct Script {
    illness: Illness,
    from: Duration,
    began: OnceLock<Instant>,
    /// When each request came, and how long its successful answer took.
    record: Mutex<Vec<(Instant, Option<Duration>)>>,
    turn: tokio::sync::Mutex<()>,
}

async fn answer(State(script): State<Arc<Script>>, method: Method, uri: Uri, _: Bytes) -> Response {
    if method == Method::GET && (uri.path().starts_with("/api") || uri.path().starts_with("/metrics")) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let came = Instant::now();
    let number = {
        let mut record = script.record.lock().unwrap();
        record.push((came, None));
        record.len() - 1
    };
    match script.illness {
        _ if came < *script.began.get_or_init(|| came) + script.from => {}
        Illness::Hangs => std::future::pending().await,
        Illness::Dies => std::panic::resume_unwind(Box::new(())),
        Illness::Refuses => {
            return (StatusCode::SERVICE_UNAVAILABLE, json!({"type": "overloaded"}).to_string())
                .into_response();
        }
        Illness::IsSlow => {
            let _turn = script.turn.lock().await;
            sleep(Duration::from_millis(200)).await;
        }
        Illness::IsFar => sleep(DISTANCE).await,
    }
    script.record.lock().unwrap()[number].1 = Some(came.elapsed());
    ([("scribe-seq", "1")], json!({"first_seq": 1, "count": 2}).to_string()).into_response()
}

async fn serve(illness: Illness, from: Duration) -> (Arc<Script>, String) {
    let script = Arc::new(Script {
        illness,
        from,
        began: OnceLock::new(),
        record: Mutex::default(),
        turn: Default::default(),
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(
        axum::serve(listener, Router::new().fallback(answer).with_state(script.clone())).into_future(),
    );
    (script, url)
}

async fn run(words: &str, url: &str) -> std::process::Output {
    loadgen(&words.split(' ').chain(["--url", url, "--yes"]).collect::<Vec<_>>()).await
}

/// The highest of the reads' and the writes' figure.
fn latency(report: &Value, figure: &str) -> Duration {
    let each = ["read_latency_us", "write_latency_us"].map(|kind| report[kind][figure].as_u64().unwrap_or(0));
    Duration::from_micros(each[0].max(each[1]))
}

async fn holds(workload: &'static str, illness: Illness, from: Duration) {
    let (script, url) = serve(illness, from).await;
    let output = run(&format!("{workload} --rate {RATE} --duration {} --json", RUN.as_secs()), &url).await;
    let (report, record) = (document(&output), script.record.lock().unwrap().clone());
    let case = format!("{workload}, {illness:?} from {from:?}");
    let answered: Vec<Duration> = record.iter().filter_map(|(_, took)| *took).collect();
    let rate = answered.len() as f64 / RUN.as_secs_f64();
    assert!(
        report["requests_per_sec"].as_f64().unwrap() <= rate * 1.001,
        "{case}: the server had {rate}: {report}"
    );

    let p99_least = match illness {
        // The first of the requests that were never answered waited from then until the end.
        Illness::Hangs | Illness::IsSlow => (RUN - from) / 2,
        Illness::IsFar => DISTANCE,
        Illness::Dies | Illness::Refuses => *answered.iter().min().unwrap(),
    };
    assert!(
        latency(&report, "p99") >= p99_least.mul_f64(0.99),
        "{case}: p99 is below {p99_least:?}: {report}"
    );
    assert!(!report["why_not_sent"].to_string().contains("generator"), "{case}: {}", report["why_not_sent"]);
    if illness == Illness::IsFar {
        let slots = report["connections"].as_f64().unwrap() * report["streams"].as_f64().unwrap_or(1.0);
        assert!(slots > RATE * DISTANCE.as_secs_f64(), "{case}: requests queue in the generator");
    } else if (answered.len() as f64) < 0.45 * RATE * RUN.as_secs_f64() {
        assert_eq!(output.status.code(), Some(1), "{case}: most requests failed: {report}");
    }
}

/// Each workload falls ill at another moment.
async fn holds_in_every_workload(illness: Illness) {
    let moment = |number: u32| {
        if illness == Illness::IsFar { Duration::ZERO } else { Duration::from_millis(500) * (number + 1) }
    };
    let cases: JoinSet<()> =
        (0..).zip(WORKLOADS).map(|(number, workload)| holds(workload, illness, moment(number))).collect();
    cases.join_all().await;
}

#[tokio::test]
async fn a_server_that_hangs() {
    holds_in_every_workload(Illness::Hangs).await;
}

#[tokio::test]
async fn a_server_that_dies() {
    holds_in_every_workload(Illness::Dies).await;
}

#[tokio::test]
async fn a_server_that_refuses() {
    holds_in_every_workload(Illness::Refuses).await;
}

#[tokio::test]
async fn a_server_that_is_slow() {
    holds_in_every_workload(Illness::IsSlow).await;
}

#[tokio::test]
async fn a_server_that_is_far_away() {
    holds_in_every_workload(Illness::IsFar).await;
}

#[tokio::test]
async fn a_closed_loop_fails_when_its_server_is_gone_for_most_of_the_time() {
    for illness in [Illness::Hangs, Illness::Refuses] {
        let (_script, url) = serve(illness, Duration::from_millis(300)).await;
        let output = run("put --connections 1 --duration 4", &url).await;
        assert!(
            output.status.code() == Some(1) && stdout(&output).starts_with("MISSED"),
            "{}",
            stdout(&output)
        );
    }
}

#[tokio::test]
async fn a_missed_threshold_comes_first_and_too_few_connections_are_named() {
    let ((_script, url), dir) = (serve(Illness::IsFar, Duration::ZERO).await, tempfile::tempdir().unwrap());
    let page = dir.path().join("run.html");
    let output = run(
        &format!("put --rate 30 --count 30 --connections 1 --p99-max 50ms --report {}", page.display()),
        &url,
    )
    .await;
    let text = stdout(&output);
    assert!(output.status.code() == Some(1) && text.starts_with("MISSED       p99 of writes is "), "{text}");
    assert!(text.contains("for a free connection: raise --connections"), "{text}");
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.find("MISSED").unwrap() < page.find("records/s").unwrap());
}

#[tokio::test]
async fn a_few_requests_are_not_faster_than_they_were_offered() {
    let (_script, url) = serve(Illness::IsFar, RUN).await;
    let report = document(&run("put --rate 2 --count 3 --json", &url).await);
    assert!(report["requests_per_sec"].as_f64().unwrap() <= 2.0, "{report}");
}
