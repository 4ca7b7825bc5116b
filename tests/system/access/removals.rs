//! Evidence of streams that retention has touched, as an admin and a customer with only `evidence` export and verify it.

use std::{
    fs,
    io::BufRead,
    process::{Child, Stdio},
};

use serde_json::{Value, json};
use support::{
    client::{Answer, Client},
    process::{Node, Spec, free_port},
    programs::{self, exits_with},
    wait::wait_until,
};
use tempfile::TempDir;

use crate::access::{CLOSED, ROOT};

const RETENTION: [(&str, &str); 4] = [
    ("LEDGER_RETENTION", "true"),
    ("LEDGER_RETENTION_CHECK_SECS", "1"),
    ("LEDGER_RETENTION_NOTICE_SECS", "0"),
    ("LEDGER_DIGEST_SECS", "1"),
];

/// Verifies all events of `acme` since the ledger began.
const ALL: &str = "--keys keys.json --stream acme --since 0";
const ACCEPT: &str = "--accept-removals 99999";

struct Site {
    node: Node,
    home: TempDir,
}

impl Site {
    fn start(settings: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let node = Spec::new(home.path(), 1).with(&CLOSED).with(&RETENTION).with(settings).start_ready();
        let site = Self { node, home };
        site.save_keys();
        site
    }

    fn call(&self, key: &str, method: &str, path: &str, body: &str) -> Answer {
        let kind = if body.starts_with('{') { "application/json" } else { "text/plain" };
        self.node.call(method, path, &[("X-API-Key", key), ("Content-Type", kind)], body.as_bytes())
    }

    fn get(&self, path: &str) -> Value {
        self.call(ROOT, "GET", path, "").is(200).json()
    }

    #[track_caller]
    fn run(&self, key: &str, arguments: &str, code: i32) -> String {
        let mut command = programs::scribe();
        command.envs([("SCRIBE_API_KEY", key), ("SCRIBE_SERVER", &self.node.url())]);
        exits_with(&command.current_dir(self.home.path()).args(arguments.split(' ')).output().unwrap(), code)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.home.path().join(name)).unwrap()
    }

    fn write(&self, name: &str, content: &Value) {
        fs::write(self.home.path().join(name), content.to_string()).unwrap();
    }

    fn proof(&self, bundle: &str) -> Value {
        self.read(&format!("{bundle}/proof.json")).parse().unwrap()
    }

    fn save_keys(&self) {
        self.write("keys.json", &self.get("/api/v1/keys"));
    }

    /// Replaces the ledger by its backup.
    fn restore(&mut self) {
        let id = self.get("/api/v1/status")["cluster_id"].as_str().unwrap().to_owned();
        self.node.stop();
        fs::remove_dir_all(&self.node.spec.dir).unwrap();
        let restore = format!("restore --from backup --data-dir node1 --cluster-id {id}");
        self.run(ROOT, &restore, 0);
        self.node = self.node.spec.start_ready();
    }

    fn customer(&self) -> String {
        let created = self.run(ROOT, "--format json access create acme evidence@acme/", 0);
        created.parse::<Value>().unwrap()["key"].as_str().unwrap().to_owned()
    }

    /// Gives the position of the first event.
    fn send(&self, stream: &str, lines: &str) -> u64 {
        let answer = self.call(ROOT, "POST", &format!("/api/v1/events/{stream}"), lines);
        answer.is(200).json()["first_seq"].as_u64().unwrap()
    }

    fn seal(&self) {
        self.call(ROOT, "POST", "/api/v1/seal", "{}").is(200);
    }

    /// Each rule keeps its streams for a second.
    fn set_policy(&self, rules: &[&str], holds: &[&str]) {
        let rules = Vec::from_iter(rules.iter().map(|streams| json!({ "streams": streams, "keep_secs": 1 })));
        let holds =
            Vec::from_iter(holds.iter().map(|streams| json!({ "name": "case-17", "streams": streams })));
        let policy = json!({ "rules": rules, "holds": holds, "reason": "test" });
        self.call(ROOT, "PUT", "/api/v1/retention", &policy.to_string()).is(200);
    }

    fn erase(&self, seq: u64) -> u64 {
        let request = json!({ "seqs": [seq], "reason": "test" }).to_string();
        self.call(ROOT, "POST", "/api/v1/erasures", &request).is(202).json()["id"].as_u64().unwrap()
    }

    fn wait_until_gone(&self, seq: u64) {
        let path = format!("/api/v1/records/{seq}");
        wait_until("the event is gone", || self.call(ROOT, "GET", &path, "").status == 403);
    }

    #[track_caller]
    fn export(&self, key: &str, bundle: &str) -> String {
        self.run(key, &format!("export --stream acme --digests --evidence {bundle}"), 0)
    }

    /// Runs the command that an export has printed.
    #[track_caller]
    fn verify_as_printed(&self, said: &str, more: &str, code: i32) {
        let command = said.lines().find_map(|line| line.strip_prefix("  scribe ")).unwrap();
        self.run(ROOT, format!("{command} {more}").trim(), code);
    }
}

