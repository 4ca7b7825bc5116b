//! What one key's uploads and connections leave to the others.

use std::{io::BufRead, time::Duration};

use support::{
    client::{Answer, Client},
    process::{Node, Spec},
    wait::{wait_for, wait_until},
};
use tempfile::TempDir;

use crate::access::{ROOT, call};

const GREEDY: &str = "the-key-of-a-greedy-tenant";
const OTHER: &str = "the-key-of-another-tenant";

fn start(settings: &[(&str, &str)]) -> (TempDir, Node) {
    let home = tempfile::tempdir().unwrap();
    let keys = format!("root:admin:{ROOT},greedy:read-write@a/:{GREEDY},other:read-write@b/:{OTHER}");
    let spec = Spec::new(home.path(), 1)
        .with(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)]);
    let node = spec.with(&[("LIMITS_READ_TIMEOUT", "300s")]).with(settings).start_ready();
    (home, node)
}

fn with_budget(size: &str) -> (TempDir, Node) {
    start(&[("PIPELINE_INGEST_BYTES_MAX", size), ("LIMITS_MAX_BATCH_REQUEST_BYTES", size)])
}

/// An upload of the greedy key that is admitted and has sent no byte of its body.
fn announce(node: &Node, target: &str, bytes: usize) -> Option<Client> {
    let mut client = Client::connect(node.spec.http);
    let head = format!(
        "{target} HTTP/1.1\r\nX-API-Key: {GREEDY}\r\nContent-Length: {bytes}\r\nExpect: 100-continue\r\n\r\n"
    );
    client.send(head.as_bytes()).unwrap();
    let mut status = String::new();
    client.stream.read_line(&mut status).unwrap();
    assert!(status.contains(" 100 ") || status.contains(" 503 "), "{status}");
    status.contains(" 100 ").then_some(client)
}

fn wait_for_uploads(node: &Node, are_there: impl Fn(u64) -> bool) {
    wait_until("the uploads hold what they should", || {
        let metrics = call(node, ROOT, "GET", "/api/v1/metrics", "").is(200).json();
        are_there(metrics["stages"]["ingest"]["bytes"].as_u64().unwrap())
    });
}

fn lines(count: usize) -> String {
    ("x".repeat(999) + "\n").repeat(count)
}

#[test]
fn stalled_uploads_leave_room_and_the_largest_one_still_passes() {
    let (_home, node) = with_budget("4MiB");
    let stalled = Vec::from_iter(std::iter::from_fn(|| announce(&node, "PUT /a/k", 64 << 10)));
    call(&node, OTHER, "PUT", "/b/k", &"v".repeat(800_000)).is(201);
    call(&node, OTHER, "POST", "/api/v1/events/b", &lines(300)).is(200);
    drop(stalled);
    wait_for_uploads(&node, |bytes| bytes == 0);

    let bytes = (4 << 20) - (4 << 10);
    let mut largest = announce(&node, "PUT /a/k", bytes).unwrap();
    largest.send(&vec![b'v'; bytes - 1]).unwrap();
    wait_for_uploads(&node, |held| held >= bytes as u64);
    call(&node, OTHER, "PUT", "/b/k", &"v".repeat(300_000)).is(201);
    largest.send(b"v").unwrap();
    largest.stream.read_line(&mut String::new()).unwrap();
    largest.answer(false).unwrap().is(201);
}

#[test]
fn a_sender_that_stalls_beyond_the_waiting_room_holds_up_no_other_key() {
    let (_home, node) = with_budget("8MiB");
    let mut stalled = announce(&node, "POST /api/v1/events/a", 4_000_000).unwrap();
    stalled.send(lines(2_500).as_bytes()).unwrap();
    wait_for_uploads(&node, |bytes| bytes >= 2_400_000);
    assert_eq!(call(&node, OTHER, "POST", "/api/v1/events/b", &lines(2_200)).is(200).json()["count"], 2_200);
}

fn me(client: &mut Client, key: &str) -> Answer {
    client.call("GET", "/api/v1/access/me", &[("X-API-Key", key)], b"")
}

