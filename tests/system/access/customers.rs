//! What a customer with the grant `evidence` gets, and what the audit log says of it.

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};
use support::{
    process::Node,
    programs::{self, exits_with},
};
use tempfile::TempDir;

use crate::access::{CLOSED, ROOT, call, configured, scribe, scribe_json};

const EVENTS: &str = r#"{"user":{"name":"Zo\u00eb"},"note":"=1+1","id":12345678901234567890,"tags":["a","b"]}
{"user":{"name":"<b>"},"note":"say \"hi\""}
"#;

struct Customer {
    node: Node,
    home: TempDir,
    key: String,
}

impl Customer {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let node = configured(home.path(), "security.audit.ledger = true").with(&CLOSED).start_ready();
        let key = scribe_json(&node, "access create acme evidence@acme/")["key"].as_str().unwrap().to_owned();
        let customer = Self { node, home, key };
        customer.send();
        customer
    }

    fn send(&self) {
        for stream in ["other", "acme"] {
            let answer = call(&self.node, ROOT, "POST", &format!("/api/v1/events/{stream}"), EVENTS);
            assert_eq!(answer.status / 100, 2);
        }
    }

    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        let mut command = programs::scribe();
        command.envs([("SCRIBE_API_KEY", &self.key), ("SCRIBE_SERVER", &self.node.url())]);
        exits_with(&command.current_dir(self.home.path()).args(arguments.split(' ')).output().unwrap(), code)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.home.path().join(name)).unwrap()
    }
}

#[test]
fn a_customer_proves_its_own_stream_and_sees_no_other_leaves() {
    let it = Customer::new();
    let get = |path: &str| call(&it.node, &it.key, "GET", path, "");
    it.run("export --stream acme --digests --evidence first", 0);
    it.send();
    it.run("export --stream acme --digests --evidence second --checkpoint first/checkpoint", 0);
    fs::write(it.home.path().join("keys.json"), get("/api/v1/keys").is(200).body).unwrap();
    for path in [
        "/tile/0/000.p/1",
        "/api/v1/proofs/inclusion/1",
        "/api/v1/proofs/streams/other",
        "/api/v1/proofs/consistency?from=1&to=2",
    ] {
        get(path).is(403);
    }

    fs::write(it.home.path().join("second/<img>"), "").unwrap();
    let verify =
        "verify second --keys keys.json --checkpoint first/checkpoint --report report.html --csv events.csv";
    it.run(&format!("{verify} --stream other"), 1);
    assert!(
        it.read("report.html").contains(">Verification failed")
            && !it.home.path().join("events.csv").exists()
    );
    let said = it.run(verify, 0);
    assert!(
        said.split_once("Details:").unwrap().0.contains("\n  the file <img>") && !said.contains("README"),
        "{said}"
    );
    let (report, events) = (it.read("report.html"), it.read("events.csv"));
    for text in [">Verified<", "<td>acme<", "<td>4<", "&lt;img&gt;"] {
        assert!(report.contains(text), "{text} in {report}");
    }
    assert!(
        events.lines().count() == 5 && events.contains(r#""'=1+1""#) && events.contains("Zoë"),
        "{events}"
    );
    assert!(it.read("second/README.txt").len() < 2_000);
    it.run("verify second --keys keys.json --csv second/records.ndjson", 2);
    it.run("verify second --keys keys.json --report first/checkpoint", 2);
    it.run(&format!("{verify} --stream other"), 1);
    assert_eq!(it.read("events.csv"), events);
    let refused = it.run("export --stream acme --evidence third", 5);
    assert!(refused.contains("add --digests") && !refused.contains("proofs"), "{refused}");
}

#[test]
fn columns_are_unescaped_and_safe_for_a_spreadsheet() {
    let it = Customer::new();
    it.run("export --stream acme --columns user.name,note,id,tags[*],sender events.csv", 0);
    let rows = [
        r#""user.name","note","id","tags[*]","sender""#,
        r#""Zoë","'=1+1","12345678901234567890","a,b","root""#,
        r#""<b>","say ""hi""","","","root""#,
    ];
    assert_eq!(Vec::from_iter(it.read("events.csv").lines()), rows);
    let found = it.run("search hi --columns user_name,name", 0);
    assert!(found.contains("\t<b>\t-\n") && found.contains("the column name is empty"), "{found}");
}

#[test]
fn invented_names_take_no_place_in_the_audit_log() {
    let mut it = Customer::new();
    let created =
        call(&it.node, ROOT, "POST", "/api/v1/access/keys", r#"{"name":"ann","grants":"evidence@a"}"#);
    let key = created.is(201).json()["key"].as_str().unwrap().to_owned();
    scribe(&it.node, "seal", 0);
    call(&it.node, ROOT, "POST", "/api/v1/events/acme-new", EVENTS).is(200);
    let get = |path: &str| call(&it.node, &key, "GET", path, "");
    let search = |stream: &str| {
        let path =
            format!("/api/loki/api/v1/query_range?query=%7Bstream%3D%22{stream}%22%7D%7C%3D%22absent%22");
        assert_eq!(get(&path).is(200).json()["data"]["result"], json!([]));
    };
    for number in 0..70 {
        search(&format!("a{number}"));
        search(&format!("forbidden{number}"));
        get(&format!("/api/v1/records?stream=a{number}")).is(200);
        get(&format!("/api/v1/proofs/streams/a{number}")).is(404);
    }
    ["acme", "acme-new", "other"].into_iter().for_each(search);
    get("/api/v1/records?stream=acme").is(200);
    get("/api/v1/proofs/streams/acme");
    it.node.stop();
    it.node.restart();

    let log = scribe(&it.node, "--format json audit --who ann", 0);
    let events: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let named = |purpose| {
        let names = events.iter().filter_map(|event| event["streams"][purpose].as_array()).flatten();
        BTreeSet::from_iter(names.filter_map(Value::as_str))
    };
    assert_eq!(named("search"), ["acme", "acme-new"].into(), "{log}");
    assert_eq!((named("export"), named("evidence")), (["acme"].into(), ["acme"].into()), "{log}");
    let refused = events.iter().filter(|event| event["event"] == "authz_failure");
    assert_eq!(Vec::from_iter(refused.clone().filter_map(|event| event["resource"].as_str())), ["other"]);
    assert_eq!(refused.filter_map(|event| event["count"].as_u64()).sum::<u64>(), 71);
}

#[test]
fn the_audit_log_names_streams_and_purposes_but_no_query() {
    let mut it = Customer::new();
    it.run("search private-text", 1);
    it.run("export --stream acme all.ndjson", 0);
    it.run("export --stream acme --digests --evidence bundle", 0);
    let path = "/api/loki/api/v1/query_range?query=%7Bstream%3D%22other%22%7D";
    assert_eq!(call(&it.node, &it.key, "GET", path, "").is(200).json()["data"]["result"], json!([]));
    it.run("search hi", 0);
    it.node.stop();
    it.node.restart();

    let log = scribe(&it.node, "--format json audit --who acme", 0);
    let events: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for purpose in ["search", "export", "evidence"] {
        assert!(
            events.iter().any(|event| event["streams"][purpose] == json!(["acme"])),
            "{purpose} in {log}"
        );
    }
    let refused = events.iter().filter(|event| event["event"] == "authz_failure");
    assert_eq!(Vec::from_iter(refused.map(|event| &event["resource"])), ["other"], "{log}");
    assert!(!log.contains("private-text"));
}
