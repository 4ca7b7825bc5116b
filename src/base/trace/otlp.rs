//! Traces as an `ExportTraceServiceRequest` in the JSON encoding of [OTLP](https://opentelemetry.io/docs/specs/otlp/):
//! protobuf's JSON mapping, except that ids are hexadecimal and enums are numbers.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use types::{NodeId, Seq};

use super::{Answered, Interval, Timings, Trace};

const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;

/// What is sent to the collector at once.
#[derive(Debug)]
pub struct Export {
    pub cluster_id: String,
    /// The node that answered the requests.
    pub node_id: NodeId,
    pub traces: Vec<Trace>,
    /// What each member did with the first record of each write.
    pub timings: BTreeMap<NodeId, BTreeMap<Seq, Timings>>,
}

/// How many spans a collector's successful response rejects, and why.
#[must_use]
pub fn rejected_spans(response: &[u8]) -> Option<(u64, String)> {
    let response: Value = serde_json::from_slice(response).ok()?;
    let partial = &response["partialSuccess"];
    // Protobuf's JSON mapping allows a 64-bit integer as a string or as a number.
    let spans = &partial["rejectedSpans"];
    let spans = spans.as_u64().or_else(|| spans.as_str()?.parse().ok())?;
    (spans > 0).then(|| (spans, partial["errorMessage"].as_str().unwrap_or_default().to_owned()))
}

impl Export {
    /// The request's body, with each member as a resource of its own. `next_id` draws span ids.
    pub fn encode(&self, next_id: &dyn Fn() -> u64) -> String {
        let mut spans = BTreeMap::new();
        for trace in &self.traces {
            self.add_spans(trace, next_id, &mut spans);
        }
        let resources: Value =
            spans.into_iter().map(|(member, spans)| self.resource(member, spans)).collect();
        format!("{{\"resourceSpans\":{resources}}}")
    }

    fn add_spans(&self, trace: &Trace, next_id: &dyn Fn() -> u64, spans: &mut BTreeMap<NodeId, Vec<Value>>) {
        let mut add = |member, span| spans.entry(member).or_default().push(span);
        let root = next_id();
        add(self.node_id, request_span(trace, root));
        let mut replicate = root;
        for &(name, interval) in &trace.steps {
            let id = next_id();
            if name == "replicate" {
                replicate = id;
            }
            add(self.node_id, span(trace, name, id, Some(root), interval));
        }
        let Some(written) = &trace.written else { return };
        for (&member, timings) in &self.timings {
            let Timings { log_index, log, apply, prove } =
                timings.get(&written.start).copied().unwrap_or_default();
            for (name, parent, interval) in
                [("log", replicate, log), ("apply", replicate, apply), ("prove", root, prove)]
            {
                let Some(interval) = interval else { continue };
                let mut span = span(trace, name, next_id(), Some(parent), interval);
                let log_index = log_index.map(|index| integer("scribe.log_index", index));
                span["attributes"] =
                    [text("scribe.member", &member.to_string())].into_iter().chain(log_index).collect();
                add(member, span);
            }
        }
    }

    fn resource(&self, member: NodeId, spans: Vec<Value>) -> Value {
        let attributes = [
            text("service.name", "scribe-ledger"),
            text("service.instance.id", &format!("{}/{member}", self.cluster_id)),
        ];
        let scope = json!({ "name": "scribe-ledger", "version": env!("CARGO_PKG_VERSION") });
        let mut resource =
            json!({ "resource": { "attributes": attributes }, "scopeSpans": [{ "scope": scope }] });
        // `json!` would copy the spans.
        resource["scopeSpans"][0]["spans"] = spans.into();
        resource
    }
}

fn request_span(trace: &Trace, id: u64) -> Value {
    let Answered { method, route, status, .. } = trace.request;
    let mut attributes = vec![
        text("http.request.method", method),
        text("http.route", route),
        integer("http.response.status_code", status.into()),
    ];
    if let Some(written) = &trace.written {
        attributes.push(integer("scribe.seq", written.start.0));
        attributes.push(integer("scribe.records", written.end.0 - written.start.0));
    }
    let mut span = span(trace, &format!("{method} {route}"), id, trace.context.parent_id, trace.interval);
    span["kind"] = KIND_SERVER.into();
    span["attributes"] = attributes.into();
    if status >= 500 {
        span["status"] = json!({ "code": STATUS_ERROR });
    }
    span
}

fn span(trace: &Trace, name: &str, id: u64, parent: Option<u64>, interval: Interval) -> Value {
    json!({
        "traceId": format!("{:032x}", trace.context.trace_id),
        "spanId": format!("{id:016x}"),
        "parentSpanId": parent.map(|parent| format!("{parent:016x}")).unwrap_or_default(),
        "name": name,
        "kind": KIND_INTERNAL,
        "startTimeUnixNano": interval.start_ns.to_string(),
        "endTimeUnixNano": interval.end_ns.to_string(),
    })
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn integer(key: &str, value: u64) -> Value {
    json!({ "key": key, "value": { "intValue": value.to_string() } })
}
