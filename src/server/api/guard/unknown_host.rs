//! Keeps web pages from using a node without authentication by [DNS rebinding](base::config::host_names).
//!
//! | under an unknown name | on loopback, or with `security.allowed_hosts` | otherwise |
//! |---|---|---|
//! | any request with `Origin` | refused | refused |
//! | a read without `Origin`, as a page makes it of its own site | refused | served |
//! | a write without `Origin`, a probe, a shipper's handshake | served | served |
//!
//! Browsers send `Origin` with every write. A write without it comes from a shipper, which would drop its events after a 403.

use std::{net::SocketAddr, sync::atomic::Ordering::Relaxed};

use base::{
    access::{Need, Scope},
    tls::NodeTls,
};
use hyper::{Method, Request, header::ORIGIN, http::Extensions};

use super::{Caller, Guard};
use crate::api::{extensions::Vouched, response::problem::Problem};

/// The longest DNS name.
const NAME_CHARS_MAX: usize = 253;

/// How the paths of those calls end that only read, although their method and their need also fit a change.
const READING_CALLS: [&str; 4] = ["Access/ListKeys", "Access/Audit", "Lease/LeaseLeases", "/lease/leases"];

/// Marks a request that may read nothing, with the name that it has used.
#[derive(Clone, Debug)]
pub(crate) struct UnknownHost(String);

impl UnknownHost {
    /// Lets a read pass unless its request has this mark.
    ///
    /// # Errors
    /// 403.
    pub fn check(request: &Extensions) -> Result<(), Problem> {
        request.get::<Self>().map_or(Ok(()), |Self(host)| Err(Problem::unknown_host(host)))
    }

    /// As [`UnknownHost::check`], for any request to a route with this need.
    ///
    /// # Errors
    /// 403.
    pub fn check_route<B>(need: Need, request: &Request<B>) -> Result<(), Problem> {
        if is_read(need, request.method(), request.uri().path()) {
            Self::check(request.extensions())
        } else {
            Ok(())
        }
    }
}

fn is_read(need: Need, method: &Method, path: &str) -> bool {
    match need {
        Need::Nothing | Need::Identity | Need::Write | Need::Delete | Need::Change => false,
        Need::Read | Need::Proofs | Need::Metrics | Need::Members => true,
        Need::Evidence | Need::Everything | Need::Administer => {
            method.is_safe() || READING_CALLS.iter().any(|end| path.ends_with(end))
        }
    }
}

impl Guard {
    /// Tells the guard where the node listens, which a host name in the configuration does not say.
    pub(crate) fn set_bound(&self, clients: SocketAddr, monitor: Option<SocketAddr>) {
        let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        self.0.is_on_loopback.store(is_loopback(clients), Relaxed);
        self.0.is_monitor_on_loopback.store(monitor.is_some_and(is_loopback), Relaxed);
    }

    /// Gives a request the mark [`UnknownHost`] where the table above says so.
    pub(in crate::api) fn judge_host<B>(&self, caller: &Caller, tls: &NodeTls, request: &mut Request<B>) {
        if !matches!(caller.scope, Scope::Open) || caller.sharing.is_allowed() {
            return;
        }
        let policy = self.0.policy.load();
        let is_on_loopback = match request.extensions().get() {
            Some(Vouched::Monitor) => &self.0.is_monitor_on_loopback,
            _ => &self.0.is_on_loopback,
        };
        if !(is_on_loopback.load(Relaxed) || policy.lists_hosts || request.headers().contains_key(ORIGIN)) {
            return;
        }
        let is_in_certificate = |host: &str| tls.server().is_some_and(|server| server.is_valid_for(host));
        let unknown = policy
            .host_names
            .unknown(request.uri(), request.headers())
            .find(|host| !is_in_certificate(host))
            .map(|host| UnknownHost(host.chars().take(NAME_CHARS_MAX).collect()));
        if let Some(unknown) = unknown.filter(|_| !super::caller::is_member(&policy, request)) {
            request.extensions_mut().insert(unknown);
        }
    }
}
