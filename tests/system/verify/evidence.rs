//! Evidence bundles and receipts of a real node, as exported and after tampering.

use std::fs;

use base64::{Engine, prelude::BASE64_STANDARD};
use scribe_ledger::proof::{key::Signer, leaf::LEAF_BYTES};
use serde_json::{Value as Json, json};
use support::{process::Spec, wait::wait_until};

use super::{
    built::{stderr, stdout},
    export::Site,
};

impl Site {
    /// Events of `audit` at positions 0, 1, 302, 303, 304 and 305, across a tile boundary.
    fn with_events() -> Self {
        let site = Self::start();
        site.append("audit", b"ann\nbob");
        site.append("other", &b"secret\n".repeat(300));
        site.append("audit", b"cay\ndan\neve\nfay");
        site
    }

    #[track_caller]
    fn verdict(&self, arguments: &str, code: i32, says: &str) {
        let keys = self.node.look("/api/v1/keys").unwrap();
        let output =
            self.scribe(&format!("verify {arguments} --key {}", keys["keys"][0].as_str().unwrap()), code);
        let said = stdout(&output) + &stderr(&output);
        assert!(said.contains(says), "{said}");
    }

    /// Bundle `e` fails while `file` has this content.
    #[track_caller]
    fn rejects(&self, file: &str, content: impl AsRef<[u8]>, says: &str) {
        let path = self.path("e").join(file);
        let original = fs::read(&path).unwrap();
        fs::write(&path, content).unwrap();
        self.verdict("e", 1, says);
        fs::write(&path, original).unwrap();
    }
}

