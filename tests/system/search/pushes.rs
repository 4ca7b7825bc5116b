//! What Loki's shippers push is found by its labels and its line, by those who may read it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use support::{process::Node, wait::wait_until};

use crate::search::loki::{BLUE, RED, ROOT, ask, data, entries, send, start};

const AS_ROOT: [(&str, &str); 2] = [("X-API-Key", ROOT), ("Content-Type", "application/json")];

fn push(node: &Node, stream: &str, app: &str, line: &str) {
    let body = json!({"streams": [{"stream": {"app": app}, "values": [["1700000000000000001", line]]}]});
    let headers = [AS_ROOT[0], AS_ROOT[1], ("Scribe-Stream", stream), ("X-Scope-OrgID", "team")];
    node.call("POST", "/loki/api/v1/push", &headers, body.to_string().as_bytes()).is(204);
}

#[test]
fn labels_and_lines_are_found_before_and_after_the_seal() {
    let (node, _home) = start(&[]);
    let line = r#"{"user":"Jos\u00e9"}"#;
    push(&node, "red", "api", line);
    push(&node, "red", "web", "GET /");
    push(&node, "blue", "secret", line);
    send(&node, "red", "plain");
    let lines = |query| -> Vec<_> {
        entries(&data(ask(&node, RED, "query_range", &[("query", query)]))["result"])
            .into_iter()
            .map(|(_, line)| line)
            .collect()
    };
    let check = || {
        assert_eq!(lines("{__tenant_id__=`team`} | json | user=`José`"), [line]);
        assert_eq!(lines("{stream=`red`, app!=`api`}"), ["GET /", "plain"]);
        assert_eq!(
            data(ask(&node, RED, "labels", &[])),
            json!(["__tenant_id__", "app", "service_name", "stream"])
        );
        assert_eq!(lines("{service_name=`web`}"), ["GET /"]);
        assert_eq!(data(ask(&node, RED, "label/service_name/values", &[])), json!(["api", "web"]));
        assert_eq!(data(ask(&node, RED, "label/app/values", &[])), json!(["api", "web"]));
        assert_eq!(
            data(ask(&node, BLUE, "series", &[("match", "{app=~`.+`}")])),
            json!([{"stream": "blue", "app": "secret", "service_name": "secret", "__tenant_id__": "team"}])
        );
        let counts = data(ask(
            &node,
            RED,
            "query",
            &[("query", "sum by (app) (count_over_time({stream=`red`}[1h]))")],
        ));
        let groups = counts["result"].as_array().unwrap().iter().map(|series| series["metric"].clone());
        assert_eq!(Value::from_iter(groups), json!([{}, {"app": "api"}, {"app": "web"}]));
    };
    check();
    node.call("POST", "/api/v1/seal", &AS_ROOT, b"{}").is(200);
    wait_until("the label sets rule the segment out", || {
        data(ask(&node, ROOT, "query_range", &[("query", "{stream=`blue`, app!=`secret`}")]))["stats"]["summary"]
            ["totalLinesProcessed"]
            == 0
    });
    check();
    let fields = ask(&node, RED, "detected_fields", &[("query", "{app=`api`}")]).is(200).json();
    assert_eq!(
        fields["fields"],
        json!([{"label": "user", "type": "string", "cardinality": 1, "parsers": ["json"]}])
    );
}

