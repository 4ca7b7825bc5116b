//! TLS for the client port, for clients, and between members, all by rustls with the `ring` provider.
//!
//! This module reads certificates and builds configurations. It does not own listeners (`api`), what a client
//! certificate is allowed to do (`access`), or how members authenticate each other inside a session
//! (`cluster::transport`).

mod certificate;
mod client;
mod explain;
pub mod members;
mod node;
pub mod pem;
mod revocation;
mod secrets;
mod server;
mod stream;

use std::sync::{Arc, LazyLock};

use rustls::{CipherSuite, crypto::CryptoProvider, pki_types::UnixTime};
use types::error::{Code, Error};

pub use self::{
    certificate::{CertificateInfo, date},
    client::{ClientTls, TlsFiles, server_name},
    explain::explain_to_client,
    node::{NodeTls, Prepared},
    secrets::{ClusterSecrets, weak_secret},
    server::{Expiry, ServerTls},
    stream::{HANDSHAKE_RECORD, Stream},
};

/// ALPN name of HTTP/1.1.
pub const HTTP1: &[u8] = b"http/1.1";
/// ALPN name of HTTP/2.
pub const HTTP2: &[u8] = b"h2";

/// Every builder names this provider: rustls panics when it has to choose one and a dependency has brought a second.
fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        #[expect(
            deprecated,
            reason = "ring lacks post-quantum key exchange, but the other provider needs cmake"
        )]
        let mut provider = rustls::crypto::ring::default_provider();
        // AES-128 comes first: it has fewer rounds than AES-256 and is as strong as the key exchange.
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

/// Seconds since 1970 by the clock that rustls checks certificates against. Simulations use no TLS.
#[must_use]
pub fn now_secs() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

fn invalid(why: impl Into<String>) -> Error {
    Error::new(Code::InvalidConfig, why)
}
