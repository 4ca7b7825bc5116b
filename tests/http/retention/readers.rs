//! Readers that meet removed records, or that a removal overtakes.

use std::{
    fs::{self, File},
    io::Write,
    ops::RangeInclusive,
    path::Path,
    process::{Command, Stdio},
    thread,
};

use serde_json::{Value, json};
use support::{
    process::Node,
    programs::{exits_with, scribe},
    wait::wait_until,
};

use super::{erase, put_policy, rule, run, send, start, start_without_notice, values, wait_until_done};

fn seal(node: &Node) -> u64 {
    node.post("/api/v1/seal", &json!({})).is(200).json()["sealed"].as_u64().unwrap()
}

/// Lets all events of these streams expire, and keeps their later ones.
fn expire(node: &Node, streams: &str) {
    seal(node);
    put_policy(node, json!([rule(streams, 1)]), json!([]), &[]).is(200);
    wait_until_done(node);
    put_policy(node, json!([]), json!([]), &[]).is(200);
}

fn events(ids: RangeInclusive<u32>, text: &str) -> String {
    ids.map(|id| json!({ "id": id, "text": text }).to_string()).collect::<Vec<_>>().join("\n")
}

/// Imports a file into `logs`. Gives what the command said.
fn import(node: &Node, file: &str, text: &str, flags: &str) -> String {
    fs::write(node.spec.dir.parent().unwrap().join(file), text).unwrap();
    exits_with(&run(node, &format!("import --stream logs {flags} {file}")), 0)
}

#[track_caller]
fn adds(said: &str, count: u64) {
    assert!(said.lines().any(|line| line.starts_with(&format!("{count} event"))), "{said}");
}

#[test]
fn an_import_by_ids_counts_erased_events_as_stored() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    adds(&import(&node, "a.json", &events(1..=3, "a"), "--id-field id --state ids"), 3);
    erase(&node, 1).is(202);
    wait_until_done(&node);

    adds(&import(&node, "b.json", &events(2..=4, "b"), "--id-field id --state ids"), 1);
    // Without the state file, the mark's hash tells; also for another event of that id that comes first.
    let both = format!("{}\n{}", events(2..=2, "c"), events(1..=5, "a"));
    adds(&import(&node, "c.json", &both, "--id-field id --state other"), 1);
}

#[test]
fn an_import_by_ids_counts_expired_events_as_stored() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    let by_ids = |file: &str, ids| import(&node, file, &events(ids, "a"), "--id-field id --state ids");
    adds(&by_ids("stored.json", 1..=3), 3);
    adds(&import(&node, "plain.json", &events(11..=13, "a"), "--state ids"), 3);
    send(&node, "logs", &events(21..=23, "a"));
    adds(&by_ids("skipped.json", 21..=23), 0);
    expire(&node, "logs");

    adds(&by_ids("stored.json", 1..=3), 0);
    adds(&by_ids("overlapping.json", 2..=4), 1);
    adds(&by_ids("plain.json", 11..=14), 1);
    adds(&by_ids("skipped.json", 21..=23), 0);
    assert_eq!(values(&node, "stream=logs"), [events(4..=4, "a"), events(14..=14, "a")]);
    let said = import(&node, "new.json", &events(30..=30, "a"), "--id-field id --state lost");
    assert!(said.contains("have expired, so their ids cannot be checked"), "{said}");
}

#[test]
fn the_pages_of_a_list_go_on_while_other_streams_expire() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    let erased = send(&node, "app-audit", "one\nsecret\nthree") + 1;
    send(&node, "app-old", "gone");
    erase(&node, erased).is(202);
    expire(&node, "app-o*");
    send(&node, "other", "later");
    let cursor = |query: &str| {
        let cursor = node.get(&format!("/api/v1/kv?limit=1{query}")).is(200).json()["next_cursor"].take();
        format!("/api/v1/kv?cursor={}{query}", cursor.as_str().unwrap())
    };
    let (of_app, of_all) = (cursor("&prefix=app-"), cursor(""));
    erase(&node, send(&node, "third", "secret")).is(202);
    expire(&node, "other");

    let items = node.get(&of_app).is(200).json()["items"].take();
    assert_eq!(Vec::from_iter(items.as_array().unwrap().iter().map(|item| &item["seq"])), [erased + 1]);
    node.get(&of_all).is_problem(410, "expired");
}

