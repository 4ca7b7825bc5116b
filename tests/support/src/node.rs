//! A real node on its own, started as a [`Setup`] says. No request is sent to it before the test's first.

use std::{net::SocketAddr, path::Path};

use serde_json::Value;

pub use crate::process::Node;
use crate::{Server, Setup, client::Client, process::Spec, wait::wait_for};

/// Starts a node on a directory of its own and waits for its "ready".
pub fn start(setup: &Setup) -> Node {
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_in(dir.path(), setup);
    node.home = Some(dir);
    node
}

/// Starts a node on this directory and waits for its "ready".
pub fn start_in(dir: &Path, setup: &Setup) -> Node {
    let mut spec = Spec::alone(dir).flags(&["--log-format", "json"]);
    spec.http.set_port(0);
    spec.ulimit = setup.locked_kib_max.map(|kib| format!("-l {kib}"));
    for (name, value) in [
        ("LIMITS_READ_TIMEOUT", setup.read_timeout.map(|time| format!("{}ms", time.as_millis()))),
        ("LIMITS_SHUTDOWN_TIMEOUT", setup.shutdown_timeout.map(|time| format!("{}ms", time.as_millis()))),
        ("LIMITS_MAX_BATCH_REQUEST_BYTES", setup.max_batch_request_bytes.map(|n| n.to_string())),
        ("LIMITS_MAX_CONNECTIONS", setup.max_connections.map(|n| n.to_string())),
        (
            "LIMITS_MAX_REQUESTS_PER_CLIENT_PER_SEC",
            setup.max_requests_per_client_per_sec.map(|n| n.to_string()),
        ),
        ("STORAGE_SEGMENT_SIZE", setup.segment_size.map(String::from)),
        ("WAL_IO", setup.wal_io.map(String::from)),
    ] {
        if let Some(value) = value {
            spec = spec.with(&[(name, &value)]);
        }
    }
    for (name, value) in &setup.environment {
        spec = spec.with_environment(&[(name, value)]);
    }
    if setup.adopt_embedded {
        spec = spec.flags(&["--adopt-embedded"]);
    }
    let mut node = spec.start();
    node.spec.http = node.ready_field("http_addr").parse().unwrap();
    node
}

impl Server for Node {
    fn addr(&self) -> SocketAddr {
        self.spec.http
    }

    fn stop(&mut self) -> bool {
        self.terminate();
        self.wait_ended() == Some(0)
    }
}

fn segments(client: &mut Client) -> Vec<Value> {
    client.get("/api/v1/segments").is(200).json().as_array().unwrap().clone()
}

/// Waits until the node has sealed so many segments.
pub fn wait_for_segments(client: &mut Client, count: usize) -> Vec<Value> {
    wait_for(&format!("{count} segments"), || Some(segments(client)).filter(|all| all.len() >= count))
}
