//! gRPC against the real binary.

mod access;
mod availability;
mod channel;
mod etcd;
mod etcdctl;
mod import;
mod leases;
mod members;
mod real_etcd;
mod scribe_v1;
mod txns;

use support::process::{Node, Spec};
use tempfile::TempDir;

const ADMIN_KEY: &str = "the-key-of-whoever-runs-it";
const APP_KEY: &str = "the-key-of-one-application";
/// Settings under which `root` may do everything, and `app` reads and writes below `app/`.
const WITH_KEYS: [(&str, &str); 2] = [
    ("SECURITY_AUTH_ENABLED", "true"),
    (
        "SECURITY_AUTH_API_KEYS",
        "root:admin:the-key-of-whoever-runs-it,app:read-write@app/:the-key-of-one-application",
    ),
];

/// A single node, and the directory that has to outlive it.
fn start(settings: &[(&str, &str)]) -> (TempDir, Node) {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).with(settings).start_ready();
    (home, node)
}
