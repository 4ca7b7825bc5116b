//! Profiles in the user's own files.

use std::fs;

use scribe_ledger::config::{profile::Tuning, render, schema::all_keys};
use tempfile::TempDir;

use super::*;

fn saved(bytes: impl AsRef<[u8]>) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("mine.toml");
    fs::write(&path, bytes).unwrap();
    (dir, path.display().to_string())
}

const MINE: &str =
    "profile = 'low-latency'\n[pipeline]\nbatch_bytes_max = '1MiB'\n[consensus]\nelection_timeout_ms = 900\n";

#[test]
fn a_file_lies_between_its_base_and_the_configuration() {
    let (_dir, path) = saved(MINE);
    let config = "[consensus]\nelection_timeout_ms = 700\n";
    for start in [
        start().file(config).args(&["--profile", &path]),
        start().file(config).env("SCRIBE_PROFILE", &path),
        start().file(format!("profile = '{path}'\n{config}")),
    ] {
        let mut settings = start.load().unwrap();
        let Tuning { profile, settings: changed, .. } = Tuning::of(&settings.config);
        let values = ["pipeline.batch_ops_max", "pipeline.batch_bytes_max", "consensus.election_timeout_ms"];
        assert_eq!((&profile, values.map(|name| &changed[name][..])), (&path, ["2048", "1MiB", "700"]));
        assert_eq!(settings.origin("pipeline.batch_bytes_max").to_string(), format!("{path} line 3"));
        let overridden = settings.reload_from(&start.load().unwrap()).unwrap().overridden;
        assert_eq!(overridden, ["consensus.election_timeout_ms"], "a file does not override its own base");
    }
}

#[test]
fn what_overrides_a_profile_is_named_with_its_source() {
    let fast = || start().args(&["--profile", "fast-failover"]);
    assert_eq!(fast().load().unwrap().profile_overrides(), None);
    let printed = render::in_force(&start().load().unwrap());
    let settings = fast().file(&printed).load().unwrap();
    let said = settings.profile_overrides().unwrap();
    for name in ["consensus.election_timeout_ms = ", "consensus.heartbeat_interval_ms = ", " line "] {
        assert!(said.starts_with("the profile fast-failover is overridden") && said.contains(name), "{said}");
    }
    assert!(render::in_force(&settings).contains(", instead of the profile's "));
}

#[test]
fn the_segment_size_shown_is_the_ledgers() {
    let tuning = Tuning::of(&start().args(&["--profile", "high-throughput"]).config());
    let shown =
        |mib: u64| tuning.clone().with_segment_size(mib << 20).settings.remove("storage.segment_size");
    assert_eq!((shown(64), shown(16)), (None, Some("16MiB".into())));
}

#[test]
fn a_printed_secret_is_refused() {
    for (name, value) in [
        ("SCRIBE_CLUSTER_SECRET", "a secret of sufficient length"),
        ("SCRIBE_TRACING_HEADERS", "authorization=hunter2"),
        ("AWS_ENDPOINT_URL", "http://ann:hunter2@s3:9000"),
    ] {
        let printed = render::in_force(&start().env(name, value).load().unwrap());
        start().file(&printed).refused(&["redacted", "--print-config"]);
    }
}

