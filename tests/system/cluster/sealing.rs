//! Segments that end because somebody asks, at any member: all cut the same, and a backup has all that was answered.

use std::path::Path;

use serde_json::Value;
use support::{
    process::{Node, Spec},
    programs,
    trio::Trio,
    wait::wait_for,
};

fn scribe(node: &Node, arguments: &[&str]) -> (Option<i32>, Value, String) {
    let url = format!("http://{}", node.spec.http);
    let mut command = programs::scribe();
    let output = command.args(["--server", &url, "--format", "json"]).args(arguments).output().unwrap();
    let document = serde_json::from_slice(&output.stdout).unwrap_or_default();
    (output.status.code(), document, String::from_utf8(output.stderr).unwrap())
}

fn backup(node: &Node, to: &Path, more: &[&str]) -> (Option<i32>, Value, String) {
    scribe(node, &[&["backup", "--to", to.to_str().unwrap()], more].concat())
}

#[test]
fn every_member_ends_a_segment_on_request_and_all_cut_the_same() {
    let mut trio = Trio::start(&[]);
    let (leads, [asked, other]) = (trio.leader(), trio.followers());
    let copy = trio.home.path().join("copy");
    for round in 1..=3 {
        trio.nodes[leads].put(&format!("key{round}"), "value");
        // A follower is asked, which may not have heard of the record yet.
        let answer = trio.nodes[asked].call("POST", "/api/v1/seal", &[], b"").is(200).json();
        assert_eq!(answer["sealed"], round, "{answer}");
    }
    let again = trio.nodes[asked].call("POST", "/api/v1/seal", &[], b"").is(200).json();
    assert_eq!(again["sealed"], 3, "an empty segment does not end");
    trio.nodes[asked].call("POST", "/api/v1/seal", &[], b"{").is(400);
    let digests = |node: &Node| {
        let rows = node.get("/api/v1/segments").is(200).json();
        let rows = rows.as_array().unwrap().iter().map(|row| row["digest"].as_str().unwrap().to_owned());
        Some(rows.collect::<Vec<_>>()).filter(|rows| rows.len() == 3)
    };
    let first = wait_for("the leader has them", || digests(&trio.nodes[leads]));
    for at in [asked, other] {
        assert_eq!(wait_for("the followers have them", || digests(&trio.nodes[at])), first);
    }

    trio.nodes[leads].put("key4", "value");
    let (code, told, said) = backup(&trio.nodes[other], &copy, &["--no-seal"]);
    assert_eq!((code, &told["records"]), (Some(0), &3.into()), "{told} {said}");
    let (code, told, said) = backup(&trio.nodes[other], &copy, &[]);
    assert_eq!((code, &told["records"]), (Some(0), &4.into()), "{told} {said}");

    // Without a quorum no segment ends: what is sealed is copied, and what is not is said.
    trio.nodes[leads].put("key5", "value");
    trio.nodes[leads].kill();
    trio.nodes[other].kill();
    let (code, told, said) = backup(&trio.nodes[asked], &trio.home.path().join("less"), &[]);
    assert_eq!((code, &told["records"]), (Some(3), &4.into()), "{told} {said}");
    assert!(said.contains("may lack the latest writes"), "{said}");
}

#[test]
fn the_command_line_tells_scripts_what_became_of_it() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    assert_eq!(scribe(&node, &["put", "key", "value"]).0, Some(0));
    for (arguments, code, kind) in [
        (&["get", "missing"][..], 1, "not-found"),
        (&["put", "key", "other", "--if-absent"], 1, "precondition-failed"),
        (&["get", "key", "--at", "99"], 2, "malformed"),
        (&["get", ""], 2, "wrong-use"),
    ] {
        let (told, _, said) = scribe(&node, arguments);
        let problem: Value = serde_json::from_str(&said).unwrap();
        assert_eq!((told, &problem["type"]), (Some(code), &kind.into()), "{arguments:?}: {said}");
        assert_eq!(problem["exit_code"], code);
    }
    node.pause();
    let (told, _, said) = scribe(&node, &["get", "key", "--timeout", "0.3"]);
    assert!(told == Some(4) && !said.contains("may or may not"), "{said}");
    let (told, _, said) = scribe(&node, &["put", "key", "value", "--timeout", "0.3"]);
    assert!(told == Some(4) && said.contains("may or may not"), "{said}");
    node.go_on();
}
