//! The CA of `scribe certs`: `ca.pem`, `ca.key` and `crl.pem` in a directory, beside the certificates that it has issued.
//!
//! All keys are P-256, because browsers accept no Ed25519.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use base::{
    env::real::real_env,
    tls::{CertificateInfo, now_secs, pem::PemFile},
};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
};
use time::{Duration, OffsetDateTime};

use super::{Failure, unusable};

/// How long the CA and its revocation lists are valid.
pub(super) const CA_DAYS: i64 = 3_650;

/// Whom a certificate is for.
#[derive(Clone, Copy)]
pub(super) enum Holder<'a> {
    /// A server at these hosts, which is also a client of other nodes.
    Node(&'a [String]),
    Client,
}

pub(super) struct Authority<'a> {
    dir: &'a Path,
    subject: String,
    issuer: Issuer<'static, KeyPair>,
    /// Two commands at once would lose a revocation.
    _lock: File,
}

impl From<rcgen::Error> for Failure {
    fn from(error: rcgen::Error) -> Self {
        Self::Failed(format!("cannot create the certificate: {error}"))
    }
}

impl<'a> Authority<'a> {
    /// Makes the CA, an empty revocation list, and the certificates `node` and `client`.
    pub fn init(dir: &'a Path, hosts: &[String], days: i64) -> Result<(), Failure> {
        fs::create_dir_all(dir).map_err(|error| cannot_use(dir, &error))?;
        let lock = lock(dir)?;
        ["ca", "crl", "node", "client"].into_iter().try_for_each(|name| check_unused(dir, name))?;
        // Revocation lists are matched by the issuer's name, so two CAs must not share one.
        let name = format!("Scribe Ledger CA {:016x}", real_env().rng.next_u64());
        let mut params = params(&name, Vec::new(), CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        write_pair(dir, "ca", &params.self_signed(&key)?, &key)?;
        let authority =
            Self { dir, subject: format!("CN={name}"), issuer: Issuer::new(params, key), _lock: lock };
        authority.write_revoked(Vec::new())?;
        authority.issue("node", Holder::Node(hosts), days)?;
        authority.issue("client", Holder::Client, days)
    }

    pub fn open(dir: &'a Path) -> Result<Self, Failure> {
        let read = |file| {
            PemFile::read("file", dir.join(file))
                .map_err(|error| unusable(error).and("to create a CA, run scribe certs init"))
        };
        let (cert, key) = (read("ca.pem")?, read("ca.key")?);
        let pair = cert.with_key(&key).map_err(unusable)?;
        let issuer =
            Issuer::from_ca_cert_der(&pair.cert[0], KeyPair::try_from(&key.key().map_err(unusable)?)?)?;
        Ok(Self { dir, subject: first_of(&cert)?.subject, issuer, _lock: lock(dir)? })
    }

    /// Writes `NAME.pem` and `NAME.key`.
    pub fn issue(&self, name: &str, holder: Holder<'_>, days: i64) -> Result<(), Failure> {
        check_unused(self.dir, name)?;
        let (mut names, mut usages) = (Vec::new(), vec![ExtendedKeyUsagePurpose::ClientAuth]);
        if let Holder::Node(hosts) = holder {
            names = hosts.to_vec();
            names.extend(
                ["localhost", "127.0.0.1", "::1"]
                    .map(String::from)
                    .into_iter()
                    .filter(|local| !hosts.contains(local)),
            );
            usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let mut params = params(name, names, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        write_pair(self.dir, name, &params.signed_by(&key, &self.issuer)?, &key)
    }

    /// Adds `NAME.pem` to the revocation list unless it is there, and returns the list's length.
    pub fn revoke(&self, name: &str) -> Result<usize, Failure> {
        let file = PemFile::read("file", self.dir.join(format!("{name}.pem"))).map_err(unusable)?;
        let certificate = first_of(&file)?;
        if certificate.issuer != self.subject || certificate.is_ca {
            return Err(unusable(file.error("not a client or node certificate issued by ca.pem")));
        }
        let mut revoked = self.read_revoked()?;
        if revoked.iter().all(|entry| entry.serial_number.as_ref() != certificate.serial.as_slice()) {
            revoked.push(revocation(&certificate.serial, now()));
        }
        let count = revoked.len();
        self.write_revoked(revoked).map(|()| count)
    }

    /// A missing list is an error: beginning a new one would let revoked clients in again.
    fn read_revoked(&self) -> Result<Vec<RevokedCertParams>, Failure> {
        let file = PemFile::read("file", self.dir.join("crl.pem")).map_err(unusable)?;
        let lists = file.revocation_lists().map_err(unusable)?;
        let [der] = &lists[..] else {
            return Err(unusable(
                file.error("the file has several revocation lists: keep only the list of this CA"),
            ));
        };
        let (_, list) = x509_parser::parse_x509_crl(der).map_err(|error| unusable(file.error(error)))?;
        let entries = list.iter_revoked_certificates();
        Ok(entries.map(|entry| revocation(entry.raw_serial(), entry.revocation_date.to_datetime())).collect())
    }

    fn write_revoked(&self, revoked_certs: Vec<RevokedCertParams>) -> Result<(), Failure> {
        let list = CertificateRevocationListParams {
            this_update: now(),
            next_update: now() + Duration::days(CA_DAYS),
            // The list only grows.
            crl_number: (revoked_certs.len() as u64 + 1).into(),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        write(self.dir, "crl.pem", &list.signed_by(&self.issuer)?.pem()?, 0o644)
    }
}

fn now() -> OffsetDateTime {
    OffsetDateTime::UNIX_EPOCH + Duration::seconds(now_secs())
}

fn params(name: &str, hosts: Vec<String>, days: i64) -> Result<CertificateParams, Failure> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Other machines' clocks may be behind.
    params.not_before = now() - Duration::HOUR;
    params.not_after = params.not_before + Duration::days(days);
    Ok(params)
}

fn revocation(serial: &[u8], revocation_time: OffsetDateTime) -> RevokedCertParams {
    RevokedCertParams {
        serial_number: SerialNumber::from_slice(serial),
        revocation_time,
        reason_code: None,
        invalidity_date: None,
    }
}

fn first_of(file: &PemFile) -> Result<CertificateInfo, Failure> {
    let first = CertificateInfo::parse(&file.certificates().map_err(unusable)?[0]);
    first.ok_or_else(|| unusable(file.error("invalid certificate")))
}

fn lock(dir: &Path) -> Result<File, Failure> {
    File::open(dir).and_then(|file| file.lock().map(|()| file)).map_err(|error| cannot_use(dir, &error))
}

fn check_unused(dir: &Path, name: &str) -> Result<(), Failure> {
    let paths = ["pem", "key"].map(|ending| dir.join(format!("{name}.{ending}")));
    match paths.iter().find(|path| path.symlink_metadata().is_ok()) {
        Some(path) => Err(Failure::Usage(format!(
            "{} already exists and is not overwritten: move it away first",
            path.display()
        ))),
        None => Ok(()),
    }
}

fn write_pair(
    dir: &Path,
    name: &str,
    certificate: &rcgen::Certificate,
    key: &KeyPair,
) -> Result<(), Failure> {
    write(dir, &format!("{name}.key"), &key.serialize_pem(), 0o600)?;
    write(dir, &format!("{name}.pem"), &certificate.pem(), 0o644)
}

/// Writes atomically: a running node may read the file at any moment.
fn write(dir: &Path, name: &str, text: &str, mode: u32) -> Result<(), Failure> {
    let path = dir.join(name);
    let write = || {
        let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(mode)).tempfile_in(dir)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(|error| cannot_use(&path, &error))
}

fn cannot_use(path: &Path, error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot write {}: {error}", path.display()))
}
