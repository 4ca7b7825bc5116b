//! `verify DIR` and `verify --archive` on ledgers that lack records: honest ones, and those of a forger without the signing key.

use std::{collections::BTreeSet, fs};

use scribe_ledger::{
    env::real::RealIo,
    proof::{key::Signer, note::Note},
    segment::{BlockCache, Idempotency, Segment, ToRemove},
};
use serde_json::{Value, json};
use support::wait::wait_until;

use super::{
    mock_ledger::witness,
    site::{Site, erase, says, send, wait_until_gone},
};
use crate::cluster::clocks::{faketime, with_clock};

const ACCEPT: &str = "--accept-removals 9999";

/// The auditor has the key and a checkpoint, and has accepted an age of one day. The forger runs a copy with a clock 30 hours ahead.
#[test]
fn fresh_events_do_not_expire_without_the_key_or_before_their_time() {
    let Some(faketime) = faketime() else { return };
    let site = Site::new();
    let node = site.spec("honest").start_ready();
    site.ask(&node, "retention set logs 1d --reason test");
    let first = send(&node, "logs", 300);
    let key = site.back_up(&node, "backup");
    node.stop();

    site.run("restore --from backup --data-dir copy", 0);
    let clock = site.home().join("clock");
    let ahead = with_clock(&site.spec("copy"), &faketime, &clock);
    fs::write(&clock, "+30h").unwrap();
    let node = ahead.start_ready();
    wait_until_gone(&node, first);
    let own_key = site.back_up(&node, "forged");
    node.stop();

    // Even the ledger's own key does not make them a day old.
    for what in ["forged", "copy", "--archive copy/archive"] {
        says(
            &site.run(&format!("verify {what} --key {key} --key {own_key} {ACCEPT}"), 3),
            "dated in the future",
        );
    }
    site.copy("backup/checkpoint", "forged/checkpoint");
    for what in ["forged", "copy"] {
        let said = site.run(&format!("verify {what} --key {key} --checkpoint backup/checkpoint {ACCEPT}"), 3);
        assert!(
            said.starts_with("not verified") && said.lines().next().unwrap().contains("300 events"),
            "{said}"
        );
        says(&said, "not covered by a checkpoint signed with a trusted key");
    }
    site.run(&format!("restore --from forged --key {key} --data-dir again"), 3);
}

#[test]
fn a_value_is_not_erased_without_the_key() {
    let site = Site::new();
    let node = site.spec("honest").start_ready();
    let seq = send(&node, "audit", 3);
    let key = site.back_up(&node, "backup");
    node.stop();

    site.run("restore --from backup --data-dir copy", 0);
    let node = site.spec("copy").start_ready();
    erase(&node, seq);
    site.back_up(&node, "forged");
    node.stop();
    // Without --key the forger's own key counts, and the verdict says so.
    says(&site.json(&format!("verify forged {ACCEPT}"), 0)["unchecked"].to_string(), "pin them with --key");

    site.copy("backup/checkpoint", "forged/checkpoint");
    site.run("backup --data-dir copy --to beside", 0);
    for what in ["forged", "copy", "beside"] {
        let verdict =
            site.json(&format!("verify {what} --key {key} --checkpoint backup/checkpoint {ACCEPT}"), 3);
        assert_eq!((&verdict["verified"], &verdict["erased_records"]), (&Value::Null, &json!(1)));
        says(verdict["problem"].as_str().unwrap(), "not covered by a checkpoint signed with a trusted key");
    }
    let restored = site.json("restore --from forged --data-dir again", 0);
    says(&restored["unchecked"].to_string(), "run scribe verify on the source");
}

