//! Who gets a connection, in which protocol, and what the others are told.

use std::{io::Read, time::Duration};

use support::client::Client;

use crate::tls::site::{AS_CLIENT, Site, expired, https, scribe};

#[test]
fn the_client_port_speaks_current_tls_and_both_versions_of_http() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    let curl = format!("curl -sSi --cacert certs/ca.pem {}", https(&node, "/k"));
    site.ok(&scribe(&node, "put k hello"));
    for (options, version) in
        [("--http2", "2"), ("--http1.1", "1.1"), ("--no-alpn", "1.1"), ("--tls-max 1.2", "2")]
    {
        let answer = site.ok(&format!("{curl} {options}"));
        assert!(answer.starts_with(&format!("HTTP/{version} 200")) && answer.ends_with("hello"), "{answer}");
        assert!(!answer.to_lowercase().contains("strict-transport-security"));
    }
    let mut without_alpn = site.connect(&node, None);
    without_alpn.send("PR");
    without_alpn.send("I * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    let mut frame = [0; 4];
    without_alpn.0.read_exact(&mut frame).unwrap();
    assert_eq!(frame[3], 4, "a SETTINGS frame");

    node.call("PUT", "/k", &[], b"clear").is_problem(400, "tls-required");
    site.says(&format!("scribe --server {} get k", node.url()), 2, "use https://");
    site.says(
        &format!("openssl s_client -tls1_1 -cipher DEFAULT@SECLEVEL=0 -connect {}", node.spec.http),
        1,
        "alert",
    );
    node.wait_says("the client must support TLS 1.2 or 1.3");
}

#[test]
fn plain_loopback_serves_local_clients_but_not_a_local_proxy() {
    let Some(site) = Site::new() else { return };
    let node = site.start("plain = 'loopback'");
    node.put("k", "v");
    node.call("GET", "/k", &[("X-Forwarded-For", "192.0.2.1")], b"").is_problem(400, "tls-required");
}

#[test]
fn the_published_openssl_command_and_settings_start_a_node() {
    let Some(site) = Site::new() else { return };
    site.ok("openssl req -x509 -newkey rsa:4096 -keyout key.pem -out cert.pem -days 365 -nodes -subj /CN=localhost");
    site.ok("cp certs/ca.pem .");
    let manual = include_str!("../../golden/manuals/tls.toml");
    let node = site.start_with(1, &manual.replace("/path/to", site.home.path().to_str().unwrap()));
    node.wait_says("large RSA key");
    let put = "--cert certs/client.pem --cert-key certs/client.key put k v";
    site.says(&scribe(&node, put), 4, "--cacert");
    site.ok(&scribe(&node, &format!("--cacert cert.pem {put}")));
    let url = format!("https://localhost:{}/k", node.spec.http.port());
    assert_eq!(site.status(&url, &format!("--cacert cert.pem {AS_CLIENT}")), 200);
}

#[test]
fn clients_refuse_bad_server_certificates_and_say_why() {
    let Some(site) = Site::new() else { return };
    site.issue("node", expired);
    let node = site.start("");
    node.wait_says("a certificate has expired at 2001");
    node.wait_says("certificate_loaded");
    node.wait_says("certificate_warning");
    site.says(&scribe(&node, "health"), 4, "certificate has expired");
    site.says(&scribe(&node, "health --cacert certs/node.pem"), 4, "certificate has expired");
    node.wait_says("CertificateExpired");
    drop(node);

    site.issue("node", |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("other".try_into().unwrap())]
    });
    let node = site.start("");
    site.says(&scribe(&node, "health"), 4, "is for another host");
    site.says(&scribe(&node, "health --cacert certs/node.pem"), 4, "is for another host");
    site.says(&scribe(&node, "health --cacert ''"), 4, "not signed by a trusted CA");
    node.wait_says("UnknownCA");
}

#[test]
fn the_node_refuses_bad_client_certificates_and_logs_why() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe certs init foreign; scribe certs client certs gone; scribe certs revoke certs gone");
    site.issue("old", expired);
    site.issue("server", |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]
    });
    let node = site.start("require_client_cert = true");
    site.says(&scribe(&node, "put k v"), 4, "requires a client certificate");
    node.wait_says("the client has no certificate");
    for (name, why) in [
        ("certs/old", "has expired"),
        ("foreign/client", "is not signed by a trusted CA"),
        ("certs/gone", "is revoked"),
        ("certs/server", "has the wrong usage"),
    ] {
        let put = format!("--cert {name}.pem --cert-key {name}.key put k v");
        site.says(&scribe(&node, &put), 4, "rejected the client certificate");
        node.wait_says(&format!("the client's certificate {why}"));
    }
    assert_eq!(site.status(&https(&node, "/k"), AS_CLIENT), 404);
    let metrics =
        format!("curl -s --cacert certs/ca.pem {AS_CLIENT} {}", https(&node, "/metrics/prometheus"));
    site.says(&metrics, 0, "scribe_tls_handshakes_failed_total 5");
}