/// A bad policy destroys a stream, the operator restores the backup, and passes the old expiry off as one of the new ledger.
#[test]
fn the_expiry_of_a_history_that_a_restore_ended_excuses_nothing() {
    let mut site = Site::start(&[("LEDGER_ORIGIN", "example.com/log")]);
    let first = site.send("acme", &"event\n".repeat(9));
    site.run(ROOT, "backup --to backup", 0);
    site.set_policy(&["acme"], &[]);
    site.wait_until_gone(first);
    site.export(ROOT, "old");
    site.run(ROOT, &format!("verify old {ALL} {ACCEPT}"), 0);
    let old_key = site.get("/api/v1/keys")["keys"][0].as_str().unwrap().to_owned();

    site.restore();
    let tenth = site.send("acme", "event");
    site.save_keys();
    site.run(ROOT, &format!("export --stream acme --digests --since {tenth} --evidence new"), 0);
    let verify = format!("verify new {ALL} {ACCEPT} --key {old_key}");
    site.run(ROOT, &verify, 1);

    let (old, mut spliced) = (site.proof("old"), site.proof("new"));
    spliced["retention"] = old["retention"].clone();
    for history in [Value::Null, json!([]), old["history"].clone()] {
        spliced["history"] = history;
        site.write("new/proof.json", &spliced);
        let mut command = programs::scribe();
        let output = command.current_dir(site.home.path()).args(verify.split(' ')).output().unwrap();
        assert!(matches!(output.status.code(), Some(1 | 3)), "{output:?}");
    }
}

#[test]
fn an_expiry_from_before_a_restore_verifies_with_the_new_keys() {
    let mut site = Site::start(&[("LEDGER_ORIGIN", "example.com/log")]);
    let first = site.send("acme", "old");
    site.seal();
    site.set_policy(&["acme"], &[]);
    site.wait_until_gone(first);
    site.set_policy(&[], &[]);
    site.run(ROOT, "backup --to backup", 0);
    site.restore();
    site.send("acme", "new");
    site.save_keys();
    site.export(ROOT, "e");
    site.run(ROOT, &format!("verify e {ALL} {ACCEPT}"), 0);
}

/// The stream's own horizon is dropped once it equals the wider one, whose version was written during the hold.
#[test]
fn a_stream_that_was_held_while_a_wider_pattern_expired_verifies_after_its_release() {
    let site = Site::start(&[]);
    let (held, other) = (site.send("acme", "one\ntwo"), site.send("acme-eu", "three"));
    let last = site.send("logs", "four");
    site.seal();
    site.set_policy(&["acme*"], &["acme"]);
    site.wait_until_gone(other);
    site.set_policy(&["acme*"], &[]);
    site.wait_until_gone(held);
    site.set_policy(&["acme*", "logs"], &[]);
    site.wait_until_gone(last);
    // A hold comes too late for what has expired.
    site.set_policy(&[], &["acme", "billing"]);
    site.send("acme", "kept");

    let said = site.export(ROOT, "admin");
    assert!(said.contains("reveal other streams (acme*"), "{said}");
    assert!(site.read("admin/README.txt").contains("legal holds"));
    site.verify_as_printed(&said, "", 0);
    site.run(ROOT, &format!("verify admin {ALL}"), 3);
    site.run(ROOT, &format!("verify admin {ALL} {ACCEPT}"), 0);
    assert_eq!(site.proof("admin")["retention"].as_array().unwrap().len(), 2);

    // The customer's bundle replaces it, and reveals nothing.
    let customer = site.customer();
    let refused = site.run(&customer, "export --stream acme --digests --evidence admin", 2);
    assert!(refused.contains("it has retention records"), "{refused}");
    let said = site.export(&customer, "admin --replace");
    assert!(said.contains("have expired") && !said.contains("reveal"), "{said}");
    assert!(!site.read("admin/README.txt").contains("legal holds"));
    assert_eq!(site.proof("admin")["retention"], Value::Null);
    site.verify_as_printed(&said, "", 0);
    assert!(site.run(ROOT, &format!("verify admin {ALL} {ACCEPT}"), 3).contains("only the server's claim"));

    // A stream that began after the horizon needs no excuse.
    site.send("acme-us", "young");
    let said = site.run(ROOT, "export --stream acme-us --digests --evidence young", 0);
    assert!(!said.contains("warning") && site.proof("young")["history"] == json!([]), "{said}");
    let said = site.run(ROOT, "export --records all.ndjson", 0);
    assert!(said.contains("events of acme-eu, acme, logs before position"), "{said}");
}

