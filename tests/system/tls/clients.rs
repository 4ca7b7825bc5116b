//! The project's own programs as clients of https.

use crate::tls::site::{AS_CLIENT, Site, https, scribe};

#[test]
fn large_values_pass_both_ways() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    site.ok("head -c 9000001 /dev/urandom > value");
    site.ok(&scribe(&node, "put k --file value"));
    site.ok(&scribe(&node, "get k | cmp - value"));
    site.ok(&format!("curl -s --http2 --cacert certs/ca.pem {} | cmp - value", https(&node, "/k")));
}

#[test]
fn without_cacert_the_systems_roots_are_trusted() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    for command in ["put k v", "verify", "monitor", "backup --to copy"] {
        site.ok(&format!("SSL_CERT_FILE=certs/ca.pem SCRIBE_SERVER={} scribe {command}", https(&node, "")));
    }
}

#[test]
fn https_to_a_plain_node_is_explained() {
    let Some(site) = Site::new() else { return };
    site.says(&scribe(&site.start_with(1, ""), "health"), 4, "does not speak TLS");
}

#[test]
fn the_load_generator_speaks_mutual_tls() {
    let Some(site) = Site::new() else { return };
    let node = site.start("require_client_cert = true");
    let load = |what: &str| {
        format!("scribe-loadgen {what} --connections 2 --cacert certs/ca.pem --url {}", https(&node, ""))
    };
    site.says(&load("put --count 1"), 1, "requires a client certificate");
    for what in
        ["put --count 100", "put --count 100 --http 2", "bulk --count 400 --batch 200 --value-bytes 40000"]
    {
        site.ok(&load(&format!("{what} --verify --cert certs/client.pem --cert-key certs/client.key")));
    }
}

#[test]
fn a_need_is_checked_with_tls_and_a_key() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe access generate load 'read-write@loadgen+monitor' --key-file load.key > api-keys");
    let node = site.start_with(
        1,
        &format!(
            "{}[security.auth]\nenabled = true\napi_keys_path = {:?}",
            site.settings,
            site.path("api-keys")
        ),
    );
    let need = "--events-per-sec 100 --batch 25 --p99-max 60s --duration 1s --yes --cacert certs/ca.pem";
    let check = format!("scribe-loadgen check {need} --url {}", https(&node, ""));
    site.says(&format!("{check} --api-key-file load.key"), 0, "(leader)");
    // Four requests once opened a connection for each that could be sent in 60 s, and the handshakes timed out on a busy machine.
    site.says(&format!("{check} --api-key-file load.key --json"), 0, r#""connections":4,"#);
    site.says(&check, 1, "--api-key-file");
}

#[test]
fn a_member_is_added_by_its_https_address() {
    let Some(site) = Site::new() else { return };
    let toml = format!(
        "{}require_client_cert = true\n[security.auth]\nenabled = true\ncertificates = ['CN=client:admin']\n\
         [cluster]\nsecret = 'of this test'\nencryption = 'required'",
        site.settings
    );
    let (one, two) = (site.start_with(1, &toml), site.start_with(2, &toml));
    let add = format!(
        "{AS_CLIENT} -H 'Content-Type: application/json' -d '{{\"node_id\":2,\"rpc_addr\":\"{0}\",\"api_addr\":\"{0}\"}}'",
        two.spec.http
    );
    assert_eq!(site.status(&https(&one, "/add-learner"), &add), 200);
}
