//! Profiles in the user's own files.

use std::fs;

use scribe_ledger::config::{profile::Tuning, schema::all_keys};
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
        assert!(settings.reload_from(&start.load().unwrap()).unwrap().overridden.is_empty());
    }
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
