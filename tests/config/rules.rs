//! Values that are refused or put right, alone and in combination.

use std::fs;

use scribe_ledger::config::Config;

use crate::config::start;

#[test]
fn an_archive_that_cannot_be_found_is_refused_by_its_keys() {
    for (text, says) in [
        (
            "[storage.tiering]\nenable_auto_archival = false\nlocal_bytes_max = 1",
            ["storage.tiering.local_bytes_max", "enable_auto_archival = true", "line 3"],
        ),
        (
            "[storage]\narchive_dir = \"s3://a/b\"",
            ["storage.archive_dir", "for a bucket, use storage.s3.bucket", "line 2"],
        ),
        (
            "[storage]\narchive_dir = \"data/segments\"",
            ["storage.archive_dir", "overlaps the node's own files", "line 2"],
        ),
        ("[storage]\narchive_dir = \"./data\"", ["storage.archive_dir", "node's own files", "line 2"]),
        ("[node]\ndata_dir = \"s3://a/b\"", ["node.data_dir", "not a local directory", "line 2"]),
        ("[storage.s3]\naccess_key_id = \"id\"", ["storage.s3.access_key_id", "secret_access_key", "line 2"]),
        ("[storage.s3]\nendpoint = \"http://h\"", ["storage.s3.endpoint", "bucket", "line 2"]),
        ("[storage.s3]\nbucket = \"a/b\"", ["storage.s3.bucket", "slashes", "line 2"]),
        ("[storage.s3]\nbucket = \"b\"\nregion = \"\"", ["storage.s3.region", "us-east-1", "line 3"]),
        (
            "[storage.s3]\nbucket = \"b\"\nendpoint = \"host:9000\"",
            ["storage.s3.endpoint", "https://", "line 3"],
        ),
        ("[storage.s3]\nbucket = \"b\"\nprefix = \"a/\"", ["storage.s3.prefix", "slash", "line 3"]),
        (
            "[storage]\narchive_dir = \"/a\"\n[storage.s3]\nbucket = \"b\"",
            ["archive_dir", "bucket", "line 2"],
        ),
    ] {
        start().file(text).refused(&says);
    }
    let config = start().file("[storage.s3]\nbucket = \"b\"\nprefix = \"a/c\"").config();
    assert_eq!((&config.storage.s3.bucket[..], &config.storage.s3.prefix[..]), ("b", "a/c"));
}

#[cfg(unix)]
#[test]
fn a_link_into_the_nodes_own_files_is_seen_through() {
    let home = tempfile::tempdir().unwrap();
    let (data, link) = (home.path().join("data"), home.path().join("link"));
    std::fs::create_dir(&data).unwrap();
    std::os::unix::fs::symlink(&data, &link).unwrap();
    let refused = |dir: &str| {
        let text = format!("[node]\ndata_dir = {data:?}\n[storage]\narchive_dir = {:?}", link.join(dir));
        start().file(&text).load().is_err()
    };
    assert!(refused("segments") && refused("new/one"));
    assert!(!refused("archive") && !refused("archive/ours"));
}

#[test]
fn a_segment_ends_with_the_shorter_of_its_two_ages() {
    let age = |text: &str| start().file(text).config().storage.segment_age().as_secs();
    let both = "[storage]\nsegment_age_max = \"90s\"\n[storage.tiering]\nmax_lag_secs = ";
    assert_eq!(age(&format!("{both}30")), 30);
    assert_eq!(age(&format!("{both}300")), 90);
    assert_eq!(age(&format!("{both}30\nenable_auto_archival = false")), 90, "nothing lags");
}

