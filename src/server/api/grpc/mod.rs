//! gRPC on the clients' ports. A method is a route like any other, so keys, limits, audit and metrics are HTTP's.
//!
//! ```text
//! conn ─► answer ─► Server::answer ─► guard ─► router ─► methods ─► messages ─► kv bulk ledger cluster health
//!           ▲                                                                       │ frames, or a Problem
//!           └──── status: a problem document becomes grpc-status ◄──────────────────┘
//! ```

pub(crate) mod access;
mod batch_decoder;
pub(crate) mod bulk;
pub(crate) mod cluster;
pub(crate) mod etcd_status;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod ledger;
pub(crate) mod messages;
pub(crate) mod reflection;
pub(crate) mod response;
pub(crate) mod status;

use std::{net::IpAddr, sync::Arc, time::Duration};

use base::access::Scope;
use hyper::{HeaderMap, Method, Request, Version, http::request::Parts};
use types::error::Code;

use crate::api::{
    app::App,
    request::{
        body::is_grpc,
        query::{self, parse_digits},
    },
    response::problem::Problem,
    timing::watchdog::Signs,
};

/// A result whose error ends the call.
pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// The path of the health check, which is a probe like `/readyz`.
pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// The services that the router has methods of.
pub(super) const SERVICES: [&str; 14] = [
    "scribe.v1.Kv",
    "scribe.v1.Events",
    "scribe.v1.Ledger",
    "scribe.v1.Cluster",
    "scribe.v1.Access",
    "grpc.health.v1.Health",
    "etcdserverpb.KV",
    "etcdserverpb.Watch",
    "etcdserverpb.Lease",
    "v3lockpb.Lock",
    "v3electionpb.Election",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Cluster",
    "etcdserverpb.Auth",
];

/// How the messages and errors of a call are spelled. As a request's extension, it says that the path is no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// gRPC with the ledger's own errors.
    Scribe,
    /// gRPC with etcd's errors.
    Etcd,
    /// etcd's JSON gateway, over any version of HTTP.
    Gateway,
}

impl Dialect {
    /// The dialect of a request; none for plain HTTP. This hides no key, because keys take no POST.
    pub fn of<Bd>(request: &Request<Bd>) -> Option<Self> {
        if request.method() != Method::POST {
            return None;
        }
        let path = request.uri().path();
        if path.starts_with("/v3/") {
            return Some(Self::Gateway);
        }
        let is_call =
            request.version() == Version::HTTP_2 && is_grpc(request.headers()) && !query::is_reserved(path);
        let is_etcd = ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb."]
            .iter()
            .any(|package| path.starts_with(package));
        is_call.then_some(if is_etcd { Self::Etcd } else { Self::Scribe })
    }
}

/// One call that the guard has let through.
#[derive(Clone)]
pub(crate) struct Call {
    pub app: Arc<App>,
    pub scope: Scope,
    pub parts: Parts,
}

impl Call {
    /// Looks the caller up again: a key may be revoked while its stream is open.
    pub fn renew(&mut self) {
        self.app.guard.renew(&mut self.scope);
    }

    /// The client's address, for the audit.
    pub fn client_address(&self) -> Option<IpAddr> {
        Some(self.app.guard.client_address(*self.parts.extensions.get()?, &self.parts.headers))
    }

    /// Counts one more message of a stream against the caller's limits.
    pub fn charge(&self) -> Result<()> {
        let peer = self.parts.extensions.get::<IpAddr>();
        peer.map_or(Ok(()), |peer| self.app.guard.charge(&self.scope, *peer, &self.parts.headers))
    }

    /// Resolves when the node begins to stop.
    pub async fn stopping(&self) {
        Signs::stopped_for(&self.parts).await;
    }
}

/// The time that `grpc-timeout` gives a call: up to eight digits and a unit.
pub(crate) fn deadline(headers: &HeaderMap) -> Option<Duration> {
    let (unit, digits) = headers.get("grpc-timeout")?.as_bytes().split_last()?;
    let count = parse_digits(digits).filter(|_| digits.len() <= 8)?;
    Some(match unit {
        b'H' => Duration::from_hours(count),
        b'M' => Duration::from_mins(count),
        b'S' => Duration::from_secs(count),
        b'm' => Duration::from_millis(count),
        b'u' => Duration::from_micros(count),
        b'n' => Duration::from_nanos(count),
        _ => return None,
    })
}

pub(crate) fn malformed(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Malformed, detail)
}

/// The value of an enum field. A number of a newer client is refused rather than taken for the default.
pub(crate) fn known<E: TryFrom<i32>>(field: &str, number: i32) -> Result<E> {
    E::try_from(number).map_err(|_| malformed(format!("invalid value {number} for {field}")))
}

pub(crate) fn stopped() -> Problem {
    Problem::new(Code::Unavailable, "the node is stopping; resume on another member, or retry later")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_timeout_has_eight_digits_and_a_unit() {
        let of = |text: &str| {
            deadline(&HeaderMap::from_iter([("grpc-timeout".parse().unwrap(), text.parse().unwrap())]))
        };
        assert_eq!(of("250m"), Some(Duration::from_millis(250)));
        assert_eq!(of("99999999H"), Some(Duration::from_hours(99_999_999)));
        for bad in ["", "S", "5", "5s", "-1S", "18446744073709551615H"] {
            assert_eq!(of(bad), None, "{bad}");
        }
    }
}
