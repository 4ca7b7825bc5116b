//! Every read of an event names its sender, wherever the event is now.

use std::{collections::BTreeMap, fs, path::Path};

use parquet::{file::reader::SerializedFileReader, record::RowAccessor};
use serde_json::{Value as Json, json};
use support::{
    client::Answer,
    damage,
    process::{Node, Spec},
    programs::{self, exits_with},
    wait::wait_until,
};

/// The sender of each position: events, a keyed record, a large event, and small ones.
const SENDERS: [Option<&str>; 7] =
    [Some("shipper"), Some("shipper"), Some("root"), None, Some("shipper"), Some("shipper"), Some("root")];

fn key_of(name: &str) -> String {
    format!("the-long-key-of-{name}")
}

fn spec(home: &Path) -> Spec {
    let keys = ["root", "shipper"].map(|name| format!("{name}:admin:{}", key_of(name))).join(",");
    Spec::new(home, 1).with(&[
        ("SECURITY_AUTH_ENABLED", "true"),
        ("SECURITY_AUTH_API_KEYS", &keys),
        ("STORAGE_ARCHIVE_DIR", home.join("archive").to_str().unwrap()),
        ("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"),
        ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0"),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
    ])
}

fn call(node: &Node, name: &str, method: &str, path: &str, body: &[u8]) -> Answer {
    node.call(method, path, &[("X-API-Key", &key_of(name))], body)
}

fn get(node: &Node, path: &str) -> Answer {
    call(node, "root", "GET", path, b"").is(200)
}

#[track_caller]
fn scribe(node: &Node, arguments: &str, code: i32) -> String {
    let mut command = programs::scribe();
    command.env("SCRIBE_SERVER", node.url()).env("SCRIBE_API_KEY", key_of("root"));
    command.current_dir(node.spec.dir.parent().unwrap()).args(arguments.split(' '));
    exits_with(&command.output().unwrap(), code)
}

fn filled(home: &Path) -> Node {
    let node = spec(home).start_ready();
    let append = |name, body: &[u8]| call(&node, name, "POST", "/api/v1/events/audit", body).is(200);
    append("shipper", b"one\n\xff");
    append("root", b"three");
    call(&node, "shipper", "PUT", "/key", b"value").is(201);
    append("shipper", &b"large".repeat(5_000));
    append("shipper", b"six");
    append("root", b"seven");
    node
}

/// Leaves all that is written in the archive alone.
fn make_cold(node: &Node) {
    scribe(node, "seal", 0);
    scribe(node, "put newest stays", 0);
    scribe(node, "seal", 0);
    // The state changes before the file is removed, and a restart in between keeps the file.
    let file = node.spec.dir.join("segments/segment-00000000000000000000.seg");
    wait_until("the first segment's file has left", || {
        get(node, "/api/v1/segments").json()[0]["state"] == "archived" && !file.exists()
    });
}

fn lines(text: &[u8]) -> Vec<Json> {
    serde_json::Deserializer::from_slice(text).into_iter().map(Result::unwrap).collect()
}

#[track_caller]
fn check(what: &str, records: &[Json], count: usize) {
    let senders: BTreeMap<_, _> =
        records.iter().map(|record| (record["seq"].as_u64().unwrap(), record.get("sender"))).collect();
    assert_eq!(senders.len(), count, "{what}");
    for (seq, sender) in senders {
        assert_eq!(sender, SENDERS[seq as usize].map(Json::from).as_ref(), "{what}: record {seq}");
    }
}

fn check_reads(node: &Node) {
    let search = "query=%7Bstream%3D%22audit%22%7D";
    for (query, count) in
        [("from=0", 7), ("stream=audit", 6), (search, 6), ("order=desc", 7), ("contains=e", 5)]
    {
        let path = format!("/api/v1/records?to=7&{query}");
        check(&path, get(node, &path).json()["records"].as_array().unwrap(), count);
        check(&path, &lines(&get(node, &format!("{path}&format=ndjson")).body), count);
    }
    let singles: Vec<_> = (0..7).map(|seq| get(node, &format!("/api/v1/records/{seq}")).json()).collect();
    check("single records", &singles, 7);
    for arguments in [r#"search {stream="audit"} --format json"#, r#"export --query {stream="audit"}"#] {
        check(arguments, &lines(scribe(node, arguments, 0).as_bytes()), 6);
    }
}

