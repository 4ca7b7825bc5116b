//! Members that compress differently are one ledger: they repair each other, fill one archive, and are backed up alike.

use std::{fs, path::Path};

use serde_json::Value;
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    trio::{Trio, specs},
    wait::{wait_for, wait_until},
};

const EVENTS: usize = 3_000;

fn event(n: usize) -> String {
    format!(
        r#"{{"user":"u{}","action":"login","request":{n},"agent":"Mozilla/5.0 (X11; Linux x86_64)"}}"#,
        n % 17
    )
}

fn first_segment(node: &Node) -> Value {
    node.get("/api/v1/segments").is(200).json()[0].clone()
}

fn has_all_events(node: &Node) {
    for n in (0..EVENTS).step_by(97) {
        assert_eq!(node.get(&format!("/log/{n:016x}")).is(200).body, event(n).as_bytes());
    }
}

fn run(arguments: &[&str], path: &Path) -> String {
    exits_with(&scribe().args(arguments).arg(path).output().unwrap(), 0)
}

fn size(path: &Path) -> u64 {
    path.metadata().unwrap().len()
}

#[test]
fn members_that_compress_differently_repair_archive_and_restore_one_ledger() {
    let home = tempfile::tempdir().unwrap();
    let (archive, copy) = (home.path().join("archive"), home.path().join("copy"));
    let shared = [
        ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap()),
        ("STORAGE_TIERING_AUDIT_INTERVAL_SECS", "1"),
        ("STORAGE_MAX_CACHE_SIZE", "1MiB"),
    ];
    let specs = specs(home.path(), &shared).into_iter().zip(["off", "fast", "best"]);
    let nodes = specs.map(|(spec, how)| spec.with(&[("STORAGE_COMPRESSION", how)]).start()).collect();
    let mut trio = Trio { nodes, home };
    trio.nodes.iter().for_each(Node::wait_ready);
    let body: String = (0..EVENTS).map(|n| event(n) + "\n").collect();
    trio.nodes[0].call("POST", "/api/v1/events/log", &[], body.as_bytes()).is(200);
    run(&["--server", &trio.nodes[1].url(), "backup", "--to"], &copy);
    wait_until("all know it archived", || {
        trio.nodes.iter().all(|node| first_segment(node)["state"] == "both")
    });

    let rows: Vec<Value> = trio.nodes.iter().map(first_segment).collect();
    let [off, fast, best] = [0, 1, 2].map(|at| rows[at]["local_bytes"].as_u64().unwrap());
    assert!(best < fast && fast < off / 2 && rows[0]["bytes"] == off, "{rows:?}");
    let served: Vec<_> =
        trio.nodes.iter().map(|node| node.get("/api/v1/segments/0/file").is(200).body).collect();
    assert!(served.iter().all(|file| *file == served[0]) && served[0].len() as u64 == off);
    let name = format!("segment-{:020}.seg", 0);
    assert_eq!(size(&copy.join(&name)), fast);

    // Whoever leads packs the lost object as another member did.
    let object = wait_for("the object's name", || {
        first_segment(&trio.nodes[trio.leader()])["object"].as_str().map(|name| archive.join(name))
    });
    let packed = fs::read(&object).unwrap();
    assert!(packed.len() as u64 <= fast && fast < 32 * EVENTS as u64, "no copy has leaf hashes");
    let next = if trio.leader() == 2 { 1 } else { 3 };
    run(&["--server", &trio.nodes[0].url(), "member", "transfer"], Path::new(&next.to_string()));
    fs::remove_file(&object).unwrap();
    wait_until("the object is put back", || fs::read(&object).is_ok_and(|again| again == packed));

    // A flipped byte is named, and repaired from a member whose file has another size.
    let rotten = &mut trio.nodes[1];
    rotten.stop();
    let path = rotten.spec.dir.join("segments").join(&name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[200] ^= 1;
    fs::write(&path, bytes).unwrap();
    let said = exits_with(&scribe().arg("verify").arg(&rotten.spec.dir).output().unwrap(), 1);
    assert!(said.contains(&name) && said.contains("offset 64"), "{said}");
    rotten.restart();
    rotten.wait_ready();
    has_all_events(rotten);
    assert!([off, best].contains(&size(&path)));

    run(&["verify", "--archive"], &archive);
    for (from, to) in [(&archive, "from-archive"), (&copy, "from-copy")] {
        let dir = trio.home.path().join(to);
        run(&["restore", "--from", from.to_str().unwrap(), "--data-dir"], &dir);
        assert!(size(&dir.join("segments").join(&name)) <= fast);
        has_all_events(&Spec::alone(&dir).start_ready());
    }
}
