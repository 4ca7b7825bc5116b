//! The real program as a process: what it answers while it starts, whose signals it outlives, who may read its log, and
//! how it ends.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader},
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use support::{Server, Setup, client::Client};
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(60);

/// A signal once had to wait until a replay of many gigabytes was done.
#[cfg(unix)]
#[test]
fn a_start_that_takes_long_can_be_stopped() {
    let home = tempfile::tempdir().unwrap();
    // A pipe that nobody writes to: the start waits for its first byte.
    let pipe = home.path().join("identity.json");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let mut node = Command::new(env!("CARGO_BIN_EXE_scribe-node"))
        .arg("--data-dir")
        .arg(home.path())
        .args(["--http-port", &port.to_string()])
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let deadline = Instant::now() + PATIENCE;
    while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(Instant::now() < deadline, "the node does not listen");
        thread::yield_now();
    }
    for (path, status) in [("/livez", 200), ("/readyz", 503)] {
        let answer = Client::connect(([127, 0, 0, 1], port).into()).get(path).is(status);
        // Its server makes room for another one soon, which no client is to notice while it sends.
        assert_eq!(answer.header("connection"), Some("close"));
    }
    assert!(Command::new("kill").args(["-TERM", &node.id().to_string()]).status().unwrap().success());
    let status = loop {
        if let Some(status) = node.try_wait().unwrap() {
            break status;
        }
        if Instant::now() > deadline {
            node.kill().unwrap();
            panic!("the node does not stop while it starts");
        }
        thread::yield_now();
    };
    assert!(status.success(), "{status}");
}

/// A node with its data in `home`, at a port of its own.
fn program(home: &Path) -> (Command, SocketAddr) {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let mut program = Command::new(env!("CARGO_BIN_EXE_scribe-node"));
    program.arg("--data-dir").arg(home).args(["--http-port", &port.to_string()]).stdin(Stdio::null());
    program.env("SCRIBE_NETWORK_RAFT_TCP_PORT", "0").env("SCRIBE_WAL_FILE_BYTES", "1MiB");
    (program, ([127, 0, 0, 1], port).into())
}

/// A running process; killed when dropped.
struct Running(Child, SocketAddr);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Running {
    fn start((mut program, addr): (Command, SocketAddr)) -> Self {
        Self(program.spawn().unwrap(), addr)
    }

    #[track_caller]
    fn wait_ready(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        while !self.is_ready() {
            assert!(self.0.try_wait().unwrap().is_none() && Instant::now() < deadline, "it serves nobody");
            thread::yield_now();
        }
    }

    fn is_ready(&self) -> bool {
        if std::net::TcpStream::connect(self.1).is_err() {
            return false;
        }
        // Its server makes room for another one soon.
        let mut client = Client::connect(self.1);
        let asked = client.send(b"GET /readyz HTTP/1.1\r\nHost: node\r\n\r\n");
        asked.and_then(|()| client.answer(false)).is_ok_and(|answer| answer.status == 200)
    }

    fn send(&self, signal: &str) {
        assert!(Command::new("kill").args([signal, &self.0.id().to_string()]).status().unwrap().success());
    }

    /// How it ends.
    #[track_caller]
    fn code(&mut self) -> Option<i32> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.0.try_wait().unwrap() {
                return status.code();
            }
            assert!(Instant::now() < deadline, "it does not end");
            thread::yield_now();
        }
    }
}

/// tracing-subscriber answers a failed write with a panic in whichever task has logged.
#[cfg(unix)]
#[test]
fn a_log_that_nobody_reads_costs_nothing() {
    let (mut dead, sleeping) = (None, std::io::pipe().unwrap());
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    dead.replace(reader);
    let logs: [(&str, Stdio); 3] = [
        ("a full disk", full.into()),
        ("a dead reader", writer.into()),
        ("a reader that sleeps", sleeping.1.into()),
    ];
    for (whose, log) in logs {
        let home = tempfile::tempdir().unwrap();
        let (mut program, addr) = program(home.path());
        // More than a pipe holds.
        program.args(["--log-level", "trace"]).stderr(log);
        let mut node = Running::start((program, addr));
        node.wait_ready();
        drop(dead.take());
        let mut client = Client::connect(addr);
        for n in 0..300 {
            client.put(&format!("/key-{n}"), "value").is(201);
        }
        let lost = client.get("/metrics").is(200).json()["log_lines_lost"].as_u64().unwrap();
        assert!(lost > 0 || whose == "a reader that sleeps", "{whose}: {lost}");
        node.send("-TERM");
        assert_eq!(node.code(), Some(0), "{whose}");
    }
    drop(sleeping.0);
}