#[test]
fn every_honest_copy_has_a_signature_over_its_removals() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let [free, held, secret] = ["app-web", "app-held", "audit"].map(|stream| send(&node, stream, 2));
    let key = site.back_up(&node, "old");
    site.ask(&node, "retention hold case app-held --reason test");
    site.ask(&node, "retention set app-* 1s --reason test");
    wait_until_gone(&node, free);
    site.ask(&node, "retention release case --reason test");
    wait_until_gone(&node, held);
    erase(&node, secret);
    site.back_up(&node, "backup");
    let trust = format!("--key {key} --checkpoint old/checkpoint {ACCEPT}");
    site.run(&format!("verify node {trust}"), 0);
    node.stop();

    site.run("backup --data-dir node --to beside", 0);
    let mut trust = trust;
    for (from, to) in [("beside", "restored"), ("node/archive", "from-archive")] {
        let restored = site.json(&format!("restore --from {from} --data-dir {to} --key {key}"), 0);
        trust += &format!(" --key {}", restored["key"].as_str().unwrap());
    }
    for what in ["node", "backup", "beside", "restored", "from-archive", "--archive node/archive"] {
        let said = site.run(&format!("verify {what} {trust}"), 0);
        let headline = said.lines().next().unwrap();
        assert!(headline.ends_with("but 4 events have expired and 1 value is erased"), "{said}");
        says(&said, "keeps app-* for 1 second, with a legal hold on app-held and no notice");
        says(said.split_once("\nDetails:").unwrap().0, "\n  that the operator's digests are correct");
        assert_eq!(site.json(&format!("verify {what}"), 3)["policies"][0]["rules"][0]["keep_secs"], 1);
    }

    // A node of 0.1.2 leaves only the checkpoints in its archive.
    fs::remove_file(site.home().join("node/removals.checkpoint")).unwrap();
    site.run(&format!("verify node {ACCEPT}"), 0);
    fs::remove_dir_all(site.home().join("node/archive")).unwrap();
    says(&site.run(&format!("verify node {trust}"), 3), "Pass --checkpoint");
    site.run(&format!("verify node {trust} --checkpoint beside/removals.checkpoint"), 0);

    let now_secs =
        site.json(&format!("verify backup {ACCEPT}"), 0)["last_timestamp_ms"].as_u64().unwrap() / 1_000;
    for (copy, secs, code) in [("backup", now_secs, 0), ("old", now_secs, 3), ("backup", now_secs - 3_600, 3)]
    {
        let mut note = Note::parse(&fs::read(site.home().join(copy).join("checkpoint")).unwrap()).unwrap();
        note.add(witness(1).cosign(note.text(), secs));
        fs::write(site.home().join("cosigned"), note.to_string()).unwrap();
        site.run(
            &format!("verify backup --checkpoint cosigned --witness {} {ACCEPT}", witness(1).key()),
            code,
        );
    }
}

/// Each of these copies used to be verified without a word.
#[test]
fn a_copy_that_holds_what_its_ledger_has_deleted_is_not_verified() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let [secret, log] = ["audit", "logs"].map(|stream| send(&node, stream, 2));
    site.back_up(&node, "whole");
    site.ask(&node, "retention set logs 1s --reason test");
    wait_until_gone(&node, log);
    site.back_up(&node, "expired");
    let files = |dir: &str| fs::read_dir(site.home().join(dir)).unwrap().map(|file| file.unwrap().path());
    let archived = ["manifest", "segments"].map(|kind| format!("node/archive/epoch-0000000001/{kind}"));
    let objects = Vec::from_iter(
        archived.iter().flat_map(|dir| files(dir)).filter_map(|path| Some((fs::read(&path).ok()?, path))),
    );
    erase(&node, secret);
    site.back_up(&node, "backup");
    let end = node.status().unwrap()["records"]["sealed"].as_u64();
    wait_until("all is archived", || node.status().unwrap()["records"]["archived"].as_u64() >= end);
    node.stop();

    let first = "segment-00000000000000000000.seg";
    let undeleted = |what: &str| {
        let said = site.run(&format!("verify {what} {ACCEPT}"), 3);
        assert!(said.starts_with("not verified") && said.contains("still present"), "{said}");
        let undeleted = site.json(&format!("verify {what} {ACCEPT}"), 3)["undeleted"].clone();
        assert_eq!(undeleted[0]["seqs"], json!([secret]), "{what}: {undeleted}");
        undeleted[1]["stream"].clone()
    };
    for (copy, dir) in [("backup", "backup"), ("node", "node/segments")] {
        site.run(&format!("verify {copy} {ACCEPT}"), 0);
        for (old, stream) in [("expired", Value::Null), ("whole", json!("logs"))] {
            site.copy(&format!("{old}/{first}"), &format!("{dir}/{first}"));
            assert_eq!(undeleted(copy), stream, "{old} in {copy}");
        }
    }
    site.run(&format!("verify --archive node/archive {ACCEPT}"), 0);
    for (bytes, path) in objects {
        fs::write(path, bytes).unwrap();
    }
    assert_eq!(undeleted("--archive node/archive"), Value::Null);
    site.run(&format!("verify whole {ACCEPT}"), 0);
}

#[test]
fn a_bundle_shows_that_its_erasures_are_done() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let first = send(&node, "audit", 3);
    fs::write(site.home().join("keys.json"), node.get("/api/v1/keys").body).unwrap();
    let export = format!("export --stream audit --digests --until {} --evidence", first + 3);
    site.ask(&node, &format!("{export} before"));
    for seq in [first, first + 1] {
        erase(&node, seq);
        let said = site.ask(&node, &format!("{export} after-{seq} --checkpoint before/checkpoint"));
        let request = said.split_once("--accept-removals ").unwrap().1.lines().next().unwrap();
        let verify = format!(
            "verify after-{seq} --keys keys.json --checkpoint before/checkpoint --accept-removals {request}"
        );
        site.run(&verify, 0);
        site.copy("before/records.ndjson", &format!("after-{seq}/records.ndjson"));
        assert_eq!(site.json(&verify, 3)["undeleted"].as_array().unwrap().len() as u64, seq - first + 1);
    }
}

