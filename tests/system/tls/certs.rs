//! `scribe certs`, and what the node and `scribe doctor` say about wrong files.

use std::os::unix::fs::PermissionsExt;

use crate::tls::site::{Site, expired};

#[test]
fn certs_makes_files_that_openssl_accepts_and_overwrites_none() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe certs node certs db1 --host db1.example,192.0.2.1");
    let verify = "openssl verify -x509_strict -crl_check -CAfile certs/ca.pem -CRLfile certs/crl.pem";
    site.ok(&format!(
        "{verify} -purpose sslserver -verify_hostname db1.example -verify_ip 192.0.2.1 certs/db1.pem"
    ));
    for key in ["certs/ca.key", "certs/node.key", "certs/client.key"] {
        assert_eq!(site.path(key).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    site.says("scribe certs init certs", 2, "not overwritten");
    site.says("scribe certs client certs ca", 2, "not overwritten");
    site.says("scribe certs client certs ../x", 2, "letters");
    site.says("scribe certs node certs x --host db1:8001", 2, "without scheme and port");
    site.says("scribe certs client nowhere x", 2, "scribe certs init");
    site.says("scribe certs revoke certs ca", 2, "not a client or node certificate");

    site.ok("for name in db1 client db1; do scribe certs revoke certs $name & done; wait");
    assert_eq!(site.ok("openssl crl -in certs/crl.pem -noout -text").matches("Serial Number").count(), 2);
    site.says(&format!("{verify} certs/db1.pem"), 2, "revoked");
    site.says("scribe certs show certs/db1.pem", 0, "DNS=db1.example");
    assert_ne!(site.ok("scribe certs secret"), site.ok("scribe certs secret"));
}

#[test]
fn wrong_tls_settings_exit_with_two_and_name_the_cause() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe certs init other");
    let good = &site.settings;
    for (toml, says) in [
        ("[security.tls]\nenabled = true".to_owned(), "scribe certs init"),
        (good.replace("node.key", "client.key"), "does not belong"),
        (good.replace("node.pem", "absent.pem"), "cannot be read"),
        (
            good.replace("certs/crl.pem", "other/crl.pem"),
            "no revocation list has the name and signature of a CA",
        ),
        (good.replace("crl.pem", "ca.pem"), "BEGIN X509 CRL"),
        (good.replace("ca_cert_path", "require_client_cert = true #"), "needs security.tls.ca_cert_path"),
        ("[cluster]\nencryption = 'required'".to_owned(), "needs cluster.secret"),
        ("[network]\nmonitor_addr = 'localhost'".to_owned(), "needs a port"),
    ] {
        site.says(&format!("scribe-node --validate-config --config {}", site.configure(1, &toml)), 2, says);
    }
}

#[test]
fn doctor_finds_an_expired_certificate() {
    let Some(site) = Site::new() else { return };
    site.issue("node", expired);
    site.configure(1, &format!("{}[network]\nclient_port = 0\nraft_tcp_port = 0", site.settings));
    site.says(
        "scribe doctor --config node1.toml --data-dir data",
        1,
        "the node's certificate expired at 2001",
    );
}
