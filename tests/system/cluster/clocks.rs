//! Nodes whose clocks are wrong. libfaketime (Debian's package `faketime`) gives a process a wall clock of its own;
//! without it these tests say so and check nothing. `scripts/journey --scene wrong-clock` plays more.

use std::{
    fs,
    path::{Path, PathBuf},
};

use scribe_ledger::wire::time::Iso;
use serde_json::Value;
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    trio::{Trio, specs},
    wait::wait_until,
};

const HOUR_MS: u64 = 3_600_000;

/// Where the system has libfaketime, if it has.
pub fn faketime() -> Option<PathBuf> {
    let libraries = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].into_iter().map(PathBuf::from);
    let of_the_machine = fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = libraries.chain(of_the_machine).map(|dir| dir.join("faketime/libfaketimeMT.so.1"));
    let found = files.find(|file| file.exists());
    if found.is_none() {
        support::skip::missing("libfaketime");
    }
    found
}

/// With a wall clock that is as far off as `file` says.
pub fn with_clock(spec: &Spec, faketime: &Path, file: &Path) -> Spec {
    fs::write(file, "+0").unwrap();
    spec.clone().with_environment(&[
        ("LD_PRELOAD", faketime.to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", file.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ])
}

fn clock(node: &Node) -> Value {
    node.status().unwrap_or_default()["clock"].clone()
}

/// Such a node once took no write for eight hours. Files that have to leave its disk went as late.
#[test]
fn a_node_that_wrote_eight_hours_ahead_goes_on_with_the_right_time() {
    let Some(faketime) = faketime() else { return };
    let home = tempfile::tempdir().unwrap();
    let small_disk = [
        ("STORAGE_SEGMENT_SIZE", "4KiB"),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "1"),
    ];
    let (right, file) = (Spec::new(home.path(), 1).with(&small_disk), home.path().join("clock"));
    let ahead = with_clock(&right, &faketime, &file);
    fs::write(&file, "+8h").unwrap();
    let node = ahead.start_ready();
    node.put("ahead", "value");
    node.stop();

    let node = right.start_ready();
    node.put("right", "value");
    let ledger_ahead_ms = clock(&node)["ledger_ahead_ms"].as_u64().unwrap();
    assert!((8 * HOUR_MS - 60_000..=8 * HOUR_MS).contains(&ledger_ahead_ms), "{ledger_ahead_ms}");
    let ready = node.look("/readyz?verbose").unwrap();
    let says = ready["checks"]["clock"].as_str().unwrap();
    assert!(says.contains("ahead of this node's clock") && says.contains("Writes continue"), "{says}");
    assert_eq!(ready["checks"]["writes"], "ok");
    wait_until("files leave", || {
        node.put("more", &"value ".repeat(1_000));
        node.status().unwrap()["archive"]["cold_segments"].as_u64() > Some(0)
    });
    node.stop();
}

/// After a correction of two days, records once had wrong times for two more; and evidence of a range that misdated
/// events had left empty was called complete.
#[test]
fn a_corrected_clock_is_followed_and_a_ledger_that_differs_from_it_says_so() {
    let Some(faketime) = faketime() else { return };
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("clock");
    let spec = with_clock(&Spec::new(home.path(), 1), &faketime, &file);
    let set = |offset: &str| {
        // libfaketime must never see the file empty.
        fs::write(file.with_extension("new"), offset).unwrap();
        fs::rename(file.with_extension("new"), &file).unwrap();
    };
    let write = |node: &Node| {
        let record = node.look(&format!("/api/v1/records/{}", node.put("key", "value"))).unwrap();
        record["timestamp_ms"].as_u64().unwrap()
    };
    let scribe = |node: &Node, arguments: &str, code| {
        let mut command = programs::scribe();
        command.env("SCRIBE_SERVER", node.url()).current_dir(home.path()).args(arguments.split_whitespace());
        let output = command.output().unwrap();
        exits_with(&output, code);
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    set("-2d");
    let node = spec.start_ready();
    let behind_ms = write(&node);
    set("+0");
    let right_ms = write(&node);
    assert!(right_ms - behind_ms >= 48 * HOUR_MS && clock(&node)["warning"].is_null());
    let key = node.look("/api/v1/keys").unwrap()["keys"][0].as_str().unwrap().to_owned();
    let (by_time, verify) = (format!("export --since {}", Iso(right_ms)), format!("verify e --key {key}"));
    let evidence = format!("{by_time} --evidence e");
    assert!(!scribe(&node, &evidence, 0).contains("warning"));
    scribe(&node, &verify, 0);

    set("+365d");
    assert!(write(&node) - right_ms < HOUR_MS);
    assert!(clock(&node)["ledger_offset_ms"].as_i64().unwrap() < -364 * 24 * HOUR_MS as i64);
    assert!(scribe(&node, "health", 0).contains("restart the node"));
    assert!(scribe(&node, &evidence, 0).contains("behind the server's clock"));
    assert!(scribe(&node, &verify, 3).contains("its export noted that ledger time is"));
    scribe(&node, "export --evidence whole", 0);
    let whole = format!("verify whole --key {key}");
    scribe(&node, &whole, 0);
    assert!(scribe(&node, &format!("{whole} --since {}", Iso(right_ms)), 3).contains("its export noted"));
    node.stop();

    let node = spec.start_ready();
    node.wait_says("ahead of the ledger's last record");
    assert!(write(&node) - right_ms >= 365 * 24 * HOUR_MS, "a restart accepts the jump");
    assert!(scribe(&node, &by_time, 0).contains("ahead of this machine's clock"));
    assert!(scribe(&node, &format!("get key --at {}", Iso(right_ms)), 0).contains("warning: ledger time is"));
    set("+0");
    assert!(scribe(&node, &evidence, 0).contains("ahead of the server's clock"));
    fs::remove_file(home.path().join("e/clock-warning.txt")).unwrap();
    assert!(scribe(&node, &verify, 3).contains("ahead of this machine's clock"));
    assert!(scribe(&node, "export --since 1 --evidence e", 0).contains("notes the wrong clock"));
    assert!(scribe(&node, &verify, 0).contains("\n  the records' times"));
    node.stop();
}

/// Its entries once had its time, and after it nobody could write.
#[test]
fn a_member_whose_clock_jumps_gives_the_lead_away_and_nobody_waits() {
    let Some(faketime) = faketime() else { return };
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_owned();
    let file = |id: u64| dir.join(format!("clock-{id}"));
    let specs = specs(home.path(), &[]);
    let nodes: Vec<Node> =
        specs.iter().map(|spec| with_clock(spec, &faketime, &file(spec.id)).start()).collect();
    nodes.iter().for_each(Node::wait_ready);
    let trio = Trio { nodes, home };
    for (jump, ahead_ms) in [("+2h", 2 * HOUR_MS as i64), ("-1h", -(HOUR_MS as i64))] {
        let wrong = trio.leader();
        let wrong_id = trio.nodes[wrong].id();
        wait_until("the leader knows the others' clocks", || {
            // One other clock is no majority against its own.
            let members = trio.nodes[wrong].look("/cluster/members").unwrap();
            let is_known = |member: &serde_json::Value| member["clock_ahead_ms"].is_i64();
            members["members"].as_array().unwrap().iter().all(is_known)
                && clock(&trio.nodes[wrong])["ahead_of_majority_ms"].is_i64()
        });
        fs::write(file(wrong_id), jump).unwrap();
        let before = trio.nodes[wrong].put(&format!("before-{jump}"), "value");
        wait_until("another leads", || trio.leader() != wrong);
        for node in &trio.nodes {
            let seq = node.put(&format!("after-{jump}-{}", node.id()), "value");
            let time = |seq: u64| {
                let record = node.look(&format!("/api/v1/records/{seq}")).unwrap();
                record["timestamp_ms"].as_u64().unwrap()
            };
            assert!(time(seq) - time(before) < 60_000, "time goes on as before");
        }
        let found = clock(&trio.nodes[wrong]);
        let apart = found["ahead_of_majority_ms"].as_i64().unwrap().abs_diff(ahead_ms);
        assert!(apart < 2_000, "{found}");
        assert!(found["warning"].as_str().unwrap().contains("the clocks of the majority"), "{found}");
        let other = &trio.nodes[(wrong + 1) % 3];
        assert!(clock(other)["warning"].is_null(), "{}", clock(other));
        let members = other.look("/cluster/members").unwrap();
        let seen = members["members"].as_array().unwrap().iter().find(|member| member["node_id"] == wrong_id);
        let apart = seen.unwrap()["clock_ahead_ms"].as_i64().unwrap().abs_diff(ahead_ms);
        assert!(apart < 2_000, "{members}");
        fs::write(file(wrong_id), "+0").unwrap();
        wait_until("its clock is right again", || clock(&trio.nodes[wrong])["warning"].is_null());
    }
    trio.wait_same_trees();
}
