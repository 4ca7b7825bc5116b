//! What alert rules stand on: strict queries, and the last arrival of each stream.

use std::thread;

use support::process::Node;
use tempfile::TempDir;

use crate::access::{CLOSED, ROOT, call, configured, scribe_json};

fn start() -> (Node, TempDir) {
    let home = tempfile::tempdir().unwrap();
    (configured(home.path(), "security.auth.public = ['metrics']").with(&CLOSED).start_ready(), home)
}

fn key(node: &Node, grants: &str) -> String {
    scribe_json(node, &format!("access create alerts {grants}"))["key"].as_str().unwrap().to_owned()
}

#[test]
fn a_strict_query_of_a_forbidden_stream_is_refused_whether_or_not_the_stream_exists() {
    let (node, _home) = start();
    let key = key(&node, "read-only@app/");
    call(&node, ROOT, "POST", "/api/v1/events/there", "x").is(200);
    let ask = |route: &str, matcher: &str, strict: &str| {
        let selector =
            format!("%7Bstream{}%7D", matcher.replace('\'', "%22").replace('=', "%3D").replace('|', "%7C"));
        let query =
            if route.ends_with("query") { format!("count_over_time({selector}%5B1m%5D)") } else { selector };
        call(&node, &key, "GET", &format!("{route}?query={query}&strict={strict}"), "")
    };
    for route in ["/api/loki/api/v1/query", "/api/loki/api/v1/query_range", "/api/v1/records"] {
        let [existing, invented] = ["there", "other"].map(|name| {
            ask(route, &format!("='{name}'"), "false").is(200);
            String::from_utf8(ask(route, &format!("='{name}'"), "true").is(403).body)
                .unwrap()
                .replace(name, "NAME")
        });
        assert_eq!(existing, invented);
        ask(route, "=~'app|there'", "true").is(403);
        for allowed in ["='app'", "='stderr'", "=~'.*e'"] {
            ask(route, allowed, "true").is(200);
        }
        ask(route, "='app'", "yes").is(400);
    }
}

#[test]
fn the_metric_lists_every_stream_or_refuses_and_is_never_public() {
    let (node, _home) = start();
    let (monitor, path) = (key(&node, "monitor"), "/api/v1/metrics/streams");
    node.get("/metrics/prometheus").is(200);
    node.get(path).is(401);
    let append = |client: &mut support::client::Client, stream: &str| {
        client.call("POST", &format!("/api/v1/events/{stream}"), &[("X-API-Key", ROOT)], b"x").is(200);
    };
    thread::scope(|scope| {
        for part in 0..50 {
            let mut client = support::client::Client::connect(node.spec.http);
            scope.spawn(move || {
                (0..200).for_each(|at| append(&mut client, &format!("app-{}", 200 * part + at)))
            });
        }
    });
    let listed = |query: &str| {
        let text =
            String::from_utf8(call(&node, &monitor, "GET", &format!("{path}{query}"), "").is(200).body)
                .unwrap();
        Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned))
    };
    assert_eq!(listed("").len(), 10_000);
    call(&node, ROOT, "POST", "/api/v1/events/app", "x").is(200);
    call(&node, &monitor, "GET", path, "").is_problem(400, "malformed");
    assert_eq!(
        ["?prefix=app-", "?prefix=app-1", "?prefix=b"].map(|query| listed(query).len()),
        [10_000, 1_111, 0]
    );
    call(&node, &monitor, "GET", &format!("{path}?prefix=app/"), "").is(400);

    let page = call(&node, ROOT, "GET", "/api/v1/records?stream=app-9999", "").is(200).json();
    let ms = page["records"][0]["timestamp_ms"].as_u64().unwrap();
    let line = format!(
        "scribe_stream_last_event_timestamp_seconds{{stream=\"app-9999\"}} {}.{:03}",
        ms / 1_000,
        ms % 1_000
    );
    assert_eq!(listed("?prefix=app-9999"), [line]);
}
