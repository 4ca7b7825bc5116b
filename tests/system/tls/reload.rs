//! Certificates, CAs and revocation lists change in a running node.

use std::thread;

use support::wait::wait_until;

use crate::tls::site::{AS_CLIENT, Site, expired, https, postdated};

#[test]
fn certificates_change_under_load_without_a_failed_request() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    let mut kept = site.connect(&node, Some("client"));
    kept.ask("HEAD /livez");
    thread::scope(|scope| {
        let changes = scope.spawn(|| {
            for name in ["second", "third", "fourth"] {
                site.ok(&format!(
                    "cd certs; scribe certs node . {name}; cp {name}.pem node.pem; cp {name}.key node.key"
                ));
                site.wait_shows(&node, name);
            }
        });
        while !changes.is_finished() {
            kept.ask("HEAD /livez");
            assert_eq!(site.status(&https(&node, "/k"), "-X PUT -d v"), 201);
        }
    });
}

#[test]
fn a_key_that_does_not_fit_keeps_the_old_certificate() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    site.ok("scribe certs node certs next; cp certs/next.pem certs/node.pem");
    node.wait_says("the key does not belong");
    node.hang_up();
    site.wait_shows(&node, "node");
    assert_eq!(site.status(&https(&node, "/livez"), ""), 200);
    site.ok("cp certs/next.key certs/node.key");
    site.wait_shows(&node, "next");
}

#[test]
fn an_expired_or_postdated_file_keeps_the_valid_certificate_and_alerts() {
    let Some(site) = Site::new() else { return };
    let node = site.start("");
    let metrics = format!("curl -s --cacert certs/ca.pem {}", https(&node, "/metrics/prometheus"));
    for (flaw, why) in [(expired as fn(&mut _), "expired at 2001"), (postdated, "is not valid before 2999")] {
        site.issue("node", flaw);
        node.wait_says(why);
        node.hang_up();
        wait_until("the metric is set", || site.ok(&metrics).contains("scribe_tls_reload_failed 1"));
        assert_eq!(site.status(&https(&node, "/livez"), ""), 200);
    }
    site.ok("cd certs; scribe certs node . next; cp next.pem node.pem; cp next.key node.key");
    site.wait_shows(&node, "next");
    wait_until("the metric is cleared", || site.ok(&metrics).contains("scribe_tls_reload_failed 0"));
}

#[test]
fn a_swapped_symlink_brings_a_new_ca_and_ends_clients_of_the_old_one() {
    let Some(site) = Site::new() else { return };
    site.ok("mv certs old; ln -s old certs; scribe certs init new");
    let node = site.start("require_client_cert = true");
    let mut kept = site.connect(&node, Some("client"));
    kept.ask("HEAD /livez");
    site.ok("ln -sfn new certs");
    let url = https(&node, "/livez");
    wait_until("the new CA is trusted", || site.status(&url, AS_CLIENT) == 200);
    assert_eq!(site.status(&url, "--cert old/client.pem --key old/client.key"), 0);
    assert_eq!(kept.rest().unwrap(), "");
}

#[test]
fn a_revocation_ends_the_watch_of_that_client_only() {
    let Some(site) = Site::new() else { return };
    site.ok("scribe certs client certs other");
    let node = site.start("");
    let (mut watch, mut other) = (site.connect(&node, Some("client")), site.connect(&node, Some("other")));
    other.ask("HEAD /livez");
    watch.ask("GET /api/v1/watch");
    site.ok("scribe certs revoke certs client");
    let reader = thread::spawn(|| watch.rest());
    wait_until("the watch ends", || reader.is_finished());
    assert_eq!(site.status(&https(&node, "/livez"), AS_CLIENT), 0);
    other.ask("HEAD /livez");
}

#[test]
fn a_hangup_applies_stricter_settings_to_open_connections() {
    let Some(site) = Site::new() else { return };
    let node = site.start("plain = 'allow'");
    let (mut anonymous, mut plain) =
        (site.connect(&node, None), support::client::Client::connect(node.spec.http));
    anonymous.ask("HEAD /livez");
    plain.get("/livez").is(200);
    site.configure(1, &format!("{}require_client_cert = true", site.settings));
    node.hang_up();
    assert_eq!(anonymous.rest().unwrap(), "");
    plain.get("/livez").is_problem(400, "tls-required");
    assert_eq!(site.status(&https(&node, "/livez"), AS_CLIENT), 200);
}
