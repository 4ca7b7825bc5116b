//! Loki's live tail on a real node, through a WebSocket client that hides nothing.

use std::{
    io::{self, Read},
    ops::Range,
};

use serde_json::Value;
use support::{
    client::{Answer, Client},
    process::Node,
    wait::{wait_for, wait_until},
};

use crate::search::loki::{ROOT, entries, metric, path, send, start};

const TEXT: u8 = 1;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
const APP: (&str, &str) = ("query", "{stream=\"app\"} | logfmt | keep odd");

pub struct Tail(Client);

impl Tail {
    pub fn try_open(node: &Node, key: &str, params: &[(&str, &str)], headers: &str) -> (Answer, Self) {
        let mut client = Client::connect(node.spec.http);
        let head = format!(
            "GET {} HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {key}\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n",
            path("tail", params)
        );
        client.send(head.as_bytes()).unwrap();
        (client.answer(false).unwrap(), Self(client))
    }

    #[track_caller]
    fn open(node: &Node, key: &str, params: &[(&str, &str)]) -> Self {
        let (answer, tail) = Self::try_open(node, key, params, "");
        // The example of RFC 6455.
        assert_eq!(answer.is(101).header("sec-websocket-accept"), Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
        tail
    }

    /// The opcode and payload of the next frame that is no ping.
    fn frame(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let mut read = |len: usize| {
            let mut bytes = vec![0; len];
            self.0.stream.read_exact(&mut bytes).map(|()| bytes)
        };
        let number =
            |bytes: Vec<u8>| bytes.into_iter().fold(0, |number, byte| number << 8 | usize::from(byte));
        let head = read(2)?;
        let len = match head[1] {
            126 => number(read(2)?),
            127 => number(read(8)?),
            len => len.into(),
        };
        let frame = (head[0] & 15, read(len)?);
        if frame.0 == PING { self.frame() } else { Ok(frame) }
    }

    /// Sends a frame without payload.
    fn say(&mut self, opcode: u8) {
        self.0.send(&[0x80 | opcode, 0x80, 1, 2, 3, 4]).unwrap();
    }

    pub fn message(&mut self) -> io::Result<Vec<(u64, String)>> {
        let (opcode, text) = self.frame()?;
        assert_eq!(opcode, TEXT, "{}", String::from_utf8_lossy(&text));
        Ok(entries(&serde_json::from_slice::<Value>(&text).unwrap()["streams"]))
    }

    /// Asserts that these events come next, and returns the time of the last one.
    #[track_caller]
    fn expect(&mut self, numbers: Range<usize>) -> u64 {
        let mut found = Vec::new();
        while found.len() < numbers.len() {
            found.extend(self.message().unwrap());
        }
        assert_eq!(found.iter().map(|(_, line)| format!("{line}\n")).collect::<String>(), lines(numbers));
        found.last().unwrap().0
    }
}

/// Neighbours have different labels.
fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("n={number} odd={}\n", number % 2)).collect()
}

#[test]
fn a_tail_replays_follows_and_resumes_without_a_gap() {
    let (mut node, _home) = start(&[]);
    send(&node, "app", lines(0..10));
    let mut tail = Tail::open(&node, ROOT, &[APP, ("limit", "3")]);
    tail.expect(7..10);
    for first in (10..3_010).step_by(300) {
        send(&node, "other", "unseen");
        send(&node, "app", lines(first..first + 300));
    }
    let last_ns = tail.expect(10..3_010);
    node.stop();
    assert_eq!(
        tail.frame().unwrap_err().kind(),
        io::ErrorKind::UnexpectedEof,
        "a close frame would end logcli"
    );

    node.restart();
    send(&node, "app", lines(3_010..3_100));
    for (start_ns, first) in [(last_ns, 3_009), (last_ns + 1, 3_010), (last_ns + 2, 3_097)] {
        Tail::open(&node, ROOT, &[APP, ("limit", "3"), ("start", &start_ns.to_string())])
            .expect(first..3_100);
    }
    Tail::open(&node, ROOT, &[APP, ("limit", "0")]).expect(0..3_100);
}

#[test]
fn a_tail_needs_its_key_to_the_end_and_is_not_for_other_origins() {
    let (node, _home) = start(&[]);
    for (origin, status) in [("http://localhost", 101), ("http://localhost:3000", 403), ("null", 403)] {
        Tail::try_open(&node, ROOT, &[APP], &format!("Origin: {origin}\r\n")).0.is(status);
    }
    let admin = [("X-API-Key", ROOT), ("Content-Type", "application/json")];
    let created =
        node.call("POST", "/api/v1/access/keys", &admin, br#"{"name":"ann","grants":"read-only@app/"}"#);
    let created = created.is(201).json();
    let mut tail = Tail::open(&node, created["key"].as_str().unwrap(), &[("query", "{stream=~\".+\"}")]);
    send(&node, "other", "unseen");
    send(&node, "app", lines(0..1));
    tail.expect(0..1);
    node.call("DELETE", &format!("/api/v1/access/keys/{}", created["id"].as_str().unwrap()), &admin, b"")
        .is(200);
    send(&node, "app", "unseen");
    let (opcode, payload) = tail.frame().unwrap();
    assert_eq!((opcode, &payload[..2]), (CLOSE, &1_008_u16.to_be_bytes()[..]));
    assert!(String::from_utf8_lossy(&payload).contains("revoked"));
}

#[test]
fn a_tail_holds_a_connection_until_its_client_leaves() {
    let (node, _home) = start(&[("SECURITY_RATE_LIMIT_MAX_CONNECTIONS", "2")]);
    let open = || {
        wait_for("a connection", || {
            let (answer, tail) = Tail::try_open(&node, ROOT, &[APP], "");
            (answer.status == 101).then_some(tail)
        })
    };
    let (mut first, second) = (open(), open());
    node.get("/k").is(429);
    first.say(PING);
    assert_eq!(first.frame().unwrap().0, PONG);
    first.say(CLOSE);
    assert_eq!(first.frame().unwrap().0, CLOSE);
    drop(second);
    let _both = (open(), open());
}

#[test]
fn a_slow_reader_is_closed_and_a_quiet_tail_is_not() {
    let (node, _home) = start(&[("LIMITS_READ_TIMEOUT", "200ms")]);
    let mut quiet = Tail::open(&node, ROOT, &[APP]);
    let mut idle = Client::connect(node.spec.http);
    idle.get("/livez").is(200);
    let mut slow = Tail::open(&node, ROOT, &[("query", "{stream=\"large\"}")]);
    // As JSON, more than the sockets' buffers hold.
    let large = |number| format!("{number} {}", "\u{1}".repeat(50_000));
    (0..60).for_each(|number| send(&node, "large", large(number)));
    wait_until("the reader is closed", || {
        metric(&node, "scribe_network_connections_timed_out_total") >= Some(1.0)
    });
    let received: Vec<_> =
        std::iter::from_fn(|| slow.message().ok()).flatten().map(|(_, line)| line).collect();
    assert!(
        (1..60).contains(&received.len()) && received.iter().enumerate().all(|(at, line)| *line == large(at))
    );

    assert!(idle.is_closed_within(std::time::Duration::from_secs(60)));
    send(&node, "app", lines(0..1));
    quiet.expect(0..1);
}
