//! The router without a socket, for simulations.

use std::{
    convert::Infallible,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use axum::body::Body;
use base::memory::Slot;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, combinators::BoxBody};
use hyper::{Request, Response};

use super::{call, carrier::Carrier, dispatch::Server, route};
use crate::api::{app::App, grpc::Dialect};

const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The route of every path that is none of the server's own.
const KEY_ROUTE: &str = "/{key}";

/// Takes requests through the guard and the router as a connection does, on the caller's task.
#[doc(hidden)]
pub struct InProcess {
    server: Server,
    paths: matchit::Router<&'static str>,
}

impl InProcess {
    #[must_use]
    pub fn new(app: App) -> Self {
        let mut paths = matchit::Router::new();
        for row in route::rows() {
            // The router takes the same paths.
            let _ = paths.insert(row.path, row.path);
        }
        Self { server: Server::new(app), paths }
    }

    /// Every method and route that has a handler, with those of gRPC and etcd.
    #[must_use]
    pub fn routes() -> Vec<(String, &'static str)> {
        let of_keys = ["get", "head", "put", "delete"].map(|method| (method, KEY_ROUTE));
        let of_rows =
            route::rows().flat_map(|row| row.needs.into_iter().map(move |(method, _)| (method, row.path)));
        of_rows.chain(of_keys).map(|(method, route)| (method.to_uppercase(), route)).collect()
    }

    /// The route that answers at a path.
    #[must_use]
    pub fn route_of(&self, path: &str) -> &'static str {
        self.paths.at(path).map_or(KEY_ROUTE, |found| found.value)
    }

    /// Answers one request.
    #[must_use = "the request is made when this is awaited"]
    pub fn answer<B>(&self, request: Request<B>) -> BoxFuture<'_, Response<Body>>
    where
        B: hyper::body::Body<Data = Bytes, Error = Infallible> + Send + Sync + 'static,
    {
        self.answer_boxed(request.map(BodyExt::boxed))
    }

    /// Both the body and the future are boxed, so that the server is not compiled again in the caller's crate.
    fn answer_boxed(&self, request: Request<BoxBody<Bytes, Infallible>>) -> BoxFuture<'_, Response<Body>> {
        Box::pin(async move {
            let slot = Slot::open(self.server.app.memory(), self.server.app.guard.asks());
            let carrier = Carrier { slot: &slot, stream: None, newcomer: None };
            match Dialect::of(&request) {
                Some(dialect) => {
                    call::answer(&self.server, &Arc::default(), CLIENT, carrier, dialect, request).await
                }
                None => self.server.answer(CLIENT, carrier, request).await,
            }
        })
    }
}
