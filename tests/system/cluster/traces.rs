//! OpenTelemetry traces of real nodes, as a collector gets them.

use std::{future::IntoFuture, sync::Arc};

use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{net::TcpListener, runtime::Runtime};

use support::{
    process::{Spec, free_port},
    trio::Trio,
    wait::{wait_for, wait_until},
};

const CREDENTIALS: (&str, &str) = ("TRACING_HEADERS", "X-Token=let me%20in");
const CALLER_SPAN: &str = "00000000000000aa";

/// Takes exports that carry [`CREDENTIALS`].
struct Collector {
    url: String,
    spans: Arc<Mutex<Vec<Value>>>,
    _runtime: Runtime,
}

impl Collector {
    fn start() -> Self {
        let spans = Arc::<Mutex<Vec<Value>>>::default();
        let kept = spans.clone();
        let export = move |headers: HeaderMap, Json(export): Json<Value>| async move {
            if headers.get("x-token").is_none_or(|token| token != "let me in") {
                return StatusCode::UNAUTHORIZED;
            }
            let resources = export["resourceSpans"].as_array().unwrap().iter();
            kept.lock()
                .extend(resources.flat_map(|of| of["scopeSpans"][0]["spans"].as_array().unwrap().clone()));
            StatusCode::OK
        };
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let reject =
            |_: String| async { r#"{"partialSuccess":{"rejectedSpans":"9999","errorMessage":"too old"}}"# };
        let routes =
            Router::new().route("/v1/traces", post(export)).route("/partial/v1/traces", post(reject));
        runtime.spawn(axum::serve(listener, routes).into_future());
        Self { url, spans, _runtime: runtime }
    }

    fn wait_for_trace(&self, id: &str) -> Vec<Value> {
        wait_for("a trace", || {
            let spans: Vec<_> =
                self.spans.lock().iter().filter(|span| span["traceId"] == id).cloned().collect();
            (!spans.is_empty()).then_some(spans)
        })
    }
}

fn named<'a>(spans: &'a [Value], name: &str) -> Vec<&'a Value> {
    spans.iter().filter(|span| span["name"] == name).collect()
}

#[test]
fn a_trace_follows_a_write_through_the_stages_of_all_running_members() {
    let collector = Collector::start();
    let mut trio =
        Trio::start(&[("TRACING_ENDPOINT", &collector.url), ("TRACING_SAMPLE_ONE_IN", "0"), CREDENTIALS]);
    let [asked, other] = trio.followers();
    let mut ids = 1..;
    for members in [3, 2] {
        if members == 2 {
            trio.nodes[other].kill();
        }
        // A member that lags on a busy machine is missing from that one trace.
        let spans = wait_for("a trace with all members", || {
            let id = format!("{:032}", ids.next().unwrap());
            let traceparent = format!("00-{id}-{CALLER_SPAN}-01");
            trio.nodes[asked].call("PUT", "/private", &[("traceparent", &traceparent)], b"private");
            let spans = collector.wait_for_trace(&id);
            ["log", "apply", "prove"]
                .iter()
                .all(|stage| named(&spans, stage).len() == members)
                .then_some(spans)
        });
        assert_eq!(named(&spans, "PUT /{key}")[0]["parentSpanId"], CALLER_SPAN);
        for (child, parent) in [("batch", "PUT /{key}"), ("replicate", "PUT /{key}"), ("log", "replicate")] {
            assert_eq!(
                named(&spans, child)[0]["parentSpanId"],
                named(&spans, parent)[0]["spanId"],
                "{child}"
            );
        }
    }
    let all = Value::from(collector.spans.lock().clone()).to_string();
    assert!(!all.contains("private") && !all.contains("GET"), "{all}");
}

#[test]
fn a_collector_that_is_away_is_not_called_a_node() {
    let (url, home) = (format!("http://127.0.0.1:{}", free_port()), tempfile::tempdir().unwrap());
    let settings = [("TRACING_ENDPOINT", url.as_str()), ("TRACING_SAMPLE_ONE_IN", "1")];
    let node = Spec::new(home.path(), 1).with(&settings).start_ready();
    node.put("key", "value");
    node.wait_says(&format!("cannot connect to {url}"));
    assert!(!node.said().contains("is scribe-node running"));
}

#[test]
fn traces_that_the_collector_refuses_are_counted_and_the_log_says_why() {
    are_dropped("", "the collector returned 401");
    are_dropped("/partial", "rejected 9999 spans: too old");
}

fn are_dropped(path: &str, says: &str) {
    let (collector, home) = (Collector::start(), tempfile::tempdir().unwrap());
    let url = format!("{}{path}", collector.url);
    let settings = [("TRACING_ENDPOINT", url.as_str()), ("TRACING_SAMPLE_ONE_IN", "1")];
    let node = Spec::new(home.path(), 1).with(&settings).start_ready();
    node.put("key", "value");
    node.wait_says(says);
    wait_until("dropped traces are counted", || {
        let metrics = String::from_utf8(node.get("/metrics/prometheus").body).unwrap();
        metrics.contains("scribe_traces_exported_total 0")
            && !metrics.contains("scribe_traces_dropped_total 0")
    });
}
