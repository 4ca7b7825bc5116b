//! How a client is connected: in clear text, by TLS with or without a certificate, or to the monitoring port. That decides
//! whether its requests are served at all, and whom the guard takes it for when it shows no key.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use base::{
    access::certificate_name,
    tls::{CertificateInfo, NodeTls, ServerTls, Stream},
};
use hyper::{HeaderMap, Method, Request};
use tokio::sync::watch;
use types::error::Code;

use super::conn::Stop;
use crate::api::{extensions::Vouched, response::problem::Problem};

/// All that `network.monitor_addr` serves.
const MONITOR_PATHS: [&str; 8] = [
    "/livez",
    "/readyz",
    "/health",
    "/api/v1/health",
    "/is-leader",
    "/metrics",
    "/metrics/prometheus",
    "/api/v1/metrics",
];

/// How a client is connected: in clear text or by TLS.
pub(crate) enum Channel {
    Plain,
    Monitor,
    Tls { certificate: Option<Vouched>, is_distrusted: Arc<AtomicBool> },
}

impl Channel {
    /// The channel of a completed handshake. Replaces `stop` by a signal that also drains the connection once its client
    /// would not pass a handshake any more.
    pub fn tls(
        tls: &NodeTls,
        admitted_by: Arc<ServerTls>,
        stream: &Stream,
        stop: &mut watch::Receiver<Stop>,
    ) -> Self {
        let chain =
            stream.session().and_then(|session| session.peer_certificates()).unwrap_or_default().to_vec();
        let certificate = chain.first().and_then(|leaf| CertificateInfo::parse(leaf)).map(|leaf| {
            Vouched::Certificate(leaf.names.iter().map(|name| certificate_name::hash(name)).collect())
        });
        let is_distrusted = Arc::new(AtomicBool::new(false));
        let (stopper, own_stop) = watch::channel(*stop.borrow_and_update());
        let mut server_stop = std::mem::replace(stop, own_stop);
        let (tls, distrusted) = (tls.clone(), Arc::clone(&is_distrusted));
        // A task of its own, so that requests do not poll any of this.
        tokio::spawn(async move {
            let mut distrust = std::pin::pin!(tls.distrusts(admitted_by, &chain));
            while *stopper.borrow() != Stop::Cut {
                let next = tokio::select! {
                    () = stopper.closed() => return,
                    changed = server_stop.changed() => changed.map_or(Stop::Cut, |()| *server_stop.borrow()),
                    () = &mut distrust, if !distrusted.load(Relaxed) => {
                        distrusted.store(true, Relaxed);
                        Stop::Drain
                    }
                };
                stopper.send_replace(next);
            }
        });
        Self::Tls { certificate, is_distrusted }
    }

    /// Lets a request pass and attaches what the channel vouches for.
    ///
    /// # Errors
    /// The problem to answer with.
    pub fn admit<B>(&self, tls: &NodeTls, peer: IpAddr, request: &mut Request<B>) -> Result<(), Problem> {
        match self {
            Self::Plain => {
                if tls
                    .server()
                    .is_some_and(|server| !allows_plain(&server.settings.plain, peer, request.headers()))
                {
                    return Err(Problem::tls_required());
                }
            }
            Self::Monitor => {
                let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
                if !is_read || !MONITOR_PATHS.contains(&request.uri().path()) {
                    return Err(Problem::new(
                        Code::NoSuchRoute,
                        "network.monitor_addr serves probes and metrics only",
                    ));
                }
                request.extensions_mut().insert(Vouched::Monitor);
            }
            Self::Tls { is_distrusted, .. } if is_distrusted.load(Relaxed) => {
                let detail = "the client certificate is missing or no longer trusted: reconnect with a trusted certificate";
                return Err(Problem::new(Code::Forbidden, detail).closing());
            }
            Self::Tls { certificate: Some(certificate), .. } => {
                request.extensions_mut().insert(certificate.clone());
            }
            Self::Tls { certificate: None, .. } => {}
        }
        Ok(())
    }
}

/// Applies `security.tls.plain`. A proxy on this machine makes every client look local, so forwarded requests are not.
fn allows_plain(policy: &str, peer: IpAddr, headers: &HeaderMap) -> bool {
    const FORWARDING: [&str; 6] =
        ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];
    match policy {
        "allow" => true,
        "loopback" => {
            peer.to_canonical().is_loopback() && !FORWARDING.iter().any(|name| headers.contains_key(*name))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_loopback_excludes_other_machines() {
        let allows = |policy, peer: &str| allows_plain(policy, peer.parse().unwrap(), &HeaderMap::new());
        assert!(allows("loopback", "::ffff:127.0.0.1") && allows("allow", "192.0.2.1"));
        assert!(!allows("loopback", "192.0.2.1") && !allows("refuse", "127.0.0.1"));
    }
}
