//! Flags, and the commands that print or check a configuration.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use clap::Parser;
use scribe_ledger::config::{
    LogFormat, NodeArgs, render, run_config_command,
    schema::{all_keys, environment_name},
};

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
    let done = run_config_command(&args, start.environment.iter().cloned(), None, &mut out);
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
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "secrets go into this file");
    fs::write(&path, "mine").unwrap();
    assert!(command(&generate).unwrap_err().contains("already exists"));
    assert_eq!(fs::read_to_string(&path).unwrap(), "mine", "an existing file is never touched");
    assert_eq!(command(&start().args(&["--generate-config", "-"])).unwrap(), (true, render::defaults(true)));
    assert!(!Path::new("-").exists(), "a dash is standard output and no file");
    let two = NodeArgs::try_parse_from(["scribe-node", "--print-config", "--validate-config"]);
    assert!(two.is_err_and(|error| error.exit_code() == 2), "one answer at a time");
}

#[test]
fn a_password_in_a_url_is_shown_by_no_setting() {
    const WITNESS_KEY: &str = "witness.example/a+3cc0854b+BIqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c";
    // These hold names and grants, and the origin is in every checkpoint. A profile's file is named as it was given.
    let names = [
        "profile",
        "ledger.origin",
        "security.auth.certificates",
        "security.auth.subjects",
        "security.oidc.groups",
    ];
    let mut shown = Vec::new();
    for key in all_keys().filter(|key| !names.contains(&key.name)) {
        for url in [
            "https://ann:hunter2@db.example",
            "s3://ann:a/hunter2@db.example/a",
            "https://db.example/?key=hunter2",
        ] {
            let value =
                if key.name == "ledger.witnesses" { format!("{WITNESS_KEY} {url}") } else { url.to_owned() };
            for flag in ["--print-config", "--validate-config"] {
                let start = start().args(&[flag]).env(&environment_name(key.name), &value);
                let said = format!("{:?}", command(&start));
                shown.extend(said.contains("hunter2").then(|| format!("{flag}: {} = {url}", key.name)));
            }
        }
    }
    assert!(shown.is_empty(), "{shown:#?}");
    let of_aws = start().args(&["--print-config"]).env("AWS_ENDPOINT_URL", "http://ann:hunter2@s3:9000");
    assert!(!format!("{:?}", of_aws.config()).contains("hunter2"));
    let (_, printed) = command(&of_aws).unwrap();
    assert!(printed.contains("endpoint = \"http://***@s3:9000\""), "{printed}");
}

#[test]
fn an_allowed_host_is_a_name_and_no_url_or_pattern() {
    for bad in ["*", "*.example", "https://db.example", "db.example/ui"] {
        start()
            .env("SCRIBE_SECURITY_ALLOWED_HOSTS", bad)
            .refused(&["security.allowed_hosts", "invalid host"]);
    }
}
