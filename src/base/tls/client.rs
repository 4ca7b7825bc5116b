//! The client's side: which servers it trusts, and the certificate that it shows.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, LazyLock},
};

use clap::builder::{OsStringValueParser, TypedValueParser};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};
use types::error::Result;

use super::{CertificateInfo, invalid, pem::PemFile, provider, stream::RECORD_BYTES};

/// The PEM files of a client; also the flags of every program that is one.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct TlsFiles {
    /// CA certificates (PEM) for verifying https servers; defaults to the system trust store.
    #[arg(long, global = true, env = "SCRIBE_CACERT", value_name = "FILE", value_parser = any_path())]
    #[arg(help_heading = "Connection options", display_order = 100)]
    pub cacert: Option<PathBuf>,
    /// Client certificate (PEM) for mTLS.
    #[arg(long, global = true, env = "SCRIBE_CERT", value_name = "FILE", value_parser = any_path())]
    #[arg(help_heading = "Connection options", display_order = 100)]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate, PEM, unless it is in the same file.
    #[arg(long, global = true, env = "SCRIBE_CERT_KEY", value_name = "FILE", value_parser = any_path())]
    #[arg(help_heading = "Connection options", display_order = 100)]
    pub cert_key: Option<PathBuf>,
}

/// Also takes an empty path, which is how scripts unset a variable.
fn any_path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

impl TlsFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// `InvalidConfig`, with the file and what is wrong with it.
    pub fn load(&self) -> Result<ClientTls> {
        let read = |flag, path: &Option<PathBuf>| {
            let path = path.as_ref().filter(|path| !path.as_os_str().is_empty());
            path.map(|path| PemFile::read(flag, path)).transpose()
        };
        let trust = match read("--cacert", &self.cacert)? {
            Some(file) => Trust::File { roots: file.roots()?, pinned: file.certificates()? },
            None => Trust::System,
        };
        let identity = match (read("--cert", &self.cert)?, read("--cert-key", &self.cert_key)?) {
            (Some(cert), Some(key)) => Some(cert.with_key(&key)?),
            (Some(both), None) => Some(both.with_key(&both).map_err(|error| {
                invalid(format!(
                    "{}; if the key is in a separate file, pass it with --cert-key",
                    error.message()
                ))
            })?),
            (None, Some(key)) => {
                return Err(key.error("a client key requires its certificate: pass --cert too"));
            }
            (None, None) => None,
        };
        Ok(ClientTls { trust: Arc::new(trust), identity: identity.map(Arc::new) })
    }
}

/// A client's TLS settings, from [`TlsFiles::load`]. The default trusts the system's CAs and shows no certificate.
#[derive(Clone, Debug, Default)]
pub struct ClientTls {
    trust: Arc<Trust>,
    pub(super) identity: Option<Arc<CertifiedKey>>,
}

impl ClientTls {
    /// Accepts every server. Only for callers that authenticate the peer by other means or believe nothing it says.
    pub fn unverified() -> Self {
        Self { trust: Arc::new(Trust::Anybody), identity: None }
    }

    /// A rustls configuration that offers these application protocols.
    ///
    /// # Errors
    /// `InvalidConfig` if the provider supports no current version of TLS.
    pub fn config(&self, protocols: &[&[u8]]) -> Result<Arc<ClientConfig>> {
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(self.trust.clone());
        let mut config = match self.identity.clone() {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        config.max_fragment_size = Some(RECORD_BYTES);
        Ok(Arc::new(config))
    }
}

/// The name that the certificate at `HOST:PORT` must have.
///
/// # Errors
/// `InvalidInput` if the host is neither a DNS name nor an address.
pub fn server_name(authority: &str) -> io::Result<ServerName<'static>> {
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}

/// Loaded at the first handshake that needs them, so that plain HTTP never pays for it.
/// `SSL_CERT_FILE` and `SSL_CERT_DIR` replace the system's store. The file may name a server's own certificate, as `--cacert` may.
static SYSTEM_TRUST: LazyLock<Trust> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let file = std::env::var_os("SSL_CERT_FILE").and_then(|path| PemFile::read("SSL_CERT_FILE", path).ok());
    Trust::File { roots, pinned: file.and_then(|file| file.certificates().ok()).unwrap_or_default() }
});

#[derive(Debug, Default)]
enum Trust {
    #[default]
    System,
    /// The CAs of a file. A server may also show one of the file's certificates itself.
    File {
        roots: RootCertStore,
        pinned: Vec<CertificateDer<'static>>,
    },
    Anybody,
}

/// `openssl req -x509` makes a CA certificate without alternative names, which webpki refuses as a server's. The user has
/// named this very certificate, so its dates are checked, and its hosts if it has any.
fn verify_pinned(
    leaf: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let info = CertificateInfo::parse(leaf).ok_or(CertificateError::BadEncoding)?;
    match now.as_secs().cast_signed() {
        now if now < info.not_before => Err(CertificateError::NotValidYet.into()),
        now if now > info.not_after => Err(CertificateError::Expired.into()),
        _ if info.names_hosts() => verify_server_name(&ParsedCertificate::try_from(leaf)?, name),
        _ => Ok(()),
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verify_chain = |roots: &RootCertStore| {
            let leaf = ParsedCertificate::try_from(leaf)?;
            let algorithms = provider().signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms)?;
            verify_server_name(&leaf, name)
        };
        match self {
            Self::System => {
                return SYSTEM_TRUST.verify_server_cert(leaf, intermediates, name, &[], now);
            }
            Self::File { pinned, .. } if pinned.contains(leaf) => verify_pinned(leaf, name, now)?,
            Self::File { roots, .. } => verify_chain(roots)?,
            Self::Anybody => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, leaf, signed, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signed, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
