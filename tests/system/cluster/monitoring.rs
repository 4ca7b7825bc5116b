//! `scribe monitor`, and the other verifiers of a server, with their default state files, as cron runs them.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Output},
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
fn another_ledger_at_the_same_address_is_inconclusive_until_it_is_accepted() {
    let home = tempfile::tempdir().unwrap();
    let mut spec = Spec::new(home.path(), 1).with(&[("LEDGER_KEY_PROOFS", "true")]);
    let mut node = start_with_two_records(&spec);
    let url = node.url();
    let verifiers = ["verify", "get a --prove", "monitor"];
    let run = |verifier: &str, urls: &str, flags: &str, code| {
        let mut command = scribe();
        command.args(["--server", urls]).args(verifier.split(' ')).args(flags.split_whitespace());
        let config = home.path().join(format!("the user's {verifier}"));
        exits_with(&command.env("XDG_CONFIG_HOME", config).current_dir(&home).output().unwrap(), code)
    };
    for verifier in verifiers {
        run(verifier, &url, "", 0);
    }
    node.kill();
    spec.dir = home.path().join("another");
    let node = start_with_two_records(&spec);
    fs::write(home.path().join("keys.json"), node.get("/api/v1/keys").is(200).body).unwrap();
    let respelled = format!("{}/", url.replace("127.0.0.1", "LOCALHOST"));
    for verifier in verifiers {
        run(verifier, &url, "--keys keys.json", 3);
        run(verifier, &format!("{url},{respelled}"), "", 3);
        let said = run(verifier, &respelled, "", 3);
        assert!(said.contains("was replaced by") && !said.contains("verified"), "{said}");
        let advice = said.split('`').nth(1).unwrap();
        assert!(Command::new("sh").args(["-c", advice]).status().unwrap().success(), "{said}");
        run(verifier, &url, "", 0);
    }
}

#[test]
fn a_restore_of_another_ledger_is_not_accused() {
    let home = tempfile::tempdir().unwrap();
    let mut spec = Spec::new(home.path(), 1);
    let mut node = start_with_two_records(&spec);
    let url = node.url();
    let run = |line: &str, code| {
        let mut command = scribe();
        command.args(["--server", &url]).args(line.split(' ')).env("XDG_CONFIG_HOME", home.path());
        exits_with(&command.current_dir(&home).output().unwrap(), code)
    };
    run("backup --to backup", 0);
    run("restore --from backup --data-dir restored", 0);
    node.kill();
    spec.dir = home.path().join("another");
    let mut node = start_with_two_records(&spec);
    run("verify", 0);
    run("monitor", 0);
    node.kill();
    spec.dir = home.path().join("restored");
    let _node = spec.start_ready();
    for verifier in ["verify", "monitor"] {
        assert!(run(verifier, 3).contains("another ledger"));
    }
}

#[test]
fn a_monitors_first_line_counts_only_the_entries_that_it_read() {
    let home = tempfile::tempdir().unwrap();
    let node = start_with_two_records(&Spec::new(home.path(), 1));
    let run = |flags: &str, headline: &str| {
        let mut command = scribe();
        command.args(["monitor", &node.url()]).args(flags.split(' ')).current_dir(&home);
        let said = exits_with(&command.output().unwrap(), 0);
        assert!(said.starts_with(headline), "{said}");
    };
    run("--state all", "verified 2 entries");
    run("--state hashes --hashes-only", "verified the checkpoint of 2 entries");
    run("--state late --from-now", "verified the checkpoint of 2 entries");
    node.put("c", "3");
    wait_until("it is signed", || String::from_utf8_lossy(&node.get("/checkpoint").body).contains("\n3\n"));
    run("--state late", "verified the checkpoint and the newest 1 of the 3 entries");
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
        for verifier in ["monitor", "verify", "get a --prove", "verify --state visit.json"] {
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
