//! Cursors on real nodes: a follower never skips, and never stops needlessly, whatever happens to the ledger.

use std::{fs, path::Path, process::Command, thread};

use serde_json::{Value, json};
use support::{
    client::{Answer, Client},
    process::{Node, Spec},
    programs::{exits_with, scribe},
    sse::{Sent, Watcher},
    trio::Trio,
    wait::{restore_archive, wait_until},
};

const ADMIN: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const READER: &str = "rrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrrr";

fn spec(home: &Path, name: &str) -> Spec {
    Spec { dir: home.join(name), ..Spec::new(home, 1) }
}

fn names(name: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{name}-{number}")).collect()
}

/// Appends `names(name, count)`, and gives the position behind them.
fn send(node: &Node, stream: &str, name: &str, count: usize) -> u64 {
    let (path, lines) = (format!("/api/v1/events/{stream}"), names(name, count).join("\n"));
    let written = node.call("POST", &path, &[("X-API-Key", ADMIN)], lines.as_bytes()).is(200).json();
    written["first_seq"].as_u64().unwrap() + count as u64
}

/// Runs `scribe`, and puts a path behind each flag.
fn run(command: &[&str], paths: &[(&str, &Path)]) {
    let mut scribe = scribe();
    scribe.args(command);
    for (flag, path) in paths {
        scribe.arg(flag).arg(path);
    }
    exits_with(&scribe.output().unwrap(), 0);
}

fn back_up(node: &Node, to: &Path) {
    run(&["backup", "--server", &node.url()], &[("--to", to)]);
}

fn restore(from: &Path, spec: &Spec) -> Node {
    run(&["restore"], &[("--from", from), ("--data-dir", &spec.dir)]);
    spec.start_ready()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn values(page: &Value) -> Vec<String> {
    page["records"].as_array().unwrap().iter().map(|record| text(&record["value"])).collect()
}

/// A consumer of the stream `app`, with a key for that stream alone.
#[derive(Clone, Default)]
struct Consumer(Option<String>);

impl Consumer {
    fn ask(&self, node: &Node, more: &str) -> Answer {
        let cursor = self.0.as_ref().map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
        node.call("GET", &format!("/api/v1/consume?stream=app{cursor}{more}"), &[("X-API-Key", READER)], b"")
    }

    #[track_caller]
    fn page(&mut self, node: &Node, more: &str) -> Value {
        let page = self.ask(node, more).is(200).json();
        self.0 = Some(text(&page["cursor"]));
        page
    }

    /// All that is new, in small pages.
    #[track_caller]
    fn drain(&mut self, node: &Node) -> Vec<String> {
        let mut found = Vec::new();
        loop {
            let page = self.page(node, "&limit=7");
            found.extend(values(&page));
            if page["lag"] == 0 {
                return found;
            }
        }
    }

    /// Expects a lost history. Gives `parts_at`, and the consumer that goes on from there.
    #[track_caller]
    fn lost(&self, node: &Node, reason: &str) -> (u64, Self) {
        let problem = self.ask(node, "").is_problem(409, "history-lost");
        assert_eq!(problem["reason"], reason, "{problem}");
        assert!(text(&problem["detail"]).ends_with("use the cursor of this error"), "{problem}");
        (problem["parts_at"].as_u64().unwrap(), Self(Some(text(&problem["cursor"]))))
    }
}

fn read(node: &Node, path: &str, seen: &str) -> Answer {
    node.call("GET", path, &[("Scribe-Seen", seen)], b"")
}

fn seen_of(answer: Answer) -> String {
    answer.is(200).header("scribe-seen").unwrap().to_owned()
}

#[test]
fn a_consumer_with_a_key_for_one_stream_reads_filters_and_waits() {
    let home = tempfile::tempdir().unwrap();
    let keys = format!("ann:admin:{ADMIN},bob:read-only@app/:{READER}");
    let settings = [("SECURITY_AUTH_ENABLED", "true"), ("SECURITY_AUTH_API_KEYS", &keys)];
    let node = spec(home.path(), "node").with(&settings).start_ready();
    let mut consumer = Consumer::default();
    assert_eq!(consumer.page(&node, "")["stream_exists"], false);
    send(&node, "app", "a", 20);
    send(&node, "other", "o", 5);
    assert_eq!(values(&consumer.clone().page(&node, "&query=%7C%3D%22a-7%22")), ["a-7"]);
    let formatted = Consumer::default().page(&node, "&limit=1&query=%7Cline_format%22x%22");
    assert_eq!(values(&formatted), ["a-0"]);
    assert!(formatted["warnings"].to_string().contains("as they are stored: line_format"), "{formatted}");
    for (query, place) in [
        ("%7C%20%29", "at column 3:"),
        ("%20%7C%20%29", "at column 4:"),
        ("%0A%7C%20%29", "at line 2, column 3:"),
    ] {
        let problem = consumer.ask(&node, &format!("&query={query}")).is_problem(400, "malformed");
        assert!(text(&problem["detail"]).contains(place), "{problem}");
    }
    assert_eq!(consumer.drain(&node), names("a", 20));

    let end = send(&node, "other", "o", 5);
    let idle = consumer.page(&node, "&wait_ms=20");
    assert!(values(&idle).is_empty() && idle["next"].as_u64() >= Some(end), "{idle}");
    assert_eq!(idle["stream_exists"], true);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| consumer.page(&node, "&wait_ms=30000&query=%7C%3D%22b-%22"));
        for (stream, name) in [("other", "b"), ("app", "unwanted"), ("app", "b")] {
            send(&node, stream, name, 1);
        }
        assert_eq!(values(&waiting.join().unwrap()), ["b-0"]);
    });

    let cursor = consumer.0.clone().unwrap();
    let ask =
        |key, query: &str| node.call("GET", &format!("/api/v1/consume?{query}"), &[("X-API-Key", key)], b"");
    ask(READER, "stream=other").is_problem(403, "forbidden");
    let of_a_read =
        node.call("GET", "/api/v1/records", &[("X-API-Key", ADMIN), ("Scribe-Seen", "none")], b"");
    for query in [
        format!("stream=other&cursor={cursor}"),
        format!("stream=app&cursor={}", &cursor[1..]),
        format!("stream=app&cursor={}", seen_of(of_a_read)),
        "stream=app&cursor=".to_owned(),
        "stream=app&query=%7Bstream%3D%22other%22%7D".to_owned(),
        "stream=app&query=%7Cnonsense%28".to_owned(),
        "stream=app&wait_ms=30001".to_owned(),
        "limit=1".to_owned(),
    ] {
        ask(ADMIN, &query).is_problem(400, "malformed");
    }

    // A stop ends the wait with an answer. The first request has the connection accepted before that.
    let mut client = Client::connect(node.spec.http);
    client.get("/livez").is(200);
    let head = format!("Host: localhost\r\nX-API-Key: {READER}\r\n\r\n");
    client
        .send(
            format!("GET /api/v1/consume?stream=app&wait_ms=30000&cursor={cursor} HTTP/1.1\r\n{head}")
                .as_bytes(),
        )
        .unwrap();
    node.terminate();
    assert!(values(&client.answer(false).unwrap().is(200).json()).is_empty());
    assert_eq!(node.wait_ended(), Some(0));
}

