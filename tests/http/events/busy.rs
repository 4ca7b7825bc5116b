//! A node that cannot write at once.

use std::{thread, time::Duration};

use support::{client::Answer, process::call, trio::Trio, wait::outwait};

use super::{
    STREAM,
    protocols::{export, logs},
    start, values,
};

/// A node keeps a sender waiting for some seconds only. One that it refuses after those sends again.
#[track_caller]
fn patiently(send: impl FnMut() -> Answer) -> Answer {
    outwait(Duration::from_secs(4), |answer: &Answer| matches!(answer.status, 429 | 503), send)
}

#[test]
fn senders_wait_for_room_and_for_the_rate_limit() {
    let (_home, node) = start(&[
        ("LIMITS_MAX_BATCH_REQUEST_BYTES", "1MiB"),
        ("PIPELINE_INGEST_BYTES_MAX", "2MiB"),
        ("LIMITS_MAX_REQUESTS_PER_CLIENT_PER_SEC", "16"),
    ]);
    let (addr, body) = (node.spec.http, ("x".repeat(999) + "\n").repeat(400));
    let send = || call(addr, Duration::from_mins(1), "POST", STREAM, &[], body.as_bytes()).unwrap();
    thread::scope(|scope| {
        for _ in 0..24 {
            scope.spawn(|| assert_eq!(patiently(send).is(200).json()["count"], 400));
        }
    });
}

#[test]
fn a_sender_outlasts_an_election_and_is_refused_without_a_quorum() {
    let mut trio = Trio::start(&[]);
    // One look: the leader may change before a second.
    let leader = trio.leader();
    let [first, second] = [(leader + 1) % 3, (leader + 2) % 3];
    patiently(|| trio.nodes[first].call("POST", STREAM, &[], b"before")).is(200);
    trio.nodes[leader].kill();
    patiently(|| trio.nodes[first].call("POST", STREAM, &[], b"during")).is(200);
    assert_eq!(values(&trio.nodes[second]), ["before", "during"]);

    trio.nodes[second].kill();
    support::wait::wait_until("the quorum is missed", || trio.nodes[first].get("/readyz").status == 503);
    let addr = trio.nodes[first].spec.http;
    let send =
        |suffix| call(addr, Duration::from_mins(1), "POST", &format!("{STREAM}{suffix}"), &[], b"after");
    thread::scope(|scope| {
        scope.spawn(|| send("/_bulk").unwrap_err());
        scope.spawn(|| {
            let call = export(addr, &[("scribe-stream", "s")], logs(&["after"]), false);
            let refusal = tokio::runtime::Runtime::new().unwrap().block_on(call).unwrap_err();
            assert_eq!(refusal.code(), tonic::Code::Unavailable);
        });
        assert!(send("").unwrap().is(503).header("retry-after").is_some());
    });
}