#[test]
fn a_listed_certificate_is_an_identity_and_a_header_wins_over_it() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe certs client certs unlisted");
    let node = site.start(
        "[security.auth]\nenabled = true\ncertificates = ['CN=client:read-write']\napi_keys = ['ops:admin:correct-horse-battery']",
    );
    let url = https(&node, "/k");
    for (options, status) in [
        ("-X PUT -d v", 201),
        ("-X PUT -d v -H 'Origin: https://127.0.0.1:1'", 403),
        ("-X DELETE", 403),
        ("-H 'X-API-Key: wrong'", 401),
        ("--cert certs/unlisted.pem --key certs/unlisted.key", 401),
        ("-X DELETE -H 'X-API-Key: correct-horse-battery'", 200),
    ] {
        assert_eq!(site.status(&url, &format!("{AS_CLIENT} {options}")), status, "{options}");
    }
    assert_eq!(site.status(&url, "-H 'X-API-Key: CN=client'"), 401);
    site.ok("cat certs/client.pem certs/client.key > both.pem");
    site.says(&scribe(&node, "--cert both.pem access me"), 0, "CN=client");
    site.says(&scribe(&node, "--cert both.pem watch --from 0 --limit 2"), 0, "k");
}

#[test]
fn the_monitoring_port_serves_probes_and_metrics_only() {
    let Some(site) = Site::new() else { return };
    let node = site.start(
        "require_client_cert = true\n[security.auth]\nenabled = true\ncertificates = ['CN=client:admin']\n\
         [network]\nmonitor_addr = '127.0.0.1:0'",
    );
    assert_eq!(site.status(&https(&node, "/k"), &format!("{AS_CLIENT} -X PUT -d v")), 201);
    let mut monitor = Client::connect(node.ready_field("monitor_addr").parse().unwrap());
    monitor.get("/readyz").is(200);
    let metrics = String::from_utf8(monitor.get("/metrics/prometheus").is(200).body).unwrap();
    let expiry = metrics
        .lines()
        .find_map(|line| line.strip_prefix("scribe_tls_expiry_timestamp_seconds{file=\"cert\"} "));
    assert_eq!((expiry.unwrap().parse::<i64>().unwrap() - scribe_ledger::tls::now_secs()) / 86_400, 396);
    for path in ["/k", "/api/v1/status", "/metrics/../k", "/ui"] {
        monitor.get(path).is_problem(404, "no-such-route");
    }
    monitor.put("/metrics", "v").is(404);
}

#[test]
fn slow_handshakes_and_slow_heads_time_out() {
    let Some(site) = Site::new() else { return };
    let node = site.start("[limits]\nread_timeout = '1s'");
    let mut stalled = Client::connect(node.spec.http);
    stalled.send(&[0x16, 3, 1]).unwrap();
    let mut slow = site.connect(&node, None);
    slow.send("GET /k HT");
    assert!(slow.rest().unwrap().starts_with("HTTP/1.1 408"));
    assert!(stalled.is_closed_within(Duration::from_secs(10)));
}

#[test]
fn a_stop_finishes_requests_and_ends_sessions_with_close_notify() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    let (mut idle, mut busy) = (site.connect(&node, None), site.connect(&node, None));
    idle.ask("HEAD /livez");
    busy.send("PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\na");
    node.terminate();
    assert_eq!(idle.rest().unwrap(), "");
    busy.send("b");
    assert!(busy.rest().unwrap().starts_with("HTTP/1.1 201"));
    assert_eq!(node.wait_ended(), Some(0));
}

#[test]
fn a_node_without_authentication_knows_the_names_in_its_certificate() {
    let Some(site) = Site::empty() else { return };
    let node = site.start_with(1, &site.ok("scribe certs init certs --host db1.example"));
    for version in ["--http1.1", "--http2"] {
        let status =
            |host| site.status(&https(&node, "/api/v1/status"), &format!("{version} -H Host:{host}"));
        assert_eq!(["db1.example:8001", "db2.example:8001"].map(status), [200, 403], "{version}");
    }
}