/// Closed terminals, logrotate and `systemctl reload` send SIGHUP: a node once ended at once, in the middle of writes.
#[cfg(unix)]
#[test]
fn a_hang_up_ends_nothing_and_the_ready_line_passes_every_filter() {
    let home = tempfile::tempdir().unwrap();
    let (mut program, addr) = program(home.path());
    program.args(["--log-level", "somebody_else=info"]).stderr(Stdio::piped());
    let mut node = Running::start((program, addr));
    let mut log = BufReader::new(node.0.stderr.take().unwrap());
    let mut ready = String::new();
    log.read_line(&mut ready).unwrap();
    assert!(ready.contains("ready") && ready.contains(&addr.to_string()), "{ready}");
    for signal in ["-HUP", "-USR1", "-USR2"] {
        node.send(signal);
        Client::connect(addr).put("/key", signal).is(201);
    }
    node.send("-TERM");
    assert_eq!(node.code(), Some(0));
}

/// systemd starts what needs the ledger when it hears the first, and does not take a stop for a failure after the second.
#[cfg(unix)]
#[test]
fn a_service_manager_is_told_of_the_start_and_the_stop() {
    let home = tempfile::tempdir().unwrap();
    let socket = home.path().join("notify");
    let manager = std::os::unix::net::UnixDatagram::bind(&socket).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let hear = || {
        let mut message = [0; 64];
        let length = manager.recv(&mut message).unwrap();
        String::from_utf8(message[..length].to_vec()).unwrap()
    };
    let (mut program, addr) = program(&home.path().join("data"));
    program.env("NOTIFY_SOCKET", &socket);
    let mut node = Running::start((program, addr));
    assert_eq!(hear(), "READY=1");
    assert!(node.is_ready());
    node.send("-TERM");
    assert_eq!(hear(), "STOPPING=1");
    assert_eq!(node.code(), Some(0));
}

/// A node whose purger, accept loop or fetcher was gone once went on, and said that it was well.
#[cfg(unix)]
#[test]
fn a_panic_in_any_task_ends_the_process_with_its_name() {
    let log_of = |planted: Option<&str>| {
        let home = tempfile::tempdir().unwrap();
        let (mut program, addr) = program(home.path());
        program.args(["--log-level", "info,scribe_ledger::runtime=trace"]).stderr(Stdio::piped());
        planted.map(|task| program.env("PLANTED_PANIC", task));
        let mut node = Running::start((program, addr));
        let log = node.0.stderr.take().unwrap();
        let reader = thread::spawn(move || std::io::read_to_string(log).unwrap());
        if planted.is_none() {
            node.wait_ready();
            Client::connect(addr).put("/key", "value").is(201);
            node.send("-TERM");
        }
        (node.code(), reader.join().unwrap())
    };
    let (code, log) = log_of(None);
    assert_eq!(code, Some(0));
    let begun = log.lines().filter_map(|line| line.split_once("begins task=\"")?.1.strip_suffix('"'));
    let tasks: BTreeSet<String> = begun.map(String::from).collect();
    for known in [
        "batch",
        "prove",
        "seal",
        "index",
        "purge",
        "archive",
        "catch-up",
        "clients-accept",
        "members-accept",
    ] {
        assert!(tasks.contains(known), "{known} is not among {tasks:?}");
    }
    let tasks = parking_lot::Mutex::new(tasks);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while let Some(task) = { tasks.lock().pop_first() } {
                    let (code, log) = log_of(Some(&task));
                    assert_eq!(code, Some(4), "{task}: {log}");
                    let told = format!("scribe-node: the task {task} panicked: planted");
                    assert!(log.contains(&told), "{told}, not {log}");
                }
            });
        }
    });
}

