//! `scribe` against running nodes: members, several servers, files in and out.

use std::{
    fs,
    path::Path,
    process::{Command, Output, Stdio},
};

use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs,
    trio::{Trio, wait_voters},
    wait::wait_until,
};

fn command(servers: &str, home: &Path, arguments: &[&str]) -> Command {
    let mut command = programs::scribe();
    command.args(["--server", servers]).args(arguments).env("XDG_CONFIG_HOME", home).stdin(Stdio::null());
    command
}

/// What it prints, where it ends with this code.
#[track_caller]
fn ended(output: &Output, code: i32) -> String {
    let says = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{says}");
    let prints = if code == 0 { &output.stdout } else { &output.stderr };
    String::from_utf8(prints.clone()).unwrap()
}

#[track_caller]
fn scribe(servers: &str, home: &Path, arguments: &[&str]) -> String {
    ended(&command(servers, home, arguments).output().unwrap(), 0)
}

fn url(node: &Node) -> String {
    format!("http://{}", node.spec.http)
}

#[test]
fn members_come_lead_and_go_and_any_server_answers() {
    let mut trio = Trio::start(&[]);
    let home = trio.home.path().to_owned();
    let all = trio.nodes.iter().map(url).collect::<Vec<_>>().join(",");
    let run = |arguments: &[&str]| scribe(&all, &home, arguments);

    let replica = Spec::new(&home, 4).start_ready();
    let added = run(&["member", "add", "4", &replica.spec.raft, "--learner"]);
    assert!(added.ends_with("node 4 is a read replica\n"), "{added}");
    assert_eq!(added.lines().filter(|line| line.contains("learner")).count(), 1, "{added}");
    assert!(run(&["member", "promote", "node4"]).ends_with("node 4 is a voter\n"));
    wait_voters(&trio.nodes[0], &[1, 2, 3, 4]);
    let next = trio.nodes[trio.followers()[0]].id().to_string();
    run(&["member", "transfer", &next]);
    let leader = trio.leader();
    assert_eq!(trio.nodes[leader].id().to_string(), next);
    assert!(run(&["member", "remove", "4"]).ends_with("removed node 4\n"));
    wait_voters(&trio.nodes[0], &[1, 2, 3]);
    let refused = command(&all, &home, &["member", "promote", "9"]).output().unwrap();
    assert!(ended(&refused, 1).contains("member add 9"));

    run(&["put", "a", "1", "b", "2"]);
    trio.nodes[leader].kill();
    // The dead one is asked first.
    let dead_first = format!("{},{all}", url(&trio.nodes[leader]));
    let written = scribe(&dead_first, &home, &["put", "c", "3", "--format", "json"]);
    let written: Value = serde_json::from_str(&written).unwrap();
    assert_eq!(written["seq"], 2, "written once: {written}");
    assert_eq!(scribe(&dead_first, &home, &["get", "c"]), "3");
    let some = command(&dead_first, &home, &["get", "a", "nothing", "b"]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&some.stdout).lines().count(), 3);
    assert!(ended(&some, 1).contains("key not found: nothing"));
}

/// Records whose keys and values are of all kinds, one of them twice.
fn lines(count: usize) -> String {
    let line = |n: usize| match n % 3 {
        0 => json!({ "key": format!("text/{n}\n\"é\""), "value": "x".repeat(n % 2_000) }),
        1 => json!({ "key_b64": "/w==", "value_b64": "AP8=" }),
        _ => json!({ "key": format!("{n:09}"), "value": format!("{n}") }),
    };
    (0..count).map(|n| line(n).to_string() + "\n").collect()
}

