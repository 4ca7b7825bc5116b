//! Loki's routes on a real node. `scripts/faults/logcli` asks them with Loki's own client.

use std::{io::Read, net::Shutdown};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use support::{
    client::{Answer, Client},
    process::{Node, Spec},
    wait::wait_until,
};
use tempfile::TempDir;

pub const ROOT: &str = "the-long-key-of-the-admin";
pub const RED: &str = "the-long-key-of-the-red-team";
pub const BLUE: &str = "the-long-key-of-the-blue-team";
const SENDER: &str = "the-long-key-of-the-sender";

/// A node that knows the four keys.
pub fn start(settings: &[(&str, &str)]) -> (Node, TempDir) {
    let home = tempfile::tempdir().unwrap();
    let keys = format!(
        "root:admin:{ROOT},red:read-only@red:{RED},blue:read-only@blue/:{BLUE},sender:append:{SENDER}"
    );
    let spec = Spec::new(home.path(), 1)
        .with(&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)]);
    (spec.with(settings).start_ready(), home)
}

#[track_caller]
pub fn send(node: &Node, stream: &str, lines: impl AsRef<[u8]>) {
    let headers = [("X-API-Key", SENDER), ("Content-Type", "text/plain")];
    node.call("POST", &format!("/api/v1/events/{stream}"), &headers, lines.as_ref()).is(200);
}

pub fn form(params: &[(&str, &str)]) -> String {
    url::form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish()
}

pub fn path(route: &str, params: &[(&str, &str)]) -> String {
    format!("/api/loki/api/v1/{route}?{}", form(params))
}

#[track_caller]
pub fn ask(node: &Node, key: &str, route: &str, params: &[(&str, &str)]) -> Answer {
    node.call("GET", &path(route, params), &[("Authorization", &format!("Bearer {key}"))], b"")
}

#[track_caller]
pub fn data(answer: Answer) -> Value {
    let mut document = answer.is(200).json();
    assert_eq!(document["status"], "success");
    document["data"].take()
}

/// Times and lines, in the order of the document.
pub fn entries(streams: &Value) -> Vec<(u64, String)> {
    let values = streams.as_array().unwrap().iter().flat_map(|stream| stream["values"].as_array().unwrap());
    values
        .map(|entry| (entry[0].as_str().unwrap().parse().unwrap(), entry[1].as_str().unwrap().into()))
        .collect()
}

#[track_caller]
pub fn refusal(answer: Answer, status: u16) -> String {
    let answer = answer.is(status);
    assert_eq!(answer.header("content-type"), Some("text/plain; charset=utf-8"));
    String::from_utf8(answer.body).unwrap()
}

/// The value of the first sample in the node's metrics that begins with `name`.
pub fn metric(node: &Node, name: &str) -> Option<f64> {
    let text = node.call("GET", "/metrics/prometheus", &[("X-API-Key", ROOT)], b"").is(200).body;
    let text = String::from_utf8(text).unwrap();
    text.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse().ok()
}

