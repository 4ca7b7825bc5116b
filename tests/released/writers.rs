//! A node of 0.2.0 at feature level 15, and the files that its users kept beside it. `make-writers` has the events.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;
use support::{
    process::{Node, Spec},
    programs::{exits_with, scribe},
    unpacked::unpack_of,
};
use tempfile::TempDir;

use crate::released::{
    V0_2_0,
    names::count,
    stored::text,
    tables::{open, segment_files, start_whole},
};

fn start() -> (TempDir, PathBuf, Node) {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_2_0, "writers", home.path());
    let node = start_whole(&dir, &["otlp"]);
    (home, dir, node)
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap()
}

/// Runs `scribe` as the user who has kept the files.
#[track_caller]
fn run(node: &Node, dir: &Path, arguments: &str, code: i32) -> String {
    let mut command = scribe();
    command.current_dir(dir).env("XDG_CONFIG_HOME", dir.join("config")).args(["--server", &node.url()]);
    exits_with(&command.args(arguments.split(' ')).output().unwrap(), code)
}

fn values(page: &Value) -> Vec<String> {
    page.as_array().unwrap().iter().map(|it| it["value"].as_str().unwrap().to_owned()).collect()
}

fn events(node: &Node, stream: &str) -> Vec<String> {
    values(&node.get(&format!("/api/v1/records?stream={stream}")).is(200).json()["records"])
}

fn pay(node: &Node) -> &'static str {
    let event = r#"{"at":"2020-03-02T13:00:00Z","cents":30}"#;
    node.call("POST", "/api/v1/events/pay", &[], event.as_bytes()).is(200);
    event
}

#[test]
fn spacers_keep_puts_from_being_events_in_segments_and_in_the_log() {
    let (_home, dir, node) = start();
    let now = node.get("/api/v1/records?format=ndjson&from=3000").is(200).body;
    assert!(now.starts_with(read(&dir, "records.ndjson").as_bytes()));
    for (named, value) in [(3_002_u64, "sealed"), (3_006, "logged")] {
        let put = node.get(&format!("/block/{named:016x}")).is(200);
        assert_eq!(put.body, value.as_bytes());
        assert_eq!(put.header("scribe-seq"), Some((named + 1).to_string().as_str()));
    }
    assert_eq!(events(&node, "block"), [""; 0]);
}

#[test]
fn writers_of_a_segment_and_of_the_log_go_on() {
    let (_home, dir, node) = start();
    for writer in [1, 2] {
        let send = |number: u64| {
            let key = format!("scribe-writer/{writer:032}/{number}/keep");
            let body = format!("{writer}.{number}");
            node.call("POST", "/api/v1/events/numbered", &[("Idempotency-Key", &key)], body.as_bytes())
        };
        send(1).is(409);
        assert_eq!(send(2).is(200).body, read(&dir, &format!("writer{writer}.json")).as_bytes());
        assert_eq!(send(3).is(200).header("scribe-writer"), Some("next"));
    }
    assert_eq!(events(&node, "numbered"), ["1.1", "1.2", "2.1", "2.2", "1.3", "2.3"]);
}

#[test]
fn tables_that_cut_records_give_their_parts() {
    let (_home, dir, node) = start();
    assert!(open(&segment_files(&dir.join("node1"))[0]).has_tables());
    for (by, expected) in [("user", "ann=1000 bob=1000 cy=1000"), ("service_name", "s0=1500 s1=1500")] {
        assert_eq!(count(&node, by, "{stream=`otlp`}", "1h").0, expected);
    }
}

#[test]
fn the_spool_of_each_producer_is_stored_once() {
    let (_home, dir, node) = start();
    for language in ["rust", "python", "javascript"] {
        assert_eq!(events(&node, language), [r#"{"n":1}"#]);
        run(&node, &dir, &format!("import --stream {language} --spool spools/{language} -"), 0);
        assert_eq!(events(&node, language), [r#"{"n":1}"#, r#"{"n":2}"#, r#"{"n":"drei, größer"}"#]);
    }
}

#[test]
fn an_import_goes_on_joining_the_parts_of_a_line() {
    let (_home, dir, node) = start();
    let more = ["P another ", "F one"].map(|part| format!("2020-03-01T00:00:02.000000000Z stdout {part}\n"));
    fs::write(dir.join("logs/0.log"), read(&dir, "logs/0.log") + &more.concat()).unwrap();
    run(&node, &dir, "import --stream pods --state state logs", 0);
    let events = events(&node, "pods");
    let lines = Vec::from_iter(events.iter().map(|event| event.split_once(" stdout F ").unwrap().1));
    assert_eq!(lines, ["a long line", "a short line", "another one"]);
}

#[test]
fn cursors_go_on_and_notice_another_ledger() {
    let (home, dir, node) = start();
    let other = Spec::new(home.path(), 1).start_ready();
    let event = pay(&node);
    let consume = format!("/api/v1/consume?stream=pay&cursor={}", read(&dir, "consumer.cursor"));
    assert_eq!(values(&node.get(&consume).is(200).json()["records"]), [event]);
    assert_eq!(other.get(&consume).is(409).json()["reason"], "other-ledger");

    let seen = read(&dir, "watch.cursor");
    let read_on = |node: &Node| node.call("GET", "/api/v1/records?limit=1", &[("Scribe-Seen", &seen)], b"");
    assert!(read_on(&node).is(200).header("scribe-seen").is_some());
    assert_eq!(read_on(&other).is(409).json()["reason"], "other-ledger");
}

#[test]
fn a_folder_by_day_gets_only_the_new_rows() {
    let (_home, dir, node) = start();
    pay(&node);
    let said = run(&node, &dir, "export --stream pay --columns at,cents --partition day days", 0);
    assert!(said.starts_with("1 record added"), "{said}");
    let parts = |day: &str| fs::read_dir(dir.join(format!("days/date=2020-03-{day}"))).unwrap().count();
    assert_eq!((parts("01"), parts("02")), (1, 2));
}

#[test]
fn a_url_is_known_for_its_ledger() {
    let (home, dir, node) = start();
    let other = Spec::new(home.path(), 1).start_ready();
    let file = |port: u16| dir.join(format!("config/scribe/checkpoints/127.0.0.1%3A{port}.origin"));
    for (node, code, verdict) in
        [(&node, 0, "consistent with the saved checkpoint"), (&other, 3, "now shows another ledger")]
    {
        // A test cannot have the port of then for itself.
        fs::copy(file(18104), file(node.spec.http.port())).unwrap();
        let said = run(node, &dir, &format!("verify --url {}", node.url()), code);
        assert!(said.contains(verdict), "{said}");
    }
}

#[test]
fn a_node_whose_archive_is_away_knows_how_far_it_held_the_ledger() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(V0_2_0, "writers", home.path());
    let archive = dir.join("archive");
    fs::remove_dir_all(&archive).unwrap();
    fs::write(&archive, "").unwrap();
    // The file counts only for the place that it names.
    let then = read(&dir, "node1/archive.extent");
    let [head, _, epoch, extent, _] = Vec::from_iter(then.lines())[..] else { panic!("{then}") };
    let moved = format!("{head}\nplace {}\n{epoch}\n{extent}\n", archive.display());
    fs::write(dir.join("node1/archive.extent"), format!("{moved}{}\n", blake3::hash(moved.as_bytes())))
        .unwrap();

    let node = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", text(&archive))]).start_ready();
    let records = &node.status().unwrap()["records"];
    assert_eq!(extent, format!("segments 1 records {}", records["archived"]));
}
