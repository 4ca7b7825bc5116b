//! Certificate revocation lists (RFC 5280, section 5), chosen as `openssl verify` does: the newest of each CA key.
//!
//! rustls would take the first list with the issuer's name, which may be an outdated one or that of the CA's previous key.
//! A missing or overdue list locks no client out.

use std::{collections::BTreeSet, sync::Arc};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use types::error::Result;
use x509_parser::{
    certificate::X509Certificate, extensions::ParsedExtension, num_bigint::BigUint,
    oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT, parse_x509_certificate, parse_x509_crl,
};

use super::{now_secs, pem::PemFile, provider};

/// Longest chain that is searched for the issuer of a listed serial number: each candidate costs a signature check.
const CHAIN_MAX: usize = 8;

#[derive(Debug)]
struct List {
    der: CertificateRevocationListDer<'static>,
    issuer: Vec<u8>,
    /// The authority key identifier.
    key_id: Option<Vec<u8>>,
    /// The public key that has signed the list, if that is in the CA file. Clients may bring other intermediate CAs.
    signer: Option<Vec<u8>>,
    /// The issuing distribution point: a CA may split its revocations into several lists.
    scope: Option<Vec<u8>>,
    issued_secs: i64,
    number: Option<BigUint>,
    due_secs: Option<i64>,
    serials: BTreeSet<BigUint>,
}

impl List {
    fn parse(der: &CertificateRevocationListDer<'static>, cas: &[X509Certificate<'_>]) -> Option<Self> {
        let (_, list) = parse_x509_crl(der).ok()?;
        let issuer = list.issuer().as_raw();
        let signer = cas
            .iter()
            .find(|ca| ca.subject().as_raw() == issuer && list.verify_signature(ca.public_key()).is_ok());
        let key_id = list.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
            _ => None,
        });
        let scope = list.tbs_cert_list.find_extension(&OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
        Some(Self {
            der: der.clone(),
            issuer: issuer.to_vec(),
            key_id,
            signer: signer.map(|ca| ca.public_key().raw.to_vec()),
            scope: scope.map(|extension| extension.value.to_vec()),
            issued_secs: list.last_update().timestamp(),
            number: list.crl_number().cloned(),
            due_secs: list.next_update().map(|at| at.timestamp()),
            serials: list.iter_revoked_certificates().map(|entry| entry.serial().clone()).collect(),
        })
    }

    fn is_signed_by(&self, ca: &X509Certificate<'_>) -> bool {
        match &self.signer {
            Some(key) => key == ca.public_key().raw,
            None => parse_x509_crl(&self.der)
                .is_ok_and(|(_, list)| list.verify_signature(ca.public_key()).is_ok()),
        }
    }

    /// Whether the list has the name of `ca` and is not known to be another key's. Its signature may be damaged.
    fn claims(&self, ca: &X509Certificate<'_>) -> bool {
        let ca_key_id = ca.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        });
        let ids_agree = self.key_id.as_deref().zip(ca_key_id).is_none_or(|(named, own)| named == own);
        self.issuer == ca.subject().as_raw() && (self.signer.is_none() && ids_agree || self.is_signed_by(ca))
    }

    /// Whether this list replaces `other`, given that one key has signed both. A postdated list replaces none yet.
    fn supersedes(&self, other: &Self, now_secs: i64) -> bool {
        (&self.issuer, &self.scope) == (&other.issuer, &other.scope)
            && (self.issued_secs, &self.number) > (other.issued_secs, &other.number)
            && self.issued_secs <= now_secs
    }
}

/// The lists of `security.tls.crl_path`, with the CAs that they were checked against.
#[derive(Debug)]
pub(super) struct Revocations {
    lists: Vec<List>,
    cas: Vec<CertificateDer<'static>>,
}