#[test]
fn the_requests_of_grafana_are_answered() {
    let (node, _home) = start(&[]);
    send(
        &node,
        "app",
        b"{\"level\":\"warn\",\"n\":1}\n{\"level\":\"info\",\"seq\":\"<b>\"}\nnot \xff JSON\n",
    );
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("grafana:{ROOT}")));
    let grafana = |route, params: &[(&str, &str)]| {
        let headers = [("Authorization", &*basic), ("X-Loki-Response-Encoding-Flags", "categorize-labels")];
        node.call("GET", &path(route, params), &headers, b"")
    };
    let health = [("query", "vector(1)+vector(1)"), ("time", "4000000000"), ("direction", "backward")];
    let health = data(grafana("query", &health));
    assert_eq!(health["resultType"], "vector");
    assert_eq!(health["result"], json!([{"metric": {}, "value": [4_000_000_000_u64, "2"]}]));
    assert_eq!(data(grafana("labels", &[("start", "1"), ("end", "2")])), json!(["stream"]));
    assert_eq!(data(grafana("label/level/values", &[])), json!([]));

    let found = data(grafana("query_range", &[("query", "{stream=\"app\"} |= `` | json"), ("step", "0ms")]));
    let names: Vec<_> = found.as_object().unwrap().keys().collect();
    assert_eq!(names, ["resultType", "encodingFlags", "result", "stats"], "Grafana reads them in order");
    assert_eq!(found["result"][0]["stream"], json!({"stream": "app"}));
    let [bad, info, warn] = &found["result"][0]["values"].as_array().unwrap()[..] else { panic!("{found}") };
    assert_eq!(
        (&bad[1], &bad[2]["parsed"]["__error__"]),
        (&json!("not \u{fffd} JSON"), &json!("JSONParserErr"))
    );
    assert_eq!(info[2]["parsed"], json!({"level": "info", "seq_extracted": "<b>"}));
    let seq = warn[2]["structuredMetadata"]["seq"].as_str().unwrap();
    let record =
        node.call("GET", &format!("/api/v1/records/{seq}"), &[("X-API-Key", ROOT)], b"").is(200).json();
    assert_eq!(record["value"], warn[1]);
    let by_sender = data(grafana("query_range", &[("query", "{stream=\"app\"} | sender=`sender`")]));
    assert_eq!(by_sender["result"][0]["values"][0][2]["structuredMetadata"]["sender"], "sender");

    let second = warn[0].as_str().unwrap().parse::<u64>().unwrap() / 1_000_000_000;
    let (start, end) = (format!("{}000000000", second - 50), format!("{}000000000", second + 200));
    let range = |query| {
        [("query", query), ("start", &*start), ("end", &*end), ("step", "60000ms"), ("limit", "1000")]
    };
    let volume =
        "sum by (level, detected_level) (count_over_time({stream=\"app\"} | json | drop __error__[1m]))";
    let series = |labels| json!({"metric": labels, "values": [[second + 10, "1"]]});
    let volume = data(grafana("query_range", &range(volume)));
    assert_eq!(volume["resultType"], "matrix");
    assert_eq!(
        volume["result"],
        json!([json!({}), json!({"level": "info"}), json!({"level": "warn"})].map(series))
    );
    let stats = grafana("index/stats", &range("{stream=\"app\"}")).is(200).json();
    assert_eq!((&stats["streams"], &stats["entries"]), (&json!(1), &json!(3)));

    // The dashboard posts a form from its own origin.
    let post = |origin| {
        let headers = [
            ("Authorization", &*basic),
            ("Content-Type", "application/x-www-form-urlencoded;charset=UTF-8"),
            ("Sec-Fetch-Site", origin),
        ];
        let body = form(&[("query", "{stream=\"app\"} | json | n=1")]);
        node.call("POST", "/api/loki/api/v1/query_range", &headers, body.as_bytes())
    };
    assert_eq!(
        data(post("same-origin"))["result"][0]["stream"],
        json!({"level": "warn", "n": "1", "stream": "app"})
    );
    refusal(post("cross-site"), 403);
}

#[test]
fn a_tenant_sees_only_its_streams() {
    let (node, _home) = start(&[]);
    for stream in ["red", "red.web", "blue"] {
        send(&node, stream, stream);
    }
    let all = "{stream=~\".+\"}";
    for (key, streams) in
        [(RED, &["red", "red.web"][..]), (BLUE, &["blue"]), (ROOT, &["blue", "red", "red.web"])]
    {
        assert_eq!(data(ask(&node, key, "label/stream/values", &[])), json!(streams));
        let series: Vec<_> = streams.iter().map(|stream| json!({"stream": stream})).collect();
        assert_eq!(data(ask(&node, key, "series", &[("match", "{}")])), json!(series));
        let found = entries(&data(ask(&node, key, "query_range", &[("query", all)]))["result"]);
        assert_eq!(found.iter().map(|(_, line)| line).collect::<Vec<_>>(), streams);
        let count = data(ask(&node, key, "query", &[("query", &format!("sum(count_over_time({all}[1h]))"))]));
        assert_eq!(count["result"][0]["value"][1], streams.len().to_string());
        assert_eq!(
            ask(&node, key, "index/stats", &[("query", all)]).is(200).json()["streams"],
            streams.len()
        );
    }
    let blue = "{stream=\"blue\"}";
    assert_eq!(data(ask(&node, RED, "query_range", &[("query", blue)]))["result"], json!([]));
    assert_eq!(data(ask(&node, ROOT, "label/stream/values", &[("query", blue)])), json!(["blue"]));
    let either = data(ask(&node, RED, "series", &[("match[]", blue), ("match[]", "{stream=\"red\"}")]));
    assert_eq!(either, json!([{"stream": "red"}]));
    for route in ["query_range", "query", "labels", "label/stream/values", "series", "index/stats", "tail"] {
        refusal(ask(&node, SENDER, route, &[("query", all)]), 403);
        refusal(node.get(&path(route, &[("query", all)])), 401);
    }
}

#[test]
fn lists_are_whole_beyond_one_page() {
    let (node, _home) = start(&[]);
    let names: Vec<_> = (0..1_024).map(|number| format!("s{number:04}")).collect();
    std::thread::scope(|scope| {
        for names in names.chunks(32) {
            scope.spawn(|| names.iter().for_each(|name| send(&node, name, "event")));
        }
    });
    assert_eq!(data(ask(&node, ROOT, "label/stream/values", &[])), json!(names));
}