/// Others were told a port at which nobody listens.
#[test]
fn an_address_beside_another_port_is_put_right_and_said() {
    let file = |address: &str| format!("[node]\naddress = \"{address}\"\n[network]\nclient_port = 8080");
    let settings = start().file(file("127.0.0.1:8001")).load().unwrap();
    assert_eq!(settings.config.network.http_advertised("127.0.0.1:8080".parse().unwrap()), "127.0.0.1:8080");
    assert!(settings.notes[0].contains("127.0.0.1:8001") && settings.notes[0].contains("client_port = 8080"));
    // It may be right where something leads from there to here.
    let settings = start().file(file("db.example:80")).load().unwrap();
    assert_eq!(
        (&settings.config.network.advertise_http_addr[..], settings.notes.len()),
        ("db.example:80", 1)
    );
    assert!(start().file(file("127.0.0.1:8080")).load().unwrap().notes.is_empty());
    // So few bytes are a number that was meant to count something larger.
    let small = start().file("[storage]\nmax_cache_size = 1024").load().unwrap();
    assert!(small.notes[0].contains("\"1024MiB\""), "{:?}", small.notes);
}

#[test]
fn bad_values_name_the_key_the_value_its_origin_and_what_is_accepted() {
    for (text, says) in [
        ("[network]\nclient_port = 70000", ["network.client_port", "70000", "line 2", "from 0 to 65535"]),
        ("\n[network]\nclient_port = \"x\"", ["network.client_port", "\"x\"", "line 3", "an integer"]),
        ("[network]\nclient_port = -1", ["network.client_port", "-1", "line 2", "from 0 to 65535"]),
        ("[network]\nclient_port = 1.5", ["network.client_port", "1.5", "line 2", "from 0 to 65535"]),
        ("[node]\nid = 0", ["node.id", "0", "line 2", "positive"]),
        ("[node]\nid = true", ["node.id", "true", "line 2", "positive"]),
        ("[wal]\nfile_bytes = 65537", ["wal.file_bytes", "65537", "64KiB", "multiple of 4096"]),
        ("[wal]\nfile_bytes = \"60KiB\"", ["wal.file_bytes", "60KiB", "64KiB", "4GiB"]),
        ("[pipeline]\nbatch_linger = 5", ["pipeline.batch_linger", "is 5", "line 2", "200us"]),
        ("[pipeline]\nbatch_linger = \"5 fortnights\"", ["batch_linger", "fortnights", "line 2", "200us"]),
        ("[logging]\nformat = \"xml\"", ["logging.format", "xml", "line 2", "text, json"]),
        ("[logging]\nlevel = \"inof\"", ["logging.level", "inof", "line 2", "warn, info"]),
        ("[network]\nlisten_addr = \"*\"", ["network.listen_addr", "*", "line 2", "HOST"]),
        ("[limits]\nmax_batch_request_bytes = \"2GiB\"", ["max_batch_request_bytes", "2GiB", "line", "1GiB"]),
        (
            "[consensus]\nelection_timeout = 0",
            ["election_timeout_ms in units of 100", "is 0", "line", "from 1"],
        ),
    ] {
        start().file(text).refused(&says);
    }
    start().args(&["--http-port", "x"]).refused(&[
        "network.client_port",
        "\"x\"",
        "--http-port",
        "0 to 65535",
    ]);
    start().args(&["--node-id", "-1"]).refused(&["node.id", "-1", "--node-id", "positive"]);
    start().env("RUST_LOG", "inof").refused(&["logging.level", "inof", "RUST_LOG", "info"]);
}

#[test]
fn keys_are_checked_against_each_other() {
    start().file("[consensus]\nheartbeat_interval_ms = 167").refused(&[
        "consensus.heartbeat_interval_ms = 167",
        "line 2",
        "consensus.election_timeout_ms = 500",
        "166",
    ]);
    start().file("[consensus]\nheartbeat_interval_ms = 166").config();
    start().env("SCRIBE_PIPELINE_INGEST_BYTES_MAX", "64MiB").refused(&[
        "limits.max_batch_request_bytes = \"128MiB\" (the default)",
        "pipeline.ingest_bytes_max = \"64MiB\" (environment SCRIBE_PIPELINE_INGEST_BYTES_MAX)",
    ]);
}