impl Revocations {
    /// Refuses a file that would let revoked clients in again: one with the lists of other CAs only, or with a bad
    /// signature on a CA's newest list.
    pub fn load(crl: &PemFile, ca: &PemFile) -> Result<Self> {
        let (ders, ca_ders) = (crl.revocation_lists()?, ca.certificates()?);
        // rustls refuses what is not understood here either: delta and indirect lists, unknown critical extensions.
        WebPkiClientVerifier::builder_with_provider(Arc::new(ca.roots()?), provider())
            .with_crls(ders.clone())
            .build()
            .map_err(|error| {
                crl.error(format!("{error}: expected a version 2 revocation list with a CRL number"))
            })?;
        let cas: Vec<_> = ca_ders.iter().filter_map(|der| parse(der)).collect();
        let lists: Option<Vec<_>> = ders.iter().map(|der| List::parse(der, &cas)).collect();
        let lists = lists.ok_or_else(|| crl.error("a revocation list is damaged"))?;
        if lists.iter().all(|list| list.signer.is_none()) {
            return Err(crl.error(
                "no revocation list has the name and signature of a CA in security.tls.ca_cert_path: add the issuing CA, or use the correct list",
            ));
        }
        let loaded = Self { lists, cas: ca_ders.clone() };
        for (number, list) in (1..).zip(&loaded.lists).filter(|(_, list)| list.signer.is_none()) {
            if let Some(ca) = cas.iter().find(|ca| loaded.is_in_force(list, ca, now_secs())) {
                return Err(crl.error(format!(
                    "revocation list number {number} has the issuer {} but lacks that CA's signature: replace or remove the list",
                    ca.subject()
                )));
            }
        }
        Ok(loaded)
    }

    /// The CAs of the CA file, except intermediate ones that are revoked.
    pub fn roots(&self) -> RootCertStore {
        let is_trusted = |der: &&CertificateDer<'static>| {
            parse(der).is_none_or(|ca| !self.is_revoked(&ca, &[], now_secs()))
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.cas.iter().filter(is_trusted).cloned());
        roots
    }

    /// When the first successor of a current list is due, in seconds since 1970.
    pub fn due_secs(&self) -> Option<i64> {
        let is_current = |list: &&List| {
            let has_same_key = |other: &List| list.signer.is_none() || other.signer == list.signer;
            !self.lists.iter().any(|other| has_same_key(other) && other.supersedes(list, i64::MAX))
        };
        self.lists.iter().filter(is_current).filter_map(|list| list.due_secs).min()
    }

    fn is_in_force(&self, list: &List, ca: &X509Certificate<'_>, now_secs: i64) -> bool {
        list.claims(ca)
            && !self.lists.iter().any(|other| other.supersedes(list, now_secs) && other.is_signed_by(ca))
    }

    /// A certificate whose serial number is listed counts as revoked unless its issuer is found and has no such list.
    fn is_revoked(
        &self,
        certificate: &X509Certificate<'_>,
        chain: &[CertificateDer<'_>],
        now_secs: i64,
    ) -> bool {
        let issuer = certificate.issuer().as_raw();
        let has_serial = |list: &&List| list.issuer == issuer && list.serials.contains(&certificate.serial);
        let lists: Vec<_> = self.lists.iter().filter(has_serial).collect();
        if lists.is_empty() {
            return false;
        }
        if chain.len() > CHAIN_MAX {
            return true;
        }
        // A root often shares its serial number with the first certificate that it has issued.
        if certificate.is_ca() && certificate.verify_signature(None).is_ok() {
            return false;
        }
        let known = self.cas.iter().filter_map(|der| parse(der));
        let issuers: Vec<_> = known
            .chain(chain.iter().filter_map(|der| parse(der)))
            .filter(|ca| {
                ca.subject().as_raw() == issuer && certificate.verify_signature(Some(ca.public_key())).is_ok()
            })
            .collect();
        issuers.is_empty()
            || issuers.iter().any(|ca| lists.iter().any(|list| self.is_in_force(list, ca, now_secs)))
    }
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Refuses the chains that `inner` refuses, and those with a revoked certificate.
#[derive(Debug)]
pub(super) struct RevocationVerifier {
    pub inner: Arc<dyn ClientCertVerifier>,
    pub revocations: Revocations,
}

impl ClientCertVerifier for RevocationVerifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.inner.verify_client_cert(leaf, chain, now)?;
        for der in std::iter::once(&leaf[..]).chain(chain.iter().map(|der| &der[..])) {
            let certificate = parse(der).ok_or(CertificateError::BadEncoding)?;
            if self.revocations.is_revoked(&certificate, chain, now.as_secs().cast_signed()) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(verified)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
