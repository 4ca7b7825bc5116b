//! TLS 1.3 between members, without certificates to manage.
//!
//! The answerer shows a throwaway certificate that nobody verifies. Members then prove the cluster's secret inside the
//! session, and the proofs cover its [`channel_binding`] (the idea of RFC 9266). A relay in the middle has two sessions with
//! two bindings, so no proof that it passes on fits.

use std::{
    error::Error,
    io,
    sync::{Arc, LazyLock},
};

use rustls::{ProtocolVersion, ServerConfig, pki_types::PrivatePkcs8KeyDer, version::TLS13};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::{ClientTls, Stream, provider, stream::RECORD_BYTES};

/// The ALPN name and the exporter's label are frozen: members of different versions must agree.
const PROTOCOL: &[u8] = b"scribe-member";
const EXPORTER_LABEL: &[u8] = b"EXPORTER-scribe-member";

static ANSWERER: LazyLock<Result<Arc<ServerConfig>, String>> =
    LazyLock::new(|| answerer().map_err(|error| error.to_string()));

fn answerer() -> Result<Arc<ServerConfig>, Box<dyn Error>> {
    let made = rcgen::generate_simple_self_signed(["scribe-member".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    config.send_tls13_tickets = 0;
    config.max_fragment_size = Some(RECORD_BYTES);
    Ok(Arc::new(config))
}

/// Opens a session with a peer that is not authenticated yet.
///
/// # Errors
/// The peer hangs up, or does not speak this protocol over TLS 1.3.
pub async fn connect(socket: TcpStream) -> io::Result<Stream> {
    let config = ClientTls::unverified().config(&[PROTOCOL]).map_err(io::Error::other)?;
    let name = socket.peer_addr()?.ip().into();
    checked(Stream::connect(socket, config, name).await?)
}

/// Answers a session of a peer that is not authenticated yet.
///
/// # Errors
/// As [`connect`].
pub async fn accept(socket: TcpStream) -> io::Result<Stream> {
    let config = ANSWERER.clone().map_err(io::Error::other)?;
    checked(Stream::accept(socket, config).await?.with_large_writes())
}

/// Before TLS 1.3 a relay can give two sessions the same exporter.
fn checked(stream: Stream) -> io::Result<Stream> {
    let fits = stream.session().is_some_and(|session| {
        session.protocol_version() == Some(ProtocolVersion::TLSv1_3)
            && session.alpn_protocol() == Some(PROTOCOL)
    });
    if fits { Ok(stream) } else { Err(io::Error::other("the peer speaks another protocol over TLS")) }
}

/// Bytes that only the two ends of this session share; `None` in clear text.
///
/// # Errors
/// The handshake is not complete.
pub fn channel_binding(stream: &Stream) -> io::Result<Option<[u8; 32]>> {
    let Stream::Tls(stream) = stream else { return Ok(None) };
    let exported = match &**stream {
        TlsStream::Client(stream) => stream.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None),
        TlsStream::Server(stream) => stream.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None),
    };
    exported.map(Some).map_err(io::Error::other)
}
