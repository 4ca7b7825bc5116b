//! Which request goes where: raw keys straight to their handler, the server's own names to the router.
//!
//! The first path segment decides, before any router sees the request: a router would match and normalise,
//! and raw keys must be neither. [`table`] is the one list of the server's own paths; the OpenAPI document
//! is checked against it.

use std::sync::{Arc, LazyLock};

use axum::{
    Router,
    body::Body,
    extract::{Request as AxumRequest, State},
    handler::Handler,
    response::{IntoResponse, Response},
};
use base::access::Need;
use hyper::{
    Method,
    header::{ALLOW, CONNECTION},
};
use types::error::Code;

use super::{
    call,
    guarded::refuse,
    methods,
    row::{Row, row},
};
use crate::api::{
    app::App,
    etcd, events,
    extensions::Scoped,
    grpc,
    guard::refusal,
    http::{
        access, administer, audit, backups, batch, cluster, compat, expired, history, key_proofs, kv, proofs,
        records, reload, retention, scan, seal, segment_file, segments, status, stream_metrics,
        stream_proofs, stream_settings, tiles, ui, verify, watch,
    },
    loki,
    response::problem::Problem,
};

/// What the routes of a stream begin with. Each is a [`sender_row`].
pub(crate) const STREAM: &str = "/api/v1/events/{stream}";

/// The route whose requests may wait long for their answer.
pub(crate) const CONSUME: &str = "/api/v1/consume";

/// A path that takes events.
fn sender_row(path: &'static str) -> Row {
    row(path).post(Need::Write, events::post).put(Need::Write, events::post)
}

/// Splunk's own path, whose other methods are those of a key.
fn splunk_row(path: &'static str) -> Row {
    row(path).post(Need::Write, events::post).options(Need::Nothing, events::fixed::splunk_options)
}

/// A path of Loki's API: parameters come in the URL or in a form.
fn loki_row<H: Handler<T, Arc<App>>, T: 'static>(path: &'static str, handler: H) -> Row {
    row(path).get(Need::Read, handler.clone()).post(Need::Read, handler)
}

