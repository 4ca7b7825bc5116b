//! Events against the real binary.

mod backfill;
mod busy;
mod numbered;
mod protocols;
mod quirks;
mod reads;
mod retries;
mod senders;
mod stored;
mod wrapped;

use serde_json::Value;
use support::{
    Server,
    process::{Node, Spec},
};
use tempfile::TempDir;

const STREAM: &str = "/api/v1/events/s";

/// A single node, and the directory that has to outlive it.
fn start(settings: &[(&str, &str)]) -> (TempDir, Node) {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(settings).start_ready();
    (home, node)
}

#[track_caller]
fn lines(node: &Node, query: &str) -> Vec<Value> {
    let body = node.get(&format!("/api/v1/records?format=ndjson&{query}")).is(200).body;
    str::from_utf8(&body).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The events of the stream `s`, as text.
fn values(node: &Node) -> Vec<String> {
    lines(node, "stream=s").iter().map(|line| line["value"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_form_upload_is_refused() {
    let (_home, node) = start(&[]);
    let form = [("Content-Type", "multipart/form-data; boundary=x")];
    let refused = node.client().call("POST", STREAM, &form, b"--x\r\n\r\n{}\r\n--x--\r\n");
    refused.is_problem(415, "unsupported-media-type");
    // What `curl --data-binary` sends is no such form.
    node.client()
        .call("POST", STREAM, &[("Content-Type", "application/x-www-form-urlencoded")], b"{}")
        .is(200);
    assert_eq!(values(&node), ["{}"]);
}
