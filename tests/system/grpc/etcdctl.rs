//! The real etcdctl against the ledger.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
};

use serde_json::{Value, json};
use support::{
    process::{Node, connect},
    wait::{PATIENCE, wait_until},
};

use crate::grpc::{APP_KEY, WITH_KEYS, start};

/// `""` in `line` is an empty argument.
fn spawn(node: &Node, line: &str) -> Child {
    Command::new("etcdctl")
        .current_dir(node.spec.dir.parent().unwrap())
        .args(["--endpoints", &node.spec.http.to_string(), "--dial-timeout=30s", "--command-timeout=30s"])
        .args(line.split(' ').map(|word| word.trim_matches('"')))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// All that a command prints, in one line. Its input stands behind ` < `.
fn run(node: &Node, line: &str) -> String {
    let (line, input) = line.split_once(" < ").unwrap_or((line, ""));
    let mut child = spawn(node, line);
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat())
        .unwrap()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

/// The first lines of a command that does not end.
fn first_lines(node: &Node, line: &str, count: usize) -> String {
    let mut child = spawn(node, line);
    let lines: Vec<_> =
        BufReader::new(child.stdout.take().unwrap()).lines().take(count).map(Result::unwrap).collect();
    child.kill().unwrap();
    child.wait().unwrap();
    lines.join(" ")
}

/// A command that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The first results of a watch through the gateway.
fn gateway_watch(node: &Node, body: &str, count: usize) -> Vec<Value> {
    let mut client = connect(node.spec.http, PATIENCE).unwrap();
    let head =
        format!("POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n", body.len());
    client.send((head + body).as_bytes()).unwrap();
    let lines = client.stream.lines().map(Result::unwrap).filter(|line| line.starts_with('{'));
    lines.take(count).map(|line| serde_json::from_str::<Value>(&line).unwrap()["result"].take()).collect()
}

/// An answer is all of the output, or parts of it in order, each behind a `~`.
fn is_answer(said: &str, answer: &str) -> bool {
    let Some(parts) = answer.strip_prefix('~') else { return said == answer };
    parts.split('~').try_fold(said, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// Runs commands in order.
fn expect(node: &Node, script: &[(&str, &str)]) {
    for (line, answer) in script {
        let said = run(node, line);
        assert!(is_answer(&said, answer), "{line}: {said}");
    }
}

#[test]
fn forty_commands_get_their_answers() {
    if !support::require("etcdctl") {
        return;
    }
    let (_home, node) = start(&[]);
    let check = |number: u32, line: &str, answer: &str| {
        let said = run(&node, line);
        assert!(is_answer(&said, answer), "check {number}, {line}: {said}");
    };
    let json = |line: &str| {
        serde_json::from_str::<Value>(&first_lines(&node, &format!("{line} -w json"), 1)).unwrap()
    };
    let grant = |ttl: u32| run(&node, &format!("lease grant {ttl}")).split(' ').nth(1).unwrap().to_owned();
    let keys =
        |prefix: &str| run(&node, &format!("get {prefix} --prefix --keys-only")).split_whitespace().count();

    check(1, "get a -w json", r#"~"revision":1,"#);
    check(1, "get a", "");
    check(2, "put a 1 -w json", r#"~"revision":2,"#);
    check(
        3,
        "put a 2 --prev-kv -w json",
        r#"~"revision":3,~"create_revision":2,"mod_revision":2,"version":1,"#,
    );
    check(4, "get a -w json", r#"~"create_revision":2,"mod_revision":3,"version":2,~"count":1"#);
    check(5, "get a --rev=2 --print-value-only", "1");
    check(6, "get a --rev=99", "~Error: etcdserver: mvcc: required revision is a future revision");
    check(7, "del a", "1");
    check(7, "del a -w fields", r#"~"Revision" : 4 ~"Deleted" : 0"#);
    check(8, "put a 3", "OK");
    check(8, "get a -w json", r#"~"create_revision":5,"mod_revision":5,"version":1,"#);
    check(9, "txn -w json < \nput b 1\nput c 1\n\n\n", &r#"~"revision":7,"#.repeat(3));
    check(9, "get b d -w json", &r#"~"create_revision":7,"mod_revision":7,"#.repeat(2));
    check(10, "get \"\" --prefix --keys-only", "a b c");
    // etcdctl 3.4 has no --count-only.
    let counted =
        node.post("/v3/kv/range", &json!({ "key": "AA==", "range_end": "AA==", "count_only": true }));
    assert_eq!(counted.json()["count"], "3", "check 11");
    check(12, "get \"\" --prefix --limit=1 -w json", r#"~"key":"YQ=="~"more":true,"count":3"#);
    check(13, "get \"\" --prefix --sort-by=KEY --order=DESCEND --keys-only", "c b a");
    check(14, "get \"\" --prefix --sort-by=CREATE --order=ASCEND --limit=1 --keys-only", "a");
    check(15, "get b --from-key --keys-only", "b c");
    check(15, "get a c --keys-only", "a b");
    for answer in ["SUCCESS OK", "FAILURE a 4"] {
        check(16, "txn < mod(\"a\") = \"5\"\n\nput a 4\n\nget a\n\n", answer);
    }
    check(
        17,
        "txn < create(\"n\") = \"0\"\nversion(\"a\") = \"2\"\nvalue(\"a\") = \"4\"\n\nput n 1\n\n\n",
        "SUCCESS OK",
    );
    check(18, "txn < \nput a 1\ndel a\n\n\n", "~Error: etcdserver: duplicate key given in txn request");
    check(19, "put x v --lease=77", "~Error: etcdserver: requested lease not found");

    let lease = grant(6);
    let renewing = Running(spawn(&node, &format!("lease keep-alive {lease}")));
    check(20, &format!("put t1 v --lease={lease}"), "OK");
    check(20, &format!("put t2 v --lease={lease}"), "OK");
    check(20, &format!("lease timetolive {lease} --keys"), "~granted with TTL(6s)~attached keys([t1 t2])");
    drop(renewing);
    wait_until("check 21", || keys("t") == 0);
    let of_events = |line, field| -> Value {
        json(line)["Events"].as_array().unwrap().iter().map(|event| event.pointer(field).cloned()).collect()
    };
    assert_eq!(of_events("watch t --prefix --rev=11", "/kv/mod_revision"), json!([11, 13, 13]), "check 22");
    check(23, &format!("lease timetolive {lease}"), "~already expired");
    check(23, &format!("lease revoke {lease}"), "~requested lease not found");
    check(24, &format!("lease keep-alive --once {}", grant(60)), "~keepalived with TTL(60)");
    assert_eq!(
        first_lines(&node, "watch a --rev=2", 15),
        "PUT a 1 PUT a 2 DELETE a  PUT a 3 PUT a 4",
        "check 25"
    );
    assert_eq!(
        of_events("watch a --rev=3 --prev-kv", "/prev_kv/mod_revision"),
        json!([2, 3, null, 5]),
        "check 26"
    );

    check(27, "lock m printenv ETCD_LOCK_KEY", "~m/");
    let holder = Running(spawn(&node, "lock m"));
    wait_until("the lock is held", || keys("m/") == 1);
    let mut second = spawn(&node, "lock m echo second");
    wait_until("the second waits", || keys("m/") == 2);
    assert!(second.try_wait().unwrap().is_none(), "check 28");
    support::programs::signal(holder.0.id(), "INT");
    assert_eq!(second.wait_with_output().unwrap().stdout, b"second\n", "check 28");
    let _candidate = Running(spawn(&node, "elect e v1"));
    assert!(is_answer(&first_lines(&node, "elect -l e", 2), "~e/~ v1"), "check 29");

    check(30, "compaction 3", "compacted revision 3");
    check(30, "get a --rev=2 --print-value-only", "1");
    check(31, "endpoint health", "~is healthy");
    check(31, "alarm list", "");
    check(32, "endpoint status -w json", r#"~"leader":1,"#);
    check(32, "member list", &format!("~1, started, node1~{}", node.url()));
    check(33, "--user root:pw get a", "~a 4");
    let read = node.post("/v3/kv/range", &json!({ "key": "YQ==" })).json();
    assert_eq!([&read["kvs"][0]["mod_revision"], &read["count"]], ["8", "1"], "check 34");
    let lines = gateway_watch(&node, r#"{"create_request":{"key":"YQ==","start_revision":"2"}}"#, 2);
    assert!(lines[0]["created"] == true && lines[1]["events"].as_array().unwrap().len() == 5, "check 35");
    check(36, "snapshot save f", "~Unimplemented~scribe backup");
    let [first, second] = [200, 400]
        .map(|status| node.post("/v3/lease/grant", &json!({ "TTL": 5, "ID": 5 })).is(status).json());
    assert_eq!(
        [&first["ID"], &first["TTL"], &second["error"]],
        ["5", "5", "etcdserver: lease already exists"],
        "check 37"
    );
    let progress = gateway_watch(&node, r#"{"progress_request":{}}"#, 1).remove(0);
    assert!(progress["watch_id"] == "-1" && progress["header"] == read["header"], "check 38");
    node.put("a", "5");
    check(39, "get a -w json", r#"~"create_revision":5,~"version":3,"#);
    node.call("DELETE", "/never", &[], b"").is(200);
    node.put("never", "the first event");
    assert_eq!(first_lines(&node, "watch never --rev=1", 1), "PUT", "check 40");
    expect(&node, &[("defrag", "~Finished defragmenting"), ("endpoint hashkv -w json", r#"~"hash":"#)]);
}

#[test]
fn etcdctl_logs_in_with_a_key() {
    if !support::require("etcdctl") {
        return;
    }
    let (_home, node) = start(&WITH_KEYS);
    let as_app = |line| format!("--user app:{APP_KEY} {line}");
    let script = [
        (&*as_app("put app/a 1"), "OK"),
        (&as_app("get app/ --prefix"), "app/a 1"),
        (&as_app("get b"), "~Error: etcdserver: permission denied"),
        ("--user app:wrong get app/a", "~Error: etcdserver: authentication failed"),
    ];
    expect(&node, &script);
    assert_eq!(first_lines(&node, &as_app("watch app/ --prefix --rev=1"), 3), "PUT app/a 1");
}