/// How many segments searches have asked the filters of.
fn filter_lookups(node: &Node) -> u64 {
    let metrics = String::from_utf8(node.get("/metrics").is(200).body).unwrap();
    let lines = metrics.lines().filter(|line| line.starts_with("scribe_search_filter_lookups_total"));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn a_search_passes_the_segments_whose_events_have_expired() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    for has_kept in [true, false, false, true, false] {
        send(&node, "logs", "needle old");
        if has_kept {
            send(&node, "audit", "needle kept");
        }
        seal(&node);
    }
    expire(&node, "logs");
    assert!(exits_with(&run(&node, "streams"), 0).contains("all expired"));
    assert!(exits_with(&run(&node, "search --stream logs needle"), 1).contains("have expired"));
    send(&node, "logs", "needle new");

    for (query, found, lookups) in
        [("--stream logs needle", 1, 0), (r#"{stream=~"lo.*"}|="needle""#, 1, 0), ("needle", 3, 2)]
    {
        for order in ["", " --newest-first"] {
            let before = filter_lookups(&node);
            let said = exits_with(&run(&node, &format!("search --values {query}{order}")), 0);
            assert_eq!(said.lines().count(), found, "{query}{order}: {said}");
            // One more for the new event, should it be sealed by now.
            assert!(filter_lookups(&node) - before <= lookups + 1, "{query}{order}");
        }
    }
    let said = exits_with(&run(&node, "watch --from 0 --stream logs --limit 1"), 1);
    let from = said.split("--from ").nth(1).and_then(|rest| rest.split('.').next()).unwrap();
    let said = exits_with(&run(&node, &format!("watch --from {from} --stream logs --limit 1")), 0);
    assert!(said.contains("needle new"), "{said}");
}

#[test]
fn a_watch_and_a_history_go_on_behind_erased_values_by_either_protocol() {
    let home = tempfile::tempdir().unwrap();
    let node = start_without_notice(home.path());
    let seqs =
        ["oldest", "secret", "middle", "secret", "secret", "newest"].map(|value| node.put("key", value));
    node.post("/api/v1/erasures", &json!({ "seqs": [seqs[1], seqs[3], seqs[4]], "reason": "test" })).is(202);
    wait_until_done(&node);
    for protocol in ["http", "grpc"] {
        for command in ["history key", "watch --from 0 --limit 3", "watch --from 0 --limit 3 --prefix k"] {
            let said = exits_with(&run(&node, &format!("--protocol {protocol} {command}")), 0);
            let counts = ["oldest", "middle", "newest", "was erased"].map(|part| said.matches(part).count());
            assert_eq!(counts, [1, 1, 1, 3], "{protocol} {command}: {said}");
        }
    }
}

/// Starts `scribe verify`, and returns once it has listed the segments: it then reads its checkpoint from a pipe.
fn begin_verifying(home: &Path, pipe: &str, what: &str) -> (std::process::Child, File) {
    let path = home.join(pipe);
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    let arguments = format!("--format json verify {what} --checkpoint {pipe} --accept-removals 999");
    let mut command = scribe();
    command.current_dir(home).args(arguments.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    let opening = thread::spawn(move || File::options().write(true).open(path).unwrap());
    wait_until("the verifier opens its checkpoint", || opening.is_finished());
    (child, opening.join().unwrap())
}

fn archive_all(node: &Node) {
    let sealed = Some(seal(node));
    wait_until("all is archived", || {
        node.status().and_then(|status| status["records"]["archived"].as_u64()) >= sealed
    });
}

#[test]
fn a_verification_goes_on_when_a_removal_overtakes_it() {
    let temporary = tempfile::tempdir().unwrap();
    let (home, archive) = (temporary.path(), temporary.path().join("archive"));
    let settings = [
        ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap()),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_DIGEST_SECS", "1"),
    ];
    let node = start(home, &settings);
    send(&node, "logs", "one\ntwo");
    let secret = send(&node, "audit", "secret\nkept");
    wait_until("a segment names the signer", || {
        node.put("key", "value");
        exits_with(&run(&node, "backup --to backup"), 0);
        home.join("backup/checkpoint").exists()
    });
    archive_all(&node);
    let verifiers = [("of-archive", "--archive archive"), ("of-directory", "node1")];
    let verifiers = verifiers.map(|(pipe, what)| begin_verifying(home, pipe, what));

    erase(&node, secret).is(202);
    expire(&node, "logs");
    archive_all(&node);
    node.stop();
    for (verifier, mut pipe) in verifiers {
        pipe.write_all(&fs::read(home.join("backup/checkpoint")).unwrap()).unwrap();
        drop(pipe);
        let output = verifier.wait_with_output().unwrap();
        exits_with(&output, 0);
        let verdict: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!([&verdict["expired_records"], &verdict["erased_records"]], [2, 1], "{verdict}");
    }
}
