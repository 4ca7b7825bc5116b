//! The real program as a process: what it answers while it starts, whose signals it outlives, who may read its log, and
//! how it ends.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Stdio},
    thread,
};

use support::{
    Server, Setup,
    client::Client,
    process::Spec,
    wait::{PATIENCE, wait_until},
};

/// A signal once had to wait until a replay of many gigabytes was done.
#[cfg(unix)]
#[test]
fn a_start_that_takes_long_can_be_stopped() {
    let home = tempfile::tempdir().unwrap();
    // A pipe that nobody writes to: the start waits for its first byte.
    let pipe = home.path().join("identity.json");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let node = spec(home.path()).start();
    wait_until("the node listens", || std::net::TcpStream::connect(node.addr()).is_ok());
    for (path, status) in [("/livez", 200), ("/readyz", 503)] {
        let answer = node.client().get(path).is(status);
        // Its server makes room for another one soon, which no client is to notice while it sends.
        assert_eq!(answer.header("connection"), Some("close"));
    }
    node.stop();
}

/// A node with its data in `home`, at ports of its own.
fn spec(home: &Path) -> Spec {
    Spec::alone(home).with(&[("NETWORK_RAFT_TCP_PORT", "0"), ("WAL_FILE_BYTES", "1MiB")])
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
        // More than a pipe holds.
        let node = spec(home.path()).flags(&["--log-level", "trace"]).start_logging_to(log);
        node.wait_ready();
        drop(dead.take());
        let mut client = node.client();
        for n in 0..300 {
            client.put(&format!("/key-{n}"), "value").is(201);
        }
        let lost = client.get("/metrics").is(200).json()["log_lines_lost"].as_u64().unwrap();
        assert!(lost > 0 || whose == "a reader that sleeps", "{whose}: {lost}");
        node.terminate();
        assert_eq!(node.wait_ended(), Some(0), "{whose}");
    }
    drop(sleeping.0);
}

/// Closed terminals, logrotate and `systemctl reload` send SIGHUP: a node once ended at once, in the middle of writes.
#[cfg(unix)]
#[test]
fn a_hang_up_ends_nothing_and_the_ready_line_passes_every_filter() {
    let home = tempfile::tempdir().unwrap();
    let node = spec(home.path()).flags(&["--log-level", "somebody_else=info"]).start();
    let ready = node.wait_next_line("");
    assert!(ready.contains("ready") && ready.contains(&node.addr().to_string()), "{ready}");
    for signal in ["HUP", "USR1", "USR2"] {
        node.signal(signal);
        node.client().put("/key", signal).is(201);
    }
    node.terminate();
    assert_eq!(node.wait_ended(), Some(0));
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
    let node = spec(&home.path().join("data"))
        .with_environment(&[("NOTIFY_SOCKET", socket.to_str().unwrap())])
        .start();
    assert_eq!(hear(), "READY=1");
    node.get("/readyz").is(200);
    node.terminate();
    assert_eq!(hear(), "STOPPING=1");
    assert_eq!(node.wait_ended(), Some(0));
}

/// A rolling restart stops the next member when it hears `READY=1`.
#[cfg(unix)]
#[test]
fn a_member_without_a_quorum_is_not_reported_as_ready() {
    let mut trio = support::trio::Trio::start(&[]);
    trio.nodes.iter_mut().for_each(support::process::Node::kill);
    let home = tempfile::tempdir().unwrap();
    let socket = home.path().join("notify");
    let manager = std::os::unix::net::UnixDatagram::bind(&socket).unwrap();
    manager.set_nonblocking(true).unwrap();
    let variables = [("NOTIFY_SOCKET", socket.to_str().unwrap())];
    let alone = trio.nodes[0].spec.clone().with_environment(&variables).start();
    alone.wait_says("delaying readiness notification");
    alone.get("/readyz").is(503);
    let mut message = [0; 64];
    assert!(manager.recv(&mut message).is_err());
    let _second = trio.nodes[1].spec.start();
    wait_until("the service manager is told", || manager.recv(&mut message).is_ok());
    assert!(message.starts_with(b"READY=1"));
}

