//! Flags, and the commands that print or check a configuration.

use std::{fs, path::Path};

use clap::Parser;
use scribe_ledger::config::{LogFormat, NodeArgs, render, run_config_command};

use crate::config::{Start, start};

#[test]
fn the_command_line_is_well_formed() {
    <NodeArgs as clap::CommandFactory>::command().debug_assert();
}

#[test]
fn flags_set_what_they_say() {
    let config = start()
        .args(&["--id", "node2", "--data-dir", "/d", "--http-addr", "[::1]:81", "--bind-address", "[::1]:92"])
        .args(&[
            "--format",
            "json",
            "--log-level",
            "debug",
            "--bootstrap",
            "--peers",
            "127.0.0.1:93,[::1]:94",
        ])
        .config();
    assert!(config.node.bootstrap && !config.node.rejoin);
    assert_eq!(config.cluster.peers, ["127.0.0.1:93", "[::1]:94"]);
    assert_eq!(config.network.raft_bind(), "[::1]:92");
    assert_eq!(config.node.id, 2);
    assert_eq!(config.node.data_dir, Path::new("/d"));
    assert_eq!((&config.network.listen_addr[..], config.network.client_port), ("::1", 81));
    assert_eq!(config.network.http_bind(), "[::1]:81");
    assert_eq!((&config.network.raft_listen_addr[..], config.network.raft_tcp_port), ("::1", 92));
    assert_eq!((&config.logging.level[..], config.logging.format), ("debug", LogFormat::Json));
    let config = start().args(&["--http-addr", "::1", "--http-port", "82"]).config();
    assert_eq!(config.network.http_bind(), "[::1]:82");
    let config = start().env("SCRIBE_NETWORK_LISTEN_ADDR", "[::]:83").config();
    assert_eq!(config.network.http_bind(), "[::]:83");
    assert!(NodeArgs::try_parse_from(["scribe-node", "--no-such-flag"]).is_err_and(|e| e.exit_code() == 2));
}

fn command(start: &Start) -> Result<(bool, String), String> {
    let args = NodeArgs::try_parse_from(["scribe-node".into()].iter().chain(&start.args)).unwrap();
    let mut out = Vec::new();
    let done = run_config_command(&args, start.environment.iter().cloned(), &mut out);
    done.map(|done| (done, String::from_utf8(out).unwrap())).map_err(|error| error.message().to_owned())
}

#[test]
fn the_commands_answer_and_leave_the_disk_alone() {
    assert_eq!(command(&start()).unwrap(), (false, String::new()));
    let valid = command(&start().args(&["--validate-config"])).unwrap();
    assert_eq!(valid, (true, "configuration is valid\n".into()));
    let wrong = start().args(&["--validate-config", "--http-port", "x"]);
    assert!(command(&wrong).unwrap_err().contains("network.client_port"));
    let (_, list) = command(&start().args(&["--list-config-paths", "--config", "example"])).unwrap();
    assert_eq!(list, ".\nconfigs/\n/etc/scribe/\nexample is configs/example.toml\n");
    let (_, printed) = command(&start().args(&["--print-config", "--profile", "low-latency"])).unwrap();
    assert!(printed.contains("batch_ops_max = 2048  # profile low-latency"), "{printed}");

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("scribe.toml");
    let generate = start().args(&["--generate-config", path.to_str().unwrap()]);
    assert!(command(&generate).unwrap().0);
    assert_eq!(fs::read_to_string(&path).unwrap(), render::defaults(true));
    fs::write(&path, "mine").unwrap();
    assert!(command(&generate).unwrap_err().contains("already exists"));
    assert_eq!(fs::read_to_string(&path).unwrap(), "mine", "an existing file is never touched");
    assert_eq!(command(&start().args(&["--generate-config", "-"])).unwrap(), (true, render::defaults(true)));
    assert!(!Path::new("-").exists(), "a dash is standard output and no file");
    let two = NodeArgs::try_parse_from(["scribe-node", "--print-config", "--validate-config"]);
    assert!(two.is_err_and(|error| error.exit_code() == 2), "one answer at a time");
}
