//! Members that ask clients for keys go on to talk with each other.

use serde_json::json;
use support::{process::Spec, wait::wait_until};

const KEY: &str = "the-key-of-whoever-runs-it";

/// A node is added by its HTTP address, whose server asks for a key that no member has.
#[test]
fn a_node_that_asks_for_keys_is_added_by_its_http_address() {
    let home = tempfile::tempdir().unwrap();
    let api_keys = format!("ops:admin:{KEY}");
    let settings = [
        ("CLUSTER_SECRET", "long and random"),
        ("SECURITY_AUTH_ENABLED", "true"),
        ("SECURITY_AUTH_API_KEYS", &api_keys[..]),
    ];
    let [one, two] = [1, 2].map(|id| Spec::new(home.path(), id).with(&settings).start_ready());
    two.get("/api/v1/cluster/nodes").is_problem(401, "unauthorized");
    let as_ops = [("X-API-Key", KEY), ("Content-Type", "application/json")];
    let body = json!({ "node_id": 2, "address": two.spec.http.to_string() }).to_string();
    one.call("POST", "/api/v1/cluster/nodes", &[], body.as_bytes()).is_problem(401, "unauthorized");
    one.call("POST", "/api/v1/cluster/nodes", &as_ops, body.as_bytes()).is(200);
    // Writes pass from the one to the other as the members' own.
    wait_until("a write through the new member", || {
        two.try_call("PUT", "/k", &as_ops[..1], b"v").is_ok_and(|answer| answer.status == 201)
    });
    one.call("GET", "/k", &as_ops[..1], b"").is(200);
}
