//! Takes a gRPC or gateway call through the router, and refuses it in the call's dialect.

use std::{net::IpAddr, sync::Arc};

use axum::body::Body;
use hyper::{Request, Response};

use super::{carrier::Carrier, dispatch::Server};
use crate::api::{
    etcd::{self, auth::Credentials},
    grpc::{Dialect, status::Failure},
    request::body::Incoming,
    response::problem::Problem,
    timing::watchdog::Signs,
};

/// Answers a call, whichever layer refuses it, in the call's dialect.
pub(crate) async fn answer(
    server: &Server,
    signs: &Arc<Signs>,
    from: IpAddr,
    carrier: Carrier<'_>,
    dialect: Dialect,
    mut request: Request<impl Incoming>,
) -> Response<Body> {
    request.extensions_mut().insert(dialect);
    request.extensions_mut().insert(from);
    request.extensions_mut().insert(Arc::clone(signs));
    let credentials = match dialect {
        Dialect::Scribe => Credentials::Token,
        _ => Credentials::present(&mut request, dialect, server.app.limits.read_timeout()).await,
    };
    let response = server.answer(from, carrier, request).await;
    if response.status().is_success() {
        return response;
    }
    let (parts, body) = response.into_parts();
    let document = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let mut failure = Failure::from_document(parts.status, &document);
    credentials.explain(&mut failure);
    failure.into_response(dialect, parts.headers)
}

/// The refusal of a path that is no method here.
pub(crate) fn unknown_method(dialect: Dialect, path: &str) -> Problem {
    if dialect != Dialect::Scribe {
        return etcd::errors::unimplemented(path);
    }
    Problem::unimplemented(format!("method {path} not found; use server reflection to list the methods"))
}
