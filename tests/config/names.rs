//! Published, misspelt and foreign names of settings.

use std::{path::Path, time::Duration};

use scribe_ledger::config::LogFormat;

use crate::config::start;

#[test]
fn every_published_name_is_known_in_a_file() {
    let config = start()
        .file(
            r#"
            profile = "balanced"
            [node]
            id = "node3"
            data_dir = "/tmp/scribe"
            address = "scribe.example.org:8001"
            [network]
            listen_addr = "0.0.0.0"
            client_port = 8011
            raft_tcp_port = 9011
            [storage]
            segment_size = "32MiB"
            max_cache_size = 0
            s3_bucket = ""
            s3_region = "us-east-1"
            s3_endpoint = ""
            [storage.s3]
            access_key_id = ""
            secret_access_key = ""
            path_style = false
            [storage.tiering]
            age_threshold_secs = 3600
            enable_compression = false
            compression_level = 0
            enable_auto_archival = false
            archival_check_interval_secs = 300
            cache_disk_size = 0
            [consensus]
            election_timeout = 12
            heartbeat_timeout = 2
            max_log_entries = 200
            snapshot_logs_since_last = 0
            max_in_snapshot_log_to_keep = 0
            [cluster]
            secret = ""
            peers = []
            bootstrap_expect = 1
            [cluster.discovery]
            enabled = false
            port = 9100
            addresses = []
            interval = "1s"
            [security.tls]
            enabled = false
            cert_path = ""
            key_path = ""
            ca_cert_path = ""
            require_client_cert = false
            [limits]
            max_batch_request_bytes = 1048576
            idempotency_window_secs = 60
            [logging]
            level = "debug"
            format = "json"
            "#,
        )
        .config();
    assert_eq!(config.node.id, 3);
    assert_eq!(config.node.data_dir, Path::new("/tmp/scribe"));
    assert_eq!(config.network.advertise_http_addr, "scribe.example.org:8001");
    assert_eq!(config.network.http_bind(), "0.0.0.0:8011");
    assert_eq!(config.network.raft_tcp_port, 9011);
    assert_eq!(config.storage.segment_size, 32 << 20);
    assert_eq!(config.consensus.election_timeout_ms, 1_200);
    assert_eq!(config.consensus.heartbeat_interval_ms, 200);
    assert_eq!(config.consensus.max_payload_entries, 200);
    assert_eq!(config.limits.max_batch_request_bytes, 1 << 20);
    assert_eq!(config.logging.format, LogFormat::Json);
    // The same keys by their present names.
    let config = start()
        .file(
            "[network]\nadvertise_http_addr = \"a\"\n[storage.s3]\nbucket = \"\"\nregion = \"us-east-1\"\n\
             endpoint = \"\"\n[consensus]\nelection_timeout_ms = 900\nheartbeat_interval_ms = 90\n\
             max_payload_entries = 9",
        )
        .config();
    assert_eq!(config.consensus.election_timeout_ms, 900);
    assert_eq!(config.network.http_advertised("0.0.0.0:7".parse().unwrap()), "a:7");
}

#[test]
fn both_spellings_in_one_layer_are_refused_and_in_two_layers_are_not() {
    let start_with = start().file("[consensus]\nelection_timeout = 10\nelection_timeout_ms = 1000");
    start_with.refused(&["consensus.election_timeout ", "consensus.election_timeout_ms", "line 2", "line 3"]);
    start().env("SCRIBE_NODE_ADDRESS", "a").env("SCRIBE_NETWORK_ADVERTISE_HTTP_ADDR", "a").refused(&[
        "SCRIBE_NODE_ADDRESS",
        "SCRIBE_NETWORK_ADVERTISE_HTTP_ADDR",
        "set twice",
    ]);
    start().args(&["--http-addr", "127.0.0.1:1", "--http-port", "2"]).refused(&[
        "--http-addr",
        "--http-port",
        "network.client_port",
    ]);
    let config = start()
        .file("[consensus]\nelection_timeout = 10")
        .env("SCRIBE_CONSENSUS_ELECTION_TIMEOUT_MS", "2000")
        .config();
    assert_eq!(config.consensus.election_timeout_ms, 2_000);
}

