//! A node that cannot write at once.

use std::{
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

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

/// Each upload held room for 256 times its first chunk, and an idle node refused the next sender.
#[test]
fn uploads_that_pause_keep_no_other_sender_out_and_finish() {
    let (_home, node) =
        start(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "4MiB"), ("PIPELINE_INGEST_BYTES_MAX", "32MiB")]);
    let (addr, line) = (node.spec.http, "x".repeat(999) + "\n");
    let body = line.repeat(1_000);
    // Together, what they send at first is more than quick senders may hold while they are read.
    let (first, rest) = body.split_at(400_000);
    let begin = |_| {
        let mut upload = TcpStream::connect(addr).unwrap();
        let head =
            format!("POST {STREAM} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n", body.len());
        upload.write_all([&head, first].concat().as_bytes()).unwrap();
        upload
    };
    let uploads: Vec<TcpStream> = (0..20).map(begin).collect();
    let held = || node.get("/api/v1/status").json()["stages"]["ingest"]["bytes"].as_u64().unwrap();
    support::wait::wait_until("the node has read what was sent", || held() > 20 * 390_000);
    assert!(held() < 20 * 450_000, "{} bytes are held", held());

    let quick = call(addr, Duration::from_mins(1), "POST", STREAM, &[], line.repeat(2_000).as_bytes());
    assert_eq!(quick.unwrap().is(200).json()["count"], 2_000);
    thread::scope(|scope| {
        for mut upload in uploads {
            scope.spawn(move || {
                let mut status = [0; 12];
                upload.write_all(rest.as_bytes()).and_then(|()| upload.read_exact(&mut status)).unwrap();
                assert_eq!(&status, b"HTTP/1.1 200");
            });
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
