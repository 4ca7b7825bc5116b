//! `scribe monitor` with its default state files, as cron runs it.

use std::{fs::File, path::Path, process::Output};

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
    fails(&monitor(&start_with_two_records(&spec), home.path(), &[]), 1, "another log has taken the place");
}
