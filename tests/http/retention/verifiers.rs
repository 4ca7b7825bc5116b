//! `scribe monitor` and `scribe verify --url` on a ledger with removed records, and behind a relay that uses retention as an excuse.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use serde_json::{Value, json};
use support::{
    client::Answer,
    process::{Node, Spec, call},
    programs::{exits_with, scribe},
};

use super::{erase, put_policy, rule, send, start_without_notice, wait_until_done};

/// Passes each GET on to a node, and lets `lie` change the answer. It serves until it is dropped.
struct Relay {
    addr: SocketAddr,
    paths: Arc<Mutex<Vec<String>>>,
    ends: Arc<AtomicBool>,
}

impl Relay {
    fn start(node: &Node, lie: impl Fn(&str, &mut Answer) + Send + 'static) -> Self {
        let (listener, node) = (TcpListener::bind("127.0.0.1:0").unwrap(), node.spec.http);
        let relay =
            Self { addr: listener.local_addr().unwrap(), paths: Arc::default(), ends: Arc::default() };
        let (paths, ends) = (relay.paths.clone(), relay.ends.clone());
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take_while(|_| !ends.load(Ordering::Acquire)) {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
                let Ok(mut answer) = call(node, Duration::from_secs(60), "GET", path, &[], b"") else {
                    continue;
                };
                paths.lock().unwrap().push(path.to_owned());
                lie(path, &mut answer);
                let own = answer.headers.iter().filter(|(name, _)| name.starts_with("scribe-"));
                let own = Vec::from_iter(own.map(|(name, value)| format!("{name}: {value}\r\n"))).concat();
                let (status, length) = (answer.status, answer.body.len());
                let head = format!(
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n{own}\r\n"
                );
                // A client that goes away is no concern of the relay's.
                let _ = stream.write_all(&[head.as_bytes(), &answer.body].concat());
            }
        });
        relay
    }

    fn url(&self) -> String {
        format!("http://{}", self.addr)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Release);
        let _ = TcpStream::connect(self.addr);
    }
}

fn refuse(answer: &mut Answer, status: u16, slug: &str) {
    let problem = json!({ "type": slug, "status": status, "detail": "so the relay says" });
    (answer.status, answer.body) = (status, problem.to_string().into_bytes());
}

/// Applies `change` to the line of record `seq` in a range; it is left out if that gives none.
fn change_line(answer: &mut Answer, seq: u64, change: impl Fn(&str) -> Option<String>) {
    let text = String::from_utf8(answer.body.clone()).unwrap();
    let own = format!("{{\"seq\":{seq},");
    let lines = text
        .lines()
        .filter_map(|line| if line.starts_with(&own) { change(line) } else { Some(line.to_owned()) });
    answer.body = Vec::from_iter(lines.map(|line| line + "\n")).concat().into_bytes();
}

/// A relay that passes the record at `seq` off as an expired event, in every answer.
fn hiding(node: &Node, seq: u64) -> Relay {
    let proof = node.get(&format!("/api/v1/proofs/inclusion/{seq}")).is(200).json();
    Relay::start(node, move |path, answer| {
        let (route, tile) = (path.split('?').next().unwrap(), format!("/{:03}", seq / 256));
        if route.ends_with(&format!("/{seq}")) || (route.starts_with("/tile/") && route.contains(&tile)) {
            refuse(answer, 403, "expired");
        } else if route == "/api/v1/records" {
            change_line(answer, seq, |_| None);
        } else if route == "/api/v1/proofs/leaves" {
            let gap = json!({ "level": 0, "root": proof["leaf_hash"] }).to_string();
            let text = String::from_utf8_lossy(&answer.body).replace(&proof["leaf"].to_string(), &gap);
            answer.body = text.into_bytes();
        }
    })
}

#[track_caller]
fn ask(home: &Path, url: &str, arguments: &str, code: i32) -> String {
    let mut command = scribe();
    command.current_dir(home).args(["--server", url]).args(arguments.split(' '));
    exits_with(&command.output().unwrap(), code)
}

/// The last line of JSON on standard output: the verdict.
fn verdict(said: &str) -> Value {
    let mut documents = said.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    documents.rfind(|document| document.get("verified").is_some()).unwrap()
}

fn hits(said: &str) -> Vec<u64> {
    said.lines()
        .filter_map(|line| line.strip_prefix("record ")?.split_once(": put door")?.0.parse().ok())
        .collect()
}

fn lines(count: usize) -> String {
    "event\n".repeat(count)
}

/// Lets all events of `logs*` so far expire; the policy's position.
fn expire(node: &Node) -> u64 {
    node.post("/api/v1/seal", &json!({})).is(200);
    let policy = put_policy(node, json!([rule("logs*", 1)]), json!([]), &[]).is(200).json();
    wait_until_done(node);
    policy["seq"].as_u64().unwrap()
}