#[test]
fn without_a_secret_nothing_leaves_the_machine() {
    let list = |key: &str, address: &str| format!("[cluster]\n{key} = [\"127.0.0.1:1\", \"{address}\"]");
    for (text, key) in [
        ("[network]\nraft_listen_addr = \"0.0.0.0\"".to_owned(), "network.raft_listen_addr"),
        ("[network]\nraft_listen_addr = \"node1:9001\"".into(), "network.raft_listen_addr"),
        ("[network]\nadvertise_raft_addr = \"10.0.0.1:9001\"".into(), "network.advertise_raft_addr"),
        (list("peers", "10.0.0.2:9001"), "cluster.peers"),
        (list("peers", "node2.example.org:9001"), "cluster.peers"),
        (list("discovery.addresses", "255.255.255.255:9100"), "cluster.discovery.addresses"),
    ] {
        start().file(&text).refused(&[key, "line 2", "cluster.secret", "loopback"]);
        start().file(&text).env("SCRIBE_CLUSTER_SECRET", "s").config();
    }
    start().args(&["--peers", "10.0.0.2:9001"]).refused(&["cluster.peers", "flag --peers"]);
    let config = start()
        .args(&["--raft-addr", "[::1]:9001", "--peers", "localhost:9002, 127.0.0.3:9003"])
        .env("SCRIBE_CLUSTER_DISCOVERY_ADDRESSES", "127.255.255.255:9100")
        .config();
    assert_eq!(config.cluster.peers, ["localhost:9002", "127.0.0.3:9003"]);
}

#[test]
fn keys_are_checked_before_anybody_needs_one() {
    let on = "[security.auth]\nenabled = true\napi_keys = [\"ops:admin:correct-horse-battery\"]\n";
    assert_eq!(start().file(on).config().security.auth.keys().unwrap().len(), 1);
    start()
        .file("security.auth.jwks_path = \"https://idp.example/keys\"")
        .refused(&["URLs are not supported"]);
    start().file("logging.enable_audit = false\nsecurity.audit.ledger = true").refused(&["line 1", "line 2"]);
    let beyond = format!("{on}[network]\nlisten_addr = \"0.0.0.0\"\n");
    start().file(&beyond).refused(&["security.auth.enabled", "0.0.0.0", "clear text", "security.tls.plain"]);
    let allowed = start().file(beyond + "[security.tls]\nplain = \"allow\"").config();
    assert_eq!(allowed.open_to_strangers(), None);
    start()
        .file("[network]\ntrusted_proxies = [\"proxy\"]")
        .refused(&["network.trusted_proxies", "10.0.0.0/8"]);
    start()
        .env("SCRIBE_SECURITY_TLS_PLAIN", "yes")
        .refused(&["security.tls.plain", "refuse, loopback, allow"]);
    start().file("[security.auth]\npublic = [\"proof\"]").refused(&["public", "proofs, metrics"]);
    start()
        .file("[security.auth]\napi_keys = [\"a:admin:b\", \"c\"]")
        .refused(&["entry 2", "NAME:GRANTS:KEY"]);
    start()
        .file("[security.auth]\napi_keys_path = \"/nowhere/at/all\"")
        .refused(&["/nowhere/at/all", "read"]);
    // Docker's --env-file keeps quotes.
    let quoted = start().env("SCRIBE_SECURITY_AUTH_API_KEYS", "\"ops:admin:correct-horse-battery\"");
    assert_eq!(quoted.config().security.auth.keys().unwrap().len(), 1);
    // Clients get their keys before nodes ask for them.
    let notes = start().env("SCRIBE_SECURITY_AUTH_API_KEYS", "ops:admin:short").load().unwrap().notes;
    assert!(
        notes[0].contains("can be guessed") && notes[1].contains("security.auth.enabled is false"),
        "{notes:?}"
    );
    // As a manual spells it.
    let json = tempfile::NamedTempFile::new().unwrap();
    fs::write(json.path(), "{\"correct-horse-battery\": \"read_write\"}").unwrap();
    let manual = format!("[auth]\nenabled = true\napi_keys_file = {:?}", json.path());
    assert_eq!(start().file(manual).config().security.auth.keys().unwrap().len(), 1);
    let open = start().args(&["--http-addr", "0.0.0.0:8001"]).config().open_to_strangers().unwrap();
    assert!(open.contains("0.0.0.0:8001") && open.contains("security.auth.enabled"), "{open}");
}