#[test]
fn a_restore_stops_exactly_the_cursors_that_it_has_lost() {
    let home = tempfile::tempdir().unwrap();
    let (home, backup) = (home.path(), home.path().join("backup"));
    let first = spec(home, "first").start_ready();
    let mut at_zero = Consumer::default();
    assert_eq!(at_zero.page(&first, "")["next"], 0);
    let size = send(&first, "app", "kept", 30);
    let mut within = Consumer::default();
    within.page(&first, "&limit=10");
    let mut at_end = within.clone();
    at_end.drain(&first);
    back_up(&first, &backup);
    send(&first, "app", "lost", 50);
    let mut beyond = Consumer::default();
    beyond.page(&first, "");
    let seen = seen_of(read(&first, "/api/v1/records?stream=app&order=desc&limit=1", "none"));
    // A later page has a lower end, and must not take the cursor back.
    let seen = seen_of(read(&first, "/api/v1/records?stream=app&order=desc&limit=1&to=5", &seen));
    let mut watcher =
        Watcher::start(first.spec.http, "/api/v1/watch?from=29", &[("Scribe-Seen", "none")]).unwrap();
    let Sent::Seen(opening) = watcher.next() else { panic!("a watch begins with its cursor") };
    let [last_kept, first_lost] = [(); 2].map(|()| text(&watcher.event().2["seen"]));

    let (one, other) = (restore(&backup, &spec(home, "one")), restore(&backup, &spec(home, "other")));
    // The new history is shorter than the lost one, and then longer.
    for count in [1, 80] {
        send(&one, "app", "new", count);
        assert_eq!(beyond.lost(&one, "restored").0, size);
        for path in [
            "records?from=80",
            "records?stream=app&format=ndjson",
            "watch?from=80",
            "kv",
            "audit",
            "kv/a/history",
        ] {
            for cursor in [&seen, &first_lost] {
                let problem = read(&one, &format!("/api/v1/{path}"), cursor).is_problem(409, "history-lost");
                assert_eq!(problem["parts_at"], size, "{path}");
                let detail = text(&problem["detail"]);
                assert!(
                    detail.ends_with(&format!("from position {size}")) && !detail.contains("cursor"),
                    "{detail}"
                );
                read(&one, "/api/v1/records", &text(&problem["cursor"])).is(200);
            }
        }
    }
    for cursor in [&opening, &last_kept] {
        assert!(Watcher::start(one.spec.http, "/api/v1/watch?from=30", &[("Scribe-Seen", cursor)]).is_ok());
    }
    let new = [names("new", 1), names("new", 80)].concat();
    let mut onward = beyond.lost(&one, "restored").1;
    assert_eq!(onward.drain(&one), new);
    assert_eq!(at_end.clone().drain(&one), new);

    // Two restores of one backup, and the cluster that they were to replace, run side by side.
    send(&other, "app", "beside", 90);
    send(&first, "app", "stale", 20);
    assert_eq!([&other, &first].map(|node| onward.lost(node, "restored").0), [size; 2]);

    // A second restore keeps all.
    back_up(&one, &home.join("later"));
    let last = restore(&home.join("later"), &spec(home, "last"));
    send(&last, "app", "last", 2);
    assert_eq!(onward.drain(&last), names("last", 2));
    assert_eq!(within.drain(&last), [&names("kept", 30)[10..], &new, &names("last", 2)].concat());
    assert_eq!(at_zero.clone().drain(&last).len(), 30 + 81 + 2);
    assert_eq!(beyond.lost(&last, "restored").0, size);

    let stranger = spec(home, "stranger").start_ready();
    send(&stranger, "app", "strange", 200);
    for consumer in [&at_zero, &beyond, &onward] {
        let (parts_at, mut onward) = consumer.lost(&stranger, "other-ledger");
        assert_eq!((parts_at, onward.drain(&stranger)), (0, names("strange", 200)));
    }
}