/// Every path of the server's own.
pub(crate) fn table() -> Vec<Row> {
    use Need::{
        Administer, Change, Delete, Everything, Evidence, Identity, Members, Metrics, Nothing, Proofs, Read,
        Write,
    };
    vec![
        row("/api/v1/kv").get(Read, scan::get),
        row("/api/v1/kv/{key}").get(Read, kv::get).put(Write, kv::put).delete(Delete, kv::delete),
        row("/api/v1/kv/{key}/history").get(Read, history::get),
        row("/api/v1/batch").post(Change, batch::post),
        row("/api/v1/events").get(Read, events::streams::get),
        sender_row("/api/v1/events/{stream}")
            .get(Identity, events::probe)
            .options(Nothing, events::webhook::handshake),
        sender_row("/api/v1/events/{stream}/v1/logs"),
        sender_row("/api/v1/events/{stream}/_bulk"),
        sender_row("/api/v1/events/{stream}/services/collector"),
        sender_row("/api/v1/events/{stream}/loki/api/v1/push"),
        sender_row("/api/v1/events/{stream}/{*suffix}").get(Identity, events::probe),
        splunk_row("/services/collector"),
        splunk_row("/services/collector/{*suffix}"),
        row("/loki/api/v1/push").post(Write, events::post),
        row("/v1/logs").post(Write, events::post),
        row("/api/v1/streams").get(Read, stream_settings::list),
        row("/api/v1/streams/{pattern}")
            .get(Read, stream_settings::get)
            .put(Administer, stream_settings::put)
            .delete(Administer, stream_settings::delete),
        row("/api/v1/retention").get(Read, retention::get).put(Administer, retention::put),
        row("/api/v1/erasures")
            .get(Read, retention::list_erasures)
            .post(Administer, retention::request_erasure),
        row("/api/v1/erasures/{id}")
            .get(Read, retention::get_erasure)
            .delete(Administer, retention::cancel_erasure),
        row("/api/v1/records").get(Read, records::get),
        row("/api/v1/records/{seq}").get(Read, kv::record),
        row(CONSUME).get(Read, records::consume::get),
        row("/api/v1/watch").get(Read, watch::get),
        loki_row("/api/loki/api/v1/query_range", loki::again::range),
        loki_row("/api/loki/api/v1/query", loki::again::instant),
        loki_row("/api/loki/api/v1/index/stats", loki::query::stats),
        loki_row("/api/loki/api/v1/labels", loki::lists::labels),
        loki_row("/api/loki/api/v1/label/{name}/values", loki::lists::values),
        loki_row("/api/loki/api/v1/series", loki::lists::series),
        loki_row("/api/loki/api/v1/detected_fields", loki::fields::detected),
        row("/api/loki/api/v1/tail").get(Read, loki::tail::get),
        row("/api/v1/seal").post(Everything, seal::post),
        row("/api/v1/backups").post(Everything, backups::post),
        row("/api/v1/segments").get(Proofs, segments::get),
        row("/api/v1/segments/{id}/file").get(Everything, segment_file::get),
        row("/api/v1/segments/{id}/checkpoint").get(Proofs, segment_file::checkpoint),
        row("/api/v1/proofs/inclusion/{seq}").get(Proofs, proofs::inclusion),
        row("/api/v1/proofs/consistency").get(Evidence, proofs::consistency),
        row("/api/v1/proofs/key/{hash}").get(Proofs, key_proofs::key),
        row("/api/v1/proofs/heads").get(Proofs, key_proofs::heads),
        row("/api/v1/proofs/leaves").get(Proofs, expired::leaves),
        row("/api/v1/proofs/expired").get(Everything, expired::streams),
        row("/api/v1/proofs/streams/{stream}")
            .get(Evidence, stream_proofs::get)
            .post(Evidence, stream_proofs::post),
        row("/api/v1/keys").get(Evidence, proofs::keys),
        row("/api/v1/access/me").get(Identity, access::me),
        row("/api/v1/access/keys").get(Administer, access::list).post(Administer, access::create),
        row("/api/v1/access/keys/{id}").delete(Administer, access::revoke),
        row("/api/v1/access/keys/{id}/rotate").post(Administer, access::rotate),
        row("/api/v1/audit").get(Administer, audit::get),
        row("/api/v1/config/reload").post(Administer, reload::post),
        row("/api/v1/checkpoints/cosigned").get(Evidence, proofs::cosigned),
        row("/checkpoint").get(Proofs, proofs::checkpoint),
        row("/tile/{*path}").get(Proofs, tiles::get),
        row("/verify/{*key}").get(Read, verify::get),
        row("/api/v1/status").get(Metrics, status::status),
        row("/api/v1/health").get(Nothing, status::health),
        row("/health").get(Nothing, status::health),
        row("/livez").get(Nothing, status::livez),
        row("/readyz").get(Nothing, status::readyz),
        row("/metrics").get(Metrics, status::metrics),
        row("/api/v1/metrics").get(Metrics, status::metrics),
        row("/api/v1/metrics/hour").get(Metrics, status::last_hour),
        row("/api/v1/metrics/streams").get(Members, stream_metrics::get),
        row("/metrics/prometheus").get(Metrics, status::prometheus),
        row("/openapi.json").get(Nothing, status::openapi),
        row("/ui").get(Nothing, ui::page),
        row("/ui/{*path}").get(Nothing, ui::file),
        row("/cluster/status").get(Members, cluster::status),
        row("/cluster/info").get(Members, cluster::status),
        row("/api/v1/cluster/status").get(Members, cluster::status),
        row("/cluster/members").get(Members, cluster::members),
        row("/cluster/nodes").get(Members, cluster::members),
        row("/api/v1/cluster/nodes").get(Members, cluster::members).post(Administer, administer::add_node),
        row("/api/v1/cluster/nodes/{id}").delete(Administer, administer::remove_node),
        row("/api/v1/cluster/nodes/{id}/promote").post(Administer, administer::promote_node),
        row("/api/v1/cluster/transfer-leader").post(Administer, administer::transfer_leader),
        row("/init").post(Administer, administer::init),
        row("/add-learner").post(Administer, administer::add_learner),
        row("/change-membership").post(Administer, administer::change_membership),
        row("/cluster/leader").get(Members, cluster::leader),
        row("/cluster/leader/info").get(Members, cluster::leader),
        row("/leader").get(Members, cluster::leader),
        row("/is-leader").get(Nothing, cluster::is_leader),
        row("/put").put(Write, compat::put),
        row("/get/{*key}").get(Read, compat::get),
        row("/write").post(Change, compat::write),
        row("/read").post(Read, compat::read),
    ]
}

/// Paths that end where a key should begin: an empty key is a bad key, not an unknown path; /ui and the event routes
/// ignore a last slash.
fn without_key() -> Vec<Row> {
    vec![
        row("/api/v1/kv/")
            .get(Need::Read, kv::get)
            .put(Need::Write, kv::put)
            .delete(Need::Delete, kv::delete),
        row("/get/").get(Need::Read, compat::get),
        row("/verify/").get(Need::Read, verify::get),
        row("/api/v1/events/").get(Need::Read, events::streams::get),
        sender_row("/api/v1/events/{stream}/")
            .get(Need::Identity, events::probe)
            .options(Need::Nothing, events::webhook::handshake),
        splunk_row("/services/collector/"),
        row("/ui/").get(Need::Nothing, ui::page),
    ]
}

