//! One generation of the client port's TLS settings: the files as they were read, and what rustls made of them.

use std::sync::Arc;

use rustls::{
    ServerConfig,
    crypto::ring::Ticketer,
    pki_types::{CertificateDer, UnixTime},
    server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use types::error::Result;

use super::{
    CertificateInfo, ClientTls, HTTP1, HTTP2, date, invalid, now_secs,
    pem::PemFile,
    provider,
    revocation::{RevocationVerifier, Revocations},
    server_name,
};
use crate::config::TlsConfig;

/// Certificates are warned about from this long before they expire, but only in the last fifth of their lifetime:
/// short-lived ones are usually renewed with a third left.
const WARN_BEFORE_SECS: i64 = 30 * 86_400;

#[derive(PartialEq, Eq)]
struct Files {
    cert: PemFile,
    key: PemFile,
    ca: Option<PemFile>,
    crl: Option<PemFile>,
}

impl Files {
    fn read(settings: &TlsConfig) -> Result<Self> {
        let optional = |name, path: &str| (!path.is_empty()).then(|| PemFile::read(name, path)).transpose();
        Ok(Self {
            cert: PemFile::read("security.tls.cert_path", &settings.cert_path)?,
            key: PemFile::read("security.tls.key_path", &settings.key_path)?,
            ca: optional("security.tls.ca_cert_path", &settings.ca_cert_path)?,
            crl: optional("security.tls.crl_path", &settings.crl_path)?,
        })
    }

    fn revocations(&self) -> Result<Option<Revocations>> {
        self.crl.as_ref().zip(self.ca.as_ref()).map(|(crl, ca)| Revocations::load(crl, ca)).transpose()
    }

    fn verifier(
        &self,
        is_required: bool,
        revocations: Option<Revocations>,
    ) -> Result<Option<Arc<dyn ClientCertVerifier>>> {
        let Some(ca) = &self.ca else { return Ok(None) };
        let roots = revocations.as_ref().map_or_else(|| ca.roots(), |revocations| Ok(revocations.roots()))?;
        let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        if !is_required {
            builder = builder.allow_unauthenticated();
        }
        let inner = builder.build().map_err(|error| ca.error(error))?;
        let Some(revocations) = revocations else { return Ok(Some(inner)) };
        Ok(Some(Arc::new(RevocationVerifier { inner, revocations })))
    }

    fn expiries(&self, revocations: Option<&Revocations>) -> Result<Vec<Expiry>> {
        let mut expiries = Vec::new();
        for (file, pem) in [("cert", Some(&self.cert)), ("ca_cert", self.ca.as_ref())] {
            let certificates = pem.map(PemFile::certificates).transpose()?.unwrap_or_default();
            let infos = certificates.iter().filter_map(|der| CertificateInfo::parse(der));
            expiries.extend(infos.min_by_key(|info| info.not_after).map(|first| Expiry {
                file,
                at_secs: first.not_after,
                lifetime_secs: Some(first.not_after - first.not_before),
            }));
        }
        let due = revocations.and_then(Revocations::due_secs);
        expiries.extend(due.map(|at_secs| Expiry { file: "crl", at_secs, lifetime_secs: None }));
        Ok(expiries)
    }
}

/// When the first certificate of a file expires, or a revocation list is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The file's setting without `_path`: `cert`, `ca_cert` or `crl`.
    pub file: &'static str,
    /// Seconds since 1970.
    pub at_secs: i64,
    /// The whole validity period of that certificate; none for a revocation list.
    pub lifetime_secs: Option<i64>,
}

impl Expiry {
    fn warning(self, now_secs: i64) -> Option<String> {
        let what = match (self.file, self.at_secs - now_secs) {
            ("crl", ..0) => "the revocation list is still used, but its next update was due",
            (_, ..0) => "a certificate has expired",
            (_, left) if left < WARN_BEFORE_SECS.min(self.lifetime_secs? / 5) => "a certificate expires",
            _ => return None,
        };
        Some(format!("security.tls.{}_path: {what} at {}", self.file, date(self.at_secs)))
    }
}

/// Everything that a handshake on the client port needs. A reload makes a new one.
pub struct ServerTls {
    /// The settings that it was made from.
    pub settings: TlsConfig,
    /// The node's own certificate.
    pub leaf: CertificateInfo,
    /// One for each file that expires.
    pub expiries: Vec<Expiry>,
    pub config: Arc<ServerConfig>,
    identity: Arc<CertifiedKey>,
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    files: Files,
}

