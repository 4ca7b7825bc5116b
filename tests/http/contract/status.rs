//! What a server says about itself: health, metrics, members, the dashboard.

use scribe_ledger::wire::NDJSON;
use serde_json::json;
use support::Server;

contract! {
    dashboard;
    status_and_health;
    metrics;
    refused_requests_are_counted;
    cluster_of_one;
    not_built_yet;
}

fn dashboard(server: &mut dyn Server) {
    let mut client = server.client();
    for path in ["/ui", "/ui/"] {
        let page = client.get(path).is(200);
        assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
        assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none'; "));
        assert!(page.body.starts_with(b"<!doctype html>"));
    }
    let script = client.get("/ui/src/verifying.js").is(200);
    assert_eq!(script.header("content-type"), Some("text/javascript; charset=utf-8"));
    let tag = [("If-None-Match", script.header("etag").unwrap())];
    assert!(client.call("GET", "/ui/src/verifying.js", &tag, b"").is(304).body.is_empty());
    for path in ["/ui/nothing.js", "/ui/../Cargo.toml", "/ui/dashboard/"] {
        client.get(path).is_problem(404, "no-such-route");
    }
    // Keys of this name are where all reserved ones are.
    let problem = client.put("/ui/x", "v").is_problem(405, "method-not-allowed");
    assert!(problem["detail"].as_str().unwrap().contains("/api/v1/kv/"), "{problem}");
    let hour = client.get("/api/v1/metrics/hour").is(200).json();
    assert_eq!(hour["every_ms"], 10_000);
    assert!(hour["records"].is_array() && hour["writes"]["us_p99"].is_array(), "{hour}");
}

fn status_and_health(server: &mut dyn Server) {
    let mut client = server.client();
    for path in ["/health", "/api/v1/health"] {
        assert_eq!(client.get(path).is(200).body, b"{\"status\":\"ok\"}");
    }
    for path in ["/livez", "/readyz", "/readyz?verbose"] {
        client.get(path).is(200);
    }
    client.put("/k", "v").is(201);
    let status = client.get("/api/v1/status").is(200).json();
    for pointer in [
        "/node_id",
        "/cluster_id",
        "/role",
        "/leader_id",
        "/term",
        "/log/proposed",
        "/log/committed",
        "/log/applied",
        "/records/applied",
        "/records/proven",
        "/records/sealed",
        "/records/archived",
        "/tree/size",
        "/tree/root",
        "/writes/accepted",
        "/writes/shedding",
        "/writes/reason",
        "/idempotency/used_ratio",
        "/stages",
        "/version",
        "/profile",
        "/settings",
        "/uptime_ms",
    ] {
        assert!(status.pointer(pointer).is_some(), "{pointer} in {status}");
    }
    let openapi = client.get("/openapi.json").is(200).json();
    assert!(openapi["openapi"].as_str().unwrap().starts_with("3.1"));
}

fn metrics(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/k", "v").is(201);
    client.get("/k").is(200);
    client.get("/none").is(404);
    client.delete("/k").is(200);
    client.get("/k?bad=1").is(400);
    for path in ["/metrics", "/api/v1/metrics"] {
        let metrics = client.get(path).is(200).json();
        for name in
            ["total_keys", "total_records", "ops_per_sec", "storage", "network", "raft", "current_leader"]
        {
            assert!(!metrics[name].is_null(), "{name} in {metrics}");
        }
        assert_eq!(metrics["put_requests"], 1);
        assert_eq!(metrics["delete_requests"], 1);
        assert_eq!(metrics["get_requests"], 3);
        assert_eq!(metrics["errors"], 1);
        assert!(metrics["latency_ms"]["get"]["p99"].is_number());
    }
    for (path, accept) in [
        ("/metrics", "text/plain"),
        ("/metrics/prometheus", "*/*"),
        ("/metrics", "application/openmetrics-text, */*;q=0.1"),
    ] {
        let text = client.call("GET", path, &[("Accept", accept)], b"").is(200);
        assert!(text.header("content-type").unwrap().starts_with("text/plain"));
        assert!(
            String::from_utf8(text.body).unwrap().contains("scribe_requests_total{operation=\"put\"} 1\n")
        );
    }
}

fn refused_requests_are_counted(server: &mut dyn Server) {
    let mut client = server.client();
    client.put("/put", "no JSON").is(400);
    client.post("/write", "application/json", r#"{"Set":{"key":"k"}}"#).is(400);
    client.post("/read", "application/json", "{}").is(400);
    client.put("/api/v1/kv/k", "{}").is(400);
    client.post("/write", "application/json", r#"{"Delete":{"key":"k"}}"#).is(200);
    client.post("/api/v1/batch", NDJSON, "{").is(400);
    let metrics = client.get("/metrics").is(200).json();
    for (name, count) in [("put_requests", 3), ("get_requests", 1), ("delete_requests", 1), ("errors", 5)] {
        assert_eq!(metrics[name], count, "{name} in {metrics}");
    }
}

fn cluster_of_one(server: &mut dyn Server) {
    let mut client = server.client();
    for path in ["/cluster/status", "/cluster/info", "/api/v1/cluster/status"] {
        let cluster = client.get(path).is(200).json();
        assert_eq!((&cluster["leader_id"], cluster["members"].as_array().unwrap().len()), (&json!(1), 1));
    }
    for path in ["/cluster/members", "/cluster/nodes", "/api/v1/cluster/nodes"] {
        assert_eq!(client.get(path).is(200).json()["members"][0]["node_id"], 1);
    }
    for path in ["/cluster/leader", "/cluster/leader/info", "/leader"] {
        let leader = client.get(path).is(200).json();
        assert!(leader["leader_id"] == 1 && leader["http_addr"].is_string());
    }
    assert_eq!(client.get("/is-leader").is(200).json()["is_leader"], true);
}

fn not_built_yet(server: &mut dyn Server) {
    let mut client = server.client();
    for path in ["/docs", "/v3/nothing"] {
        let problem = client.get(path).is_problem(404, "no-such-route");
        assert!(problem["detail"].as_str().unwrap().contains("not implemented"), "{problem}");
    }
}
