//! A tiered ledger of 0.1.2 from which events have expired and a value was erased, with a hold and settings of streams.

use std::{fs, path::Path};

use scribe_ledger::proof::Hash;
use serde_json::Value;
use support::{
    client::{Answer, CHECKPOINT_WAIT},
    process::{Node, Spec},
    programs::{exits_with, scribe},
    unpacked::unpack_of,
    wait::{outwait, wait_until},
};

use crate::released::{V0_1_2, stored::text};

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap()
}

pub fn run(dir: &Path, arguments: &str, code: i32) -> String {
    exits_with(&scribe().current_dir(dir).args(arguments.split(' ')).output().unwrap(), code)
}

pub fn get(node: &Node, dir: &Path, path: &str) -> Answer {
    node.call("GET", path, &[("X-API-Key", read(dir, "admin.key").trim())], b"")
}

/// Compares the answers that `make-retention` or `make-stubs` kept.
pub fn answers_as_then(node: &Node, dir: &Path) {
    let get = |path: &str| {
        outwait(CHECKPOINT_WAIT, |answer: &Answer| answer.status == 503, || get(node, dir, path))
    };
    for line in read(dir, "answers.txt").lines() {
        let (path, hash) = line.split_once(' ').unwrap();
        assert_eq!(Hash::of(&get(path).is(200).body).to_string(), hash, "{path}");
    }
    for line in read(dir, "searches.ndjson").lines() {
        let then: Value = serde_json::from_str(line).unwrap();
        assert_ne!(then["result"][0], Value::Null);
        let mut now = get(then["path"].as_str().unwrap()).is(200).json();
        // Pushed entries have gained the label that Loki derives.
        for series in now["data"]["result"].as_array_mut().unwrap() {
            series.get_mut("stream").and_then(|labels| labels.as_object_mut()?.remove("service_name"));
        }
        assert_eq!(to_milliseconds(&now["data"]["result"]), to_milliseconds(&then["result"]));
    }
}

/// Release 0.1.2 filled the digits below a millisecond from the position, which could put equal times out of order.
fn to_milliseconds(result: &Value) -> Value {
    match result {
        Value::Array(items) => match &items[..] {
            [Value::String(ns), line] if ns.len() == 19 => vec![Value::from(&ns[..13]), line.clone()].into(),
            _ => items.iter().map(to_milliseconds).collect(),
        },
        Value::Object(members) => {
            members.iter().map(|(name, value)| (name.clone(), to_milliseconds(value))).collect()
        }
        other => other.clone(),
    }
}

#[test]
fn removals_verify_once_they_are_accepted() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_2, "retention", home.path());
    for what in ["evidence --keys keys.json", "--archive archive", "backup"] {
        run(&dir, &format!("verify {what}"), 3);
        run(&dir, &format!("verify {what} --accept-removals 99999"), 0);
    }
}

#[test]
fn what_is_left_opens_whole_and_the_policy_goes_on() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_1_2, "retention", home.path());
    let archive = dir.join("archive");
    let settings = [
        ("SECURITY_AUTH_ENABLED", "true"),
        ("STORAGE_ARCHIVE_DIR", text(&archive)),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("LEDGER_DIGEST_SECS", "1"),
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ];
    let node = Spec::new(&dir, 1).with(&settings).start_ready();
    answers_as_then(&node, &dir);

    let client = |key: &str, arguments: &str| {
        run(&dir, &format!("--server {} --api-key-file {key}.key {arguments}", node.url()), 0)
    };
    client("customer", "export --stream audit --digests --evidence later --since 100");
    run(&dir, "verify later --keys keys.json --since 100", 0);

    let held = || {
        let page = get(&node, &dir, "/api/v1/records?stream=app-billing").is(200).json();
        page["records"].as_array().unwrap().len()
    };
    assert_eq!(held(), 15);
    client("admin", "retention release case-17 --reason settled");
    wait_until("the events that were held expire", || held() == 0);
}
