//! The HTTP server: requests in, answers out. Imports point down this list of folders.
//!
//! ```text
//! listener                   sockets, TLS, HTTP/1.1 and HTTP/2, slow clients
//! router                     the guard, then the handler of a route or gRPC method
//! http, events, etcd, loki   the protocols: decode, call one operation, encode
//! direct                     the same for a program's own member, without a protocol
//! grpc                       scribe.v1, and the framing and statuses that etcd and OTLP share
//! ops                        one function for each operation
//! app                        what every handler is given
//! guard, node_view           who may call, and how often; the node's status and metrics
//! request                    query strings, headers, bodies
//! response                   JSON and problem documents
//! timing, extensions         slow clients and requests; what connections and handlers tell each other
//! ```
//!
//! Takes an [`App`] and a listener. It owns HTTP and the shapes of API answers; it does not own admission (ingest
//! refuses, this module passes the refusal on), freshness (the reader's barrier) or the node's state ([`NodeView`]).

mod app;
pub(crate) mod direct;
mod etcd;
mod events;
mod extensions;
mod grpc;
mod guard;
mod http;
mod listener;
mod loki;
mod node_view;
mod ops;
mod request;
mod response;
mod router;
mod timing;

pub use input::decode;

pub(crate) use self::listener::{handover::Handover, serve::serve_with_handover};
pub use self::{
    app::{
        App, ReloadRequest,
        backend::{Backend, Live, WritePermit},
        live_limits::Limits,
        starting::Starting,
    },
    guard::{Guard, Policy},
    http::status::OPENAPI,
    listener::{
        listeners::{Listeners, listen},
        serve::serve,
    },
    node_view::{
        KeyMapStatus, LogPositions, MemberView, NodeView, RaftIds, RecordPositions, StageStatus, Status,
        TreeStatus,
    },
    router::in_process::InProcess,
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base::access::Need;
    use hyper::Method;

    use super::{OPENAPI, http::keys, router::route};

    /// What a call needs is said three times, once for each way to show a key.
    #[test]
    fn openapi_names_exactly_the_routes_there_are_and_what_each_needs() {
        let document: serde_json::Value = serde_json::from_str(OPENAPI).unwrap();
        let mut described = BTreeSet::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in
                item.as_object().unwrap().iter().filter(|(name, _)| *name != "parameters")
            {
                described.insert((format!("{method} {path}"), operation["security"].to_string()));
            }
        }
        let security = |need: Need| match need {
            Need::Nothing => "[]".to_owned(),
            _ => {
                let name = need.name();
                serde_json::json!([{"bearer": [name]}, {"apiKey": [name]}, {"basic": [name]}]).to_string()
            }
        };
        let mut routed = BTreeSet::new();
        for row in route::table() {
            let path = row.path.replace("{*", "{");
            routed
                .extend(row.needs.iter().map(|(method, need)| (format!("{method} {path}"), security(*need))));
        }
        for method in [Method::GET, Method::HEAD, Method::PUT, Method::DELETE] {
            let name = format!("{} /{{key}}", method.as_str().to_lowercase());
            routed.insert((name, security(keys::need(&method))));
        }
        assert_eq!(described, routed);
    }
}
