//! Under which host names a node without authentication answers, so that no web page reaches it by DNS rebinding.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use scribe_ledger::api::InProcess;
use support::{
    process::{self, Node, Spec, free_port},
    programs,
    wait::PATIENCE,
};
use tokio::net::TcpStream;

use crate::access::{CLOSED, ROOT, configured, write_config};

const UNKNOWN: &str = "elsewhere.example:8001";
const SETTING: &str = "security.allowed_hosts";

/// The statuses of a read and of a write under this name, first without `Origin` and then with the name's own.
fn statuses(node: &Node, host: &str) -> [u16; 4] {
    let origin = format!("http://{host}");
    let (of_program, of_page) = ([("Host", host)], [("Host", host), ("Origin", &origin)]);
    let read = |headers| node.call("GET", "/api/v1/events", headers, b"").status;
    let write = |headers| node.call("POST", "/api/v1/events/app", headers, b"line").status;
    [read(&of_program), write(&of_program), read(&of_page), write(&of_page)]
}

/// Whether a call by HTTP/2 under the unknown name is refused with the name of the setting.
async fn is_refused(node: &Node, method: &str, path: &str, origin: Option<&str>) -> bool {
    let socket = TokioIo::new(TcpStream::connect(node.spec.http).await.unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await.unwrap();
    tokio::spawn(connection);
    let mut request = Request::builder().method(method).uri(format!("http://{UNKNOWN}{path}"));
    let mut body = Bytes::from_static(if path.starts_with("/v3/") { b"{}" } else { b"" });
    if method == "POST" && path.split('/').nth(1).is_some_and(|service| service.contains('.')) {
        request = request.header("content-type", "application/grpc");
        body = Bytes::from_static(&[0; 5]);
    }
    // The same call in the other dialect has taken the lock already.
    if ["/lock", "/campaign"].iter().any(|end| path.to_lowercase().ends_with(end)) {
        request = request.header("grpc-timeout", "100m");
    }
    if let Some(origin) = origin {
        request = request.header("origin", origin);
    }
    let answer = sender.send_request(request.body(Full::new(body)).unwrap()).await.unwrap();
    match answer.headers().get("grpc-message") {
        Some(message) => message.to_str().unwrap().contains(SETTING),
        None if answer.status() != 403 => false,
        None if method == "HEAD" => true,
        None => String::from_utf8_lossy(&answer.collect().await.unwrap().to_bytes()).contains(SETTING),
    }
}

/// The calls that only read, by the last words of their paths. `Txn` is here because an empty one writes nothing.
const READS_BY_POST: &str = "read query query_range stats labels values series detected_fields Get Scan History Watch watch \
    Read ListStreams GetRecord Records Verify Checkpoint InclusionProof ConsistencyProof Segments Status status ListKeys Audit \
    Range range Txn txn LeaseTimeToLive timetolive LeaseLeases leases Leader leader Observe observe Alarm alarm HashKV hashkv \
    MemberList list";

/// Whether a route tells something of the ledger. Probes, the dashboard's files and handshakes of clients do not.
fn is_read(method: &str, route: &str) -> bool {
    let last = route.rsplit('/').next().unwrap();
    let is_harmless = ["/ui", "/api/v1/events/{stream}", "/grpc.", "/v3/auth/"]
        .iter()
        .any(|start| route.starts_with(start))
        || ["livez", "readyz", "health", "is-leader", "version", "openapi.json", "me"].contains(&last);
    !is_harmless
        && match method {
            "POST" => READS_BY_POST.split(' ').any(|word| word == last),
            _ => matches!(method, "GET" | "HEAD"),
        }
}

#[tokio::test]
async fn under_an_unknown_name_no_route_is_read_and_every_write_of_a_program_is_taken() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let (origin, mut wrong) = (format!("http://{UNKNOWN}"), Vec::new());
    for (method, route) in InProcess::routes() {
        let path = route.replace(['{', '*', '}'], "");
        if is_refused(&node, &method, &path, None).await != is_read(&method, route) {
            wrong.push(format!("{method} {route}"));
        }
        let is_probe = route.ends_with("/Check") || (method == "GET" && !is_read(&method, route));
        if !is_probe && !is_refused(&node, &method, &path, Some(&origin)).await {
            wrong.push(format!("{method} {route} of a page"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    let unknown = [("Host", UNKNOWN)];
    assert_eq!(node.call("GET", "/readyz?verbose", &unknown, b"").is(200).body, br#"{"status":"ok"}"#);
    let failing_swap = br#"{"compare":[{"key":"YQ==","target":"VERSION","version":9}],"success":[{"request_put":{"key":"YQ=="}}]}"#;
    node.call("POST", "/v3/kv/txn", &unknown, failing_swap).is(200);
    node.call("GET", "/k", &[("Host", UNKNOWN), ("X-Forwarded-Host", "localhost")], b"").is(403);
}

#[test]
fn on_loopback_reads_and_pages_need_a_known_name_until_there_is_authentication() {
    let (home, monitor) = (tempfile::tempdir().unwrap(), ([127, 0, 0, 1], free_port()).into());
    let network = format!("[network]\nadvertise_http_addr = 'db.example'\nmonitor_addr = '{monitor}'\n");
    let node = configured(home.path(), &network).start_ready();
    for host in ["localhost:1", "127.0.0.1:8001", "[::1]:8001", "192.0.2.1", "db.example:8001"] {
        assert_eq!(statuses(&node, host), [200; 4], "{host}");
    }
    assert_eq!(statuses(&node, UNKNOWN), [403, 200, 403, 403]);
    let at_monitor =
        |path| process::call(monitor, PATIENCE, "GET", path, &[("Host", UNKNOWN)], b"").unwrap().status;
    assert_eq!(["/metrics", "/readyz"].map(at_monitor), [403, 200]);

    let reload = |security: &str| {
        write_config(home.path(), &format!("{network}[security]\n{security}"));
        node.call("POST", "/api/v1/config/reload", &[], b"").is(200);
    };
    for listing in
        ["allowed_hosts = ['elsewhere.example']", "cors_origins = ['http://elsewhere.example:8001']"]
    {
        reload(listing);
        assert_eq!(statuses(&node, UNKNOWN), [200; 4], "{listing}");
    }
    reload(&format!("auth.enabled = true\nauth.api_keys = ['{}']", CLOSED[1].1));
    node.call("GET", "/api/v1/events", &[("Host", UNKNOWN), ("X-API-Key", ROOT)], b"").is(200);
}

#[test]
fn beyond_loopback_pages_need_a_known_name_and_reads_once_a_name_is_listed() {
    let home = tempfile::tempdir().unwrap();
    let mut spec = configured(home.path(), "");
    spec.http.set_ip([0, 0, 0, 0].into());
    let node = spec.start_ready();
    assert_eq!(statuses(&node, UNKNOWN), [200, 200, 403, 403]);
    write_config(home.path(), "security.allowed_hosts = ['ledger']");
    node.call("POST", "/api/v1/config/reload", &[], b"").is(200);
    assert_eq!(statuses(&node, UNKNOWN), [403, 200, 403, 403]);
    assert_eq!(statuses(&node, "ledger:8001"), [200; 4]);
}

#[test]
fn a_forwarder_on_loopback_shows_its_metrics_under_known_names_only() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let mut command = programs::scribe();
    command.env("SCRIBE_SERVER", node.url()).current_dir(home.path()).stderr(Stdio::piped());
    command.args(["forward", r#"{stream="app"}"#, "--state", "state", "--to", &node.url()]);
    let mut forwarder = command.args(["--monitor-addr", "127.0.0.1:0"]).spawn().unwrap();
    let mut lines = BufReader::new(forwarder.stderr.take().unwrap()).lines().map(Result::unwrap);
    let address =
        lines.find_map(|line| line.split_once("metrics at http://")?.1.split('/').next()?.parse().ok());
    let status = |host| process::call(address?, PATIENCE, "GET", "/metrics", &[("Host", host)], b"").ok();
    let statuses = ["localhost", UNKNOWN].map(|host| status(host).map(|answer| answer.status));
    forwarder.kill().unwrap();
    forwarder.wait().unwrap();
    assert_eq!(statuses, [Some(200), Some(403)]);
}
