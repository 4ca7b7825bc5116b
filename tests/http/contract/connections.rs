//! Connections that are slow, broken, idle or too many, HTTP/2, and the graceful stop.

use std::{
    io::Read,
    net::Shutdown,
    thread,
    time::{Duration, Instant},
};

use scribe_ledger::{types::Op, wire::FRAMES};
use support::{
    Server, Setup,
    client::Client,
    process::ask,
    wait::{NEVER, PATIENCE, wait_for, wait_until},
};

use super::frames_of;

contract! {
    half_closed_sockets;
    pipelined_requests;
    broken_bodies_store_nothing;
    slow_clients: Setup { read_timeout: Some(Duration::from_millis(400)), ..Setup::default() };
    slow_readers: Setup { read_timeout: Some(Duration::from_millis(400)), ..Setup::default() };
    heads_are_bounded;
    idle_connections;
    too_many_connections: Setup { max_connections: Some(8), ..Setup::default() };
    too_many_requests: Setup { max_requests_per_client_per_sec: Some(5), ..Setup::default() };
    http2_with_prior_knowledge;
    stops_gracefully: Setup { shutdown_timeout: Some(NEVER), ..Setup::default() };
}

fn half_closed_sockets(server: &mut dyn Server) {
    let mut client = server.client();
    client.send(b"PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv").unwrap();
    client.stream.get_ref().shutdown(Shutdown::Write).unwrap();
    client.answer(false).unwrap().is(201);
    let mut client = server.client();
    client.send(b"GET /k HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    client.stream.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.answer(false).unwrap().is(200).body, b"v");
    assert!(client.is_closed_within(PATIENCE));
}

/// Several requests in one packet are answered in order, and what follows them keeps no answer back.
fn pipelined_requests(server: &mut dyn Server) {
    let mut client = server.client();
    let put = "PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv";
    let get = "GET /k HTTP/1.1\r\nHost: localhost\r\n\r\n";
    client.send(format!("{put}{get}{get}GET /k HTTP/1.1\r\nHo").as_bytes()).unwrap();
    client.answer(false).unwrap().is(201);
    for _ in 0..2 {
        assert_eq!(client.answer(false).unwrap().is(200).body, b"v");
    }
    client.send(b"st: localhost\r\n\r\n").unwrap();
    client.answer(false).unwrap().is(200);
    // What is no HTTP is answered behind what was.
    client.send(format!("{put}\0\0 nonsense \r\n\r\n").as_bytes()).unwrap();
    client.answer(false).unwrap().is(201);
    client.answer(false).unwrap().is(400);
    assert!(client.is_closed_within(PATIENCE));
}

fn broken_bodies_store_nothing(server: &mut dyn Server) {
    let body = frames_of(&[(Op::Put, b"k", b"v")]);
    for request in [
        b"PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf".to_vec(),
        b"PUT /k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n".to_vec(),
        [format!("POST /api/v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Type: {FRAMES}\r\nContent-Length: 99\r\n\r\n").as_bytes(), &body].concat(),
    ] {
        let mut client = server.client();
        client.send(&request).unwrap();
        client.stream.get_ref().shutdown(Shutdown::Write).unwrap();
        // It may be told, or just be left.
        if let Ok(answer) = client.answer(false) {
            answer.is(400);
        }
        let mut client = server.client();
        client.send(&request).unwrap();
        drop(client);
    }
    // What they began is over once nobody but the one who asks is connected.
    let mut client = server.client();
    wait_until("connections that are gone end", || {
        client.get("/metrics").is(200).json()["network"]["connections_open"] == 1
    });
    client.get("/k").is_problem(404, "not-found");
    assert_eq!(client.put("/first", "v").is(201).json()["seq"], 0);
    // What is not HTTP at all is told so, if it looks like HTTP/1, and ends the connection and nothing else.
    for noise in
        [&b"\0\0\0\0"[..], b"\x16\x03\x01\x02\0\x01", b"GET / HTTP/9.9\r\n\r\n", b"PRI nonsense\r\n\r\n"]
    {
        let mut client = server.client();
        client.send(noise).unwrap();
        let _ = client.stream.get_ref().shutdown(Shutdown::Write);
        let mut rest = Vec::new();
        let _ = client.stream.read_to_end(&mut rest);
        assert!(noise.starts_with(b"PRI") || rest.starts_with(b"HTTP/1.1 400 "), "{noise:?}: {rest:?}");
    }
    client.get("/livez").is(200);
}

fn slow_clients(server: &mut dyn Server) {
    // After 20 read timeouts, which is 8 s, any connection is closed as idle.
    const BEFORE_IDLE: Duration = Duration::from_secs(7);
    // A body that pauses is answered and closed.
    let mut client = server.client();
    client.send(b"PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf").unwrap();
    let answer = client.answer(false).unwrap();
    answer.is_problem(408, "timeout");
    assert!(client.is_closed_within(BEFORE_IDLE));
    // A body that keeps moving at a decent pace is not, however long it takes.
    // A busy machine can make this thread pause, too: then it tries again.
    wait_until("a moving body is taken", || {
        let mut client = server.client();
        client.send(b"PUT /moving HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10240\r\n\r\n").unwrap();
        let is_sent = (0..10).all(|_| {
            thread::sleep(Duration::from_millis(100));
            client.send(&[b'x'; 1_024]).is_ok()
        });
        is_sent && client.answer(false).is_ok_and(|answer| answer.status == 201)
    });
    // One that only pretends to move is, also after a fast start: it would hold its memory for ever.
    for (path, at_first) in [("/dripping", 0), ("/prepaid", 100_000)] {
        let mut client = server.client();
        let head = format!("PUT {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n");
        client.send((head + &"x".repeat(at_first)).as_bytes()).unwrap();
        let started = Instant::now();
        while client.send(b"x").is_ok() {
            assert!(started.elapsed() < PATIENCE, "{path} goes on for ever");
            thread::sleep(Duration::from_millis(100));
        }
        client.answer(false).unwrap().is_problem(408, "timeout");
        server.client().get(path).is_problem(404, "not-found");
    }
    // A head that never ends.
    let mut client = server.client();
    client.send(b"GET /k HTTP/1.1\r\nHost: localhost\r\nX-Slow: ").unwrap();
    client.answer(false).unwrap().is_problem(408, "timeout");
    let mut client = server.client();
    client.send(b"PRI").unwrap();
    assert!(client.is_closed_within(BEFORE_IDLE));
    // An idle connection is neither.
    let mut client = server.client();
    ask(&mut client, "PUT", "/idle", &[], b"v").unwrap().is(201);
    thread::sleep(Duration::from_millis(1_500));
    client.get("/idle").is(200);
    server.client().get("/k").is_problem(404, "not-found");
}

fn timed_out(server: &mut dyn Server) -> u64 {
    let metrics = server.client().get("/metrics").is(200).json();
    metrics["network"]["connections_timed_out_total"].as_u64().unwrap()
}

/// Clients that ask for much and take nothing of it.
fn slow_readers(server: &mut dyn Server) {
    let value = vec![b'v'; 32 << 20];
    // A busy machine can make any client a slow one: then it tries again.
    wait_until("one who sends is served", || {
        ask(&mut server.client(), "PUT", "/large", &[], &value).is_ok_and(|answer| answer.status == 201)
    });
    let before = timed_out(server);
    let mut raw = server.client();
    raw.send(b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut json = server.client();
    json.send(b"GET /api/v1/kv/large HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    wait_until("both readers are timed out", || timed_out(server) >= before + 2);
    // An HTTP/2 client that opens no window blocks no socket, and is as slow.
    let addr = server.addr();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        use http_body_util::Full;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        let stream = tokio::net::TcpStream::connect(addr).await.unwrap();
        let (mut sender, conn) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(conn);
        let request = hyper::Request::get(format!("http://{addr}/large"));
        let answer =
            sender.send_request(request.body(Full::<bytes::Bytes>::default()).unwrap()).await.unwrap();
        assert_eq!(answer.status(), 200);
        let reset = async {
            while timed_out(server) < before + 3 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(PATIENCE, reset).await.expect("the stream is timed out");
        assert!(http_body_util::BodyExt::collect(answer).await.is_err(), "the stream is reset");
        let probe = hyper::Request::get(format!("http://{addr}/livez")).body(Full::default()).unwrap();
        assert_eq!(sender.send_request(probe).await.unwrap().status(), 200, "the connection goes on");
    });
    assert_eq!(timed_out(server), before + 3);
    let read =
        wait_for("one who reads is served", || ask(&mut server.client(), "GET", "/large", &[], b"").ok());
    assert!(read.is(200).body == value);
}

/// Heads that are too long get 431, those that may be needed do not.
fn heads_are_bounded(server: &mut dyn Server) {
    let bound = "%ff".repeat(1_024);
    let mut client = server.client();
    client.get(&format!("/api/v1/kv?prefix={bound}&start={bound}&end={bound}")).is(200);
    client.call("GET", "/livez", &[("Cookie", &"c".repeat(16 << 10))], b"").is(200);
    let mut many = String::from("GET /livez HTTP/1.1\r\nHost: localhost\r\n");
    (0..200).for_each(|n| many.push_str(&format!("X-{n}: v\r\n")));
    for head in [
        format!("GET /livez HTTP/1.1\r\nHost: localhost\r\nCookie: {}\r\n\r\n", "c".repeat(40 << 10)),
        format!("GET /livez HTTP/1.1\r\nHost: localhost\r\nCookie: {}", "c".repeat(300 << 10)),
        format!("GET /{} HTTP/1.1\r\nHost: localhost\r\n\r\n", "k".repeat(40 << 10)),
        format!("{many}\r\n"),
    ] {
        let mut client = server.client();
        let _ = client.send(head.as_bytes());
        client.answer(false).unwrap().is(431);
        assert!(client.is_closed_within(PATIENCE));
    }
    let addr = server.addr();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        use http_body_util::Full;
        use hyper_util::rt::{TokioExecutor, TokioIo};
        let stream = tokio::net::TcpStream::connect(addr).await.unwrap();
        let (mut sender, conn) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(conn);
        for (bytes, status) in [(16 << 10, 200), (40 << 10, 431)] {
            let request =
                hyper::Request::get(format!("http://{addr}/livez")).header("cookie", "c".repeat(bytes));
            let request = request.body(Full::<bytes::Bytes>::default()).unwrap();
            assert_eq!(sender.send_request(request).await.unwrap().status(), status, "{bytes}");
        }
    });
}