#[test]
fn others_are_told_an_address_that_they_can_call() {
    let everywhere = || start().env("SCRIBE_CLUSTER_SECRET", "s").args(&["--raft-addr", "0.0.0.0:9001"]);
    everywhere().config();
    for finding in [["SCRIBE_CLUSTER_PEERS", "b:9001"], ["SCRIBE_CLUSTER_DISCOVERY_ENABLED", "true"]] {
        let finding = || everywhere().env(finding[0], finding[1]);
        finding().refused(&["network.raft_listen_addr", "0.0.0.0", "network.advertise_raft_addr"]);
        let told = finding().env("SCRIBE_NETWORK_ADVERTISE_RAFT_ADDR", "a").config().network;
        assert_eq!(told.raft_bind(), "0.0.0.0:9001");
        assert_eq!(told.raft_advertised("0.0.0.0:7".parse().unwrap()), "a:7");
    }
    let bound = "127.0.0.1:7".parse().unwrap();
    assert_eq!(Config::default().network.raft_advertised(bound), "127.0.0.1:7");
    let discovery = start().env("SCRIBE_CLUSTER_DISCOVERY_ADDRESSES", "[::1]:9100");
    discovery.refused(&["cluster.discovery.addresses", "IPv6", "cluster.peers"]);
    for peers in ["a", "127.0.0.1", "127.0.0.1:0", "127.0.0.1:70000", "http://127.0.0.1:9001", "::1:9001"] {
        start().args(&["--peers", peers]).refused(&["cluster.peers", peers, "--peers", "HOST:PORT"]);
    }
}

#[test]
fn bootstrap_settings_must_not_contradict_each_other() {
    let expect = || start().file("[cluster]\nbootstrap_expect = 3");
    expect().refused(&["cluster.bootstrap_expect = 3", "line 2", "cluster.peers", "discovery", "use 1"]);
    assert_eq!(expect().args(&["--peers", "127.0.0.1:1"]).config().cluster.bootstrap_expect, 3);
    expect().env("SCRIBE_CLUSTER_DISCOVERY_ENABLED", "true").config();
    assert!(expect().args(&["--bootstrap"]).config().node.bootstrap);

    let id = ["node.rejoin = true", "--rejoin", "node.id = 2", "line 2", "--node-id N"];
    start().file("[node]\nid = 2").args(&["--rejoin"]).refused(&id);
    start().args(&["--rejoin"]).refused(&["node.id = 1 (the default)", "--node-id N"]);
    let config = start().file("[node]\nid = 2").args(&["--rejoin", "--node-id", "4"]).config();
    assert_eq!((config.node.rejoin, config.node.id), (true, 4));
    assert!(start().file("[node]\nid = 4\nrejoin = true").config().node.rejoin, "said side by side");
    let both = start().args(&["--rejoin", "--node-id", "4", "--bootstrap"]);
    both.refused(&["node.rejoin", "node.bootstrap", "--bootstrap"]);
}

/// With a megabyte kept free, a node that had filled its disk could not be started again.
#[test]
fn the_space_kept_free_suffices_for_a_restart_or_there_is_none() {
    let parsed = |text: &str| start().file(text).load();
    let said = parsed("[wal]\ndisk_free_bytes_min = \"1MiB\"").unwrap_err();
    for part in [
        "wal.disk_free_bytes_min = \"1MiB\"",
        "wal.file_bytes = \"64MiB\"",
        "at least 72MiB",
        "restart",
        "Use 0",
    ] {
        assert!(said.contains(part), "{part} in {said}");
    }
    assert!(parsed("[wal]\nfile_bytes = \"1GiB\"").is_err(), "the default is too little for such files");
    for fits in ["0", "\"72MiB\""] {
        parsed(&format!("[wal]\ndisk_free_bytes_min = {fits}")).unwrap();
    }
}
