//! Retention on one real node: what is refused, and what reads and commands say of removed records.

mod coverage;
mod erase_by_query;
mod keys;
mod readers;
mod verifiers;

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use serde_json::{Value, json};
use support::{
    client::Answer,
    process::{Node, Spec},
    programs::{exits_with, scribe},
    wait::wait_until,
};

const JSON: (&str, &str) = ("Content-Type", "application/json");

fn start(home: &Path, settings: &[(&str, &str)]) -> Node {
    let on = [("LEDGER_RETENTION", "true"), ("LEDGER_RETENTION_CHECK_SECS", "1")];
    Spec::new(home, 1).with(&on).with(settings).start_ready()
}

fn start_without_notice(home: &Path) -> Node {
    start(home, &[("LEDGER_RETENTION_NOTICE_SECS", "0"), ("LEDGER_DIGEST_SECS", "1")])
}

fn run(node: &Node, arguments: &str) -> Output {
    let mut command = scribe();
    command.current_dir(node.spec.dir.parent().unwrap()).args(["--server", &node.url()]);
    command.args(arguments.split(' ')).output().unwrap()
}

fn send(node: &Node, stream: &str, lines: &str) -> u64 {
    let answer = node.call("POST", &format!("/api/v1/events/{stream}"), &[], lines.as_bytes());
    answer.is(200).json()["first_seq"].as_u64().unwrap()
}

fn put_policy(node: &Node, rules: Value, holds: Value, headers: &[(&str, &str)]) -> Answer {
    let body = json!({ "rules": rules, "holds": holds, "reason": "test" }).to_string();
    node.call("PUT", "/api/v1/retention", &[&[JSON], headers].concat(), body.as_bytes())
}

fn rule(streams: &str, keep_secs: u64) -> Value {
    json!({ "streams": streams, "keep_secs": keep_secs })
}

fn erase(node: &Node, seq: u64) -> Answer {
    node.post("/api/v1/erasures", &json!({ "seqs": [seq], "reason": "test" }))
}

fn wait_until_done(node: &Node) {
    wait_until("all that is due has left", || {
        let status = node.get("/api/v1/retention").is(200).json();
        status["state"] == "done" && status["next"] == json!([]) && status["open_erasures"] == json!([])
    });
}

fn values(node: &Node, query: &str) -> Vec<Value> {
    let page = node.get(&format!("/api/v1/records?{query}")).is(200).json();
    page["records"].as_array().unwrap().iter().map(|record| record["value"].clone()).collect()
}

#[test]
fn changes_are_refused_while_retention_is_off_or_cannot_work() {
    for (setting, erasure) in [
        (("LEDGER_RETENTION", "false"), 409),
        (("LEDGER_KEY_PROOFS", "true"), 202),
        (("LEDGER_DIGEST_SECS", "0"), 202),
    ] {
        let home = tempfile::tempdir().unwrap();
        let node = start(home.path(), &[setting]);
        let seq = send(&node, "logs", "one");
        put_policy(&node, json!([rule("logs", 1)]), json!([]), &[]).is(409);
        assert_eq!(node.get("/api/v1/retention").is(200).json()["policy"], Value::Null);
        erase(&node, seq).is(erasure);
    }
}

#[test]
fn mistakes_are_refused_and_nothing_goes_during_the_notice() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    let (event, held, current) =
        (send(&node, "logs", "one"), send(&node, "held", "two"), node.put("key", "v"));
    for rules in [
        json!([rule("logs", 0)]),
        json!([rule("a*b", 1)]),
        json!([rule("logs", 1), rule("logs", 2)]),
        json!([{ "streams": "logs" }]),
        json!([{ "streams": "logs", "keep_secs": 1, "keep_days": 1 }]),
        (0..257).map(|number| rule(&format!("s{number}"), 1)).collect(),
    ] {
        put_policy(&node, rules, json!([]), &[]).is(400);
    }
    let holds = json!([{ "name": "case", "streams": "held" }]);
    let set = put_policy(&node, json!([rule("*", 1)]), holds, &[("If-Match", "0")]).is(200).json();
    assert!(set["notice_until"].is_string() && set["policy"]["notice_secs"] == 604_800, "{set}");
    put_policy(&node, json!([]), json!([]), &[("If-Match", "0")]).is(412);

    for (seq, status) in [(1 << 40, 400), (set["seq"].as_u64().unwrap(), 400), (held, 409), (current, 409)] {
        erase(&node, seq).is(status);
    }
    let request = erase(&node, event).is(202).json();
    assert_eq!((&request["state"], &request["seqs"]), (&json!("notice"), &json!([event])));
    exits_with(&run(&node, "retention hold audit logs --reason test"), 0);
    let path = format!("/api/v1/erasures/{}", request["id"]);
    assert_eq!(node.get(&path).is(200).json()["state"], "held");
    let released = String::from_utf8(run(&node, "retention release audit --reason test").stdout).unwrap();
    assert!(released.contains("hold     audit on logs: released, but in force until 2"), "{released}");
    assert_eq!(node.get(&path).is(200).json()["state"], "held");
    assert_eq!(node.call("DELETE", &path, &[], b"").is(200).json()["state"], "cancelled");
    assert_eq!(values(&node, "stream=logs"), ["one"]);
    node.wait_says("retention_change");
}