impl ServerTls {
    /// Reads the files that `settings` name. An expired certificate is accepted: refusing it would stop the node, too.
    ///
    /// # Errors
    /// `InvalidConfig`, with the file and what is wrong with it.
    pub fn load(settings: &TlsConfig) -> Result<Self> {
        let files = Files::read(settings)?;
        let identity = Arc::new(files.cert.with_key(&files.key)?);
        let leaf = identity.cert.first().and_then(|der| CertificateInfo::parse(der));
        let leaf = leaf.ok_or_else(|| files.cert.error("the first certificate is damaged"))?;
        let revocations = files.revocations()?;
        let expiries = files.expiries(revocations.as_ref())?;
        let verifier = files.verifier(settings.require_client_cert, revocations)?;
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(error.to_string()))?
            .with_client_cert_verifier(verifier.clone().unwrap_or_else(WebPkiClientVerifier::no_client_auth))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&identity))));
        config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
        // A resumed session skips the check of the client's certificate. So there is no resumption where one is asked
        // for, and each generation has its own ticket key.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        match verifier {
            Some(_) => config.send_tls13_tickets = 0,
            None => config.ticketer = Ticketer::new().map_err(|error| invalid(error.to_string()))?,
        }
        let settings = settings.clone();
        Ok(Self { settings, leaf, expiries, config: Arc::new(config), identity, verifier, files })
    }

    /// The next generation, if the settings or the contents of their files differ from this one's.
    /// A certificate that is valid now is never replaced by one that is not.
    pub(super) fn successor(&self, settings: &TlsConfig) -> Result<Option<Self>> {
        if *settings == self.settings && Files::read(settings)? == self.files {
            return Ok(None);
        }
        let (next, now_secs) = (Self::load(settings)?, now_secs());
        match next.why_invalid(now_secs) {
            Some(why) if self.why_invalid(now_secs).is_none() => Err(next.files.cert.error(why)),
            _ => Ok(Some(next)),
        }
    }

    /// Why clients refuse the chain at this time. The CA's own certificate is left out, since they use their copy of it.
    fn why_invalid(&self, now_secs: i64) -> Option<String> {
        let issuers = self.identity.cert.iter().skip(1).filter_map(|der| CertificateInfo::parse(der));
        let intermediates = issuers.filter(|info| info.subject != info.issuer);
        std::iter::once(self.leaf.clone()).chain(intermediates).find_map(|info| match now_secs {
            now if now < info.not_before => Some(format!(
                "the certificate {} is not valid before {}",
                info.subject,
                date(info.not_before)
            )),
            now if now > info.not_after => {
                Some(format!("the certificate {} expired at {}", info.subject, date(info.not_after)))
            }
            _ => None,
        })
    }

    /// The settings whose files differ in `next`.
    pub(super) fn changed_files(&self, next: &Self) -> Vec<&'static str> {
        let (old, new) = (&self.files, &next.files);
        let files = [
            ("security.tls.cert_path", old.cert != new.cert),
            ("security.tls.key_path", old.key != new.key),
            ("security.tls.ca_cert_path", old.ca != new.ca),
            ("security.tls.crl_path", old.crl != new.crl),
        ];
        files.into_iter().filter_map(|(setting, differs)| differs.then_some(setting)).collect()
    }

    /// Whether a client with this chain, which may be empty, would pass a handshake now.
    pub(super) fn admits(&self, chain: &[CertificateDer<'_>]) -> bool {
        match (chain, &self.verifier) {
            ([], _) => !self.settings.require_client_cert,
            ([leaf, rest @ ..], Some(verifier)) => {
                verifier.verify_client_cert(leaf, rest, UnixTime::now()).is_ok()
            }
            (_, None) => false,
        }
    }

    /// An unverifying client that shows the node's own certificate.
    pub fn as_client(&self) -> ClientTls {
        let mut client = ClientTls::unverified();
        client.identity = Some(Arc::clone(&self.identity));
        client
    }

    /// Whether the certificate is valid for the host of `HOST:PORT`.
    #[must_use]
    pub fn is_valid_for(&self, authority: &str) -> bool {
        let leaf = self.identity.end_entity_cert().and_then(ParsedCertificate::try_from);
        let (Ok(leaf), Ok(name)) = (leaf, server_name(authority)) else { return false };
        rustls::client::verify_server_name(&leaf, &name).is_ok()
    }

    /// What an operator should know about these files.
    #[must_use]
    pub fn warnings(&self, now_secs: i64) -> Vec<String> {
        let leaf = &self.leaf;
        let faults = [
            (now_secs < leaf.not_before, "is not valid yet"),
            (!leaf.for_servers, "lacks the usage serverAuth, so clients refuse it"),
            (!leaf.names_hosts(), "has no subjectAltName, so browsers and many other clients refuse it"),
            (
                leaf.rsa_bits > Some(3072),
                "has a large RSA key, which makes each handshake slow; P-256 is fast",
            ),
        ];
        let faults = faults.into_iter().filter(|(holds, _)| *holds);
        let faults = faults.map(|(_, fault)| format!("security.tls.cert_path: the certificate {fault}"));
        self.expiries.iter().filter_map(|expiry| expiry.warning(now_secs)).chain(faults).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_lived_certificate_warns_only_when_its_renewal_is_late() {
        let expiry = Expiry { file: "cert", at_secs: 86_400, lifetime_secs: Some(86_400) };
        assert_eq!([0, 16, 20].map(|hours| expiry.warning(hours * 3_600).is_some()), [false, false, true]);
    }

    #[test]
    fn certificates_warn_a_month_ahead_and_revocation_lists_when_overdue() {
        let warning = |file: &'static str, days: i64| {
            Expiry { file, at_secs: days * 86_400, lifetime_secs: (file != "crl").then_some(397 * 86_400) }
                .warning(0)
        };
        assert_eq!((warning("cert", 31), warning("crl", 1)), (None, None));
        assert!(warning("cert", 29).unwrap().contains("expires at 1970-01-30"));
        assert!(warning("ca_cert", -1).unwrap().contains("ca_cert_path: a certificate has expired"));
        assert!(warning("crl", -1).unwrap().contains("still used"));
    }
}