#[test]
fn unknown_names_are_answered_with_the_nearest_one() {
    for (text, near) in [
        ("[network]\nclient_prt = 1", "network.client_port"),
        ("client_port = 1", "network.client_port"),
        ("[node]\nclient_port = 1", "network.client_port"),
        ("[wal]\nfile_size = 1", "wal.file_bytes"),
        ("[storage.s3]\nbuckt = \"\"", "storage.s3.bucket"),
        ("[consensus]\nelection_timeot = 1", "consensus.election_timeout_ms"),
        ("[nod]", "[node]"),
        ("\"\\u0000\" = 1", "--generate-config -"),
        ("[qqqqqqqq]", "--generate-config -"),
    ] {
        start().file(text).refused(&[near, "line"]);
    }
    start().env("SCRIBE_NODE_IDD", "1").refused(&["SCRIBE_NODE_IDD", "SCRIBE_NODE_ID"]);
    start().env("SCRIBE_PROFIL", "x").refused(&["SCRIBE_PROFILE"]);
    start().args(&["--profile", "low-latncy"]).refused(&["low-latncy", "low-latency", "balanced"]);
    start().file("node = 3").refused(&["node", "section"]);
    start().file("[node.id]").refused(&["node.id", "not a section"]);
    start().file("[[node]]\nid = 3").refused(&["node", "section"]);
}

/// Each of these names stopped the start, some with a neighbour that has nothing to do with it.
#[test]
fn files_written_after_a_manual_load() {
    let settings = start()
        .file(
            r#"
            [node]
            id = 1
            http_addr = "0.0.0.0:8011"
            metadata.zone = "a"
            [storage]
            enable_wal = true
            sync_writes = true
            block_cache_size = 1024
            write_buffer_size = 512
            [raft]
            heartbeat_interval = 100
            election_timeout_min = 150
            election_timeout_max = 300
            max_append_entries = 1000
            max_inflight_requests = 50
            snapshot_policy.enable_auto_snapshot = true
            [consensus]
            snapshot_logs_since_last = 5000
            max_in_snapshot_log_to_keep = 1000
            [network]
            request_timeout = 5000
            connect_timeout = 1000
            [logging]
            level = "info"
            format = "json"
            structured = true
            "#,
        )
        .load()
        .unwrap();
    let config = &settings.config;
    assert_eq!(config.network.http_bind(), "0.0.0.0:8011");
    assert_eq!((config.storage.max_cache_size, config.storage.unsealed_bytes_max), (1 << 30, 512 << 20));
    assert_eq!((config.consensus.max_payload_entries, config.pipeline.inflight_entries_max), (1_000, 50));
    assert_eq!(
        (config.limits.write_timeout, config.logging.format),
        (Duration::from_secs(5), LogFormat::Json)
    );
    assert_eq!(config.consensus.election_timeout_ms, 300, "three heartbeats");
    for (key, says) in [
        ("node.http_addr", "network.listen_addr"),
        ("node.metadata.zone", "has no effect"),
        ("storage.block_cache_size", "storage.max_cache_size = \"1GiB\""),
        ("storage.sync_writes", "always synced"),
        ("raft.election_timeout_min", "three heartbeats"),
        ("network.request_timeout", "limits.write_timeout = \"5s\""),
        ("consensus.snapshot_logs_since_last", "storage.segment_size"),
        ("logging.structured", "logging.format"),
    ] {
        assert!(
            settings.notes.iter().any(|note| note.starts_with(key) && note.contains(says)),
            "{key}: {says}"
        );
    }
    assert_eq!(settings.notes.len(), 18, "{:#?}", settings.notes);
    // What asks for something else than is done is refused, and so is what contradicts itself.
    start().file("[storage]\nenable_wal = false").refused(&[
        "storage.enable_wal is false",
        "line 2",
        "every write",
    ]);
    start().file("[logging]\nformat = \"text\"\nstructured = true").refused(&["logging.format", "set twice"]);
    start().file("[storage]\nblock_cache_size = \"x\"").refused(&[
        "storage.block_cache_size",
        "\"x\"",
        "a size",
    ]);
    start().file("[node]\ngrpc_addr = \"0.0.0.0:9001\"").refused(&["node.grpc_addr", "network.grpc_port"]);
}

#[test]
fn names_from_other_systems_are_answered_with_what_does_the_same() {
    start().file("[raft]\nheartbeat_interval = 1").refused(&["consensus.heartbeat_interval_ms"]);
    start().file("[storage]\nsync_writes = false").refused(&["always synced", "line 2"]);
    start().file("heartbeat-interval = 1").refused(&["consensus.heartbeat_interval_ms"]);
    start().env("SCRIBE_STORAGE_SYNC_WRITES", "false").refused(&["always synced", "SCRIBE_STORAGE_SYNC"]);
}