#[test]
fn an_import_that_was_killed_goes_on_and_writes_nothing_twice() {
    const RECORDS: usize = 60_000;
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let (url, file) = (url(&node), home.path().join("records.ndjson"));
    let path = file.to_str().unwrap();
    fs::write(&file, lines(RECORDS)).unwrap();
    let applied = || node.status().unwrap()["records"]["applied"].as_u64().unwrap();

    let mut import = command(&url, home.path(), &["import", path]).spawn().unwrap();
    wait_until("some are in", || applied() > 0);
    import.kill().unwrap();
    import.wait().unwrap();
    let before = applied();
    assert!(before < RECORDS as u64, "it was killed too late to show anything");
    // Much later, the server would take a repeated write for a new one.
    let journal = fs::read_dir(home.path().join("scribe/imports")).unwrap().next().unwrap().unwrap().path();
    let forgotten = fs::read_to_string(&journal).unwrap().replace("\"import-", "\"another-");
    fs::write(&journal, forgotten).unwrap();

    let told = scribe(&url, home.path(), &["import", path, "--format", "json"]);
    let told: Value = serde_json::from_str(&told).unwrap();
    assert_eq!(told["records"], RECORDS, "{told}");
    assert_eq!(applied(), RECORDS as u64, "each once");
    assert!(!journal.exists());

    // What was exported and imported elsewhere is exported as the same bytes.
    let other = Spec::new(home.path(), 2).start_ready();
    let exported = |node: &Node, name: &str| {
        let to = home.path().join(name);
        scribe(&format!("http://{}", node.spec.http), home.path(), &["export", to.to_str().unwrap()]);
        to
    };
    let packed = exported(&node, "all.ndjson.gz");
    scribe(&format!("http://{}", other.spec.http), home.path(), &["import", packed.to_str().unwrap()]);
    let texts =
        [exported(&node, "1.ndjson"), exported(&other, "2.ndjson")].map(|path| fs::read(path).unwrap());
    assert!(texts[0] == texts[1] && texts[0].len() > RECORDS);
    assert!(texts[0].ends_with(b"{\"key_b64\":\"/w==\",\"value_b64\":\"AP8=\"}\n"));
    let left = fs::read_dir(home.path())
        .unwrap()
        .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().contains(".part"));
    assert_eq!(left.count(), 0);
}

#[test]
fn a_file_with_a_bad_line_writes_nothing() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let file = home.path().join("orders.csv");
    let path = file.to_str().unwrap();
    fs::write(&file, "key;value\r\na;1\r\nb;\"2\r\nc;3\r\n").unwrap();
    let refused = command(&url(&node), home.path(), &["import", path]).output().unwrap();
    assert!(
        ended(&refused, 2)
            .contains("line 3: a quote is opened in this row and never closed. Nothing was written")
    );
    assert_eq!(node.status().unwrap()["records"]["applied"], 0);
    fs::write(&file, "key;value\r\na;1\r\nb;\"2,\n\"\r\nc;3").unwrap();
    scribe(&url(&node), home.path(), &["import", path]);
    assert_eq!(node.get("/b").is(200).body, b"2,\n");
    let exported = scribe(&url(&node), home.path(), &["export", "--csv", "--at", "1"]);
    assert_eq!(exported, "key,value\na,1\nb,\"2,\n\"\n", "as of the second record");
}

#[test]
fn a_doctor_changes_nothing() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let names = || {
        let mut names: Vec<_> =
            fs::read_dir(&node.spec.dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    };
    // The last that a start writes.
    wait_until("the node has noted its address", || node.spec.dir.join("raft-address").exists());
    let before = names();
    let mut doctor = command(&url(&node), home.path(), &["doctor", "--format", "json", "--data-dir"]);
    doctor.arg(&node.spec.dir).env("SCRIBE_NETWORK_CLIENT_PORT", node.spec.http.port().to_string());
    doctor.env("SCRIBE_CLUSTER_PEERS", "127.0.0.1:1").env("SCRIBE_NETWORK_RAFT_TCP_PORT", "0");
    let output = doctor.output().unwrap();
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    let verdict = |check: &str| {
        let checks = found["checks"].as_array().unwrap().iter().filter(|found| found["check"] == check);
        checks.map(|found| found["verdict"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(verdict("ports"), ["ok", "ok"], "one of them is the running node's: {found}");
    assert_eq!(verdict("peers"), ["doubtful"], "{found}");
    assert!(!verdict("writes").is_empty(), "{found}");
    assert_ne!(output.status.code(), Some(0));
    assert_eq!(names(), before);
    node.put("still", "there");
}

#[test]
fn export_and_import_use_a_named_pipe_and_leave_it_in_place() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    node.put("a", "1");
    let pipe = home.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let run = |verb, path: &Path| command(&url(&node), home.path(), &[verb, path.to_str().unwrap()]);
    let mut export = run("export", &pipe).spawn().unwrap();
    assert!(ended(&run("import", &pipe).output().unwrap(), 0).starts_with("1 record"));
    assert!(export.wait().unwrap().success());
    assert!(pipe.exists() && !pipe.is_file());

    assert!(ended(&run("export", &node.spec.dir).output().unwrap(), 3).contains("directory"));
    assert!(!node.spec.dir.with_extension("part").exists());
}

#[test]
fn export_replaces_the_file_behind_a_link_and_keeps_it_private() {
    use std::os::unix::fs::{PermissionsExt, symlink};

    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    node.put("a", "1");
    let (file, link) = (home.path().join("file"), home.path().join("link"));
    fs::File::create(&file).unwrap().set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
    symlink(&file, &link).unwrap();
    scribe(&url(&node), home.path(), &["export", link.to_str().unwrap()]);
    assert_eq!(fs::read_to_string(&file).unwrap(), "{\"key\":\"a\",\"value\":\"1\"}\n");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}