#[test]
fn an_export_says_what_is_erased_and_what_its_evidence_reveals() {
    let site = Site::start(&[]);
    let secret = site.send("acme", "one\nsecret\nthree") + 1;
    site.set_policy(&[], &["billing"]);
    let request = site.erase(secret);
    site.wait_until_gone(secret);

    let said = site.export(ROOT, "e");
    for part in ["other streams (billing), legal holds (case-17), authors (root)", "erased values: 1"] {
        assert!(said.contains(part) && !said.contains("interrupted") && !said.contains("was lost"), "{said}");
    }
    let accept = format!("--accept-removals {request}");
    assert!(said.contains(&accept), "{said}");
    site.verify_as_printed(&said, "", 3);
    site.verify_as_printed(&said, &accept, 0);
    for (options, code, part) in [
        ("e.ndjson", 0, "have the field \"erased\""),
        ("e.csv", 0, "only NDJSON"),
        ("--evidence leaves", 3, "was erased by request"),
    ] {
        let said = site.run(ROOT, &format!("export --stream acme {options}"), code);
        assert!(said.contains(part) && !said.contains("interrupted") && !said.contains("was lost"), "{said}");
    }

    let customer = site.customer();
    site.call(&customer, "GET", "/api/v1/proofs/streams/acme", "").is_problem(403, "erased");
    let proof = site.call(&customer, "GET", "/api/v1/proofs/streams/acme?erased=mark", "").is(200).json();
    assert_eq!((&proof["retention"], &proof["history"]), (&Value::Null, &json!([])));
}

#[test]
fn a_customer_exports_erased_events_as_marks_that_never_verify() {
    let site = Site::start(&[]);
    let (customer, first) = (site.customer(), site.send("acme", &"event\n".repeat(200)));
    let other = site.send("rival-inc", "event");
    site.set_policy(&[], &["billing-eu"]);
    let seqs = Vec::from_iter((first + 5..first + 200).step_by(10).chain([other]));
    let request = json!({ "seqs": seqs, "reason": "a private reason" }).to_string();
    site.call(ROOT, "POST", "/api/v1/erasures", &request).is(202);
    seqs.iter().for_each(|seq| site.wait_until_gone(*seq));

    let said = site.export(&customer, "all --since 2001-01-01T00:00Z");
    assert!(said.contains("erased values: 20") && !said.contains("--accept-removals"), "{said}");
    site.verify_as_printed(&said, "", 3);
    let said = site.run(&customer, &format!("verify all {ALL} {ACCEPT} --report all.html --csv all.csv"), 3);
    assert!(said.contains("20 values are marked as erased without proof"), "{said}");
    for part in ["Cannot tell", "20 values are marked as erased without proof", "<td>200<"] {
        assert!(site.read("all.html").contains(part), "{part}");
    }
    assert!(!site.home.path().join("all.csv").exists());
    for file in fs::read_dir(site.home.path().join("all")).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        for secret in ["rival-inc", "billing-eu", "case-17", "a private reason"] {
            assert!(!text.contains(secret), "{secret} in {text}");
        }
    }

    // Ranges with and without marks continue each other.
    let mut after = String::new();
    for (start, end, version, code) in [(0, 5, 2, 0), (5, 96, 4, 3), (96, 196, 4, 3), (196, 200, 2, 0)] {
        let part =
            format!("part --since {} --until {} --checkpoint all/checkpoint", first + start, first + end);
        site.export(&customer, &format!("{part} --replace"));
        let said = site.run(&customer, &format!("verify {part} --keys keys.json --format json{after}"), code);
        let verdict: Value = serde_json::Deserializer::from_str(&said).into_iter().next().unwrap().unwrap();
        assert_eq!(verdict["version"], version, "{said}");
        after = format!(" --after {}", verdict["ends"].as_str().unwrap());
    }
}