#[test]
fn a_volumes_rollback_is_noticed() {
    let home = tempfile::tempdir().unwrap();
    let (mut node, snapshot) = (spec(home.path(), "node").start_ready(), spec(home.path(), "snapshot"));
    let size = send(&node, "app", "kept", 30);
    let mut kept = Consumer::default();
    kept.drain(&node);
    node.stop();
    assert!(Command::new("cp").arg("-a").args([&node.spec.dir, &snapshot.dir]).status().unwrap().success());
    node.restart();
    send(&node, "app", "lost", 50);
    let mut beyond = Consumer::default();
    beyond.page(&node, "");
    node.stop();

    let node = snapshot.start_ready();
    assert_eq!(beyond.lost(&node, "restored").0, size);
    send(&node, "app", "new", 80);
    node.call("POST", "/api/v1/seal", &[], b"").is(200);
    assert_eq!(beyond.lost(&node, "restored").1.drain(&node), names("new", 80));
    assert_eq!(kept.drain(&node), names("new", 80));
}

#[test]
fn a_member_that_lags_raises_no_alarm() {
    let trio = Trio::start(&[]);
    let (leader, behind) = (&trio.nodes[trio.leader()], &trio.nodes[trio.followers()[0]]);
    behind.pause();
    send(leader, "app", "a", 1_000);
    let seen = seen_of(read(leader, "/api/v1/records", "none"));
    let mut client = Client::connect(behind.spec.http);
    let head = format!("Host: localhost\r\nScribe-Seen: {seen}\r\n\r\n");
    client
        .send(format!("GET /api/v1/records?from=1000&consistency=stale HTTP/1.1\r\n{head}").as_bytes())
        .unwrap();
    behind.go_on();
    let answer = client.answer(false).unwrap();
    assert!(matches!(answer.status, 200 | 503), "{answer:?}");
    wait_until("the member knows the cursor", || read(behind, "/api/v1/records", &seen).status == 200);
}

#[test]
fn a_recovery_stops_only_the_cursors_beyond_the_member_that_is_left() {
    let mut trio = Trio::start(&[]);
    let (leader, left) = (trio.leader(), trio.followers()[0]);
    send(&trio.nodes[leader], "app", "kept", 30);
    let mut kept = Consumer::default();
    kept.drain(&trio.nodes[left]);
    let size = trio.wait_same_trees();
    trio.nodes[left].stop();
    send(&trio.nodes[leader], "app", "lost", 5);
    let mut beyond = kept.clone();
    assert_eq!(beyond.drain(&trio.nodes[leader]), names("lost", 5));
    (0..3).filter(|at| *at != left).for_each(|at| trio.nodes[at].kill());

    run(&["recover"], &[("--data-dir", &trio.nodes[left].spec.dir)]);
    let node = trio.nodes[left].spec.start_ready();
    send(&node, "app", "new", 9);
    let (parts_at, onward) = beyond.lost(&node, "restored");
    assert_eq!(parts_at, size);
    for mut consumer in [kept, onward] {
        assert_eq!(consumer.drain(&node), names("new", 9));
    }
}

