//! A real node's digests against a plain model, and its proofs of ranges whose edges lie anywhere.

use std::{fs, path::Path};

use scribe_ledger::{
    proof::{
        leaf::Leaf,
        stream::{Digest, Pages, StreamLink, link_hash, root_of},
    },
    types::{Op, Seq},
};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    unpacked::unpack_of,
    wait::{wait_for, wait_until},
};

fn send(node: &Node, stream: &str, events: usize) {
    // Some events are too large for a block of events.
    let event = |n: usize| format!("{stream} {n} {}\n", "x".repeat(if n == 7 { 17_000 } else { 9 }));
    node.call(
        "POST",
        &format!("/api/v1/events/{stream}"),
        &[],
        (0..events).map(event).collect::<String>().as_bytes(),
    )
    .is(200);
}

fn seal(node: &Node) {
    node.post("/api/v1/seal", &json!({})).is(200);
}

fn ask(node: &Node, stream: &str) -> Digest {
    let answer = wait_for("the limit of one digest a second admits one", || {
        Some(node.call("POST", &format!("/api/v1/proofs/streams/{stream}"), &[], b""))
            .filter(|answer| answer.status != 429)
    });
    serde_json::from_value(answer.is(200).json()["digest"].take()).unwrap()
}

fn records(node: &Node, query: &str) -> Vec<Value> {
    node.get(&format!("/api/v1/records?from=0&limit=10000&{query}")).is(200).json()["records"]
        .as_array()
        .unwrap()
        .clone()
}

/// All digests in the ledger.
fn digests(node: &Node) -> Vec<Digest> {
    let value = |record: &Value| Digest::decode(record["value"].as_str().unwrap().as_bytes()).unwrap();
    records(node, "prefix=%00scribe%00digest/").iter().map(value).collect()
}

/// The link that a digest has to have, from the events and the ends of segments.
fn model(node: &Node, digest: &Digest) -> Option<StreamLink> {
    let ends = node.get("/api/v1/segments").is(200).json();
    let ends: Vec<u64> =
        ends.as_array().unwrap().iter().map(|row| row["end_seq"].as_u64().unwrap()).collect();
    let leaves =
        records(node, &format!("stream={}&to={}", digest.stream, digest.size)).into_iter().map(|event| {
            let [key, value] = ["key", "value"].map(|field| event[field].as_str().unwrap().as_bytes());
            Leaf::of(
                Op::Put,
                Seq(event["seq"].as_u64().unwrap()),
                event["timestamp_ms"].as_u64().unwrap(),
                key,
                value,
            )
        });
    let leaves: Vec<Leaf> = leaves.filter(|leaf| leaf.seq.0 >= digest.start).collect();
    let segment = |leaf: &Leaf| ends.partition_point(|end| *end <= leaf.seq.0);
    leaves.chunk_by(|a, b| segment(a) == segment(b)).fold(None, |before: Option<StreamLink>, piece| {
        let (mut pages, last) = (Pages::default(), piece.last().unwrap());
        piece.iter().for_each(|leaf| pages.push(b"", &leaf.hash()));
        let count = before.map_or(0, |link| link.count) + piece.len() as u64;
        Some(StreamLink::new(
            count,
            last.seq.0,
            last.timestamp_ms,
            root_of(&pages.finish()),
            link_hash(before.as_ref()),
        ))
    })
}

/// Exports and verifies the positions of a stream, and gives the verdict.
#[track_caller]
fn verdict(node: &Node, home: &Path, stream: &str, since: u64, until: u64) -> Value {
    let dir = home.join("evidence");
    let mut export = programs::scribe();
    export
        .args(["--server", &node.url(), "export", "--digests", "--replace", "--stream", stream, "--evidence"])
        .arg(&dir);
    exits_with(
        &export.args(["--since", &since.to_string(), "--until", &until.to_string()]).output().unwrap(),
        0,
    );
    let key = node.get("/api/v1/keys").is(200).json()["keys"][0].as_str().unwrap().to_owned();
    let verified =
        programs::scribe().args(["--format", "json", "verify", "--key", &key]).arg(&dir).output().unwrap();
    exits_with(&verified, 0);
    serde_json::from_slice(&verified.stdout).unwrap()
}

