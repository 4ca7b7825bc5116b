//! Witnesses cosign what the cluster's leader signs; without them, or against their will, everything else goes on.

use std::{
    fs,
    io::{Read, Write},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use scribe_ledger::proof::{
    cosignature::{Quorum, WitnessKey, WitnessSigner},
    key::VerifierKey,
    note::Note,
    receipt::Receipt,
};
use serde_json::Value;
use support::{
    process::{Node, Spec, free_port},
    trio::specs,
    wait::wait_until,
};
use tokio::time::Instant;

fn scribe(arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(support::programs::path("scribe"));
    let done = command.args(arguments).env_remove("SCRIBE_SERVER").output().unwrap();
    (done.status.code(), String::from_utf8([done.stdout, done.stderr].concat()).unwrap())
}

/// A `scribe witness` process, and where it is reached again after each start.
struct Witness {
    dir: PathBuf,
    port: u16,
    key: String,
    process: Option<Child>,
}

impl Witness {
    fn new(home: &Path, name: &str) -> Self {
        let dir = home.join(name);
        let (code, key) = scribe(&[
            "witness",
            "--dir",
            dir.to_str().unwrap(),
            "--name",
            &format!("example.com/{name}"),
            "--print-key",
        ]);
        assert_eq!(code, Some(0), "{key}");
        Self { dir, port: free_port(), key: key.trim().to_owned(), process: None }
    }

    /// As `ledger.witnesses` takes it.
    fn entry(&self) -> String {
        format!("{} http://127.0.0.1:{}", self.key, self.port)
    }

    /// Starts it for the logs of these nodes.
    fn start(&mut self, nodes: &[&Spec]) {
        self.start_for(nodes.iter().map(|node| format!("http://{}", node.http)));
    }

    fn start_for(&mut self, logs: impl IntoIterator<Item = String>) {
        let mut command = Command::new(support::programs::path("scribe"));
        command.arg("witness").arg("--dir").arg(&self.dir);
        command.args(["--listen", &format!("127.0.0.1:{}", self.port)]);
        for log in logs {
            command.args(["--log", &log]);
        }
        let log = fs::File::create(self.dir.with_extension("log")).unwrap();
        self.process = Some(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    fn said(&self) -> String {
        fs::read_to_string(self.dir.with_extension("log")).unwrap()
    }

    fn kill(&mut self) {
        let mut process = self.process.take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
        eprintln!("witness: {}", self.said());
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        if self.process.is_some() {
            self.kill();
        }
    }
}

/// What the node says of a witness.
fn standing(node: &Node, key: &str) -> Option<Value> {
    let name = key.split('+').next().unwrap();
    let witnesses = node.status()?["witnesses"].as_array()?.clone();
    witnesses.into_iter().find(|witness| witness["name"] == name)
}

#[track_caller]
fn wait_state(node: &Node, key: &str, state: &str) {
    wait_until(&format!("witness {key} is {state} for node {}", node.id()), || {
        standing(node, key).is_some_and(|witness| witness["state"] == state)
    });
}

fn leader(nodes: &[Node]) -> usize {
    let mut found = None;
    wait_until("somebody leads", || {
        found = nodes
            .iter()
            .position(|node| node.look("/is-leader").is_some_and(|answer| answer["is_leader"] == true));
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn witnesses_cosign_through_deaths_of_theirs_and_of_the_leader() {
    let home = tempfile::tempdir().unwrap();
    let mut witnesses = ["a", "b"].map(|name| Witness::new(home.path(), name));
    let entries = witnesses.iter().map(Witness::entry).collect::<Vec<_>>().join(",");
    let specs = specs(home.path(), &[("LEDGER_WITNESSES", &entries)]);
    let mut nodes: Vec<Node> = specs.iter().map(Spec::start).collect();
    nodes.iter().for_each(Node::wait_ready);
    let all: Vec<&Spec> = specs.iter().collect();
    witnesses.iter_mut().for_each(|witness| witness.start(&all));
    let [a, b] = [0, 1].map(|n| witnesses[n].key.clone());
    let state = home.path().join("state.json");
    let verify = |node: &Node, more: &[&str]| {
        let url = format!("http://{}", node.spec.http);
        let visit = ["verify", "--url", &url, "--state", state.to_str().unwrap()];
        scribe(&[&visit[..], more].concat())
    };

    // Any member gives a receipt that both have cosigned, and anybody can check it offline.
    let first = leader(&nodes);
    wait_state(&nodes[first], &a, "ok");
    wait_state(&nodes[first], &b, "ok");
    let follower = &nodes[(first + 1) % 3];
    let answer = follower.call("PUT", "/k", &[("Scribe-Receipt", "witnesses=2")], b"v").is(201).json();
    let receipt: Receipt = answer["receipt"].as_str().unwrap_or_else(|| panic!("{answer}")).parse().unwrap();
    let named = follower.look("/api/v1/keys").unwrap();
    let log: Vec<VerifierKey> =
        named["keys"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().parse().unwrap()).collect();
    assert!(receipt.verify(&log).unwrap().leaf.commits_to(b"k", Some(b"v")));
    let keys: Vec<WitnessKey> = [&a, &b].map(|key| key.parse().unwrap()).to_vec();
    assert_eq!(Quorum::new(keys, None).unwrap().check(&receipt.checkpoint).unwrap().len(), 2);
    let (code, said) = verify(follower, &["--witness", &a, "--witness", &b]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("cosigned by") && said.contains("example.com/a+"), "{said}");

    // One dies. Nobody who writes notices; who wants both is told.
    witnesses[0].kill();
    for n in 0..20 {
        let began = Instant::now();
        nodes[first].put(&format!("k{n}"), "v");
        assert!(began.elapsed() < Duration::from_secs(5), "writes wait for no witness");
    }
    wait_state(&nodes[first], &a, "away");
    let (code, said) = verify(&nodes[first], &["--witness", &a, "--witness", &b, "--quorum", "1"]);
    assert_eq!(code, Some(0), "{said}");
    let (code, said) = verify(&nodes[first], &["--witness", &a, "--witness", &b, "--timeout", "1"]);
    assert_eq!(code, Some(3), "{said}");

    let urls: Vec<String> = specs.iter().map(|spec| format!("http://{}", spec.http)).collect();
    let followed = home.path().join("monitor.json");
    let monitor = |more: &[&str]| {
        let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
        scribe(&[&["monitor", "--state", followed.to_str().unwrap()], &urls[..], more].concat())
    };
    let (code, said) = monitor(&[]);
    assert_eq!(code, Some(0), "{said}");

    // The leader dies, too; the next one finds out how far each witness is.
    nodes[first].kill();
    witnesses[0].start(&all);
    let mut others: Vec<Node> = nodes.into_iter().filter(|node| node.id() != specs[first].id).collect();
    let second = leader(&others);
    others[second].put("later", "v");
    wait_state(&others[second], &a, "ok");
    wait_state(&others[second], &b, "ok");
    let (code, said) = verify(&others[second], &["--witness", &a, "--witness", &b]);
    assert_eq!(code, Some(0), "{said}");
    let (code, said) = monitor(&["--watch", "later", "--quiet"]);
    assert_eq!((code, said.lines().count()), (Some(0), 1), "the monitor goes on at another member: {said}");
    assert!(said.contains("put later"), "{said}");
    others.clear();
}

#[test]
fn every_witness_renews_its_cosignature_of_an_idle_ledger_with_key_proofs() {
    let home = tempfile::tempdir().unwrap();
    let mut witnesses = ["a", "b"].map(|name| Witness::new(home.path(), name));
    let entries = witnesses.iter().map(Witness::entry).collect::<Vec<_>>().join(",");
    let specs = specs(home.path(), &[("LEDGER_WITNESSES", &entries), ("LEDGER_KEY_PROOFS", "true")]);
    let nodes: Vec<Node> = specs.iter().map(Spec::start).collect();
    nodes.iter().for_each(Node::wait_ready);
    witnesses.iter_mut().for_each(|witness| witness.start(&specs.iter().collect::<Vec<_>>()));
    let follower = &nodes[(leader(&nodes) + 1) % 3];
    follower.call("PUT", "/k", &[("Scribe-Receipt", "witnesses=2")], b"v").is(201);
    let times = || -> Vec<u64> {
        let shown = follower.look("/api/v1/checkpoints/cosigned").unwrap();
        let note = Note::parse(shown["checkpoints"][0].as_str().unwrap().as_bytes()).unwrap();
        let time_of = |witness: &Witness| {
            let key: WitnessKey = witness.key.parse().unwrap();
            note.signatures().iter().find_map(|line| key.time_of(note.text(), line)).unwrap()
        };
        witnesses.iter().map(time_of).collect()
    };
    let first = times();
    wait_until("both have cosigned again", || times().iter().zip(&first).all(|(now, first)| now > first));
}

/// Two servers have the same past and the same key, and tell two audiences different things.
#[test]
fn a_second_history_gets_no_cosignature() {
    let home = tempfile::tempdir().unwrap();
    let mut witness = Witness::new(home.path(), "w");
    let entry = witness.entry();
    let one = Spec::new(home.path(), 1).with(&[("LEDGER_WITNESSES", &entry)]);
    let node = one.start_ready();
    node.put("shared", "past");
    node.stop();
    let other = Spec { dir: home.path().join("other"), ..Spec::new(home.path(), 1) }
        .with(&[("LEDGER_WITNESSES", &entry)]);
    let copied = Command::new("cp").arg("-r").args([&one.dir, &other.dir]).status().unwrap();
    assert!(copied.success());
    witness.start(&[&one, &other]);

    let verify = |spec: &Spec| {
        let (url, state) =
            (format!("http://{}", spec.http), home.path().join(format!("{}.json", spec.http.port())));
        let visit = ["verify", "--url", &url, "--state", state.to_str().unwrap(), "--timeout", "2"];
        scribe(&[&visit[..], &["--witness", &witness.key]].concat())
    };
    let one = one.start_ready();
    one.put("balance", "100");
    wait_state(&one, &witness.key, "ok");
    let (code, said) = verify(&one.spec);
    assert_eq!(code, Some(0), "{said}");

    let other = other.start_ready();
    other.put("balance", "0");
    wait_state(&other, &witness.key, "disputed");
    other.wait_says("the witness has seen another history");
    let (code, said) = verify(&other.spec);
    assert_eq!(code, Some(3), "{said}");
    let metrics = String::from_utf8(other.get("/metrics/prometheus").is(200).body).unwrap();
    assert!(metrics.contains("scribe_witnesses_disputed{witness=\"example.com/w\"} 1"), "{metrics}");
    let kept = fs::read_dir(witness.dir.join("logs")).unwrap().map(|entry| entry.unwrap().path());
    let evidence = kept.into_iter().find(|path| path.extension().is_some_and(|kind| kind == "two-histories"));
    let evidence = fs::read_to_string(evidence.expect("both checkpoints are kept")).unwrap();
    assert_eq!(evidence.matches("\n\n— ").count(), 2, "{evidence}");

    one.put("balance", "101");
    let (code, said) = verify(&one.spec);
    assert_eq!(code, Some(0), "the first history goes on: {said}");
}

#[test]
fn another_ledger_at_the_same_url_needs_the_operator() {
    let home = tempfile::tempdir().unwrap();
    let mut witness = Witness::new(home.path(), "w");
    let http = Spec::new(home.path(), 1).http;
    for (dir, origin, pin, says, state) in [
        ("first", "a", "", "trusting a verifier key", "ok"),
        ("same-origin", "a", "", "none of that log's keys", "refused"),
        ("fresh", "b", "", "not proven to continue a", "refused"),
        ("fresh", "b", "b=", "trusting a verifier key", "ok"),
    ] {
        witness.start_for([format!("{pin}http://{http}")]);
        let spec = Spec { dir: home.path().join(dir), http, ..Spec::new(home.path(), 1) };
        let node =
            spec.with(&[("LEDGER_WITNESSES", &witness.entry()), ("LEDGER_ORIGIN", origin)]).start_ready();
        node.put("k", dir);
        wait_until(says, || witness.said().contains(says));
        wait_state(&node, &witness.key, state);
        node.stop();
        witness.kill();
    }
}

/// Answers every request with this, or never.
fn impostor(answer: Option<&'static str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        let mut kept = Vec::new();
        for mut stream in listener.incoming().map_while(Result::ok) {
            let Some(answer) = answer else {
                kept.push(stream);
                continue;
            };
            let mut request = [0; 4_096];
            let _ = stream.read(&mut request);
            let _ = write!(stream, "HTTP/1.1 {answer}");
        }
    });
    let seed = std::array::from_fn(|n| addr.port().to_be_bytes()[n % 2]);
    let key = WitnessSigner::from_seed(&format!("w{}", addr.port()), &seed).unwrap();
    format!("{} http://{addr}", key.key())
}

#[test]
fn slow_lying_and_full_witnesses_hold_up_nothing() {
    let home = tempfile::tempdir().unwrap();
    let silent = impostor(None);
    let entries = [
        ("wrong", impostor(Some("200 OK\r\nContent-Length: 11\r\nConnection: close\r\n\r\n— w AAAA\n"))),
        ("away", impostor(Some("507 Full\r\nContent-Length: 5\r\nConnection: close\r\n\r\nfull\n"))),
        ("refused", impostor(Some("404 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"))),
    ];
    let all = entries.iter().map(|(_, entry)| entry.as_str()).chain([&*silent]).collect::<Vec<_>>().join(",");
    let node = Spec::new(home.path(), 1).with(&[("LEDGER_WITNESSES", &all)]).start_ready();
    let began = Instant::now();
    for n in 0..50 {
        let size = node.put("k", "v") + 1;
        assert_eq!(size, n + 1);
        let note = String::from_utf8(node.get("/checkpoint").is(200).body).unwrap();
        assert!(note.contains(&format!("\n{size}\n")), "{note}");
    }
    assert!(began.elapsed() < Duration::from_secs(20), "{:?}", began.elapsed());
    for (state, entry) in &entries {
        wait_state(&node, entry, state);
        assert!(standing(&node, entry).unwrap()["error"].is_string());
    }
    let silent = standing(&node, &silent).unwrap();
    assert!(silent["state"] == "waiting" || silent["state"] == "away", "{silent}");
    assert_eq!(node.look("/api/v1/checkpoints/cosigned").unwrap()["checkpoints"], Value::Array(Vec::new()));
    node.stop();
}

#[test]
fn a_witness_that_stopped_among_events_that_are_cold_by_now_cosigns_again() {
    let home = tempfile::tempdir().unwrap();
    let mut witness = Witness::new(home.path(), "a");
    let spec = Spec::new(home.path(), 1).with(&[
        ("LEDGER_WITNESSES", &witness.entry()),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
    ]);
    let (node, witness_key) = (spec.start_ready(), witness.key.clone());
    let send = |events| drop(node.call("POST", "/api/v1/events/s", &[], &b"event\n".repeat(events)).is(200));
    let has_cosigned =
        |size: u64| standing(&node, &witness_key).is_some_and(|witness| witness["cosigned"] == size);
    witness.start(&[&spec]);
    send(5);
    wait_until("five events are cosigned", || has_cosigned(5));
    witness.kill();
    for _ in 0..2 {
        send(300);
        node.call("POST", "/api/v1/seal", &[], b"").is(200);
    }
    wait_until("those are cold", || node.get("/api/v1/segments").json()[0]["state"] == "archived");
    witness.start(&[&spec]);
    wait_until("all are cosigned", || has_cosigned(605));
}

#[test]
fn a_retired_key_needs_a_witness_and_is_not_remembered() {
    let home = tempfile::tempdir().unwrap();
    let mut witness = Witness::new(home.path(), "a");
    let node = Spec::new(home.path(), 1).with(&[("LEDGER_WITNESSES", &witness.entry())]).start_ready();
    witness.start(&[&node.spec]);
    node.put("balance", "100");
    wait_state(&node, &witness.key, "ok");
    let mut listed = node.look("/api/v1/keys").unwrap();
    listed["retired"] = listed["keys"].clone();
    let keys = home.path().join("keys.json");
    fs::write(&keys, listed.to_string()).unwrap();
    let (url, keys) = (node.url(), keys.to_str().unwrap());
    for verifier in ["verify", "monitor"] {
        let state = home.path().join(verifier);
        for (flags, expected, says) in [
            (&["--keys", keys, "--timeout", "2"][..], 3, "retired"),
            (&["--keys", keys, "--witness", &witness.key], 0, ""),
            (&["--timeout", "2"], 3, "the unknown key"),
        ] {
            let visit = [verifier, "--server", &url, "--state", state.to_str().unwrap()];
            let (code, said) = scribe(&[&visit[..], flags].concat());
            assert!(code == Some(expected) && said.contains(says), "{verifier} {flags:?}: {said}");
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the pause sets the rate of writes")]
fn a_leader_with_an_unknown_key_is_verified_during_writes() {
    let home = tempfile::tempdir().unwrap();
    let mut witness = Witness::new(home.path(), "a");
    let specs = specs(home.path(), &[("LEDGER_WITNESSES", &witness.entry()), ("LEDGER_KEY_PROOFS", "true")]);
    let nodes: Vec<Node> = specs.iter().map(Spec::start).collect();
    nodes.iter().for_each(Node::wait_ready);
    let node = &nodes[leader(&nodes)];
    let listed = || scribe_ledger::verify::keys(node.look("/api/v1/keys").unwrap()).unwrap();
    wait_until("all keys are listed", || listed().len() == 3);
    witness.start(&[&node.spec]);
    node.put("balance", "100");
    wait_state(node, &witness.key, "ok");
    let own = Note::parse(&node.get("/checkpoint").body).unwrap().signatures()[0].key_id();
    let (url, known) = (node.url(), listed().iter().find(|key| key.id() != own).unwrap().to_string());
    for verifier in [&["verify"][..], &["monitor"], &["get", "balance", "--prove"]] {
        let state = home.path().join(verifier[0]);
        let flags = ["--server", &url, "--key", &known, "--state", state.to_str().unwrap()];
        for more in [&[][..], &["--witness", &witness.key]] {
            let (code, said) = thread::scope(|scope| {
                let run = scope.spawn(|| scribe(&[verifier, &flags, more].concat()));
                while !run.is_finished() {
                    node.put("other", "value");
                    // Members cosign ten checkpoints a second, so most of these get no second signature.
                    thread::sleep(Duration::from_millis(40));
                }
                run.join().unwrap()
            });
            assert_eq!(code, Some(0), "{verifier:?} {more:?}: {said}");
        }
    }
}
