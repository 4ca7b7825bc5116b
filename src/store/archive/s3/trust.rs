//! Whose certificates the store and STS may have: the system's CAs, and those in the file that `AWS_CA_BUNDLE` names.

use aws_smithy_http_client::tls::{TlsContext, TrustStore};
use base64::{Engine, prelude::BASE64_STANDARD};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};

use crate::archive::store::{Result, StoreError, Trouble};

const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// Reads the bundle, if the environment names one.
///
/// # Errors
/// [`Trouble::Denied`] for a file that cannot be read or has no certificate.
pub(super) fn from_environment() -> Result<TlsContext> {
    let Some(path) = std::env::var_os(CA_BUNDLE).filter(|path| !path.is_empty()) else {
        return Ok(TlsContext::default());
    };
    let refuse = |why: &dyn std::fmt::Display| {
        let what = format!(
            "{CA_BUNDLE} is set to {}, which is not a PEM file of CA certificates: {why}",
            path.display()
        );
        StoreError::new(Trouble::Denied, what)
    };
    let (mut trusted, mut usable) = (TrustStore::default(), RootCertStore::empty());
    for certificate in CertificateDer::pem_file_iter(&path).map_err(|error| refuse(&error))? {
        let certificate = certificate.map_err(|error| refuse(&error))?;
        // The SDK panics on a certificate that rustls cannot use, and long bundles have such.
        if usable.add(certificate.clone()).is_ok() {
            let text = BASE64_STANDARD.encode(certificate);
            trusted.add_pem_certificate(format!(
                "-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"
            ));
        }
    }
    if usable.is_empty() {
        return Err(refuse(&"no usable certificate found"));
    }
    TlsContext::builder().with_trust_store(trusted).build().map_err(|error| refuse(&error))
}