#[test]
fn reads_name_the_sender_from_memory_and_from_the_archive() {
    let home = tempfile::tempdir().unwrap();
    let mut node = filled(home.path());
    check_reads(&node);
    make_cold(&node);
    node.kill();
    node.restart();
    let downloads = || {
        let metrics = String::from_utf8(get(&node, "/metrics/prometheus").body).unwrap();
        metrics
            .lines()
            .find_map(|line| line.strip_prefix("scribe_archive_downloads_total "))
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    let before = downloads();
    check("a cold read", &lines(&get(&node, "/api/v1/records?stream=audit&to=3&format=ndjson").body), 3);
    assert_eq!(downloads(), before + 1, "the senders come with the events");
    check_reads(&node);
}

#[test]
fn exports_watches_and_loki_name_the_sender() {
    let home = tempfile::tempdir().unwrap();
    let node = filled(home.path());
    let ndjson = scribe(&node, "export --records", 0);
    assert!(ndjson.lines().next().unwrap().ends_with(r#""value_b64":null,"sender":"shipper"}"#), "{ndjson}");
    assert!(!scribe(&node, "export --records --csv", 0).contains("shipper"));
    let csv = scribe(&node, "export --senders --csv", 0);
    let cells = csv.lines().map(|row| row.rsplit(',').next().unwrap().trim_matches('"'));
    assert!(cells.eq(["sender"].into_iter().chain(SENDERS.map(Option::unwrap_or_default))), "{csv}");
    scribe(&node, "export --senders a.parquet", 0);
    let rows = SerializedFileReader::new(fs::File::open(home.path().join("a.parquet")).unwrap()).unwrap();
    let cells = rows.into_iter().map(|row| row.unwrap().get_string(7).ok().cloned());
    assert!(cells.eq(SENDERS.map(|sender| sender.map(str::to_owned))));
    scribe(&node, "export --senders --values", 2);
    scribe(&node, "export --stream audit --evidence e", 0);
    assert!(!fs::read_to_string(home.path().join("e/records.ndjson")).unwrap().contains("sender"));

    let mut watch = support::client::Client::connect(node.spec.http);
    let request = format!("GET /api/v1/watch?from=0 HTTP/1.0\r\nX-API-Key: {}\r\n\r\n", key_of("root"));
    watch.send(request.as_bytes()).unwrap();
    let data = std::io::BufRead::lines(watch.stream)
        .filter_map(|line| line.unwrap().strip_prefix("data: ")?.parse().ok());
    check("a watch", &data.take(7).collect::<Vec<_>>(), 7);

    let headers = [("X-API-Key", &*key_of("root")), ("X-Loki-Response-Encoding-Flags", "categorize-labels")];
    let path = "/api/loki/api/v1/query_range?query=%7Bstream%3D%22audit%22%7D&direction=forward";
    let answer = node.call("GET", path, &headers, b"").is(200).json();
    assert_eq!(
        answer["data"]["result"][0]["values"][2][2]["structuredMetadata"],
        json!({ "seq": "2", "sender": "root" })
    );
}

#[test]
fn events_whose_senders_are_lost_are_read_and_say_so() {
    let home = tempfile::tempdir().unwrap();
    let mut node = filled(home.path());
    make_cold(&node);
    let object = get(&node, "/api/v1/segments").json()[0]["object"].as_str().unwrap().to_owned();
    node.kill();
    let object = home.path().join("archive").join(object);
    let at = fs::read(&object).unwrap().windows(7).position(|bytes| bytes == b"shipper").unwrap();
    damage::flip(&object, at as u64, 0);
    scribe(&node, "restore --from archive --data-dir restored --skip-damaged --revoke-access", 3);

    let node = Spec { dir: home.path().join("restored"), ..spec(home.path()) }.start_ready();
    let mut events = lines(&get(&node, "/api/v1/records?stream=audit&format=ndjson").body);
    events.push(get(&node, "/api/v1/records/4").json());
    assert_eq!(events.len(), 7);
    assert!(events.iter().all(|event| event["sender_lost"] == true && event.get("sender").is_none()));
    assert!(scribe(&node, "export --stream audit --senders --csv", 3).contains("was lost"));
    assert!(scribe(&node, "search six", 3).contains("sender information is lost for events 0 to 6"));
}
