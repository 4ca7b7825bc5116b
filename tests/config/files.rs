//! Configuration files: their codings, their faults, and those that are shipped.

use std::{fs, path::Path};

use proptest::prelude::*;
use scribe_ledger::config::{
    Config, NodeArgs, Settings,
    file::bytes_layer,
    layers::Origin,
    render,
    schema::{KEYS, environment_name},
};

use crate::config::start;

#[test]
fn files_are_read_in_whatever_coding_they_were_saved() {
    let text = "\u{feff}# caf\u{e9}\r\n[node]\r\nid = 7\r\n";
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = text.encode_utf16().flat_map(order).collect();
        assert_eq!(start().file(bytes).config().node.id, 7);
    }
    assert_eq!(start().file(text).config().node.id, 7);
    // Templates put quotes around everything.
    let config =
        start().file("[node]\nid = \"7\"\nbootstrap = \"true\"\n[network]\nclient_port = \"80\"").config();
    assert!(config.node.bootstrap && config.network.client_port == 80);
}

#[test]
fn a_file_may_be_named_by_a_variable() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.toml");
    fs::write(&path, "[node]\nid = 9").unwrap();
    let start = start().env("SCRIBE_CONFIG", path.to_str().unwrap());
    assert_eq!(start.config().node.id, 9);
    fs::remove_file(&path).unwrap();
    start.refused(&["a.toml", "cannot be read"]);
}

#[test]
fn unreadable_files_are_refused_with_their_line() {
    start().file(b"[node]\nid = 1 # \xff\n").refused(&["line 2", "invalid encoding"]);
    start().file("[node]\nid = = 3").refused(&["line 2", "invalid TOML"]);
    start().file("```toml\n[node]\nid = 3\n```").refused(&["line 1", "Markdown fence"]);
    start().file("[node]\nid\u{a0}= 3").refused(&["line 2", "a non-ASCII space"]);
    start().file("[node]\ndata_dir = \u{201c}/data\u{201d}").refused(&["line 2", "quotation mark"]);
    start().file("[node]\nid = 1\nid = 2").refused(&["line 3", "invalid TOML"]);
    start().args(&["--config", "/no/such/file.toml"]).refused(&["/no/such/file.toml", "cannot be read"]);
    start().args(&["--config", "no-such-name"]).refused(&["no-such-name", "configs/", "/etc/scribe/"]);
}

#[test]
fn the_three_nodes_of_the_cluster_scripts_fit_together() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("configs");
    let configs: Vec<Config> = (1..=3)
        .map(|node| {
            start().args(&["--config", dir.join(format!("config-node{node}.toml")).to_str().unwrap()])
        })
        .map(|start| start.config())
        .collect();
    let peers: Vec<String> = configs.iter().map(|config| config.network.raft_bind()).collect();
    for (config, node) in configs.iter().zip(1u16..) {
        assert_eq!(config.node.id, u64::from(node));
        assert_eq!(config.node.data_dir, Path::new(&format!("./data/node{node}")));
        assert_eq!(config.network.http_bind(), format!("127.0.0.1:{}", 8_000 + node));
        assert_eq!(config.network.raft_bind(), format!("127.0.0.1:{}", 9_000 + node));
        assert_eq!((&config.cluster.peers, config.cluster.bootstrap_expect), (&peers, 3));
        assert!(!config.cluster.secret.is_empty() && config.cluster == configs[0].cluster);
    }
}

#[test]
fn deep_nesting_is_refused_not_followed() {
    for text in [
        format!("a = {}1{}", "[".repeat(100_000), "]".repeat(100_000)),
        format!("{}b = 1", "a.".repeat(100_000)),
        format!("[{}b]", "a.".repeat(100_000)),
        format!("a = {}1{}", "{b=".repeat(100_000), "}".repeat(100_000)),
    ] {
        start().file(text).load().unwrap_err();
    }
}

fn read_bytes(bytes: &[u8]) {
    let origin = |line| Origin::File { path: "a.toml".into(), line };
    std::hint::black_box(bytes_layer(bytes, origin).map(|layer| Settings::merge(&[layer])).is_ok());
}

proptest! {
    #[test]
    fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        read_bytes(&bytes);
    }

    #[test]
    fn no_damaged_file_panics(cut in any::<prop::sample::Index>(), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = render::defaults(false).into_bytes();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        read_bytes(&bytes);
        read_bytes(&bytes[..cut.index(bytes.len())]);
    }

    #[test]
    fn no_value_panics_in_any_key(which in any::<prop::sample::Index>(), value in any::<String>()) {
        let key = &KEYS[which.index(KEYS.len())];
        let args = NodeArgs::default();
        let variables = [(environment_name(key.name), value)];
        std::hint::black_box(Settings::load(&args, variables.into_iter()).is_ok());
    }
}
