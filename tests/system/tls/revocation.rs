//! Several revocation lists in one file, held against `openssl verify`.

use support::process::Node;

use crate::tls::site::{Site, https};

fn start() -> Option<(Site, Node)> {
    let site = Site::new()?;
    site.ok(include_str!("revocation.sh"));
    site.ok("cp old.pem certs/cas.pem; cp old-empty.pem certs/crl.pem");
    let node = site.start_with(1, &site.settings.replace("ca.pem", "cas.pem"));
    Some((site, node))
}

/// Joins the named files, and returns the status of a reload.
fn install(site: &Site, node: &Node, cas: &str, lists: &str) -> u16 {
    for (names, file) in [(cas, "cas"), (lists, "crl")] {
        site.ok(&format!("for name in {names}; do cat $name.pem; done >next; mv next certs/{file}.pem"));
    }
    site.status(&https(node, "/api/v1/config/reload"), "-X POST")
}

fn writes(site: &Site, node: &Node, client: char) -> bool {
    site.status(&https(node, "/k"), &format!("-X PUT -d v --cert {client}.pem --key {client}.key")) == 201
}

fn openssl_accepts(site: &Site, client: char) -> bool {
    let files = "-CAfile certs/cas.pem -CRLfile certs/crl.pem -untrusted sub.pem";
    site.run(&format!("openssl verify -crl_check_all {files} {client}.pem")).status.success()
}

#[test]
fn the_newest_list_of_each_key_decides() {
    let Some((site, node)) = start() else { return };
    for (cas, lists, admitted) in [
        ("old", "old-empty old-a sub-empty", "bd"),
        ("old", "old-a old-empty sub-empty sub-d", "b"),
        ("old", "old-a old-released sub-empty", "abd"),
        ("old", "old-postdated old-a sub-empty", "bd"),
        ("old new", "old-a new-empty sub-empty", "bcd"),
        ("new old", "new-empty old-empty new-c sub-empty", "abd"),
        ("new", "old-a new-empty", "c"),
        ("old", "old-sub sub-empty", "ab"),
        ("old sub", "old-sub sub-empty", "ab"),
    ] {
        assert_eq!(install(&site, &node, cas, lists), 200, "{lists}");
        for client in 'a'..='d' {
            let verdicts = [writes(&site, &node, client), openssl_accepts(&site, client)];
            assert_eq!(verdicts, [admitted.contains(client); 2], "{client} with {cas}: {lists}");
        }
    }
    // Within one second the CRL number decides, where openssl takes the first list.
    assert_eq!(install(&site, &node, "old", "old-a old-b"), 200);
    assert!(writes(&site, &node, 'a') && !writes(&site, &node, 'b'));
}

#[test]
fn a_list_with_a_bad_signature_is_refused_at_load() {
    let Some((site, node)) = start() else { return };
    assert_eq!(install(&site, &node, "old", "old-a"), 200);
    for lists in ["old-forged", "old-a old-forged", "new-empty"] {
        assert_eq!(install(&site, &node, "old", lists), 400, "{lists}");
        assert!(!openssl_accepts(&site, 'b'));
        site.says("scribe-node --config node1.toml --validate-config", 2, "signature");
        assert!(!writes(&site, &node, 'a') && writes(&site, &node, 'b'));
    }
}