/// All rows of the router.
pub(super) fn rows() -> impl Iterator<Item = Row> {
    table().into_iter().chain(without_key()).chain(methods::rows())
}

/// Whether a route is open to those who may read the metrics.
pub(super) fn needs_metrics(route: &str) -> bool {
    static PATHS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let rows = table().into_iter().filter(|row| row.needs.iter().any(|(_, need)| *need == Need::Metrics));
        rows.map(|row| row.path).collect()
    });
    PATHS.contains(&route)
}

/// The router over [`table`].
pub(crate) fn router(app: Arc<App>) -> Router {
    let mut router = Router::new();
    for row in rows() {
        router = router.route(row.path, row.handler);
    }
    router.fallback(unknown).method_not_allowed_fallback(wrong_method).with_state(app)
}

/// What each route is called where answers are counted.
pub(crate) struct Names(matchit::Router<&'static str>);

impl Names {
    /// The routes of [`table`], matched as the router does.
    pub(crate) fn new() -> Self {
        let mut names = matchit::Router::new();
        for row in table().into_iter().chain(methods::rows()) {
            // The router has taken the same paths.
            let _ = names.insert(row.path, row.path);
        }
        Self(names)
    }

    /// The route of a request, `other` where there is none, and the size of the key in it.
    pub(crate) fn of(&self, path: &str, is_key: bool) -> (&'static str, Option<usize>) {
        if is_key {
            return ("/{key}", Some(decoded_len(&path[path.len().min(1)..])));
        }
        let found = self.0.at(path);
        found.map_or(("other", None), |found| (*found.value, found.params.get("key").map(decoded_len)))
    }
}

/// Bytes of a text without its percent signs.
fn decoded_len(text: &str) -> usize {
    text.len() - 2 * memchr::memchr_iter(b'%', text.as_bytes()).count().min(text.len() / 3)
}

/// Axum knows the methods and adds `Allow` afterwards; [`finish`] then writes the problem. What the client is still
/// sending is taken first: else the connection would end under its next request.
async fn wrong_method(State(app): State<Arc<App>>, Scoped(scope): Scoped, request: AxumRequest) -> Response {
    if let Err(error) = scope.admit(Need::Identity) {
        let problem = refusal(error, request.headers());
        return refuse(&app, request, problem).await;
    }
    let refused = refuse(&app, request, Problem::method_not_allowed("")).await;
    let mut response = hyper::StatusCode::METHOD_NOT_ALLOWED.into_response();
    keep_connection(&refused, &mut response);
    response
}

/// Says of the connection what the other answer says.
fn keep_connection(from: &Response, to: &mut Response) {
    if let Some(connection) = from.headers().get(CONNECTION) {
        to.headers_mut().insert(CONNECTION, connection.clone());
    }
}

/// What a client may have meant who gets 405 at this path.
pub(crate) fn advice_for(path: &str) -> &'static str {
    match path {
        "/api/v1/events" | "/api/v1/events/" => {
            "; to send events, name their stream: POST /api/v1/events/{stream}"
        }
        _ if path.starts_with("/api/") => "",
        _ => "; for a key of this name, use /api/v1/kv/ followed by the name",
    }
}

/// Gives the router's own 405 a document.
pub(crate) fn finish(response: Response, advice: &str) -> Response {
    if response.status() != hyper::StatusCode::METHOD_NOT_ALLOWED
        || response.headers().contains_key("content-type")
    {
        return response;
    }
    let allow = response.headers().get(ALLOW).and_then(|allow| allow.to_str().ok()).unwrap_or_default();
    let problem = Problem::method_not_allowed(&allow.replace(',', ", "));
    let detail = format!("{}{advice}", problem.detail());
    let mut answer = problem.with_detail(detail).into_response();
    keep_connection(&response, &mut answer);
    answer
}

/// Paths of the contract that this version does not have.
const NOT_BUILT: [&str; 2] = ["/docs", "/v3/"];

/// A client without credentials gets 401, and so does not learn which paths exist.
async fn unknown(State(app): State<Arc<App>>, Scoped(scope): Scoped, request: AxumRequest) -> Response {
    let problem = match scope.admit(Need::Identity) {
        Ok(()) => match request.extensions().get() {
            Some(dialect) => call::unknown_method(*dialect, request.uri().path()),
            None => no_such_path(request.method(), request.uri().path()),
        },
        Err(error) => refusal(error, request.headers()),
    };
    refuse(&app, request, problem).await
}

