//! Takes one request through the guard to its handler, and counts, logs and traces the answer.

use std::{
    net::IpAddr,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use axum::{Router, body::Body, response::IntoResponse};
use base::{
    access::{Need, Scope},
    env::real::{descriptors_max, reserved_descriptors},
    memory::Account,
    steps::{Steps, noting},
    trace::Answered,
};
use futures_util::FutureExt;
use hyper::{
    Method, Request, Response,
    header::{CACHE_CONTROL, HeaderValue},
    service::Service,
};
use hyper_util::service::TowerToHyperService;
use tokio::time::{Instant, timeout};
use types::error::Code;

use super::{carrier::Carrier, lost, newcomers::TOO_MANY_CONNECTIONS, route};
use crate::api::{
    app::App,
    events::{
        self,
        refusal::{RefusalLog, Sender},
    },
    grpc,
    guard::Caller,
    http::{keys, ui},
    loki,
    request::{body::RequestBody, query},
    response::problem::{Problem, Slug},
    timing::slow::{Asked, SlowLog},
};

/// How long the body of a request is read whose key has no room for the connection, so that its client finds the refusal.
const UNCOUNTED_TIME_MAX: Duration = Duration::from_secs(1);

/// An app with its router: what each connection calls.
pub(crate) struct Server {
    pub app: Arc<App>,
    router: TowerToHyperService<Router>,
    names: route::Names,
    slow: SlowLog,
    refused_events: RefusalLog,
    /// The connections that the process has descriptors for.
    sockets_max: usize,
}

impl Server {
    pub(crate) fn new(app: App) -> Self {
        let app = Arc::new(app);
        let router = TowerToHyperService::new(route::router(Arc::clone(&app)));
        let slow = SlowLog::new(app.slow_request);
        let descriptors = descriptors_max();
        let sockets_max = descriptors.saturating_sub(reserved_descriptors(descriptors)) as usize;
        Self {
            router,
            names: route::Names::new(),
            app,
            slow,
            refused_events: RefusalLog::default(),
            sockets_max,
        }
    }

    /// Answers one request that has come from this address. Never fails: a panic in a handler is a 500.
    pub(crate) async fn answer<Bd>(
        &self,
        from: IpAddr,
        carrier: Carrier<'_>,
        request: Request<Bd>,
    ) -> Response<Body>
    where
        Bd: hyper::body::Body<Data = bytes::Bytes> + Send + Unpin + 'static,
        Bd::Error: Into<axum::BoxError>,
    {
        let _in_flight = self.app.metrics.enter();
        // That a node is not ready is an answer to whoever asks for it, not an error.
        let is_probe = route::is_probe(request.method(), request.uri().path());
        let began = Instant::now();
        let told = tracing::enabled!(target: base::log_target!(), tracing::Level::DEBUG)
            .then(|| format!("{} {}", request.method(), request.uri().path()));
        let sender = Sender::of(&request);
        let is_key = !query::is_reserved(request.uri().path())
            && sender.is_none()
            && request.extensions().get::<grpc::Dialect>().is_none();
        let (route, key_bytes) = self.names.of(request.uri().path(), is_key);
        let asked = Asked { route, method: method_name(request.method()), key_bytes };
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let is_loki = request.uri().path().starts_with(loki::PATH_PREFIX);
        let mut caller = self.app.guard.identify(from, &request);
        let tracer = self.app.metrics.tracer().filter(|_| !is_probe);
        let traced = tracer.and_then(|tracer| tracer.sample(request.headers()));
        // Handlers share nothing that a panic can leave half done: drafts are their own, permits give
        // themselves back.
        let (answered, steps) = {
            // Pinned in place: every async wrapper that takes a future by value copies its kilobytes once more.
            let dispatch =
                pin!(self.dispatch(&mut caller, carrier, is_key, sender.is_some(), route, request));
            let answer = AssertUnwindSafe(dispatch).catch_unwind();
            match self.slow.is_on() || traced.is_some() {
                true => noting(answer).await,
                false => (answer.await, Steps::new()),
            }
        };
        let mut response = match answered {
            Ok(response) => response,
            Err(_) => {
                base::error!("request handler panicked; returned status 500");
                Problem::new(Code::Internal, "internal error: a request handler panicked; see the node's log")
                    .into_response()
            }
        };
        let (status, took) = (response.status().as_u16(), began.elapsed());
        if let Some(request) = told {
            base::debug!(status, ?took, "{request}");
        }
        if self.slow.is_on() {
            self.slow.note(asked, status, took, &steps);
        }
        // Callers that were turned away must not fill the queue of traces.
        if let Some((tracer, context)) = tracer.zip(traced).filter(|_| !matches!(status, 401 | 429)) {
            tracer.record(context, Answered { method: asked.method, route, status, began }, &steps);
        }
        // Caches may keep what says nothing of them, a 404 too, and would give it when it has long changed.
        if is_read && !response.headers().contains_key(CACHE_CONTROL) {
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        }
        lost::mark(self.app.node.lost_records(), route, is_read, &mut response);
        self.app.guard.finish(&caller, asked, &mut response);
        self.app.metrics.answered(route, asked.method, status);
        if !is_probe && (response.status().is_client_error() || response.status().is_server_error()) {
            self.app.metrics.error(response.extensions().get::<Slug>().map_or("other", |slug| slug.0));
        }
        match sender {
            Some(sender) => {
                let totals = &self.app.metrics.events;
                Box::pin(sender.translate(response, caller.address, &self.refused_events, totals)).await
            }
            None if is_loki => Box::pin(loki::translate(response)).await,
            None => response,
        }
    }

    async fn dispatch<Bd>(
        &self,
        caller: &mut Caller,
        carrier: Carrier<'_>,
        is_key: bool,
        is_sender: bool,
        route: &str,
        mut request: Request<Bd>,
    ) -> Response<Body>
    where
        Bd: hyper::body::Body<Data = bytes::Bytes> + Send + Unpin + 'static,
        Bd::Error: Into<axum::BoxError>,
    {
        if let Some(preflight) = caller.sharing.preflight(request.method(), request.headers()) {
            return preflight;
        }
        self.app.guard.judge_host(caller, &self.app.tls, &mut request);
        // The rare steps are boxed: requests that are let through do not carry them.
        let (method, path) = (request.method(), request.uri().path());
        let is_guarded = !route::is_probe(method, path) && !ui::is_file(method, path);
        if is_guarded {
            if matches!(caller.scope, Scope::Unverified(_)) {
                Box::pin(self.app.guard.verify(&mut caller.scope, request.headers())).await;
            }
            let count_max = || self.app.limits.max_connections().min(self.sockets_max);
            if let Err(error) = carrier.slot.admit(caller.scope.holder(), carrier.stream, count_max) {
                if carrier.stream.is_none() || carrier.slot.is_unclaimed() {
                    self.app.metrics.connections.refused.fetch_add(1, Relaxed);
                }
                let (parts, body) = request.into_parts();
                let body = RequestBody::new(body, &parts.headers, self.app.limits.read_timeout());
                let _ = Box::pin(timeout(UNCOUNTED_TIME_MAX, body.refuse(error.clone().into()))).await;
                return Problem::from(error).closing().into_response();
            }
            let admitted = match self.app.guard.admit(caller, &request) {
                Err(refusal) if is_sender => {
                    Box::pin(caller.wait_for_allowance(refusal)).await.map(|patience| {
                        request.extensions_mut().insert(patience);
                    })
                }
                admitted => admitted,
            };
            if let Err(problem) = admitted {
                let (parts, body) = request.into_parts();
                let body = RequestBody::new(body, &parts.headers, self.app.limits.read_timeout());
                return Box::pin(body.refuse(problem)).await.into_response();
            }
        }
        if is_admitted(&caller.scope, is_guarded, route)
            && carrier.newcomer.is_some_and(|newcomer| !newcomer.admit())
        {
            return Problem::new(Code::Overloaded, TOO_MANY_CONNECTIONS).closing().into_response();
        }
        if let (Scope::Open | Scope::Of(_), Some(account)) =
            (&caller.scope, request.extensions().get::<Arc<Account>>())
        {
            account.authenticate();
        }
        let mut request = request.map(|body| caller.metered(body));
        // Events bypass the router, as keys do. The router refuses a caller who may not write.
        if route.starts_with(route::STREAM)
            && request.method() == Method::POST
            && caller.scope.admit(Need::Write).is_ok()
        {
            let appended = Box::pin(events::append(&self.app, &caller.scope, request.map(route::boxed)));
            return appended.await.unwrap_or_else(IntoResponse::into_response);
        }
        if !is_key {
            request.extensions_mut().insert(caller.scope.clone());
            let advice = route::advice_for(request.uri().path());
            // Boxed by axum anyway; nothing of it weighs on the raw path's future.
            let response = self.router.call(request.map(route::boxed)).await;
            return response.map_or_else(|never| match never {}, |response| route::finish(response, advice));
        }
        if let Some(redirect) = ui::redirect_home(&request) {
            return redirect;
        }
        let lacks_api = request.uri().path().starts_with("/loki/api/v1/");
        let answer = keys::call(&self.app, &caller.scope, request).await;
        answer.unwrap_or_else(|problem| {
            if lacks_api { loki::lacking_api(problem) } else { problem }.into_response()
        })
    }
}

/// Whether a request earns its connection a lasting place: by a key, or because the node is open to the public. A probe does not.
fn is_admitted(scope: &Scope, is_guarded: bool, route: &str) -> bool {
    let public_need = || if route::needs_metrics(route) { Need::Metrics } else { Need::Proofs };
    matches!(scope, Scope::Open | Scope::Of(_)) || (is_guarded && scope.admit(public_need()).is_ok())
}

/// A method's name in the metrics; a client may make up any.
fn method_name(method: &Method) -> &'static str {
    let known = ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH"];
    known.into_iter().find(|known| method == known).unwrap_or("other")
}
