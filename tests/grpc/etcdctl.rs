//! The real etcdctl against the ledger.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
};

use support::process::Node;

use crate::{APP_KEY, WITH_KEYS, is_installed, start};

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

/// Runs commands in order. An answer that begins with `~` is a part of the output, any other is all of it.
fn expect(node: &Node, script: &[(&str, &str)]) {
    for (line, answer) in script {
        let said = run(node, line);
        assert!(
            answer.strip_prefix('~').map_or(said == *answer, |part| said.contains(part)),
            "{line}: {said}"
        );
    }
}

#[test]
fn etcdctl_reads_writes_and_watches() {
    if !is_installed("etcdctl") {
        return;
    }
    let (_home, node) = start(&[]);
    let update = "txn < mod(\"a\") = \"5\"\n\nput a 4\n\nget a\n\n";
    let script = [
        ("get a -w json", r#"~"revision":1,"#),
        ("put a 1 -w json", r#"~"revision":2,"#),
        ("put a 2 --prev-kv -w json", r#"~"create_revision":2,"mod_revision":2,"version":1,"#),
        ("get a -w json", r#"~"create_revision":2,"mod_revision":3,"version":2,"#),
        ("get a --rev=2", "a 1"),
        ("get a --rev=99", "~Error: etcdserver: mvcc: required revision is a future revision"),
        ("del a", "1"),
        ("del a", "0"),
        ("put a 3", "OK"),
        ("get a -w json", r#"~"create_revision":5,"mod_revision":5,"version":1,"#),
        ("put b 1", "OK"),
        ("put c 1", "OK"),
        ("get \"\" --prefix --keys-only", "a b c"),
        ("get \"\" --prefix --limit=1 -w json", r#"~"more":true,"count":3"#),
        ("get \"\" --prefix --sort-by=KEY --order=DESCEND --keys-only", "c b a"),
        ("get \"\" --prefix --sort-by=CREATE --order=ASCEND --limit=1 --keys-only", "a"),
        ("get b --from-key --keys-only", "b c"),
        ("get a c --keys-only", "a b"),
        (update, "SUCCESS OK"),
        (update, "FAILURE a 4"),
        ("txn < \nput a 1\ndel a\n\n\n", "~Error: etcdserver: duplicate key given in txn request"),
        ("put x v --lease=77", "~Error: etcdserver: requested lease not found"),
        ("compaction 3", "compacted revision 3"),
        ("get a --rev=2", "a 1"),
        ("endpoint health", "~is healthy"),
        ("alarm list", ""),
        ("defrag", "~Finished defragmenting"),
        ("endpoint status -w json", r#"~"leader":1,"#),
        ("endpoint hashkv -w json", r#"~"hash":"#),
        ("member list", "~1, started, node1"),
        ("--user root:pw get a", "~a 4"),
        ("snapshot save f", "~scribe backup"),
    ];
    expect(&node, &script);
    assert_eq!(first_lines(&node, "watch a --rev=2", 15), "PUT a 1 PUT a 2 DELETE a  PUT a 3 PUT a 4");
}

#[test]
fn etcdctl_logs_in_with_a_key() {
    if !is_installed("etcdctl") {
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
