//! Failed handshakes in words that say what to do.

use std::{error::Error as StdError, io};

use rustls::{AlertDescription as Alert, CertificateError as Fault, Error};

/// Completes "the certificate …".
pub(super) fn certificate_fault(fault: &Fault) -> String {
    match fault {
        Fault::Expired | Fault::ExpiredContext { .. } => "has expired".into(),
        Fault::NotValidYet | Fault::NotValidYetContext { .. } => "is not valid yet: check the clocks".into(),
        Fault::Revoked => "is revoked".into(),
        Fault::UnknownIssuer | Fault::BadSignature => "is not signed by a trusted CA".into(),
        Fault::NotValidForName | Fault::NotValidForNameContext { .. } => {
            format!("is for another host ({fault})")
        }
        Fault::InvalidPurpose | Fault::InvalidPurposeContext { .. } => {
            format!("has the wrong usage ({fault})")
        }
        // rustls passes these on without a variant of its own.
        _ if fault.to_string().contains("CaUsedAsEndEntity") => {
            "is self-signed or is a CA certificate".into()
        }
        _ if fault.to_string().contains("UnsupportedCertVersion") => {
            "is X.509 version 1: issue it again with an extension such as subjectAltName".into()
        }
        _ => format!("cannot be used ({fault})"),
    }
}

/// The TLS error among the causes of `error`. `io::Error::source` skips the error that it wraps.
fn tls_cause<'a>(mut error: &'a (dyn StdError + 'static)) -> Option<&'a Error> {
    loop {
        if let Some(found) = error.downcast_ref() {
            return Some(found);
        }
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}

/// Why a handshake failed, for the server's log; `None` if the client just went away.
pub(super) fn explain_to_server(error: &io::Error) -> Option<String> {
    Some(match tls_cause(error)? {
        Error::InvalidCertificate(fault) => format!("the client's certificate {}", certificate_fault(fault)),
        Error::NoCertificatesPresented => {
            "the client has no certificate (security.tls.require_client_cert)".into()
        }
        Error::AlertReceived(alert) => {
            format!("the client rejected this node's certificate or TLS settings ({alert:?})")
        }
        Error::PeerIncompatible(why) => {
            format!("the client must support TLS 1.2 or 1.3 with current ciphers ({why:?})")
        }
        other => other.to_string(),
    })
}

/// Why a certificate was refused, here or by the server; `None` for every other error. The server has seen no request
/// then, although a TLS 1.3 client learns of the refusal only at its first read.
#[must_use]
pub fn explain_to_client(error: &(dyn StdError + 'static)) -> Option<String> {
    match tls_cause(error)? {
        Error::InvalidCertificate(fault @ (Fault::UnknownIssuer | Fault::Other(_))) => Some(format!(
            "the server's certificate {}: specify its CA with --cacert or SCRIBE_CACERT",
            certificate_fault(fault)
        )),
        Error::InvalidCertificate(fault) => {
            Some(format!("the server's certificate {}", certificate_fault(fault)))
        }
        Error::AlertReceived(Alert::CertificateRequired) => {
            Some("the server requires a client certificate: pass --cert and --cert-key".into())
        }
        Error::AlertReceived(
            alert @ (Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate),
        ) => Some(format!("the server rejected the client certificate ({alert:?})")),
        _ => None,
    }
}
