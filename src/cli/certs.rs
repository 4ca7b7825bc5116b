//! `scribe certs`: a small certificate authority in a directory, and a look at any certificate.

mod authority;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
};

use base::{
    env::real::real_env,
    tls::{CertificateInfo, ClientTls, HTTP1, Stream, date, now_secs, pem::PemFile, server_name},
};
use clap::{Args, Subcommand};
use client::{ClientError, authority_of, error::UNREACHABLE, is_https, split_url};
use rustls::pki_types::CertificateDer;
use serde_json::{Value as Json, json};
use tokio::{net::TcpStream, time::timeout};

use self::authority::{Authority, Holder};
use super::{
    Asking, Failure,
    print::{Format, Printer},
    runtime,
};

#[derive(Debug, Args)]
pub(super) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

#[derive(Debug, Subcommand)]
enum CertsCommand {
    /// Create a CA, certificates for a node and a client, and an empty revocation list; print the node's settings.
    Init {
        #[command(flatten)]
        issue: Issue,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// Create a node certificate: NAME.pem and NAME.key.
    Node {
        #[command(flatten)]
        issue: Issue,
        /// Name of the files, and the certificate's common name.
        #[arg(default_value = "node", value_parser = file_name)]
        name: String,
        #[command(flatten)]
        hosts: Hosts,
    },
    /// Create a client certificate: NAME.pem and NAME.key. Refer to it as CN=NAME in security.auth.certificates.
    Client {
        #[command(flatten)]
        issue: Issue,
        /// Name of the files, and the certificate's common name.
        #[arg(value_parser = file_name)]
        name: String,
    },
    /// Add NAME.pem to the revocation list crl.pem.
    Revoke {
        /// The CA's directory.
        dir: PathBuf,
        /// Name of the certificate in that directory.
        #[arg(value_parser = file_name)]
        name: String,
    },
    /// Show the certificates of a PEM file or of an https server, without verifying them.
    Show {
        /// A PEM file, or https://HOST:PORT.
        #[arg(value_name = "FILE|URL")]
        source: String,
    },
    /// Print a random cluster.secret.
    Secret,
}

#[derive(Debug, Args)]
struct Issue {
    /// The CA's directory. No file in it is overwritten.
    dir: PathBuf,
    /// Number of days that the certificate is valid.
    #[arg(long, default_value_t = 397, value_parser = clap::value_parser!(i64).range(1..=authority::CA_DAYS))]
    days: i64,
}

#[derive(Debug, Args)]
struct Hosts {
    /// Host name or IP address that clients use to reach the node; repeatable. localhost, 127.0.0.1 and ::1 are always
    /// included.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host)]
    host: Vec<String>,
}

fn file_name(text: &str) -> Result<String, String> {
    let name = text.strip_suffix(".pem").unwrap_or(text);
    let is_allowed = |c: char| c.is_alphanumeric() || "-_.@".contains(c);
    match (1..=64).contains(&name.len()) && name.chars().all(is_allowed) {
        true => Ok(name.to_owned()),
        false => Err("expected 1 to 64 letters, digits and -_.@".to_owned()),
    }
}

fn host(text: &str) -> Result<String, String> {
    let text = text.trim().trim_matches(['[', ']']);
    match rustls::pki_types::ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("expected a DNS name in ASCII or an IP address, without scheme and port".to_owned()),
    }
}

pub(super) fn run<W: Write>(
    args: &CertsArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let issue = |Issue { dir, days }: &Issue, name: &str, holder: Holder<'_>| -> Result<Json, Failure> {
        Authority::open(dir)?.issue(name, holder, *days)?;
        let path = |ending| dir.join(format!("{name}.{ending}")).display().to_string();
        Ok(json!({ "cert": path("pem"), "key": path("key") }))
    };
    match &args.command {
        CertsCommand::Init { issue: Issue { dir, days }, hosts } => {
            Authority::init(dir, &hosts.host, *days)?;
            print_text(printer, "settings", &settings(dir)?)?;
        }
        CertsCommand::Node { issue: what, name, hosts } => {
            printer.document(&issue(what, name, Holder::Node(&hosts.host))?)?
        }
        CertsCommand::Client { issue: what, name } => {
            printer.document(&issue(what, name, Holder::Client)?)?
        }
        CertsCommand::Revoke { dir, name } => {
            let revoked = Authority::open(dir)?.revoke(name)?;
            printer
                .document(&json!({ "crl": dir.join("crl.pem").display().to_string(), "revoked": revoked }))?;
        }
        CertsCommand::Show { source } => show(source, asking, printer)?,
        CertsCommand::Secret => {
            let rng = real_env().rng;
            let secret: String = (0..4).map(|_| format!("{:016x}", rng.next_u64())).collect();
            print_text(printer, "secret", &secret)?;
        }
    }
    Ok(())
}