#[test]
fn no_read_passes_an_erased_value_in_silence() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    let seq = send(&node, "audit", "one\nsecret\nthree") + 1;
    let id = erase(&node, seq).is(202).json()["id"].take();
    wait_until_done(&node);
    node.call("DELETE", &format!("/api/v1/erasures/{id}"), &[], b"").is(409);

    assert_eq!(values(&node, "stream=audit"), ["one"]);
    node.get(&format!("/api/v1/records?stream=audit&from={seq}")).is_problem(410, "erased");
    node.get(&format!("/audit/{seq:016x}")).is_problem(410, "erased");
    node.get(&format!("/api/v1/records/{seq}")).is_problem(403, "erased");
    node.get(&format!("/api/v1/proofs/inclusion/{seq}")).is(200);
    assert_eq!(values(&node, "stream=audit&erased=mark"), [json!("one"), Value::Null, json!("three")]);
    assert_eq!(values(&node, "query=%7Bstream%3D%22audit%22%7D"), ["one", "three"]);
    let exported = String::from_utf8(run(&node, "export --stream audit").stdout).unwrap();
    let requests = exported
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["erased"]["request"].clone());
    assert_eq!(Vec::from_iter(requests), [Value::Null, id, Value::Null]);

    exits_with(&run(&node, "verify --all --state verified.json"), 3);
    exits_with(&run(&node, "verify --all --state verified.json --accept-removals 99"), 0);
    assert_eq!(node.get("/api/v1/kv?prefix=audit/").is(200).json()["items"].as_array().unwrap().len(), 2);
    node.get(&format!("/api/v1/kv?prefix=audit/&at={seq}")).is_problem(410, "erased");

    let watched = String::from_utf8(node.get("/api/v1/watch?from=0&prefix=audit/").body).unwrap();
    assert!(watched.contains("id: 0\n") && watched.contains(r#""type":"erased""#), "{watched}");
    let range = node.post("/v3/kv/range", &json!({ "key": base64_of(&format!("audit/{seq:016x}")) }));
    assert!(String::from_utf8_lossy(&range.body).contains("compacted"), "{range:?}");
}

#[test]
fn a_history_goes_on_behind_an_erased_value() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    let [_, secret, _] = ["oldest", "secret", "newest"].map(|value| node.put("key", value));
    erase(&node, secret).is(202);
    wait_until_done(&node);
    let said = exits_with(&run(&node, "history key"), 0);
    assert!(["newest", "oldest", "position 1 was erased"].iter().all(|part| said.contains(part)), "{said}");
}

#[test]
fn a_bad_change_can_be_undone_while_retention_is_off() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    let id = erase(&node, send(&node, "logs", "one")).is(202).json()["id"].take();
    exits_with(&run(&node, "retention set logs 2d --reason test"), 0);
    node.stop();
    let node = start(home.path(), &[("LEDGER_RETENTION", "false")]);
    for (change, code) in [("set logs 1d", 1), ("set logs 2d", 1), ("hold case logs", 0), ("release case", 1)]
    {
        exits_with(&run(&node, &format!("retention {change} --reason test")), code);
    }
    exits_with(&run(&node, &format!("erase --cancel {id}")), 0);
}