#[test]
fn only_the_expiry_of_unread_events_stops_a_consumer() {
    let home = tempfile::tempdir().unwrap();
    let settings = [
        ("LEDGER_RETENTION", "true"),
        ("LEDGER_RETENTION_CHECK_SECS", "1"),
        ("LEDGER_RETENTION_NOTICE_SECS", "0"),
        ("LEDGER_DIGEST_SECS", "1"),
    ];
    let mut node = spec(home.path(), "node").with(&settings).start_ready();
    let remove = |node: &mut Node, rules: Value, expired: &str| {
        node.call("POST", "/api/v1/seal", &[], b"").is(200);
        let policy = json!({ "rules": rules, "holds": [], "reason": "test" }).to_string();
        node.call("PUT", "/api/v1/retention", &[("Content-Type", "application/json")], policy.as_bytes())
            .is(200);
        wait_until("the events have left", || {
            let status = node.get("/api/v1/retention").is(200).json();
            status["state"] == "done"
                && status["expired"][expired].as_u64() > Some(0)
                && status["open_erasures"] == json!([])
        });
        let lifted = json!({ "rules": [], "holds": [], "reason": "test" }).to_string();
        node.call("PUT", "/api/v1/retention", &[("Content-Type", "application/json")], lifted.as_bytes())
            .is(200);
        // The node forgets which cursors it has given out.
        node.stop();
        node.restart();
    };
    let mut at_zero = Consumer::default();
    at_zero.page(&node, "");
    let erased = send(&node, "app", "a", 3) - 1;
    let mut on_erased = Consumer::default();
    on_erased.page(&node, "&limit=3");
    send(&node, "other", "o", 5);
    let mut on_expired = on_erased.clone();
    on_expired.drain(&node);
    send(&node, "other", "o", 5);
    send(&node, "app", "b", 2);
    let mut read_all = on_expired.clone();
    read_all.drain(&node);
    send(&node, "other", "o", 5);

    node.post("/api/v1/erasures", &json!({ "seqs": [erased], "reason": "test" })).is(202);
    remove(&mut node, json!([{ "streams": "other", "keep_secs": 1 }]), "other");
    assert_eq!(at_zero.clone().drain(&node), [names("a", 2), names("b", 2)].concat());
    for consumer in [&on_erased, &on_expired] {
        assert_eq!(consumer.clone().drain(&node), names("b", 2));
    }

    remove(&mut node, json!([{ "streams": "app", "keep_secs": 1 }]), "app");
    send(&node, "app", "c", 9);
    let onward = [&at_zero, &on_erased, &on_expired].map(|consumer| consumer.lost(&node, "expired").1);
    for mut consumer in onward.into_iter().chain([read_all, Consumer::default()]) {
        assert_eq!(consumer.drain(&node), names("c", 9));
    }
}

#[test]
fn a_cold_mark_gets_no_verdict_without_the_archive_and_an_idle_consumer_needs_none() {
    let home = tempfile::tempdir().unwrap();
    let (archive, away) = (home.path().join("archive"), home.path().join("away"));
    let settings = [
        ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap()),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_CACHE_DISK_SIZE", "0"),
        ("STORAGE_MAX_CACHE_SIZE", "0"),
    ];
    let mut node = spec(home.path(), "node").with(&settings).start_ready();
    let last_ms =
        |node: &Node| node.get("/api/v1/records?limit=1").json()["records"][0]["timestamp_ms"].as_u64();
    send(&node, "app", "a", 20);
    let first_ms = last_ms(&node);
    // A segment of one millisecond would know the time of each record.
    wait_until("time has passed", || send(&node, "other", "o", 1) > 0 && last_ms(&node) > first_ms);
    let (mut within, mut idle) = (Consumer::default(), Consumer::default());
    within.page(&node, "&limit=10");
    for _ in 0..2 {
        node.call("POST", "/api/v1/seal", &[], b"").is(200);
        send(&node, "other", "o", 1);
    }
    idle.drain(&node);
    wait_until("the segment is cold", || node.get("/api/v1/segments").json()[0]["state"] == "archived");
    node.stop();
    fs::rename(&archive, &away).unwrap();
    node.restart();

    within.ask(&node, "").is_problem(503, "unavailable");
    read(&node, "/api/v1/records?limit=1", within.0.as_ref().unwrap()).is_problem(503, "unavailable");
    send(&node, "app", "b", 2);
    assert_eq!(idle.drain(&node), names("b", 2));
    restore_archive(&away, &archive);
    wait_until("the archive is back", || within.ask(&node, "").status == 200);
    assert_eq!(within.drain(&node), [&names("a", 20)[10..], &names("b", 2)].concat());
}