fn no_such_path(method: &Method, path: &str) -> Problem {
    let writes_a_key = matches!(*method, Method::PUT | Method::DELETE) && !path.starts_with("/api/v1/");
    if let Some(problem) = events::fixed::misdirected(method, path) {
        problem
    } else if !writes_a_key
        && NOT_BUILT.iter().any(|known| path == *known || (known.ends_with('/') && path.starts_with(known)))
    {
        Problem::new(Code::NoSuchRoute, format!("{path} is not implemented in this version"))
    } else if !writes_a_key && path.starts_with(loki::PATH_PREFIX) {
        loki::no_such_route(path)
    } else if path.starts_with("/api/v1/") {
        Problem::new(
            Code::NoSuchRoute,
            format!("path {path} not found; in /api/v1/kv/{{key}}, encode slashes in the key as %2F"),
        )
    } else {
        Problem::new(
            Code::InvalidKey,
            "the first segment of this path is reserved; for a key of that name, use /api/v1/kv/ followed by the key",
        )
    }
}

/// Whether a request is a probe: never limited, so that an orchestrator does not kill a busy node.
pub(crate) fn is_probe(method: &Method, path: &str) -> bool {
    (*method == Method::GET
        && matches!(path, "/livez" | "/readyz" | "/health" | "/api/v1/health" | etcd::paths::HEALTH_PATH))
        || (*method == Method::POST && path == grpc::HEALTH_CHECK)
}

/// Whether a request may scan for long, and has no effect that must outlive its client.
pub(crate) fn is_search(path: &str) -> bool {
    path == "/api/v1/records" || path == CONSUME || path.starts_with(loki::PATH_PREFIX)
}

/// Turns hyper's body into axum's for the router.
pub(crate) fn boxed<Bd>(body: Bd) -> Body
where
    Bd: hyper::body::Body<Data = bytes::Bytes> + Send + 'static,
    Bd::Error: Into<axum::BoxError>,
{
    Body::new(body)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, time::Duration};

    use engine::node::StartNote;
    use hyper::{Request, StatusCode};

    use super::*;
    use crate::{
        api::{
            app::{live_limits::Limits, starting::Starting},
            guard::Guard,
            router::dispatch::Server,
        },
        metrics::Metrics,
    };

    /// The table says which methods a path has; its handlers decide. They have to say the same.
    #[tokio::test]
    async fn every_path_has_the_methods_of_its_row_and_no_others() {
        let starting = Starting::new(1, "balanced", StartNote::default());
        let server = Server::new(App {
            tls: Default::default(),
            backend: Box::new(starting.clone()),
            node: Arc::new(starting),
            metrics: Arc::new(Metrics::new()),
            limits: Limits::default(),
            reloads: None,
            guard: Guard::default(),
            slow_request: Duration::ZERO,
        });
        // The other methods of a fixed path are those of a key.
        for row in table().into_iter().filter(|row| !events::fixed::is_fixed(&Method::POST, row.path)) {
            let path = row
                .path
                .replace("{seq}", "0")
                .replace("{hash}", "0")
                .replace("{stream}", "s")
                .replace("{*suffix}", "_license")
                .replace("{key}", "k")
                .replace("{*key}", "k")
                .replace("{*path}", if row.path.starts_with("/ui") { ui::PAGE } else { "0/000" });
            let mut served: BTreeSet<String> =
                row.needs.iter().map(|(name, _)| name.to_uppercase()).collect();
            if served.contains("GET") {
                served.insert("HEAD".into());
            }
            for method in ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS", "TRACE", "PURGE"] {
                let request = Request::builder().method(method).uri(&path).body(Body::empty()).unwrap();
                let slot = base::memory::Slot::open(server.app.memory(), false);
                let carrier =
                    crate::api::router::carrier::Carrier { slot: &slot, stream: None, newcomer: None };
                let response = server.answer([127, 0, 0, 1].into(), carrier, request).await;
                let refused = response.status() == StatusCode::METHOD_NOT_ALLOWED;
                assert_eq!(refused, !served.contains(method), "{method} {path}: {}", response.status());
                if refused {
                    let allow = response.headers()[ALLOW].to_str().unwrap().split(", ");
                    assert_eq!(allow.map(String::from).collect::<BTreeSet<_>>(), served, "{method} {path}");
                    assert_eq!(response.headers()["content-type"], "application/problem+json");
                }
            }
        }
    }
}