/// Starts a node, and archives a secret at position 0.
fn with_archived_secret(home: &Path, archive: &str) -> Node {
    let node = start(home, &[("STORAGE_ARCHIVE_DIR", archive), ("LEDGER_RETENTION_NOTICE_SECS", "0")]);
    send(&node, "audit", "secret");
    seal_and_archive(&node);
    node
}

fn seal_and_archive(node: &Node) {
    let sealed = node.post("/api/v1/seal", &json!({})).is(200).json()["sealed"].take();
    wait_until("all is archived", || {
        node.status().is_some_and(|status| status["records"]["archived"] == sealed)
    });
}

fn wait_until_pending_for(node: &Node, reason: &str) {
    wait_until(reason, || {
        let status = node.get("/api/v1/retention").is(200).json();
        status["state"] == "pending" && status["waiting_for"].to_string().contains(reason)
    });
}

#[test]
fn a_leader_that_does_not_write_to_the_archive_names_what_it_holds() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    with_archived_secret(home.path(), archive.to_str().unwrap()).stop();
    let settings = [("LEDGER_RETENTION_NOTICE_SECS", "0"), ("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")];
    let node = start(home.path(), &settings);
    erase(&node, 0).is(202);
    wait_until_pending_for(&node, "archive/epoch-0000000001/segments/");
}

#[test]
fn objects_stay_while_an_earlier_epoch_has_records_of_its_own() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let node = with_archived_secret(home.path(), archive.to_str().unwrap());
    // A node from a backup would not take over an archive that has more records. One from a copy of the archive does.
    assert!(
        Command::new("cp").arg("-r").args([&archive, &home.path().join("copy")]).status().unwrap().success()
    );
    send(&node, "audit", "only in the first epoch");
    seal_and_archive(&node);
    node.stop();
    fs::remove_dir_all(&node.spec.dir).unwrap();
    exits_with(&run(&node, "restore --from copy --data-dir node1"), 0);

    let settings =
        [("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap()), ("LEDGER_RETENTION_NOTICE_SECS", "0")];
    let node = start(home.path(), &settings);
    wait_until("the request is taken", || erase(&node, 0).status == 202);
    wait_until_pending_for(&node, "from segment 1 on");
    exits_with(&run(&node, "restore --from archive --epoch 1 --data-dir saved"), 0);
    for dir in ["manifest", "segments"] {
        let files = fs::read_dir(archive.join("epoch-0000000001").join(dir)).unwrap().map(Result::unwrap);
        for file in files.filter(|file| file.file_name().to_str().unwrap().starts_with(&format!("{:020}", 1)))
        {
            fs::remove_file(file.path()).unwrap();
        }
    }
    wait_until_done(&node);
    assert_eq!(fs::read_dir(archive.join("epoch-0000000001/segments")).unwrap().count(), 0);
    exits_with(&run(&node, "verify --archive archive --accept-removals 99"), 0);
}

fn base64_of(text: &str) -> String {
    base64::Engine::encode(&base64::prelude::BASE64_STANDARD, text)
}

#[test]
fn expired_events_are_named_and_a_repeated_import_does_not_bring_them_back() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    fs::write(home.path().join("old.log"), "one\ntwo\nthree\n").unwrap();
    let import = || exits_with(&run(&node, "import --stream logs --state imports old.log"), 0);
    import();
    let kept = send(&node, "audit", "kept");
    node.post("/api/v1/seal", &json!({})).is(200);
    exits_with(&run(&node, "retention set logs 1s --reason test"), 0);
    wait_until_done(&node);
    exits_with(&run(&node, "retention unset logs --reason test"), 0);
    import();
    send(&node, "logs", "new");

    assert_eq!(values(&node, "stream=logs"), ["new"]);
    let before = node.get("/api/v1/events").is(200).json()["streams"][1]["expired_before"].to_string();
    assert_eq!(node.get("/api/v1/records?stream=logs").header("scribe-expired-before"), Some(&*before));
    node.get("/api/v1/records?stream=logs&from=1").is_problem(410, "expired");
    node.get("/api/v1/proofs/inclusion/1").is_problem(403, "expired");
    node.get(&format!("/api/v1/proofs/inclusion/{kept}")).is(200);
    let exported = exits_with(&run(&node, "export --stream logs"), 0);
    assert!(exported.contains(r#""value":"new""#) && exported.contains("have expired"), "{exported}");
}