#[test]
fn a_containers_output_selects_within_the_grants_and_never_widens_a_named_stream() {
    let (node, _home) = start(&[]);
    for (stream, output) in [("red", "stdout"), ("red", "stderr"), ("red", "access"), ("blue", "stderr")] {
        let values = [["1700000000000000001", &format!("{stream} {output}")]];
        let body = json!({"streams": [{"stream": {"app": "api", "stream": output}, "values": values}]});
        let route = format!("/api/v1/events/{stream}/loki/api/v1/push");
        node.call("POST", &route, &AS_ROOT, body.to_string().as_bytes()).is(204);
    }
    send(&node, "stderr", "plain");
    let lines = |key, query| {
        let found = entries(&data(ask(&node, key, "query_range", &[("query", query)]))["result"]);
        BTreeSet::from_iter(found.into_iter().map(|(_, line)| line)).into_iter().collect::<Vec<_>>()
    };
    let check = || {
        assert_eq!(lines(RED, "{app=`api`, stream=`stderr`}"), ["red stderr"]);
        assert_eq!(lines(RED, "{stream!=`stderr`}"), ["red access", "red stdout"]);
        assert_eq!(lines(ROOT, "{stream=`stderr`}"), ["blue stderr", "plain", "red stderr"]);
        assert_eq!(lines(ROOT, "{stream=`stderr`} | stream=`stderr`"), ["plain"]);
        let count =
            data(ask(&node, RED, "query", &[("query", "sum(count_over_time({stream=`stderr`}[1h]))")]));
        assert_eq!(count["result"][0]["value"][1], "1");
        assert_eq!(
            data(ask(&node, RED, "series", &[("match", "{stream=`stderr`}")])),
            json!([{"stream": "red", "app": "api", "service_name": "api", "stream_extracted": "stderr"}])
        );
        let page = node.call("GET", "/api/v1/records?stream=stderr&contains=l", &AS_ROOT, b"").is(200).json();
        assert_eq!(page["records"].as_array().unwrap().len(), 1, "{page}");
        let other =
            ask(&node, RED, "query_range", &[("query", "{app=`api`, stream=`access`}")]).is(200).json();
        assert!(other["warnings"].to_string().contains("use stream_extracted"), "{other}");
    };
    check();
    node.call("POST", "/api/v1/seal", &AS_ROOT, b"{}").is(200);
    wait_until("the label sets rule the segment out", || {
        let found = data(ask(&node, ROOT, "query_range", &[("query", "{stream=`stdout`, stream!=`red`}")]));
        found["stats"]["summary"]["totalLinesProcessed"] == 0
    });
    check();
}

#[test]
fn settings_are_changed_by_admins_and_read_by_their_readers() {
    let (node, _home) = start(&[]);
    let call = |key, method, pattern: &str, body: &str| {
        node.call(
            method,
            &format!("/api/v1/streams{pattern}"),
            &[("X-API-Key", key), AS_ROOT[1]],
            body.as_bytes(),
        )
    };
    for pattern in ["/b*", "/red"] {
        call(RED, "PUT", pattern, "{}").is(403);
        call(ROOT, "PUT", pattern, r#"{"time_field":"time"}"#).is(200);
    }
    for wrong in [
        r#"{"time_field":"a..b"}"#,
        r#"{"time_field":"t","time_zone":"Mars"}"#,
        r#"{"columns":"a"}"#,
        r#"{"line_field":"a[*]"}"#,
        r#"{"time":"t"}"#,
    ] {
        call(ROOT, "PUT", "/red", wrong).is(400);
    }
    let of_blue = call(BLUE, "GET", "/blue", "").is(200).json();
    assert_eq!(
        (&of_blue["pattern"], call(BLUE, "GET", "", "").is(200).json()),
        (&json!("b*"), json!({"settings": [of_blue]}))
    );
    call(BLUE, "GET", "/red", "").is(403);
    call(ROOT, "DELETE", "/red", "").is(200);
    call(RED, "GET", "/red", "").is(404);
}

#[test]
fn a_client_at_a_wrong_path_is_told_the_right_one() {
    let (node, _home) = start(&[]);
    for (method, path, status, words) in [
        ("POST", "/_bulk", 404, "/api/v1/events/{stream}/_bulk"),
        ("POST", "/api/prom/push", 404, "{stream}/loki/api/v1/push"),
        ("POST", "/v1/logs", 400, "Scribe-Stream"),
        ("POST", "/api/v1/events/loki/api/v1/push", 400, "/api/v1/events/NAME/ with its final slash"),
        ("POST", "/api/v1/events/v1/logs", 400, "final slash"),
        ("POST", "/api/v1/events/services/collector/event", 400, "final slash"),
        ("GET", "/loki/api/v1/labels?start=1", 400, "under /api"),
        ("GET", "/loki/api/v1/labels", 404, "under /api"),
        ("POST", "/loki/api/v1/query", 405, "under /api"),
        ("POST", "/api/v1/events", 405, "name their stream"),
        ("POST", "/api/v1/events/", 405, "name their stream"),
        ("PUT", "/health", 405, "for a key of this name"),
        ("PUT", "/_bulk", 201, ""),
    ] {
        let said = String::from_utf8(node.call(method, path, &AS_ROOT, b"").is(status).body).unwrap();
        assert!(said.contains(words), "{path}: {said}");
    }
    node.call("POST", "/v1/logs", &[AS_ROOT[0], ("Scribe-Stream", "red")], b"{\"resourceLogs\":[]}").is(200);
}
