//! Loki's push, and the senders that cannot choose a path.

use std::{io::Read, net::SocketAddr};

use flate2::{Compression, read::GzEncoder};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use prost::Message;
use serde_json::json;
use support::{Server, process::Node};
use tonic::{Code, Request, Status, client::Grpc, codec::CompressionEncoding};
use tonic_prost::ProstCodec;

use super::{STREAM, lines, start, values};

const ONE: &str = "the-key-for-one-stream";
const TWO: &str = "the-key-for-two-streams";
const PART: &str = "the-key-for-a-prefix-of-names";
const JSON: (&str, &str) = ("Content-Type", "application/json");

fn start_with_keys(settings: &[(&str, &str)]) -> (tempfile::TempDir, Node) {
    let keys = format!("one:append@s/+read-only:{ONE},two:append@s/+append@t/:{TWO},part:append@s:{PART}");
    start(&[&[("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys[..])], settings].concat())
}

/// The sender and value of each event of a stream.
fn sent(node: &Node, stream: &str) -> Vec<String> {
    let path = format!("/api/v1/records?format=ndjson&stream={stream}");
    let body = node.call("GET", &path, &[("X-API-Key", ONE)], b"").is(200).body;
    let lines =
        serde_json::Deserializer::from_slice(&body).into_iter::<serde_json::Value>().map(Result::unwrap);
    lines
        .map(|line| format!("{} {}", line["sender"].as_str().unwrap(), line["value"].as_str().unwrap()))
        .collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    GzEncoder::new(bytes, Compression::fast()).read_to_end(&mut out).unwrap();
    out
}

fn snappy(bytes: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(bytes).unwrap()
}

fn field(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &value.as_ref().to_vec(), &mut out);
    out
}

#[test]
fn splunks_own_path_takes_the_stream_from_a_header_or_the_key() {
    let (_home, node) = start_with_keys(&[]);
    let post = |suffix: &str, key: &str, more: &[(&str, &str)], body: &[u8]| {
        let token = format!("Splunk {key}");
        let headers = [&[("Authorization", &token[..])], more].concat();
        node.call("POST", &format!("/services/collector{suffix}"), &headers, body)
    };
    // What Docker sends.
    node.call("OPTIONS", "/services/collector/event/1.0", &[], b"").is(200);
    let body = gzip(br#"{"event":1}{"event":2}"#);
    assert_eq!(post("/event/1.0", ONE, &[("Content-Encoding", "gzip")], &body).is(200).json()["code"], 0);
    assert_eq!(sent(&node, "s"), [r#"one {"event":1}"#, r#"one {"event":2}"#]);

    let to_t = ("Scribe-Stream", "t");
    for suffix in ["", "/", "/event", "/raw?channel=1", "/raw/1.0"] {
        post(suffix, TWO, &[to_t], b"{}").is(200);
    }
    for key in [TWO, PART] {
        assert!(post("", key, &[], b"{}").is(400).json()["text"].as_str().unwrap().contains("Scribe-Stream"));
    }
    post("", TWO, &[to_t, ("Scribe-Stream", "s")], b"{}").is(400);
    post("", TWO, &[("Scribe-Stream", "t/u")], b"{}").is(400);
    post("/ack", ONE, &[], b"{}").is(404);
    assert_eq!(post("", ONE, &[to_t], b"{}").is(403).json()["code"], 4);
    assert_eq!(post("", "a-key-that-nobody-has", &[to_t], b"{}").is(401).json()["code"], 3);
    assert_eq!((sent(&node, "s").len(), sent(&node, "t")), (2, vec!["two {}".to_owned(); 5]));
}

#[test]
fn fixed_paths_remain_keys() {
    let (_home, node) = start(&[]);
    for path in ["/services/collector", "/services/collector/health", "/loki/api/v1/push"] {
        node.call("PUT", path, &[("Scribe-Stream", "s")], b"value").is(201);
        assert_eq!(node.get(path).is(200).body, b"value");
        node.call("HEAD", path, &[], b"").is(200);
        node.call("DELETE", path, &[], b"").is(200);
        node.get(path).is_problem(404, "not-found");
    }
    node.call("POST", "/services/collectors", &[], b"{}").is(405);
    node.call("POST", "/services/collector", &[], b"{}").is(400);
    assert!(values(&node).is_empty());
}

#[test]
fn lokis_encodings_store_the_same_event() {
    let (_home, node) = start(&[]);
    let json = br#"{"streams":[{"stream":{"job":"b","app":"a"},"values":[["1000000002","a \"line\"",{"id":"7"}]]}]}"#;
    let metadata = field(3, [field(1, "id"), field(2, "7")].concat());
    let entry = [field(1, [8, 1, 16, 2]), field(2, "a \"line\""), metadata].concat();
    let protobuf = snappy(&field(1, [field(1, r#"{app="a", job="b"}"#), field(2, entry)].concat()));
    let path = format!("{STREAM}/loki/api/v1/push");
    node.call("POST", &path, &[JSON], json).is(204);
    node.call("POST", &path, &[JSON, ("Content-Encoding", "gzip")], &gzip(json)).is(204);
    node.call("POST", &path, &[("Content-Type", "application/x-protobuf")], &protobuf).is(204);
    node.call("POST", &path, &[("Content-Encoding", "snappy")], &protobuf).is(204);
    node.call("POST", &path, &[("Content-Encoding", "gzip")], &gzip(&protobuf)).is(204);
    for _ in 0..2 {
        node.call("POST", "/loki/api/v1/push?dedup=body", &[("Scribe-Stream", "s")], &protobuf).is(204);
    }
    let refused = node.call("POST", &path, &[], json).is(400);
    assert!(String::from_utf8(refused.body).unwrap().contains("Content-Type: application/json"));
    let event = r#"{"time":"1970-01-01T00:00:01.000000002Z","labels":{"app":"a","job":"b"},"line":"a \"line\"","metadata":{"id":"7"}}"#;
    assert_eq!(values(&node), [event; 6]);
    assert_eq!(node.get("/metrics").json()["events"]["loki"]["appended_total"], 6);
}

#[test]
fn a_push_that_is_decoded_in_two_rounds_stores_each_entry_once() {
    let (_home, node) = start(&[]);
    let entries: Vec<_> = (0..90).map(|n| json!(["1", n.to_string()])).collect();
    let push = json!({ "streams": [{ "stream": { "a": "b".repeat(5_000) }, "values": entries }] });
    node.post(&format!("{STREAM}/loki/api/v1/push"), &push).is(204);
    let stored = values(&node);
    assert_eq!(stored.len(), 90);
    assert!(stored.iter().enumerate().all(|(n, event)| event.ends_with(&format!(r#""line":"{n}"}}"#))));
}

#[test]
fn a_loki_push_is_refused_whole() {
    let (_home, node) = start(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "1MiB")]);
    let path = format!("{STREAM}/loki/api/v1/push");
    node.call("POST", &path, &[], &snappy(&field(9, vec![0; 2 << 20]))).is(413);
    node.call("POST", &path, &[], b"\xff\xff\xff\xff\x0f").is(400);
    let push = |labels, values| json!({ "streams": [{ "stream": labels, "values": values }] });
    node.post(&path, &push(json!({ "a": "b".repeat(10_000) }), json!(vec![["1", ""]; 200]))).is(413);
    node.post(&path, &push(json!({}), json!([["1", "good"], ["now", "bad"]]))).is(400);
    assert!(lines(&node, "stream=s").is_empty());
}

/// An `ExportLogsServiceRequest`.
#[derive(Clone, Message)]
pub struct Logs {
    #[prost(bytes = "vec", repeated, tag = "1")]
    resource_logs: Vec<Vec<u8>>,
}

pub fn logs(bodies: &[&str]) -> Logs {
    let records: Vec<u8> = bodies.iter().flat_map(|body| field(2, field(5, field(1, body)))).collect();
    Logs { resource_logs: vec![field(2, records)] }
}

pub async fn export(
    addr: SocketAddr,
    metadata: &[(&'static str, &str)],
    logs: Logs,
    is_gzip: bool,
) -> Result<(), Status> {
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http::<tonic::body::Body>();
    let mut grpc = Grpc::with_origin(client, format!("http://{addr}").parse().unwrap());
    if is_gzip {
        grpc = grpc.send_compressed(CompressionEncoding::Gzip);
    }
    let mut request = Request::new(logs);
    for (name, value) in metadata {
        request.metadata_mut().insert(*name, value.parse().unwrap());
    }
    let path = "/opentelemetry.proto.collector.logs.v1.LogsService/Export".parse().unwrap();
    grpc.unary(request, path, ProstCodec::<Logs, ()>::default()).await.map(drop)
}

#[tokio::test]
async fn otlp_over_grpc_stores_what_http_stores() {
    let (_home, node) = start_with_keys(&[("LIMITS_MAX_BATCH_REQUEST_BYTES", "1MiB")]);
    let (one, two, to_t) = (("x-api-key", ONE), ("x-api-key", TWO), ("scribe-stream", "t"));
    let request = logs(&["a", &"b".repeat(100_000)]);
    let headers = [one, ("Content-Type", "application/x-protobuf")];
    node.call("POST", &format!("{STREAM}/v1/logs"), &headers, &request.encode_to_vec()).is(200);
    let over_http = sent(&node, "s");
    export(node.addr(), &[one], request.clone(), false).await.unwrap();
    export(node.addr(), &[one], request, true).await.unwrap();
    for _ in 0..2 {
        export(node.addr(), &[two, to_t, ("idempotency-key", "k")], logs(&["c"]), false).await.unwrap();
    }

    let no_stream = export(node.addr(), &[two], logs(&["d"]), false).await.unwrap_err();
    assert!(
        no_stream.code() == Code::InvalidArgument && no_stream.message().contains("Scribe-Stream"),
        "{no_stream}"
    );
    for (metadata, logs, code) in [
        (&[to_t][..], logs(&["d"]), Code::Unauthenticated),
        (&[one, to_t][..], logs(&["d"]), Code::PermissionDenied),
        (&[one][..], Logs { resource_logs: vec![vec![0x12, 9]] }, Code::InvalidArgument),
        (&[one][..], logs(&[&"d".repeat(2 << 20)]), Code::ResourceExhausted),
    ] {
        assert_eq!(export(node.addr(), metadata, logs, true).await.unwrap_err().code(), code);
    }
    assert!(over_http.len() == 2 && sent(&node, "s") == [&over_http[..]; 3].concat());
    assert_eq!(sent(&node, "t").len(), 1);
    node.wait_says("events were refused");
}

/// The messages that waited for the pipeline had 256 MiB under any limit.
#[tokio::test]
async fn large_otlp_messages_over_grpc_wait_within_the_memory_budget() {
    let (_home, node) = start(&[("NODE_MEMORY_LIMIT", "320MiB")]);
    let request = logs(&["a".repeat(4 << 10).as_str(); 1_000]);
    let exports = (0..64).map(|_| export(node.addr(), &[("scribe-stream", "s")], request.clone(), false));
    let refusals: Vec<_> =
        futures_util::future::join_all(exports).await.into_iter().filter_map(Result::err).collect();
    assert!(refusals.iter().all(|status| status.code() == Code::Unavailable), "{refusals:?}");
    assert!(refusals.iter().any(|status| status.message().contains("(batches)")), "{refusals:?}");
    assert_eq!(
        node.get("/metrics").json()["events"]["otlp"]["appended_total"],
        1_000 * (64 - refusals.len())
    );
    export(node.addr(), &[("scribe-stream", "s")], request, false).await.unwrap();
}
