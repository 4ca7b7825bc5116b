//! Limits of one client, and the pages that may call.

use support::{
    client::Client,
    wait::{wait_for, wait_until},
};

use crate::access::{CLOSED, ROOT, call, configured, me, write_config};

#[test]
fn the_eleventh_of_ten_requests_is_refused_whatever_it_claims_and_probes_never_are() {
    let home = tempfile::tempdir().unwrap();
    let limit = "[security.rate_limit]\nmax_requests = 100\nwindow_secs = 360000\nburst_size = 10\n";
    let node = configured(home.path(), limit).start_ready();
    for _ in 0..10 {
        node.get("/k").is(404);
    }
    let forwarded = || node.call("GET", "/k", &[("X-Forwarded-For", "192.0.2.1")], b"");
    let refused = forwarded();
    let wait_ms = refused.is_problem(429, "rate-limited")["retry_after_ms"].as_u64().unwrap();
    assert_eq!(refused.header("retry-after").unwrap(), wait_ms.div_ceil(1_000).to_string());
    assert_eq!(refused.header("ratelimit-policy"), Some("\"default\";q=100;w=360000"));
    assert!(refused.header("ratelimit").unwrap().contains(";r=0;"));
    node.get("/livez").is(200);
    node.wait_says("rate_limit_exceeded");

    write_config(home.path(), &format!("{limit}[network]\ntrusted_proxies = [\"127.0.0.1\"]"));
    node.hang_up();
    node.wait_says("reloaded");
    forwarded().is(404);
    assert_eq!(node.get("/k").status, 429, "a reload refills no allowance");
}

#[test]
fn a_limited_client_is_served_again() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), "[rate_limit]\nenabled = true\nmax_requests = 1\nwindow_secs = 1")
        .start_ready();
    let refused = wait_for("a refusal", || Some(node.get("/k")).filter(|answer| answer.status == 429));
    assert_eq!(refused.header("retry-after"), Some("1"));
    wait_until("it is served", || node.get("/k").status == 404);
}

#[test]
fn bytes_count_both_ways_and_the_large_request_itself_passes() {
    let home = tempfile::tempdir().unwrap();
    let limit = |bytes| format!("[security.rate_limit]\nmax_bytes = {bytes}\nwindow_secs = 86400");
    let node = configured(home.path(), &limit(10_000)).with(&CLOSED).start_ready();
    let written = call(&node, ROOT, "PUT", "/k", &"v".repeat(50_000)).is(201);
    assert_eq!(written.header("ratelimit-policy"), Some("\"bytes\";q=10000;qu=\"content-bytes\";w=86400"));
    me(&node, ROOT).is_problem(429, "rate-limited");
    write_config(home.path(), &limit(20_000));
    node.hang_up();
    node.wait_says("reloaded");
    assert_eq!(call(&node, ROOT, "GET", "/k", "").is(200).header("content-length"), Some("50000"));
    me(&node, ROOT).is_problem(429, "rate-limited");
}

#[test]
fn an_address_gets_another_connection_when_it_closes_one() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), "[security.rate_limit]\nmax_connections = 2").start_ready();
    let connect = || {
        wait_for("a connection", || {
            let mut client = Client::connect(node.spec.http);
            (client.get("/k").status == 404).then_some(client)
        })
    };
    let (first, _second) = (connect(), connect());
    assert_eq!(node.get("/k").is(429).header("retry-after"), Some("1"));
    drop(first);
    connect();
}

#[test]
fn only_listed_origins_get_preflights_and_may_write() {
    let home = tempfile::tempdir().unwrap();
    let origins = |origin| configured(home.path(), &format!("[security]\ncors_origins = [\"{origin}\"]"));
    for wrong in ["*", "app.example", "https://app.example/page", "https://*.example"] {
        assert_eq!(origins(wrong).start().wait_ended(), Some(2), "{wrong}");
    }
    let node = origins("https://App.example:443/").with(&CLOSED).start_ready();
    for (origin, statuses) in
        [("https://app.example", [204, 201, 401]), ("https://other.example", [401, 403, 403])]
    {
        let page = |method, header| {
            node.call(method, "/k", &[("Origin", origin), ("Sec-Fetch-Site", "cross-site"), header], b"")
        };
        let answers = [
            page("OPTIONS", ("Access-Control-Request-Method", "PUT")),
            page("PUT", ("X-API-Key", ROOT)),
            page("PUT", ("X-API-Key", "wrong")),
        ];
        for (answer, status) in answers.into_iter().zip(statuses) {
            assert_eq!(answer.header("access-control-allow-origin"), (statuses[0] == 204).then_some(origin));
            assert_eq!(answer.is(status).header("vary"), Some("origin"));
        }
    }
}