/// The log once could not open its next file because clients had taken all descriptors, and the node ended.
#[cfg(unix)]
#[test]
fn clients_leave_the_log_its_descriptors() {
    let home = tempfile::tempdir().unwrap();
    let (program, addr) = program(home.path());
    let mut limited = Command::new("sh");
    limited
        .args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\""])
        .arg(program.get_program())
        .args(program.get_args());
    limited.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut node = Running::start((limited, addr));
    node.wait_ready();
    let mut client = Client::connect(addr);
    let crowd: Vec<_> = (0..300).map(|_| std::net::TcpStream::connect(addr).unwrap()).collect();
    // The last of them is told that there are too many, or nothing.
    let mut last = Client::connect(addr);
    assert!(last.answer(false).is_ok_and(|answer| answer.status == 503) || last.is_closed_within(PATIENCE));
    for n in 0..60 {
        // Each log file holds ten.
        client.put(&format!("/key-{n}"), vec![7; 100_000]).is(201);
    }
    drop(crowd);
    node.send("-TERM");
    assert_eq!(node.code(), Some(0));
}

/// A disk that failed under the index once brought hundreds of warnings a second, for ever.
#[cfg(unix)]
#[test]
fn an_index_that_cannot_be_written_holds_up_nobody_and_is_said_once() {
    let home = tempfile::tempdir().unwrap();
    // Where the index's directory would be.
    let in_its_place = home.path().join("index");
    std::fs::write(&in_its_place, "").unwrap();
    let (mut program, addr) = program(home.path());
    program.env("SCRIBE_STORAGE_SEGMENT_SIZE", "64KiB").stderr(Stdio::piped());
    let mut node = Running::start((program, addr));
    let log = node.0.stderr.take().unwrap();
    let reader = thread::spawn(move || std::io::read_to_string(log).unwrap());
    node.wait_ready();
    let mut client = Client::connect(addr);
    // More segments than may wait for an index that works.
    for n in 0..100 {
        client.put(&format!("/key-{n}"), vec![n; 70_000]).is(201);
    }
    let status = |client: &mut Client| client.get("/api/v1/status").is(200).json();
    let deadline = Instant::now() + PATIENCE;
    while status(&mut client)["records"]["sealed"].as_u64() < Some(99) {
        assert!(Instant::now() < deadline, "segments wait for the index: {}", status(&mut client));
    }
    assert!(status(&mut client)["index"]["error"].is_string());
    assert_eq!(client.get("/key-3").is(200).body, vec![3; 70_000]);
    std::fs::remove_file(&in_its_place).unwrap();
    while !status(&mut client)["index"]["error"].is_null() {
        assert!(Instant::now() < deadline, "the index is not tried again");
    }
    assert_eq!(client.get("/key-3").is(200).body, vec![3; 70_000]);
    node.send("-TERM");
    assert_eq!(node.code(), Some(0));
    let log = reader.join().unwrap();
    assert_eq!(log.matches("the index does not answer").count(), 1, "{log}");
}

/// Whoever reads a log may not be whoever may read the ledger.
#[test]
fn a_slow_request_is_told_with_its_steps_and_without_its_key() {
    let environment = vec![("SCRIBE_LOGGING_SLOW_REQUEST", "1us".to_owned())];
    let node = support::node::start(&Setup { environment, ..Setup::default() });
    node.client().put("/hidden%20name", "hidden value").is(201);
    let line = node.wait_next_line("a slow request");
    for part in [
        "\"method\":\"PUT\"",
        "\"route\":\"/{key}\"",
        "\"key_bytes\":11",
        "\"status\":201",
        "batch ",
        "replicate ",
    ] {
        assert!(line.contains(part), "{part} in {line}");
    }
    assert!(!line.contains("hidden"), "{line}");
    node.client().get("/api/v1/kv/hidden%20name").is(200);
    let line = node.wait_next_line("a slow request");
    assert!(line.contains("/api/v1/kv/{key}") && line.contains("rest "), "{line}");
}