/// A node whose purger, accept loop or fetcher was gone once went on, and said that it was well.
#[cfg(unix)]
#[test]
fn a_panic_in_any_task_ends_the_process_with_its_name() {
    let log_of = |planted: Option<&str>| {
        let home = tempfile::tempdir().unwrap();
        let node = spec(home.path())
            .flags(&["--log-level", "info,scribe_ledger::runtime=trace"])
            .with_environment(planted.map(|task| ("PLANTED_PANIC", task)).as_slice())
            .start();
        if planted.is_none() {
            node.wait_ready();
            node.client().put("/key", "value").is(201);
            node.terminate();
        }
        (node.wait_ended(), node.said())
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
    let node = Spec { ulimit: Some("-n 256".into()), ..spec(home.path()) }.start_ready();
    let mut client = node.client();
    client.put("/first", "v").is(201);
    let crowd: Vec<_> = (0..300).map(|_| std::net::TcpStream::connect(node.addr()).unwrap()).collect();
    // The silent ones make way for a new client.
    node.client().put("/last", "v").is(201);
    for n in 0..60 {
        // Each log file holds ten.
        client.put(&format!("/key-{n}"), vec![7; 100_000]).is(201);
    }
    drop(crowd);
    node.terminate();
    assert_eq!(node.wait_ended(), Some(0));
}

/// Each segment once kept a descriptor, and a node that had run out of them could not start again.
#[cfg(unix)]
#[test]
fn a_ledger_has_more_segments_than_its_node_has_descriptors() {
    const SEGMENTS: u64 = 300;
    let home = tempfile::tempdir().unwrap();
    let spec = spec(home.path()).with(&[("STORAGE_SEGMENT_SIZE", "64KiB")]);
    let mut node = Spec { ulimit: Some("-n 256".into()), ..spec }.start_ready();
    let mut client = node.client();
    for n in 0..SEGMENTS {
        client.put(&format!("/key-{n}"), vec![n as u8; 70_000]).is(201);
    }
    wait_until("all are sealed", || node.status().unwrap()["records"]["sealed"] == SEGMENTS);
    node.kill();
    node.restart();
    let mut client = node.client();
    for n in (0..SEGMENTS).chain([0]) {
        assert_eq!(client.get(&format!("/key-{n}")).is(200).body, vec![n as u8; 70_000]);
    }
    node.stop();
}

/// A disk that failed under the index once brought hundreds of warnings a second, for ever.
#[cfg(unix)]
#[test]
fn an_index_that_cannot_be_written_holds_up_nobody_and_is_said_once() {
    let home = tempfile::tempdir().unwrap();
    // Where the index's directory would be.
    let in_its_place = home.path().join("index");
    std::fs::write(&in_its_place, "").unwrap();
    let node = spec(home.path()).with(&[("STORAGE_SEGMENT_SIZE", "64KiB")]).start_ready();
    let mut client = node.client();
    // More segments than may wait for an index that works.
    for n in 0..100 {
        client.put(&format!("/key-{n}"), vec![n; 70_000]).is(201);
    }
    let status = |client: &mut Client| client.get("/api/v1/status").is(200).json();
    wait_until("segments do not wait for the index", || {
        status(&mut client)["records"]["sealed"].as_u64() >= Some(99)
    });
    assert!(status(&mut client)["index"]["error"].is_string());
    assert_eq!(client.get("/key-3").is(200).body, vec![3; 70_000]);
    std::fs::remove_file(&in_its_place).unwrap();
    wait_until("the index is tried again", || status(&mut client)["index"]["error"].is_null());
    assert_eq!(client.get("/key-3").is(200).body, vec![3; 70_000]);
    node.terminate();
    assert_eq!(node.wait_ended(), Some(0));
    let log = node.said();
    assert_eq!(log.matches("index lookup failed").count(), 1, "{log}");
}

/// Whoever reads a log may not be whoever may read the ledger.
#[test]
fn a_slow_request_is_told_with_its_steps_and_without_its_key() {
    let environment = vec![("SCRIBE_LOGGING_SLOW_REQUEST", "1us".to_owned())];
    let node = support::node::start(&Setup { environment, ..Setup::default() });
    node.client().put("/hidden%20name", "hidden value").is(201);
    let line = node.wait_next_line("slow request");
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
    let line = node.wait_next_line("slow request");
    assert!(line.contains("/api/v1/kv/{key}") && line.contains("rest "), "{line}");
}