fn print_text<W: Write>(printer: &mut Printer<W>, field: &str, text: &str) -> io::Result<()> {
    match printer.format() {
        Format::Table => printer.text(&format!("{text}\n")),
        Format::Json => printer.document(&json!({ field: text })),
    }
}

/// The TOML that makes a node use the files in `dir`. It begins with a line break, so that it can be appended to any file.
fn settings(dir: &Path) -> io::Result<String> {
    let dir = std::path::absolute(dir)?;
    let lines = [("cert", "node.pem"), ("key", "node.key"), ("ca_cert", "ca.pem"), ("crl", "crl.pem")].map(
        |(setting, file)| {
            format!("{setting}_path = {}", toml::Value::from(dir.join(file).display().to_string()))
        },
    );
    Ok(format!("\n[security.tls]\nenabled = true\n{}", lines.join("\n")))
}

fn show<W: Write>(source: &str, asking: &Asking, printer: &mut Printer<W>) -> Result<(), Failure> {
    let chain = match source.contains("://") {
        true => runtime()?.block_on(chain_of(source, asking))?,
        false => PemFile::read("file", source).and_then(|file| file.certificates()).map_err(unusable)?,
    };
    let described: Option<Vec<Json>> = chain.iter().map(|der| describe(der)).collect();
    let described =
        described.ok_or_else(|| Failure::Failed(format!("{source} contains an invalid certificate")))?;
    if printer.format() == Format::Json {
        return Ok(printer.document(&json!({ "certificates": described }))?);
    }
    for (position, certificate) in described.iter().enumerate() {
        printer.text(if position == 0 { "" } else { "\n" })?;
        printer.document(certificate)?;
    }
    Ok(())
}

async fn chain_of(url: &str, asking: &Asking) -> Result<Vec<CertificateDer<'static>>, Failure> {
    if !is_https(url) {
        let url = base::config::url_secrets::hide(url);
        return Err(Failure::Usage(format!("{url} does not use TLS: expected https://HOST:PORT")));
    }
    let authority = authority_of(&split_url(url).0)?;
    let config = ClientTls::unverified().config(&[HTTP1]).map_err(unusable)?;
    let connect = async {
        Stream::connect(TcpStream::connect(&authority).await?, config, server_name(&authority)?).await
    };
    let stream = timeout(asking.timeout, connect).await.unwrap_or_else(|late| Err(late.into()));
    let stream = stream.map_err(|error| {
        ClientError::local(UNREACHABLE, format!("TLS handshake with {url} failed: {error}"))
    })?;
    Ok(stream.session().and_then(|session| session.peer_certificates()).unwrap_or_default().to_vec())
}

fn describe(der: &[u8]) -> Option<Json> {
    let info = CertificateInfo::parse(der)?;
    let usages = [("ca", info.is_ca), ("server", info.for_servers), ("client", info.for_clients)];
    let usages: Vec<_> = usages.into_iter().filter_map(|(usage, has)| has.then_some(usage)).collect();
    Some(json!({
        "subject": info.subject,
        "issuer": info.issuer,
        "names": info.names,
        "usages": usages,
        "not_before": date(info.not_before),
        "not_after": date(info.not_after),
        "days_left": (info.not_after - now_secs()).div_euclid(86_400),
        "serial": hex::encode(&info.serial),
    }))
}

/// A file that the user has named cannot be used.
pub(super) fn unusable(error: types::error::Error) -> Failure {
    Failure::Usage(error.message().to_owned())
}