#[test]
fn a_key_gets_half_of_the_connections_and_a_shared_one_counts_for_its_last_key() {
    let (_home, node) = start(&[("LIMITS_MAX_CONNECTIONS", "32")]);
    let connect = || Client::connect(node.spec.http);
    let mut held = Vec::from_iter((0..16).map(|_| connect()));
    held.iter_mut().for_each(|client| drop(me(client, GREEDY).is(200)));
    let mut refused = connect();
    let answer = me(&mut refused, GREEDY);
    answer.is_problem(503, "overloaded");
    assert!(answer.header("retry-after").is_some() && refused.is_closed_within(Duration::from_mins(1)));
    me(&mut connect(), OTHER).is(200);
    call(&node, GREEDY, "GET", "/readyz", "").is(200);

    me(&mut held[0], OTHER).is(200);
    held.push(connect());
    me(&mut held[16], GREEDY).is(200);
    me(&mut held[0], GREEDY).is(503);
    held.pop();
    wait_for("room for a connection", || {
        Some(me(&mut connect(), GREEDY)).filter(|answer| answer.status == 200)
    });
}

/// Connections that never sent a byte kept out writers and probes for ten minutes.
#[test]
fn a_full_node_closes_the_oldest_connection_without_an_admitted_request() {
    let (_home, node) = start(&[
        ("LIMITS_MAX_CONNECTIONS", "8"),
        ("NETWORK_MONITOR_ADDR", "127.0.0.1:0"),
        ("LOGGING_FORMAT", "json"),
    ]);
    let connect = || Client::connect(node.spec.http);
    let mut upload = announce(&node, "PUT /a/k", 1).unwrap();
    let mut stranger = connect();
    stranger.get("/livez").is(200);
    me(&mut stranger, "a-key-that-nobody-has").is(401);
    let mut silent = Vec::from_iter((0..20).map(|_| connect()));
    call(&node, OTHER, "PUT", "/b/k", "v").is(201);
    assert!(stranger.is_closed_within(Duration::from_mins(1)));
    assert!(silent[0].is_closed_within(Duration::from_mins(1)));
    upload.send(b"v").unwrap();
    upload.stream.read_line(&mut String::new()).unwrap();
    upload.answer(false).unwrap().is(201);

    let mut admitted = Vec::new();
    wait_until("admitted connections fill the node", || {
        let mut client = connect();
        let _ =
            client.send(format!("GET /api/v1/access/me HTTP/1.1\r\nX-API-Key: {ROOT}\r\n\r\n").as_bytes());
        let is_refused = client.answer(false).is_ok_and(|answer| answer.status == 503);
        admitted.push(client);
        is_refused
    });
    Client::connect(node.ready_field("monitor_addr").parse().unwrap()).get("/livez").is(200);
}

#[test]
fn connections_without_large_buffers_carry_large_requests_and_answers_whole() {
    // A key has large buffers on 20 connections under this limit.
    let (_home, node) = start(&[("NODE_MEMORY_LIMIT", "320MiB")]);
    let (value, in_base64) = ("vvv".repeat(70_000), "dnZ2".repeat(70_000));
    let mut clients = Vec::from_iter((0..24).map(|_| Client::connect(node.spec.http)));
    for client in &mut clients {
        client.call("PUT", "/a/k", &[("X-API-Key", GREEDY)], value.as_bytes()).is(201);
        let get = format!("GET /api/v1/kv/a%2Fk HTTP/1.1\r\nX-API-Key: {GREEDY}\r\n\r\n");
        client.send(get.repeat(3).as_bytes()).unwrap();
        (0..3).for_each(|_| assert!(client.answer(false).unwrap().is(200).json()["value"] == in_base64));
    }
}

/// The outer decompressor is larger than a key's part, and the inner one used to wait for it.
#[test]
fn a_body_in_two_layers_does_not_wait_for_its_own_memory() {
    let (_home, node) = start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    // One stored block, in a frame with this size of blocks and its checksum.
    let lz4 = |size: [u8; 2], content: &[u8]| {
        let length = (content.len() as u32 | 1 << 31).to_le_bytes();
        [&[0x04, 0x22, 0x4d, 0x18, 0x60][..], &size, &length, content, &[0; 4]].concat()
    };
    let body = lz4([0x70, 0x73], &lz4([0x40, 0x82], b"event\n"));
    let answer = node.call("POST", "/api/v1/events/a", &[("X-API-Key", GREEDY)], &body);
    assert_eq!(answer.is(200).json()["count"], 1);
}