#[test]
fn a_true_expiry_covers_no_later_event() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let old = send(&node, "logs", 2);
    site.back_up(&node, "backup");
    site.ask(&node, "retention set logs 1s --reason test");
    wait_until_gone(&node, old);
    site.ask(&node, "retention set logs 1d --reason test");
    let fresh = send(&node, "logs", 2);
    let key = site.back_up(&node, "backup");
    node.stop();
    site.run(&format!("verify backup {ACCEPT}"), 0);

    let files = fs::read_dir(site.home().join("backup")).unwrap().map(|file| file.unwrap().path());
    let segment = files
        .filter_map(|path| Segment::open(&RealIo::new(), &path, BlockCache::scratch()).ok())
        .find(|segment| (segment.summary().head.first_seq.0..segment.summary().end_seq.0).contains(&fresh))
        .unwrap();
    let (mut forged, logs) =
        (Vec::new(), ToRemove { expired: ["logs".parse().unwrap()].into(), ..ToRemove::default() });
    segment.write_edition(&logs, &BTreeSet::new(), Idempotency::Keep, &mut forged).unwrap();
    fs::write(segment.path(), forged).unwrap();
    says(&site.run(&format!("verify backup {ACCEPT}"), 1), "no retention policy covers their removal");
    says(
        &site.run(&format!("restore --from backup --data-dir copy --key {key}"), 1),
        "no retention policy covers their removal",
    );
    assert!(!site.home().join("copy/identity.json").exists());
}

#[test]
fn an_epoch_whose_objects_a_later_removal_has_replaced_is_not_called_damaged() {
    let site = Site::new();
    let archive = site.home().join("archive");
    let spec = |dir| site.spec(dir).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec("first").start_ready();
    let seqs = ["backup", "newer"].map(|to| {
        let seq = send(&node, "audit", 1);
        site.back_up(&node, to);
        seq
    });
    wait_until("all is archived", || {
        node.status().is_some_and(|status| status["records"]["archived"].as_u64() > Some(seqs[1]))
    });
    node.stop();
    site.run("restore --from archive --data-dir second", 0);

    // The walk meets the first object; the last one is read before it.
    let node = spec("second").start_ready();
    for seq in seqs {
        erase(&node, seq);
        says(&site.run("verify --archive archive --epoch 1", 3), "epoch 2 has removed records");
    }
    node.stop();
    site.run(&format!("verify --archive archive {ACCEPT}"), 0);
}

/// `backup --key` takes such a checkpoint from a member that has got a new key since the last record.
#[test]
fn a_backup_under_a_key_that_is_newer_than_its_segments_is_not_accused() {
    let site = Site::new();
    let node = site.spec("honest").start_ready();
    site.back_up(&node, "backup");
    node.stop();
    let path = site.home().join("backup/checkpoint");
    let note = Note::parse(&fs::read(&path).unwrap()).unwrap();
    let signer = Signer::from_seed(note.signatures()[0].name(), &[9; 32]).unwrap();
    fs::write(&path, Note::sign(note.text(), &signer).unwrap().to_string()).unwrap();
    for command in ["verify backup", "restore --from backup --data-dir copy"] {
        says(&site.run(command, 3), "pass it with --key");
        site.run(&format!("{command} --key {}", signer.verifier_key()), 0);
    }
}

#[test]
fn a_new_signing_key_leaves_the_removals_covered() {
    let site = Site::new();
    let node = site.spec("node").start_ready();
    let seq = send(&node, "audit", 1);
    site.back_up(&node, "old");
    erase(&node, seq);
    node.stop();
    let signed = || fs::read(site.home().join("node/removals.checkpoint")).unwrap();
    let before = signed();
    fs::remove_file(site.home().join("node/signing.key")).unwrap();

    let node = site.spec("node").with(&[("LEDGER_DIGEST_SECS", "3600")]).start_ready();
    wait_until_gone(&node, seq);
    let said = site.ask(&node, "backup --no-seal --to unsigned");
    assert_eq!(
        said.contains("again with --key"),
        !site.home().join("unsigned/checkpoint").exists(),
        "{said}"
    );
    site.run("backup --data-dir node --to beside", 0);
    site.run(&format!("verify beside {ACCEPT}"), 0);

    site.back_up(&node, "new");
    wait_until("the new key has signed", || signed() != before);
    node.stop();
    site.run(&format!("verify node {ACCEPT}"), 0);
}
