//! Watches: their events, their refusals and their end.

use std::{
    io::BufRead,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use support::{
    Server, Setup,
    client::Client,
    process::ask,
    sse::{Sent, Watcher},
    wait::{NEVER, PATIENCE},
};

contract! {
    watches;
    watches_are_refused;
    a_watch_outlives_quiet_times: Setup { read_timeout: Some(Duration::from_millis(400)), ..Setup::default() };
    a_watch_ends_with_the_server: without_timeouts();
    a_watch_that_is_not_read_holds_up_no_stop: without_timeouts();
}

/// No timeout ends a watch that a stop waits for.
fn without_timeouts() -> Setup {
    Setup { read_timeout: Some(NEVER), shutdown_timeout: Some(NEVER), ..Setup::default() }
}

fn watches(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/a/1", "one").is(201);
    client.put("/b/1", [0xff]).is(201);
    client.delete("/a/1").is(200);
    let watch = |path: &str, headers: &[(&str, &str)]| Watcher::start(server.addr(), path, headers).unwrap();
    let mut all = watch("/api/v1/watch?from=0", &[]);
    let mut of_a = watch("/api/v1/watch?from=0&prefix=a/", &[]);
    let mut new = watch("/api/v1/watch", &[]);
    let mut resumed = watch("/api/v1/watch?from=0", &[("Last-Event-ID", "1")]);
    // Their heads are there and so is their place; what is written now is new to all of them.
    client.put("/a/2", "two").is(201);
    let (id, event, data) = all.event();
    assert_eq!((id, &*event, &data["key"], &data["value"]), (0, "put", &json!("a/1"), &json!("one")));
    assert!(data["timestamp_ms"].as_u64().unwrap() > 1_600_000_000_000);
    let (id, _, data) = all.event();
    assert_eq!((id, &data["value"], &data["value_b64"]), (1, &Value::Null, &json!("/w==")));
    let (id, event, data) = all.event();
    assert_eq!((id, &*event, &data["value"]), (2, "delete", &Value::Null));
    assert_eq!((all.event().0, new.event().0), (3, 3));
    assert_eq!([of_a.event().0, of_a.event().0, of_a.event().0], [0, 2, 3]);
    assert_eq!([resumed.event().0, resumed.event().0], [2, 3]);
    // A batch, and a value larger than any piece.
    let large = "x".repeat(300_000);
    let lines: String = (0..1_000).map(|n| format!("{{\"key\":\"c{n}\",\"value\":\"{n}\"}}\n")).collect();
    client.post("/api/v1/batch", "application/x-ndjson", lines).is(200);
    client.put("/a/3", &large).is(201);
    assert_eq!(of_a.event().2["value"], large);
    for seq in 4..1_004 {
        assert_eq!((all.event().0, new.event().2["key"].as_str()), (seq, Some(&*format!("c{}", seq - 4))));
    }
    assert_eq!((all.event().0, new.event().0), (1_004, 1_004));
}

fn watches_are_refused(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "v").is(201);
    for path in [
        "/api/v1/watch?from=2",
        "/api/v1/watch?from=x",
        "/api/v1/watch?from=18446744073709551615",
        "/api/v1/watch?since=0",
        "/api/v1/watch?prefix=a&prefix_b64=YQ",
    ] {
        client.get(path).is_problem(400, "malformed");
    }
    for id in ["1", "x", "18446744073709551615"] {
        client
            .call("GET", "/api/v1/watch?from=0", &[("Last-Event-ID", id)], b"")
            .is_problem(400, "malformed");
    }
    client.call("HEAD", "/api/v1/watch", &[], b"").is(200);
    let mut next = Watcher::start(server.addr(), "/api/v1/watch?from=1", &[]).unwrap();
    client.put("/k", "w").is(201);
    assert_eq!(next.event().0, 1);
}

/// To whoever guards slow clients, a watch that has nothing to say looks like a client that takes nothing. The
/// comments keep proxies awake, and tell a client that the server is there.
fn a_watch_outlives_quiet_times(server: &mut dyn Server) {
    let mut watcher = Watcher::start(server.addr(), "/api/v1/watch", &[]).unwrap();
    // Our client takes a longer silence for a lost server.
    watcher.patience(Duration::from_secs(15));
    for _ in 0..3 {
        assert!(matches!(watcher.next(), Sent::Comment(_)));
    }
    // Many times the windows in which the client had to take something.
    ask(&mut server.client(), "PUT", "/k", &[], b"v").unwrap().is(201);
    assert_eq!(watcher.event().0, 0);
}

fn a_watch_ends_with_the_server(server: &mut dyn Server) {
    server.client().put("/k", "v").is(201);
    let mut watchers: Vec<Watcher> =
        (0..3).map(|_| Watcher::start(server.addr(), "/api/v1/watch?from=0", &[]).unwrap()).collect();
    watchers.iter_mut().for_each(|watcher| assert_eq!(watcher.event().0, 0));
    let began = std::time::Instant::now();
    assert!(server.stop());
    assert!(began.elapsed() < PATIENCE, "{:?}", began.elapsed());
    for watcher in &mut watchers {
        let last = std::iter::from_fn(|| Some(watcher.next())).find(|sent| !matches!(sent, Sent::Comment(_)));
        assert_eq!(last, Some(Sent::End));
    }
}

/// A stop once waited for clients that do not read, for as long as it may take.
fn a_watch_that_is_not_read_holds_up_no_stop(server: &mut dyn Server) {
    // An event without an end in sight, and more of them than sockets hold.
    server.client().put("/k", vec![b'v'; 32 << 20]).is(201);
    (0..200).for_each(|n| drop(server.client().put(&format!("/k-{n}"), vec![b'v'; 64 << 10]).is(201)));
    let mut watchers: Vec<Client> = (0..3).map(|_| server.client()).collect();
    for (from, watcher) in watchers.iter_mut().enumerate() {
        let request = format!("GET /api/v1/watch?from={from} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        watcher.send(request.as_bytes()).unwrap();
        // The first bytes have come, so the rest is under way; nobody takes it.
        watcher.stream.fill_buf().unwrap();
    }
    let addr = server.addr();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let unread = runtime.block_on(async {
        use http_body_util::Empty;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        let stream = tokio::net::TcpStream::connect(addr).await.unwrap();
        let (mut sender, conn) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(conn);
        let request = hyper::Request::get(format!("http://{addr}/api/v1/watch?from=0"));
        sender.send_request(request.body(Empty::<bytes::Bytes>::new()).unwrap()).await.unwrap()
    });
    let began = Instant::now();
    assert!(server.stop(), "a clean stop");
    assert!(began.elapsed() < PATIENCE, "{:?}", began.elapsed());
    drop(unread);
}