#[test]
fn a_monitor_stays_at_a_tile_that_is_refused_without_retention() {
    let home = tempfile::tempdir().unwrap();
    let (node, home) = (Spec::new(home.path(), 1).start_ready(), home.path());
    send(&node, "logs", &lines(300));
    let door = node.put("door", "open");
    send(&node, "logs", &lines(300));
    let (liar, monitor) = (hiding(&node, door), "monitor --state m.json --watch door --accept-removals 9999");
    for _ in 0..2 {
        let said = ask(home, &liar.url(), monitor, 3);
        assert!(
            said.contains(&format!("no retention record allows an event at position {door} to expire")),
            "{said}"
        );
    }
    ask(home, &liar.url(), "verify --state v.json --all --accept-removals 9999", 3);
    assert_eq!(hits(&ask(home, &node.url(), monitor, 0)), [door]);
}

#[test]
fn a_write_among_expired_events_is_found_and_cannot_be_hidden() {
    let home = tempfile::tempdir().unwrap();
    let (node, home) = (start_without_notice(home.path()), home.path());
    let mut doors = Vec::new();
    for count in [5, 20_000, 3] {
        send(&node, "logs-a", &lines(count));
        doors.push(node.put("door", "open"));
        send(&node, "logs-b", &format!("{}\n{}", "large".repeat(20_000), lines(2)));
        send(&node, "audit", "kept");
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    let (policy, expired) = (expire(&node), 20_017);
    let monitor = |state: &str| format!("monitor --state {state} --watch door --accept-removals {policy}");
    let all = format!("verify --state v.json --all --accept-removals {policy}");

    let liar = hiding(&node, doors[1]);
    for arguments in [monitor("m.json"), monitor("m.json"), all.clone()] {
        let said = ask(home, &liar.url(), &arguments, 3);
        assert!(said.contains(&format!("digests account for {expired} expired events")), "{said}");
    }
    let honest = Relay::start(&node, |_, _| ());
    let said = ask(home, &honest.url(), &monitor("m.json"), 0);
    assert_eq!(hits(&said), doors);
    assert!(
        said.contains(&format!("except {expired} expired"))
            && said.contains("keeps logs* for 1 second")
            && said.contains("digests are correct"),
        "{said}"
    );
    assert!(honest.paths.lock().unwrap().len() < 400, "not a request for each event");
    let said = ask(home, &node.url(), &all, 0);
    assert!(
        said.contains(&format!("except {expired} expired"))
            && !said.contains("taken on trust")
            && said
                .lines()
                .filter(|line| line.starts_with("  that ") && !line.contains("first visit"))
                .count()
                == 1
            && said.contains("digests are correct"),
        "{said}"
    );
    ask(home, &node.url(), "verify --state v.json --all --accept-removals 0", 3);

    // A policy that is not accepted is reported once, because its events are accounted for.
    let unaccepted = "monitor --state n.json --watch door --accept-removals 0";
    let said = ask(home, &node.url(), unaccepted, 3);
    assert!(hits(&said) == doors && said.contains(&format!("pass --accept-removals {policy}")), "{said}");
    assert!(hits(&ask(home, &node.url(), unaccepted, 0)).is_empty());

    // The monitor ends within a segment, and comes back after both sides of that have expired.
    send(&node, "logs-a", &lines(3));
    let seen = node.put("door", "seen");
    assert_eq!(hits(&ask(home, &node.url(), &monitor("m.json"), 0)), [seen]);
    send(&node, "logs-a", &lines(7));
    let unseen = node.put("door", "unseen");
    send(&node, "logs-a", &lines(2));
    node.post("/api/v1/seal", &json!({})).is(200);
    wait_until_done(&node);
    ask(home, &hiding(&node, unseen).url(), &monitor("m.json"), 3);
    // Had its last entry been later than those events are said to be, it would not pass them.
    let path = home.join("m.json.last");
    let honest = std::fs::read(&path).unwrap();
    let mut later: Value = serde_json::from_slice(&honest).unwrap();
    later[2] = (later[2].as_u64().unwrap() + 86_400_000).into();
    std::fs::write(&path, later.to_string()).unwrap();
    let said = ask(home, &node.url(), &monitor("m.json"), 3);
    assert!(said.contains("timestamps out of order: the expired event"), "{said}");
    std::fs::write(&path, honest).unwrap();
    let said = ask(home, &node.url(), &monitor("m.json"), 0);
    assert!(hits(&said) == [unseen] && said.contains("except 9 expired"), "{said}");
}

#[test]
fn expired_samples_are_counted_by_digests_or_named_as_taken_on_trust() {
    let home = tempfile::tempdir().unwrap();
    let (node, home) = (start_without_notice(home.path()), home.path());
    // More streams than one page holds.
    for number in 0..70 {
        send(&node, &format!("logs-{number}"), "one");
    }
    let door = node.put("door", "open");
    let policy = expire(&node);
    let verify = |accepted: u64| {
        format!("verify --state v.json --samples 999 --format json --accept-removals {accepted}")
    };
    let open = verdict(&ask(home, &node.url(), &verify(0), 3));
    assert_eq!((&open["verified"], &open["removals"][0]["seq"]), (&Value::Null, &policy.into()), "{open}");
    let checked = verdict(&ask(home, &node.url(), &verify(policy), 0));
    assert!(
        checked["expired_records"] == 70 && !checked["unchecked"].to_string().contains("samples"),
        "{checked}"
    );
    ask(home, &hiding(&node, door).url(), &verify(policy), 3);

    let without_proofs = Relay::start(&node, |path, answer| {
        if path.starts_with("/api/v1/proofs/expired") || path.starts_with("/api/v1/proofs/leaves") {
            refuse(answer, 404, "no-such-route");
        }
    });
    let said = ask(home, &without_proofs.url(), &verify(policy).replace(" --format json", ""), 0);
    assert!(said.lines().next().unwrap().ends_with("70 of them taken on trust"), "{said}");
    // The key has only the grant `proofs`.
    let closed = Relay::start(&node, |path, answer| {
        if path.starts_with("/api/v1/kv/") {
            refuse(answer, 403, "forbidden");
        }
    });
    let monitor = format!("monitor --state m.json --accept-removals {policy}");
    assert!(ask(home, &without_proofs.url(), &monitor, 3).contains("the proof is unavailable"));
    assert!(ask(home, &closed.url(), &monitor, 3).contains("the grant read-only"));
    ask(home, &closed.url(), "monitor --state now.json --from-now", 0);
    let later = node.put("door", "shut");
    assert_eq!(hits(&ask(home, &closed.url(), "monitor --state now.json --watch door", 0)), [later]);

    // Retention records count only under the checkpoint.
    let forger = Relay::start(&node, move |path, answer| {
        if path.ends_with(&format!("history?before={}&limit=1", policy + 1)) {
            let mut page = answer.json();
            page["versions"][0]["timestamp_ms"] = u64::MAX.into();
            answer.body = page.to_string().into_bytes();
        }
    });
    assert!(ask(home, &forger.url(), &monitor, 1).contains("is not in the server's signed tree"));
}

#[test]
fn a_stream_that_expires_after_its_hold_is_excused() {
    let home = tempfile::tempdir().unwrap();
    let (node, home) = (start_without_notice(home.path()), home.path());
    send(&node, "logs-a", &lines(3));
    send(&node, "logs-held", &lines(4));
    node.post("/api/v1/seal", &json!({})).is(200);
    let holds = json!([{ "name": "case", "streams": "logs-held" }]);
    put_policy(&node, json!([rule("logs*", 1)]), holds, &[]).is(200);
    wait_until_done(&node);
    let released = expire(&node);
    for command in
        ["monitor --state m.json", "verify --state v.json --all", "verify --state v.json --samples 999"]
    {
        let said = ask(home, &node.url(), &format!("{command} --accept-removals {released}"), 0);
        assert!(said.contains("except 7 expired"), "{said}");
    }
}

#[test]
fn an_erased_value_needs_a_request_that_names_it() {
    let home = tempfile::tempdir().unwrap();
    let (node, home) = (start_without_notice(home.path()), home.path());
    let secret = send(&node, "audit", "secret\nkept");
    let request = erase(&node, secret).is(202).json()["id"].as_u64().unwrap();
    wait_until_done(&node);
    let withholding = |request: u64| {
        let hash = scribe_ledger::proof::Hash::of(b"kept");
        Relay::start(&node, move |path, answer| {
            if path == format!("/api/v1/records/{}", secret + 1) {
                refuse(answer, 403, "erased");
            } else if path.starts_with("/api/v1/records?") && answer.status == 200 {
                let mark = format!(r#","erased":{{"request":{request},"value_sha256":"{hash}"}}}}"#);
                change_line(answer, secret + 1, |line| {
                    Some(line.strip_suffix('}')?.replace(r#""value":"kept""#, r#""value":null"#) + &mark)
                });
            }
        })
    };
    for how in ["--all", "--samples 999"] {
        let verify = |accepted: u64| format!("verify --state v.json {how} --accept-removals {accepted}");
        assert!(ask(home, &node.url(), &verify(0), 3).contains(&format!("pass --accept-removals {request}")));
        let said = ask(home, &node.url(), &verify(request), 0);
        assert!(
            said.lines().next().unwrap().ends_with("except 1 erased") && !said.contains("  all "),
            "{said}"
        );
        for claimed in [request, 0, u64::MAX] {
            let said = ask(home, &withholding(claimed).url(), &verify(u64::MAX), 3);
            assert!(said.contains("no erasure request covers its removal"), "{how}: {said}");
        }
    }
}
