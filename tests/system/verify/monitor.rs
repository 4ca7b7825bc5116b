//! `scribe monitor` on a public log, honest and not, and on one of ours.

use std::{fs, path::PathBuf, process::Output};

use serde_json::Value as Json;
use support::programs::exits_with;

use super::{
    built::{scribe, stderr, stdout},
    tile_log::{Lie, ORIGIN, TileLog, renamed_signer, signer},
};

/// A log, and somebody who follows it.
struct Follower {
    log: TileLog,
    home: tempfile::TempDir,
}

impl Follower {
    fn of(size: u64) -> Self {
        Self { log: TileLog::start(size), home: tempfile::tempdir().unwrap() }
    }

    fn state(&self) -> PathBuf {
        self.home.path().join("state.json")
    }

    fn look(&self, more: &[&str]) -> Output {
        let (url, state, key) = (self.log.url(), self.state(), signer().verifier_key().to_string());
        let arguments = ["monitor", &url, "--key", &key, "--state", state.to_str().unwrap()];
        scribe(&[&arguments[..], more].concat())
    }

    /// The log lies: exit 1 with a reason, the memory as it was, and something to show to others.
    #[track_caller]
    fn is_lied_to(&self, size: u64, lie: Lie, says: &str) -> Json {
        let before = fs::read(self.state()).unwrap();
        self.log.show(size, lie);
        let output = self.look(&[]);
        exits_with(&output, 1);
        assert!(stderr(&output).contains(says), "{lie:?}: {}", stderr(&output));
        assert_eq!(fs::read(self.state()).unwrap(), before, "{lie:?}: what is remembered stays");
        let names = fs::read_dir(self.home.path()).unwrap().map(|entry| entry.unwrap().path());
        let evidence = names.into_iter().find(|path| path.to_string_lossy().contains(".evidence-")).unwrap();
        let kept: Json = serde_json::from_slice(&fs::read(&evidence).unwrap()).unwrap();
        fs::remove_file(&evidence).unwrap();
        assert!(kept["served"].as_str().unwrap().starts_with(ORIGIN), "{kept}");
        kept
    }
}

#[test]
fn every_entry_of_a_public_log_is_looked_at_once() {
    let follower = Follower::of(0);
    let watched = "example.com/module/300 ";
    let mut found = Vec::new();
    for (size, new) in [(0, 0), (1, 1), (255, 254), (300, 45), (300, 0), (17_000, 16_700), (17_001, 1)] {
        follower.log.show(size, Lie::Nothing);
        let output = follower.look(&["--format", "json", "--watch", watched]);
        exits_with(&output, 0);
        let lines = stdout(&output);
        let mut lines: Vec<Json> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let seen = lines.pop().unwrap();
        assert_eq!((&seen["size"], &seen["new"]), (&size.into(), &new.into()), "{seen}");
        assert_eq!((&seen["origin"], &seen["entries_checked"]), (&ORIGIN.into(), &true.into()));
        found.extend(lines);
    }
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((&found[0]["hit"]["seq"], &found[0]["hit"]["key"]), (&300.into(), &watched.into()));
    let output = follower.look(&["--quiet"]);
    exits_with(&output, 0);
    assert_eq!(stdout(&output), "", "nothing new is no news");
}

#[test]
fn a_log_that_lies_is_found_out_and_the_evidence_kept() {
    let follower = Follower::of(600);
    exits_with(&follower.look(&[]), 0);
    follower.is_lied_to(700, Lie::Fork(500), "history has changed");
    follower.is_lied_to(600, Lie::Fork(500), "history has changed");
    let kept = follower.is_lied_to(700, Lie::Entry(650), "entry 650 does not match its hash");
    assert!(kept["answers"]["/tile/entries/002.p/188"].is_string(), "{kept}");
    follower.log.show(700, Lie::Nothing);
    exits_with(&follower.look(&[]), 0);
}

#[test]
fn an_unknown_signer_is_not_accused_and_not_followed() {
    let follower = Follower::of(600);
    exits_with(&follower.look(&[]), 0);
    let before = fs::read(follower.state()).unwrap();
    for (size, says) in [(700, "the unknown key logs.example/mock+"), (500, "is behind")] {
        follower.log.show(size, Lie::Key);
        assert!(exits_with(&follower.look(&["--timeout", "2"]), 3).contains(says));
    }
    assert_eq!(fs::read(follower.state()).unwrap(), before);
}

#[test]
fn missing_entries_are_no_lie_and_are_checked_later() {
    let follower = Follower::of(100);
    exits_with(&follower.look(&[]), 0);
    follower.log.show(300, Lie::NoEntries);
    assert!(exits_with(&follower.look(&["--timeout", "2"]), 3).contains("--hashes-only"));
    assert!(exits_with(&follower.look(&["--hashes-only"]), 0).contains("their hashes only"));
    follower.is_lied_to(300, Lie::Entry(280), "entry 280");
}

#[test]
fn a_log_may_redirect_and_have_a_key_of_another_name() {
    let follower = Follower::of(0);
    let (key, api_key) = (renamed_signer().verifier_key().to_string(), follower.home.path().join("api.key"));
    fs::write(&api_key, "not-for-the-redirect-target").unwrap();
    for (size, path, origin, code) in [
        (3, "moved", None, 2),
        (3, "moved", Some("another log"), 3),
        (3, "moved", Some(ORIGIN), 0),
        (9, "moved", Some(ORIGIN), 0),
        (9, "loop", Some(ORIGIN), 3),
    ] {
        follower.log.show(size, Lie::KeyName);
        let mut monitor = support::programs::scribe();
        monitor.args(["monitor", &follower.log.url().replace("mock", path), "--key", &key, "--timeout", "2"]);
        monitor.arg("--state").arg(follower.state()).arg("--api-key-file").arg(&api_key);
        exits_with(&monitor.args(origin.map(|origin| format!("--origin={origin}"))).output().unwrap(), code);
    }
}

#[test]
fn arguments_that_cannot_be_meant_are_refused() {
    let follower = Follower::of(3);
    let output = scribe(&["monitor", &follower.log.url(), "--state", follower.state().to_str().unwrap()]);
    exits_with(&output, 2);
    assert!(stderr(&output).contains("pass --key"), "{}", stderr(&output));
    exits_with(&scribe(&["monitor", "--quorum", "2"]), 2);
    exits_with(&scribe(&["monitor", "http://127.0.0.1:1", "--timeout", "1", "--state", "/nowhere/x"]), 4);
}

/// The key in the environment was sent to every log that was followed. A malformed one shows whether it is read at all.
#[test]
fn the_key_in_the_environment_is_only_for_ones_own_server() {
    let follower = Follower::of(10);
    let (url, key) = (follower.log.url(), signer().verifier_key().to_string());
    let mut monitor = support::programs::scribe();
    monitor
        .env("SCRIBE_API_KEY", "not a key")
        .args(["monitor", &url, "--key", &key, "--state"])
        .arg(follower.state());
    exits_with(&monitor.output().unwrap(), 0);
    let of_own_server = monitor.args(["--server", &url]).output().unwrap();
    assert!(stderr(&of_own_server).contains("SCRIBE_API_KEY"), "{}", stderr(&of_own_server));
}