#[test]
fn ranges_follow_each_other_wherever_their_edges_and_events_are() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.start_ready();
    node.get("/api/v1/proofs/streams/audit").is_problem(404, "not-found");
    // Pieces of several pages, of one and of none; digests cut the first segment and the open one.
    for (audit, is_asked, is_sealed) in [
        (300, true, false),
        (300, false, true),
        (10, false, true),
        (0, false, true),
        (256, true, false),
        (40, true, false),
    ] {
        send(&node, "other", 50);
        if audit > 0 {
            send(&node, "audit", audit);
        }
        is_asked.then(|| ask(&node, "audit"));
        is_sealed.then(|| seal(&node));
    }
    assert_eq!(ask(&node, "unknown").link, None);
    node.call("POST", "/api/v1/proofs/streams/audit", &[], b"").is_problem(429, "rate-limited");
    let all = digests(&node);
    assert!(all.len() == 4 && all.iter().all(|digest| digest.link == model(&node, digest)), "{all:?}");
    assert_eq!(
        node.get("/api/v1/kv?start=%00&end=a").is(200).json()["items"],
        json!([]),
        "scans leave them out"
    );

    let check_ranges = |node: &Node| {
        let (mut ends, mut events) = (json!("0".repeat(64)), 0);
        for edges in
            [0, 20, 51, 306, 307, 380, 702, 757, 762, 830, 1_000, 1_118, 1_190, all[2].size].windows(2)
        {
            let verdict = verdict(node, home.path(), "audit", edges[0], edges[1]);
            assert_eq!(verdict["begins"], ends, "{edges:?}");
            (ends, events) = (verdict["ends"].clone(), events + verdict["records"].as_u64().unwrap());
        }
        assert_eq!((ends, events), (json!(link_hash(all[2].link.as_ref())), 906));
    };
    check_ranges(&node);
    seal(&node);
    node.put("newest", "stays");
    seal(&node);
    node.stop();

    let all_leaves = [("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"), ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0")];
    let node = spec.with(&all_leaves).start_ready();
    wait_until("the files have left", || {
        let names = fs::read_dir(node.spec.dir.join("segments")).unwrap().map(|entry| entry.unwrap().path());
        names.filter(|path| path.extension().is_some_and(|extension| extension == "seg")).count() == 1
    });
    check_ranges(&node);
}

#[test]
fn rounds_cover_the_streams_with_new_events() {
    let home = tempfile::tempdir().unwrap();
    let mut node = Spec::new(home.path(), 1).with(&[("LEDGER_DIGEST_SECS", "1")]).start_ready();
    let covers = |node: &Node, stream: &str, count| {
        digests(node)
            .iter()
            .any(|digest| digest.stream == stream && digest.link.is_some_and(|link| link.count == count))
    };
    send(&node, "idle", 20);
    send(&node, "busy", 300);
    wait_until("a round covers both", || covers(&node, "idle", 20) && covers(&node, "busy", 300));
    send(&node, "busy", 300);
    seal(&node);
    node.kill();
    node.restart();
    send(&node, "busy", 5);
    wait_until("a round covers the new events", || covers(&node, "busy", 605));
    let all = digests(&node);
    assert!(all.iter().all(|digest| digest.link == model(&node, digest)), "{all:?}");
    assert_eq!(all.iter().filter(|digest| digest.stream == "idle").count(), 1);
}

#[test]
fn an_upgraded_ledger_has_digests_from_its_start_on() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of("7e6f873", "events", home.path());
    let archive = dir.join("archive");
    let settings = [("LEDGER_KEY_PROOFS", "true"), ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())];
    let node = Spec { dir: dir.join("node1"), ..Spec::new(&dir, 1) }.with(&settings).start_ready();
    let first = wait_for("the feature level is raised", || {
        let answer = node.call("POST", "/api/v1/proofs/streams/billing", &[], b"");
        (answer.status == 200)
            .then(|| serde_json::from_value::<Digest>(answer.json()["digest"].take()).unwrap())
    });
    assert!(first.start > 1_000 && first.link.is_none(), "{first:?}");
    send(&node, "billing", 30);
    let digest = ask(&node, "billing");
    assert!(digest.start == first.start && digest.link == model(&node, &digest));
    node.get("/api/v1/proofs/streams/billing").is_problem(409, "conflict");
    assert_eq!(verdict(&node, home.path(), "billing", digest.start, digest.size)["records"], 30);
}
