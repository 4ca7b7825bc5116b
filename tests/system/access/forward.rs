//! When `scribe forward` has to stop, so that its position passes no event. The journey has its faults and its oracle.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::TcpListener,
    path::Path,
    process::{Command, Stdio},
    sync::Arc,
};

use parking_lot::Mutex;
use support::{
    process::Node,
    programs::{self, exits_with},
    wait::{wait_for, wait_until},
};

use crate::access::{ROOT, Service, call, configured, write_config};

const KEY: &str = "the-long-key-of-the-forwarder";

fn settings(grants: &str) -> String {
    format!("[security.auth]\nenabled = true\napi_keys = ['root:admin:{ROOT}', 'siem:{grants}:{KEY}']")
}

fn receiver() -> (Service, Arc<Mutex<String>>) {
    let received = Arc::<Mutex<String>>::default();
    let bodies = Arc::clone(&received);
    let accept = move |_: &str, path: &str, body: String| match path {
        "/in" => {
            *bodies.lock() += &body;
            (204, String::new())
        }
        _ => (404, path.to_owned()),
    };
    (Service::start(accept), received)
}

fn forward(node: &Node, home: &Path, to: &str) -> Command {
    let mut command = programs::scribe();
    command.envs([("SCRIBE_API_KEY", KEY), ("SCRIBE_SERVER", &node.url())]).current_dir(home);
    command.args(["forward", r#"{stream="app"}"#, "--state", "siem.state", "--to", to]);
    command
}

#[test]
fn a_grant_that_is_removed_stops_the_forwarder_before_the_events_that_it_cannot_read() {
    let (home, (siem, received)) = (tempfile::tempdir().unwrap(), receiver());
    let node = configured(home.path(), &settings("read-only@app/")).start_ready();
    let grant = |grants| {
        write_config(home.path(), &settings(grants));
        call(&node, ROOT, "POST", "/api/v1/config/reload", "").is(200);
    };
    let mut command = forward(&node, home.path(), &format!("{}/in", siem.url));
    let mut running = command.spawn().unwrap();
    call(&node, ROOT, "POST", "/api/v1/events/app", "first").is(200);
    wait_until("the event is forwarded", || received.lock().contains("first"));
    grant("read-only@other/");
    call(&node, ROOT, "POST", "/api/v1/events/app", "second").is(200);
    assert_eq!(wait_for("the forwarder exits", || running.try_wait().unwrap()).code(), Some(5));
    grant("read-only@app/");
    exits_with(&command.arg("--once").output().unwrap(), 0);
    assert_eq!(["first", "second"].map(|line| received.lock().matches(line).count()), [1, 1]);
}

#[test]
fn once_fails_when_it_is_stopped_before_the_end() {
    let (home, (siem, received)) = (tempfile::tempdir().unwrap(), receiver());
    let node = configured(home.path(), &settings("read-only@app/")).start_ready();
    let once = |path: &str| {
        let mut command = forward(&node, home.path(), &format!("{}{path}", siem.url));
        command.arg("--once").spawn().unwrap()
    };
    call(&node, ROOT, "POST", "/api/v1/events/app", "event").is(200);
    let mut waiting = once("/nowhere");
    wait_until("the first position is saved", || home.path().join("siem.state").exists());
    programs::signal(waiting.id(), "TERM");
    assert_eq!(waiting.wait().unwrap().code(), Some(3));
    assert_eq!(once("/in").wait().unwrap().code(), Some(0));
    assert_eq!(received.lock().lines().count(), 1);
}

#[test]
fn once_fails_when_the_receiver_refuses_an_event_by_its_status_or_in_a_200() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), &settings("read-only@app/")).start_ready();
    for event in ["first", "poison", "last"] {
        call(&node, ROOT, "POST", "/api/v1/events/app", event).is(200);
    }
    let siem = Service::start(|_: &str, path: &str, body: String| match (path, body.contains("poison")) {
        ("/status", true) => (400, String::new()),
        ("/body", true) | ("/all", _) => (200, r#"{"took":1,"errors":true,"items":[]}"#.to_owned()),
        _ => (200, r#"{"errors":false}"#.to_owned()),
    });
    let refused = "forwarded 2 events; the receiver refused 1 event";
    let runs = [("/status", refused), ("/body", refused), ("/all", "errors for every request")].map(
        |(path, says)| {
            let home = tempfile::tempdir().unwrap();
            let mut command = forward(&node, home.path(), &format!("{}{path}", siem.url));
            (
                command.args(["--once", "--timeout", "3600"]).stderr(Stdio::piped()).spawn().unwrap(),
                says,
                home,
            )
        },
    );
    for (run, says, _home) in runs {
        let said = exits_with(&run.wait_with_output().unwrap(), 1);
        assert!(said.contains(says), "{said}");
    }
}

#[test]
fn a_sign_in_page_does_not_move_the_position() {
    let (home, (siem, received)) = (tempfile::tempdir().unwrap(), receiver());
    let node = configured(home.path(), &settings("read-only@app/")).start_ready();
    let page = Service::start(|_: &str, _: &str, _: String| (200, "<!DOCTYPE html>Sign in".to_owned()));
    let once = |to: &str, options: &[&str], code| {
        exits_with(&forward(&node, home.path(), to).arg("--once").args(options).output().unwrap(), code)
    };
    call(&node, ROOT, "POST", "/api/v1/events/app", "first").is(200);
    once(&page.url, &["--timeout", "2"], 4);
    once(&format!("{}/in", siem.url), &[], 0);
    assert_eq!(received.lock().lines().count(), 1);

    call(&node, ROOT, "POST", "/api/v1/events/app", "second").is(200);
    fs::write(home.path().join("headers"), "Accept: text/html").unwrap();
    let said = once(&page.url, &["--header-file", "headers"], 0);
    assert!(said.contains("forwarded 1 event"), "{said}");
}

#[test]
fn a_second_signal_stops_the_forwarder_while_the_receiver_holds_a_request() {
    let (home, (siem, received)) = (tempfile::tempdir().unwrap(), receiver());
    let node = configured(home.path(), &settings("read-only@app/")).start_ready();
    call(&node, ROOT, "POST", "/api/v1/events/app", "event").is(200);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = forward(&node, home.path(), &format!("http://{}", silent.local_addr().unwrap()));
    let mut waiting = command.args(["--once", "--timeout", "3600"]).stderr(Stdio::piped()).spawn().unwrap();
    let (_held, mut said) =
        (silent.accept().unwrap(), BufReader::new(waiting.stderr.take().unwrap()).lines());
    programs::signal(waiting.id(), "TERM");
    assert!(said.any(|line| line.unwrap().contains("a second signal")));
    programs::signal(waiting.id(), "INT");
    assert_eq!(wait_for("the forwarder exits", || waiting.try_wait().unwrap()).code(), Some(3));
    exits_with(&forward(&node, home.path(), &format!("{}/in", siem.url)).arg("--once").output().unwrap(), 0);
    assert_eq!(received.lock().lines().count(), 1);
}

/// A rollback keeps the cluster's id, so the forwarder used to go on at its old position.
#[test]
fn a_rollback_stops_the_forwarder_and_its_advice_skips_nothing() {
    let (home, (siem, received)) = (tempfile::tempdir().unwrap(), receiver());
    let mut node = configured(home.path(), &settings("read-only@app/")).start_ready();
    let (to, snapshot) = (format!("{}/in", siem.url), home.path().join("snapshot"));
    let once = |node: &Node, flags: &[&str], code| {
        exits_with(&forward(node, home.path(), &to).arg("--once").args(flags).output().unwrap(), code)
    };
    call(&node, ROOT, "POST", "/api/v1/events/app", "kept").is(200);
    node.stop();
    assert!(Command::new("cp").arg("-a").arg(&node.spec.dir).arg(&snapshot).status().unwrap().success());
    node.restart();
    call(&node, ROOT, "POST", "/api/v1/events/app", "lost\nlost").is(200);
    once(&node, &[], 0);
    node.stop();
    fs::remove_dir_all(&node.spec.dir).unwrap();
    fs::rename(snapshot, &node.spec.dir).unwrap();
    node.restart();
    call(&node, ROOT, "POST", "/api/v1/events/app", &"fresh\n".repeat(20)).is(200);
    let said = once(&node, &[], 2);
    let since = said.split_once("new --state file with --since ").expect(&said).1.split_once('.').unwrap().0;
    fs::remove_file(home.path().join("siem.state")).unwrap();
    once(&node, &["--since", since], 0);
    assert_eq!(received.lock().matches("fresh").count(), 20);
}

#[test]
fn a_state_serves_one_cluster_and_waits_for_a_receiver_that_fails() {
    let (homes, (siem, received)) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), receiver());
    let [first, second] =
        homes.each_ref().map(|home| configured(home.path(), &settings("read-only@app/")).start_ready());
    let once = |node: &Node, path: &str, flags: &[&str], code| {
        let output = forward(node, homes[0].path(), &format!("{}{path}", siem.url))
            .arg("--once")
            .args(flags)
            .output()
            .unwrap();
        exits_with(&output, code);
        String::from_utf8(output.stderr).unwrap()
    };
    call(&first, ROOT, "POST", "/api/v1/events/app", "event").is(200);
    assert!(!once(&first, "/hunter2?key=hunter2", &["--timeout", "1"], 4).contains("hunter2"));
    once(&first, "/in", &[], 0);
    assert_eq!(received.lock().lines().count(), 1);
    let mut mistyped = programs::scribe();
    mistyped.envs([("SCRIBE_API_KEY", KEY), ("SCRIBE_SERVER", &first.url())]).current_dir(homes[0].path());
    mistyped.args(["forward", r#"{stream=~"ap-*"}"#, "--state", "siem.state", "--once", "--to", &siem.url]);
    let warnings = String::from_utf8(mistyped.output().unwrap().stderr).unwrap();
    assert!(
        warnings.contains("query has changed") && warnings.contains("selects no readable stream"),
        "{warnings}"
    );
    assert!(once(&second, "/in", &[], 2).contains("--since"));
    let refused = call(&second, KEY, "GET", "/api/v1/records?stream=app&from=99", "").is(400);
    assert!(refused.header("scribe-cluster-id").is_some());
}