/// Whatever a profile held before and holds now, its batch settings are then those of a fresh start.
#[test]
fn a_reload_gives_the_batch_settings_of_a_start_and_names_each_change() {
    let lines = [
        ("pipeline.batch_bytes_max", ["'512KiB'", "'1MiB'"]),
        ("pipeline.batch_ops_max", ["16384", "7"]),
        ("pipeline.inflight_entries_max", ["4", "1"]),
        ("pipeline.batch_linger", ["'1ms'", "'2ms'"]),
        ("wal.group_bytes_max", ["'1MiB'", "'2MiB'"]),
    ];
    for (name, values) in lines {
        let texts = [String::new(), format!("{name} = {}", values[0]), format!("{name} = {}", values[1])];
        for (before, after) in texts.iter().flat_map(|before| texts.iter().map(move |after| (before, after)))
        {
            let (_dir, path) = saved(before);
            let start = start().args(&["--profile", &path]);
            let mut running = start.load().unwrap();
            fs::write(&path, after).unwrap();
            let fresh = start.load().unwrap();
            let report = running.reload_from(&fresh).unwrap();
            assert_eq!(
                report.changed,
                Vec::from_iter((before != after).then_some(name)),
                "{before} to {after}"
            );
            assert_eq!(Tuning::of(&running.config), Tuning::of(&fresh.config), "{before} to {after}");
            assert_eq!(running.config.is_set(name), !after.is_empty(), "{before} to {after}");
        }
    }
}

#[test]
fn another_profile_gives_its_name_only_once_all_of_it_is_in_force() {
    let with = |profile: &str| start().args(&["--profile", profile]).load().unwrap();
    let mut running = with("balanced");
    let report = running.reload_from(&with("fast-failover")).unwrap();
    assert!(report.after_restart.ends_with(&["profile"]) && report.changed.is_empty(), "{report:?}");
    assert_eq!(running.config.profile, "balanced");
    let (_dir, path) = saved("pipeline.batch_ops_max = 9\nstorage.segment_size = '128MiB'");
    let report = running.reload_from(&with(&path)).unwrap();
    assert_eq!(report.changed, ["pipeline.batch_ops_max", "profile"]);
    assert_eq!((report.after_restart, report.fixed_by_ledger), (vec![], vec!["storage.segment_size"]));
    assert_eq!(running.config.profile, path);
}

#[test]
fn a_relative_file_is_found_beside_the_configuration_that_names_it() {
    let (dir, _) = saved(MINE);
    let config = dir.path().join("node.toml");
    fs::write(&config, "profile = 'mine.toml'").unwrap();
    let loaded = start().args(&["--config", config.to_str().unwrap()]).config();
    assert_eq!(loaded.consensus.election_timeout_ms, 900);
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let windows = format!("\u{feff}{}", MINE.replace('\n', "\r\n"));
    for bytes in [windows.clone().into_bytes(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        let (_dir, path) = saved(bytes);
        assert_eq!(start().args(&["--profile", &path]).config().consensus.election_timeout_ms, 900);
    }
}

#[test]
fn any_other_key_is_refused_with_its_name_and_line() {
    for (line, name) in [
        ("node.data_dir = 'x'", "node.data_dir"),
        ("cluster.peers = ['127.0.0.1:1']", "cluster.peers"),
        ("ledger.retention = true", "ledger.retention"),
        ("storage.tiering.local_bytes_max = '1GiB'", "local_bytes_max"),
        ("profile = 'other.toml'", "built-in"),
    ] {
        let (_dir, path) = saved(format!("wal.io = 'direct'\n{line}"));
        start().args(&["--profile", &path]).refused(&[name, "mine.toml line 2"]);
    }
    start().args(&["--profile", "absent.toml"]).refused(&["absent.toml", "not found"]);
}

#[test]
fn every_built_in_profile_can_be_copied_and_no_tuning_key_is_a_path_or_a_secret() {
    use scribe_ledger::config::profile::{ALL, is_tuning_key, text};
    for name in ALL {
        let (_dir, path) = saved(text(name).unwrap());
        let [copied, built_in] =
            [&path[..], name].map(|asked| start().args(&["--profile", asked]).load().unwrap());
        assert!(
            all_keys().all(|key| key.name == "profile" || copied.value_of(key) == built_in.value_of(key)),
            "{name}"
        );
        assert!(!copied.config.is_set_by_user("storage.segment_size"), "a profile's size is no offer");
    }
    assert!(!all_keys().any(|key| is_tuning_key(key.name) && (key.is_path() || key.secret)));
}
