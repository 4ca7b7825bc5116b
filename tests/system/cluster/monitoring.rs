//! `scribe monitor` with its default state files, as cron runs it.

use std::{
    fs::{self, File},
    path::Path,
    process::Output,
};

use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    wait::wait_until,
};

fn monitor(node: &Node, home: &Path, arguments: &[&str]) -> Output {
    let mut command = scribe();
    command.args(["monitor", "--quiet", &format!("http://{}", node.spec.http)]).args(arguments);
    command.env("XDG_CONFIG_HOME", home).current_dir(home).output().unwrap()
}

fn start_with_two_records(spec: &Spec) -> Node {
    let node = spec.start_ready();
    node.put("a", "1");
    node.put("b", "2");
    wait_until("both are signed", || {
        String::from_utf8_lossy(&node.get("/checkpoint").body).contains("\n2\n")
    });
    node
}

#[track_caller]
fn fails(output: &Output, code: i32, why: &str) {
    assert!(exits_with(output, code).contains(why), "{output:?}");
}

#[test]
fn monitors_of_different_keys_each_report_theirs_once() {
    let home = tempfile::tempdir().unwrap();
    let node = start_with_two_records(&Spec::new(home.path(), 1));
    assert!(monitor(&node, home.path(), &[]).status.success());
    for (key, hits) in [("a", 1), ("b", 1), ("a", 0)] {
        let output = monitor(&node, home.path(), &["--watch", key]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count(), hits, "{output:?}");
    }
}

#[test]
fn one_monitor_at_a_time_uses_a_state_file() {
    let home = tempfile::tempdir().unwrap();
    let node = start_with_two_records(&Spec::new(home.path(), 1));
    let other = File::create(home.path().join("state.lock")).unwrap();
    other.lock().unwrap();
    fails(&monitor(&node, home.path(), &["--state", "state"]), 3, "another monitor");
    other.unlock().unwrap();
    assert!(monitor(&node, home.path(), &["--state", "state"]).status.success());
}

#[test]
fn a_monitor_notices_another_ledger_at_the_same_address() {
    let home = tempfile::tempdir().unwrap();
    let mut spec = Spec::new(home.path(), 1);
    let mut node = start_with_two_records(&spec);
    assert!(monitor(&node, home.path(), &[]).status.success());
    node.kill();
    spec.dir = home.path().join("another");
    fails(&monitor(&start_with_two_records(&spec), home.path(), &[]), 1, "was replaced by");
}

#[test]
fn a_continuous_monitor_exits_when_it_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let keys = ("SECURITY_AUTH_API_KEYS", "root:admin:the-key-of-whoever-runs-it");
    let node = Spec::new(home.path(), 1).with(&[("SECURITY_AUTH_ENABLED", "true"), keys]).start_ready();
    fails(&monitor(&node, home.path(), &["--every", "1"]), 5, "API key");
}

#[test]
fn a_restore_passes_with_all_keys_unless_it_lost_records() {
    follow_restores(&[]);
}

#[test]
fn a_restore_that_keeps_its_origin_gets_the_same_verdicts() {
    follow_restores(&[("SCRIBE_LEDGER_ORIGIN", "example.com/ledger")]);
}

fn follow_restores(variables: &[(&str, &str)]) {
    let home = tempfile::tempdir().unwrap();
    let mut spec =
        Spec::new(home.path(), 1).with(&[("LEDGER_KEY_PROOFS", "true")]).with_environment(variables);
    let mut node = start_with_two_records(&spec);
    let url = node.url();
    let run = |line: &str, code| {
        let mut command = scribe();
        command.args(["--server", &url]).args(line.split_whitespace()).envs(variables.iter().copied());
        exits_with(&command.env("XDG_CONFIG_HOME", home.path()).current_dir(&home).output().unwrap(), code)
    };
    let verify = |flags: &str, code, says: &str| {
        for verifier in ["monitor", "verify --state visit.json", "get a --prove --state read.json"] {
            let said = run(&format!("{verifier} --timeout 2 {flags}"), code);
            assert!(said.contains(says), "{verifier}: {said}");
        }
    };
    run("backup --to early", 0);
    for key in ["c", "d", "e", "f", "g"] {
        node.put(key, "3");
    }
    verify("", 0, "");
    run("backup --to whole", 0);
    let cluster = node.status().unwrap()["cluster_id"].as_str().unwrap().to_owned();
    let mut restore = |copy: &str| {
        node.kill();
        run(&format!("restore --from {copy} --data-dir {copy}-data --cluster-id {cluster}"), 0);
        spec.dir = home.path().join(format!("{copy}-data"));
        node = spec.start_ready();
        fs::write(home.path().join("keys.json"), node.get("/api/v1/keys").is(200).body).unwrap();
    };

    restore("early");
    verify("--keys keys.json", 1, "has shrunk");
    restore("whole");
    verify("", 3, "the unknown key");
    verify("--keys keys.json", 0, "");
    verify("", 0, "");
}
