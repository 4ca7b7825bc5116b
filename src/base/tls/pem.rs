//! Certificates, keys and revocation lists in PEM files, as editors and shells save them.

use std::{fs::File, io::Read, path::Path};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use types::error::{Error, Result};

use super::{explain::certificate_fault, invalid, provider};
use crate::wire::text::{as_utf8, without_mark};

/// Largest file that is read; the revocation list of a large CA fits.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The contents of one file. All its errors are `InvalidConfig` and name the setting or flag and the path.
#[derive(PartialEq, Eq)]
pub struct PemFile {
    name: String,
    bytes: Vec<u8>,
}

impl PemFile {
    /// Reads the file that `setting` names.
    ///
    /// # Errors
    /// The file cannot be read or is too large.
    pub fn read(setting: &str, path: impl AsRef<Path>) -> Result<Self> {
        let mut file = Self { name: format!("{setting} {:?}", path.as_ref()), bytes: Vec::new() };
        match File::open(path).and_then(|open| open.take(FILE_BYTES_MAX).read_to_end(&mut file.bytes)) {
            Ok(len) if (len as u64) < FILE_BYTES_MAX => Ok(file),
            Ok(_) => Err(file.error("the file is too large: a PEM file must be under 16 MiB")),
            Err(error) => Err(file.error(format!("the file cannot be read: {error}"))),
        }
    }

    /// An error about this file.
    pub fn error(&self, why: impl std::fmt::Display) -> Error {
        invalid(format!("{}: {why}", self.name))
    }

    /// The file's certificates, at least one.
    ///
    /// # Errors
    /// There is none, or one is damaged.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>> {
        self.sections("CERTIFICATE", "x509")
    }

    /// The file's revocation lists, at least one.
    ///
    /// # Errors
    /// There is none, or one is damaged.
    pub fn revocation_lists(&self) -> Result<Vec<CertificateRevocationListDer<'static>>> {
        self.sections("X509 CRL", "crl")
    }

    /// The file's first private key.
    ///
    /// # Errors
    /// There is none, or it is encrypted.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>> {
        let text = self.text()?;
        let has = |marker: &str| memchr::memmem::find(&text, marker.as_bytes()).is_some();
        if has("BEGIN ENCRYPTED") || has("4,ENCRYPTED") {
            return Err(self.error("the key is encrypted: decrypt it with openssl pkey -in FILE -out NEW"));
        }
        Ok(self.sections("PRIVATE KEY", "pkey")?.swap_remove(0))
    }

    /// The file's certificates as trust anchors.
    pub(super) fn roots(&self) -> Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|error| self.error(error))?;
        }
        Ok(roots)
    }

    /// The file's chain together with the key of its first certificate.
    ///
    /// # Errors
    /// Either cannot be used, or they do not belong together.
    pub fn with_key(&self, key: &Self) -> Result<CertifiedKey> {
        CertifiedKey::from_der(self.certificates()?, key.key()?, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                key.error(format!("the key does not belong to the first certificate of {}", self.name))
            }
            rustls::Error::InvalidCertificate(fault) => {
                self.error(format!("the certificate {}", certificate_fault(&fault)))
            }
            _ => key.error("unsupported key: expected P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits"),
        })
    }

    /// UTF-8 without indentation and byte order marks, which `cat` also leaves in the middle of a chain.
    fn text(&self) -> Result<Vec<u8>> {
        let text = as_utf8(&self.bytes, None).map_err(|why| self.error(why))?;
        let lines = text.split(|byte| *byte == b'\n').map(|line| without_mark(line).trim_ascii());
        Ok(lines.collect::<Vec<_>>().join(&b'\n'))
    }

    fn sections<T: PemObject>(&self, label: &str, openssl_command: &str) -> Result<Vec<T>> {
        // The parser's own message may quote a key.
        let sections = T::pem_slice_iter(&self.text()?).collect::<Result<Vec<T>, _>>();
        let sections = sections.map_err(|_| self.error("the PEM text is damaged or cut short"))?;
        match self.bytes.first() {
            _ if !sections.is_empty() => Ok(sections),
            Some(0x30) => Err(self.error(format!(
                "the file is DER or PKCS#12, not PEM: convert it with openssl {openssl_command} -inform der, or openssl pkcs12"
            ))),
            _ => Err(self.error(format!("the file has no -----BEGIN {label}-----"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(bytes: impl Into<Vec<u8>>) -> PemFile {
        PemFile { name: "test".into(), bytes: bytes.into() }
    }

    #[test]
    fn pem_is_read_as_editors_save_it() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (pem, der) = (made.cert.pem(), made.cert.der());
        let utf16: Vec<u8> = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [file(utf16), file(pem.replace('\n', "\r\n  ")), file(pem.trim_end())] {
            assert_eq!(&saved.certificates().unwrap()[0], der);
        }
        assert_eq!(file(format!("\u{feff}{pem}").repeat(2)).certificates().unwrap().len(), 2);
    }

    #[test]
    fn unusable_files_are_refused_by_cause() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let key = made.signing_key.serialize_pem();
        for (key, says) in [
            (file(""), "no -----BEGIN PRIVATE KEY"),
            (file(&key[..100]), "cut short"),
            (file(made.signing_key.serialize_der()), "DER"),
            (file(key.replace("PRIVATE", "ENCRYPTED PRIVATE")), "encrypted"),
            (file(rcgen::KeyPair::generate().unwrap().serialize_pem()), "does not belong"),
        ] {
            let error = file(made.cert.pem()).with_key(&key).unwrap_err();
            assert!(error.message().contains(says), "{error}");
        }
    }
}
