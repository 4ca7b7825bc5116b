//! Variables as shells, containers and other programs leave them.

use std::path::Path;

use scribe_ledger::config::Config;

use crate::config::start;

/// `scribe` reads buckets of other ledgers by the same environment.
#[test]
fn an_endpoint_in_the_environment_stops_no_node_without_a_bucket() {
    let config = start().env("SCRIBE_STORAGE_S3_ENDPOINT", "http://127.0.0.1:9000").config();
    assert!(config.storage.s3.bucket.is_empty());
    let refused = start().file("[storage.s3]\nendpoint = \"http://127.0.0.1:9000\"");
    refused.refused(&["storage.s3.endpoint", "set storage.s3.bucket too"]);
}

#[test]
fn variables_of_others_are_left_alone() {
    let config = start()
        .env("PATH", "/bin")
        .env("SCRIBE_SERVICE_HOST", "10.0.0.1")
        .env("SCRIBE_SERVICE_PORT_HTTP", "8001")
        .env("SCRIBE_PORT", "tcp://10.0.0.1:8001")
        .env("SCRIBE_PORT_8001_TCP_ADDR", "10.0.0.1")
        .config();
    assert_eq!(config, Config::default());
    start().env("SCRIBE_PORT", "8001").refused(&["SCRIBE_PORT", "network.client_port"]);
}

/// `SCRIBE_VERSION` in an image stopped the start: "the nearest is SCRIBE_WAL_IO".
#[test]
fn variables_like_no_setting_are_noted_and_those_nearly_one_refused() {
    for name in ["VERSION", "HOME", "IMAGE_TAG", "GIT_COMMIT", "USER", "UID", "NODE_VERSION", "BUILD_DATE"] {
        let settings = start().env(&format!("SCRIBE_{name}"), "1.2.3").load().unwrap();
        assert_eq!(settings.config, Config::default());
        assert!(settings.notes.len() == 1 && settings.notes[0].contains(name), "{:?}", settings.notes);
    }
    for (name, near) in [
        ("DATA_DIR", "node.data_dir"),
        ("NODE_DATADIR", "SCRIBE_NODE_DATA_DIR"),
        ("CLIENT_PORT", "SCRIBE_NETWORK_CLIENT_PORT"),
        ("NETWORK_CLIENTPORT", "SCRIBE_NETWORK_CLIENT_PORT"),
        ("PEERS", "SCRIBE_CLUSTER_PEERS"),
        ("SECRET", "SCRIBE_CLUSTER_SECRET"),
        ("CLUSTER_SECRETS", "SCRIBE_CLUSTER_SECRET"),
        ("LOG_LEVEL", "logging.level"),
        ("HTTP_PORT", "network.client_port"),
    ] {
        start().env(&format!("SCRIBE_{name}"), "x").refused(&[name, near]);
    }
}

/// Docker's `--env-file` gives quotes on as a part of the value, and made directories with quotes in their names.
#[test]
fn quotes_that_no_shell_took_off_are_not_meant() {
    let config = start()
        .env("SCRIBE_NODE_DATA_DIR", "\"/data\"")
        .env("SCRIBE_NODE_ID", "'3'")
        .env("SCRIBE_CLUSTER_PEERS", "\"127.0.0.1:1,127.0.0.1:2\"")
        .env("RUST_LOG", "\"debug\"")
        .args(&["--http-addr=\"127.0.0.1:7\""])
        .config();
    assert_eq!((config.node.data_dir.as_path(), config.node.id), (Path::new("/data"), 3));
    assert_eq!((config.cluster.peers.len(), &config.logging.level[..]), (2, "debug"));
    assert_eq!(config.network.client_port, 7);
    // Members of an older version take them for a part of the secret: all have to say the same one.
    let secret = start().env("SCRIBE_CLUSTER_SECRET", "\"s\"").load().unwrap();
    assert_eq!(secret.config.cluster.secret.expose(), "\"s\"");
    assert!(secret.notes[0].contains("cluster.secret") && secret.notes.len() == 1, "{:?}", secret.notes);
    // What an older version has made is not left behind.
    let home = tempfile::tempdir().unwrap();
    let dir = format!("'{}'", home.path().join("x").display());
    assert_eq!(start().env("SCRIBE_NODE_DATA_DIR", &dir).config().node.data_dir, home.path().join("x"));
}

#[test]
fn a_home_that_no_shell_has_filled_in_is_refused() {
    for text in ["[node]\ndata_dir = \"~/ledger\"", "[storage]\narchive_dir = \"~\""] {
        start().file(text).refused(&["_dir = \"~", "line 2", "full path", "./~"]);
    }
    start().args(&["--data-dir=~/ledger"]).refused(&["node.data_dir", "--data-dir"]);
    assert_eq!(start().args(&["--data-dir", "./~/x"]).config().node.data_dir, Path::new("./~/x"));
}

/// A StatefulSet gives its pods names that end with a number from 0 on.
#[test]
fn a_pod_s_name_is_a_node_s_id() {
    let config = start().env("SCRIBE_NODE_ID", "ledger-1").config();
    assert_eq!((config.node.id, &*config.node.name.0), (2, "ledger-1"));
    let config = start().env("SCRIBE_NODE_ID", "ledger-1").args(&["--node-id", "7"]).config();
    assert_eq!((config.node.id, &*config.node.name.0), (7, ""));
    start().env("SCRIBE_NODE_ID", "node-1").refused(&["SCRIBE_NODE_ID", "\"node-1\"", "use 1 or 2"]);
}