#[test]
fn equal_lines_of_one_millisecond_are_paged_by_their_nanoseconds() {
    let (node, _home) = start(&[]);
    send(&node, "app", "same\n".repeat(250));
    node.call("POST", "/api/v1/seal", &[("X-API-Key", ROOT), ("Content-Type", "application/json")], b"{}")
        .is(200);
    send(&node, "app", "same\n".repeat(100));
    let page = |direction, (name, time): (&str, u64)| -> Vec<u64> {
        let params = [("query", "{stream=\"app\"}"), ("direction", direction), (name, &time.to_string())];
        entries(&data(ask(&node, ROOT, "query_range", &params))["result"])
            .iter()
            .map(|(time, _)| *time)
            .collect()
    };
    let mut forward = page("FORWARD", ("start", 0));
    assert_eq!(forward.len(), 100);
    let mut backward = page("backward", ("start", 0));
    for _ in 0..4 {
        forward.extend(page("forward", ("start", forward.last().unwrap() + 1)));
        backward.extend(page("Backward", ("end", *backward.last().unwrap())));
    }
    backward.reverse();
    assert_eq!(forward.len(), 350);
    assert!(forward == backward && forward.is_sorted_by(|a, b| a < b));
}

#[test]
fn a_refusal_says_what_to_change() {
    let (node, _home) = start(&[("NODE_MEMORY_LIMIT", "256MiB")]);
    // A control character takes six bytes in JSON.
    send(&node, "app", format!("{}\n", "\u{1}".repeat(200_000)).repeat(10));
    let app = ("query", "{stream=\"app\"}");
    let count = ("query", "count_over_time({stream=\"app\"}[1m])");
    for (route, params, text) in [
        ("query_range", &[app][..], "lower the limit"),
        ("query_range", &[], "\"query\" is missing"),
        ("query_range", &[app, ("limit", "10001")], "1 to 10000"),
        ("query_range", &[app, ("direction", "up")], "forward or backward"),
        ("query_range", &[app, ("start", "yesterday")], "RFC 3339"),
        ("query_range", &[("query", "{stream=\"app\"} | distinct x")], "distinct"),
        ("query_range", &[count, ("step", "0")], "positive"),
        ("query_range", &[count, ("step", "1ms")], "step"),
        (
            "query_range",
            &[count, ("start", "0001-01-01T00:00:00Z"), ("end", "9999999999"), ("step", "1")],
            "step",
        ),
        ("query", &[app], "query_range"),
        ("tail", &[app], "WebSocket"),
    ] {
        let said = refusal(ask(&node, ROOT, route, params), 400);
        assert!(said.contains(text), "{params:?}: {said}");
    }
    assert!(refusal(ask(&node, ROOT, "index/volume", &[]), 404).contains("query_range"));
    assert_eq!(entries(&data(ask(&node, ROOT, "query_range", &[app, ("limit", "5")]))["result"]).len(), 5);
    wait_until("the memory is free", || {
        metric(&node, "scribe_request_memory_bytes{share=\"exports\"}") == Some(0.0)
    });
}

#[test]
fn a_search_stops_when_its_caller_leaves() {
    let (node, _home) = start(&[]);
    // On text without a pattern, these expressions have too many states for a DFA: the search takes many seconds.
    let bits = |number: u64| format!("{:064b}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    send(
        &node,
        "app",
        (0..40_000).map(|number| bits(number) + if number % 16 == 0 { "\n" } else { "" }).collect::<String>(),
    );
    let filters: String = (20..50).map(|count| format!(" !~ `[0-9]*1[0-9]{{{count}}}\\W`")).collect();
    let slow = format!("{{stream=\"app\"}}{filters} |~ `\\W`");
    let request = |path: &str| {
        let mut client = Client::connect(node.spec.http);
        client
            .send(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {ROOT}\r\n\r\n").as_bytes())
            .unwrap();
        // To the node this looks like a close, and the test still sees what is sent.
        client.stream.get_ref().shutdown(Shutdown::Write).unwrap();
        client
    };
    request("/api/v1/records?limit=1").answer(false).unwrap().is(200);
    let records = format!("/api/v1/records?{}", form(&[("query", &slow), ("format", "ndjson")]));
    for mut client in [path("query_range", &[("query", &slow)]), records].map(|path| request(&path)) {
        let mut sent = Vec::new();
        client.stream.read_to_end(&mut sent).unwrap();
        assert!(!sent.ends_with(b"}") && !sent.ends_with(b"0\r\n\r\n"), "{}", String::from_utf8_lossy(&sent));
    }
    wait_until("only the request for metrics is left", || {
        metric(&node, "scribe_requests_in_flight") == Some(1.0)
    });
}
