//! What a certificate says about itself. Nothing here verifies it.

use std::net::IpAddr;

use x509_parser::{extensions::GeneralName, parse_x509_certificate, public_key::PublicKey};

/// The fields of an X.509 certificate that operators and the guard need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Distinguished name of the holder.
    pub subject: String,
    /// Distinguished name of the CA.
    pub issuer: String,
    /// The serial number, big-endian.
    pub serial: Vec<u8>,
    /// Alternative names as `URI=…`, `DNS=…` and `IP=…` in the certificate's order, then common names as `CN=…`.
    pub names: Vec<String>,
    /// Start of validity, in seconds since 1970.
    pub not_before: i64,
    /// End of validity, in seconds since 1970.
    pub not_after: i64,
    /// Whether the certificate's key may sign certificates.
    pub is_ca: bool,
    /// Whether its extended key usage allows a TLS server.
    pub for_servers: bool,
    /// Whether its extended key usage allows a TLS client.
    pub for_clients: bool,
    /// Size of the key, if that is RSA.
    pub rsa_bits: Option<usize>,
}

impl CertificateInfo {
    /// Reads DER; `None` if it is no certificate.
    #[must_use]
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let mut names = Vec::new();
        if let Some(alternative) = certificate.subject_alternative_name().ok()? {
            names.extend(alternative.value.general_names.iter().filter_map(alternative_name));
        }
        let common = certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok());
        names.extend(common.map(|name| format!("CN={name}")));
        let usage = certificate.extended_key_usage().ok()?.map(|usage| usage.value);
        Some(Self {
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            serial: certificate.raw_serial().to_vec(),
            names,
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            is_ca: certificate.is_ca(),
            for_servers: usage.is_none_or(|usage| usage.server_auth),
            for_clients: usage.is_none_or(|usage| usage.client_auth),
            rsa_bits: match certificate.public_key().parsed() {
                Ok(PublicKey::RSA(key)) => Some(key.key_size()),
                _ => None,
            },
        })
    }

    /// Whether it has an alternative name that a host can be checked against.
    #[must_use]
    pub fn names_hosts(&self) -> bool {
        self.names.iter().any(|name| name.starts_with("DNS=") || name.starts_with("IP="))
    }
}

fn alternative_name(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(format!("DNS={name}")),
        GeneralName::URI(uri) => Some(format!("URI={uri}")),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?;
            Some(format!("IP={address}"))
        }
        _ => None,
    }
}

/// Seconds since 1970 in RFC 3339.
#[must_use]
pub fn date(secs: i64) -> String {
    chrono::DateTime::from_timestamp(secs, 0)
        .map_or_else(|| secs.to_string(), |time| time.to_rfc3339_opts(chrono::SecondsFormat::Secs, true))
}
