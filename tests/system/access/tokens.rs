//! Bearer tokens. Those in `tests/golden/tokens*.json` were signed by Node.js, with keys that were thrown away.

use std::{fs, path::Path};

use serde_json::{Value, json};
use support::{process::Spec, wait::wait_until};

use crate::access::{Watch, call, configured, me, write_config};

const JWKS: &str = include_str!("../../golden/jwks.json");

#[test]
fn tokens_of_each_algorithm_pass_until_their_key_leaves_the_file() {
    let tokens: Value = serde_json::from_str(include_str!("../../golden/tokens.json")).unwrap();
    let token = |name: &str| tokens[name].as_str().unwrap();
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("jwks.json");
    // As PowerShell saves a download.
    fs::write(&path, format!("\u{feff}{JWKS}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    let spec = Spec::new(home.path(), 1).with(&[
        ("SECURITY_AUTH_ENABLED", "true"),
        ("SECURITY_AUTH_JWKS_PATH", path.to_str().unwrap()),
        ("SECURITY_AUTH_ISSUER", "https://idp.example"),
    ]);
    assert_eq!(spec.start().wait_ended(), Some(2), "the audience is missing");
    let node = spec.with(&[("SECURITY_AUTH_AUDIENCE", "ledger")]).start_ready();
    for (name, status) in [
        ("RS256", 201),
        ("ES256", 201),
        ("EdDSA", 201),
        ("expired", 401),
        ("other_audience", 401),
        ("no_grant", 403),
    ] {
        assert_eq!(call(&node, token(name), "PUT", "/k", "v").status, status, "{name}");
    }
    assert_eq!(me(&node, token("RS256")).json()["name"], "jwt:ann");
    call(&node, token("RS256"), "DELETE", "/k", "").is(403);

    let watch = Watch::start(&node, token("RS256"));
    let mut set: Value = serde_json::from_str(JWKS).unwrap();
    set["keys"].as_array_mut().unwrap().retain(|key| key["kty"] != "RSA");
    fs::write(&path, set.to_string()).unwrap();
    wait_until("the file is read without a signal", || me(&node, token("RS256")).status == 401);
    call(&node, token("ES256"), "PUT", "/k", "unseen").is(201);
    assert!(!watch.rest().contains("unseen"));
}

/// Tokens as Keycloak and Kubernetes shape them, and the settings that accept them.
fn providers(home: &Path) -> (Value, String) {
    let golden = include_str!("../../golden/tokens-of-providers.json");
    let path = home.join("jwks.json");
    fs::write(&path, golden).unwrap();
    let settings = format!(
        "[security.auth]\nenabled = true\njwks_path = {path:?}\nissuer = 'idp'\naudience = 'ledger'\n\
         roles_claim = 'resource_access.ledger.example.roles'\n"
    );
    (serde_json::from_str(golden).unwrap(), settings)
}

#[test]
fn roles_are_found_below_a_dotted_name_with_every_supported_algorithm() {
    let home = tempfile::tempdir().unwrap();
    let (tokens, settings) = providers(home.path());
    let node = configured(home.path(), &settings).start_ready();
    let token = |name: &str| tokens[name].as_str().unwrap();
    for name in ["RS384", "RS512", "PS256", "PS384", "PS512", "ES384"] {
        assert_eq!(call(&node, token(name), "PUT", "/k", "v").status, 201, "{name}");
    }
    me(&node, token("PS256_by_a_key_for_RS256")).is(401);
    assert!(me(&node, token("ES512")).json().to_string().contains("ES512, is not supported"));
}

#[test]
fn a_service_account_has_the_grants_of_its_subject_until_a_reload_removes_them() {
    let home = tempfile::tempdir().unwrap();
    let (tokens, settings) = providers(home.path());
    let [account, admin] = ["service_account", "PS256"].map(|name| tokens[name].as_str().unwrap());
    let with = |item: &str| format!("{settings}subjects = ['operator:admin', '{item}']");
    let granted = with("system:serviceaccount:ci:builder:read-only+append@b");
    let node = configured(home.path(), &granted).start_ready();
    let reload = |item: &str| {
        write_config(home.path(), &with(item));
        call(&node, admin, "POST", "/api/v1/config/reload", "")
    };
    for bad in ["admin", ":admin", "system:serviceaccount:ci:builder", "operator:monitor"] {
        reload(bad).is_problem(400, "invalid-config");
    }
    call(&node, account, "PUT", "/b1", "v").is(201);
    call(&node, account, "PUT", "/k", "v").is(403);
    let watch = Watch::start(&node, account);
    assert_eq!(reload("system:serviceaccount:ci:admin").json()["changed"], json!(["security.auth.subjects"]));
    call(&node, account, "PUT", "/b2", "v").is(403);
    call(&node, admin, "PUT", "/k", "unseen").is(201);
    assert!(!watch.rest().contains("unseen"));
}
