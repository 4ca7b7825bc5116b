//! `[security.oidc]` against a provider that rotates its keys and fails. `scripts/sign-in` has a real provider, proxy and browser.

use std::{fs, path::Path, sync::Arc};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use support::{process::Node, wait::wait_until};

use crate::access::{Service, Watch, call, configured, me, write_config};

fn pair(kid: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[kid; 32]).unwrap()
}

fn jwks(kid: u8) -> String {
    let x = BASE64_URL_SAFE_NO_PAD.encode(pair(kid).public_key());
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": kid.to_string(), "x": x}]}).to_string()
}

fn token(kid: u8, issuer: &str) -> String {
    let claims = json!({
        "iss": issuer, "aud": "scribe", "exp": 9e9, "sub": "17", "email": "u17@example.com", "groups": ["Security Team", "admin"],
        "roles": ["monitor"],
    });
    let parts = [json!({"alg": "EdDSA", "kid": kid.to_string()}), claims];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(pair(kid).sign(signed.as_bytes())))
}

/// A provider that serves this key set, or 503 for none.
fn provider(keys: &Arc<Mutex<Option<String>>>) -> Service {
    let keys = Arc::clone(keys);
    Service::start(move |url, path, _| match (path, keys.lock().clone()) {
        (_, None) => (503, String::new()),
        ("/.well-known/openid-configuration", _) => {
            (200, json!({"issuer": url, "jwks_uri": format!("{url}/keys")}).to_string())
        }
        (_, Some(keys)) => (200, keys),
    })
}

fn settings(issuer: &str, grants: &str, auth: &str) -> String {
    format!(
        "[security.oidc]\nissuer = '{issuer}'\naudience = 'scribe'\nname_claim = 'email'\ngroups = ['Security Team:{grants}']\n\
         [security.auth]\nenabled = true\n{auth}"
    )
}

fn first_admin(node: &Node) -> String {
    node.wait_says("admin.key");
    fs::read_to_string(node.spec.dir.join("admin.key")).unwrap().trim().to_owned()
}

fn reload(node: &Node, admin: &str, home: &Path, toml: &str) -> Value {
    write_config(home, toml);
    call(node, admin, "POST", "/api/v1/config/reload", "").is(200).json()["changed"].clone()
}

#[test]
fn a_rotation_needs_nobody_and_ends_the_old_keys_tokens() {
    let (home, keys) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Some(jwks(1)))));
    let (idp, file) = (provider(&keys), home.path().join("links.json"));
    fs::write(&file, jwks(9)).unwrap();
    let links = format!("jwks_path = {file:?}\nissuer = 'links'\naudience = 'scribe'\nroles_claim = 'roles'");
    let node = configured(home.path(), &settings(&idp.url, "read-write", &links)).start_ready();
    let (old, new) = (token(1, &idp.url), token(2, &idp.url));
    assert_eq!(
        me(&node, &old).json(),
        json!({"authentication": true, "name": "oidc:u17@example.com", "grants": "read-write"})
    );
    assert_eq!(me(&node, &token(9, "links")).json()["name"], "jwt:17");

    assert_eq!(
        node.call("GET", "/", &[("Accept", "text/html,*/*")], b"").is(303).header("location"),
        Some("ui")
    );
    call(&node, &old, "GET", "/", "").is_problem(400, "invalid-key");

    let watch = Watch::start(&node, &old);
    *keys.lock() = Some(jwks(2));
    wait_until("the new key is fetched", || me(&node, &new).status == 200);
    call(&node, &new, "PUT", "/k", "unseen").is(201);
    assert!(!watch.rest().contains("unseen"));
    // Each key set serves only its own issuer.
    for refused in [old, token(9, &idp.url), token(2, "links")] {
        me(&node, &refused).is(401);
    }
}

#[test]
fn an_outage_of_the_provider_stops_neither_the_node_nor_its_keys() {
    let (home, keys) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(None)));
    let idp = provider(&keys);
    let node = configured(home.path(), &settings(&idp.url, "read-only", "")).start_ready();
    let (admin, person) = (first_admin(&node), token(1, &idp.url));
    let wait_for_gauge = |value: u8| {
        let line = format!("\nscribe_config_reload_failed {value}\n");
        let metrics = || call(&node, &admin, "GET", "/metrics/prometheus", "").body;
        wait_until(&line, || String::from_utf8_lossy(&metrics()).contains(&line));
    };
    me(&node, &person).is_problem(503, "unavailable");
    call(&node, &admin, "PUT", "/k", "v").is(201);
    wait_for_gauge(1);

    *keys.lock() = Some(jwks(1));
    wait_for_gauge(0);
    call(&node, &person, "PUT", "/k", "v").is(403);

    // An unusable set leaves the old keys in force, and so does a reload.
    *keys.lock() = Some("{}".to_owned());
    wait_until("the set is fetched", || me(&node, &token(2, &idp.url)).status == 503);
    let changed = reload(&node, &admin, home.path(), &settings(&idp.url, "read-write", ""));
    assert_eq!(changed, json!(["security.oidc.groups"]));
    call(&node, &person, "PUT", "/k", "v").is(201);
    wait_for_gauge(1);
    reload(&node, &admin, home.path(), &settings("", "read-write", ""));
    me(&node, &person).is(401);
    wait_for_gauge(0);
}

#[test]
fn a_listed_page_writes_with_its_own_key_but_not_as_the_person_who_visits_it() {
    const WIKI: (&str, &str) = ("Origin", "https://wiki.example.com");
    const OWN: (&str, &str) = ("Origin", "https://ledger.example.com");
    let (home, idp) = (tempfile::tempdir().unwrap(), provider(&Arc::new(Mutex::new(Some(jwks(1))))));
    let spec = configured(home.path(), &settings(&idp.url, "admin", ""));
    let node = spec.with(&[("SECURITY_CORS_ORIGINS", &format!("{},{}", WIKI.1, OWN.1))]).start_ready();
    let (person, key) = (token(1, &idp.url), first_admin(&node));
    for (credentials, headers, status) in [
        (&person, &[WIKI, ("Sec-Fetch-Site", "same-site")][..], 403),
        (&person, &[WIKI, ("X-Forwarded-Host", "ledger.example.com")], 403),
        (&key, &[WIKI, ("Sec-Fetch-Site", "same-site")], 200),
        (&person, &[OWN, ("Sec-Fetch-Site", "same-origin")], 200),
        (&person, &[OWN, ("X-Forwarded-Host", "ledger.example.com")], 200),
        (&person, &[], 200),
    ] {
        let bearer = format!("Bearer {credentials}");
        node.call(
            "POST",
            "/api/v1/events/notes",
            &[headers, &[("Authorization", &bearer)]].concat(),
            b"note",
        )
        .is(status);
    }

    wait_until("a digest has to wait", || {
        call(&node, &key, "POST", "/api/v1/proofs/streams/notes", "").status == 429
    });
    let _ = node.try_call("GET", "/ui", &[("X-Forwarded-Groups", &"group,".repeat(6_000))], b"");
    node.wait_says("--oidc-groups-claim none");
    assert!(!node.said().contains("rate_limit_exceeded"));
}
