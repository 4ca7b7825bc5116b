//! What connections tell handlers, and handlers tell connections, as extensions of requests and responses.

use std::{convert::Infallible, sync::Arc};

use axum::extract::FromRequestParts;
use base::access::{Public, Scope, key::KeyHash};
use hyper::{
    HeaderMap,
    http::{Extensions, request::Parts},
};

/// What the connection says about a request's sender; the guard finds it among the request's extensions.
#[derive(Clone, Debug)]
pub(crate) enum Vouched {
    /// The sender has reached the monitoring port.
    Monitor,
    /// The sender has a verified certificate with these names.
    Certificate(Arc<[KeyHash]>),
}

/// Who has made a request that came through the router. Where that was not noted, it is a stranger.
pub(crate) fn scope_of(extensions: &Extensions) -> Scope {
    extensions.get().cloned().unwrap_or(Scope::Stranger { public: Public::default(), wrong: None })
}

/// Gives a handler the caller's scope.
pub(crate) struct Scoped(pub Scope);

impl<S: Sync> FromRequestParts<S> for Scoped {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(scope_of(&parts.extensions)))
    }
}

/// Which setting a socket is bound for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Client,
    Grpc,
    Monitor,
}

/// A response's extension: the trailers that end it when the node stops. Its chunks are whole messages.
#[derive(Clone)]
pub(crate) struct StopTrailers(pub Box<HeaderMap>);

/// A response's extension: instead of sending it, close the connection, or in HTTP/2 reset the stream.
#[derive(Clone, Copy)]
pub(crate) struct HangUp;

/// The mark of an answer that has no end of its own, and whose client goes on with another where this one breaks off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endless;

/// What an event ends with, and nothing else: their data has no line ends.
pub(crate) const EVENT_END: &[u8] = b"\n\n";

/// A response's extension: its 429 only paces the caller, who has exceeded no configured limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Paced;
