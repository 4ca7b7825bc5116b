//! Bearer tokens. Those in `tests/golden/tokens.json` were signed by Node.js, with keys that were thrown away.

use std::fs;

use serde_json::Value;
use support::{process::Spec, wait::wait_until};

use crate::{Watch, call, me};

const JWKS: &str = include_str!("../golden/jwks.json");

#[test]
fn tokens_of_each_algorithm_pass_until_their_key_leaves_the_file() {
    let tokens: Value = serde_json::from_str(include_str!("../golden/tokens.json")).unwrap();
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
