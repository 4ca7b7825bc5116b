//! Defaults, profiles, file, environment and flags: which one wins.

use scribe_ledger::config::{Config, WalIo, layers::Origin, profile, schema::all_keys};

use crate::config::{Start, start};

#[test]
fn nothing_said_is_the_defaults() {
    let settings = start().load().unwrap();
    assert_eq!(settings.config, Config::default());
    assert_eq!(settings.config.profile, "balanced");
    assert_eq!(settings.origin("node.id"), &Origin::Default);
}

#[test]
fn each_layer_lies_over_the_one_before() {
    let ops = |start: &Start| start.config().pipeline.batch_ops_max;
    assert_eq!(ops(&start()), 16_384);
    let start = start().args(&["--profile", "low-latency"]);
    assert_eq!(ops(&start), 2_048, "profile over default");
    let start = start.file("[pipeline]\nbatch_ops_max = 5\n[network]\nclient_port = 5");
    assert_eq!(ops(&start), 5, "file over profile");
    let start = start.env("SCRIBE_PIPELINE_BATCH_OPS_MAX", "6").env("SCRIBE_NETWORK_CLIENT_PORT", "6");
    assert_eq!(ops(&start), 6, "environment over file");
    assert_eq!(start.config().network.client_port, 6);
    let start = start.args(&["--http-port", "7"]);
    let settings = start.load().unwrap();
    assert_eq!(settings.config.network.client_port, 7, "flag over environment");
    assert_eq!(settings.origin("network.client_port").to_string(), "flag --http-port");
    assert_eq!(
        settings.origin("pipeline.batch_ops_max").to_string(),
        "environment SCRIBE_PIPELINE_BATCH_OPS_MAX"
    );
    assert_eq!(settings.origin("wal.group_bytes_max").to_string(), "profile low-latency");
}

#[test]
fn a_profile_is_chosen_by_flag_over_environment_over_file() {
    let start = start().file("profile = \"low-latency\"");
    assert_eq!(start.config().profile, "low-latency");
    assert_eq!(start.config().pipeline.inflight_entries_max, 2);
    let start = start.env("SCRIBE_PROFILE", "high-throughput");
    assert_eq!(start.config().profile, "high-throughput");
    assert_eq!(start.config().pipeline.batch_ops_max, 65_536);
    let start = start.args(&["--profile", "high-durability"]);
    assert_eq!(start.config().profile, "high-durability");
    assert_eq!(start.config().wal.io, WalIo::Direct);
    assert_eq!(start.config().pipeline.inflight_entries_max, 4, "nothing is left of the other profiles");
}

#[test]
fn profiles_say_when_to_use_them_and_only_what_differs() {
    for &name in profile::ALL {
        let text = profile::text(name).unwrap();
        assert!(text.starts_with(&format!("# {name}: ")), "{name}");
        let (settings, defaults) =
            (start().args(&["--profile", name]).load().unwrap(), start().load().unwrap());
        assert_eq!(settings.config.profile, name);
        assert!(settings.config.storage.tiering.enable_auto_archival, "{name} turns the archive off");
        let set: Vec<_> =
            all_keys().filter(|key| settings.origin(key.name) == &Origin::Profile(name)).collect();
        assert_eq!(set.is_empty(), name == profile::BALANCED);
        for key in set {
            assert_ne!(
                settings.value_of(key),
                defaults.value_of(key),
                "{name} repeats the default of {}",
                key.name
            );
        }
    }
}

#[test]
fn rust_log_lies_between_the_file_and_the_flag() {
    let start = start().file("[logging]\nlevel = \"warn\"").env("RUST_LOG", "debug");
    assert_eq!(start.config().logging.level, "debug");
    let start = start.env("SCRIBE_LOGGING_LEVEL", "error");
    assert_eq!(start.config().logging.level, "error", "the more particular variable wins");
    assert_eq!(start.args(&["--log-level", "trace"]).config().logging.level, "trace");
    let empty = Start::default().env("RUST_LOG", "");
    assert_eq!(empty.config().logging.level, "info");
}

#[test]
fn the_region_of_aws_lies_below_every_setting() {
    let aws = || start().env("AWS_DEFAULT_REGION", "near").env("AWS_REGION", "nearer");
    let region = |start: Start| start.config().storage.s3.region;
    assert_eq!((region(start()), region(aws())), ("us-east-1".into(), "nearer".into()));
    assert_eq!(region(aws().file("[storage.s3]\nregion = \"far\"")), "far");
    assert_eq!(region(aws().env("SCRIBE_STORAGE_S3_REGION", "here")), "here");
}

#[test]
fn a_port_for_node_traffic_knows_who_has_chosen_it() {
    assert_eq!(start().config().network.raft_port_given_by.0, "");
    let chosen = start().args(&["--raft-addr", "127.0.0.1:9002"]).config();
    assert_eq!(chosen.network.raft_port_given_by.0, "flag --raft-addr");
    assert_eq!(start().args(&["--raft-addr", "127.0.0.1"]).config().network.raft_port_given_by.0, "");
}

#[test]
fn the_endpoint_of_aws_lies_below_every_setting() {
    let aws = || start().env("AWS_ENDPOINT_URL", "http://all");
    let endpoint = |start: Start| start.config().storage.s3.endpoint;
    assert_eq!(endpoint(aws()), "http://all");
    assert_eq!(endpoint(aws().env("AWS_ENDPOINT_URL_S3", "http://s3")), "http://s3");
    assert_eq!(endpoint(aws().env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")), "");
    assert_eq!(endpoint(aws().file("[storage.s3]\nbucket = 'b'\nendpoint = 'http://own'")), "http://own");
}
