//! Copies under a pinned key: exit code 0 needs that key's signature over every record.

use std::fs;

use scribe_ledger::{env::real::real_env, proof::note::Note};
use serde_json::json;
use support::{process::Node, wait::wait_until};

use super::{
    mock_ledger::witness,
    site::{Site, says, send},
};

/// A node that writes no records of its own.
fn start(site: &Site, dir: &str, archive: &str) -> Node {
    let archive = site.home().join(archive);
    site.spec(dir)
        .with(&[("LEDGER_DIGEST_SECS", "3600"), ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())])
        .start_ready()
}

/// Runs a node until a backup and its archive have new events. Gives its key.
fn write(site: &Site, dir: &str, archive: &str, backup: &str) -> String {
    let node = start(site, dir, archive);
    send(&node, "audit", 5);
    let key = site.back_up(&node, backup);
    wait_until("all is archived", || {
        node.status().is_some_and(|status| status["records"]["archived"] == status["records"]["sealed"])
    });
    node.stop();
    key
}

fn label(key: &str) -> String {
    key.splitn(3, '+').take(2).collect::<Vec<_>>().join("+")
}

#[test]
fn an_invented_ledger_is_neither_verified_nor_restored() {
    let site = Site::new();
    let key = write(&site, "honest", "honest-archive", "honest-backup");
    let forgers = write(&site, "node", "archive", "backup");
    site.run("backup --data-dir node --to beside", 0);
    for what in ["node", "backup", "beside", "--archive archive"] {
        site.run(&format!("verify {what} --key {forgers}"), 0);
        let verdict = site.json(&format!("verify {what} --key {key}"), 3);
        assert_eq!(verdict["unknown_keys"], json!([label(&forgers)]), "{what}");
        assert!(site.run(&format!("verify {what} --key {key}"), 3).starts_with("not verified"));
    }
    fs::remove_file(site.home().join("backup/checkpoint")).unwrap();
    for from in ["backup", "beside", "archive"] {
        for flag in ["", " --signed-only"] {
            site.run(&format!("restore --from {from} --data-dir restored --key {key}{flag}"), 3);
            assert!(!site.home().join("restored").exists());
        }
    }
}

#[test]
fn only_the_signed_part_of_an_extended_ledger_is_restored() {
    let site = Site::new();
    let key = write(&site, "honest", "archive", "backup");
    let signed = site.json("verify backup", 0)["records"].clone();
    site.run("restore --from archive --data-dir forger", 0);
    write(&site, "forger", "archive", "extended");
    site.copy("backup/checkpoint", "extended/checkpoint");

    for (what, from) in [("extended", "extended"), ("--archive archive", "archive")] {
        let verdict = site.json(&format!("verify {what} --key {key}"), 3);
        assert_eq!(verdict["not_covered"]["unsigned"]["from"], signed, "{what}");
        let (dir, restore) =
            (format!("from-{from}"), format!("restore --from {from} --key {key} --data-dir from-{from}"));
        says(&site.run(&restore, 3), &format!("before position {signed}, add --signed-only"));
        let restored = site.json(&format!("{restore} --signed-only"), 3);
        assert_eq!((&restored["records"], &restored["left_out"]["from"]), (&signed, &signed));

        let new_key = write(&site, &dir, &format!("{dir}-archive"), &format!("{dir}-backup"));
        for what in [dir.clone(), format!("--archive {dir}-archive")] {
            site.run(&format!("verify {what} --key {key} --key {new_key} --checkpoint backup/checkpoint"), 0);
        }
    }
}

#[test]
fn a_start_signs_the_segments_of_an_earlier_release() {
    let site = Site::new();
    let key = write(&site, "node", "archive", "backup");
    let path = site.home().join("node/removals.checkpoint");
    fs::remove_file(&path).unwrap();
    says(&site.run(&format!("verify node --key {key}"), 3), "/checkpoint from a member");
    let node = start(&site, "node", "archive");
    wait_until("the segments are signed", || path.exists());
    site.run(&format!("verify node --key {key}"), 0);
    node.stop();
}

#[test]
fn a_retired_key_alone_does_not_vouch_for_a_copy() {
    let site = Site::new();
    let key = write(&site, "node", "archive", "backup");
    for (retired, code) in [(json!([]), 0), (json!([key]), 3)] {
        fs::write(site.home().join("keys.json"), json!({ "keys": [key], "retired": retired }).to_string())
            .unwrap();
        for what in ["node", "backup", "--archive archive"] {
            site.run(&format!("verify {what} --keys keys.json"), code);
        }
    }
}

#[test]
fn a_fetched_checkpoint_covers_an_unsigned_archive_and_a_badly_saved_one_accuses_nobody() {
    let site = Site::new();
    let key = write(&site, "node", "archive", "backup");
    for epoch in fs::read_dir(site.home().join("archive")).unwrap() {
        let _ = fs::remove_dir_all(epoch.unwrap().path().join("checkpoints"));
    }
    site.run(&format!("verify --archive archive --key {key}"), 3);
    let note = fs::read_to_string(site.home().join("backup/checkpoint")).unwrap();
    for (saved, code) in [(String::new(), 2), (note.replace('\n', "\r\n"), 2), (format!("\u{feff}{note}"), 0)]
    {
        fs::write(site.home().join("saved"), saved).unwrap();
        for command in ["verify --archive archive", "restore --from archive --data-dir restored"] {
            site.run(&format!("{command} --key {key} --checkpoint saved"), code);
        }
    }
}

#[test]
fn records_that_no_witness_has_seen_and_keys_that_are_not_inherited_are_named() {
    let site = Site::new();
    let old_key = write(&site, "node", "archive", "early");
    let mut note = Note::parse(&fs::read(site.home().join("early/checkpoint")).unwrap()).unwrap();
    note.add(witness(1).cosign(note.text(), real_env().clock.now_ms() / 1_000));
    fs::write(site.home().join("cosigned"), note.to_string()).unwrap();
    fs::remove_file(site.home().join("node/signing.key")).unwrap();
    let key = write(&site, "node", "archive", "backup");
    let witnessed =
        format!("--key {old_key} --key {key} --checkpoint cosigned --witness {}", witness(1).key());
    assert!(!site.run(&format!("verify early {witnessed}"), 0).contains("witnesses have seen"));
    says(&site.run(&format!("verify backup {witnessed}"), 0), "that witnesses have seen records");
    assert_eq!(
        site.json(&format!("restore --from backup --data-dir restored --key {key}"), 0)["dropped_keys"],
        json!([old_key])
    );
}