#[test]
fn a_line_that_was_removed_added_changed_or_moved_is_named() {
    let site = Site::with_events();
    site.scribe("export --records --stream audit --since 1 --until 304 --evidence e", 0);
    site.verdict("e", 0, "verified 3 events of stream audit from position 1 to position 304 (exclusive)");
    assert_eq!((site.mode("e"), site.mode("e/records.ndjson")), (0o700, 0o600));
    let text = site.read("e/records.ndjson");
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    for (order, says) in [
        (&[][..], "line 1: record 1 is missing"),
        (&[0, 2], "line 2: record 302 is missing"),
        (&[0, 1], "line 3: record 303 is missing"),
        (&[0, 2, 1], "line 2: a line was added or moved"),
        (&[0, 0, 1, 2], "line 2: a line was added or moved"),
        (&[0, 1, 2, 2], "line 4: record 303 was added"),
    ] {
        site.rejects("records.ndjson", order.iter().map(|at: &usize| lines[*at]).collect::<String>(), says);
    }
    for (from, to, says) in [
        ("cay", "cat", "line 2: the value of record 302"),
        ("audit/", "other/", "line 1: the key"),
        (r#""time":"2"#, r#""time":"3"#, "line 1: the time"),
        ("put", "delete", "line 1: the op"),
        (r#""cay""#, r#""cat","value":"cay""#, "duplicate field"),
        (r#""cay""#, r#""cay","approved":true"#, "line 2: the formatting"),
        (r#""cay","value_b64":null"#, r#""cat","value_b64":"Y2F5""#, "line 2: the formatting"),
        ("cay", r"\u0063ay", "line 2: the formatting"),
    ] {
        site.rejects("records.ndjson", text.replacen(from, to, 1), says);
    }
}

#[test]
fn the_manifest_the_leaves_and_the_key_are_not_taken_on_trust() {
    let site = Site::with_events();
    site.scribe("export --stream audit --since 2 --until 304 --evidence e", 0);
    for (field, value, says) in [
        ("stream", json!("other"), "record 2 is missing"),
        ("since", Json::Null, "begins too early"),
        ("since", json!({ "time_ms": 0 }), "begins too early"),
        ("since", json!({ "seq": 303 }), "outside the range"),
        ("until", Json::Null, "ends too late"),
        ("until", json!({ "seq": 303 }), "outside the range"),
        ("first_proof", json!([]), "hashes"),
        ("approved", json!(true), "unknown field"),
    ] {
        let mut manifest: Json = site.read("e/evidence.json").parse().unwrap();
        manifest[field] = value;
        site.rejects("evidence.json", manifest.to_string(), says);
    }
    let leaves = fs::read(site.path("e/leaves.bin")).unwrap();
    for cut in [&[][..], &leaves[LEAF_BYTES..], &leaves[..leaves.len() - LEAF_BYTES], &leaves[..100]] {
        site.rejects("leaves.bin", cut, "leaves.bin");
    }
    for at in [3, 18, 100 * LEAF_BYTES + 30, leaves.len() - 1] {
        let mut changed = leaves.clone();
        changed[at] ^= 0xff;
        site.rejects("leaves.bin", changed, "leaves.bin");
    }
    let checkpoint = site.read("e/checkpoint");
    site.rejects("checkpoint", checkpoint.replace("\n306\n", "\n305\n"), "checkpoint");
    let stranger = Signer::from_seed(checkpoint.lines().next().unwrap(), &[7; 32]).unwrap();
    site.scribe(&format!("verify e --key {}", stranger.verifier_key()), 3);
    assert!(stderr(&site.scribe("verify e", 3)).contains("--key"));

    site.verdict("e --stream audit --since 2 --until 304", 0, "verified 2 events");
    site.verdict("e --stream other", 1, "not for stream other");
    site.verdict("e --since 1", 1, "begins after");
    site.verdict("e --until 305", 1, "ends before");
    site.verdict("e --epoch 1", 2, "--epoch needs --archive");
}

#[test]
fn a_clients_record_cannot_pass_for_an_internal_one() {
    let site = Site::with_events();
    site.scribe("export --evidence e", 0);
    site.verdict("e", 0, "verified 306 records");
    fs::write(site.path("e/records.ndjson"), site.read("e/records.ndjson").split_once('\n').unwrap().1)
        .unwrap();
    for key in ["audit/0000000000000000", "\0scribe\0audit/1"] {
        site.rejects(
            "internal-keys.txt",
            format!("0 {}\n", BASE64_STANDARD.encode(key)),
            "does not match the internal record",
        );
    }
}

#[test]
fn times_empty_ranges_and_open_ends_are_stated_as_proven() {
    let site = Site::start();
    let export =
        |range: &str| site.scribe(&format!("export --stream audit --evidence e --replace {range}"), 0);
    export("");
    site.verdict("e", 0, "empty ledger");
    let mut times = Vec::new();
    wait_until("events have three different times", || {
        site.append("audit", b"event");
        let lines = stdout(&site.scribe("export --records", 0));
        let last: Json = lines.lines().last().unwrap().parse().unwrap();
        times.push(last["time"].as_str().unwrap().to_owned());
        times.dedup();
        times.len() == 3
    });
    let range = format!("--since {} --until {}", times[1], times[2]);
    export(&range);
    site.verdict(&format!("e {range}"), 0, &format!("from {} to {} (exclusive)", times[1], times[2]));
    site.verdict(&format!("e --since {}", times[0]), 1, "begins after");
    export("--until 2001-01-01T00:00Z");
    site.verdict("e", 3, "this ledger began at");
    for range in ["--since 2999-01-01T00:00Z", "--since 1 --until 1"] {
        export(range);
        site.verdict("e", 0, "verified 0 events");
    }
    assert!(stderr(&export("--until 2999-01-01T00:00Z")).contains("warning"));
    site.verdict("e", 0, "Not proven:\n  records written between the checkpoint and 2999");
    site.verdict("e --until 2999-01-01T00:00Z", 3, "cannot tell");
}

#[test]
fn writes_to_the_keys_of_a_stream_change_no_event() {
    let site = Site::start();
    site.append("audit", b"original");
    site.scribe("delete audit/0000000000000001", 0);
    site.scribe("put audit/0000000000000000 replaced", 0);
    site.scribe("seal", 0);
    site.scribe("export --stream audit --evidence e", 0);
    site.verdict("e", 0, "verified 1 event ");
    assert!(site.read("e/records.ndjson").contains("original"));
}

#[test]
fn a_receipt_is_verified_offline() {
    let site = Site::with_events();
    let answer = site.node.call("PUT", "/k", &[("Scribe-Receipt", "true")], b"v");
    fs::write(site.path("receipt"), &answer.body).unwrap();
    site.verdict("receipt", 0, "verified the receipt of record 306");
    site.scribe("verify receipt", 2);
    let with_other_key = format!("verify receipt --key {}", super::mock_ledger::member(1).verifier_key());
    let said = stderr(&site.scribe(&with_other_key, 3));
    assert!(said.contains("the unknown key scribe/") && said.contains("/api/v1/keys"), "{said}");
    fs::write(site.path("resized"), answer.json()["receipt"].as_str().unwrap().replace("\n307\n", "\n308\n"))
        .unwrap();
    site.verdict("resized", 1, "does not match the signed text");
    site.verdict(
        &format!("receipt --witness {}", super::mock_ledger::witness(1).key()),
        3,
        "0 of 1 witnesses",
    );
    fs::write(site.path("crlf"), answer.json()["receipt"].as_str().unwrap().replace('\n', "\r\n")).unwrap();
    site.verdict("crlf", 3, "CRLF");
    fs::write(site.path("receipt"), site.read("receipt").replace("index 306", "index 305")).unwrap();
    site.verdict("receipt", 1, "305");
    site.scribe(&with_other_key, 1);
}

#[test]
fn a_real_restore_is_named_and_retires_the_old_key() {
    let site = Site::with_events();
    site.scribe("export --stream audit --evidence old", 0);
    site.scribe("seal", 0);
    site.scribe("backup --to copy", 0);
    site.append("audit", b"lost");
    let home = tempfile::tempdir().unwrap();
    site.scribe(&format!("restore --from copy --data-dir {}", home.path().join("node1").display()), 0);
    let restored = Spec::new(home.path(), 1).start_ready();
    let keys = restored.look("/api/v1/keys").unwrap();
    assert_eq!(keys["retired"], site.node.look("/api/v1/keys").unwrap()["keys"]);
    fs::write(site.path("keys.json"), keys.to_string()).unwrap();

    site.scribe(&format!("--server {} export --stream audit --evidence e", restored.url()), 0);
    let verdict: Json = stdout(&site.scribe("verify e --keys keys.json --format json", 0)).parse().unwrap();
    assert_eq!(verdict["records"], 6);
    assert!(verdict["restored"].as_str() > verdict["ledger_start"].as_str(), "{verdict}");
    site.verdict("e", 3, "the unknown key scribe/");
    assert!(stderr(&site.scribe("verify old --keys keys.json", 3)).contains("only retired keys"));
}