fn idle_connections(server: &mut dyn Server) {
    // Both ends may be in this process, and other tests run beside.
    let files = {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let limit = getrlimit(Resource::Nofile);
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
        getrlimit(Resource::Nofile).current.map_or(usize::MAX, |files| usize::try_from(files).unwrap())
    };
    let count = 8_000.min(files.saturating_sub(1_000) / 2);
    assert!(count >= 1_000, "{files} open files are too few for this test: raise the hard limit");
    let mut idle: Vec<Client> = (0..count).map(|_| server.client()).collect();
    for client in idle.iter_mut().step_by(100) {
        client.put("/k", "v").is(201);
    }
    let started = Instant::now();
    server.client().get("/k").is(200);
    // The server keeps them for ten minutes.
    assert!(started.elapsed() < PATIENCE, "idle connections are in nobody's way");
    let open =
        server.client().get("/metrics").is(200).json()["network"]["connections_open"].as_u64().unwrap();
    assert!(open as usize >= count, "{open}");
    idle.last_mut().unwrap().get("/k").is(200);
    drop(idle);
    let mut client = server.client();
    wait_until("closed connections are forgotten", || {
        client.get("/metrics").is(200).json()["network"]["connections_open"].as_u64().unwrap() <= 2
    });
}

fn too_many_connections(server: &mut dyn Server) {
    let mut open: Vec<Client> = (0..8).map(|_| server.client()).collect();
    for client in &mut open {
        client.get("/livez").is(200);
    }
    let mut over = server.client();
    let answer = over.answer(false).unwrap();
    answer.is_problem(503, "overloaded");
    assert!(answer.header("retry-after").is_some());
    open.truncate(4);
    wait_until("room comes back", || {
        let mut client = server.client();
        let _ = client.send(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
        client.answer(false).is_ok_and(|answer| answer.status == 200)
    });
}

fn too_many_requests(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/first", "v").is(201);
    // All are sent before one is waited for: slow writes, one after the other, would stay below the limit.
    let refused = wait_for("some are refused", || {
        let mut burst: Vec<Client> = (0..12).map(|_| server.client()).collect();
        for client in &mut burst {
            client.send(b"PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv").unwrap();
        }
        burst.iter_mut().map(|client| client.answer(false).unwrap()).find(|answer| answer.status == 429)
    });
    let problem = refused.is_problem(429, "rate-limited");
    assert!(problem["retry_after_ms"].as_u64().unwrap() <= 1_000);
    assert!(refused.header("retry-after").is_some());
    for _ in 0..20 {
        client.get("/livez").is(200);
        client.get("/ui/dashboard/main.js").is(200);
    }
    wait_until("the allowance comes back", || client.put("/later", "v").status != 429);
}

fn http2_with_prior_knowledge(server: &mut dyn Server) {
    let addr = server.addr();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        use http_body_util::{BodyExt, Full};
        use hyper_util::rt::{TokioExecutor, TokioIo};
        let stream = tokio::net::TcpStream::connect(addr).await.unwrap();
        let (mut sender, conn) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        tokio::spawn(conn);
        let body = Full::new(bytes::Bytes::from(vec![7; 1 << 20]));
        let request = hyper::Request::put(format!("http://{addr}/a//b")).body(body).unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), 201);
        let request = hyper::Request::get(format!("http://{addr}/a//b")).body(Full::default()).unwrap();
        let answer = sender.send_request(request).await.unwrap();
        assert_eq!(answer.into_body().collect().await.unwrap().to_bytes(), vec![7; 1 << 20]);
    });
    // An upload that its client resets, even "without an error", is not one that ended.
    for (path, length) in [("/cut", ""), ("/cut-short", "10")] {
        let mut client = server.client();
        client.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        client.send(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).unwrap();
        // HPACK literals without indexing: no table, no Huffman code.
        let mut headers = Vec::new();
        for (name, value) in [
            (":method", "PUT"),
            (":scheme", "http"),
            (":authority", "localhost"),
            (":path", path),
            ("content-length", length),
        ] {
            if !value.is_empty() {
                headers.extend([0, name.len() as u8]);
                headers.extend_from_slice(name.as_bytes());
                headers.push(value.len() as u8);
                headers.extend_from_slice(value.as_bytes());
            }
        }
        let frame = |kind: u8, flags: u8, payload: &[u8]| {
            [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1][..], payload].concat()
        };
        let (end_headers, no_error) = (4, [0; 4]);
        client.send(&frame(1, end_headers, &headers)).unwrap();
        client.send(&frame(0, 0, b"abc")).unwrap();
        client.send(&frame(3, 0, &no_error)).unwrap();
        // Answered in order on this connection, so the reset has been seen by then.
        client.send(&[0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]).unwrap();
        let mut seen = Vec::new();
        while !seen.windows(8).any(|w| w == [1, 2, 3, 4, 5, 6, 7, 8]) {
            let mut byte = [0];
            std::io::Read::read_exact(&mut client.stream, &mut byte).unwrap();
            seen.push(byte[0]);
        }
        server.client().get(path).is_problem(404, "not-found");
    }
    // Some cloud balancers send an empty frame in each upload. The connection used to end at the hundredth.
    let mut client = server.client();
    client.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    for stream in (1..300_u32).step_by(2) {
        let frame = |kind: u8, flags: u8, payload: &[u8]| {
            [&[0, 0, payload.len() as u8, kind, flags][..], &stream.to_be_bytes(), payload].concat()
        };
        let headers = b"\x02\x03PUT\x86\x01\x01x\x04\x07/padded";
        client
            .send(&[frame(1, 4, headers), frame(0, 0, b"abc"), frame(0, 0, b""), frame(0, 1, b"")].concat())
            .unwrap();
        let mut head = [0; 9];
        while head[3] != 1 {
            std::io::Read::read_exact(&mut client.stream, &mut head).expect("the connection stays open");
            let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
            std::io::Read::read_exact(&mut client.stream, &mut payload).unwrap();
        }
    }
    assert_eq!(server.client().get("/padded").is(200).body, b"abc");
}

fn stops_gracefully(server: &mut dyn Server) {
    let mut idle = server.client();
    idle.put("/k", "v").is(201);
    let never_used = server.client();
    // A request under way is finished.
    let mut busy = server.client();
    busy.send(b"PUT /late HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\nla").unwrap();
    thread::sleep(Duration::from_millis(100));
    let finish = thread::spawn(move || {
        thread::sleep(Duration::from_millis(500));
        busy.send(b"te").unwrap();
        busy.answer(false).unwrap().is(201);
    });
    assert!(server.stop(), "a clean stop");
    finish.join().unwrap();
    assert!(idle.is_closed_within(PATIENCE));
    drop(never_used);
    // A program that another test is starting has a copy of the fake's socket for a moment.
    wait_until("nobody listens", || std::net::TcpStream::connect(server.addr()).is_err());
}