#[test]
fn evidence_after_a_restore_continues_the_old_one_once_the_new_key_is_pinned() {
    let mut site = Site::start(&[("LEDGER_ORIGIN", "example.com/log")]);
    let border = site.send("acme", "old") + 1;
    let said = site.export(ROOT, &format!("old --until {border}"));
    let ends = &said.lines().find_map(|line| line.split_once("add --after ")).unwrap().1[..64];
    site.run(ROOT, "backup --to backup", 0);
    site.restore();
    site.send("acme", "new");
    site.export(ROOT, &format!("new --since {border} --checkpoint old/checkpoint"));
    let verify = format!("verify new --keys keys.json --checkpoint old/checkpoint --after {ends}");
    assert!(site.run(ROOT, &verify, 3).contains("the unknown key example.com/log+"));
    site.save_keys();
    site.run(ROOT, &verify, 0);
}

#[test]
fn evidence_of_a_time_says_that_it_goes_by_arrival() {
    let site = Site::start(&[]);
    site.send("other", "first");
    let export = |range: &str| {
        site.run(ROOT, &format!("export --stream acme --digests --evidence e --replace {range}"), 0)
    };
    site.send("acme", r#"{"time":"2021-07-04T12:00:00Z"}"#);
    let said = export("--since 2021-07-01T00:00Z --until 2021-08-01T00:00Z");
    assert!(said.contains("before the ledger began") && said.contains("Imported events"), "{said}");
    site.verify_as_printed(&said, "", 3);

    assert!(!export("--since 2021-07-01T00:00Z").contains("Imported events"));
    site.run(ROOT, "streams set acme --time-field time", 0);
    assert!(export("--since 2021-07-01T00:00Z").contains("stream acme has a time field"));
    assert!(!export("--since 0").contains("Imported events"));
}

/// Each version repeats the policy, so a few erasures beside a large one make a large proof.
#[test]
fn a_proof_whose_retention_records_exceed_the_budget_is_refused() {
    let site = Site::start(&[("NODE_MEMORY_LIMIT", "512MiB")]);
    let holds =
        Vec::from_iter((0..256).map(|n| json!({ "name": "\"".repeat(128), "streams": format!("s{n}") })));
    let policy = json!({ "rules": [], "holds": holds, "reason": "test" }).to_string();
    site.call(ROOT, "PUT", "/api/v1/retention", &policy).is(200);
    let first = site.send("acme", &"event\n".repeat(32));
    for seq in first..first + 32 {
        site.erase(seq);
    }
    site.wait_until_gone(first + 31);
    let said = site.run(ROOT, "export --stream acme --digests --evidence e", 2);
    assert!(said.contains("ask for a shorter range") && said.contains("64 retention records"), "{said}");
    site.run(ROOT, &format!("export --stream acme --digests --until {} --evidence e", first + 2), 0);
    // The erasures may be done by now, which adds a record.
    let is_done = |value: &str| value.contains(r#""change":{"done""#);
    let proof = site.proof("e");
    let values =
        proof["retention"].as_array().unwrap().iter().map(|record| record["value"].as_str().unwrap());
    assert_eq!(values.filter(|value| !is_done(value)).count(), 4);
    site.run(ROOT, &format!("verify e {ALL} {ACCEPT}"), 0);
}

struct Witness(Child);

impl Drop for Witness {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The stream falls silent, and a busier one moves the horizon of their pattern on.
#[test]
fn with_a_witness_the_evidence_of_a_wholly_expired_stream_has_the_digests_of_its_silence() {
    let home = tempfile::tempdir().unwrap();
    let witness_command = || {
        let mut command = programs::scribe();
        command.current_dir(home.path()).args(["witness", "--dir", "witness"]);
        command
    };
    let printed = witness_command().args(["--name", "notary.example/w1", "--print-key"]).output().unwrap();
    let (key, address) = (exits_with(&printed, 0).trim().to_owned(), format!("127.0.0.1:{}", free_port()));
    let site = Site::start(&[("LEDGER_WITNESSES", &format!("{key} http://{address}"))]);
    let mut command = witness_command();
    command.args(["--listen", &address, "--log", &site.node.url()]).env("SCRIBE_API_KEY", ROOT);
    let _witness = Witness(command.stdout(Stdio::null()).spawn().unwrap());

    site.send("acme", "only");
    site.export(ROOT, "early");
    // With `--every 1s`, the newest digest of each second is chosen.
    let time_of_digest = || {
        let answer = site.call(ROOT, "POST", "/api/v1/proofs/streams/acme-eu", "");
        answer.json()["digest"]["time_ms"].as_u64()
    };
    let early: Value = site.proof("early")["digests"][0]["value"].as_str().unwrap().parse().unwrap();
    wait_until("that second is over", || time_of_digest() > early["time_ms"].as_u64().map(|ms| ms + 1_000));
    let later = site.send("acme-eu", "later");
    site.seal();
    site.set_policy(&["acme*"], &[]);
    site.wait_until_gone(later);
    site.run(ROOT, "export --stream acme --digests --every 1s --evidence e", 0);

    let oldest: Value = site.proof("e")["digests"][0]["value"].as_str().unwrap().parse().unwrap();
    let horizon = site.get("/api/v1/events")["streams"][0]["expired_before"].as_u64().unwrap();
    assert!(oldest["size"].as_u64().unwrap() < horizon, "{oldest} and {horizon}");
    // The range is decades longer than `--within`.
    let since = "--keys keys.json --stream acme --since 2001-01-01T00:00Z";
    site.run(ROOT, &format!("verify e {since} --witness {key} --within 1h {ACCEPT}"), 0);
}

#[test]
fn a_customer_cannot_tell_that_the_records_of_others_are_removed() {
    let site = Site::start(&[]);
    let created = site.run(ROOT, "--format json access create acme read-only@acme/+read-only@zeta/", 0);
    let key = created.parse::<Value>().unwrap()["key"].as_str().unwrap().to_owned();
    let large = "x".repeat(100 << 10);
    let [kept, erased, keyed] = ["kept", "erased", &large].map(|line| site.send("other", line));
    let expired = site.send("old", "expired");
    let [own, _] = ["acme", "zeta"].map(|stream| site.send(stream, "own"));
    site.seal();
    site.set_policy(&["old"], &[]);
    let _requests = [erased, keyed].map(|seq| site.erase(seq));
    [erased, keyed, expired].into_iter().for_each(|seq| site.wait_until_gone(seq));

    let record = |seq: u64| site.call(&key, "GET", &format!("/api/v1/records/{seq}"), "");
    let refusal = record(kept).is_problem(403, "forbidden");
    for seq in [erased, keyed, expired] {
        assert_eq!(record(seq).is_problem(403, "forbidden")["detail"], refusal["detail"]);
    }
    for path in ["/api/v1/records?prefix=acme/&from=0", "/api/v1/records?query=%7Bstream=%22acme%22%7D"] {
        let tells = |key| site.call(key, "GET", path, "").is(200).header("scribe-expired-before").is_some();
        assert_eq!([key.as_str(), ROOT].map(tells), [false, true], "{path}");
    }

    // `acme/` to `acme0`, and `zeta/` to `zeta0`. The removed records lie between them.
    let watchers = [("YWNtZS8=", "YWNtZTA="), ("emV0YS8=", "emV0YTA=")].map(|(key, end)| {
        json!({ "create_request": { "key": key, "range_end": end, "start_revision": 1 } }).to_string()
    });
    let (body, mut client) = (watchers.join("\n"), Client::connect(site.node.spec.http));
    let head = format!(
        "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {key}\r\nContent-Length: {}",
        body.len()
    );
    client.send(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let lines = client.stream.lines().map(Result::unwrap);
    for line in lines.filter(|line| line.starts_with('{') && !line.contains("\"created\"")).take(2) {
        assert!(line.contains("\"events\""), "{line}");
    }

    site.erase(own);
    site.wait_until_gone(own);
    record(own).is_problem(403, "erased");
}
